//! Holds records back until earlier records of their key in other buffers are finished (decisions/rules.md#order-of-events). The driver detects that.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use mqtt::Now;

use crate::record::{Outcome, Record, Time};

/// A record that waits this long for another buffer indicates a fault. Earlier answers of the receiver are ignored, because
/// an outage may have begun after them.
const LATE_MS: u64 = 5_000;
/// Time that a record still waits for other buffers without progress once the receiver is known to work. It is twice their
/// longest back-off.
const TURN_MS: u64 = 10_000;
/// Maximum wait for other buffers while they work off a backlog, and the maximum pause between two test sends.
const TURN_MS_MAX: u64 = 60_000;
/// Time without an answer after which a copy of a held record is sent to test the receiver.
const TRIAL_MS: u64 = 20_000;
/// Ordering is relaxed for a key if more than this many of its records stay held back after `BACKLOG_TURNS` consecutive
/// releases.
const BACKLOG_MAX: usize = 100;
const BACKLOG_TURNS: u32 = 4;
/// When ordering is relaxed for a key, this many of its newest records stay held back, so that the receiver ends with the
/// latest state.
const BACKLOG_KEPT: usize = 10;
/// Memory of a record in the indexes, whose nodes may be half empty.
const PLACE_BYTES: u64 = 160;

/// Returns a record's ordering timestamp, in microseconds since 1970. A record without one waits for no other buffer.
pub type StampReader = fn(&Record) -> Option<u64>;

/// The position of a record in the ordering: its key, timestamp and sequence number.
type OrderPosition = (u64, u64, u64);

#[derive(Default)]
pub struct CrossBufferOrder {
    /// Reads the timestamp of a record; `None` if the pipeline does not order its records with other buffers.
    pub stamp_of: Option<StampReader>,
    /// True if some record waits for another buffer that has not read all its records yet.
    pub is_beyond_horizon: bool,
    /// True if another buffer with unread records is stuck, so records wait only for the keys already read from it. The
    /// caller clears this flag when all records have been read.
    pub ignores_horizons: bool,
    /// All records that have a timestamp and no final outcome yet.
    unfinished: BTreeSet<OrderPosition>,
    /// The records that are held back. A record without a timestamp gets that of the preceding record of its key.
    held: BTreeMap<OrderPosition, (u64, Record)>,
    by_age: BTreeMap<u64, OrderPosition>,
    /// For each key, the highest timestamp up to which its records may be released.
    granted: BTreeMap<u64, u64>,
    /// For each key, the number of consecutive releases after which more than `BACKLOG_MAX` of its records stayed held back.
    lagging: BTreeMap<u64, u32>,
    horizon: u64,
    wait: Option<OldestRecordWait>,
    /// Records up to this number are released without waiting for other buffers.
    overdue: Option<u64>,
    overdue_count: u64,
}

/// The state of the oldest held record's wait for other buffers.
struct OldestRecordWait {
    oldest: u64,
    since: Now,
    answers: u64,
    trial_at: Now,
    /// True if the receiver has accepted the copy of the record that was sent as a test.
    is_delivered: bool,
    working: Option<HealthyPeriod>,
}

/// The time span since the receiver was last confirmed to work, during which a record waits for other buffers.
struct HealthyPeriod {
    since: Now,
    /// The time of the last sign that the other buffers make progress, or else the start of this period.
    progress: Now,
    /// The number of the newest record that was held at the start of this period.
    newest: u64,
}

/// The state of the rest of the pipeline.
#[derive(Clone, Copy)]
pub(crate) struct PipelineActivity {
    /// Number of records that the receiver has accepted or rejected. Only its changes matter.
    pub answers: u64,
    pub is_down: bool,
    /// Records of this age are released without waiting for other buffers, as they would expire otherwise.
    pub age_max: Option<u64>,
}

/// The records that are no longer held.
#[derive(Default)]
pub(crate) struct ReleasedRecords {
    pub to_send: Vec<(u64, Record)>,
    /// A record that stops waiting, but is not sent again, because its copy was already delivered as a test.
    pub delivered: Option<(u64, Record)>,
}

impl CrossBufferOrder {
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// The keys from `key` on that have held records, each with the highest timestamp of those records.
    pub fn held_keys(&self, key: u64) -> impl Iterator<Item = (u64, u64)> {
        let at_or_after = |key: u64| {
            let (&(key, ..), _) = self.held.range((key, 0, 0)..).next()?;
            Some((key, self.last_held_stamp(key)?))
        };
        std::iter::successors(at_or_after(key), move |(key, _)| at_or_after(key.checked_add(1)?))
    }

    /// The lowest timestamp among the unfinished records of a key.
    pub fn first_unfinished_stamp(&self, key: u64) -> Option<u64> {
        self.unfinished.range(position_range(key)).next().map(|place| place.1)
    }

    /// Returns the timestamp of the newest record that the pipeline has received. Later records are newer, unless they are
    /// backdated.
    pub fn newest_stamp(&self) -> u64 {
        self.horizon
    }

    /// Lets the next `run_due_work` release a key's records up to `stamp`. Returns whether this affects any further record.
    pub fn allow_release_until(&mut self, key: u64, stamp: u64) -> bool {
        self.held.range(position_range(key)).next().is_some_and(|(place, _)| place.1 <= stamp)
            && self.granted.insert(key, stamp) != Some(stamp)
    }

    /// Makes the next `run_due_work` release all records that are held back.
    pub fn stop_waiting(&mut self) {
        self.overdue = Some(u64::MAX);
    }

    /// Returns and resets the number of records that were released without waiting for other buffers.
    pub fn take_overdue_count(&mut self) -> u64 {
        take(&mut self.overdue_count)
    }

    fn last_held_stamp(&self, key: u64) -> Option<u64> {
        self.held.range(position_range(key)).next_back().map(|(place, _)| place.1)
    }

    /// Holds a new record, or returns it if it need not wait.
    #[inline]
    pub(crate) fn hold_or_pass(&mut self, number: u64, record: Record) -> Option<Record> {
        if self.stamp_of.is_none() && self.held.is_empty() {
            return Some(record);
        }
        let stamp = self.stamp_of.and_then(|of| of(&record));
        self.horizon = self.horizon.max(stamp.unwrap_or(record.created.0.saturating_mul(1_000)));
        self.unfinished.extend(stamp.map(|stamp| (record.key, stamp, number)));
        let Some(stamp) = stamp.or_else(|| self.last_held_stamp(record.key)) else { return Some(record) };
        self.by_age.insert(number, (record.key, stamp, number));
        self.held.insert((record.key, stamp, number), (number, record));
        None
    }

    /// Forgets a record that has left the pipeline.
    #[inline]
    pub(crate) fn finish(&mut self, number: u64, record: &Record) {
        if !self.unfinished.is_empty()
            && let Some(stamp) = self.stamp_of.and_then(|of| of(record))
        {
            self.unfinished.remove(&(record.key, stamp, number));
        }
    }

    /// Resets the state because the records will be read again, perhaps with other numbers.
    pub(crate) fn rewind(&mut self) {
        (self.horizon, self.wait, self.overdue) = (0, None, None);
        self.granted.clear();
        self.lagging.clear();
    }

    pub(crate) fn oldest(&self) -> Option<&(u64, Record)> {
        self.held.get(self.by_age.first_key_value()?.1)
    }

    pub(crate) fn pop_oldest(&mut self) -> Option<(u64, Record)> {
        self.held.remove(&self.by_age.pop_first()?.1)
    }

    pub(crate) fn held_count(&self) -> u64 {
        self.held.len() as u64
    }

    /// Memory overhead of the indexes, without the records.
    pub(crate) fn bytes(&self) -> u64 {
        self.unfinished.len() as u64 * PLACE_BYTES
    }

    /// Takes the held records that may be sent now.
    pub(crate) fn release(&mut self, traffic: PipelineActivity, time: Time) -> ReleasedRecords {
        let mut released = ReleasedRecords::default();
        let to_send = &mut released.to_send;
        if self.stamp_of.is_none() {
            self.unfinished.clear();
            to_send.extend(std::iter::from_fn(|| self.pop_oldest()));
        }
        for (key, stamp) in take(&mut self.granted) {
            let before = to_send.len();
            self.release_key(key, stamp, to_send);
            if to_send.len() > before {
                self.shed_backlog(key, to_send);
            }
        }
        self.lagging.retain(|key, _| self.held.range(position_range(*key)).next().is_some());
        let has_progress = to_send.iter().any(|(_, record)| time.age(record) >= LATE_MS);
        self.check_for_stuck_buffer(traffic, has_progress, time.now);
        let last = self.overdue.take();
        let is_overdue = |(number, record): &(u64, Record)| {
            Some(*number) <= last || traffic.age_max.is_some_and(|max| time.age(record) >= max)
        };
        while self.oldest().is_some_and(is_overdue) {
            if self.wait.take().is_some_and(|wait| wait.is_delivered) {
                released.delivered = self.pop_oldest();
            } else {
                to_send.extend(self.pop_oldest());
                self.overdue_count += 1;
            }
        }
        released
    }

    /// Releases the older records of a key whose records arrive faster than they can be ordered. They would fill the read
    /// windows and block other keys.
    fn shed_backlog(&mut self, key: u64, released: &mut Vec<(u64, Record)>) {
        let turns = self.lagging.remove(&key).unwrap_or(0) + 1;
        if self.held.range(position_range(key)).nth(BACKLOG_MAX).is_none() {
            return;
        }
        self.lagging.insert(key, turns);
        if turns >= BACKLOG_TURNS {
            let older = self.held.range(position_range(key)).rev().skip(BACKLOG_KEPT);
            for place in Vec::from_iter(older.map(|(place, _)| *place)) {
                self.by_age.remove(&place.2);
                released.extend(self.held.remove(&place));
                self.overdue_count += 1;
            }
        }
    }

    /// Releases a key's records up to `stamp`. Queues send in sequence number order, but records from two nodes may be
    /// numbered out of timestamp order. A record with a lower number and a later timestamp stays held back until the earlier
    /// record is finished.
    fn release_key(&mut self, key: u64, stamp: u64, released: &mut Vec<(u64, Record)>) {
        let mut from = (key, 0, 0);
        let mut highest = 0;
        while let Some((&place, _)) = self.held.range((key, 0, 0)..=(key, stamp, u64::MAX)).next() {
            highest = self.unfinished.range(from..place).map(|earlier| earlier.2).fold(highest, u64::max);
            if highest > place.2 {
                return;
            }
            from = place;
            self.by_age.remove(&place.2);
            released.extend(self.held.remove(&place));
        }
    }

    /// Stops waiting for another buffer that makes no progress although the receiver works. Only an answer to this pipeline
    /// counts as proof that the receiver works.
    fn check_for_stuck_buffer(&mut self, traffic: PipelineActivity, has_progress: bool, now: Now) {
        let Some(&(oldest, _)) = self.oldest() else { return self.wait = None };
        self.wait.take_if(|wait| wait.oldest != oldest);
        let (answers, trial_at) = (traffic.answers, now.plus(TRIAL_MS));
        let new = OldestRecordWait { oldest, since: now, answers, trial_at, is_delivered: false, working: None };
        let wait = self.wait.get_or_insert(new);
        if std::mem::replace(&mut wait.answers, answers) != answers && now.since(wait.since) >= LATE_MS {
            self.record_answer(now);
        }
        let Some(wait) = &mut self.wait else { return };
        wait.working.take_if(|_| traffic.is_down);
        let Some(working) = &mut wait.working else { return };
        if has_progress {
            working.progress = now;
        }
        let is_stuck = now.since(working.progress) >= TURN_MS;
        if is_stuck || now.since(working.since) >= TURN_MS_MAX {
            self.overdue = self.overdue.max(Some(working.newest));
            self.ignores_horizons |= is_stuck && self.is_beyond_horizon;
        }
    }

    fn record_answer(&mut self, now: Now) {
        if let (Some(wait), Some((&newest, _))) = (&mut self.wait, self.by_age.last_key_value()) {
            wait.working.get_or_insert(HealthyPeriod { since: now, progress: now, newest });
        }
    }

    /// Returns a copy of the oldest held record if it is time to test the receiver. The record stays held, to be sent in
    /// order.
    pub(crate) fn take_test_copy(&mut self, now: Now) -> Option<(u64, Record)> {
        let wait = self.wait.as_mut().filter(|wait| wait.working.is_none() && now >= wait.trial_at)?;
        wait.trial_at = now.plus(now.since(wait.since).min(TURN_MS_MAX));
        self.oldest().cloned()
    }

    /// Records the outcome of a test send, and returns whether the receiver has answered.
    pub(crate) fn record_test_outcome(&mut self, number: u64, outcome: &Outcome, now: Now) -> bool {
        let is_delivered = *outcome == Outcome::Delivered;
        let is_answer = is_delivered || matches!(outcome, Outcome::Rejected(_) | Outcome::BatchRejected(_));
        // If earlier records of its key are unfinished in this pipeline, the record must be sent again after them.
        let is_first = |place: &OrderPosition| self.unfinished.range((place.0, 0, 0)..*place).next().is_none();
        let is_final = is_delivered && self.by_age.get(&number).is_some_and(is_first);
        self.overdue_count += u64::from(is_delivered);
        if let Some(wait) = self.wait.as_mut().filter(|wait| is_answer && wait.oldest == number) {
            wait.is_delivered |= is_final;
            self.record_answer(now);
        }
        is_answer
    }
}

fn position_range(key: u64) -> std::ops::RangeInclusive<OrderPosition> {
    (key, 0, 0)..=(key, u64::MAX, u64::MAX)
}
