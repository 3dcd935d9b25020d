//! The body of a stored registration: a format version byte, and a CBOR array. Waiting commands follow as a second array,
//! which release 0.6 does not read (decisions/gateways.md#lwm2m-registrations).

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU32, NonZeroU64};

use ciborium::Value;
use mqtt::QoS;

use super::command::Command;
use super::order::PreparedCommand;
use super::registration::Registration;
use crate::coap::message::Token;
use crate::datagram::{DtlsCredential, Peer};

const FORMAT: u8 = 1;
/// No DTLS association has this number, so nothing is sent to a stored DTLS device before its next handshake.
const NO_ASSOCIATION: NonZeroU32 = NonZeroU32::MAX;

/// The address of the device, the local address, and the IP address that replaces `%a` in topics.
type StoredAddresses = (String, String, String);
/// Whether the device uses DTLS; the hash, the name and the bytes of its credential.
type StoredDtlsState = (bool, Option<(NonZeroU64, String, Value)>);
/// The parameters, the links, the lifetime and queue mode.
type StoredRegistration = (String, String, u32, bool);
/// The token, the command as JSON, and the topic and the QoS of the MQTT message that carried the command.
pub type StoredObservation = (u64, String, Option<(String, u8)>);
/// The command as JSON, the topic and the QoS of its message, its retain flag, and the milliseconds from the end of the
/// registration to its expiry.
pub type StoredCommand = (String, Option<(String, u8)>, bool, Option<i64>);
type SnapshotFields = (StoredAddresses, StoredDtlsState, StoredRegistration, Option<usize>, Vec<StoredObservation>);

/// The state of a device that is stored, and so survives a restart of its gateway.
#[derive(Clone)]
pub struct Snapshot {
    /// The device's address. After decoding, the `via` and the association number of the peer are only placeholders.
    pub peer: Peer,
    pub local: SocketAddr,
    pub first_ip: IpAddr,
    pub proof: Option<DtlsCredential>,
    pub registration: Registration,
    /// The position in the object list at which `lwm2m.auto_observe` continues.
    pub auto_observe: Option<usize>,
    pub observations: Vec<StoredObservation>,
    /// The mount point of the session that has got the commands.
    pub mount: String,
    pub commands: Vec<StoredCommand>,
}

impl Snapshot {
    pub fn encode(self) -> Vec<u8> {
        let Snapshot { peer, local, first_ip, proof, registration, auto_observe, observations, mount, commands } = self;
        let Registration { parameters, links, lifetime, is_queue_mode } = registration;
        let credential = peer.credential.zip(proof).map(|(hash, it)| (hash, it.name, Value::Bytes(it.bytes)));
        let fields: SnapshotFields = (
            (peer.address().to_string(), local.to_string(), first_ip.to_string()),
            (peer.association.is_some(), credential),
            (parameters.to_string(), links.to_string(), lifetime, is_queue_mode),
            auto_observe,
            observations,
        );
        let mut body = vec![FORMAT];
        ciborium::into_writer(&fields, &mut body).expect("a vector takes all bytes");
        if !commands.is_empty() {
            ciborium::into_writer(&(mount, commands), &mut body).expect("a vector takes all bytes");
        }
        body
    }

    pub fn decode(body: &[u8]) -> Option<Snapshot> {
        let mut rest = body.strip_prefix(&[FORMAT])?;
        let fields: SnapshotFields = ciborium::from_reader(&mut rest).ok()?;
        let (mount, commands) = ciborium::from_reader(rest).unwrap_or_default();
        let ((address, local, first_ip), (is_secure, credential), texts, auto_observe, observations) = fields;
        let (parameters, links, lifetime, is_queue_mode) = texts;
        let (credential, proof) = match credential {
            Some((hash, name, bytes)) => (Some(hash), Some(DtlsCredential { name, bytes: bytes.into_bytes().ok()? })),
            None => (None, None),
        };
        let association = is_secure.then_some(NO_ASSOCIATION);
        Some(Snapshot {
            peer: Peer { association, credential, ..Peer::plain(address.parse().ok()?, 0) },
            local: local.parse().ok()?,
            first_ip: first_ip.parse().ok()?,
            proof,
            registration: Registration { parameters: parameters.into(), links: links.into(), lifetime, is_queue_mode },
            auto_observe,
            observations,
            mount,
            commands,
        })
    }

    pub fn has_observation(&self, token: Token) -> bool {
        self.observations.iter().any(|(own, ..)| own.to_be_bytes() == token.as_bytes())
    }
}

pub fn pack_observation(token: Token, order: &PreparedCommand) -> Option<StoredObservation> {
    let (json, origin) = pack_command(order);
    Some((u64::from_be_bytes(*token.as_bytes().first_chunk()?), json, origin))
}

pub fn unpack_observation((token, json, origin): StoredObservation) -> Option<(Token, PreparedCommand)> {
    Some((token.to_be_bytes().into(), unpack_command(&json, origin)?))
}

pub fn pack_command(order: &PreparedCommand) -> (String, Option<(String, u8)>) {
    (order.command.json(), order.origin.as_ref().map(|(topic, qos)| (topic.to_string(), *qos as u8)))
}

pub fn unpack_command(json: &str, origin: Option<(String, u8)>) -> Option<PreparedCommand> {
    let (command, request) = Command::parse(json.as_bytes()).ok()?;
    let origin = origin.map(|(topic, qos)| (topic.into(), QoS::from_bits(qos).unwrap_or(QoS::AtMostOnce)));
    Some(PreparedCommand { command, request, origin })
}
