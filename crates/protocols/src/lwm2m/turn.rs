//! The surroundings of one device while it handles one input: its registration, its session, and the tables of the gateway.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use config::gateways::Lwm2m;
use mqtt::session::packet_bytes_max;
use mqtt::{Now, QoS};

use super::last_answers::LastAnswers;
use super::objects::Objects;
use super::order::{Failure, Order};
use super::registration::{Pool, Registration};
use super::storage::Storage;
use super::store::tag_of;
use super::topics::{Topic, Topics};
use super::warnings::Warnings;
use crate::allowance::Allowance;
use crate::coap::duplicates::Duplicates;
use crate::coap::message::Token;
use crate::datagram::{Effects, Peer};
use crate::seed::{Map, Random, Seed};
use crate::session::{End, Request, SessionId};

/// Each device may hold so many bytes of commands, observations and blocks, whatever the others hold.
const DEVICE_BYTES_GRANTED: usize = 8 << 10;
/// The limit of one device, unless four packets of the largest size need more.
const DEVICE_BYTES_MAX: usize = 8 << 20;
/// The limit of all devices, beyond their granted bytes.
const GATEWAY_BYTES_MAX: usize = 256 << 20;
/// The bytes of a PUBLISH beside its topic and its payload.
const PUBLISH_HEADER_BYTES: usize = 10;

/// One input of one device.
pub struct Turn<'a> {
    pub session: SessionId,
    pub endpoint: &'a mut Endpoint,
    pub shared: &'a mut Shared,
    pub now: Now,
    pub fx: &'a mut dyn Effects,
}

impl Turn<'_> {
    pub fn send(&mut self, datagram: &[u8]) {
        if self.endpoint.owns_address {
            self.shared.storage.send(self.session, &self.endpoint.peer, datagram, self.fx);
        }
    }

    /// Makes the sender of a new message the address of the device. The caller has checked [`Peer::may_move_to`].
    pub fn follow(&mut self, from: &Peer) {
        let Endpoint { peer, owns_address, phase, .. } = *self.endpoint;
        // The address of a device with DTLS is of no use after a restart.
        self.endpoint.has_moved |=
            phase == Phase::Registered && from.association.is_none() && (peer != *from || !owns_address);
        self.endpoint.owns_address = true;
        self.hear(Contact::Heard);
        if self.endpoint.peer != *from {
            self.endpoint.peer = *from;
            self.fx.follow(self.session, from);
        }
    }

    /// Notes a sign of the device.
    pub fn hear(&mut self, contact: Contact) {
        if self.endpoint.contact == Contact::Restored {
            self.shared.storage.note_contact(self.session);
        }
        self.endpoint.contact = self.endpoint.contact.max(contact);
    }

    /// Returns 32 random bits (RFC 7252 §5.3.1) and the tag of the name, which finds the device behind any port and on any node.
    pub fn new_token(&mut self) -> Token {
        ((self.shared.random.number() << 32) | u64::from(tag_of(&self.endpoint.name))).to_be_bytes().into()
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
        packet_bytes_max(self.fx.zone())
            .saturating_sub(usize::from(self.endpoint.topic_bytes) + PUBLISH_HEADER_BYTES)
    }

    pub fn publish(&mut self, topic: Topic, json: &[u8], packet_id: Option<u16>) {
        let topic = self.shared.topics.fill(topic, &self.endpoint.name, self.endpoint.first_ip);
        self.fx.request(self.session, Request::publish(topic, json, packet_id));
    }

    /// Returns whether the device may hold so many more bytes.
    pub fn may_hold(&self, more: usize) -> bool {
        let bytes = self.endpoint.held_bytes as usize + more;
        bytes <= DEVICE_BYTES_GRANTED
            || (bytes <= DEVICE_BYTES_MAX.max(4 * packet_bytes_max(self.fx.zone()))
                && self.shared.held_bytes + more <= GATEWAY_BYTES_MAX)
    }

    /// Records the bytes that the device holds now.
    pub fn hold(&mut self, bytes: usize) {
        self.shared.held_bytes -= (self.endpoint.held_bytes as usize).saturating_sub(DEVICE_BYTES_GRANTED);
        self.shared.held_bytes += bytes.saturating_sub(DEVICE_BYTES_GRANTED);
        self.endpoint.held_bytes = bytes as u32;
    }

    /// Counts and logs a command without an answer. Applications of 4.4 expect no uplink for it.
    pub fn drop_order(&mut self, order: &Order, failure: Failure) {
        let origin = order.origin.as_ref().map(|(topic, qos)| (&**topic, *qos));
        self.drop_command(
            origin,
            failure,
            format_args!("{} {}", order.command.msg_type(), order.command.path()),
        );
    }

    pub fn drop_command(
        &mut self,
        origin: Option<(&str, QoS)>,
        Failure(loss, cause): Failure,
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

/// Returns the tag in a token from [`Turn::new_token`].
pub fn tag_in(token: Token) -> Option<u32> {
    token.as_bytes().last_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

/// The state that a device also has while it is idle.
pub struct Endpoint {
    pub name: Box<str>,
    pub peer: Peer,
    /// False during the login, and once a NAT has given the port to another device. Commands then wait.
    pub owns_address: bool,
    /// The value of `%a`. The topics stay the same when the device moves.
    pub first_ip: IpAddr,
    pub phase: Phase,
    pub registration: Registration,
    pub expires_at: Now,
    /// The end of `lwm2m.qmode_time_window`.
    pub awake_until: Now,
    /// The number of its messages, which tells a wrapped message id from a duplicate.
    pub messages: u32,
    pub contact: Contact,
    /// The store has an earlier address, and may get the new one from this second on.
    pub has_moved: bool,
    pub move_due_secs: u32,
    held_bytes: u32,
    /// The length of its longest topic.
    topic_bytes: u16,
    message_id: u16,
    packet_id: u16,
}

impl Endpoint {
    pub fn new(name: &str, peer: Peer, expires_at: Now, shared: &mut Shared) -> Endpoint {
        let lengths = Topic::UPLINKS.map(|topic| shared.topics.fill(topic, name, peer.ip).len());
        Endpoint {
            name: name.into(),
            peer,
            owns_address: false,
            first_ip: peer.ip,
            phase: Phase::LoggingIn,
            registration: Registration::default(),
            expires_at,
            awake_until: Now(0),
            messages: 0,
            contact: Contact::Heard,
            has_moved: false,
            move_due_secs: 0,
            held_bytes: 0,
            topic_bytes: lengths.into_iter().fold(0, usize::max).try_into().unwrap_or(u16::MAX),
            message_id: shared.random.number() as u16,
            packet_id: 0,
        }
    }
}

/// The strongest sign that the gateway has of a device.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contact {
    /// Only its record in the store.
    Restored,
    /// A DTLS handshake, and no message over it.
    Handshake,
    /// A message, whose address may be forged.
    Heard,
    /// An answer, which proves that it receives at its IP address.
    Answered,
}

/// The steps of a registration.
#[derive(Clone, Copy, PartialEq)]
pub enum Phase {
    /// The login or the subscription to commands awaits its verdict.
    LoggingIn,
    /// Blocks of the registration are missing, or the broker has not confirmed its uplink.
    Admitted,
    /// The device has got 2.01.
    Registered,
    /// The gateway removes the device after this turn.
    Ended(End),
}

/// The settings and tables that all devices use.
pub struct Shared {
    /// The mount points that the broker has given, for the sessions that have one. The next login with the same number replaces it.
    pub mounts: Map<SessionId, Box<str>>,
    pub settings: Arc<Lwm2m>,
    pub objects: Arc<Objects>,
    pub topics: Topics,
    pub random: Random,
    pub duplicates: Duplicates,
    pub registrations: Pool,
    pub last_answers: LastAnswers,
    /// The orders of `lwm2m.auto_observe`, by path.
    pub automatic_orders: Map<String, Arc<Order>>,
    pub warnings: Warnings,
    pub allowance: Allowance,
    pub storage: Storage,
    held_bytes: usize,
}

impl Shared {
    pub fn new(settings: Arc<Lwm2m>, objects: Arc<Objects>, seed: Seed) -> Shared {
        Shared {
            topics: Topics::new(&settings),
            settings,
            objects,
            mounts: Map::with_hasher(seed),
            random: Random::new(seed),
            duplicates: Duplicates::new(seed),
            registrations: Pool::new(seed),
            last_answers: LastAnswers::new(seed),
            automatic_orders: Map::with_hasher(seed),
            warnings: Warnings::default(),
            allowance: Allowance::new(seed),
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
    use crate::lwm2m::activity::Activity;
    use crate::recorder::Recorder;

    #[test]
    fn a_full_gateway_leaves_a_device_its_grant_and_recovers() {
        let shared = &mut Shared::new(Arc::default(), Arc::new(Objects::standard()), Seed([7; 16]));
        let (peer, now) = (Peer::plain(([10, 0, 0, 1], 1).into(), 0), Now(0));
        let [endpoint, other] = &mut ["a", "b"].map(|name| Endpoint::new(name, peer, now, shared));
        let turn = &mut Turn { session: SessionId(0), endpoint, shared, now, fx: &mut Recorder::default() };
        turn.hold(GATEWAY_BYTES_MAX + DEVICE_BYTES_GRANTED);
        std::mem::swap(turn.endpoint, other);
        assert!(turn.may_hold(DEVICE_BYTES_GRANTED) && !turn.may_hold(DEVICE_BYTES_GRANTED + 1));
        std::mem::swap(turn.endpoint, other);
        Activity::default().abandon(turn);
        std::mem::swap(turn.endpoint, other);
        assert!(turn.may_hold(DEVICE_BYTES_MAX));
    }
}
