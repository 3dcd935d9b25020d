//! The records that wait for earlier ones of their key in other buffers (ADR 0065). The driver finds out when their turn has come.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use mqtt::Now;

use crate::record::Record;

/// Time after which records give up their turn, while the receiver takes others.
pub const TURN_MS_MAX: u64 = 60_000;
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
    /// All records with a stamp and without a final outcome.
    unfinished: BTreeSet<Place>,
    /// A record without a stamp has that of the record that it follows.
    held: BTreeMap<Place, (u64, Record)>,
    by_age: BTreeMap<u64, Place>,
    /// By key: the highest stamp that may go.
    granted: BTreeMap<u64, u64>,
    horizon: u64,
    wait: Option<Wait>,
    /// Records up to this number go without their turn.
    overdue: Option<u64>,
    overdue_count: u64,
}

/// The wait of the oldest held record.
struct Wait {
    oldest: u64,
    answers: u64,
    working: Option<Working>,
    blocked_since: Option<Now>,
}

/// A time in which the receiver has answered other records, without a long pause.
struct Working {
    since: Now,
    last: Now,
    /// The newest record that was held at its beginning.
    newest: u64,
}

/// The state of the rest of the pipeline.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    /// Changes with each record that the receiver takes or rejects.
    pub answers: u64,
    pub is_idle: bool,
    pub is_failing: bool,
    /// Its window takes no further records.
    pub is_full: bool,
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
    pub(crate) fn release(&mut self, traffic: Traffic, now: Now) -> Vec<(u64, Record)> {
        let mut released = Vec::new();
        if self.stamp_of.is_none() {
            self.unfinished.clear();
            released.extend(std::iter::from_fn(|| self.pop_oldest()));
        }
        for (key, stamp) in take(&mut self.granted) {
            self.release_key(key, stamp, &mut released);
        }
        self.watch(Traffic { is_idle: traffic.is_idle && released.is_empty(), ..traffic }, now);
        if let Some(last) = self.overdue.take() {
            while self.oldest().is_some_and(|(number, _)| *number <= last) {
                released.extend(self.pop_oldest());
                self.overdue_count += 1;
            }
        }
        released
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

    /// Ends the wait for a buffer that is stuck while the receiver works. Only answers to other records tell that from an outage.
    fn watch(&mut self, traffic: Traffic, now: Now) {
        let mut numbers = self.by_age.keys().copied();
        let (first, newest) = (numbers.next(), self.by_age.last_key_value().map(|(number, _)| *number));
        let (Some(oldest), Some(newest)) = (first, newest) else { return self.wait = None };
        self.wait.take_if(|wait| wait.oldest != oldest || traffic.is_failing);
        let answers = traffic.answers;
        let wait = self.wait.get_or_insert(Wait { oldest, answers, working: None, blocked_since: None });
        if std::mem::replace(&mut wait.answers, answers) != answers {
            wait.working.take_if(|working| now.since(working.last) > TURN_MS_MAX / 2);
            let working = wait.working.get_or_insert(Working { since: now, last: now, newest });
            working.last = now;
            if now.since(working.since) >= TURN_MS_MAX {
                self.overdue = self.overdue.max(Some(working.newest));
            }
        }
        // No other record can get past the held ones then, so one of them has to show whether the receiver works.
        let is_blocked = traffic.is_idle && (traffic.is_full || self.is_beyond_horizon);
        wait.blocked_since = is_blocked.then(|| wait.blocked_since.unwrap_or(now));
        if let Some(since) = wait.blocked_since.take_if(|since| now.since(*since) >= TURN_MS_MAX) {
            (wait.oldest, wait.working) =
                (numbers.next().unwrap_or(oldest), Some(Working { since, last: now, newest }));
            self.overdue = self.overdue.max(Some(oldest));
        }
    }
}

fn places(key: u64) -> std::ops::RangeInclusive<Place> {
    (key, 0, 0)..=(key, u64::MAX, u64::MAX)
}
