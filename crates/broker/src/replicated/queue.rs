//! The messages of a replicated session. Each has a position, from which every node can count its packet identifier. A connection gets
//! them a *window* at a time; the others are the *backlog*.

use std::collections::VecDeque;

use super::backlog::Backlog;
use super::item::{Item, Mark};
use super::pace::Pace;
use super::request::Amount;

pub(super) const PACKET_IDS: u64 = 65_535;
/// A connection gets messages up to so many positions behind the oldest one, so that no two share a packet identifier.
const HORIZON: u64 = PACKET_IDS;
/// The window has what the client may have in flight, up to these bytes. Beyond that it has up to so many messages and bytes, which last
/// until the acknowledgements have passed the Raft log.
const IN_FLIGHT_BYTES: u64 = 32 << 20;
pub(super) const AHEAD: usize = 1_024;
const AHEAD_BYTES: u64 = 1 << 20;
/// Messages of QoS 1 and 2 that one request drops, at most.
pub(super) const SHORTENED_MAX: u64 = 32_768;

pub(crate) fn packet_id(position: u64) -> u16 {
    (position % PACKET_IDS) as u16 + 1
}

/// The first position from `first` on that has this packet identifier.
pub(crate) fn position_of(id: u16, first: u64) -> u64 {
    first + (u64::from(id) + PACKET_IDS - u64::from(packet_id(first))) % PACKET_IDS
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    /// Of the backlog. 0: no limit.
    pub count: u64,
    pub bytes: u64,
    pub refuses: bool,
    /// See [`super::request::Facts::window`].
    pub in_flight: u16,
    /// Messages of QoS 0 in the backlog. 0: no limit.
    pub qos0: u32,
}

impl Limits {
    pub fn are_reached(&self, count: u64, bytes: u64) -> bool {
        (1..=count).contains(&self.count) || (1..=bytes).contains(&self.bytes)
    }
}

/// The messages that a connection gets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    /// There is no connection.
    Stopped,
    /// The rules of format 1: all up to the horizon. Messages of QoS 0 are done with that.
    Unlimited,
    /// With so many messages beyond those in flight.
    Windowed(usize),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    /// `None` while it is empty and has no connection.
    contents: Option<Box<Contents>>,
    /// The position of the next message.
    pub next: u64,
    /// The messages before this position are the window. They may have been sent, so only a connection drops them.
    pub handed: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub window: VecDeque<Item>,
    window_bytes: u64,
    window_grouped: u32,
    pub backlog: Backlog,
    pub limits: Limits,
    pub pace: Pace,
}

static EMPTY: Contents = Contents {
    window: VecDeque::new(),
    window_bytes: 0,
    window_grouped: 0,
    backlog: Backlog::EMPTY,
    pace: Pace::NONE,
    limits: Limits { count: 0, bytes: 0, refuses: false, in_flight: 0, qos0: 0 },
};

impl std::ops::Deref for Queue {
    type Target = Contents;

    fn deref(&self) -> &Contents {
        self.contents.as_deref().unwrap_or(&EMPTY)
    }
}

impl std::ops::DerefMut for Queue {
    fn deref_mut(&mut self) -> &mut Contents {
        self.contents.get_or_insert_default()
    }
}

impl Queue {
    /// False if its limits have to be set before it is changed.
    pub fn has_limits(&self) -> bool {
        self.contents.is_some()
    }

    /// Frees the memory that a queue without a connection does not need.
    pub fn shrink(&mut self) {
        self.contents.iter_mut().for_each(|contents| contents.window.shrink_to_fit());
        self.contents.take_if(|contents| contents.len() == 0);
    }

    /// Gives an item the next position. Returns it if the connection gets it at once.
    #[inline]
    pub fn push(&mut self, item: Item, flow: Flow) -> Option<Item> {
        let item = Item { position: self.next, ..item };
        self.next += 1;
        if self.backlog.len > 0 || !self.admits(item.position, flow) {
            self.backlog.push(&item);
            return None;
        }
        Some(self.hand(item, flow))
    }

    /// Adds an item of an image.
    pub fn restore(&mut self, item: Item) {
        if item.position < self.handed { self.insert(item) } else { self.backlog.push(&item) }
    }

    /// Adds a message that was sent with this packet identifier before the session came into the Raft log.
    pub fn push_sent(&mut self, id: u16, item: Item) {
        while let Some(earlier) = self.backlog.pop() {
            self.insert(earlier);
        }
        let position = position_of(id, self.window.front().map_or(self.next, |first| first.position));
        self.insert(Item { position, ..item });
        self.next = self.next.max(position + 1);
        self.handed = self.next;
    }

    /// The next item of the backlog, if the connection may have it.
    pub fn hand_next(&mut self, flow: Flow) -> Option<Item> {
        if self.backlog.len > 0 && self.admits(0, flow) && self.admits(self.backlog.front()?.position, flow) {
            return self.backlog.pop().map(|item| self.hand(item, flow));
        }
        if flow == Flow::Unlimited {
            let end = self.window.front().map_or(self.next, |first| self.next.min(first.position + HORIZON));
            self.handed = self.handed.max(end);
        }
        None
    }

    #[inline]
    fn hand(&mut self, item: Item, flow: Flow) -> Item {
        self.handed = item.position + 1;
        if item.qos() > 0 || flow != Flow::Unlimited {
            self.window_bytes += item.bytes();
            self.window_grouped += u32::from(item.group != 0);
            self.window.push_back(item);
        }
        item
    }

    /// Removes records of a buffer by their sorted marks. The records that they have overtaken become the window.
    pub fn remove_marked(&mut self, marks: &[Mark]) {
        let (mut indexes, mut next) = (Vec::new(), 0);
        for mark in marks {
            if mark.position < self.handed {
                // The records of a batch often follow each other.
                let is_next = self.window.get(next).is_some_and(|item| item.position == mark.position);
                let at = if is_next { next } else { self.count_before(mark.position) };
                if at >= next && self.window.get(at).is_some_and(|item| item.mark() == *mark) {
                    indexes.push(at);
                    next = at + 1;
                }
            }
            while self.handed <= mark.position
                && let Some(item) = self.backlog.pop()
            {
                self.handed = item.position + 1;
                if item.mark() != *mark {
                    self.insert(item);
                }
            }
        }
        self.remove_from_window(&indexes);
    }

    /// Keeps messages that stay unacknowledged from stopping the others at the horizon. They move ahead by whole rounds of packet
    /// identifiers, and the backlog skips theirs. The client has acknowledged the message at `acknowledged`, so it has got earlier ones.
    /// Returns true if any has moved.
    #[inline]
    pub fn renumber_before(&mut self, acknowledged: u64) -> bool {
        let Some(first) =
            self.window.front().map(|first| first.position).filter(|first| *first < acknowledged)
        else {
            return false;
        };
        let (count, rounds) = match self.count_before(acknowledged) == self.window.len() {
            true if self.upcoming() >= first + HORIZON => {
                (self.window.len(), (self.upcoming() - first) / HORIZON)
            }
            _ if acknowledged == u64::MAX => return false,
            _ => (self.count_before(acknowledged.saturating_sub(HORIZON / 2)), 1),
        };
        let moves = count > 0 && self.window.range(..count).all(|item| item.qos() > 0);
        if moves {
            // Only its place in the window would show that a message of QoS 2 must not return to its group.
            let group = |item: &Item| if item.qos() == 2 { (0, 0) } else { (item.group, item.affinity) };
            for item in self.window.range_mut(..count) {
                (item.position, (item.group, item.affinity)) =
                    (item.position + rounds * HORIZON, group(item));
            }
            self.window_grouped = self.window.iter().filter(|item| item.group != 0).count() as u32;
            self.window.rotate_left(count);
            self.handed = self.window.back().map_or(0, |last| last.position + 1).max(self.handed);
            let skipped = self.handed.saturating_sub(self.upcoming());
            self.backlog.shift(skipped);
            self.next += skipped;
        }
        moves
    }

    /// The position of the next message for the window.
    fn upcoming(&self) -> u64 {
        self.backlog.front().map_or(self.next, |first| first.position)
    }

    /// No message from this position on has been sent.
    pub fn take_back(&mut self, sent: u64) {
        self.handed = self.handed.min(sent);
        if self.window.back().is_some_and(|last| last.position >= sent) {
            let first = self.count_before(sent);
            let unsent: Backlog = self.window.drain(first..).collect();
            self.window_bytes -= unsent.bytes;
            self.window_grouped -= unsent.grouped;
            self.backlog.prepend(unsent);
        }
    }
}

impl Contents {
    pub fn len(&self) -> u64 {
        self.window.len() as u64 + self.backlog.len
    }

    pub fn bytes(&self) -> u64 {
        self.window_bytes + self.backlog.bytes
    }

    /// The items behind the first `skipped` ones.
    pub fn iter(&self, skipped: usize) -> impl Iterator<Item = Item> {
        let later = self.backlog.iter(skipped.saturating_sub(self.window.len()));
        self.window.iter().skip(skipped).copied().chain(later)
    }

    pub fn since(&self, position: u64) -> impl Iterator<Item = Item> {
        self.window.range(self.count_before(position)..).copied().chain(self.backlog.since(position))
    }

    /// The number of messages from shared groups.
    pub fn grouped(&self) -> u64 {
        u64::from(self.backlog.grouped) + u64::from(self.window_grouped)
    }

    /// The flow of a connection with the current rules. A limit in messages is applied by its mailbox, so that has to get them.
    pub fn windowed(&self, time: u64) -> Flow {
        let ahead = if self.limits.count > 0 && !self.limits.refuses {
            AHEAD
        } else {
            self.pace.recent(time).clamp(AHEAD / 32, AHEAD)
        };
        Flow::Windowed(ahead)
    }

    #[inline]
    fn admits(&self, position: u64, flow: Flow) -> bool {
        let Some(first) = self.window.front() else { return flow != Flow::Stopped };
        let in_flight = usize::from(self.limits.in_flight.wrapping_sub(1)) + 1;
        let has_capacity = match flow {
            Flow::Stopped => false,
            Flow::Unlimited => true,
            Flow::Windowed(_) if self.window.len() < in_flight => self.window_bytes < IN_FLIGHT_BYTES,
            Flow::Windowed(ahead) => self.window.len() < in_flight + ahead && self.window_bytes < AHEAD_BYTES,
        };
        has_capacity && position < first.position + HORIZON
    }

    fn insert(&mut self, item: Item) {
        self.window_bytes += item.bytes();
        self.window_grouped += u32::from(item.group != 0);
        if self.window.back().is_none_or(|last| last.position <= item.position) {
            return self.window.push_back(item);
        }
        self.window.insert(self.window.partition_point(|other| other.position <= item.position), item);
    }

    /// Removes the items at ascending indexes. The longest stretch without one stays in its place, as a slow lane leaves thousands there.
    fn remove_from_window(&mut self, indexes: &[usize]) {
        for at in indexes {
            self.window_bytes -= self.window[*at].bytes();
            self.window_grouped -= u32::from(self.window[*at].group != 0);
        }
        let len = self.window.len();
        let stretch = |n: usize| {
            n.checked_sub(1).map_or(0, |before| indexes[before] + 1)..indexes.get(n).copied().unwrap_or(len)
        };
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

    /// Drops the oldest messages of a backlog that is above its limits, to free capacity for so many new ones and their bytes. Messages
    /// that were inherited or imported may exceed the limits. Returns the number of dropped ones.
    pub fn free_capacity(&mut self, count: u64, bytes: u64, mut dropped: impl FnMut(Item)) -> u64 {
        let Contents { backlog, limits, .. } = self;
        let most = |limit: u64, now: u64, new| {
            if limit == 0 { u64::MAX } else { limit.max(now.saturating_sub(new)) }
        };
        let (before, count_max, bytes_max) =
            (backlog.len, most(limits.count, backlog.len, count), most(limits.bytes, backlog.bytes, bytes));
        while !limits.refuses && backlog.len > 1 && (backlog.len > count_max || backlog.bytes > bytes_max) {
            backlog.pop().into_iter().for_each(&mut dropped);
        }
        before - backlog.len
    }

    /// Drops the oldest messages of QoS 0 above their limit, or above their `earlier` number if that was higher.
    #[inline]
    pub fn limit_qos0(&mut self, earlier: u32, dropped: impl FnMut(Item)) -> u64 {
        let (before, most) = (self.backlog.len, self.limits.qos0.max(earlier));
        if self.limits.qos0 > 0 && self.backlog.qos0 > most {
            self.backlog.drop_qos0(most, self.limits.qos0 / 8, dropped);
        }
        before - self.backlog.len
    }

    /// See [`super::request::Extension::Shorten`]. The newest message stays. Returns the number of dropped ones.
    pub fn shorten(&mut self, most: Amount, mut dropped: impl FnMut(Item)) -> u64 {
        let Contents { backlog, limits, .. } = self;
        let before = backlog.len;
        backlog.drop_qos0(0, 0, &mut dropped);
        let least = backlog.len.saturating_sub(SHORTENED_MAX).max(1);
        let is_above = |backlog: &Backlog| match most {
            Amount::Messages(most) => backlog.len > most,
            Amount::Bytes(most) => backlog.bytes > most,
        };
        while !limits.refuses && backlog.len > least && is_above(backlog) {
            backlog.pop().into_iter().for_each(&mut dropped);
        }
        before - backlog.len
    }

    pub fn retain(&mut self, mut stays: impl FnMut(&mut Item) -> bool) {
        self.retain_in_window(&mut stays);
        self.backlog.retain(stays);
    }

    /// Removes the messages of QoS 0 that a connection has got, up to a position.
    pub fn remove_qos0(&mut self, end: u64) {
        self.retain_in_window(|item| item.qos() > 0 || item.position >= end);
    }

    fn retain_in_window(&mut self, stays: impl FnMut(&mut Item) -> bool) {
        self.window.retain_mut(stays);
        self.window_bytes = self.window.iter().map(Item::bytes).sum();
        self.window_grouped = self.window.iter().filter(|item| item.group != 0).count() as u32;
    }

    /// Returns its position.
    pub fn remove(&mut self, id: u16) -> Option<u64> {
        let at = self.find(id)?;
        self.window_bytes -= self.window[at].bytes();
        self.window_grouped -= u32::from(self.window[at].group != 0);
        let item = if at == 0 { self.window.pop_front() } else { self.window.remove(at) };
        if self.window.is_empty() && self.backlog.len == 0 && self.window.capacity() > AHEAD / 8 {
            self.window = VecDeque::new();
        }
        item.map(|item| item.position)
    }

    /// The client has received a QoS 2 message: only its PUBREL is repeated from now on.
    pub fn release(&mut self, id: u16) {
        if let Some(item) = self.find(id).map(|at| &mut self.window[at]).filter(|item| item.qos() == 2) {
            self.window_bytes -= item.bytes();
            item.stored = None;
        }
    }

    fn count_before(&self, position: u64) -> usize {
        self.window.partition_point(|item| item.position < position)
    }

    fn find(&self, id: u16) -> Option<usize> {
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
    use crate::replicated::item::Stored;

    fn push(queue: &mut Queue, count: u64, options: u32, len: u32) {
        let stored = Some(Stored {
            blob: Blob { len, ..Blob::default() },
            created: 0,
            expiry: None,
            retained: None,
            qos: 2,
        });
        (0..count).for_each(|_| _ = queue.push(Item { stored, options, ..Item::default() }, Flow::Stopped));
    }

    fn handed(queue: &mut Queue, flow: Flow) -> Vec<u16> {
        std::iter::from_fn(|| queue.hand_next(flow)).map(|item| packet_id(item.position)).collect()
    }

    #[test]
    fn a_packet_identifier_is_not_used_again_before_its_message_is_taken() {
        for flow in [Flow::Unlimited, Flow::Windowed(0)] {
            let mut queue = Queue::default();
            push(&mut queue, 65_538, 1, 9);
            assert!(handed(&mut queue, flow).into_iter().eq(1..=65_535));
            queue.remove(2);
            assert_eq!(handed(&mut queue, flow), []);
            queue.remove(1);
            assert_eq!(handed(&mut queue, flow), [1, 2]);
            queue.remove(2);
            assert!(queue.iter(0).all(|item| item.position != 65_536));
        }
    }

    #[test]
    fn a_message_that_stays_in_flight_keeps_its_identifier_and_stops_nothing() {
        for dropped in [0, 65_534, 200_000] {
            let (mut queue, flow, mut taken) = (Queue::default(), Flow::Windowed(0), 0);
            queue.limits.in_flight = 4;
            push(&mut queue, 4, 1, 9);
            let mut in_flight = VecDeque::from(handed(&mut queue, flow));
            assert_eq!(in_flight.pop_front(), Some(1));
            queue.next += dropped;
            push(&mut queue, 140_000, 1, 9);
            while let Some(id) = in_flight.pop_front() {
                assert_ne!(id, 1);
                let position = queue.remove(id).expect("it is in flight");
                queue.renumber_before(position);
                in_flight.extend(handed(&mut queue, flow));
                taken += 1;
            }
            assert_eq!((taken, queue.len()), (140_003, 1));
            assert!(queue.remove(1).is_some());
        }
    }

    #[test]
    fn a_window_is_limited_in_messages_and_in_bytes() {
        for (len, expected) in [(100, 1_056), (16 << 10, 64), (512 << 10, 32), (8 << 20, 4)] {
            let mut queue = Queue::default();
            queue.limits.in_flight = 32;
            push(&mut queue, 5_000, 1, len);
            assert_eq!(handed(&mut queue, Flow::Windowed(AHEAD)).len(), expected);
        }
    }

    #[test]
    fn the_limits_spare_messages_that_may_have_been_sent() {
        for (count, bytes) in [(2, 0), (0, 29)] {
            let mut queue = Queue::default();
            (queue.limits.count, queue.limits.bytes) = (count, bytes);
            push(&mut queue, 2, 2, 10);
            push(&mut queue, 1, 0, 10);
            assert_eq!(handed(&mut queue, Flow::Unlimited), [1, 2, 3]);
            push(&mut queue, 5, 1, 10);
            assert_eq!([queue.free_capacity(1, 10, drop), queue.free_capacity(4, 40, drop)], [1, 2]);
            assert!(queue.iter(0).map(|item| item.position).eq([0, 1, 6, 7]));
        }
    }

    #[test]
    fn records_leave_by_their_marks_in_any_order() {
        let (mut rng, mut queue) = (crate::groups::Rng::new(1), Queue::default());
        for _ in 0..300 {
            push(&mut queue, rng.below(60), 1, 1 + rng.below(9) as u32);
            let (mut rest, odds): (Vec<_>, _) = (queue.iter(0).collect(), 1 + rng.below(20));
            let mut marks: Vec<_> =
                rest.extract_if(.., |_| rng.below(odds) == 0).map(|it| it.mark()).collect();
            // A repeated mark, and one of another history.
            let stored = rest
                .first()
                .and_then(|it| it.stored)
                .map(|it| Stored { blob: Blob { sum: 1, ..it.blob }, ..it });
            marks.extend(
                marks
                    .first()
                    .copied()
                    .into_iter()
                    .chain(rest.first().map(|it| Item { stored, ..*it }.mark())),
            );
            marks.sort_unstable();
            queue.remove_marked(&marks);
            assert!(queue.iter(0).eq(rest.iter().copied()));
            assert_eq!(queue.bytes(), rest.iter().map(Item::bytes).sum());
        }
    }

    #[test]
    fn adopted_messages_keep_their_packet_identifiers() {
        let mut queue = Queue { next: 7, ..Queue::default() };
        [65_534, 2, 1].into_iter().for_each(|id| queue.push_sent(id, Item { options: 2, ..Item::default() }));
        push(&mut queue, 1, 1, 9);
        assert!(queue.iter(0).map(|item| packet_id(item.position)).eq([65_534, 1, 2, 3]));
        assert_eq!(handed(&mut queue, Flow::Windowed(AHEAD)), [3]);
    }
}
