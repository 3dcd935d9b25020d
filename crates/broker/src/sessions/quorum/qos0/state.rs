//! The state of the sessions whose QoS 0 messages are changing their path.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::Blob;
use model::collections::stable_hash::stable_hash;
use model::routing::subscription::Subscription;
use mqtt::{Message, Now};
use replica::{SessionGroup, SessionGroups};

use crate::clients::mailbox::QueuedMessage;

/// The first slot of the stand-ins in the subscription index, and their number. Clients have lower slots, features higher ones.
pub(super) const STAND_IN_SLOTS: u32 = 1 << 29;

#[derive(Default)]
pub(crate) struct PathChanges {
    pub(super) stand_ins: BTreeMap<u32, StandIn>,
    /// The client ids of the stand-ins.
    pub(super) ids: BTreeSet<Arc<str>>,
    /// The bytes of the messages of all stand-ins.
    pub(super) bytes: usize,
    pub(super) flushes: BTreeMap<SessionGroup, GroupFlush>,
    /// The groups in which this shard has confirmed a flush since the last sweep, each with a later flush that waits: its
    /// index, and the number of shards.
    pub(super) confirmed: BTreeMap<SessionGroup, Option<(u64, u16)>>,
    /// By source: the targets for which this shard has added to a relay queue since their last flush.
    pub(super) relayed: [SessionGroups; SessionGroup::SUBGROUPS + 1],
    /// The flushes that this shard confirms when a relay queue has drained, by the number of that wait.
    pub(super) relay_waits: BTreeMap<u64, RelayedFlush>,
}

pub(super) struct RelayedFlush {
    pub source: SessionGroup,
    pub target: SessionGroup,
    pub index: u64,
    pub shards: u16,
}

impl PathChanges {
    #[inline]
    pub fn needs_sweep(&self) -> bool {
        !self.stand_ins.is_empty() || !self.flushes.is_empty() || !self.confirmed.is_empty()
    }

    /// Makes the next flush of each target wait for the relay queue of `source`.
    pub fn record_relays(&mut self, source: SessionGroup, targets: SessionGroups) {
        let known = &mut self.relayed[source.index()];
        *known = known.union(targets.without(source.into()));
    }

    pub fn has_stand_in(&self, id: &str) -> bool {
        self.ids.contains(id)
    }
}

/// Receives the direct messages of a session whose connection has ended.
pub(super) struct StandIn {
    pub id: Arc<str>,
    pub attached_in: u64,
    pub upgrades_qos: bool,
    /// Empty once all direct messages have arrived.
    pub subscriptions: Vec<Subscription>,
    /// Each message with the queue position before which it belongs.
    pub messages: Vec<(u64, QueuedMessage)>,
    /// The connection has taken the queue up to this position, and recorded that part in `logged`.
    pub taken: u64,
    pub logged: LoggedMessages,
    /// The end of the queue, as the connection knew it.
    pub end: u64,
    pub give_up_at: Now,
    pub had_unreachable_peer: bool,
}

/// The flush of one group that is in progress. Later waiters share the next one.
pub(super) struct GroupFlush {
    pub round: u64,
    pub give_up_at: Now,
    pub waiters: Vec<FlushWaiter>,
    pub next: Vec<FlushWaiter>,
}

pub(in crate::sessions) enum FlushWaiter {
    Adoption { slot: u32, serial: u64 },
    Connection { slot: u32, serial: u64 },
    StandIn(u32),
}

/// The state of a resumed connection that may get a QoS 0 message on both paths.
pub(crate) struct PathOverlap {
    pub step: OverlapStep,
    /// Messages before this queue position are too old to have a direct copy.
    pub first: u64,
    /// The direct path has opened without a commit. Until that comes, queued QoS 0 messages from this position on are skipped.
    pub skips_from: Option<u64>,
    pub logged: LoggedMessages,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OverlapStep {
    /// The Raft log queues all messages, and their direct copies wait.
    Logged,
    /// The shard has asked the Raft log to stop that.
    Ending,
    /// The Raft log has stopped. Direct copies of its messages may still arrive.
    Direct,
    /// All those copies are here, and wait at most for this queue position.
    Arrived(u64),
}

/// The latest messages that a connection has got from the Raft log. For each publisher and topic it has their time, and the
/// number of deliveries with QoS 0 by checksum.
#[derive(Default)]
pub(crate) struct LoggedMessages(BTreeMap<u64, (u64, BTreeMap<u64, u32>)>);

impl LoggedMessages {
    pub fn record(&mut self, message: &Message, qos: u8) {
        let (stream, created) = stream_and_time(message);
        let (latest, sums) = self.0.entry(stream).or_default();
        if created > std::mem::replace(latest, created.max(*latest)) {
            sums.clear();
        }
        if qos == 0 {
            *sums.entry(Blob::new(0, message.as_bytes()).sum).or_default() += 1;
        }
    }

    /// False if the Raft log has delivered this message, or a later one of its publisher and topic.
    pub fn admits_direct(&mut self, message: &Message) -> bool {
        let (stream, created) = stream_and_time(message);
        let Some((latest, sums)) = self.0.get_mut(&stream).filter(|(latest, _)| created <= *latest) else {
            return true;
        };
        let twin = sums.get_mut(&Blob::new(0, message.as_bytes()).sum).filter(|count| **count > 0);
        twin.map(|count| *count -= 1).is_none() && created == *latest
    }
}

fn stream_and_time(message: &Message) -> (u64, u64) {
    let view = message.view();
    (stable_hash(view.publisher) ^ stable_hash(view.topic.as_bytes()).rotate_left(1), view.created.0)
}
