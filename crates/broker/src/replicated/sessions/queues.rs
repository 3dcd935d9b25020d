//! Every change of a queue passes here: its connection gets the next messages, and totals and marks follow.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Blob;

use super::Sessions;
use crate::DropReason;
use crate::replicated::backlog::BlockPool;
use crate::replicated::item::{Arrival, Delivery, Item};
use crate::replicated::notice::{Notice, UNREAD_DROPS_MAX};
use crate::replicated::packed::PACKED_LEN_MAX;
use crate::replicated::queue::{Flow, Limits, Queue};
use crate::replicated::request::{Address, Amount};
use crate::replicated::session::Session;
use crate::replicated::walk::Owner;
use crate::routes::shared;

/// A queue is crowded from this percentage of its limit in bytes on.
const CROWDED_PERCENT: u64 = 75;
/// See [`Sessions::SLICE`].
const DROPS_PER_STEP: u64 = 8;

/// A queue during a change.
pub(super) struct Editor<'a> {
    pub queue: &'a mut Queue,
    flow: Flow,
    /// Its connection, if that is on this node.
    to: Option<(Address, &'a mut Vec<Notice>)>,
    /// The messages that were published to it, and their bytes.
    published: (u64, u64),
    pool: &'a mut BlockPool,
}

impl Editor<'_> {
    /// Adds a message that displaces none.
    #[inline]
    pub fn push(&mut self, arrival: &Arrival<'_>, like: Item) {
        if let Some(item) = self.queue.push(Item { stored: Some(arrival.stored), ..like }, self.flow)
            && let Some((address, notices)) = &mut self.to
        {
            notices.push(Notice::Deliver(*address, Delivery { item, message: arrival.message() }));
        }
    }

    /// Adds a new message, for which a full queue drops its oldest.
    #[inline]
    pub fn publish(&mut self, arrival: &Arrival<'_>, like: Item) {
        self.push(arrival, like);
        self.published = (self.published.0 + 1, self.published.1 + u64::from(arrival.stored.blob.len));
    }

    /// Many other queues get the same messages.
    pub fn share_end(&mut self) {
        if self.queue.backlog.len > PACKED_LEN_MAX {
            self.queue.backlog.share_end(self.pool);
        }
    }

    /// Many other queues may lose the same messages.
    pub fn share_all(&mut self) {
        self.queue.backlog.share_all(self.pool);
    }
}

/// The size of a queue, and what follows from it.
#[derive(Clone, Copy, Default)]
pub(super) struct Fill {
    len: u64,
    bytes: u64,
    is_crowded: bool,
    /// Its publishers are refused.
    pub is_full: bool,
}

impl Fill {
    pub fn of(queue: &Queue) -> Fill {
        let (len, bytes, limits) = (queue.len(), queue.bytes(), &queue.limits);
        let in_flight = queue.window.len().min(limits.in_flight.into()) as u64;
        let is_full = limits.refuses && limits.are_reached(len - in_flight, bytes);
        let is_crowded = is_full || (limits.bytes > 0 && bytes * 100 / CROWDED_PERCENT >= limits.bytes);
        Fill { len, bytes, is_crowded, is_full }
    }
}

impl Sessions {
    /// Changes the queue of a session. Then its connection gets what it may have, and the rest is cut to the limits.
    pub(super) fn change_queue<R>(&mut self, slot: u32, change: impl FnOnce(&mut Editor<'_>) -> R) -> R {
        let mut reported = self.reports_drops().then(Vec::new);
        let (is_current, limits_qos0, session) =
            (self.has_current_rules(), self.has_rules_3(), &mut self.table[slot]);
        let (is_attached, time) = (session.is_attached(), self.at.time);
        let flow_of = |queue: &Queue| match (is_attached, is_current) {
            (false, _) => Flow::Stopped,
            (true, false) => Flow::Unlimited,
            (true, true) => queue.windowed(time),
        };
        if !session.queue_mut().has_limits() {
            session.queue_mut().limits = session.limits();
        }
        let (address, queue_max, queue) =
            (session.address_at(self.at.own), session.rules.queue_max, session.queue_mut());
        let (before, had_backlog, earlier_qos0) =
            (Fill::of(queue), queue.backlog.len > 0, queue.backlog.qos0);
        let to =
            address.and_then(|address| Some((address, self.notices.get_mut(usize::from(address.shard))?)));
        let mut editor = Editor { flow: flow_of(queue), queue, to, published: (0, 0), pool: &mut self.pool };
        let result = change(&mut editor);
        let Editor { queue, mut to, published: (count, bytes), .. } = editor;
        let flow = flow_of(queue);
        while let Some(item) = queue.hand_next(flow) {
            if let Some((address, notices)) = &mut to {
                if flow == Flow::Unlimited && item.qos() == 0 {
                    self.loans.add(&item);
                }
                notices.push(Notice::Deliver(*address, item.into()));
            }
        }
        let dropped = match u64::from(queue_max) {
            _ if queue.backlog.len == 0 => 0,
            _ if is_current => {
                let mut report = |item| reported.iter_mut().for_each(|all| all.push(item));
                let of_qos0 =
                    if limits_qos0 && count > 0 { queue.limit_qos0(earlier_qos0, &mut report) } else { 0 };
                of_qos0 + queue.free_capacity(count, bytes, report)
            }
            0 => 0,
            max => (max..queue.backlog.len).filter_map(|_| queue.backlog.pop()).count() as u64,
        };
        if address.is_some() && (had_backlog || queue.backlog.len > 0) {
            self.backlogs.insert(slot);
        }
        let (after, is_dense) = (Fill::of(queue), 4 * queue.window.len() > queue.window.capacity());
        // The window of a buffer grows and shrinks with each report. An exact size would cost two copies of it each time.
        if flow == Flow::Stopped && !(is_dense && session.is_buffer()) {
            session.shrink_queue();
        }
        session.dropped = session.dropped.saturating_add(dropped as u32);
        self.account(&Owner::Session(slot), before, after, dropped);
        if let Some(items) = reported {
            self.report_drops(slot, items, DropReason::QueueFull);
        }
        result
    }

    /// Changes the work queue of a shared group. It may have as many messages as all members together.
    pub(super) fn change_work_queue<R>(&mut self, key: &str, change: impl FnOnce(&mut Editor<'_>) -> R) -> R {
        let (key, mut queue) =
            self.work_queues.remove_entry(key).unwrap_or_else(|| (key.into(), Queue::default()));
        let (before, earlier_qos0) = (Fill::of(&queue), queue.backlog.qos0);
        queue.limits = self.filters.groups.get(&key).map_or(Limits::default(), |members| {
            let limits = self.table[members.nth(0).session()].limits();
            Limits { count: limits.count * u64::from(members.count().members), ..limits }
        });
        // Positions have no meaning here, and are not in an image.
        queue.next = 0;
        let mut editor = Editor {
            queue: &mut queue,
            flow: Flow::Stopped,
            to: None,
            published: (0, 0),
            pool: &mut self.pool,
        };
        let (result, (count, bytes)) = (change(&mut editor), editor.published);
        let of_qos0 = if self.has_rules_3() && count > 0 { queue.limit_qos0(earlier_qos0, drop) } else { 0 };
        let (dropped, after) = (of_qos0 + queue.free_capacity(count, bytes, drop), Fill::of(&queue));
        if queue.len() > 0 {
            self.work_queues.insert(Arc::clone(&key), queue);
        }
        self.account(&Owner::Group(key), before, after, dropped);
        result
    }

    pub(super) fn shorten(&mut self, slot: u32, most: Amount) {
        if self.table.pages.get(slot).is_none_or(Session::is_buffer) {
            return;
        }
        let (mut items, reported_max) = (Vec::new(), if self.reports_drops() { UNREAD_DROPS_MAX } else { 0 });
        let report = |item| items.extend((items.len() < reported_max).then_some(item));
        let dropped = self.change_queue(slot, |editor| {
            let dropped = editor.queue.shorten(most, report);
            editor.share_all();
            dropped
        });
        self.table[slot].dropped = self.table[slot].dropped.saturating_add(dropped as u32);
        self.count_drops(&Owner::Session(slot), DropReason::Shortened, dropped);
        self.report_drops(slot, items, DropReason::Shortened);
        self.spend(dropped / DROPS_PER_STEP);
    }

    pub(super) fn shorten_work_queue(&mut self, key: &str, most: Amount) {
        let dropped = self.change_work_queue(key, |editor| editor.queue.shorten(most, drop));
        self.count_drops(&Owner::Group(key.into()), DropReason::Shortened, dropped);
        self.spend(dropped / DROPS_PER_STEP);
    }

    /// Adds the items of an image.
    pub(in crate::replicated) fn restore(&mut self, owner: &Owner, items: Vec<Item>) {
        let add = |queue: &mut Queue| items.into_iter().for_each(|item| queue.restore(item));
        match owner {
            Owner::Group(key) => self.change_work_queue(key, |editor| add(editor.queue)),
            Owner::Session(slot) => {
                let session = &mut self.table[*slot];
                let (limits, queue) = (session.limits(), session.queue_mut());
                let before = Fill::of(queue);
                queue.limits = limits;
                add(queue);
                let after = Fill::of(queue);
                if queue.backlog.len > PACKED_LEN_MAX {
                    queue.backlog.share_end(&mut self.pool);
                } else if !session.is_attached() {
                    session.shrink_queue();
                }
                self.account(owner, before, after, 0);
            }
        }
    }

    #[inline]
    pub(super) fn account(&mut self, owner: &Owner, before: Fill, after: Fill, dropped: u64) {
        (self.queued, self.queued_bytes) =
            (self.queued + after.len - before.len, self.queued_bytes + after.bytes - before.bytes);
        self.used_queues = self.used_queues + u64::from(after.len > 0) - u64::from(before.len > 0);
        self.work.freed += before.bytes.saturating_sub(after.bytes);
        if (before.is_crowded, before.is_full) != (after.is_crowded, after.is_full) {
            self.mark(owner, after);
        }
        self.count_drops(owner, DropReason::QueueFull, dropped);
    }

    /// Every node drops them, and one reports it.
    #[inline]
    fn count_drops(&mut self, owner: &Owner, reason: DropReason, dropped: u64) {
        self.work.has_new_rules |= dropped > 0;
        if dropped > 0 && self.at.is_author {
            let name = match owner {
                Owner::Session(slot) => &*self.table[*slot].id,
                Owner::Group(key) => key,
            };
            self.dropped += dropped;
            self.drops.add(name, reason, dropped);
        }
    }

    #[cold]
    fn mark(&mut self, owner: &Owner, Fill { is_crowded, is_full, .. }: Fill) {
        let was_full = self.crowded.remove(owner) == Some(true);
        self.crowded.extend(is_crowded.then(|| (owner.clone(), is_full)));
        let filters = match owner {
            _ if was_full == is_full => Vec::new(),
            Owner::Session(slot) => self.table[*slot]
                .subscriptions
                .iter()
                .map(|s| s.filter.clone())
                .filter(|filter| shared(filter).is_none())
                .collect(),
            Owner::Group(key) => vec![key.clone()],
        };
        filters.iter().for_each(|filter| self.count_refusing(filter, if is_full { 1 } else { -1 }));
    }

    /// Counts the full queues with a filter. The shards refuse its messages while there is one.
    pub(super) fn count_refusing(&mut self, filter: &str, change: i32) {
        let filter: Arc<str> = shared(filter).map_or(filter, |(_, filter)| filter).into();
        let before = self.refusing.remove(&filter).unwrap_or(0);
        let after = before.saturating_add_signed(change);
        if (before > 0) != (after > 0) {
            self.tell_all(|| Notice::Refusing(filter.clone(), after > 0));
        }
        self.refusing.extend((after > 0).then_some((filter, after)));
    }

    pub(in crate::replicated) fn owner_after(&self, last: Option<&Owner>) -> Option<Owner> {
        Owner::after(last, &self.table.pages, &self.work_queues)
    }

    pub(in crate::replicated) fn queue_of<'a>(
        &'a self,
        owner: &'a Owner,
    ) -> Option<(&'a str, Cow<'a, Queue>)> {
        owner.find(&self.table.pages, &self.work_queues)
    }

    /// Searches the queue of one session, or all.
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
        found.extend(delayed.filter(|blob| sums.remove(&blob.sum)));
        found
    }
}

/// The lowest addresses of the messages that shards have got and no queue has: in this period, and in the last one.
#[derive(Clone, Copy, Default)]
pub(in crate::replicated) struct Loans([Option<u64>; 2]);

impl Loans {
    pub fn add(&mut self, item: &Item) {
        self.0[0] = self.0[0].into_iter().chain(item.stored.map(|stored| stored.blob.address)).min();
    }

    pub fn first(self) -> Option<u64> {
        self.0.into_iter().flatten().min()
    }

    pub fn begin_period(&mut self) {
        self.0 = [None, self.0[0]];
    }
}
