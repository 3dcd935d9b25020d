//! The choice of a partition.

use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use rdkafka::metadata::MetadataTopic;
use rdkafka::producer::Partitioner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionStrategy {
    /// One random partition for a whole batch, so that the batch needs only one request.
    Random,
    /// The next partition for each message.
    RoundRobin,
    /// By the murmur2 hash of the key, as in the Java client.
    Key,
}

/// The partitioner for the strategies that ignore the key. It avoids partitions without a leader.
pub(super) struct KeylessPartitioner {
    position: AtomicU32,
    step: u32,
    /// A topic and its partitions that have a leader, from the first metadata response. librdkafka asks for the partitions
    /// of the first messages before it knows any leader itself.
    assumed: Mutex<Option<(String, Vec<i32>)>>,
}

impl KeylessPartitioner {
    /// Returns `None` for partitioning by key, which librdkafka implements itself.
    pub fn new(strategy: PartitionStrategy) -> Option<KeylessPartitioner> {
        let step = u32::from(strategy == PartitionStrategy::RoundRobin);
        (strategy != PartitionStrategy::Key).then(|| KeylessPartitioner {
            position: AtomicU32::new(0),
            step,
            assumed: Mutex::default(),
        })
    }

    pub fn set_initial_leaders(&self, topic: &MetadataTopic) {
        let led = topic.partitions().iter().filter(|partition| partition.leader() >= 0);
        *self.assumed.lock() = Some((topic.name().to_owned(), led.map(|partition| partition.id()).collect()));
    }

    pub fn clear_initial_leaders(&self) {
        *self.assumed.lock() = None;
    }

    pub fn begin_batch(&self) {
        if self.step == 0 {
            self.position.store(u32::from_ne_bytes(platform::random::bytes()), Ordering::Relaxed);
        }
    }
}

impl Partitioner for KeylessPartitioner {
    fn partition(&self, topic: &str, _: Option<&[u8]>, count: i32, has_leader: impl Fn(i32) -> bool) -> i32 {
        let first = (self.position.fetch_add(self.step, Ordering::Relaxed) % count.max(1) as u32) as i32;
        let is_assumed = |partition: &i32| {
            self.assumed.lock().as_ref().is_some_and(|(name, led)| name == topic && led.contains(partition))
        };
        (first..count)
            .chain(0..first)
            .find(|partition| has_leader(*partition) || is_assumed(partition))
            .unwrap_or(first)
    }
}
