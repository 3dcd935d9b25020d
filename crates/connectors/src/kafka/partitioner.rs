//! The choice of a partition.

use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use rdkafka::metadata::MetadataTopic;
use rdkafka::producer::Partitioner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// A random partition for each batch, which is one request then.
    Random,
    /// The next partition for each message.
    RoundRobin,
    /// The hash murmur2 of the key, as in the client for Java.
    Key,
}

/// The strategies that ignore the key. They avoid partitions without a leader.
pub(super) struct Cursor {
    position: AtomicU32,
    step: u32,
    /// A topic, and its partitions with a leader. The library places its first messages before it knows that of any partition.
    assumed: Mutex<Option<(String, Vec<i32>)>>,
}

impl Cursor {
    /// `None` if the library has the strategy.
    pub fn new(strategy: Strategy) -> Option<Cursor> {
        let step = u32::from(strategy == Strategy::RoundRobin);
        (strategy != Strategy::Key).then(|| Cursor {
            position: AtomicU32::new(0),
            step,
            assumed: Mutex::default(),
        })
    }

    pub fn assume_leaders(&self, topic: &MetadataTopic) {
        let led = topic.partitions().iter().filter(|partition| partition.leader() >= 0);
        *self.assumed.lock() = Some((topic.name().to_owned(), led.map(|partition| partition.id()).collect()));
    }

    pub fn forget_assumed_leaders(&self) {
        *self.assumed.lock() = None;
    }

    pub fn begin_batch(&self) {
        if self.step == 0 {
            self.position.store(u32::from_ne_bytes(platform::random::bytes()), Ordering::Relaxed);
        }
    }
}

impl Partitioner for Cursor {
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
