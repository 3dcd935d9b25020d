//! Every change of a queue goes through this file, which hands the next messages to the connection and updates totals and
//! flags.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Blob;
use model::routing::routes::split_shared_filter;
use model::{DropReason, QueueStepKind};

use super::Sessions;
use crate::notice::{Notice, UNREAD_DROPS_MAX};
use crate::queues::backlog::BlockPool;
use crate::queues::item::{ArrivingMessage, Delivery, QueueItem};
use crate::queues::packed::PACKED_LEN_MAX;
use crate::queues::queue::{FlowControl, Queue, QueueLimits};
use crate::queues::walk::QueueOwner;
use crate::request::{BacklogSize, ConnAddress};
use crate::session::Session;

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
}

impl QueueFill {
    pub fn from_queue(queue: &Queue) -> QueueFill {
        let (len, bytes, limits) = (queue.len(), queue.bytes(), &queue.limits);
        let in_flight = queue.window.len().min(limits.in_flight.into()) as u64;
        let is_full = limits.refuses && limits.are_reached(len - in_flight, bytes);
        let is_crowded = is_full || (limits.bytes > 0 && bytes * 100 / CROWDED_PERCENT >= limits.bytes);
        QueueFill { len, bytes, is_crowded, is_full }
    }
}

impl Sessions {
    /// Changes the queue of a session. Afterwards the connection gets the messages that it may have, and the backlog is cut
    /// to the limits.
    pub(super) fn change_queue<R>(&mut self, slot: u32, change: impl FnOnce(&mut QueueEditor<'_>) -> R) -> R {
        let mut reported = self.reports_drops().then(Vec::new);
        let (is_current, limits_qos0, session) =
            (self.supports_extensions(), self.has_version_3(), &mut self.table[slot]);
        let (is_attached, time) = (session.is_attached(), self.at.time);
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
            (QueueFill::from_queue(queue), queue.backlog.len > 0, queue.backlog.qos0);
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
                let mut report = |item| reported.iter_mut().for_each(|all| all.push(item));
                let of_qos0 = if limits_qos0 && count > 0 { queue.limit_qos0(earlier_qos0, &mut report) } else { 0 };
                of_qos0 + queue.free_capacity(count, bytes, report)
            }
            0 => 0,
            max => (max..queue.backlog.len).filter_map(|_| queue.backlog.pop()).count() as u64,
        };
        if to.is_some() && (had_backlog || queue.backlog.len > 0) {
            self.backlogs.insert(slot);
        }
        let (after, is_dense) = (QueueFill::from_queue(queue), 4 * queue.window.len() > queue.window.capacity());
        // A sink buffer's window grows and shrinks with each finished batch. Shrinking it to the exact size would copy it
        // twice each time.
        if flow == FlowControl::Stopped && !(is_dense && session.is_buffer()) {
            session.shrink_queue();
        }
        session.dropped = session.dropped.saturating_add(dropped as u32);
        self.account_queue_change(&QueueOwner::Session(slot), before, after, dropped);
        if let Some(items) = reported {
            self.report_drops(slot, items, DropReason::QueueFull);
        }
        result
    }

    /// Changes the work queue of a shared group. Its length limit is that of one member, times the number of members.
    pub(super) fn change_work_queue<R>(&mut self, key: &str, change: impl FnOnce(&mut QueueEditor<'_>) -> R) -> R {
        let (key, mut queue) = self.work_queues.remove_entry(key).unwrap_or_else(|| (key.into(), Queue::default()));
        let (before, earlier_qos0) = (QueueFill::from_queue(&queue), queue.backlog.qos0);
        queue.limits = match self.declared.queue(&key) {
            Some((slot, _)) => self.declared.by_slot[&slot].limits(),
            None => self.filters.groups.get(&key).map_or(QueueLimits::default(), |members| {
                let limits = self.table[members.nth(0).session()].queue_limits();
                QueueLimits { count: limits.count * u64::from(members.count().members), ..limits }
            }),
        };
        // Positions have no meaning in a work queue, and are not stored in snapshots.
        queue.next = 0;
        let mut editor = QueueEditor {
            queue: &mut queue,
            flow: FlowControl::Stopped,
            to: None,
            published: (0, 0),
            pool: &mut self.pool,
            is_only_reader: false,
        };
        let (result, (count, bytes)) = (change(&mut editor), editor.published);
        debug_assert!(queue.window.is_empty(), "no connection gets messages directly from a work queue");
        let limits_qos0 = self.has_version_3() && count > 0;
        let mut report =
            |item| self.trace_items([item], (None, Some(&*key)), QueueStepKind::Dropped(DropReason::QueueFull));
        let of_qos0 = if limits_qos0 { queue.limit_qos0(earlier_qos0, &mut report) } else { 0 };
        let (dropped, after) = (of_qos0 + queue.free_capacity(count, bytes, report), QueueFill::from_queue(&queue));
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
        if self.table.pages.get(slot).is_none_or(Session::is_buffer) {
            return;
        }
        let (mut items, reported_max) = (Vec::new(), if self.reports_drops() { UNREAD_DROPS_MAX } else { 0 });
        let report = |item| items.extend((items.len() < reported_max).then_some(item));
        let dropped = self.change_queue(slot, |editor| {
            let dropped = editor.queue.shorten(most, report);
            editor.dedup_all_blocks();
            dropped
        });
        self.table[slot].dropped = self.table[slot].dropped.saturating_add(dropped as u32);
        self.count_drops(&QueueOwner::Session(slot), DropReason::Shortened, dropped);
        self.report_drops(slot, items, DropReason::Shortened);
        self.spend_budget(dropped / DROPS_PER_STEP);
    }

    pub(super) fn shorten_work_queue(&mut self, key: &str, most: BacklogSize) {
        let (mut items, traced_max) = (Vec::new(), if self.trace.is_some() { UNREAD_DROPS_MAX } else { 0 });
        let report = |item| items.extend((items.len() < traced_max).then_some(item));
        let dropped = self.change_work_queue(key, |editor| editor.queue.shorten(most, report));
        self.trace_items(items, (None, Some(key)), QueueStepKind::Dropped(DropReason::Shortened));
        self.count_drops(&QueueOwner::Group(key.into()), DropReason::Shortened, dropped);
        self.spend_budget(dropped / DROPS_PER_STEP);
    }

    /// Adds queue items that were loaded from a checkpoint or snapshot.
    pub(crate) fn restore_items(&mut self, owner: &QueueOwner, items: Vec<QueueItem>) {
        let add = |queue: &mut Queue| items.into_iter().for_each(|item| queue.restore(item));
        match owner {
            QueueOwner::Group(key) => self.change_work_queue(key, |editor| add(editor.queue)),
            QueueOwner::Session(slot) => {
                let session = &mut self.table[*slot];
                let (limits, queue) = (session.queue_limits(), session.queue_mut());
                let before = QueueFill::from_queue(queue);
                queue.limits = limits;
                add(queue);
                let after = QueueFill::from_queue(queue);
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
        if (before.is_crowded, before.is_full) != (after.is_crowded, after.is_full) {
            self.update_nearly_full_queues(owner, after);
        }
        self.count_drops(owner, DropReason::QueueFull, dropped);
        debug_assert!(self.used_queues <= self.queued, "each queue that counts as used has a message");
    }

    /// Counts dropped messages. Every node drops them, but only one node reports the drops.
    #[inline]
    pub(super) fn count_drops(&mut self, owner: &QueueOwner, reason: DropReason, dropped: u64) {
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
    fn update_nearly_full_queues(&mut self, owner: &QueueOwner, QueueFill { is_crowded, is_full, .. }: QueueFill) {
        let was_full = self.crowded.remove(owner) == Some(true);
        self.crowded.extend(is_crowded.then(|| (owner.clone(), is_full)));
        let filters = match owner {
            _ if was_full == is_full => Vec::new(),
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
        };
        filters.iter().for_each(|filter| self.adjust_full_queue_count(filter, if is_full { 1 } else { -1 }));
    }

    /// Updates the number of full queues that subscribe to a filter. The shards refuse messages for the filter while it is
    /// above 0.
    pub(super) fn adjust_full_queue_count(&mut self, filter: &str, change: i32) {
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
