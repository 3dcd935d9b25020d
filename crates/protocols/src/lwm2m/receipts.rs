//! Replies to the messages of a device. A reply that confirms an uplink waits for the broker's acknowledgement.

use mqtt::{Now, Reason};

use super::topics::Topic;
use super::turn::Turn;
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{self, CoapOption, Header, Kind, Message};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::Peer;

/// Marks a message among the duplicates whose reply still waits. No response has this code.
pub const PENDING: u8 = 0xFF;
const RECEIPTS_MAX: usize = 256;

/// The uplinks of a device that the broker has not accepted yet.
#[derive(Default)]
pub struct Receipts(Vec<Receipt>);

struct Receipt {
    packet_id: u16,
    reply: Reply,
    topic: Topic,
    json: Vec<u8>,
    /// Set after a refusal that may pass. The next copy of the message publishes the uplink again.
    kept_until: Option<Now>,
}

impl Receipts {
    pub fn has_capacity(&self, turn: &mut Turn) -> bool {
        (self.0.is_empty() || (self.0.len() < RECEIPTS_MAX && turn.may_hold(0)))
            && turn.fx.has_capacity(turn.session)
    }

    /// Publishes an uplink, and holds back the reply if the device expects one.
    pub fn publish(&mut self, topic: Topic, json: Vec<u8>, reply: Reply, turn: &mut Turn) {
        if json.len() > turn.uplink_bytes_max() {
            turn.drop_uplink("it exceeds max_packet_size");
            reply.send(code::TOO_LARGE, turn);
        } else if reply.is_expected() {
            let packet_id = turn.new_packet_id();
            turn.publish(topic, &json, Some(packet_id));
            reply.remember(PENDING, turn);
            self.0.push(Receipt { packet_id, reply, topic, json, kept_until: None });
        } else {
            let packet_id = (turn.shared.settings.publish_qos > 0).then(|| turn.new_packet_id());
            turn.publish(topic, &json, packet_id);
            reply.remember(code::CHANGED, turn);
        }
    }

    /// Sends the reply that the broker's verdict calls for, and returns its code.
    pub fn settle(&mut self, packet_id: u16, reason: Reason, turn: &mut Turn) -> Option<u8> {
        let index = self.0.iter().position(|it| it.packet_id == packet_id && it.kept_until.is_none())?;
        let receipt = &mut self.0[index];
        let code = match reason {
            Reason::NotAuthorized => {
                turn.drop_uplink("the ACL denies its topic");
                code::FORBIDDEN
            }
            _ if !reason.is_error() && receipt.topic == Topic::Register => code::CREATED,
            _ if !reason.is_error() => code::CHANGED,
            _ if code::is_request(receipt.reply.header.code) => code::UNAVAILABLE,
            // A reset would end the observation, whereas silence makes the device try again.
            _ => {
                receipt.kept_until = Some(turn.now.plus(EXCHANGE_LIFETIME_MS));
                return None;
            }
        };
        if code == code::CREATED {
            turn.shared.storage.note_change();
        }
        self.0.remove(index).reply.send(code, turn);
        Some(code)
    }

    /// Handles another copy of a message whose reply waits.
    pub fn repeat(&mut self, reply: Reply, turn: &mut Turn) {
        let Some(receipt) = self.0.iter_mut().find(|it| it.reply.key == reply.key) else { return };
        receipt.reply = reply;
        if receipt.kept_until.is_some() && turn.fx.has_capacity(turn.session) {
            (receipt.packet_id, receipt.kept_until) = (turn.new_packet_id(), None);
            turn.publish(receipt.topic, &receipt.json, Some(receipt.packet_id));
        }
    }

    pub fn expire(&mut self, turn: &mut Turn) {
        let now = turn.now;
        for _ in self.0.extract_if(.., |it| it.kept_until.is_some_and(|until| until <= now)) {
            turn.drop_uplink("the broker has refused it");
        }
    }

    /// Makes the next copy of each message count as new, so that the device learns of the end of its registration.
    pub fn abandon(&mut self, turn: &mut Turn) {
        self.0.drain(..).for_each(|receipt| turn.shared.duplicates.forget(receipt.reply.key));
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.0.iter().filter_map(|receipt| receipt.kept_until).min()
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn trim(&mut self) -> usize {
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
        self.0.iter().map(|receipt| size_of::<Receipt>() + receipt.json.len()).sum()
    }
}

/// The parts of a message that its reply needs.
#[derive(Clone, Copy)]
pub struct Reply {
    pub to: Peer,
    pub key: Key,
    header: Header,
    block: Option<Block>,
}

impl Reply {
    pub fn new(to: &Peer, message: &Message, key: Key) -> Reply {
        Reply { to: *to, key, header: message.header, block: message.block(CoapOption::Block1) }
    }

    pub fn is_expected(&self) -> bool {
        self.header.kind == Kind::Confirmable || code::is_request(self.header.code)
    }

    /// Passes the reply to `send`, if there is one. A confirmable response gets an ACK for a code of success, else a reset.
    pub fn encode(&self, code: u8, name: &str, send: impl FnOnce(&[u8])) {
        let (header, is_success) = (self.header, code::is_success(code));
        if code::is_request(header.code) {
            let mut response =
                header.response(code).with_block(CoapOption::Block1, self.block.filter(|_| is_success));
            if code == code::CREATED {
                response = response
                    .with(CoapOption::LocationPath, b"rd")
                    .with(CoapOption::LocationPath, name.as_bytes());
            }
            send(&response.encode());
        } else if header.kind == Kind::Confirmable {
            send(&if is_success { message::ack(header.id) } else { message::reset(header.id) });
        }
    }

    /// Replies now, and in the same way to each later copy of the message.
    pub fn send(&self, code: u8, turn: &mut Turn) {
        self.remember(code, turn);
        self.encode(code, &turn.endpoint.name, |datagram| {
            turn.shared.storage.send(turn.session, &self.to, datagram, turn.fx)
        });
    }

    fn remember(&self, code: u8, turn: &mut Turn) {
        // A repeated ACK finds no exchange, so it needs no entry.
        if self.header.kind != Kind::Acknowledgement {
            turn.shared.duplicates.remember(self.key, code, turn.now);
        }
    }
}
