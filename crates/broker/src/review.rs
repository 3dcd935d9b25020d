//! A *review* is an interception that takes time, because another process decides (ADR 0040).

use mqtt::session::AckTicket;
use mqtt::{Message, QoS};

use crate::client::ConnId;
use crate::profile::OwnedProfile;

/// The result of a review.
#[derive(Debug)]
pub enum Revision {
    Keep,
    /// The shard checks these parts, and drops the message if one is invalid.
    Change {
        topic: String,
        payload: Vec<u8>,
        qos: u32,
    },
    /// The publisher is answered as if nobody had subscribed.
    Drop,
}

/// A message of a client, or its will, that waits for [`crate::Shard::reviewed`].
pub struct Postponed {
    pub message: Message,
    /// A copy, as the session may end meanwhile.
    pub(crate) client: OwnedProfile,
    pub(crate) packet: Option<PostponedPacket>,
    /// Only a will has it.
    pub(crate) end: Option<crate::will::End>,
}

#[derive(Clone, Copy)]
pub(crate) struct PostponedPacket {
    pub conn: ConnId,
    pub slot: u32,
    pub serial: u64,
    pub ack: AckTicket,
    pub is_dup: bool,
}

impl Postponed {
    /// True if its packet gets an acknowledgement.
    pub fn is_answered(&self) -> bool {
        self.packet.is_some_and(|packet| packet.ack.qos() > QoS::AtMostOnce)
    }

    /// The connection that has to wait; `None` for a will.
    pub fn conn(&self) -> Option<ConnId> {
        self.packet.map(|packet| packet.conn)
    }
}
