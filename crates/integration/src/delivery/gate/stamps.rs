//! The timestamps (stamps) that order the events of a client, and how a record stores them (decisions/rules.md#order-of-events).

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant, SystemTime};

use pipeline::Record;
use rules::Value;

/// Time for which a record counts as in transit to its buffer. A disconnect event is also backdated by at most this time.
const RECENT: Duration = Duration::from_secs(1);
/// The key of the timestamp in the fallback data of a record.
const STAMP: &str = "stamp";

/// Whether the ordering timestamp of an event is the current time or is backdated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StampTiming {
    Now,
    /// Backdated, for a disconnect: the client's next connection may be on a node whose clock is behind.
    Early,
}

#[derive(Default)]
pub(super) struct StampGenerator {
    last: u64,
    /// The order keys and timestamps that were issued in the last second.
    recent: BTreeSet<(u64, u64)>,
    by_age: VecDeque<(Instant, (u64, u64))>,
}

impl StampGenerator {
    pub fn next(&mut self, key: u64, dating: StampTiming) -> u64 {
        self.expire();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.last = (self.last + 1).max(now.as_micros() as u64);
        let stamp = match dating {
            StampTiming::Now => self.last,
            StampTiming::Early => {
                let earliest = now.saturating_sub(RECENT).as_micros() as u64;
                // If the clock was set back, earlier events have timestamps in the future.
                let is_ahead = self.last > now.as_micros() as u64 + RECENT.as_micros() as u64 / 1_000;
                let previous = self.recent_for_key(key).next_back().map_or(0, |previous| previous + 1);
                if is_ahead { self.last } else { earliest.max(previous) }
            }
        };
        self.recent.insert((key, stamp));
        self.by_age.push_back((Instant::now(), (key, stamp)));
        stamp
    }

    /// The recently issued timestamps of an order key that [`StampGenerator::expire`] has not removed yet.
    pub fn recent_for_key(&self, key: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.recent.range((key, 0)..=(key, u64::MAX)).map(|(_, stamp)| *stamp)
    }

    pub fn expire(&mut self) {
        while let Some((_, entry)) = self.by_age.pop_front_if(|(at, _)| at.elapsed() >= RECENT) {
            self.recent.remove(&entry);
        }
    }
}

pub(super) fn with_stamp(record: Record, stamp: u64) -> Record {
    let mut kept = Value::decode(&record.fallback).unwrap_or_else(|| Value::object::<&str>([]));
    if let Value::Object(members) = &mut kept {
        *members.entry(STAMP.as_bytes().into()) = Value::Int(stamp as i64);
    }
    let mut fallback = Vec::new();
    kept.encode(&mut fallback);
    drop(kept);
    Record { fallback: fallback.into(), ..record }
}

pub fn stamp_of(record: &Record) -> Option<u64> {
    match Value::decode(&record.fallback)?.get(STAMP)? {
        Value::Int(stamp) => u64::try_from(*stamp).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_connection_precedes_other_keys_and_follows_its_own() {
        let mut stamps = StampGenerator::default();
        let connected = stamps.next(1, StampTiming::Now);
        let [ended, again] = [StampTiming::Early, StampTiming::Now].map(|dating| stamps.next(1, dating));
        assert!(connected < ended && ended < again);
        let before_it = stamps.next(2, StampTiming::Early);
        assert!(before_it < stamps.last, "{before_it}");
        stamps.last += 3_600_000_000;
        assert!(stamps.last < stamps.next(3, StampTiming::Early), "the clock was set back");
    }

    #[test]
    fn a_stamp_leaves_the_input_of_the_fallbacks_readable() {
        let mut fallback = Vec::new();
        Value::object([("client", "c".into())]).encode(&mut fallback);
        let plain = Record { fallback: fallback.into(), ..Record::default() };
        assert_eq!([&plain, &Record::default()].map(stamp_of), [None, None]);
        let stamped = [plain, Record::default()].map(|record| with_stamp(record, 7));
        assert_eq!(stamped.each_ref().map(stamp_of), [Some(7), Some(7)]);
        assert_eq!(Value::decode(&stamped[0].fallback).unwrap().get("client").unwrap().as_str(), Some("c"));
    }
}
