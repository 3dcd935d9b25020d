//! The number and the size of the delayed messages of each tenant on this node.

use std::collections::BTreeMap;

use mqtt::{Message, MessageRef};
use parking_lot::Mutex;

#[derive(Clone, Copy, Default)]
pub(crate) struct DelayedTotal {
    pub messages: u64,
    pub bytes: u64,
}

#[derive(Default)]
pub(super) struct TenantCounts(Mutex<BTreeMap<Box<str>, DelayedTotal>>);

impl TenantCounts {
    pub(super) fn of(&self, tenant: &str) -> u64 {
        self.0.lock().get(tenant).map_or(0, |total| total.messages)
    }

    pub(super) fn all(&self) -> BTreeMap<Box<str>, DelayedTotal> {
        self.0.lock().clone()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Adds a message to its tenant if it has one, or with -1 subtracts it.
    pub(super) fn change(&self, message: &MessageRef<'_>, by: i64) {
        let Some(tenant) = mqtt::tenant::of(message.topic) else { return };
        let mut counts = self.0.lock();
        let total = counts.entry(tenant.into()).or_default();
        total.messages = total.messages.saturating_add_signed(by);
        total.bytes = total.bytes.saturating_add_signed(by * message.encoded_bytes() as i64);
        if total.messages == 0 {
            counts.remove(tenant);
        }
    }

    /// Like `change`, for a message on disk.
    pub(super) fn change_stored(&self, value: &[u8], by: i64) {
        if let Ok(message) = Message::from_bytes(value) {
            self.change(&message.view(), by);
        }
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}
