//! The waiting records. A *stream* is a sequence of them that keeps its order: those of a key, or of a lane.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mqtt::Now;

use crate::health::Suspicion;
use crate::record::Record;

/// Memory of a stream with its entries in the indexes, whose nodes may be half empty.
pub(crate) const STREAM_BYTES: u64 = 2 * (size_of::<Stream>() as u64 + 48);

#[derive(Default)]
pub(crate) struct Streams {
    by_id: BTreeMap<u64, Stream>,
    /// The streams by the number of their first waiting record.
    by_age: BTreeMap<u64, u64>,
    /// The streams that wait for a first attempt, and for a later one, by the time when it is due.
    pub fresh: BTreeSet<(Now, u64)>,
    pub retrying: BTreeSet<(Now, u64)>,
}

#[derive(Default)]
pub(crate) struct Stream {
    /// Records with their numbers.
    waiting: VecDeque<(u64, Record)>,
    /// Bytes of their data.
    pub data_bytes: usize,
    pub phase: Phase,
    /// Failed attempts in a row.
    pub failures: u32,
    pub suspicion: Suspicion,
    /// The size of the next batch during the search for a bad record.
    pub batch_max: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Empty,
    Fresh(Now),
    Retrying(Now),
    InFlight,
}

impl Streams {
    /// Changes a stream, and updates the indexes. A stream exists only while it has records.
    pub fn edit<T>(&mut self, id: u64, change: impl FnOnce(&mut Stream) -> T) -> T {
        let stream = self.by_id.entry(id).or_default();
        let (old_first, old_phase) = (stream.first_number(), stream.phase);
        let result = change(stream);
        let (first, mut phase) = (stream.first_number(), stream.phase);
        if first.is_none() && phase != Phase::InFlight {
            phase = Phase::Empty;
            self.by_id.remove(&id);
        }
        if first != old_first {
            if let Some(number) = old_first {
                self.by_age.remove(&number);
            }
            self.by_age.extend(first.map(|number| (number, id)));
        }
        if phase != old_phase {
            if let Some((schedule, due)) = self.schedule(old_phase) {
                schedule.remove(&(due, id));
            }
            if let Some((schedule, due)) = self.schedule(phase) {
                schedule.insert((due, id));
            }
        }
        result
    }

    fn schedule(&mut self, phase: Phase) -> Option<(&mut BTreeSet<(Now, u64)>, Now)> {
        match phase {
            Phase::Fresh(due) => Some((&mut self.fresh, due)),
            Phase::Retrying(due) => Some((&mut self.retrying, due)),
            Phase::Empty | Phase::InFlight => None,
        }
    }

    pub fn oldest(&self) -> Option<&(u64, Record)> {
        self.by_id.get(self.by_age.first_key_value()?.1)?.waiting.front()
    }

    pub fn pop_oldest(&mut self) -> Option<(u64, Record)> {
        self.edit(*self.by_age.first_key_value()?.1, Stream::pop)
    }

    /// Memory besides that of the records.
    pub fn bytes(&self) -> u64 {
        self.by_id.len() as u64 * STREAM_BYTES
    }

    /// Ends all waits for a batch to fill, and all back-offs.
    pub fn make_due(&mut self, now: Now) {
        for (due, id) in self.fresh.clone() {
            self.edit(id, |stream| stream.phase = Phase::Fresh(due.min(now)));
        }
        for (due, id) in self.retrying.clone() {
            self.edit(id, |stream| (stream.phase, stream.failures) = (Phase::Retrying(due.min(now)), 1));
        }
    }
}

impl Stream {
    pub fn count(&self) -> usize {
        self.waiting.len()
    }

    pub fn first(&self) -> Option<&Record> {
        self.waiting.front().map(|(_, record)| record)
    }

    fn first_number(&self) -> Option<u64> {
        self.waiting.front().map(|(number, _)| *number)
    }

    /// Adds a new record at the end, or one that has to be repeated at its old place.
    pub fn insert(&mut self, number: u64, record: Record) {
        self.data_bytes += record.data.len();
        if self.waiting.capacity() == 0 {
            self.waiting.reserve_exact(1);
        }
        if self.waiting.back().is_none_or(|last| last.0 < number) {
            self.waiting.push_back((number, record));
        } else {
            self.waiting.insert(self.waiting.partition_point(|other| other.0 < number), (number, record));
        }
    }

    pub fn pop(&mut self) -> Option<(u64, Record)> {
        if self.waiting.capacity() > 3 * self.waiting.len() {
            self.waiting.shrink_to(self.waiting.len() * 3 / 2);
        }
        self.waiting.pop_front().inspect(|(_, record)| self.data_bytes -= record.data.len())
    }
}
