//! Time, randomness and memory for the functions of rules.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use broker::Event;
use parking_lot::Mutex;
use rules::{Host, Memory, MemoryScope};

const NODE_MEMORY_BYTES: usize = 64 << 20;
const CONNECTION_MEMORY_BYTES: usize = 64 << 10;

/// The values of `kv_store_put`, which all shards share, and those of `proc_dict_put` for the clients of one shard.
pub(super) struct Memories {
    node: Arc<Mutex<Memory>>,
    pub connections: HashMap<String, Memory>,
}

/// The host for one event.
pub(super) struct EventHost<'a> {
    pub node: &'a str,
    pub client_id: &'a str,
    pub memories: &'a mut Memories,
}

impl Memories {
    pub fn new() -> Memories {
        Memories { node: Arc::new(Mutex::new(Memory::new(NODE_MEMORY_BYTES))), connections: HashMap::new() }
    }

    pub fn for_another_shard(&self) -> Memories {
        Memories { node: self.node.clone(), connections: HashMap::new() }
    }

    /// Forgets the values of the client of an event, unless it is still connected.
    pub fn end_event(&mut self, event: &Event<'_>, client_id: &str) {
        let is_connected = match *event {
            Event::Published { client: Some(client), .. }
            | Event::Dropped { client: Some(client), .. }
            | Event::Subscribed { client, .. }
            | Event::Unsubscribed { client, .. } => client.is_connected(),
            Event::Connack { reason, .. } => !reason.is_error(),
            Event::Disconnected { .. } | Event::DroppedOnDisk { .. } => false,
            _ => true,
        };
        if !is_connected {
            self.connections.remove(client_id);
        }
    }
}

impl Host for EventHost<'_> {
    fn now(&self) -> Duration {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn random(&mut self) -> u64 {
        u64::from_ne_bytes(platform::random::bytes())
    }

    fn utc_offset(&self, unix_seconds: i64) -> i32 {
        platform::format::utc_offset(unix_seconds) as i32
    }

    fn node(&self) -> &str {
        self.node
    }

    fn memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut Memory)) {
        match scope {
            MemoryScope::Node => access(&mut self.memories.node.lock()),
            MemoryScope::Connection => {
                let entry = self.memories.connections.entry(self.client_id.to_owned());
                access(entry.or_insert(Memory::new(CONNECTION_MEMORY_BYTES)));
            }
        }
    }
}
