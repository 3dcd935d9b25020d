//! Time, randomness, key-value stores and schemas for the functions of rules.

use std::collections::HashMap;
use std::os::unix::ffi::OsStringExt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use broker::Event;
use parking_lot::Mutex;
use rules::{Aliases, Host, KeyValueStore, MemoryScope};
use schemas::sparkplug::Topic;

use crate::schemas::Received;
use crate::schemas::Schemas;

const NODE_MEMORY_BYTES: usize = 64 << 20;
const CONNECTION_MEMORY_BYTES: usize = 64 << 10;

/// The key-value stores of rules: one for `kv_store_put` that all shards share, and one per client for `proc_dict_put`.
/// Beside them are the schemas.
pub(super) struct RuleStores {
    node: Arc<Mutex<KeyValueStore>>,
    pub connections: HashMap<String, KeyValueStore>,
    pub schemas: Arc<Schemas>,
    /// The time at which the message came, if the rules run on it later.
    pub received: Option<Received>,
    /// True for a test or a dry run, which counts nothing.
    is_trial: bool,
}

/// The [`Host`] that gives rules the time, random numbers and stored values while they process one event.
pub(super) struct EventHost<'a> {
    pub node: &'a str,
    pub client_id: &'a str,
    pub memories: &'a mut RuleStores,
}

impl RuleStores {
    pub fn new(schemas: &Arc<Schemas>) -> RuleStores {
        RuleStores {
            schemas: schemas.clone(),
            node: Arc::new(Mutex::new(KeyValueStore::new(NODE_MEMORY_BYTES))),
            connections: HashMap::new(),
            received: None,
            is_trial: false,
        }
    }

    pub fn for_trial(&self) -> RuleStores {
        RuleStores { is_trial: true, ..RuleStores::new(&self.schemas) }
    }

    pub fn clone_for_shard(&self) -> RuleStores {
        RuleStores { node: self.node.clone(), connections: HashMap::new(), schemas: self.schemas.clone(), ..*self }
    }

    /// Deletes the stored values of the event's client, unless that client is still connected.
    pub fn forget_if_disconnected(&mut self, event: &Event<'_>, client_id: &str) {
        let is_connected = match *event {
            Event::Published { client: Some(client), .. }
            | Event::Dropped { client: Some(client), .. }
            | Event::Subscribed { client, .. }
            | Event::Unsubscribed { client, .. } => client.is_connected(),
            Event::Connack { reason, .. } | Event::Authenticated { reason, .. } => !reason.is_error(),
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

    fn node_name(&self) -> &str {
        self.node
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        std::env::var_os(name).map(OsStringExt::into_vec)
    }

    fn schemas(&self) -> Arc<schemas::Registry> {
        self.memories.schemas.registry().clone()
    }

    fn aliases(&mut self, topic: Topic<'_>) -> Option<Arc<Aliases>> {
        self.memories.schemas.aliases(topic, self.memories.received)
    }

    fn count_unknown_values(&mut self, topic: &str, count: u64) {
        if !self.memories.is_trial {
            self.memories.schemas.count_unknown_values(topic, count);
        }
    }

    fn with_memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut KeyValueStore)) {
        match scope {
            MemoryScope::Node => access(&mut self.memories.node.lock()),
            MemoryScope::Connection => {
                let entry = self.memories.connections.entry(self.client_id.to_owned());
                access(entry.or_insert(KeyValueStore::new(CONNECTION_MEMORY_BYTES)));
            }
        }
    }
}
