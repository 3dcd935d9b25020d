//! The state of a shard about the relay queues of session groups (decisions/replication.md#relay-queues). `relay_pump.rs` and `relay_order.rs` change it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mqtt::Now;
use mqtt::session::AckTicket;
use replica::relays::formats::RelayOffer;
use replica::request::Publisher;
use replica::{LogPosition, SessionGroup, SessionGroups};

use crate::Ticket;

#[derive(Default)]
pub(crate) struct ShardRelays {
    /// The relay queues on which this shard is working, by source and target.
    pub(super) transfers: BTreeMap<(SessionGroup, SessionGroup), RelayTransfer>,
    /// The fences that this shard has to lift: the target, the batch that has to be committed there, and the source.
    pub(super) fences: BTreeSet<(SessionGroup, u64, SessionGroup)>,
    /// The connections that wait until targets have applied relayed messages, in the order of their deadlines.
    pub(super) waits: BTreeMap<u64, RelayWait>,
    /// The message of the current PUBLISH, if it has to wait for relayed ones.
    pub(super) held: Option<Box<HeldMessage>>,
    /// The targets to which the follow-ups of the current PUBLISH are relayed.
    pub(super) follow_up_targets: SessionGroups,
    /// The work queues that session groups have offered recently, with the times of the first and the last offer.
    pub(super) offered_work: BTreeMap<(SessionGroup, Arc<str>), (Now, Now)>,
    pub(super) offers_pruned_at: Now,
}

impl ShardRelays {
    /// Forgets the work for session groups that no longer exist.
    pub(super) fn forget_work(&mut self) {
        (self.transfers, self.fences, self.offered_work) = Default::default();
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Now> {
        self.waits.first_key_value().map(|(_, wait)| wait.until)
    }

    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.transfers.is_empty() && self.fences.is_empty() && self.waits.is_empty()
    }
}

/// The progress of one offer towards its target. A relay queue has one offer in progress, so that its items stay in order.
pub(super) struct RelayTransfer {
    pub step: TransferStep,
    /// The history and the position of the first item.
    pub head: (u32, u64),
    /// The latest offer that has arrived meanwhile.
    pub next: Option<RelayOffer>,
}

pub(super) enum TransferStep {
    /// The read with this number brings the messages.
    Reading(u64, RelayOffer),
    Loaded(RelayOffer),
    /// The items before `end` may leave their queue once this position is committed.
    Proposed {
        position: LogPosition,
        end: u64,
    },
}

/// A connection that is paused until the targets have applied the items that its session group has queued so far.
pub(super) struct RelayWait {
    pub slot: u32,
    pub serial: u64,
    pub source: SessionGroup,
    pub until: Now,
    /// Set if the connection waits for the will of an earlier one: the start of that wait, and the targets of the will. It is
    /// renewed as long as any request would wait for these groups.
    pub will: Option<(Now, SessionGroups)>,
    pub held: Option<Box<HeldMessage>>,
    /// The groups whose requests all nodes have to apply afterwards, before the connection is read.
    pub barriers: SessionGroups,
    /// If set, the connection is read meanwhile, and only the acknowledgement with this ticket waits.
    pub ticket: Option<Ticket>,
}

/// A message for the Raft logs that must not overtake the relayed messages of its publisher.
pub(super) struct HeldMessage {
    pub frames: Vec<(SessionGroups, Vec<u8>)>,
    /// The targets of the relayed messages.
    pub behind: SessionGroups,
    /// True if this is the last QoS 0 message that goes through the Raft logs to stay in order.
    pub ends_ordering: bool,
    /// The acknowledgement of the message. Its ticket has a hold until the message is sent.
    pub answer: Option<(Publisher, AckTicket, Ticket)>,
}
