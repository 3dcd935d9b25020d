//! The environment of one device while it handles one input: its registration, its session, and the gateway's tables.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use config::gateways::Lwm2m;
use mqtt::session::packet_bytes_max;
use mqtt::{Now, QoS};

use super::last_answers::LastAnswers;
use super::objects::Objects;
use super::order::{CommandFailure, PreparedCommand};
use super::registration::{Registration, RegistrationTextPool};
use super::storage::Storage;
use super::store::name_tag;
use super::topics::{DeviceTopic, TopicTemplates};
use super::warnings::RateLimitedLog;
use crate::allowance::{AmplificationLimiter, DEVICE_GUESSES_MAX};
use crate::coap::duplicates::Duplicates;
use crate::coap::message::Token;
use crate::datagram::{Effects, Peer};
use crate::seed::{Map, Random, Seed};
use crate::session::{EndReason, Request, SessionId};

/// Each device may use this many bytes for commands, observations and blocks, however much the other devices use.
const DEVICE_BYTES_GRANTED: usize = 8 << 10;
/// Maximum memory of one device in bytes. The limit is raised to four packets of the largest size if that is more.
const DEVICE_BYTES_MAX: usize = 8 << 20;
/// Maximum memory of all devices together, not counting the bytes that each device is guaranteed.
const GATEWAY_BYTES_MAX: usize = 256 << 20;
/// The bytes of a PUBLISH in addition to its topic and its payload.
const PUBLISH_HEADER_BYTES: usize = 10;

/// Everything that a device needs while it handles one input: its session, its endpoint, shared tables, the time, effects.
pub struct DeviceEnvironment<'a> {
    pub session: SessionId,
    pub endpoint: &'a mut Endpoint,
    pub shared: &'a mut GatewayTables,
    pub now: Now,
    pub fx: &'a mut dyn Effects,
}

impl DeviceEnvironment<'_> {
    pub fn send(&mut self, datagram: &[u8]) {
        if self.endpoint.owns_address {
            self.shared.storage.send(self.session, &self.endpoint.peer, datagram, self.fx);
        }
    }

    /// Sets the device's address to the sender of a new message. The caller has checked [`Peer::may_move_to`].
    pub fn update_address(&mut self, from: &Peer) {
        let Endpoint { peer, owns_address, phase, .. } = *self.endpoint;
        // The address of a DTLS device is not saved, because it is useless after a restart.
        self.endpoint.has_moved |=
            phase == RegistrationPhase::Registered && from.association.is_none() && (peer != *from || !owns_address);
        self.endpoint.owns_address = true;
        self.record_contact(ContactLevel::Heard);
        if self.endpoint.peer != *from {
            self.endpoint.peer = *from;
            self.fx.move_session(self.session, from);
        }
    }

    /// Records a sign of life from the device.
    pub fn record_contact(&mut self, contact: ContactLevel) {
        if self.endpoint.contact == ContactLevel::Restored {
            self.shared.storage.record_first_contact(self.session);
        }
        self.endpoint.contact = self.endpoint.contact.max(contact);
        if contact == ContactLevel::Answered {
            self.endpoint.guesses_left = DEVICE_GUESSES_MAX;
        }
    }

    /// Returns whether the device has proved that it receives at its address, by DTLS or by an answer.
    pub fn is_address_verified(&self) -> bool {
        self.endpoint.peer.association.is_some() || self.endpoint.contact == ContactLevel::Answered
    }

    /// Returns whether an ACK or a reset without a token counts. Only its message id, of 16 bits, tells it from a forgery.
    pub fn accept_message_id(&mut self, is_right: bool) -> bool {
        if self.is_address_verified() {
            return is_right;
        }
        self.shared.guesses.accept_guess(self.endpoint.peer.ip, is_right, &mut self.endpoint.guesses_left, self.now)
    }

    /// Returns a token of 32 random bits (RFC 7252 §5.3.1) and the name's tag, which identifies the device on any port and
    /// any node.
    pub fn new_token(&mut self) -> Token {
        ((self.shared.random.next_u64() << 32) | u64::from(name_tag(&self.endpoint.name))).to_be_bytes().into()
    }

    pub fn new_message_id(&mut self) -> u16 {
        self.endpoint.message_id = self.endpoint.message_id.wrapping_add(1);
        self.endpoint.message_id
    }

    pub fn new_packet_id(&mut self) -> u16 {
        self.endpoint.packet_id = self.endpoint.packet_id % u16::MAX + 1;
        self.endpoint.packet_id
    }

    /// The largest uplink that the broker accepts on each topic of the device.
    pub fn uplink_bytes_max(&self) -> usize {
        packet_bytes_max(self.fx.zone()).saturating_sub(usize::from(self.endpoint.topic_bytes) + PUBLISH_HEADER_BYTES)
    }

    pub fn publish(&mut self, topic: DeviceTopic, json: &[u8], packet_id: Option<u16>) {
        let topic = self.shared.topics.render(topic, &self.endpoint.name, self.endpoint.first_ip);
        self.fx.request(self.session, Request::publish(topic, json, packet_id));
    }

    /// Returns whether the memory limits allow the device to use `more` additional bytes.
    pub fn has_memory_for(&self, more: usize) -> bool {
        let bytes = self.endpoint.held_bytes as usize + more;
        bytes <= DEVICE_BYTES_GRANTED
            || (bytes <= DEVICE_BYTES_MAX.max(4 * packet_bytes_max(self.fx.zone()))
                && self.shared.held_bytes + more <= GATEWAY_BYTES_MAX)
    }

    /// Records the number of bytes of memory that the device uses now.
    pub fn set_memory_used(&mut self, bytes: usize) {
        self.shared.held_bytes -= (self.endpoint.held_bytes as usize).saturating_sub(DEVICE_BYTES_GRANTED);
        self.shared.held_bytes += bytes.saturating_sub(DEVICE_BYTES_GRANTED);
        self.endpoint.held_bytes = bytes as u32;
    }

    /// Counts and logs a command that gets no answer. Applications written for EMQ X 4.4 expect no uplink message for it.
    pub fn drop_prepared_command(&mut self, order: &PreparedCommand, failure: CommandFailure) {
        let origin = order.origin.as_ref().map(|(topic, qos)| (&**topic, *qos));
        self.drop_command(origin, failure, format_args!("{} {}", order.command.msg_type(), order.command.path()));
    }

    pub fn drop_command(
        &mut self,
        origin: Option<(&str, QoS)>,
        CommandFailure(loss, cause): CommandFailure,
        detail: impl Display,
    ) {
        if let Some((topic, qos)) = origin {
            self.fx.request(self.session, Request::Dropped { topic, qos, loss });
        }
        self.shared.warnings.log("an LwM2M command is dropped", cause, &self.endpoint.name, detail, self.now);
    }

    pub fn drop_uplink(&mut self, cause: &'static str) {
        let Endpoint { name, peer, .. } = &*self.endpoint;
        self.shared.warnings.log("an LwM2M uplink is dropped", cause, name, peer.address(), self.now);
    }
}

/// Returns the tag of the endpoint name from a token made by [`DeviceEnvironment::new_token`].
pub fn tag_from_token(token: Token) -> Option<u32> {
    token.as_bytes().last_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

/// The permanent state of a registered device, which exists even while the device is idle.
pub struct Endpoint {
    pub name: Box<str>,
    pub peer: Peer,
    /// Whether the device's address is valid: not during the login, or after a NAT has reassigned it. Commands wait then.
    pub owns_address: bool,
    /// The IP address that replaces `%a` in topics. The topics stay the same when the device moves.
    pub first_ip: IpAddr,
    pub phase: RegistrationPhase,
    pub registration: Registration,
    pub expires_at: Now,
    /// The end of `lwm2m.qmode_time_window`.
    pub awake_until: Now,
    /// The number of messages from the device, used to distinguish a wrapped message id from a duplicate.
    pub messages: u32,
    pub contact: ContactLevel,
    /// True if the stored address is outdated. The new address may be written at the time `move_due_secs` or later.
    pub has_moved: bool,
    pub move_due_secs: u32,
    held_bytes: u32,
    /// The length of the device's longest uplink topic.
    topic_bytes: u16,
    /// The number of wrong message ids that the device may still answer with while its address is not verified.
    guesses_left: u8,
    message_id: u16,
    packet_id: u16,
}

impl Endpoint {
    /// The name that the device sends. After the login, `name` has the prefix of its tenant too.
    pub fn own_name(&self) -> &str {
        mqtt::tenant::device_name(&self.name)
    }

    pub fn new(name: &str, peer: Peer, expires_at: Now, shared: &mut GatewayTables) -> Endpoint {
        let lengths = DeviceTopic::UPLINKS.map(|topic| shared.topics.render(topic, name, peer.ip).len());
        Endpoint {
            name: name.into(),
            peer,
            owns_address: false,
            first_ip: peer.ip,
            phase: RegistrationPhase::LoggingIn,
            registration: Registration::default(),
            expires_at,
            awake_until: Now(0),
            messages: 0,
            contact: ContactLevel::Heard,
            has_moved: false,
            move_due_secs: 0,
            held_bytes: 0,
            topic_bytes: lengths.into_iter().fold(0, usize::max).try_into().unwrap_or(u16::MAX),
            guesses_left: DEVICE_GUESSES_MAX,
            message_id: shared.random.next_u64() as u16,
            packet_id: 0,
        }
    }
}

/// The strongest evidence that the gateway has that a device is reachable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContactLevel {
    /// The device is known only from its record in the store.
    Restored,
    /// The device has made a DTLS handshake, but has sent no message over the association.
    Handshake,
    /// The device has sent a message, whose source address may be forged.
    Heard,
    /// The device has answered a request, which proves that it receives at its IP address.
    Answered,
}

/// The steps of a registration.
#[derive(Clone, Copy, PartialEq)]
pub enum RegistrationPhase {
    /// The login or the subscription to commands waits for the broker's answer.
    LoggingIn,
    /// Blocks of the registration are missing, or the broker has not confirmed its uplink.
    Admitted,
    /// The device has received 2.01 Created.
    Registered,
    /// The gateway removes the device after the current input.
    Ended(EndReason),
}

/// The settings and tables that all devices use.
pub struct GatewayTables {
    /// The mount point that the broker has assigned to each session, if any. The next login with the same session id
    /// replaces it.
    pub mounts: Map<SessionId, Box<str>>,
    pub settings: Arc<Lwm2m>,
    pub objects: Arc<Objects>,
    pub topics: TopicTemplates,
    pub random: Random,
    pub duplicates: Duplicates,
    pub registrations: RegistrationTextPool,
    pub last_answers: LastAnswers,
    /// The commands of `lwm2m.auto_observe`, by path.
    pub automatic_orders: Map<String, Arc<PreparedCommand>>,
    pub warnings: RateLimitedLog,
    /// Rate limits for unverified addresses: for the bytes sent to them, and for their answers with wrong message ids.
    pub allowance: AmplificationLimiter,
    guesses: AmplificationLimiter,
    pub storage: Storage,
    held_bytes: usize,
}

impl GatewayTables {
    pub fn new(settings: Arc<Lwm2m>, objects: Arc<Objects>, seed: Seed) -> GatewayTables {
        GatewayTables {
            topics: TopicTemplates::new(&settings),
            settings,
            objects,
            mounts: Map::with_hasher(seed),
            random: Random::new(seed),
            duplicates: Duplicates::new(seed),
            registrations: RegistrationTextPool::new(seed),
            last_answers: LastAnswers::new(seed),
            automatic_orders: Map::with_hasher(seed),
            warnings: RateLimitedLog::default(),
            allowance: AmplificationLimiter::new(seed),
            guesses: AmplificationLimiter::new(seed),
            storage: Storage::default(),
            held_bytes: 0,
        }
    }

    pub fn log_refusal(&mut self, cause: &'static str, name: &str, from: &Peer, now: Now) {
        self.warnings.log("an LwM2M request is refused", cause, name, from.address(), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lwm2m::activity::DeviceActivity;
    use crate::recorder::Recorder;

    #[test]
    fn a_full_gateway_leaves_a_device_its_grant_and_recovers() {
        let shared = &mut GatewayTables::new(Arc::default(), Arc::new(Objects::standard()), Seed([7; 16]));
        let (peer, now) = (Peer::plain(([10, 0, 0, 1], 1).into(), 0), Now(0));
        let [endpoint, other] = &mut ["a", "b"].map(|name| Endpoint::new(name, peer, now, shared));
        let turn =
            &mut DeviceEnvironment { session: SessionId(0), endpoint, shared, now, fx: &mut Recorder::default() };
        turn.set_memory_used(GATEWAY_BYTES_MAX + DEVICE_BYTES_GRANTED);
        std::mem::swap(turn.endpoint, other);
        assert!(turn.has_memory_for(DEVICE_BYTES_GRANTED) && !turn.has_memory_for(DEVICE_BYTES_GRANTED + 1));
        std::mem::swap(turn.endpoint, other);
        DeviceActivity::default().abandon(turn);
        std::mem::swap(turn.endpoint, other);
        assert!(turn.has_memory_for(DEVICE_BYTES_MAX));
    }
}
