//! A host whose clock stands still, two hours ahead of UTC. The fuzz tests use it too.

use std::time::Duration;

use super::{Host, KeyValueStore, MemoryScope};

pub struct TestHost([KeyValueStore; 2]);

impl TestHost {
    pub fn new() -> TestHost {
        TestHost([KeyValueStore::new(1000), KeyValueStore::new(1000)])
    }
}

impl Host for TestHost {
    fn now(&self) -> Duration {
        Duration::from_secs(1_720_000_000)
    }

    fn random(&mut self) -> u64 {
        u64::MAX
    }

    fn utc_offset(&self, _: i64) -> i32 {
        7200
    }

    fn node_name(&self) -> &str {
        "emqx@127.0.0.1"
    }

    fn with_memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut KeyValueStore)) {
        access(&mut self.0[scope as usize]);
    }
}
