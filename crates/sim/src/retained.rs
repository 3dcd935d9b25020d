//! The retained messages of a simulated node.

use broker::retained::Retained;
use cluster::maps::{BucketDigests, HybridClock, Origin};
use cluster::{Now, Records, Stamp, VisitRecords};

/// Key, stamp and value of a record on disk.
pub type DiskRecord = (Vec<u8>, Stamp, Option<Vec<u8>>);

/// The retained messages, and their records that are not yet on disk.
#[derive(Default)]
pub struct RetainedStore {
    pub retained: Retained,
    pub unsynced: Vec<DiskRecord>,
    /// The clock of the node, which the stamps of retained messages advance.
    pub clock: HybridClock,
    pub now: Now,
}

impl RetainedStore {
    pub fn write_to_disk(&mut self, message: &mqtt::Message, stamp: Stamp) {
        self.clock.observe(stamp, self.now);
        let value = (!message.view().payload.is_empty()).then(|| message.as_bytes().to_vec());
        self.unsynced.push((message.topic_bytes().to_vec(), stamp, value));
    }
}

impl Records for RetainedStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        Records::stamp(&self.retained, key)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, origin: Origin) {
        self.clock.observe(stamp, self.now);
        self.retained.apply(key, stamp, value, origin);
        self.unsynced.push((key.to_vec(), stamp, value.map(<[u8]>::to_vec)));
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        self.retained.read(key, visit);
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        self.retained.scan(after, visit);
    }

    fn purge(&mut self, key: &[u8]) {
        self.retained.purge(key);
    }

    fn buckets(&self) -> &BucketDigests {
        self.retained.buckets()
    }
}
