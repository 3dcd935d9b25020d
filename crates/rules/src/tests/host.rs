//! A host whose clock stands still, two hours ahead of UTC. The fuzz tests use it too.

use std::sync::Arc;
use std::time::Duration;

use schemas::{Definition, Format, Registry, Schema};

use super::{Host, KeyValueStore, MemoryScope};

pub struct TestHost {
    stores: [KeyValueStore; 2],
    pub unknown_values: u64,
}

impl TestHost {
    pub fn new() -> TestHost {
        TestHost { stores: [KeyValueStore::new(1000), KeyValueStore::new(1000)], unknown_values: 0 }
    }
}

/// Has the one schema `reading`.
pub fn registry(source: &str) -> Arc<Registry> {
    let files = [("reading.proto".to_owned(), source.to_owned())].into();
    let schema = Schema::compile(Definition { format: Format::Protobuf, files, message: None, topic: None });
    Arc::new(Registry([("reading".to_owned(), Arc::new(schema.expect("the source is valid")))].into()))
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

    fn schemas(&self) -> Arc<Registry> {
        thread_local!(static ALL: Arc<Registry> = registry("syntax = 'proto3'; message Reading { int32 temp = 1; }"));
        ALL.with(Arc::clone)
    }

    fn count_unknown_values(&mut self, _: &str, count: u64) {
        self.unknown_values += count;
    }

    fn with_memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut KeyValueStore)) {
        access(&mut self.stores[scope as usize]);
    }
}
