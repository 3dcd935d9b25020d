//! Every change of a queue goes through this file, which hands the next messages to the connection and updates totals and
//! flags.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Blob;
use model::routing::routes::split_shared_filter;
use model::routing::subscription::Target;
use model::{DropReason, QueueStepKind};

use super::Sessions;
use crate::kind::Kind;
use crate::notice::{Notice, UNREAD_DROPS_MAX};
use crate::queues::backlog::BlockPool;
use crate::queues::item::{ArrivingMessage, Delivery, QueueItem};
use crate::queues::limits::QueueLimits;
use crate::queues::packed::PACKED_LEN_MAX;
use crate::queues::queue::{FlowControl, Queue};
use crate::queues::room::QueueRoom;
use crate::queues::walk::QueueOwner;
use crate::request::{BacklogSize, ConnAddress};
use crate::session::Session;
use crate::shortage::marks::Mark;

/// A queue counts as crowded when it reaches this percentage of its byte limit.
const CROWDED_PERCENT: u64 = 75;
/// Number of dropped messages that count as one work step, see [`Sessions::SLICE`].
const DROPS_PER_STEP: u64 = 8;

/// Gives access to a queue during one change.
pub(super) struct QueueEditor<'a> {
    pub queue: &'a mut Queue,
    flow: FlowControl,
    /// The queue's connection and the notices for its shard or guest, if this replica serves the connection's node.
    to: Option<(ConnAddress, &'a mut Vec<Notice>)>,
    /// The number and the bytes of the new messages that were published to the queue in this change.
    published: (u64, u64),
    pool: &'a mut BlockPool,
    /// True if no other queue gets the messages. They then need no atomic count of references.
    pub is_only_reader: bool,
}

impl QueueEditor<'_> {
    /// Adds a message without dropping older messages for it.
    #[inline]
    pub fn push(&mut self, arrival: &ArrivingMessage<'_>, like: QueueItem) {
        if let Some(item) = self.queue.push(QueueItem { stored: Some(arrival.stored), ..like }, self.flow)
            && let Some((address, notices)) = &mut self.to
        {
            let message = if self.is_only_reader { arrival.copy() } else { arrival.message() };
            notices.push(Notice::Deliver(*address, Delivery { item, message }));
        }
    }

    /// Adds a new message, for which a full queue drops its oldest.
    #[inline]
    pub fn publish(&mut self, arrival: &ArrivingMessage<'_>, like: QueueItem) {
        self.push(arrival, like);
        self.published = (self.published.0 + 1, self.published.1 + u64::from(arrival.stored.blob.len));
    }

    /// Deduplicates the last blocks of the backlog, for use when many other queues get the same messages.
    pub fn dedup_tail_blocks(&mut self) {
        if self.queue.backlog.len > PACKED_LEN_MAX {
            self.queue.backlog.dedup_tail_blocks(self.pool);
        }
    }

    /// Deduplicates all changed blocks of the backlog, for use when many other queues may lose the same messages.
    pub fn dedup_all_blocks(&mut self) {
        self.queue.backlog.dedup_all_blocks(self.pool);
    }
}

/// The size of a queue, and whether the queue is nearly full or full.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueFill {
    len: u64,
    bytes: u64,
    is_crowded: bool,
    /// True if the queue is full and its publishers are refused.
    pub is_full: bool,
    /// See [`QueueLimits::holds`].
    holds: bool,
    has_shared: bool,
}

impl QueueFill {
    pub fn from_queue(queue: &Queue, room: QueueRoom) -> QueueFill {
        let (len, bytes, limits) = (queue.len(), queue.bytes(), queue.limits.within(room));
        let in_flight = queue.window.len().min(limits.in_flight.into()) as u64;
        let is_full = limits.refuses && limits.are_reached(len - in_flight, bytes);
        let is_crowded = is_full || crowds(bytes, limits);
        let (holds, has_shared) = (is_full && limits.holds(), queue.shared_group_count() > 0);
        QueueFill { len, bytes, is_crowded, is_full, holds, has_shared }
    }
}

fn crowds(bytes: u64, limits: QueueLimits) -> bool {
    limits.bytes > 0 && bytes * 100 / CROWDED_PERCENT >= limits.bytes
}

/// Cuts a backlog to its limits after it has got `count` messages with `bytes`, and returns the number of dropped messages. Before
/// these messages it had `earlier_qos0`, from machine version 3 on, and the fill `before`, from version 6 on.
#[inline]
fn keep_limits(
    queue: &mut Queue,
    (count, bytes): (u64, u64),
    room: QueueRoom,
    (earlier_qos0, before): (Option<u32>, Option<QueueFill>),
    mut report: impl FnMut(QueueItem),
) -> u64 {
    let gaps = queue.backlog.gaps;
    let of_qos0 = earlier_qos0.filter(|_| count > 0).map_or(0, |earlier| queue.limit_qos0(earlier, &mut report));
    let dropped = queue.free_capacity(count, bytes, room, &mut report);
    // A search for QoS 0 at each message would be too costly in a queue that stays full.
    let shed = if count > 0 && before.is_some_and(|it| !it.is_full) { queue.shed_qos0(room, report) } else { 0 };
    if (dropped > 0 || queue.backlog.gaps < gaps) && before.is_some() {
        queue.backlog.mark_gap();
    }
    of_qos0 + dropped + shed
}

impl Sessions {
    /// Changes the queue of a session. Afterwards the connection gets the messages that it may have, and the backlog is cut
    /// to the limits.
    pub(super) fn change_queue<R>(&mut self, slot: u32, change: impl FnOnce(&mut QueueEditor<'_>) -> R) -> R {
        let mut reported = self.reports_drops().then(Vec::new);
        let (is_current, limits_qos0, has_version_6, session) =
            (self.supports_extensions(), self.has_version_3(), self.has_version_6(), &mut self.table[slot]);
        let (is_attached, time, room) = (session.is_attached(), self.at.time, self.counters.room);
        let flow_of = |queue: &Queue| match (is_attached, is_current) {
            (false, _) => FlowControl::Stopped,
            (true, false) => FlowControl::Unlimited,
            (true, true) => queue.windowed_flow_control(time),
        };
        if !session.queue_mut().has_limits() {
            session.queue_mut().limits = session.queue_limits();
        }
        let (address, node, queue_max, queue) =
            (session.conn_address(), session.node, session.rules.queue_max, session.queue_mut());
        let (before, had_backlog, earlier_qos0) =
            (QueueFill::from_queue(queue, room), queue.backlog.len > 0, queue.backlog.qos0);
        let to = match address {
            Some(to) if self.at.own == Some(node) => self.notices.get_mut(usize::from(to.shard)).map(|list| (to, list)),
            Some(to) => self.audience.feed_of(node).map(|feed| (to, &mut feed.deliveries)),
            None => None,
        };
        let mut editor = QueueEditor {
            flow: flow_of(queue),
            queue,
            to,
            published: (0, 0),
            pool: &mut self.pool,
            is_only_reader: false,
        };
        let result = change(&mut editor);
        let QueueEditor { queue, mut to, published: (count, bytes), .. } = editor;
        let flow = flow_of(queue);
        while let Some(item) = queue.move_next_to_window(flow) {
            if let Some((address, notices)) = &mut to {
                if flow == FlowControl::Unlimited && item.qos() == 0 {
                    self.loans.add(&item);
                }
                notices.push(Notice::Deliver(*address, item.into()));
            }
        }
        let dropped = match u64::from(queue_max) {
            _ if queue.backlog.len == 0 => 0,
            _ if is_current => {
                let earlier = (limits_qos0.then_some(earlier_qos0), has_version_6.then_some(before));
                keep_limits(queue, (count, bytes), room, earlier, |it| reported.iter_mut().for_each(|all| all.push(it)))
            }
            0 => 0,
            max => (max..queue.backlog.len).filter_map(|_| queue.backlog.pop()).count() as u64,
        };
        if to.is_some() && (had_backlog || queue.backlog.len > 0) {
            self.backlogs.insert(slot);
        }
        let (after, is_dense) = (QueueFill::from_queue(queue, room), 4 * queue.window.len() > queue.window.capacity());
        // A sink buffer's window grows and shrinks with each finished batch. Shrinking it to the exact size would copy it
        // twice each time.
        if flow == FlowControl::Stopped && !(is_dense && session.kind() != Kind::Client) {
            session.shrink_queue();
        }
        session.dropped = session.dropped.saturating_add(dropped as u32);
        self.account_queue_change(&QueueOwner::Session(slot), before, after, dropped);
        self.roster.touch(slot);
        if let Some(items) = reported {
            self.report_drops(slot, items, DropReason::QueueFull);
        }
        result
    }

    /// Publishes messages to the short queue of an absent client, with the same result as [`Sessions::change_queue`] in a
    /// fraction of its time. Returns false and changes nothing for other queues, and for one that would come near a limit.
    #[inline]
    pub(super) fn publish_to_short_queue(
        &mut self,
        slot: u32,
        messages: &[ArrivingMessage<'_>],
        like: QueueItem,
    ) -> bool {
        let Some(limits) = self.absent_limits.get(slot) else { return false };
        let session = &mut self.table[slot];
        debug_assert!(!session.is_attached() && limits == session.queue_limits(), "the limits follow each change");
        let fits = |len, bytes| {
            let limits = limits.within(self.counters.room);
            let is_short = |limit: u64| limit == 0 || len < limit;
            [limits.count, limits.qos0.into(), session.rules.queue_max.into()].into_iter().all(is_short)
                && !crowds(bytes, limits)
        };
        let items = messages.iter().map(|one| QueueItem { stored: Some(one.stored), ..like });
        let Some(earlier) = session.queue.append_packed(items, &mut self.packing, fits) else { return false };
        self.queued += messages.len() as u64;
        self.queued_bytes += messages.iter().map(|one| u64::from(one.stored.blob.len)).sum::<u64>();
        self.used_queues += u64::from(earlier == 0);
        self.roster.touch(slot);
        true
    }

    /// Changes the work queue of a shared group. Its length limit is that of one member, times the number of members.
    pub(super) fn change_work_queue<R>(&mut self, key: &str, change: impl FnOnce(&mut QueueEditor<'_>) -> R) -> R {
        let (key, mut queue) = self.work_queues.remove_entry(key).unwrap_or_else(|| (key.into(), Queue::default()));
        let room = self.counters.room;
        let (before, earlier_qos0) = (QueueFill::from_queue(&queue, room), queue.backlog.qos0);
        queue.limits = match self.declared.queue(&key) {
            Some((slot, _)) => self.declared.by_slot[&slot].limits(),
            None => self.filters.groups.get(&key).map_or(QueueLimits::default(), |members| {
                let first = &self.table[members.nth(0).session()];
                let (limits, has_given_way) =
                    (first.queue_limits(), |it: Target| self.table[it.session()].has_given_way());
                let count = limits.count.max(limits.count_max() * u64::from(members.count().members));
                let is_served =
                    self.has_version_6() && first.has_given_way() && !members.connected_from(0).all(has_given_way);
                QueueLimits { count, refuses: limits.refuses || is_served, ..limits }
            }),
        };
        // Positions have no meaning in the backlog of a work queue.
        queue.next = 0;
        queue.resumes_at().inspect(|at| _ = self.pauses.remove(&(*at, key.clone())));
        let mut editor = QueueEditor {
            queue: &mut queue,
            flow: FlowControl::Stopped,
            to: None,
            published: (0, 0),
            pool: &mut self.pool,
            is_only_reader: false,
        };
        let (result, (count, bytes)) = (change(&mut editor), editor.published);
        self.pauses.extend(queue.resumes_at().map(|at| (at, key.clone())));
        let earlier = (self.has_version_3().then_some(earlier_qos0), self.has_version_6().then_some(before));
        let report =
            |item| self.trace_items([item], (None, Some(&*key)), QueueStepKind::Dropped(DropReason::QueueFull));
        let dropped = keep_limits(&mut queue, (count, bytes), room, earlier, report);
        let after = QueueFill::from_queue(&queue, room);
        if queue.len() > 0 {
            self.work_queues.insert(Arc::clone(&key), queue);
        }
        self.account_queue_change(&QueueOwner::Group(key), before, after, dropped);
        result
    }

    /// Makes the position of the next item its time in microseconds, unless that would not ascend. Returns the position.
    #[inline(never)]
    pub(super) fn date_next_item(&mut self, slot: u32) -> u64 {
        let (queue, now) = (self.table[slot].queue_mut(), self.at.unix.saturating_mul(1_000).min(u64::MAX / 2));
        queue.next = queue.next.max(now);
        queue.next
    }

    pub(super) fn shorten_session_queue(&mut self, slot: u32, most: BacklogSize) {
        if self.table.pages.get(slot).is_none_or(|session| session.kind() != Kind::Client) {
            return;
        }
        self.cut_queue(&QueueOwner::Session(slot), DropReason::Shortened, |editor, report| {
            let dropped = editor.queue.shorten(most, report);
            editor.dedup_all_blocks();
            dropped
        });
    }

    pub(super) fn shorten_work_queue(&mut self, key: &str, most: BacklogSize) {
        let owner = QueueOwner::Group(key.into());
        self.cut_queue(&owner, DropReason::Shortened, |editor, report| editor.queue.shorten(most, report));
    }

    /// Lets `cut` drop messages of a backlog and return their number. Reports them, and marks the gap unless all had QoS 0.
    pub(super) fn cut_queue(
        &mut self,
        owner: &QueueOwner,
        reason: DropReason,
        cut: impl FnOnce(&mut QueueEditor<'_>, &mut dyn FnMut(QueueItem)) -> u64,
    ) {
        let is_reported = if owner.slot().is_some() { self.reports_drops() } else { self.trace.is_some() };
        let (mut items, marks_gap) = (Vec::new(), self.has_version_6());
        let change = |editor: &mut QueueEditor<'_>| {
            let mut has_gap = false;
            let dropped = cut(editor, &mut |item| {
                has_gap |= item.qos() > 0 || item.is_after_gap();
                items.extend((is_reported && items.len() < UNREAD_DROPS_MAX).then_some(item));
            });
            if has_gap && marks_gap {
                editor.queue.backlog.mark_gap();
            }
            dropped
        };
        let dropped = match owner {
            QueueOwner::Session(slot) => {
                let dropped = self.change_queue(*slot, change);
                self.table[*slot].dropped = self.table[*slot].dropped.saturating_add(dropped as u32);
                self.report_drops(*slot, items, reason);
                dropped
            }
            QueueOwner::Group(key) => {
                let dropped = self.change_work_queue(key, change);
                self.trace_items(items, (None, Some(&**key)), QueueStepKind::Dropped(reason));
                dropped
            }
        };
        self.count_drops(owner, reason, dropped);
        self.spend_budget(dropped / DROPS_PER_STEP);
    }

    /// Adds queue items that were loaded from a checkpoint or snapshot.
    pub(crate) fn restore_items(&mut self, owner: &QueueOwner, items: Vec<QueueItem>) {
        let has_pauses = owner.slot().is_none() && self.has_version_6();
        let add = |queue: &mut Queue| items.into_iter().for_each(|item| queue.restore(item, has_pauses));
        match owner {
            QueueOwner::Group(key) => self.change_work_queue(key, |editor| add(editor.queue)),
            QueueOwner::Session(slot) => {
                let (session, room) = (&mut self.table[*slot], self.counters.room);
                let (limits, queue) = (session.queue_limits(), session.queue_mut());
                let before = QueueFill::from_queue(queue, room);
                queue.limits = limits;
                add(queue);
                let after = QueueFill::from_queue(queue, room);
                if queue.backlog.len > PACKED_LEN_MAX {
                    queue.backlog.dedup_tail_blocks(&mut self.pool);
                } else if !session.is_attached() {
                    session.shrink_queue();
                }
                self.account_queue_change(owner, before, after, 0);
            }
        }
    }

    #[inline]
    pub(super) fn account_queue_change(
        &mut self,
        owner: &QueueOwner,
        before: QueueFill,
        after: QueueFill,
        dropped: u64,
    ) {
        (self.queued, self.queued_bytes) =
            (self.queued + after.len - before.len, self.queued_bytes + after.bytes - before.bytes);
        self.used_queues = self.used_queues + u64::from(after.len > 0) - u64::from(before.len > 0);
        self.work.freed += before.bytes.saturating_sub(after.bytes);
        if (before.is_crowded, before.is_full, before.holds) != (after.is_crowded, after.is_full, after.holds) {
            self.update_nearly_full_queues(owner, after);
        }
        if let (QueueOwner::Session(slot), true) = (owner, before.has_shared != after.has_shared) {
            _ = if after.has_shared { self.holders.insert(*slot) } else { self.holders.remove(slot) };
        }
        self.count_drops(owner, DropReason::QueueFull, dropped);
        debug_assert!(self.used_queues <= self.queued, "each queue that counts as used has a message");
    }

    /// Counts dropped messages. Every node drops them, but only one node reports the drops.
    #[inline]
    pub(super) fn count_drops(&mut self, owner: &QueueOwner, reason: DropReason, dropped: u64) {
        self.work.needs_new_version |= dropped > 0;
        if dropped > 0 && self.at.is_author {
            let name = match owner {
                QueueOwner::Session(slot) => self.table[*slot].id.trim_start_matches('\0'),
                QueueOwner::Group(key) => key,
            };
            self.dropped += dropped;
            self.drops.add(name, reason, dropped);
        }
    }

    #[cold]
    fn update_nearly_full_queues(&mut self, owner: &QueueOwner, fill: QueueFill) {
        let mark = if fill.holds && self.has_version_6() { Mark::Full } else { Mark::Refuses };
        let (was, is) = (self.crowded.remove(owner), fill.is_full.then_some(mark));
        self.crowded.extend(fill.is_crowded.then(|| (owner.clone(), is)));
        if was.is_none() {
            self.withdraw_as_taker(owner);
        }
        for (mark, change) in [(is, 1), (was.flatten(), -1)] {
            let Some(mark) = mark else { continue };
            self.filters_of(owner).iter().for_each(|filter| self.adjust_full_queue_count(&mark.on(filter), change));
        }
    }

    /// Gives the filters of the full queues the marks of a new machine version.
    pub(super) fn renew_marks(&mut self) {
        for owner in Vec::from_iter(self.crowded.keys().cloned()) {
            if let Some(fill) =
                self.queue_of(&owner).map(|(_, queue)| QueueFill::from_queue(&queue, self.counters.room))
            {
                self.update_nearly_full_queues(&owner, fill);
            }
        }
    }

    /// The filters whose messages a queue gets, or the key of its shared group.
    pub(crate) fn filters_of(&self, owner: &QueueOwner) -> Vec<Arc<str>> {
        match owner {
            QueueOwner::Session(slot) if let Some(own) = self.declared.by_slot.get(slot) => {
                vec![own.declaration.filter.as_str().into()]
            }
            QueueOwner::Session(slot) => self.table[*slot]
                .subscriptions
                .iter()
                .map(|s| s.filter.clone())
                .filter(|filter| split_shared_filter(filter).is_none())
                .collect(),
            QueueOwner::Group(key) => vec![key.clone()],
        }
    }

    /// Updates the number of queues behind a filter with its [`Mark`]. The shards know the filter while it is above 0.
    pub(crate) fn adjust_full_queue_count(&mut self, filter: &str, change: i32) {
        let filter: Arc<str> = split_shared_filter(filter).map_or(filter, |(_, filter)| filter).into();
        let before = self.refusing.remove(&filter).unwrap_or(0);
        let after = before.saturating_add_signed(change);
        if (before > 0) != (after > 0) {
            self.notify_everyone(|| Notice::Refusing(filter.clone(), after > 0));
        }
        self.refusing.extend((after > 0).then_some((filter, after)));
    }

    pub(crate) fn next_queue_owner(&self, last: Option<&QueueOwner>) -> Option<QueueOwner> {
        QueueOwner::next_after(last, &self.table.pages, &self.work_queues)
    }

    pub(crate) fn queue_of<'a>(&'a self, owner: &'a QueueOwner) -> Option<(&'a str, Cow<'a, Queue>)> {
        owner.name_and_queue(&self.table.pages, &self.work_queues)
    }

    /// Finds the blobs with these checksums in the queue of the session in `slot`, or in all queues if `slot` is `None`.
    pub(super) fn find_blobs(&self, slot: Option<u32>, mut sums: BTreeSet<u64>) -> Vec<Blob> {
        let one = slot.and_then(|slot| self.table.pages.get(slot)).map(Session::queue);
        let all = self.table.iter().map(|(_, session)| session.queue());
        let all = all.chain(self.work_queues.values().map(Cow::Borrowed)).take_while(|_| slot.is_none());
        let mut found = Vec::new();
        for queue in one.into_iter().chain(all) {
            let (blobs, count) = (queue.iter(0).filter_map(|item| Some(item.stored?.blob)), sums.len());
            found.extend(blobs.filter(|blob| sums.remove(&blob.sum)).take(count));
            if sums.is_empty() {
                return found;
            }
        }
        let delayed = self.delayed.copies.iter().map(|(_, blob)| *blob).take_while(|_| slot.is_none());
        found.extend(delayed.chain(self.audience.yielded_blobs()).filter(|blob| sums.remove(&blob.sum)));
        // A guest may name a slot from before the division.
        if slot.is_some() && self.group.is_subgroup() && !sums.is_empty() {
            found.extend(self.find_blobs(None, sums));
        }
        found
    }
}

/// Keeps the journal from freeing messages that have left their queues but that shards may still read. Holds their lowest
/// address for the current interval of `LOAN_MS` milliseconds, and for the previous interval.
#[derive(Clone, Copy, Default)]
pub(crate) struct PinnedAddresses([Option<u64>; 2]);

impl PinnedAddresses {
    pub fn add(&mut self, item: &QueueItem) {
        self.0[0] = self.0[0].into_iter().chain(item.stored.map(|stored| stored.blob.address)).min();
    }

    pub fn lowest_address(self) -> Option<u64> {
        self.0.into_iter().flatten().min()
    }

    pub fn rotate_interval(&mut self) {
        self.0 = [None, self.0[0]];
    }
}
