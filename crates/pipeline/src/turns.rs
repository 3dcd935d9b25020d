//! The records that wait for earlier ones of their key in other buffers (ADR 0065). The driver finds out when their turn has come.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use mqtt::Now;

use crate::record::{Outcome, Record, Time};

/// A wait of this length is a sign of a fault. An earlier answer of the receiver may be from before an outage.
const LATE_MS: u64 = 5_000;
/// Time that the other buffers have once the receiver is known to work. It is twice their longest back-off.
const TURN_MS: u64 = 10_000;
/// The same time while they work off a backlog, and the longest pause between two trials.
const TURN_MS_MAX: u64 = 60_000;
/// Time without an answer after which a copy of a held record tries the receiver.
const TRIAL_MS: u64 = 20_000;
/// A key whose turns leave more than so many records behind, several times in a row, is faster than turns can be.
const BACKLOG_MAX: usize = 100;
const BACKLOG_TURNS: u32 = 4;
/// The newest records of such a key still wait, so that the receiver ends with the right state.
const BACKLOG_KEPT: usize = 10;
/// Memory of a record in the indexes, whose nodes may be half empty.
const PLACE_BYTES: u64 = 160;

/// Reads the place of a record in the order of its key, in microseconds since 1970. A record without one waits for no other buffer.
pub type StampOf = fn(&Record) -> Option<u64>;

/// Key, stamp and number.
type Place = (u64, u64, u64);

#[derive(Default)]
pub struct Turns {
    /// `None` if the pipeline does not take turns.
    pub stamp_of: Option<StampOf>,
    /// Some record waits for a buffer that has not read all its records.
    pub is_beyond_horizon: bool,
    /// Such a buffer is stuck, so only its known keys count. The driver clears it when all buffers have read all their records.
    pub ignores_horizons: bool,
    /// All records with a stamp and without a final outcome.
    unfinished: BTreeSet<Place>,
    /// A record without a stamp has that of the record that it follows.
    held: BTreeMap<Place, (u64, Record)>,
    by_age: BTreeMap<u64, Place>,
    /// By key: the highest stamp that may go.
    granted: BTreeMap<u64, u64>,
    /// By key: the turns in a row that have left a long backlog.
    lagging: BTreeMap<u64, u32>,
    horizon: u64,
    wait: Option<Wait>,
    /// Records up to this number go without their turn.
    overdue: Option<u64>,
    overdue_count: u64,
}

/// The wait of the oldest held record.
struct Wait {
    oldest: u64,
    since: Now,
    answers: u64,
    trial_at: Now,
    /// The receiver has taken the record as a trial.
    is_delivered: bool,
    working: Option<Working>,
}

/// The time since an answer has shown that the receiver works.
struct Working {
    since: Now,
    /// The last sign that the other buffers advance, or the beginning.
    progress: Now,
    /// The newest record that was held at the beginning.
    newest: u64,
}

/// The state of the rest of the pipeline.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    /// Changes with each record that the receiver takes or rejects.
    pub answers: u64,
    pub is_down: bool,
    /// Records of this age go without their turn, as they would expire otherwise.
    pub age_max: Option<u64>,
}

/// The records that are no longer held.
#[derive(Default)]
pub(crate) struct Released {
    pub to_send: Vec<(u64, Record)>,
    /// It has gone as a trial, and has now given up its turn.
    pub delivered: Option<(u64, Record)>,
}

impl Turns {
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// The keys with held records from `key` on, each with its highest stamp.
    pub fn held_keys(&self, key: u64) -> impl Iterator<Item = (u64, u64)> {
        let at_or_after = |key: u64| {
            let (&(key, ..), _) = self.held.range((key, 0, 0)..).next()?;
            Some((key, self.last_held(key)?))
        };
        std::iter::successors(at_or_after(key), move |(key, _)| at_or_after(key.checked_add(1)?))
    }

    /// The lowest stamp of the unfinished records of a key.
    pub fn first(&self, key: u64) -> Option<u64> {
        self.unfinished.range(places(key)).next().map(|place| place.1)
    }

    /// The time of the newest record that it has got. Only a backdated record that comes later is older.
    pub fn horizon(&self) -> u64 {
        self.horizon
    }

    /// Lets the records of a key go, up to a stamp, with the next advance. Returns whether that is news for any.
    pub fn grant(&mut self, key: u64, stamp: u64) -> bool {
        self.held.range(places(key)).next().is_some_and(|(place, _)| place.1 <= stamp)
            && self.granted.insert(key, stamp) != Some(stamp)
    }

    /// Lets all held records go with the next advance.
    pub fn give_up(&mut self) {
        self.overdue = Some(u64::MAX);
    }

    /// The number of records that have gone without their turn, since the last call.
    pub fn take_overdue(&mut self) -> u64 {
        take(&mut self.overdue_count)
    }

    fn last_held(&self, key: u64) -> Option<u64> {
        self.held.range(places(key)).next_back().map(|(place, _)| place.1)
    }

    /// Holds a new record, or returns it if it need not wait.
    #[inline]
    pub(crate) fn admit(&mut self, number: u64, record: Record) -> Option<Record> {
        if self.stamp_of.is_none() && self.held.is_empty() {
            return Some(record);
        }
        let stamp = self.stamp_of.and_then(|of| of(&record));
        self.horizon = self.horizon.max(stamp.unwrap_or(record.created.0.saturating_mul(1_000)));
        self.unfinished.extend(stamp.map(|stamp| (record.key, stamp, number)));
        let Some(stamp) = stamp.or_else(|| self.last_held(record.key)) else { return Some(record) };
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

    /// The records come again, perhaps with other numbers.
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

    /// Memory besides that of the records.
    pub(crate) fn bytes(&self) -> u64 {
        self.unfinished.len() as u64 * PLACE_BYTES
    }

    /// Takes the records that may go.
    pub(crate) fn release(&mut self, traffic: Traffic, time: Time) -> Released {
        let mut released = Released::default();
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
        self.lagging.retain(|key, _| self.held.range(places(*key)).next().is_some());
        let has_progress = to_send.iter().any(|(_, record)| time.age(record) >= LATE_MS);
        self.watch(traffic, has_progress, time.now);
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

    /// Lets the older records of a key go if its turns do not keep up with it. They would fill the windows, and stop all other keys.
    fn shed_backlog(&mut self, key: u64, released: &mut Vec<(u64, Record)>) {
        let turns = self.lagging.remove(&key).unwrap_or(0) + 1;
        if self.held.range(places(key)).nth(BACKLOG_MAX).is_none() {
            return;
        }
        self.lagging.insert(key, turns);
        if turns >= BACKLOG_TURNS {
            let older = self.held.range(places(key)).rev().skip(BACKLOG_KEPT);
            for place in Vec::from_iter(older.map(|(place, _)| *place)) {
                self.by_age.remove(&place.2);
                released.extend(self.held.remove(&place));
                self.overdue_count += 1;
            }
        }
    }

    /// A stream sends by number. The Raft log may have the records of two nodes against their stamps, so the one with the lower number
    /// stays until the other one has finished.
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

    /// Ends the wait for a buffer that is stuck while the receiver works. Only an answer to this pipeline tells that from an outage.
    fn watch(&mut self, traffic: Traffic, has_progress: bool, now: Now) {
        let Some(&(oldest, _)) = self.oldest() else { return self.wait = None };
        self.wait.take_if(|wait| wait.oldest != oldest);
        let (answers, trial_at) = (traffic.answers, now.plus(TRIAL_MS));
        let new = Wait { oldest, since: now, answers, trial_at, is_delivered: false, working: None };
        let wait = self.wait.get_or_insert(new);
        if std::mem::replace(&mut wait.answers, answers) != answers && now.since(wait.since) >= LATE_MS {
            self.note_answer(now);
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

    fn note_answer(&mut self, now: Now) {
        if let (Some(wait), Some((&newest, _))) = (&mut self.wait, self.by_age.last_key_value()) {
            wait.working.get_or_insert(Working { since: now, progress: now, newest });
        }
    }

    /// A copy of the oldest held record, if it is time to try the receiver. The record stays, so it can still follow in its turn.
    pub(crate) fn take_trial(&mut self, now: Now) -> Option<(u64, Record)> {
        let wait = self.wait.as_mut().filter(|wait| wait.working.is_none() && now >= wait.trial_at)?;
        wait.trial_at = now.plus(now.since(wait.since).min(TURN_MS_MAX));
        self.oldest().cloned()
    }

    /// Takes the outcome of a trial, and returns whether the receiver has answered.
    pub(crate) fn end_trial(&mut self, number: u64, outcome: &Outcome, now: Now) -> bool {
        let is_delivered = *outcome == Outcome::Delivered;
        let is_answer = is_delivered || matches!(outcome, Outcome::Rejected(_) | Outcome::BatchRejected(_));
        // The record has to go again behind the earlier ones of its key in this pipeline.
        let is_first = |place: &Place| self.unfinished.range((place.0, 0, 0)..*place).next().is_none();
        let is_final = is_delivered && self.by_age.get(&number).is_some_and(is_first);
        self.overdue_count += u64::from(is_delivered);
        if let Some(wait) = self.wait.as_mut().filter(|wait| is_answer && wait.oldest == number) {
            wait.is_delivered |= is_final;
            self.note_answer(now);
        }
        is_answer
    }
}

fn places(key: u64) -> std::ops::RangeInclusive<Place> {
    (key, 0, 0)..=(key, u64::MAX, u64::MAX)
}
