//! The queue of a replicated session. Each message has a position, from which every node derives the same packet identifier.
//! The messages that a connection has got are the *window*; the others are the *backlog*. The window of a work queue has the
//! jobs that pause.

use std::collections::VecDeque;

use crate::queues::backlog::Backlog;
use crate::queues::item::{BufferRecordId, QueueItem};
use crate::queues::limits::QueueLimits;
use crate::queues::pace::DeliveryRate;

pub(crate) const PACKET_IDS: u64 = 65_535;
/// Maximum distance in positions between the oldest and the newest message of a window, so that no two share a packet
/// identifier.
pub const HORIZON: u64 = PACKET_IDS;
/// Maximum bytes of a client's inflight messages. In addition, a connection prefetches up to `AHEAD` messages and
/// `AHEAD_BYTES` bytes, so that it can keep sending while acknowledgements pass through the Raft log.
const IN_FLIGHT_BYTES: u64 = 32 << 20;
pub(crate) const AHEAD: usize = 1_024;
const AHEAD_BYTES: u64 = 1 << 20;
/// The position of a job that pauses is this value, plus the end of its pause by the clock of the log.
const PAUSED: u64 = 1 << 62;

pub fn packet_id(position: u64) -> u16 {
    (position % PACKET_IDS) as u16 + 1
}

/// The first position from `first` on that has this packet identifier.
pub fn position_of(id: u16, first: u64) -> u64 {
    first + (u64::from(id) + PACKET_IDS - u64::from(packet_id(first))) % PACKET_IDS
}

/// Says how many messages of its queue a connection may get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FlowControl {
    /// There is no connection.
    Stopped,
    /// No flow control, as in releases with storage format 1: the connection gets up to `HORIZON` messages at once. QoS 0
    /// messages leave the queue as soon as the connection gets them.
    Unlimited,
    /// The connection gets this many messages in addition to its inflight messages.
    Windowed(usize),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    /// The messages and limits; `None` while the queue is empty and has no connection.
    contents: Option<Box<QueueContents>>,
    /// The position of the next message.
    pub next: u64,
    /// Messages before this position were handed to a connection. Only that connection may drop them, as it may have sent them.
    pub handed: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct QueueContents {
    pub window: VecDeque<QueueItem>,
    window_bytes: u64,
    window_grouped: u32,
    pub backlog: Backlog,
    pub limits: QueueLimits,
    pub pace: DeliveryRate,
}

static EMPTY: QueueContents = QueueContents {
    window: VecDeque::new(),
    window_bytes: 0,
    window_grouped: 0,
    backlog: Backlog::EMPTY,
    pace: DeliveryRate::NONE,
    limits: QueueLimits { count: 0, bytes: 0, refuses: false, in_flight: 0, qos0: 0 },
};

impl std::ops::Deref for Queue {
    type Target = QueueContents;

    fn deref(&self) -> &QueueContents {
        self.contents.as_deref().unwrap_or(&EMPTY)
    }
}

impl std::ops::DerefMut for Queue {
    fn deref_mut(&mut self) -> &mut QueueContents {
        self.contents.get_or_insert_default()
    }
}

impl Queue {
    /// False if the queue's limits have to be set before the queue is changed.
    pub fn has_limits(&self) -> bool {
        self.contents.is_some()
    }

    /// Frees the memory that a queue without a connection does not need.
    pub fn shrink(&mut self) {
        self.contents.iter_mut().for_each(|contents| contents.window.shrink_to_fit());
        self.contents.take_if(|contents| contents.len() == 0);
    }

    /// Appends an item at the next position. Returns the item if the connection gets it at once.
    #[inline]
    pub fn push(&mut self, item: QueueItem, flow: FlowControl) -> Option<QueueItem> {
        let item = QueueItem { position: self.next, ..item };
        self.next += 1;
        if self.backlog.len > 0 || !self.window_admits(item.position, flow) {
            self.backlog.push(&item);
            return None;
        }
        Some(self.move_to_window(item, flow))
    }

    /// Adds an item that was loaded from a checkpoint or snapshot.
    pub fn restore(&mut self, item: QueueItem, has_pauses: bool) {
        let is_of_window = item.position < self.handed || (has_pauses && item.position >= PAUSED);
        if is_of_window { self.insert_into_window(item) } else { self.backlog.push(&item) }
    }

    pub fn pause(&mut self, job: QueueItem, until: u64) {
        self.insert_into_window(QueueItem { position: PAUSED + until, ..job });
    }

    pub fn resumes_at(&self) -> Option<u64> {
        self.window.front().map(|job| job.position - PAUSED)
    }

    /// Puts the jobs whose pause is over before the other ones.
    pub fn resume(&mut self, time: u64) {
        let count = self.window.partition_point(|job| job.position - PAUSED <= time);
        let due: Backlog = self.window.drain(..count).map(|job| QueueItem { position: 0, ..job }).collect();
        self.take_from_window(due);
    }

    fn take_from_window(&mut self, items: Backlog) {
        self.window_bytes -= items.bytes;
        self.window_grouped -= items.grouped;
        self.backlog.prepend(items);
    }

    /// Adds a message that was sent with this packet identifier before the session came into the Raft log.
    pub fn push_sent(&mut self, id: u16, item: QueueItem) {
        while let Some(earlier) = self.backlog.pop() {
            self.insert_into_window(earlier);
        }
        let position = position_of(id, self.window.front().map_or(self.next, |first| first.position));
        self.insert_into_window(QueueItem { position, ..item });
        self.next = self.next.max(position + 1);
        self.handed = self.next;
    }

    /// Moves the next item from the backlog into the window and returns it, if the connection may have it.
    pub fn move_next_to_window(&mut self, flow: FlowControl) -> Option<QueueItem> {
        if self.backlog.len > 0
            && self.window_admits(0, flow)
            && self.window_admits(self.backlog.front()?.position, flow)
        {
            return self.backlog.pop().map(|item| self.move_to_window(item, flow));
        }
        if flow == FlowControl::Unlimited {
            let end = self.window.front().map_or(self.next, |first| self.next.min(first.position + HORIZON));
            self.handed = self.handed.max(end);
        }
        None
    }

    /// True if the connection would get a new item at once.
    pub fn hands_over_next(&self, time: u64) -> bool {
        self.backlog.len == 0 && self.window_admits(self.next, self.windowed_flow_control(time))
    }

    #[inline]
    fn move_to_window(&mut self, item: QueueItem, flow: FlowControl) -> QueueItem {
        debug_assert!(flow != FlowControl::Stopped, "only a connection gets messages");
        self.handed = item.position + 1;
        if item.qos() > 0 || flow != FlowControl::Unlimited {
            self.window_bytes += item.bytes();
            self.window_grouped += u32::from(item.group != 0);
            self.window.push_back(item);
        }
        item
    }

    /// Removes the records of a sink buffer with these sorted ids. Earlier records that remain move into the window.
    pub fn remove_records(&mut self, marks: &[BufferRecordId]) {
        let (mut indexes, mut next) = (Vec::new(), 0);
        for mark in marks {
            if mark.position < self.handed {
                // The records of a batch often follow each other.
                let is_next = self.window.get(next).is_some_and(|item| item.position == mark.position);
                let at = if is_next { next } else { self.count_before(mark.position) };
                if at >= next && self.window.get(at).is_some_and(|item| item.record_id() == *mark) {
                    indexes.push(at);
                    next = at + 1;
                }
            }
            while self.handed <= mark.position
                && let Some(item) = self.backlog.pop()
            {
                self.handed = item.position + 1;
                if item.record_id() != *mark {
                    self.insert_into_window(item);
                }
            }
        }
        self.remove_from_window(&indexes);
    }

    /// Gives old unacknowledged messages later queue positions, so they do not block newer messages at the `HORIZON` limit.
    /// They move by whole cycles of packet identifiers, and the backlog skips their new positions. The client has
    /// acknowledged the message at `acknowledged`, so it has received the earlier ones. Returns true if any message has
    /// moved. With `spares_pubrels`, the last of them stay if they only await a PUBCOMP and block nothing.
    #[inline]
    pub fn renumber_before(&mut self, acknowledged: u64, spares_pubrels: bool) -> bool {
        let Some(first) = self.window.front().map(|first| first.position).filter(|first| *first < acknowledged) else {
            return false;
        };
        let (count, rounds) = match self.count_before(acknowledged) == self.window.len() {
            true if self.next_backlog_position() >= first + HORIZON => {
                (self.window.len(), (self.next_backlog_position() - first) / HORIZON)
            }
            _ if acknowledged == u64::MAX => return false,
            _ => (self.count_before(acknowledged.saturating_sub(HORIZON / 2)), 1),
        };
        let is_spared = |item: &&QueueItem| {
            spares_pubrels && item.stored.is_none() && item.position + HORIZON > self.next_backlog_position()
        };
        let count = count - self.window.range(..count).rev().take_while(is_spared).count();
        let moves = count > 0 && self.window.range(..count).all(|item| item.qos() > 0);
        if moves {
            // Clear the shared group of a renumbered QoS 2 message. The message was sent and must not return to its group,
            // but its new position no longer shows that.
            let group = |item: &QueueItem| if item.qos() == 2 { (0, 0) } else { (item.group, item.affinity) };
            for item in self.window.range_mut(..count) {
                (item.position, (item.group, item.affinity)) = (item.position + rounds * HORIZON, group(item));
            }
            self.window_grouped = self.window.iter().filter(|item| item.group != 0).count() as u32;
            self.window.rotate_left(count);
            self.handed = self.window.back().map_or(0, |last| last.position + 1).max(self.handed);
            let skipped = self.handed.saturating_sub(self.next_backlog_position());
            self.backlog.shift_positions(skipped);
            self.next += skipped;
        }
        moves
    }

    /// True if [`Queue::renumber_before`] may move messages although the next one does not need their packet identifiers yet.
    #[inline]
    pub fn would_renumber_early(&self, acknowledged: u64) -> bool {
        self.window.front().is_some_and(|first| {
            first.position + HORIZON / 2 < acknowledged && self.next_backlog_position() < first.position + HORIZON
        })
    }

    /// The position of the next message for the window.
    fn next_backlog_position(&self) -> u64 {
        self.backlog.front().map_or(self.next, |first| first.position)
    }

    /// Moves the messages from position `sent` on back into the backlog, as they have not been sent.
    pub fn requeue_unsent(&mut self, sent: u64) {
        self.handed = self.handed.min(sent);
        if self.window.back().is_some_and(|last| last.position >= sent) {
            let first = self.count_before(sent);
            let unsent: Backlog = self.window.drain(first..).collect();
            self.take_from_window(unsent);
        }
    }
}

impl QueueContents {
    pub fn len(&self) -> u64 {
        self.window.len() as u64 + self.backlog.len
    }

    pub fn bytes(&self) -> u64 {
        self.window_bytes + self.backlog.bytes
    }

    /// Iterates over the items, without the first `skipped` items.
    pub fn iter(&self, skipped: usize) -> impl Iterator<Item = QueueItem> {
        let later = self.backlog.iter(skipped.saturating_sub(self.window.len()));
        self.window.iter().skip(skipped).copied().chain(later)
    }

    pub fn iter_from_position(&self, position: u64) -> impl Iterator<Item = QueueItem> {
        self.window.range(self.count_before(position)..).copied().chain(self.backlog.iter_from_position(position))
    }

    /// True if the consumer has yet to acknowledge a message that tells it of a drop.
    pub fn has_gap(&self) -> bool {
        self.backlog.gaps > 0 || self.window.iter().any(QueueItem::is_after_gap)
    }

    /// The number of messages from shared groups.
    pub fn shared_group_count(&self) -> u64 {
        debug_assert!(self.window_grouped as usize <= self.window.len(), "only items of the window are counted");
        u64::from(self.backlog.grouped) + u64::from(self.window_grouped)
    }

    /// Returns the flow control for a connection with prefetching. If the queue limits the number of messages, the mailbox
    /// enforces that limit, and so must get the messages.
    pub fn windowed_flow_control(&self, time: u64) -> FlowControl {
        let ahead = if self.limits.count > 0 && !self.limits.refuses {
            AHEAD
        } else {
            self.pace.recent_count(time).clamp(AHEAD / 32, AHEAD)
        };
        FlowControl::Windowed(ahead)
    }

    #[inline]
    fn window_admits(&self, position: u64, flow: FlowControl) -> bool {
        debug_assert!(!self.window.is_empty() || self.window_bytes == 0, "the size counts the items of the window");
        let Some(first) = self.window.front() else { return flow != FlowControl::Stopped };
        let in_flight = usize::from(self.limits.in_flight.wrapping_sub(1)) + 1;
        let has_capacity = match flow {
            FlowControl::Stopped => false,
            FlowControl::Unlimited => true,
            FlowControl::Windowed(_) if self.window.len() < in_flight => self.window_bytes < IN_FLIGHT_BYTES,
            FlowControl::Windowed(ahead) => self.window.len() < in_flight + ahead && self.window_bytes < AHEAD_BYTES,
        };
        has_capacity && position < first.position + HORIZON
    }

    fn insert_into_window(&mut self, item: QueueItem) {
        self.window_bytes += item.bytes();
        self.window_grouped += u32::from(item.group != 0);
        if self.window.back().is_none_or(|last| last.position <= item.position) {
            return self.window.push_back(item);
        }
        self.window.insert(self.window.partition_point(|other| other.position <= item.position), item);
    }

    /// Removes the window items at these ascending indexes. The longest sequence of remaining items is not moved, because a
    /// slow consumer leaves thousands.
    fn remove_from_window(&mut self, indexes: &[usize]) {
        debug_assert!(indexes.is_sorted_by(|a, b| a < b), "the indexes are ascending");
        for at in indexes {
            self.window_bytes -= self.window[*at].bytes();
            self.window_grouped -= u32::from(self.window[*at].group != 0);
        }
        let len = self.window.len();
        let stretch =
            |n: usize| n.checked_sub(1).map_or(0, |before| indexes[before] + 1)..indexes.get(n).copied().unwrap_or(len);
        let longest = (0..=indexes.len()).max_by_key(|n| stretch(*n).len()).unwrap_or(0);
        for n in (0..longest).rev() {
            stretch(n).rev().for_each(|at| self.window[at + longest - n] = self.window[at]);
        }
        for n in longest + 1..=indexes.len() {
            stretch(n).for_each(|at| self.window[at - (n - longest)] = self.window[at]);
        }
        self.window.truncate(len - (indexes.len() - longest));
        self.window.drain(..longest);
    }

    pub fn retain(&mut self, mut stays: impl FnMut(&mut QueueItem) -> bool) {
        self.retain_in_window(&mut stays);
        self.backlog.retain(stays);
    }

    /// Removes the messages of QoS 0 that a connection has got, up to a position.
    pub fn remove_qos0(&mut self, end: u64) {
        self.retain_in_window(|item| item.qos() > 0 || item.position >= end);
    }

    fn retain_in_window(&mut self, stays: impl FnMut(&mut QueueItem) -> bool) {
        self.window.retain_mut(stays);
        self.window_bytes = self.window.iter().map(QueueItem::bytes).sum();
        self.window_grouped = self.window.iter().filter(|item| item.group != 0).count() as u32;
    }

    /// Removes the message with this packet identifier from the window, and returns its position.
    pub fn remove_by_packet_id(&mut self, id: u16) -> Option<u64> {
        let at = self.find_by_packet_id(id)?;
        self.window_bytes -= self.window[at].bytes();
        self.window_grouped -= u32::from(self.window[at].group != 0);
        let item = if at == 0 { self.window.pop_front() } else { self.window.remove(at) };
        if self.window.is_empty() && self.backlog.len == 0 && self.window.capacity() > AHEAD / 8 {
            self.window = VecDeque::new();
        }
        item.map(|item| item.position)
    }

    /// The client has received a QoS 2 message: only its PUBREL is repeated from now on.
    pub fn mark_pubrec_received(&mut self, id: u16) {
        if let Some(item) = self.find_by_packet_id(id).map(|at| &mut self.window[at]).filter(|item| item.qos() == 2) {
            self.window_bytes -= item.bytes();
            item.stored = None;
        }
    }

    fn count_before(&self, position: u64) -> usize {
        self.window.partition_point(|item| item.position < position)
    }

    /// The packet identifier and the QoS of the message in the window that has this checksum.
    pub fn find_in_flight(&self, sum: u64) -> Option<(u16, u8)> {
        let item = self.window.iter().find(|item| item.stored.is_some_and(|it| it.blob.sum == sum))?;
        Some((packet_id(item.position), item.qos()))
    }

    pub fn in_flight(&self, id: u16) -> Option<QueueItem> {
        self.find_by_packet_id(id).map(|at| self.window[at])
    }

    fn find_by_packet_id(&self, id: u16) -> Option<usize> {
        let first = self.window.front()?.position;
        let position = position_of(id, first);
        let at = if position == first { 0 } else { self.count_before(position) };
        (self.window.get(at)?.position == position).then_some(at)
    }
}

#[cfg(test)]
mod tests {
    use consensus::Blob;

    use super::*;
    use crate::queues::item::JournalMessage;
    use crate::queues::room::QueueRoom;

    fn push(queue: &mut Queue, count: u64, options: u32, len: u32) {
        let stored = Some(JournalMessage {
            blob: Blob { len, ..Blob::default() },
            created: 0,
            expiry: None,
            retained: None,
            qos: 2,
        });
        (0..count)
            .for_each(|_| _ = queue.push(QueueItem { stored, options, ..QueueItem::default() }, FlowControl::Stopped));
    }

    fn handed(queue: &mut Queue, flow: FlowControl) -> Vec<u16> {
        std::iter::from_fn(|| queue.move_next_to_window(flow)).map(|item| packet_id(item.position)).collect()
    }

    #[test]
    fn a_packet_identifier_is_not_used_again_before_its_message_is_taken() {
        for flow in [FlowControl::Unlimited, FlowControl::Windowed(0)] {
            let mut queue = Queue::default();
            push(&mut queue, 65_538, 1, 9);
            assert!(handed(&mut queue, flow).into_iter().eq(1..=65_535));
            queue.remove_by_packet_id(2);
            assert_eq!(handed(&mut queue, flow), [0u16; 0]);
            queue.remove_by_packet_id(1);
            assert_eq!(handed(&mut queue, flow), [1, 2]);
            queue.remove_by_packet_id(2);
            assert!(queue.iter(0).all(|item| item.position != 65_536));
        }
    }

    #[test]
    fn a_message_that_stays_in_flight_keeps_its_identifier_and_stops_nothing() {
        for (dropped, is_sparing) in [0, 65_534, 200_000].into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let (mut queue, flow, mut taken) = (Queue::default(), FlowControl::Windowed(0), 0);
            queue.limits.in_flight = 4;
            push(&mut queue, 4, 1, 9);
            let mut in_flight = VecDeque::from(handed(&mut queue, flow));
            assert_eq!(in_flight.pop_front(), Some(1));
            queue.next += dropped;
            push(&mut queue, 140_000, 1, 9);
            while let Some(id) = in_flight.pop_front() {
                assert_ne!(id, 1);
                let position = queue.remove_by_packet_id(id).expect("it is in flight");
                if !(is_sparing && queue.would_renumber_early(position)) {
                    queue.renumber_before(position, is_sparing);
                }
                in_flight.extend(handed(&mut queue, flow));
                taken += 1;
            }
            assert_eq!((taken, queue.len()), (140_003, 1));
            assert!(queue.remove_by_packet_id(1).is_some());
        }
    }

    #[test]
    fn an_imported_pubrel_draws_no_message_to_the_identifiers_behind_its_own() {
        let (mut queue, flow) = (Queue { next: 40_000, ..Queue::default() }, FlowControl::Windowed(0));
        push(&mut queue, 1, 1, 9);
        queue.next = position_of(10, queue.next);
        queue.push(QueueItem { options: 2, ..QueueItem::default() }, FlowControl::Stopped);
        queue.next = position_of(40_002, queue.next);
        push(&mut queue, 1, 1, 9);
        assert_eq!(handed(&mut queue, flow), [40_001, 10]);
        assert!(queue.renumber_before(u64::MAX, true));
        assert_eq!(handed(&mut queue, flow), [40_002]);
    }

    #[test]
    fn a_window_is_limited_in_messages_and_in_bytes() {
        for (len, expected) in [(100, 1_056), (16 << 10, 64), (512 << 10, 32), (8 << 20, 4)] {
            let mut queue = Queue::default();
            queue.limits.in_flight = 32;
            push(&mut queue, 5_000, 1, len);
            assert_eq!(handed(&mut queue, FlowControl::Windowed(AHEAD)).len(), expected);
        }
    }

    #[test]
    fn the_limits_spare_messages_that_may_have_been_sent() {
        for (count, bytes) in [(2, 0), (0, 29)] {
            let mut queue = Queue::default();
            (queue.limits.count, queue.limits.bytes) = (count, bytes);
            push(&mut queue, 2, 2, 10);
            push(&mut queue, 1, 0, 10);
            assert_eq!(handed(&mut queue, FlowControl::Unlimited), [1, 2, 3]);
            push(&mut queue, 5, 1, 10);
            let room = QueueRoom::default();
            assert_eq!([queue.free_capacity(1, 10, room, drop), queue.free_capacity(4, 40, room, drop)], [1, 2]);
            assert!(queue.iter(0).map(|item| item.position).eq([0, 1, 6, 7]));
        }
    }

    #[test]
    fn records_leave_by_their_marks_in_any_order() {
        let (mut rng, mut queue) = (model::routing::groups::Rng::new(1), Queue::default());
        for _ in 0..300 {
            push(&mut queue, rng.below(60), 1, 1 + rng.below(9) as u32);
            let (mut rest, odds): (Vec<_>, _) = (queue.iter(0).collect(), 1 + rng.below(20));
            let mut marks: Vec<_> = rest.extract_if(.., |_| rng.below(odds) == 0).map(|it| it.record_id()).collect();
            // A repeated mark, and one of another history.
            let stored = rest
                .first()
                .and_then(|it| it.stored)
                .map(|it| JournalMessage { blob: Blob { sum: 1, ..it.blob }, ..it });
            marks.extend(
                marks
                    .first()
                    .copied()
                    .into_iter()
                    .chain(rest.first().map(|it| QueueItem { stored, ..*it }.record_id())),
            );
            marks.sort_unstable();
            queue.remove_records(&marks);
            assert!(queue.iter(0).eq(rest.iter().copied()));
            assert_eq!(queue.bytes(), rest.iter().map(QueueItem::bytes).sum::<u64>());
        }
    }

    #[test]
    fn adopted_messages_keep_their_packet_identifiers() {
        let mut queue = Queue { next: 7, ..Queue::default() };
        [65_534, 2, 1].into_iter().for_each(|id| queue.push_sent(id, QueueItem { options: 2, ..QueueItem::default() }));
        push(&mut queue, 1, 1, 9);
        assert!(queue.iter(0).map(|item| packet_id(item.position)).eq([65_534, 1, 2, 3]));
        assert_eq!(handed(&mut queue, FlowControl::Windowed(AHEAD)), [3]);
    }
}
