//! A record, and the outcome of an attempt to send it.

use mqtt::{Epoch, Now};

/// Memory of a record besides its bytes: its slot in a queue that is at least a third full.
const SLOT_BYTES: usize = 3 * size_of::<(u64, Record)>();

/// One request, row or message for a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Records with the same key keep their order, see [`order_key`].
    pub key: u64,
    pub created: Epoch,
    /// Only the sink reads it.
    pub data: Box<[u8]>,
    /// The input of the fallbacks, if there are any.
    pub fallback: Box<[u8]>,
}

impl Record {
    pub fn new(key: u64, created: Epoch, data: &[u8]) -> Record {
        Record { key, created, data: data.into(), fallback: Box::default() }
    }

    /// Bytes of memory. The allocator rounds a block up by an eighth on average.
    pub fn weight(&self) -> u64 {
        let bytes = self.data.len() + self.fallback.len();
        (SLOT_BYTES + bytes + bytes / 8) as u64
    }
}

/// Hashes a client id or another order key by FNV-1a. Keys are stored, so the function must not change.
pub fn order_key(text: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = text.iter().fold(0xcbf2_9ce4_8422_2325, step);
    // The low bits choose the lane, and are the weakest.
    hash ^ (hash >> 32)
}

/// The result of one attempt for one record, with its cause. A cause contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Delivered,
    /// The receiver is away or busy. The record is repeated for as long as the buffer keeps it.
    Retry(String),
    /// The fault may be that of the record. It is repeated, and rejected after 20 s in which the receiver has passed its probes or has
    /// taken other records.
    Failed(String),
    /// The fault usually concerns all records, and no probe shows it: a missing table or privilege, or a lock. The record is repeated,
    /// and rejected only after 20 s in which the receiver has taken other records.
    Blocked(String),
    /// The receiver will never take this record.
    Rejected(String),
    /// The receiver will never take some record of this batch, and has taken none. The batch is halved.
    BatchRejected(String),
    /// The attempt has ended before this record, which is sent again at once.
    Skipped,
}

/// Both clocks. Timers use the monotonic one; the age of a record has to survive a restart.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    pub now: Now,
    pub epoch: Epoch,
}

impl Time {
    /// Milliseconds since a record was created.
    pub(crate) fn age(self, record: &Record) -> u64 {
        self.epoch.0.saturating_sub(record.created.0)
    }

    /// The time when a record has an age, at the earliest now.
    pub(crate) fn when_aged(self, record: &Record, age_ms: u64) -> Now {
        self.now.plus(age_ms.saturating_sub(self.age(record)))
    }
}
