//! The settings of a pipeline, and the limits of its sink.

use crate::record::Record;
use crate::streams::StreamId;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A batch leaves when it has so many records, or when its first one is `batch_ms` old.
    pub batch_size: usize,
    pub batch_ms: u64,
    pub capacity: Capacity,
    /// A waiting record is dropped at this age.
    pub ttl_ms: Option<u64>,
    /// Rejected records become dead letters instead of effects.
    pub keeps_dead_letters: bool,
}

/// Bytes of memory for records that wait, records in flight and dead letters.
#[derive(Clone, Copy, Debug)]
pub enum Capacity {
    /// The machine has the whole backlog, and drops its oldest records beyond the limit.
    Buffer(u64),
    /// The backlog is stored elsewhere. The driver pushes only while there is room, and the machine drops nothing to make some.
    Window(u64),
}

impl Capacity {
    pub(crate) fn bytes(self) -> u64 {
        let (Capacity::Buffer(bytes) | Capacity::Window(bytes)) = self;
        bytes
    }
}

/// The batches that a sink takes. The limits may change at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SinkLimits {
    /// A pipeline has at most one batch in flight on each lane. Parked keys have up to half as many batches again.
    pub lanes: usize,
    /// Most records in a batch.
    pub batch_max: usize,
    pub order: Order,
}

/// The way in which records of one key stay in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// A key always takes the lane `key % lanes`. The sink keeps the order within a batch, and delivers no record behind one of the same
    /// key that has to be repeated.
    ByLane,
    /// A key has one record in flight, on any lane. So the records of a batch may succeed in any order.
    ByKey,
}

impl SinkLimits {
    pub(crate) fn stream_of(self, record: &Record) -> StreamId {
        StreamId::Main(match self.order {
            Order::ByLane => self.lane_of(record) as u64,
            Order::ByKey => record.key,
        })
    }

    pub(crate) fn lane_of(self, record: &Record) -> usize {
        (record.key % self.lanes as u64) as usize
    }
}
