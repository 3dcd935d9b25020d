//! A record, and the outcome of an attempt to send it.

use mqtt::{Epoch, Now};

/// Memory overhead of a record in addition to its bytes: its slot in a queue that is at least one third full.
const SLOT_BYTES: usize = 3 * size_of::<(u64, Record)>();

/// One request, row or message for a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Records with the same key keep their order, see [`order_key`].
    pub key: u64,
    pub created: Epoch,
    /// The encoded request, row or message. Only the sink interprets it.
    pub data: Box<[u8]>,
    /// The input for the action's fallback actions; empty if there are none.
    pub fallback: Box<[u8]>,
}

impl Record {
    pub fn new(key: u64, created: Epoch, data: &[u8]) -> Record {
        Record { key, created, data: data.into(), fallback: Box::default() }
    }

    /// Bytes of memory. The allocator rounds a block up by an eighth on average.
    pub fn memory_bytes(&self) -> u64 {
        let bytes = self.data.len() + self.fallback.len();
        (SLOT_BYTES + bytes + bytes / 8) as u64
    }
}

/// Names a record in a message trace. It is the same on all nodes.
pub fn fingerprint(created: Epoch, data: &[u8]) -> u64 {
    order_key(data) ^ created.0.rotate_left(23)
}

/// The latest news of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Delivered,
    Retried,
    DeadLetter,
    /// It is left to the driver, see [`crate::Effects::failed`].
    GivenUp,
}

/// Hashes a client id or another order key by FNV-1a. Keys are stored, so the function must not change.
pub fn order_key(text: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = text.iter().fold(0xcbf2_9ce4_8422_2325, step);
    // Mix the high bits into the low bits, which choose the lane and are the weakest bits of FNV-1a.
    hash ^ (hash >> 32)
}

/// The result of one attempt for one record, with its cause. A cause contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Delivered,
    /// The receiver is unreachable, busy or at a limit. The record is retried, in its order, for as long as the buffer keeps it.
    Retry(String),
    /// The record may be at fault. It is retried, and rejected only if it fails for 20 s while the receiver accepts other records.
    Failed(String),
    /// The same for an error that usually affects all records and that no health probe detects: a missing table or privilege, or a lock.
    Blocked(String),
    /// The receiver will never take this record.
    Rejected(String),
    /// The receiver will never accept some record of this batch, and has accepted none. The batch is halved to find that
    /// record.
    BatchRejected(String),
    /// The attempt has ended before this record, which is sent again at once.
    Skipped,
}

/// The monotonic and the wall-clock time. Timers use the first; record ages use the second, to survive a restart.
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

    /// The time at which a record reaches the age `age_ms`, or now if it is already older.
    pub(crate) fn time_at_age(self, record: &Record, age_ms: u64) -> Now {
        self.now.plus(age_ms.saturating_sub(self.age(record)))
    }
}
