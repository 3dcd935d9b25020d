//! The order keys (publishers) whose messages are refused, because they exceeded a buffer's dead letter limit (decisions/rules.md#dead-letters).

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

/// Maximum number of refused order keys. Dead letters of further keys fill the buffer, which then refuses all messages.
const KEYS_MAX: usize = 1_000_000;

#[derive(Default)]
pub(super) struct RefusedKeys {
    /// Whether any key is refused. In the normal case, this flag avoids taking the lock for each record.
    has_any: AtomicBool,
    keys: RwLock<HashSet<u64>>,
}

impl RefusedKeys {
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    pub fn contains(&self, key: u64) -> bool {
        self.has_any() && self.keys.read().contains(&key)
    }

    pub fn count(&self) -> u64 {
        self.keys.read().len() as u64
    }

    pub fn add(&self, more: Vec<u64>) {
        let mut keys = self.keys.write();
        if keys.len() < KEYS_MAX {
            keys.extend(more);
        }
        self.has_any.store(true, Ordering::Relaxed);
    }

    pub fn clear(&self) {
        self.has_any.store(false, Ordering::Relaxed);
        *self.keys.write() = HashSet::new();
    }
}
