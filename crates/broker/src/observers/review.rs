//! A *review* is a check of a message that takes time, because another process decides (decisions/rules.md#hook-servers).

use model::{ConnId, SessionGroups};
use mqtt::Message;
use mqtt::session::AckTicket;

use crate::OwnedProfile;

/// The decision of an external process about a message that has waited for it.
#[derive(Debug)]
pub enum ReviewResult {
    Keep,
    /// Replaces these parts of the message. The shard validates them, and drops the message if one is invalid.
    Change {
        topic: String,
        payload: Vec<u8>,
        qos: u32,
    },
    /// Drops the message. The publisher is answered as if nobody had subscribed.
    Drop,
}

/// A message of a client, or its will, that waits for [`crate::Shard::on_review_done`].
pub struct PostponedMessage {
    pub message: Message,
    /// A copy of the client's profile, as the session may end while the message waits.
    pub(crate) client: OwnedProfile,
    pub(crate) packet: Option<PostponedPacket>,
    /// The end of the connection. It is set only for a will.
    pub(crate) end: Option<model::will_time::ConnectionEnd>,
}

#[derive(Clone, Copy)]
pub(crate) struct PostponedPacket {
    pub conn: ConnId,
    pub slot: u32,
    pub serial: u64,
    pub ack: AckTicket,
    pub is_dup: bool,
    /// True if the message has waited for a full queue, and does not wait again.
    pub was_held: bool,
}

/// A PUBLISH that has passed its checks, and waits for the routes of some session groups.
pub(crate) struct UnroutedPublish {
    pub packet: PostponedPacket,
    pub message: Message,
    pub revision: ReviewResult,
    pub awaited: SessionGroups,
    /// The groups whose nodes have reported their free memory during the wait.
    pub measured: SessionGroups,
    /// The number of commits for which it has held up other broadcasts.
    pub turns: u8,
}

impl PostponedMessage {
    /// The connection that has to wait; `None` for a will.
    pub fn conn(&self) -> Option<ConnId> {
        self.packet.map(|packet| packet.conn)
    }
}
