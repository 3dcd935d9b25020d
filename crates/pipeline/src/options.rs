//! The settings of a pipeline, and the limits of its sink.

use crate::record::Record;
use crate::send_queues::SendQueueId;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A batch is sent when it has `batch_size` records, or when its first record is `batch_ms` old.
    pub batch_size: usize,
    pub batch_ms: u64,
    pub capacity: Capacity,
    /// A waiting record is dropped at this age.
    pub ttl_ms: Option<u64>,
    /// True if the pipeline keeps rejected records as dead letters, instead of returning them in [`crate::Effects::failed`].
    pub keeps_dead_letters: bool,
}

/// Bytes of memory for records that wait, records in flight and dead letters.
#[derive(Clone, Copy, Debug)]
pub enum Capacity {
    /// The pipeline holds the whole backlog, and drops its oldest records when it exceeds this many bytes.
    Buffer(u64),
    /// The backlog is stored elsewhere. The driver pushes only while there is room, and the pipeline never drops records for
    /// room.
    Window(u64),
}

impl Capacity {
    pub(crate) fn bytes(self) -> u64 {
        let (Capacity::Buffer(bytes) | Capacity::Window(bytes)) = self;
        bytes
    }
}

/// The limits on the batches that a sink accepts. They may change at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SinkLimits {
    /// Number of parallel send queues (lanes), each with at most one batch in flight. Failing keys that are sent separately
    /// may add half as many batches again.
    pub lanes: usize,
    /// Maximum number of records in a batch.
    pub batch_max: usize,
    pub order: KeyOrdering,
}

/// The way in which records of one key stay in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrdering {
    /// A key always uses the lane `key % lanes`. The sink keeps the order within a batch, and delivers no record after a
    /// record of the same key that must be retried.
    ByLane,
    /// A key has one record in flight, on any lane. So the records of a batch may succeed in any order.
    ByKey,
}

impl SinkLimits {
    pub(crate) fn queue_of(self, record: &Record) -> SendQueueId {
        SendQueueId::Main(match self.order {
            KeyOrdering::ByLane => self.lane_of(record) as u64,
            KeyOrdering::ByKey => record.key,
        })
    }

    pub(crate) fn lane_of(self, record: &Record) -> usize {
        (record.key % self.lanes as u64) as usize
    }
}
