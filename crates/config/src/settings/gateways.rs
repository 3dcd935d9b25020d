//! The gateways for MQTT-SN, STOMP, CoAP and LwM2M. Only the settings of loaded plugins are read.

pub(crate) mod exproto;
pub(crate) mod kind;
mod listeners;
mod options;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::listener::Listener;
use super::zone::Zones;
use crate::reader::Reader;
use crate::switches::EnabledList;
use crate::table::{Row, rows};
pub use kind::{Kind, Properties};
pub use options::{AutoObserve, Coap, IdentityCheck, Lwm2m, Sn, Stomp, UpdateCondition};

/// A gateway whose plugin is loaded.
#[derive(Debug, Clone, PartialEq)]
pub struct Gateway {
    pub kind: Kind,
    pub options: Options,
    /// The listeners of the gateway. Empty if a setting is invalid.
    pub listeners: Vec<Listener>,
    /// One error message for each invalid setting. These errors stop the gateway, but not the node.
    pub faults: Vec<String>,
    /// One warning for each probable mistake in the settings.
    pub warnings: Vec<String>,
}

/// The settings of a gateway's protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Options {
    Sn(Arc<Sn>),
    Stomp(Arc<Stomp>),
    Coap(Arc<Coap>),
    Lwm2m(Arc<Lwm2m>),
}

/// Reads the loaded gateways, in the order of `data/loaded_plugins`.
pub(super) fn read_gateways(reader: &Reader, plugins: &EnabledList, zones: &Zones) -> Vec<Gateway> {
    plugins.enabled_names().filter_map(Kind::from_plugin_name).map(|kind| Gateway::read(reader, kind, zones)).collect()
}

impl Gateway {
    fn read(reader: &Reader, kind: Kind, zones: &Zones) -> Gateway {
        let problems_before = reader.findings.borrow().problems.len();
        let mut options = match kind {
            Kind::Sn => Options::Sn(Sn::read(reader).into()),
            Kind::Stomp => Options::Stomp(Stomp::read(reader).into()),
            Kind::Coap => Options::Coap(Coap::read(reader).into()),
            Kind::Lwm2m => Options::Lwm2m(Lwm2m::read(reader).into()),
        };
        let mut listeners = listeners::read(reader, kind, zones, &mut options);
        let problems = reader.findings.borrow_mut().problems.split_off(problems_before);
        if !problems.is_empty() {
            listeners.clear();
        }
        // A DTLS listener without keys stays closed. EMQ X 4.4 opens such a port, and then each handshake fails.
        let has_no_keys =
            |it: &mut Listener| it.tls.as_ref().is_some_and(|tls| tls.certificates.is_empty() && tls.psk.is_none());
        let stays_closed = |it: Listener| {
            format!(
                "{} stays closed: it needs {word}.dtls.certfile or {word}.dtls.psk_ciphers",
                it.full_name(),
                word = kind.listener_prefix()
            )
        };
        let mut warnings: Vec<String> = listeners.extract_if(.., has_no_keys).map(stays_closed).collect();
        if listeners.is_empty() && problems.is_empty() {
            warnings.push(format!("{} has no listener: set {}.bind.udp.1", kind.plugin(), kind.listener_prefix()));
        }
        let faults =
            problems.into_iter().map(|it| it.origin.map(|origin| format!("{origin}: ")).unwrap_or_default() + &it.text);
        Gateway { kind, options, listeners, faults: Vec::from_iter(BTreeSet::from_iter(faults)), warnings }
    }
}

impl Options {
    fn publish_qos(&self) -> u8 {
        match self {
            Options::Sn(_) => 2,
            Options::Stomp(stomp) => stomp.publish_qos,
            Options::Coap(coap) => coap.publish_qos,
            Options::Lwm2m(lwm2m) => lwm2m.publish_qos,
        }
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [listeners::rows(), Sn::rows(), Stomp::rows(), Coap::rows(), Lwm2m::rows(), IGNORED.to_vec()].concat()
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "coap.enable_stats": Flag => NoEffect("statistics are always kept; they cost nothing");
    "mqtt.sn.enable_stats": Flag => NoEffect("statistics are always kept; they cost nothing");
    "lwm2m.lb": Atom = "undefined" => NoEffect("EMQ X ignores it too");
    "stomp.listener.acceptors": Integer = "4" => NoEffect("the thread of the gateway accepts all clients");
    "stomp.listener.dhfile": Text => NoEffect("finite-field key exchange is not offered");
    "stomp.listener.secure_renegotiate": Flag => NoEffect("renegotiation is never done");
};
