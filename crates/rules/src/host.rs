//! The outside world of a rule: time, randomness and the values that outlive a run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::fault::Fault;
use crate::value::Value;

/// The node that runs a rule. Only the functions that need it call it.
pub trait Host {
    /// The time since 1970.
    fn now(&self) -> Duration;
    /// 64 random bits.
    fn random(&mut self) -> u64;
    /// The seconds by which local time is ahead of UTC at a moment.
    fn utc_offset(&self, unix_seconds: i64) -> i32;
    /// The name of the node, for the example event of a test.
    fn node(&self) -> &str;
    /// Calls `access` once with a memory. The host may hold a lock meanwhile.
    fn memory(&mut self, scope: MemoryScope, access: &mut dyn FnMut(&mut Memory));
}

/// The owner of a memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryScope {
    /// `proc_dict_*`: the connection that caused the event.
    Connection,
    /// `kv_store_*`: all rules of the node.
    Node,
}

/// Values by key, within a limit of bytes. Storing beyond the limit is a fault, so no value vanishes unnoticed.
#[derive(Debug)]
pub struct Memory {
    /// Keys and values are encoded.
    entries: BTreeMap<Box<[u8]>, Box<[u8]>>,
    bytes: usize,
    bytes_max: usize,
}

/// The memory of an entry without its key and value.
const ENTRY_BYTES: usize = 64;

impl Memory {
    /// Makes an empty memory, without an allocation.
    pub const fn new(bytes_max: usize) -> Memory {
        Memory { entries: BTreeMap::new(), bytes: 0, bytes_max }
    }

    /// Tells whether the host can drop the memory without a loss.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn get(&self, key: &Value) -> Option<Value<'static>> {
        decode(self.entries.get(&encode(key))?)
    }

    /// Returns the former value.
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

    /// Returns the former value.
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
