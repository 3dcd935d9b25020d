//! The part of a replicated session that a shard has while its client is connected.

use super::feed::Feed;
use super::item::Delivery;
use super::notice::{Attached, Backlog};
use super::request::Handle;
use super::switch_back::Overlap;
use super::unreleased::Fingerprint;

/// The replicated session of a connected client.
pub(crate) struct Attachment {
    pub handle: Handle,
    /// Of its [`super::request::Address`].
    pub serial: u64,
    /// The positions behind the last message that has come from the Raft log, and behind the last one that may have been sent.
    pub received: u64,
    pub sent: u64,
    /// Retained messages are in transit through the Raft log.
    pub awaits_retained: bool,
    /// The access rules have ended a subscription, for which the Raft log may have messages.
    pub has_lost_permission: bool,
    /// Messages that the connection has published in spite of a shortage.
    pub spared: u8,
    pub feed: Option<Box<Feed>>,
    pub backlog: Backlog,
    /// It has got messages of a shared group, which gives it more as it acknowledges them.
    pub is_member: bool,
    /// The Raft log has to learn when its messages of QoS 0 have left.
    pub has_qos0: bool,
    /// Set while the session goes back into memory.
    pub switch: Option<Box<Overlap>>,
    /// The QoS 2 messages that the client may repeat, and the last one that it has published.
    pub doubtful: Box<[Fingerprint]>,
    pub last_published: Fingerprint,
}

/// A session that the Raft log has attached, and that the shard has not opened yet.
pub(crate) struct Unopened {
    pub slot: u32,
    pub attached: Box<Attached>,
    /// Its deliveries so far.
    pub items: Vec<Delivery>,
}
