//! The view of operators into replicated queues (decisions/management.md#views-into-queues). It returns addresses in the journal, and proposes nothing.

use std::borrow::Cow;
use std::ops::Range;

use consensus::Now;
use model::Options;
use model::queue_view::{Bookmark, Content, Placement, QueueName, QueueRange, QueueSummary, Step, resume};

use crate::Replica;
use crate::kind::Kind;
use crate::queues::item::QueueItem;
use crate::queues::queue::Queue;

impl Replica {
    /// Returns the size of the queue of a range; `None` if this replica does not have it.
    pub fn queue_summary(&self, range: &QueueRange, now: Now) -> Option<QueueSummary> {
        let (queue, mut summary) = (self.viewed_queue(&range.queue, now)?, QueueSummary::default());
        let mut first = None;
        for item in queue.window.iter().filter(|item| is_listed_of_window(item, range)) {
            (summary.count, summary.bytes) = (summary.count + 1, summary.bytes + item.bytes());
            first = first.or(Some(*item));
        }
        let limits = match &range.queue {
            QueueName::Shared(_) => queue.limits,
            QueueName::Queued(id) | QueueName::Inflight(id) => {
                let table = &self.sessions().table;
                table[table.find(id)?].queue_limits()
            }
        };
        if matches!(range.queue, QueueName::Inflight(_)) {
            summary.count_max = limits.in_flight.into();
        } else {
            (summary.count, summary.bytes) = (summary.count + queue.backlog.len, summary.bytes + queue.backlog.bytes);
            (summary.count_max, summary.bytes_max) =
                (limits.count_max(), self.sessions().counters.room.resolve(limits.bytes));
            first = first.or_else(|| queue.backlog.front());
        }
        summary.first = first.map(|item| Bookmark { id: item_id(&item, &range.queue), ..Bookmark::default() });
        summary.oldest = first.and_then(|item| Some(item.stored?.created));
        Some(summary)
    }

    /// Returns the next messages of a queue; `None` if this replica does not have it.
    pub fn read_queue(&self, range: &QueueRange, now: Now) -> Option<Step> {
        let queue = self.viewed_queue(&range.queue, now)?;
        if matches!(range.queue, QueueName::Shared(_)) {
            // The jobs that pause are one more block.
            let count = queue.backlog.block_count();
            let paused = |n| queue.window.iter().copied().take_while(move |_| n == count);
            let items = |n| (n < count).then(|| queue.backlog.block_items(n)).into_iter().flatten().chain(paused(n));
            let block = |n| items(n).map(|item| (item_id(&item, &range.queue), item));
            let rest = resume(count + 1, block, range.after, range.search_below);
            return Some(rest.map_or_else(Step::Searching, |rest| range.take(rest.filter_map(entry))));
        }
        // A position beyond the end is of an earlier session with the same client id.
        let from = range.after.filter(|after| after.id < queue.next).map_or(0, |after| after.id + 1);
        let window = queue.window.range(queue.window.partition_point(|item| item.position < from)..);
        let backlog = matches!(range.queue, QueueName::Queued(_)).then(|| queue.backlog.iter_from_position(from));
        let items =
            window.copied().filter(|item| is_listed_of_window(item, range)).chain(backlog.into_iter().flatten());
        Some(range.take(items.filter_map(|item| entry((Bookmark { id: item.position, ..Bookmark::default() }, item)))))
    }

    /// Returns the publication of the oldest message in a range of the work queues, and whether more of them remain.
    pub fn groups_waiting_since(&self, numbers: Range<u32>) -> (Option<u64>, bool) {
        let all = &self.sessions().work_queues;
        let queues = all.values().skip(numbers.start as usize).take(numbers.len());
        (
            queues.filter_map(|queue| Some(queue.backlog.front()?.stored?.created)).min(),
            all.len() > numbers.end as usize,
        )
    }

    fn viewed_queue(&self, name: &QueueName, now: Now) -> Option<Cow<'_, Queue>> {
        let sessions = (!self.is_guest() && !self.is_incomplete(now)).then_some(self.sessions())?;
        match name {
            QueueName::Shared(key) => Some(sessions.work_queues.get(&**key).map(Cow::Borrowed).unwrap_or_default()),
            QueueName::Queued(id) | QueueName::Inflight(id) => {
                let session = &sessions.table[sessions.table.find(id)?];
                (session.kind() == Kind::Client && !session.is_still_in_node_memory()).then(|| session.queue())
            }
        }
    }
}

/// An item of the window counts as in flight, unless its connection says that it is unsent.
fn is_listed_of_window(item: &QueueItem, range: &QueueRange) -> bool {
    let is_unsent = range
        .unsent
        .as_ref()
        .is_some_and(|it| item.position >= it.from && it.except.binary_search(&item.position).is_err());
    item.stored.is_some() && is_unsent == matches!(range.queue, QueueName::Queued(_))
}

/// See [`Bookmark::id`]. A work queue has no positions.
fn item_id(item: &QueueItem, queue: &QueueName) -> u64 {
    match (queue, item.stored) {
        (QueueName::Shared(_), Some(stored)) => stored.blob.sum ^ stored.blob.address,
        _ => item.position,
    }
}

fn entry((at, item): (Bookmark, QueueItem)) -> Option<(Placement, Content)> {
    let Options { qos, retain_as_published: retain, .. } = Options::unpack(item.options);
    Some((Placement { at, qos, retain, priority: 0 }, Content::Journal(item.stored?.blob)))
}
