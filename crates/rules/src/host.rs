//! The environment of a rule: time, randomness, and the stored values that outlive one evaluation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use schemas::Registry;
use schemas::sparkplug::Topic;

use crate::fault::Fault;
use crate::formats::Aliases;
use crate::value::Value;

/// The services of the node that runs a rule: clock, random numbers and stored values. They are called only on demand.
pub trait Host {
    /// The time since 1970.
    fn now(&self) -> Duration;
    /// 64 random bits.
    fn random(&mut self) -> u64;
    /// The offset of local time from UTC at the given time, in seconds.
    fn utc_offset(&self, unix_seconds: i64) -> i32;
    /// The name of the node. It appears in the example event with which a user tests a rule.
    fn node_name(&self) -> &str;
    /// The value of an environment variable.
    fn variable(&self, _name: &str) -> Option<Vec<u8>> {
        None
    }
    /// The schemas for [`crate::Statement::test`].
    fn schemas(&self) -> Arc<Registry>;
    /// The metrics of the Sparkplug birth that holds for a message to this topic.
    fn aliases(&mut self, _topic: Topic<'_>) -> Option<Arc<Aliases>> {
        None
    }
    /// Counts values of a payload that a decoder has left without their name, content or time.
    fn count_unknown_values(&mut self, _topic: &str, _count: u64) {}
    /// Calls `access` once with the key-value store of the scope. The host may hold a lock during the call.
    fn with_memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut KeyValueStore));
}

/// The scope of a key-value store of rules: one connection or the whole node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryScope {
    /// `proc_dict_*`: the connection that caused the event.
    Connection,
    /// `kv_store_*`: all rules of the node.
    Node,
}

/// A key-value store with a size limit. A write beyond the limit is a fault, so no value is evicted silently.
#[derive(Debug)]
pub struct KeyValueStore {
    /// The stored entries, with keys and values in the format of `Value::encode`.
    entries: BTreeMap<Box<[u8]>, Box<[u8]>>,
    bytes: usize,
    bytes_max: usize,
}

/// The memory overhead of one entry in bytes, in addition to its key and value.
const ENTRY_BYTES: usize = 64;

impl KeyValueStore {
    /// Creates an empty store without allocating.
    pub const fn new(bytes_max: usize) -> KeyValueStore {
        KeyValueStore { entries: BTreeMap::new(), bytes: 0, bytes_max }
    }

    /// Tells whether no value is stored, so that the host can drop the store.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn get(&self, key: &Value) -> Option<Value<'static>> {
        decode(self.entries.get(&encode(key))?)
    }

    /// Stores a value, and returns the previous value of the key.
    pub(crate) fn put(&mut self, key: &Value, value: &Value) -> Result<Option<Value<'static>>, Fault> {
        let (key, value) = (encode(key), encode(value));
        let bytes = match self.entries.get(&key) {
            Some(former) => self.bytes - former.len() + value.len(),
            None => self.bytes + ENTRY_BYTES + key.len() + value.len(),
        };
        if bytes > self.bytes_max {
            return Err(Fault::new(format!("the stored values would exceed {} bytes", self.bytes_max)));
        }
        self.bytes = bytes;
        Ok(self.entries.insert(key, value).and_then(|former| decode(&former)))
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove(&mut self, key: &Value) -> Option<Value<'static>> {
        let (key, former) = self.entries.remove_entry(&encode(key))?;
        self.bytes -= ENTRY_BYTES + key.len() + former.len();
        decode(&former)
    }
}

fn encode(value: &Value) -> Box<[u8]> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes.into()
}

fn decode(bytes: &[u8]) -> Option<Value<'static>> {
    Value::decode(bytes).map(Value::into_owned)
}
