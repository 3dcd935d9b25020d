//! The body of a stored registration: the number of its format, and a CBOR array.

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU32, NonZeroU64};

use ciborium::Value;
use mqtt::QoS;

use super::command::Command;
use super::order::Order;
use super::registration::Registration;
use crate::coap::message::Token;
use crate::datagram::{Peer, Proof};

const FORMAT: u8 = 1;
/// No association has this number, so a stored device of DTLS gets nothing before its next handshake.
const NO_ASSOCIATION: NonZeroU32 = NonZeroU32::MAX;

/// The address of the device, the local one, and that of `%a`.
type Addresses = (String, String, String);
/// Whether the device uses DTLS; the hash, the name and the bytes of its credential.
type Security = (bool, Option<(NonZeroU64, String, Value)>);
/// The parameters, the links, the lifetime and queue mode.
type Texts = (String, String, u32, bool);
/// The token, the command, and the topic and the QoS of its message.
pub type StoredObservation = (u64, String, Option<(String, u8)>);
type Fields = (Addresses, Security, Texts, Option<usize>, Vec<StoredObservation>);

/// The state of a device that outlasts its gateway.
pub struct Snapshot {
    /// Its `via` and its association mean nothing after decoding.
    pub peer: Peer,
    pub local: SocketAddr,
    pub first_ip: IpAddr,
    pub proof: Option<Proof>,
    pub registration: Registration,
    /// The position in the object list at which `lwm2m.auto_observe` goes on.
    pub auto_observe: Option<usize>,
    pub observations: Vec<StoredObservation>,
}

impl Snapshot {
    pub fn encode(self) -> Vec<u8> {
        let Snapshot { peer, local, first_ip, proof, registration, auto_observe, observations } = self;
        let Registration { parameters, links, lifetime, is_queue_mode } = registration;
        let credential = peer.credential.zip(proof).map(|(hash, it)| (hash, it.name, Value::Bytes(it.bytes)));
        let fields: Fields = (
            (peer.address().to_string(), local.to_string(), first_ip.to_string()),
            (peer.association.is_some(), credential),
            (parameters.to_string(), links.to_string(), lifetime, is_queue_mode),
            auto_observe,
            observations,
        );
        let mut body = vec![FORMAT];
        ciborium::into_writer(&fields, &mut body).expect("a vector takes all bytes");
        body
    }

    pub fn decode(body: &[u8]) -> Option<Snapshot> {
        let fields: Fields = ciborium::from_reader(body.strip_prefix(&[FORMAT])?).ok()?;
        let ((address, local, first_ip), (is_secure, credential), texts, auto_observe, observations) = fields;
        let (parameters, links, lifetime, is_queue_mode) = texts;
        let (credential, proof) = match credential {
            Some((hash, name, bytes)) => (Some(hash), Some(Proof { name, bytes: bytes.into_bytes().ok()? })),
            None => (None, None),
        };
        let association = is_secure.then_some(NO_ASSOCIATION);
        Some(Snapshot {
            peer: Peer { association, credential, ..Peer::plain(address.parse().ok()?, 0) },
            local: local.parse().ok()?,
            first_ip: first_ip.parse().ok()?,
            proof,
            registration: Registration {
                parameters: parameters.into(),
                links: links.into(),
                lifetime,
                is_queue_mode,
            },
            auto_observe,
            observations,
        })
    }

    pub fn observes(&self, token: Token) -> bool {
        self.observations.iter().any(|(own, ..)| own.to_be_bytes() == token.as_bytes())
    }
}

pub fn pack(token: Token, order: &Order) -> Option<StoredObservation> {
    let origin = order.origin.as_ref().map(|(topic, qos)| (topic.to_string(), *qos as u8));
    Some((u64::from_be_bytes(*token.as_bytes().first_chunk()?), order.command.json(), origin))
}

pub fn unpack((token, json, origin): StoredObservation) -> Option<(Token, Order)> {
    let (command, request) = Command::parse(json.as_bytes()).ok()?;
    let origin = origin.map(|(topic, qos)| (topic.into(), QoS::from_bits(qos).unwrap_or(QoS::AtMostOnce)));
    Some((token.to_be_bytes().into(), Order { command, request, origin }))
}
