//! Replies to the messages of a device. A reply that confirms an uplink waits for the broker's acknowledgement.

use mqtt::{Now, Reason};

use super::topics::DeviceTopic;
use super::turn::DeviceEnvironment;
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{self, CoapOption, Header, Kind, Message};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::Peer;

/// In the duplicate table, this code marks a message whose reply is still pending. No CoAP response has this code.
pub const PENDING: u8 = 0xFF;
const RECEIPTS_MAX: usize = 256;

/// The uplinks of a device that the broker has not accepted yet.
#[derive(Default)]
pub struct UnconfirmedUplinks(Vec<UnconfirmedUplink>);

struct UnconfirmedUplink {
    packet_id: u16,
    reply: ReplyTarget,
    topic: DeviceTopic,
    json: Vec<u8>,
    /// Set after a temporary refusal by the broker. Until this time, a retransmission by the device publishes the uplink
    /// again.
    kept_until: Option<Now>,
}

impl UnconfirmedUplinks {
    pub fn has_capacity(&self, turn: &mut DeviceEnvironment) -> bool {
        (self.0.is_empty() || (self.0.len() < RECEIPTS_MAX && turn.has_memory_for(0)))
            && turn.fx.has_capacity(turn.session)
    }

    /// Publishes an uplink, and holds back the reply if the device expects one.
    pub fn publish(&mut self, topic: DeviceTopic, json: Vec<u8>, reply: ReplyTarget, turn: &mut DeviceEnvironment) {
        if json.len() > turn.uplink_bytes_max() {
            turn.drop_uplink("it exceeds max_packet_size");
            reply.send(code::TOO_LARGE, turn);
        } else if reply.is_expected() {
            let packet_id = turn.new_packet_id();
            turn.publish(topic, &json, Some(packet_id));
            reply.remember_for_duplicates(PENDING, turn);
            self.0.push(UnconfirmedUplink { packet_id, reply, topic, json, kept_until: None });
        } else {
            let packet_id = (turn.shared.settings.publish_qos > 0).then(|| turn.new_packet_id());
            turn.publish(topic, &json, packet_id);
            reply.remember_for_duplicates(code::CHANGED, turn);
        }
    }

    /// Sends the device the reply that follows from the broker's acknowledgement or refusal, and returns its code.
    pub fn handle_broker_ack(&mut self, packet_id: u16, reason: Reason, turn: &mut DeviceEnvironment) -> Option<u8> {
        let index = self.0.iter().position(|it| it.packet_id == packet_id && it.kept_until.is_none())?;
        let receipt = &mut self.0[index];
        let code = match reason {
            Reason::NotAuthorized => {
                turn.drop_uplink("the ACL denies its topic");
                code::FORBIDDEN
            }
            _ if !reason.is_error() && receipt.topic == DeviceTopic::Register => code::CREATED,
            _ if !reason.is_error() => code::CHANGED,
            _ if code::is_request(receipt.reply.header.code) => code::UNAVAILABLE,
            // Sends no reply, so that the device retransmits. A Reset would end the observation.
            _ => {
                receipt.kept_until = Some(turn.now.plus(EXCHANGE_LIFETIME_MS));
                return None;
            }
        };
        if code == code::CREATED {
            turn.shared.storage.schedule_write();
        }
        self.0.remove(index).reply.send(code, turn);
        Some(code)
    }

    /// Handles a retransmission of a message whose reply is still pending.
    pub fn handle_retransmission(&mut self, reply: ReplyTarget, turn: &mut DeviceEnvironment) {
        let Some(receipt) = self.0.iter_mut().find(|it| it.reply.key == reply.key) else { return };
        receipt.reply = reply;
        if receipt.kept_until.is_some() && turn.fx.has_capacity(turn.session) {
            (receipt.packet_id, receipt.kept_until) = (turn.new_packet_id(), None);
            turn.publish(receipt.topic, &receipt.json, Some(receipt.packet_id));
        }
    }

    pub fn expire(&mut self, turn: &mut DeviceEnvironment) {
        let now = turn.now;
        for _ in self.0.extract_if(.., |it| it.kept_until.is_some_and(|until| until <= now)) {
            turn.drop_uplink("the broker has refused it");
        }
    }

    /// Forgets all pending messages, so that their retransmissions count as new and the device learns that its registration
    /// has ended.
    pub fn abandon(&mut self, turn: &mut DeviceEnvironment) {
        self.0.drain(..).for_each(|receipt| turn.shared.duplicates.forget(receipt.reply.key));
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.0.iter().filter_map(|receipt| receipt.kept_until).min()
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn shrink_and_count_bytes(&mut self) -> usize {
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
        self.0.iter().map(|receipt| size_of::<UnconfirmedUplink>() + receipt.json.len()).sum()
    }
}

/// The parts of a received message that are needed to reply to it.
#[derive(Clone, Copy)]
pub struct ReplyTarget {
    pub to: Peer,
    pub key: Key,
    header: Header,
    block: Option<Block>,
}

impl ReplyTarget {
    pub fn new(to: &Peer, message: &Message, key: Key) -> ReplyTarget {
        ReplyTarget { to: *to, key, header: message.header, block: message.block_option(CoapOption::Block1) }
    }

    pub fn is_expected(&self) -> bool {
        self.header.kind == Kind::Confirmable || code::is_request(self.header.code)
    }

    /// Passes the reply, if one is needed, to `send`. A confirmable response gets an ACK for a success code, and otherwise a
    /// Reset.
    pub fn encode(&self, code: u8, name: &str, send: impl FnOnce(&[u8])) {
        let (header, is_success) = (self.header, code::is_success(code));
        if code::is_request(header.code) {
            let mut response = header.response(code).with_block(CoapOption::Block1, self.block.filter(|_| is_success));
            if code == code::CREATED {
                response = response
                    .with_option(CoapOption::LocationPath, b"rd")
                    .with_option(CoapOption::LocationPath, name.as_bytes());
            }
            send(&response.encode());
        } else if header.kind == Kind::Confirmable {
            send(&if is_success { message::ack(header.id) } else { message::reset(header.id) });
        }
    }

    /// Replies now, and remembers the code so that each duplicate of the message gets the same reply.
    pub fn send(&self, code: u8, turn: &mut DeviceEnvironment) {
        self.remember_for_duplicates(code, turn);
        self.encode(code, mqtt::tenant::device_name(&turn.endpoint.name), |datagram| {
            turn.shared.storage.send(turn.session, &self.to, datagram, turn.fx)
        });
    }

    fn remember_for_duplicates(&self, code: u8, turn: &mut DeviceEnvironment) {
        // A repeated ACK matches no exchange, so it needs no entry in the duplicate table.
        if self.header.kind != Kind::Acknowledgement {
            turn.shared.duplicates.remember(self.key, code, turn.now);
        }
    }
}
