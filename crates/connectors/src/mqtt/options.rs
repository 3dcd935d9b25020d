//! The options of a client, and the limits that its broker sets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::value::Secret;
use mqtt::codec::PACKET_BYTES_MAX;
use mqtt::packet::{Connect, SubscriptionOptions, Will};
use mqtt::{Properties, Property, QoS, Reason, Version};

use crate::Server;

/// The client's Receive Maximum: the number of unacknowledged messages that an MQTT 5.0 broker may send.
const RECEIVE_MAX: u16 = 1_024;

/// The subscription options of each filter. Before MQTT 5.0 only the QoS is used.
pub type Subscriptions = BTreeMap<String, SubscriptionOptions>;

/// The subscriptions that the handle asks for.
#[derive(Clone, Default)]
pub(super) struct DesiredSubscriptions {
    pub subscriptions: Subscriptions,
    pub former: BTreeSet<String>,
    /// True if the former filters were subscribed with other options.
    pub are_former_outdated: bool,
    pub removes_strays: bool,
}

#[derive(Clone)]
pub struct Options {
    pub version: Version,
    pub client_id: String,
    /// An empty name or password is not sent.
    pub username: String,
    pub password: Secret,
    pub clean_start: bool,
    /// The Session Expiry Interval. Used only with MQTT 5.0 and without `clean_start`.
    pub session_expiry: Duration,
    /// True for a source (ingress), whose session is used by different nodes in turn. With MQTT 5.0, subscription
    /// identifiers then remove the duplicates that overlapping filters cause.
    pub is_source: bool,
    /// Sets the bridge bit, the top bit of the protocol level. MQTT 5.0 uses subscription options instead.
    pub bridge_mode: bool,
    /// The keep-alive interval; zero disables pings.
    pub keep_alive: Duration,
    pub inflight_max: u16,
    /// The longest pause between two attempts to connect.
    pub reconnect_max: Duration,
    pub bridge: BridgeOptions,
}

/// The options that only bridges have. All are off by default.
#[derive(Clone, Default)]
pub struct BridgeOptions {
    /// Further servers, which the client tries in turn when a connection fails.
    pub fallbacks: Vec<Server>,
    /// True if the client leaves a fallback as soon as the port of the first server is open.
    pub returns_to_first: bool,
    /// True if the client clears the bridge bit when a broker refuses the protocol level.
    pub has_mode_fallback: bool,
    /// The topic and payload of a retained will with QoS 1. The broker also publishes it when the client is closed.
    pub will: Option<(String, &'static [u8])>,
    pub clears_retain: bool,
    pub packet_bytes_max: Option<u32>,
}

impl Options {
    /// # Errors
    /// The option that does not fit into a CONNECT.
    pub fn check(&self) -> Result<(), String> {
        let texts =
            [("clientid", &*self.client_id), ("username", &self.username), ("password", self.password.reveal())];
        match texts.iter().find(|(_, text)| text.len() > usize::from(u16::MAX) || text.contains('\0')) {
            Some((name, _)) => Err(format!("{name} must have at most 65,535 bytes, and no U+0000")),
            None => Ok(()),
        }
    }

    fn keep_alive_secs(&self) -> u16 {
        u16::try_from(self.keep_alive.as_millis().div_ceil(1_000)).unwrap_or(u16::MAX)
    }

    pub(super) fn encode_connect(&self, out: &mut Vec<u8>) {
        let mut properties = Vec::new();
        if self.version.is_v5() {
            Property::ReceiveMax(RECEIVE_MAX).write(&mut properties);
            if !self.clean_start {
                Property::SessionExpiry(self.session_expiry.as_secs().try_into().unwrap_or(u32::MAX))
                    .write(&mut properties);
            }
        }
        let password = Some(self.password.reveal().as_bytes()).filter(|password| !password.is_empty());
        // Before 5.0 a password needs a user name. [MQTT-3.1.2-22]
        let needs_name = password.is_some() && !self.version.is_v5();
        let connect = Connect {
            version: self.version,
            clean_start: self.clean_start,
            keep_alive: self.keep_alive_secs(),
            client_id: &self.client_id,
            username: Some(&*self.username).filter(|name| needs_name || !name.is_empty()),
            password,
            will: self.bridge.will.as_ref().map(|(topic, payload)| Will {
                topic,
                payload,
                qos: QoS::AtLeastOnce,
                retain: true,
                properties: Properties::NONE,
            }),
            properties: Properties::from_trusted_bytes(&properties),
            bridge: self.bridge_mode && !self.version.is_v5(),
        };
        connect.encode(out);
    }
}

/// The limits of one connection: the client's options, lowered by the properties of the CONNACK.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub version: Version,
    pub window: u16,
    pub qos_max: QoS,
    pub retains: bool,
    pub identifies: bool,
    pub packet_bytes_max: u32,
    pub keep_alive_secs: u16,
}

impl Limits {
    pub fn new(options: &Options, connack: Properties<'_>) -> Limits {
        let mut limits = Limits {
            version: options.version,
            // Cap the window, so that packet identifiers stay free for interrupted QoS 2 exchanges and for subscriptions.
            window: options.inflight_max.clamp(1, 16_000),
            qos_max: QoS::ExactlyOnce,
            retains: !options.bridge.clears_retain,
            identifies: options.is_source && options.version.is_v5(),
            packet_bytes_max: options.bridge.packet_bytes_max.map_or(PACKET_BYTES_MAX, |max| max.min(PACKET_BYTES_MAX)),
            keep_alive_secs: options.keep_alive_secs(),
        };
        for property in connack.iter() {
            match property {
                Property::ReceiveMax(max) => limits.window = limits.window.min(max),
                Property::MaxQos(max) => limits.qos_max = QoS::from_bits(max).unwrap_or_default(),
                Property::RetainAvailable(flag) => limits.retains &= flag == 1,
                Property::SubscriptionIdAvailable(0) => limits.identifies = false,
                Property::MaxPacketSize(max) => limits.packet_bytes_max = max.min(limits.packet_bytes_max),
                Property::ServerKeepAlive(seconds) => limits.keep_alive_secs = seconds,
                _ => {}
            }
        }
        limits
    }
}

/// Formats a reason code for people, such as `not_authorized (0x87)`.
pub(super) fn reason_text(code: u8) -> String {
    format!("{} ({code:#04x})", Reason::from_code(code).map_or("unknown", Reason::name))
}
