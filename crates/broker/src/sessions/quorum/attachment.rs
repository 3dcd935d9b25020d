//! The part of a replicated session that a shard has while its client is connected.

use model::access::SessionRights;
use replica::notice::{AttachedSession, BacklogSummary};
use replica::queues::item::Delivery;
use replica::request::AttachmentToken;
use replica::unreleased::Fingerprint;
use replica::{SessionGroup, SessionGroups};

use super::feed::DeliveryFeed;
use crate::sessions::quorum::switch_back_state::DualDeliveryTracker;

/// The replicated session of a connected client.
pub(crate) struct Attachment {
    /// The group that takes the requests for the session.
    pub group: SessionGroup,
    pub handle: AttachmentToken,
    /// True if `handle` still has the session's slot from before the division. The subgroup uses another slot.
    pub is_slot_outdated: bool,
    /// The serial number in the connection's [`replica::request::ConnAddress`].
    pub serial: u64,
    /// The queue position after the last message received from the Raft log. `sent` is the position after the last message
    /// that may have been sent to the client.
    pub received: u64,
    pub sent: u64,
    /// Retained messages are in transit through the Raft log.
    pub awaits_retained: bool,
    /// Says whether the ACL has ended a subscription for which the Raft log may still have messages.
    pub rights: SessionRights,
    /// Messages before this queue position may have to be withheld, see `shard/screening.rs`.
    pub checked_until: u64,
    /// Number of messages that the connection was allowed to publish despite a shortage of disk space or memory.
    pub spared: u8,
    pub feed: Option<Box<DeliveryFeed>>,
    pub backlog: BacklogSummary,
    /// True if the client has got shared group messages. The Raft log sends more of them as the client acknowledges.
    pub is_member: bool,
    /// True if the Raft log must be told when the client's QoS 0 messages have been sent.
    pub has_qos0: bool,
    /// Set while the session moves from the Raft log back into memory.
    pub switch: Option<Box<DualDeliveryTracker>>,
    /// Fingerprints of the QoS 2 messages that the client may send again. `last_published` is that of its latest QoS 2
    /// message.
    pub doubtful: Box<[Fingerprint]>,
    pub last_published: Fingerprint,
    /// `Some` once the connection has had a record or a follow-up relayed. The set has the target groups of the records for which no
    /// acknowledgement waits yet.
    pub record_targets: Option<SessionGroups>,
}

/// A session that the Raft log has attached, and that the shard has not opened yet.
pub(crate) struct UnopenedSession {
    /// The group that has answered.
    pub group: SessionGroup,
    pub slot: u32,
    pub attached: Box<AttachedSession>,
    /// The messages that the replica has delivered for the session so far.
    pub items: Vec<Delivery>,
}
