//! The waiting records. A *send queue* is an ordered queue of records: either of one key, or of one lane.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mqtt::Now;

use crate::blame::RecordEvidence;
use crate::record::Record;

/// Memory of a queue with its entries in the indexes, whose nodes may be half empty.
pub(crate) const QUEUE_BYTES: u64 = 2 * (size_of::<SendQueue>() as u64 + 72);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SendQueueId {
    /// The queue of a lane or of a key, depending on the sink's [`crate::KeyOrdering`].
    Main(u64),
    /// The separate queue of a failing key, which was moved out of its lane so that other keys continue. It holds the key's
    /// oldest records; later ones may still be in the lane.
    Parked(u64),
}

#[derive(Default)]
pub(crate) struct SendQueues {
    by_id: BTreeMap<SendQueueId, SendQueue>,
    /// The queues by the number of their first waiting record.
    by_age: BTreeMap<u64, SendQueueId>,
    /// The queues that wait for a first attempt (`fresh`) or for a retry (`retrying`), ordered by due time.
    pub fresh: BTreeSet<(Now, SendQueueId)>,
    pub retrying: BTreeSet<(Now, SendQueueId)>,
    /// The queues of keys that were moved out of their lanes, ordered by due time.
    pub parked: BTreeSet<(Now, SendQueueId)>,
    parked_keys: BTreeSet<u64>,
    /// Memory of the records that wait behind a failure of their own key.
    pub stuck_bytes: u64,
}

#[derive(Default)]
pub(crate) struct SendQueue {
    /// The waiting records with their sequence numbers.
    waiting: VecDeque<(u64, Record)>,
    /// Total data bytes of the waiting records.
    pub data_bytes: usize,
    weight: u64,
    pub phase: Phase,
    /// Failed attempts in a row.
    pub failures: u32,
    /// True if this is the queue of a single key, and its last attempt has failed.
    pub is_stuck: bool,
    pub suspicion: Option<Box<RecordEvidence>>,
    /// The size of the next batch during the search for a bad record.
    pub batch_max: Option<usize>,
    /// `batch_max` does not grow until the record with this number is finished.
    pub search_until: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Empty,
    Fresh(Now),
    Retrying(Now),
    InFlight,
}

impl SendQueues {
    /// Changes a queue, and updates the indexes. A queue exists only while it has records.
    pub fn edit<T>(&mut self, id: SendQueueId, change: impl FnOnce(&mut SendQueue) -> T) -> T {
        let queue = self.by_id.entry(id).or_default();
        let (old_first, old_phase) = (queue.first_number(), queue.phase);
        let stuck_bytes = |queue: &SendQueue| {
            if queue.is_stuck || matches!(id, SendQueueId::Parked(_)) { queue.weight } else { 0 }
        };
        self.stuck_bytes -= stuck_bytes(queue);
        let result = change(queue);
        self.stuck_bytes += stuck_bytes(queue);
        let (first, mut phase) = (queue.first_number(), queue.phase);
        if first.is_none() && phase != Phase::InFlight {
            phase = Phase::Empty;
            self.by_id.remove(&id);
        }
        match (id, phase) {
            (SendQueueId::Main(_), _) => {}
            (SendQueueId::Parked(key), Phase::Empty) => _ = self.parked_keys.remove(&key),
            (SendQueueId::Parked(key), _) => _ = self.parked_keys.insert(key),
        }
        if first != old_first {
            if let Some(number) = old_first {
                self.by_age.remove(&number);
            }
            self.by_age.extend(first.map(|number| (number, id)));
        }
        if phase != old_phase {
            if let Some((schedule, due)) = self.due_index_for(id, old_phase) {
                schedule.remove(&(due, id));
            }
            if let Some((schedule, due)) = self.due_index_for(id, phase) {
                schedule.insert((due, id));
            }
        }
        result
    }

    fn due_index_for(&mut self, id: SendQueueId, phase: Phase) -> Option<(&mut BTreeSet<(Now, SendQueueId)>, Now)> {
        match phase {
            Phase::Fresh(due) | Phase::Retrying(due) if matches!(id, SendQueueId::Parked(_)) => {
                Some((&mut self.parked, due))
            }
            Phase::Fresh(due) => Some((&mut self.fresh, due)),
            Phase::Retrying(due) => Some((&mut self.retrying, due)),
            Phase::Empty | Phase::InFlight => None,
        }
    }

    pub fn contains(&self, id: SendQueueId) -> bool {
        self.by_id.contains_key(&id)
    }

    pub fn has_isolated_keys(&self) -> bool {
        !self.parked_keys.is_empty()
    }

    /// Removes from a lane's next batch the records of keys that have their own queue, or for which `must_park` is true.
    pub fn take_isolated_records(
        &mut self,
        lane: SendQueueId,
        batch_size: usize,
        must_park: impl Fn(u64) -> bool,
    ) -> Vec<(u64, Record)> {
        let (keys, mut staying, mut leaving) = (std::mem::take(&mut self.parked_keys), Vec::new(), Vec::new());
        self.edit(lane, |queue| {
            while staying.len() < queue.batch_max.unwrap_or(batch_size)
                && let Some((number, record)) = queue.pop()
            {
                let leaves = keys.contains(&record.key) || must_park(record.key);
                if leaves { &mut leaving } else { &mut staying }.push((number, record));
            }
            staying.into_iter().rev().for_each(|(number, record)| queue.insert(number, record));
        });
        self.parked_keys = keys;
        leaving
    }

    pub fn oldest(&self) -> Option<&(u64, Record)> {
        self.by_id.get(self.by_age.first_key_value()?.1)?.waiting.front()
    }

    pub fn pop_oldest(&mut self) -> Option<(u64, Record)> {
        self.edit(*self.by_age.first_key_value()?.1, SendQueue::pop)
    }

    /// Memory overhead of the queues, without their records.
    pub fn bytes(&self) -> u64 {
        self.by_id.len() as u64 * QUEUE_BYTES
    }

    /// Makes all queues due now: ends all waits for a batch to fill, and all back-offs.
    pub fn make_all_due_now(&mut self, now: Now) {
        for (due, id) in self.fresh.clone() {
            self.edit(id, |queue| queue.phase = Phase::Fresh(due.min(now)));
        }
        for (due, id) in Vec::from_iter(self.retrying.iter().chain(&self.parked).copied()) {
            self.edit(id, |queue| (queue.phase, queue.failures) = (Phase::Retrying(due.min(now)), 1));
        }
    }
}

impl SendQueue {
    pub fn count(&self) -> usize {
        self.waiting.len()
    }

    pub fn first(&self) -> Option<&Record> {
        self.waiting.front().map(|(_, record)| record)
    }

    pub fn first_number(&self) -> Option<u64> {
        self.waiting.front().map(|(number, _)| *number)
    }

    pub fn last_number(&self) -> Option<u64> {
        self.waiting.back().map(|(number, _)| *number)
    }

    /// Inserts a record in order of its number: a new record at the end, a record to be retried at its old position.
    pub fn insert(&mut self, number: u64, record: Record) {
        self.data_bytes += record.data.len();
        self.weight += record.memory_bytes();
        if self.waiting.capacity() == 0 {
            self.waiting.reserve_exact(1);
        }
        if self.waiting.back().is_none_or(|last| last.0 < number) {
            self.waiting.push_back((number, record));
        } else {
            self.waiting.insert(self.waiting.partition_point(|other| other.0 < number), (number, record));
        }
    }

    /// Takes the record that follows the record with this number.
    pub fn take_after(&mut self, number: u64) -> Option<(u64, Record)> {
        let taken = self.waiting.remove(self.waiting.partition_point(|other| other.0 <= number));
        taken.inspect(|(_, record)| self.subtract_size(record))
    }

    pub fn pop(&mut self) -> Option<(u64, Record)> {
        if self.waiting.capacity() > 3 * self.waiting.len() {
            self.waiting.shrink_to(self.waiting.len() * 3 / 2);
        }
        self.waiting.pop_front().inspect(|(_, record)| self.subtract_size(record))
    }

    fn subtract_size(&mut self, record: &Record) {
        self.data_bytes -= record.data.len();
        self.weight -= record.memory_bytes();
    }
}
