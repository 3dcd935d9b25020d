//! The state of a shard towards the replicated sessions: an outbox for each session group, and the state that all share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Index, IndexMut, Range};
use std::sync::Arc;

use cluster::{Stamp, earlier};
use config::SessionDurability;
use model::Drops;
use model::collections::shrink::Shrink;
use model::collections::slots::Slots;
use model::timing::shard::SWEEP_MS;
use model::will_time::client_hash;
use mqtt::{MessageRef, Now};
use replica::id_filter::IdFilter;
use replica::notice::ReplicaMode;
use replica::relays::trail::PublishedWills;
use replica::{LogPosition, SessionGroup, SessionGroups};

use super::attachment::{Attachment, UnopenedSession};
use super::feed::{DeliveryFeed, MessageFetches};
use super::group_outbox::GroupOutbox;
use super::hold_state::Holds;
use super::missed::MissedGroups;
use super::qos0::state::PathChanges;
use super::staged_message::StagedMessage;
use super::switch_back_state::{SwitchBack, SwitchBackStep};
use super::wait::{CommitWait, DeferredPings, PendingClaimRelease};
use crate::clients::client::Client;
use crate::clients::mailbox::Mailbox;

/// Names the copy of a will in the Raft log.
pub(crate) struct WillCopyKey {
    pub id: Arc<str>,
    pub stamp: u64,
}

/// The wills that a shard has copied to the Raft log, and the wills that the Raft log has published.
#[derive(Default)]
pub(crate) struct WillCopies {
    /// The timestamp with which each will was sent to the Raft log, by client slot.
    pub stamps: BTreeMap<u32, u64>,
    /// The copies of wills that this shard has published. Each is removed once its position is committed. Each set of groups has
    /// its own queue, so that a group without a quorum does not hold up the others.
    pub ending: Vec<VecDeque<(LogPosition, WillCopyKey)>>,
    pub published: PublishedWills,
    /// A timestamp taken at the start of this process.
    pub started: Stamp,
    /// The connections with lower serial numbers began before this node last stopped running alone.
    pub reunited_serial: u64,
}

/// The event that ends a connection's back-pressure. Of two events, the greater one applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SlowedUntil {
    /// The batch with this number is committed.
    Commit(u64),
    /// The wait with this serial number has ended.
    EndOfWait(u64),
}

/// The outboxes of a shard, indexed by [`SessionGroup`]. Before a division, every index gives the undivided group.
#[derive(Default)]
pub struct RaftOutbox {
    /// The number of the shard, by which the replicas address their notices.
    pub(in crate::sessions) shard: u16,
    pub(super) undivided: GroupOutbox,
    /// Empty until the division begins.
    pub(super) subgroups: Vec<GroupOutbox>,
    /// True once the undivided group has ended. Until then it confirms its last batches, and serves all reads.
    pub(super) has_undivided_ended: bool,
    /// The batches that were uncommitted when their Raft log ended, for the last few divisions and wipes.
    pub(super) void: Vec<(SessionGroups, Range<u64>)>,
    /// The number of the last closed batch of any group.
    pub(super) last: u64,
    pub(crate) is_alone: bool,
    pub(super) staged: StagedMessage,
    /// Number of messages and records that have been staged or awaited so far.
    pub(crate) staged_count: u64,
    /// The value of `staged_count` when a QoS 1 or 2 message was last dropped because its group was full. A PUBLISH with an
    /// earlier mark has lost a message.
    pub(super) dropped_at: u64,
    /// The groups that have no capacity for another message with the weight of the last one.
    pub(super) saturated: SessionGroups,
    /// Connections under back-pressure, by serial number and group.
    pub(super) slowed: BTreeMap<(u64, SessionGroup), SlowedUntil>,
    pub(in crate::sessions) missed: MissedGroups,
    pub(in crate::sessions) holds: Holds,
    pub(crate) full_buffers: BTreeSet<Arc<str>>,
    pub(crate) fetches: MessageFetches,
    pub(crate) wills: WillCopies,
    /// Slots of the clients whose mailbox must be refilled from their [`DeliveryFeed`].
    pub(crate) touched: Vec<u32>,
    /// The connections whose packet identifiers are used up, by client slot.
    pub(super) blocked: BTreeMap<u32, super::feed::BlockedConnection>,
    /// The replicated sessions of connected clients, by client slot.
    attachments: Slots<Attachment, 64>,
    /// Sessions that are attached but not opened yet, by the serial number of the [`ConnAddress`].
    pub(crate) unopened: BTreeMap<u64, UnopenedSession>,
    pub(crate) releasing: BTreeMap<Arc<str>, PendingClaimRelease>,
    /// The PINGREQ packets of gateway clients that wait for an answer, by the serial number of the connection.
    pub(crate) pings: BTreeMap<u64, DeferredPings>,
    /// The next client slot to check for an in-memory session that belongs in the Raft log. If `has_unadopted` is set,
    /// another pass through all slots must follow.
    pub(crate) adopting_from: Option<u32>,
    pub(crate) has_unadopted: bool,
    /// The persistent sessions of all zones belong in the Raft log.
    pub(crate) adopts_all: bool,
    /// The requests that have moved sessions into the Raft log.
    pub(crate) last_adoption: LogPosition,
    pub(crate) switch_back: SwitchBack,
    pub(super) paths: PathChanges,
    sweep_at: Now,
    /// Number of messages that were dropped for lack of capacity, and for which no publisher waits.
    pub(crate) dropped: u64,
    /// All messages that were dropped for lack of capacity, by reason and client.
    pub(crate) drops: Drops,
}

impl Index<SessionGroup> for RaftOutbox {
    type Output = GroupOutbox;

    #[inline]
    fn index(&self, group: SessionGroup) -> &GroupOutbox {
        self.subgroups.get(group.index().wrapping_sub(1)).unwrap_or(&self.undivided)
    }
}

impl IndexMut<SessionGroup> for RaftOutbox {
    #[inline]
    fn index_mut(&mut self, group: SessionGroup) -> &mut GroupOutbox {
        self.outbox_and_staged(group).0
    }
}

/// The session groups.
impl RaftOutbox {
    /// True from the beginning of the division on: new requests go to the subgroups.
    #[inline]
    pub fn is_divided(&self) -> bool {
        !self.subgroups.is_empty()
    }

    /// The groups that take requests.
    #[inline]
    pub(crate) fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided())
    }

    #[inline]
    pub(crate) fn group_of(&self, id: &str) -> SessionGroup {
        self.group_of_key(id.as_bytes())
    }

    #[inline]
    pub(crate) fn group_of_key(&self, key: &[u8]) -> SessionGroup {
        SessionGroup::for_key(key, self.is_divided())
    }

    /// Returns `groups`, or all current groups if one of them takes no requests. Routes may still name the undivided group after
    /// a division, or subgroups after a wipe.
    #[inline]
    pub(crate) fn resolve(&self, groups: SessionGroups) -> SessionGroups {
        if groups.without(self.groups()).is_empty() { groups } else { self.groups() }
    }

    /// The group from whose journal the messages of `group` are read. It is the undivided group until that has ended.
    #[inline]
    pub(super) fn source_of(&self, group: SessionGroup) -> SessionGroup {
        debug_assert!(
            !self.has_undivided_ended || self.is_divided(),
            "the subgroups take requests before the undivided group ends"
        );
        if self.has_undivided_ended { group } else { SessionGroup::UNDIVIDED }
    }

    #[inline]
    pub(super) fn outbox_and_staged(&mut self, group: SessionGroup) -> (&mut GroupOutbox, &StagedMessage) {
        (self.subgroups.get_mut(group.index().wrapping_sub(1)).unwrap_or(&mut self.undivided), &self.staged)
    }

    /// The waits of all groups for their commits.
    pub(crate) fn all_waits(&self) -> impl Iterator<Item = &CommitWait> + Clone {
        self.undivided.waits.iter().chain(self.subgroups.iter().flat_map(|subgroup| &subgroup.waits))
    }

    #[inline]
    pub fn has_raft_log(&self) -> bool {
        self.undivided.mode != ReplicaMode::Off || self.is_divided()
    }

    /// True if all these groups have a leader.
    #[inline]
    pub(crate) fn is_ready(&self, groups: SessionGroups) -> bool {
        self.resolve(groups).iter().all(|group| self[group].is_ready())
    }

    /// True if a group has a leader and space, so that sessions can move into it.
    pub fn can_adopt(&self) -> bool {
        self.groups().iter().any(|group| self[group].is_ready() && !self[group].needs_backpressure())
    }
}

/// Sessions.
impl RaftOutbox {
    /// True if the session of a client belongs in the Raft log.
    pub(crate) fn should_replicate(&self, client: &Client) -> bool {
        client.expiry > 0 && (self.adopts_all || client.zone.session_durability == SessionDurability::Quorum)
    }

    /// False if a client id surely has no replicated session, and no copy of a will.
    #[inline]
    pub(crate) fn may_have_session_or_will(&self, id: &str) -> bool {
        let may_contain = |[sessions, wills]: &[IdFilter; 2]| {
            let hash = sessions.hash(id);
            sessions.may_contain(hash) || wills.may_contain(hash)
        };
        self[self.group_of(id)].ids.as_ref().is_none_or(may_contain)
            || (!self.releasing.is_empty() && self.has_pending_release(id))
    }

    /// True if an uncommitted batch hands the session or the will of a client over to the Raft log.
    pub(crate) fn has_pending_release(&self, id: &str) -> bool {
        self.releasing.get(id).is_some_and(|release| release.asks_log)
    }

    /// True if replicated sessions may move back into memory, on this node or on others.
    #[inline]
    pub(crate) fn is_switching_back(&self) -> bool {
        !self.switch_back.wanted.is_empty()
    }

    /// The time of the next step in moving replicated sessions back into memory.
    #[inline]
    pub(crate) fn switch_back_at(&self) -> Option<Now> {
        let SwitchBack { wanted, step, due_at, .. } = self.switch_back;
        let begins = wanted == self.groups() && !self.adopts_all && !self.attachments.is_empty();
        (begins || step != SwitchBackStep::Idle).then_some(due_at).filter(|at| at.0 < u64::MAX)
    }

    /// True while sessions that move back into memory need the messages that come directly from the publishers' shards.
    #[inline]
    pub(crate) fn needs_direct_messages(&self) -> bool {
        self.switch_back.step >= SwitchBackStep::Flushing
    }

    pub(crate) fn attachment_mut(&mut self, slot: u32) -> Option<&mut Attachment> {
        self.attachments.get_mut(slot as usize)
    }

    pub(crate) fn attachment(&self, slot: u32) -> Option<&Attachment> {
        self.attachments.get(slot as usize)
    }

    /// Sets or removes the replicated session of a client. Returns the previous value.
    pub(crate) fn set_attachment(&mut self, slot: u32, attachment: Option<Attachment>) -> Option<Attachment> {
        let former = match attachment {
            Some(attachment) => self.attachments.replace(slot as usize, attachment),
            None => self.attachments.try_remove(slot as usize),
        };
        former.inspect(|former| former.feed.iter().for_each(|_| self.fetches.end_feed()))
    }

    pub(crate) fn delivery_feed_mut(&mut self, slot: u32) -> Option<&mut DeliveryFeed> {
        self.attachment_mut(slot)?.feed.as_deref_mut()
    }

    pub(crate) fn ensure_delivery_feed(&mut self, slot: u32) -> Option<&mut DeliveryFeed> {
        let feed = &mut self.attachments.get_mut(slot as usize)?.feed;
        self.fetches.feeds += usize::from(feed.is_none());
        Some(feed.get_or_insert_default())
    }

    /// True if a message of QoS 0 for a client has to wait for earlier ones, or for a will of its publisher.
    #[cold]
    pub(crate) fn must_delay_qos0(&mut self, slot: u32, mailbox: &Mailbox, message: &MessageRef<'_>) -> bool {
        let client = client_hash(message.publisher);
        let Some(&mut Attachment { sent, .. }) = self.attachment_mut(slot) else {
            return mailbox.has_qos0() || mailbox.has_will_of(client);
        };
        let Some(end) = mailbox.position_after_will(client, message.retain).filter(|end| sent < *end) else {
            return mailbox.has_qos0();
        };
        self.delay_direct_messages_until(slot, end);
        true
    }

    /// Delays messages that bypass the Raft log until the mailbox has all messages of the Raft log before position `end`.
    pub(crate) fn delay_direct_messages_until(&mut self, slot: u32, end: u64) {
        if let Some(feed) = self.ensure_delivery_feed(slot) {
            feed.late_until = feed.late_until.max(end);
            self.schedule_mailbox_refill(slot);
        }
    }

    pub(crate) fn schedule_mailbox_refill(&mut self, slot: u32) {
        if self.touched.last() != Some(&slot) {
            self.touched.push(slot);
        }
    }
}

/// Timers.
impl RaftOutbox {
    /// Returns true at most once in `SWEEP_MS`, when the periodic check of deadlines is due.
    pub(crate) fn start_sweep_if_due(&mut self, now: Now) -> bool {
        let is_due = self.sweep_at <= now;
        if is_due {
            self.sweep_at = now.plus(SWEEP_MS);
        }
        is_due
    }

    /// The time at which the shard has to check deadlines, or its driver has to take a batch.
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        if !self.staged.groups().is_empty() {
            return Some(Now(0));
        }
        let is_any_ready = || self.groups().iter().any(|group| self[group].is_ready());
        let adopts = (self.has_unadopted || self.adopting_from.is_some()) && is_any_ready();
        let own = earlier(
            (adopts || !self.pings.is_empty() || !self.blocked.is_empty() || self.paths.needs_sweep())
                .then_some(self.sweep_at),
            self.switch_back_at(),
        );
        let own = earlier(own, self.undivided.wake_at(self.sweep_at));
        self.subgroups.iter().fold(own, |at, subgroup| earlier(at, subgroup.wake_at(self.sweep_at)))
    }

    /// Frees the memory that is left over from a peak.
    pub(crate) fn shrink(&mut self) {
        self.touched.shrink();
        self.undivided.shrink();
        self.subgroups.iter_mut().for_each(GroupOutbox::shrink);
    }
}
