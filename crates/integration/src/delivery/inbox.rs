//! The hand-over of records from any thread to the driver. Its lock is the only one that a push takes.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::Epoch;
use node::Hold;
use pipeline::Record;

/// So many bytes wake the driver in any case.
const WAKE_BYTES: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct Inbox {
    pub records: VecDeque<Record>,
    /// Each with the creation of its record.
    pub holds: Vec<(Epoch, Arc<Hold>)>,
    pub bytes: u64,
    pub bytes_max: u64,
    /// The number of records for which the driver wants to be woken.
    pub wake_at: Option<usize>,
    /// Drops that the driver has not counted yet.
    pub dropped: u64,
    pub is_closed: bool,
}

impl Inbox {
    /// Adds records, and returns the oldest ones beyond the limit. The driver decides about a single large record.
    pub fn add(&mut self, records: impl Iterator<Item = Record>) -> Vec<Record> {
        self.records.extend(records.inspect(|record| self.bytes += record.weight()));
        let mut dropped = Vec::new();
        while (self.is_closed || (self.bytes > self.bytes_max && self.records.len() > 1))
            && let Some(oldest) = self.records.pop_front()
        {
            self.bytes -= oldest.weight();
            dropped.push(oldest);
        }
        self.dropped += dropped.len() as u64;
        dropped
    }

    /// True once, when the driver has to be woken.
    pub fn take_wake(&mut self) -> bool {
        self.wake_at.take_if(|count| self.records.len() >= *count || self.bytes >= WAKE_BYTES).is_some()
    }

    pub fn take(&mut self) -> Vec<Record> {
        (self.bytes, self.wake_at) = (0, None);
        std::mem::take(&mut self.records).into()
    }

    /// Takes the last records. Later ones are dropped.
    pub fn close(&mut self) -> Vec<Record> {
        self.is_closed = true;
        self.holds.clear();
        self.take()
    }
}
