//! The properties of a pipeline:
//!
//! - Each record is delivered, or reported and counted as rejected or dropped.
//! - The first copies of the records of a key arrive in order. Behind a bad record, one that has failed without a named cause may be late.
//! - No good record is rejected.
//! - The memory stays within the limit.
//! - A receiver that returns gets a batch within 6 s.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::Epoch;
use pipeline::{Capacity, Pipeline, Record, Stats};

const PROGRESS_WITHIN: u64 = 6_000;
/// The last record of a read may exceed the room of a window.
const RECORD_BYTES_MAX: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Good,
    /// The receiver rejects it.
    Invalid,
    /// The receiver fails on it as it does in an outage.
    Poison,
}

/// The events of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub received: u64,
    pub dropped: u64,
    pub poison_rejected: u64,
    pub crashes: u64,
}

struct Fate {
    kind: Kind,
    is_received: bool,
    has_failed: bool,
    may_be_late: bool,
}

#[derive(Default)]
pub(super) struct Oracle {
    /// By number.
    fates: Vec<Fate>,
    /// The records without a final outcome.
    open: BTreeSet<u64>,
    last_of_key: BTreeMap<u64, usize>,
    poisoned_keys: BTreeSet<u64>,
    /// The effects of the present machine.
    finished: u64,
    rejected: u64,
    dropped: u64,
    /// The return of the receiver, until it gets a batch.
    pub healthy_since: Option<u64>,
    pub counts: Counts,
}

impl Oracle {
    pub fn create(&mut self, key: u64, kind: Kind, bytes: usize, created: Epoch) -> (u64, Record) {
        let (number, mut data) = (self.created(), vec![0; bytes]);
        data[..8].copy_from_slice(&number.to_be_bytes());
        self.fates.push(Fate { kind, is_received: false, has_failed: false, may_be_late: false });
        self.poisoned_keys.extend((kind == Kind::Poison).then_some(key));
        self.open.insert(number);
        (number, Record::new(key, created, &data))
    }

    pub fn created(&self) -> u64 {
        self.fates.len() as u64
    }

    pub fn first_open(&self) -> Option<u64> {
        self.open.first().copied()
    }

    pub fn kind(&self, record: &Record) -> Kind {
        self.fates[number_of(record)].kind
    }

    pub fn received(&mut self, record: &Record) {
        let number = number_of(record);
        if !std::mem::replace(&mut self.fates[number].is_received, true) {
            let last = self.last_of_key.entry(record.key).or_default();
            assert!(*last <= number || self.fates[number].may_be_late, "record {number} arrives after {last}");
            *last = number.max(*last);
            self.counts.received += 1;
        }
    }

    pub fn failed_alone(&mut self, record: &Record) {
        self.fates[number_of(record)].may_be_late |= self.poisoned_keys.contains(&record.key);
    }

    pub fn rejected(&mut self, record: &Record) {
        let fate = &mut self.fates[number_of(record)];
        assert_ne!(fate.kind, Kind::Good, "record {} is rejected", number_of(record));
        fate.has_failed = true;
        self.rejected += 1;
        self.counts.poison_rejected += u64::from(fate.kind == Kind::Poison);
    }

    pub fn dropped(&mut self, record: &Record) {
        self.fates[number_of(record)].has_failed = true;
        self.dropped += 1;
        self.counts.dropped += 1;
    }

    /// The disk buffer counts such a record.
    pub fn evicted(&mut self, number: u64) {
        self.open.remove(&number);
    }

    pub fn finished(&mut self, number: u64) {
        let fate = &self.fates[number as usize];
        assert!(fate.is_received || fate.has_failed, "record {number} is lost silently");
        self.open.remove(&number);
        self.finished += 1;
    }

    pub fn check_step(&mut self, machine: &Pipeline, capacity: Capacity, now: u64) {
        let limit = match capacity {
            Capacity::Buffer(bytes) => {
                assert_eq!(machine.queued_count(), self.open.len() as u64, "the count of queued records is wrong");
                bytes
            }
            Capacity::Window(bytes) => 3 * bytes + RECORD_BYTES_MAX,
        };
        assert!(machine.bytes() <= limit, "{} bytes exceed {capacity:?}", machine.bytes());
        self.healthy_since.take_if(|_| machine.queued_count() == 0);
        assert!(
            self.healthy_since.is_none_or(|since| now - since <= PROGRESS_WITHIN),
            "no batch since the receiver is back, at {now}"
        );
    }

    /// Compares the counters of a machine at its end with its effects.
    pub fn check_stats(&mut self, stats: &Stats) {
        let [finished, rejected, dropped] =
            [&mut self.finished, &mut self.rejected, &mut self.dropped].map(std::mem::take);
        assert_eq!(
            (stats.delivered, stats.rejected, stats.dropped),
            (finished - rejected - dropped, rejected, dropped),
            "the counters match the effects"
        );
    }
}

fn number_of(record: &Record) -> usize {
    u64::from_be_bytes(*record.data.first_chunk().expect("a record begins with its number")) as usize
}
