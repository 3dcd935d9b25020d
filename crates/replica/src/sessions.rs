//! The replicated state machine. Its state depends only on the Raft log: not on settings, clocks or the order of a hash table. A
//! change in the effect of a request needs a new [`Sessions::MACHINE_VERSION`].

mod adoption;
mod audience;
pub(crate) mod buffers;
mod declarations;
pub(crate) mod delayed;
mod division;
mod entry;
mod events;
mod groups;
mod holding;
mod jobs;
mod limits;
mod machine;
mod merge;
mod messages;
mod presence;
mod qos0;
mod queues;
mod readers;
mod relayed;
mod relays;
mod release;
mod renumbering;
mod silence;
mod streams;
#[cfg(test)]
mod tests;
mod tracing;
mod versions;
pub(crate) mod wills;
mod workers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::once;
use std::sync::Arc;

use ::streams::cursor::Cursor;
use ::streams::roster::Roster;
use consensus::{EntryInfo, JournaledBytes, NodeKey, WorkSinceCheckpoint, codec};
use model::assignment::CURSOR_PREFIX;
use model::list_index::{BucketCounts, Tags};
use model::routing::routes::split_shared_filter;
use model::routing::subscription::Target;
use model::will_time::ConnectionEnd;
use model::{QueueStepKind, SessionGroup};
use mqtt::Message;
use serde::{Deserialize, Serialize};

use crate::declared::Declarations;
use crate::division::DivisionState;
use crate::filters::{Subscriber, SubscriptionIndex};
use crate::kind::Kind;
use crate::notice::{FlushBarrier, Notice, StoredProfile, WantedEvents};
use crate::queues::backlog::BlockPool;
use crate::queues::limits::AbsentLimits;
use crate::queues::room::QueueRoom;
use crate::queues::walk::{QueueOwner, WorkQueues};
use crate::relays::ended::EndedSubscriptions;
use crate::relays::formats::RelayProgress;
use crate::remote::audience::Audience;
use crate::request::{AttachmentToken, ConnectionFacts, SessionUpdate, Subscription};
use crate::session::{DetachReason, Session, SessionPresence, client_limits};
use crate::shortage::marks::Mark;
use crate::table::SessionTable;
use crate::views::trace::ReplicaTrace;
use queues::{PinnedAddresses, QueueFill};
use readers::AbsentReader;

/// The share of the work budget, in steps, that one change of a session costs, see [`Sessions::SLICE`].
const UPDATE_STEPS: u64 = 8;
/// Approximate bytes of a queue item in memory and in a snapshot, and of a subscription without its filter.
pub(crate) const ITEM_BYTES: u64 = 20;
const SUBSCRIPTION_BYTES: u64 = 4;
/// Maximum memory for one more queue item, and memory for a queue without items. A session takes a multiple of its snapshot
/// size.
const ITEM_MEMORY_BYTES: u64 = 24;
const QUEUE_MEMORY_BYTES: u64 = 305;
const MEMORY_PER_IMAGE: u64 = 4;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counters {
    /// The number of the last attachment of a connection to a session.
    pub attachments: u64,
    /// The index of the last Raft log entry with a new subscription or a barrier.
    pub subscribed_in: u64,
    /// The state machine version that the last applied Raft log entry has named.
    pub machine_version: u8,
    /// Until this Raft log index, another node may have served the same sessions in a separate Raft history.
    pub forked_until: u64,
    /// True while the read rules of absent sessions may be out of date, and so deny nothing. It has its own image record.
    #[serde(skip)]
    pub are_readers_suspended: bool,
    /// It has its own image record too.
    #[serde(skip)]
    pub room: QueueRoom,
}

/// The timer of a session, see [`Session::next_timer_at`]. Most offline sessions have a timer, so the struct is packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Timer {
    at: u64,
    slot: u32,
}

/// Progress of adding a series of messages to the queues of their subscribers. The series is split into chunks, and each
/// chunk is added to all queues before the next chunk.
struct FanOut {
    targets: Vec<Target>,
    chunk_len: usize,
    /// The indexes of the next chunk and of the next target.
    chunk: usize,
    target: usize,
}

/// A will that is being added to the queues of its subscribers.
struct DueWill {
    message: Message,
    end: ConnectionEnd,
    node: NodeKey,
    address: u64,
    owner: Option<Box<StoredProfile>>,
    fan_out: Option<FanOut>,
}

/// All replicated sessions of one session group.
#[derive(Default)]
pub struct Sessions {
    seed: u64,
    pub(crate) group: SessionGroup,
    pub(crate) division: DivisionState,
    pub(crate) relays: RelayProgress,
    pub(crate) ended: EndedSubscriptions,
    pub(crate) audience: Audience,
    pub(crate) table: SessionTable,
    pub(crate) filters: SubscriptionIndex,
    timers: BTreeSet<Timer>,
    /// The sessions that have a connection, as node and slot.
    pub(crate) attached: BTreeSet<(NodeKey, u32)>,
    /// The sessions that a lost node may still serve, as node, [`Session::silent_since`] and slot.
    silent: BTreeSet<(NodeKey, u64, u32)>,
    /// The numbers of offline sessions and of their subscriptions, by the node of the last connection. They may be 0.
    pub(crate) detached: BTreeMap<NodeKey, (BucketCounts, BucketCounts)>,
    pub(crate) detached_tags: Tags,
    absent_limits: AbsentLimits,
    /// The slots of the sessions that store sink buffers. They are neither in `attached` nor in `detached`.
    pub(crate) buffers: BTreeSet<u32>,
    /// The streams and declared queues among them.
    pub(crate) declared: Declarations,
    roster: Roster,
    /// The slots of all sessions with messages of shared groups, and perhaps of others.
    holders: BTreeSet<u32>,
    /// The time at which the next pause of a job ends, with the key of each queue that has one.
    pauses: BTreeSet<(u64, Arc<str>)>,
    /// The absent sessions that may not read all messages of their subscriptions, by slot.
    readers: BTreeMap<u32, AbsentReader>,
    /// Messages that were not queued for these sessions while this node was the leader, until a shard has counted them.
    pub(crate) denied: u64,
    pub(crate) work_queues: WorkQueues,
    pub(crate) wills: wills::ReplicatedWills,
    pub(crate) delayed: delayed::DelayedCopies,
    pub(crate) counters: Counters,
    /// The number of messages in all queues, and their bytes.
    pub(crate) queued: u64,
    pub(crate) queued_bytes: u64,
    /// The number of queues that are not empty.
    used_queues: u64,
    /// The size of a snapshot of the sessions, without their queues.
    session_bytes: u64,
    /// Queues that are near their limit. A full one that refuses its publishers has the mark of its filters.
    pub(crate) crowded: BTreeMap<QueueOwner, Option<Mark>>,
    /// The marked filters that the shards know, each with the number of its queues.
    pub(crate) refusing: BTreeMap<Arc<str>, u32>,
    /// The time since which this process has seen a queue hold its publishers without an acknowledgement of its consumer.
    pub(crate) held_since: BTreeMap<QueueOwner, u64>,
    /// Messages that this process has seen dropped from full queues.
    pub(crate) dropped: u64,
    /// The dropped messages by reason and client, until the driver takes them.
    pub(crate) drops: model::drops::Drops,
    /// The position of the Raft log entry that is being applied.
    pub(crate) at: EntryInfo,
    /// The pending notices for each shard of this node.
    pub(crate) notices: Vec<Vec<Notice>>,
    /// Sessions of the connections of this node and its guests whose backlog has changed.
    pub(crate) backlogs: BTreeSet<u32>,
    /// Slots of absent sessions that may need new limits or read rules, as their connection has ended or their facts have changed.
    pub(crate) parted: Vec<u32>,
    /// The flushes in progress, by the node and the shard that wait for each, and by whether running nodes suffice.
    pub(crate) flushes: BTreeMap<(NodeKey, u16, bool), FlushBarrier>,
    pub(crate) loans: PinnedAddresses,
    pool: BlockPool,
    pub(crate) wanted: WantedEvents,
    /// `None` unless a message trace runs on this node.
    trace: Option<Box<ReplicaTrace>>,
    work: WorkSinceCheckpoint,
    /// The current slot of each session, by attachment number. After Raft log entries were lost, a session may be in another
    /// slot than its [`AttachmentToken`] says.
    slots_after_gap: Option<BTreeMap<u64, u32>>,
    /// The bytes of messages that the current entry has created, such as wills.
    new_blobs: Vec<u8>,
    /// A reusable buffer for the targets of a message. It is empty between requests.
    targets: Vec<Target>,
    /// A reusable buffer for a packed queue.
    packing: Vec<u8>,
    /// The remaining work budget of the current time slice, in steps.
    budget: u64,
    /// Number of bytes already applied of a proposal that the work budget has interrupted. `fan_out` is the unfinished part
    /// of the proposal's next request.
    applied_bytes: usize,
    fan_out: Option<FanOut>,
    due_wills: VecDeque<DueWill>,
    /// Wills that were published while this node was lost. Its shards get them when it has caught up.
    missed_wills: wills::MissedWills,
    /// The numbers of session timers and of will copy timers that the current entry has run.
    timers_run: (usize, usize),
}

impl Sessions {
    /// The latest version of this state machine's behaviour, for [`consensus::Setup::machine_version`]. See `versions.rs`.
    pub const MACHINE_VERSION: u8 = 6;
    /// Work steps per slice, for [`consensus::Setup::slice`]: some milliseconds. A step is a request, or one message for one
    /// queue.
    pub const SLICE: u64 = 8_192;

    /// Creates an empty state for a node with this many shards. `seed` is the seed for hashing client ids and filters.
    pub fn new(shards: usize, seed: u64) -> Sessions {
        Sessions {
            seed,
            group: SessionGroup::UNDIVIDED,
            table: SessionTable::new(seed),
            filters: SubscriptionIndex::new(seed),
            wills: wills::ReplicatedWills::new(seed),
            notices: (0..shards).map(|_| Vec::new()).collect(),
            budget: u64::MAX,
            ..Default::default()
        }
    }

    /// Like [`Sessions::new`], for any group.
    pub fn for_group(group: SessionGroup, shards: usize, seed: u64) -> Sessions {
        Sessions { group, ..Sessions::new(shards, seed) }
    }

    pub fn group(&self) -> SessionGroup {
        self.group
    }

    /// True if messages in flight keep their packet identifiers for as long as possible, see [`renumbering`].
    #[inline]
    fn renumbers_sparingly(&self) -> bool {
        self.counters.forked_until > 0 && self.has_version_4()
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of messages in all queues.
    pub fn queued(&self) -> u64 {
        self.queued
    }

    /// The number of additional queue items that certainly fit into `bytes` of memory.
    pub(crate) fn items_fitting_in(&self, bytes: u64) -> u64 {
        let for_queues = (self.len() as u64).saturating_sub(self.used_queues) * QUEUE_MEMORY_BYTES;
        (bytes / (QUEUE_MEMORY_BYTES + ITEM_MEMORY_BYTES)).max(bytes.saturating_sub(for_queues) / ITEM_MEMORY_BYTES)
    }

    pub(crate) fn new_empty_like(&self) -> Sessions {
        Sessions::for_group(self.group, self.notices.len(), self.seed)
    }

    /// A merge of two Raft histories may have left several.
    fn forget_cursor(&mut self, slot: u32, subscription: &str) {
        let is_own = |it: &&Subscription| {
            it.filter.starts_with(CURSOR_PREFIX)
                && it.filter.ends_with(subscription)
                && Cursor::from_marker(&it.filter).is_some_and(|cursor| cursor.subscription == subscription)
        };
        for marker in Vec::from_iter(self.table[slot].markers().iter().filter(is_own).cloned()) {
            self.set_subscription(slot, &marker.filter, None);
        }
    }

    /// The slot of a connection's session, if the connection is still attached to that session.
    fn attached_slot(&self, from: NodeKey, handle: AttachmentToken) -> Option<u32> {
        let moved = self.slots_after_gap.as_ref().and_then(|slots| slots.get(&handle.attachment));
        let slot = moved.copied().or_else(|| self.division.slot_of(handle.attachment)).unwrap_or(handle.slot);
        let session = self.table.pages.get(slot).filter(|session| session.node == from)?;
        matches!(session.presence, SessionPresence::Attached { attachment, .. } if attachment == handle.attachment)
            .then_some(slot)
    }

    fn apply_session_update(&mut self, slot: u32, change: SessionUpdate<'_>, proposal: JournaledBytes<'_>) {
        match change {
            SessionUpdate::Taken(id) => self.remove_acknowledged(slot, once(id)),
            SessionUpdate::Received(id) => self.change_queue(slot, |editor| editor.queue.mark_pubrec_received(id)),
            SessionUpdate::Released(id) => self.table[slot].awaiting_rel.release(id),
            SessionUpdate::Subscribe(subscription) => self.subscribe(slot, subscription),
            SessionUpdate::Unsubscribe(filter) => {
                let old = self.set_subscription(slot, filter, None);
                self.forget_cursor(slot, filter);
                old.iter().for_each(|old| self.leave_group(filter, Target::new(slot, old.options)));
                self.return_to_groups(slot, old.is_none().then_some(filter));
                if let Some(old) = old.filter(|_| self.group.is_subgroup()) {
                    self.keep_ended_subscription(slot, old);
                }
            }
            SessionUpdate::Retained { message, options, since } => {
                self.queue_retained(slot, message, proposal, options, since)
            }
            SessionUpdate::Will(will) => self.update_session(slot, |session| session.will = will.map(Box::new)),
            SessionUpdate::Detach { sent, expiry, will } => {
                self.detach(slot, DetachReason::Disconnected, sent, |session| {
                    (session.rules.expiry, session.will) = (expiry, will.map(Box::new));
                })
            }
            SessionUpdate::End => {
                self.trace_session_end(slot, QueueStepKind::SessionEnded);
                self.end_session(slot)
            }
        }
    }

    fn subscribe(&mut self, slot: u32, mut new: Subscription) {
        self.filters.intern(&mut new.filter);
        if self.group.is_subgroup()
            && split_shared_filter(&new.filter).is_some()
            && !self.filters.groups.contains_key(&new.filter)
        {
            self.ended.forget_last_member(&new.filter);
        }
        self.set_subscription(slot, &new.filter, Some(&new));
        self.counters.subscribed_in = self.at.index;
        self.refill_from_work_queues(slot);
    }

    /// Sets or ends a subscription of a session. Returns the previous subscription.
    fn set_subscription(&mut self, slot: u32, filter: &str, new: Option<&Subscription>) -> Option<Subscription> {
        self.remove_from_indexes(slot);
        let session = &mut self.table[slot];
        let (old, by) = (session.set_subscription(filter, new.cloned()), Subscriber::from_session(slot, session));
        self.filters.update_subscription(self.group, old.as_ref().map(|old| (by, old)), new.map(|new| (by, new)));
        self.add_to_indexes(slot);
        self.session_bytes =
            self.session_bytes + new.map_or(0, subscription_bytes) - old.as_ref().map_or(0, subscription_bytes);
        if let Some(&Some(mark)) = self.crowded.get(&QueueOwner::Session(slot))
            && split_shared_filter(filter).is_none()
        {
            self.adjust_full_queue_count(&mark.on(filter), i32::from(new.is_some()) - i32::from(old.is_some()));
        }
        old
    }

    pub(crate) fn insert(&mut self, slot: u32, mut session: Session) {
        let by = Subscriber::from_session(slot, &session);
        for subscription in &mut session.subscriptions {
            self.filters.intern(&mut subscription.filter);
            self.session_bytes += subscription_bytes(subscription);
            self.filters.update_subscription(self.group, None, Some((by, subscription)));
        }
        self.audience.add_id(&session.id);
        self.table.insert(slot, session);
        self.add_to_indexes(slot);
    }

    fn remove(&mut self, slot: u32) -> Session {
        let fill = QueueFill::from_queue(&self.table[slot].queue(), self.counters.room);
        self.account_queue_change(&QueueOwner::Session(slot), fill, QueueFill::default(), 0);
        self.remove_from_indexes(slot);
        let session = self.table.remove(slot);
        for subscription in &session.subscriptions {
            self.filters.update_subscription(
                self.group,
                Some((Subscriber::from_session(slot, &session), subscription)),
                None,
            );
        }
        self.session_bytes -= session.subscriptions.iter().map(subscription_bytes).sum::<u64>();
        self.work.freed += 2 * session.snapshot_bytes();
        self.spend_budget(UPDATE_STEPS);
        session
    }

    /// Changes the presence, rules or will of a session, and updates its timer and its routes to match.
    fn update_session<R>(&mut self, slot: u32, change: impl FnOnce(&mut Session) -> R) -> R {
        self.remove_from_indexes(slot);
        let session = &mut self.table[slot];
        let was = Subscriber::from_session(slot, session);
        let result = change(session);
        let is = Subscriber::from_session(slot, session);
        for subscription in &session.subscriptions {
            self.filters.update_subscription(self.group, Some((was, subscription)), Some((is, subscription)));
        }
        self.audience.has_presence_changed |= session.kind() == Kind::Client;
        self.work.effort += 64 * (1 + session.subscriptions.len() as u64);
        self.spend_budget(UPDATE_STEPS);
        self.add_to_indexes(slot);
        result
    }

    fn add_to_indexes(&mut self, slot: u32) {
        let session = &self.table[slot];
        self.session_bytes += session.snapshot_bytes();
        if session.is_attached() {
            self.attached.insert((session.node, slot));
            if self.queues_of(session).next().is_some() {
                self.roster.enlist(slot);
            }
            return;
        }
        if session.kind() != Kind::Client {
            self.buffers.insert(slot);
            self.declared.insert(slot, &session.facts);
            return self.enlist_workers(slot);
        }
        let facts = codec::take::<ConnectionFacts<'_>>(&mut &*session.facts);
        self.readers.extend(facts.as_ref().and_then(AbsentReader::from_facts).map(|reader| (slot, reader)));
        self.silent.extend(session.silent_since().map(|index| (session.node, index, slot)));
        self.timers.extend(session.next_timer_at().map(|at| Timer { at, slot }));
        self.absent_limits.set(slot, facts.as_ref().map(|facts| client_limits(session.rules, facts)));
        let bucket = self.detached_tags.set(slot, &session.id, facts.and_then(|it| it.username));
        if !self.detached.contains_key(&session.node) {
            self.detached.retain(|_, (sessions, _)| sessions.total() > 0);
        }
        let (sessions, subscriptions) = self.detached.entry(session.node).or_default();
        sessions.add(bucket, 1);
        subscriptions.add(bucket, session.subscription_count());
    }

    fn remove_from_indexes(&mut self, slot: u32) {
        let session = &self.table[slot];
        self.session_bytes -= session.snapshot_bytes();
        if session.is_attached() {
            debug_assert!(self.attached.contains(&(session.node, slot)), "each attached session is in the index");
            self.attached.remove(&(session.node, slot));
            return self.roster.touch(slot);
        }
        if self.buffers.remove(&slot) {
            self.enlist_workers(slot);
            return self.declared.remove(slot);
        }
        self.readers.remove(&slot);
        self.absent_limits.set(slot, None);
        if let Some(index) = session.silent_since() {
            self.silent.remove(&(session.node, index, slot));
        }
        if let Some(at) = session.next_timer_at() {
            debug_assert!(self.timers.contains(&Timer { at, slot }), "a will or an expiry changes only with its timer");
            self.timers.remove(&Timer { at, slot });
        }
        if let Some((sessions, subscriptions)) = self.detached.get_mut(&session.node) {
            let bucket = self.detached_tags.clear(slot);
            sessions.subtract(bucket, 1);
            subscriptions.subtract(bucket, session.subscription_count());
        }
    }
}

fn subscription_bytes(subscription: &Subscription) -> u64 {
    SUBSCRIPTION_BYTES + subscription.filter.len() as u64
}
