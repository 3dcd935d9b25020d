//! The inbox through which any thread passes records to the driver task. A push takes no lock but that of the inbox.

use std::collections::VecDeque;

use mqtt::Epoch;
use pipeline::Record;

use super::holds::Hold;

/// The driver is always woken when the inbox holds this many bytes.
const WAKE_BYTES: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct Inbox {
    pub records: VecDeque<Record>,
    /// Delayed acknowledgements, each with the creation time of its record.
    pub holds: Vec<(Epoch, Hold)>,
    pub bytes: u64,
    pub bytes_max: u64,
    /// The number of records in the inbox at which the driver is woken.
    pub wake_at: Option<usize>,
    /// The number of dropped records that the driver task has not added to its metrics yet.
    pub dropped: u64,
    pub is_closed: bool,
}

impl Inbox {
    /// Adds records. If the inbox then exceeds its size limit, removes and returns the oldest records. A single record above
    /// the limit stays, and the driver task decides about it.
    pub fn add(&mut self, records: impl Iterator<Item = Record>) -> Vec<Record> {
        self.records.extend(records.inspect(|record| self.bytes += record.memory_bytes()));
        let mut dropped = Vec::new();
        while (self.is_closed || (self.bytes > self.bytes_max && self.records.len() > 1))
            && let Some(oldest) = self.records.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
            dropped.push(oldest);
        }
        self.dropped += dropped.len() as u64;
        dropped
    }

    /// Returns true if the driver must be woken now, and clears the wake-up request.
    pub fn take_wake_request(&mut self) -> bool {
        self.wake_at.take_if(|count| self.records.len() >= *count || self.bytes >= WAKE_BYTES).is_some()
    }

    pub fn take(&mut self) -> Vec<Record> {
        (self.bytes, self.wake_at) = (0, None);
        std::mem::take(&mut self.records).into()
    }

    /// Closes the inbox and returns its remaining records. Records that arrive later are dropped.
    pub fn close(&mut self) -> Vec<Record> {
        self.is_closed = true;
        self.take()
    }
}
