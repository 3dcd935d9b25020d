//! The number of delayed messages of each tenant on this node.

use std::collections::BTreeMap;

use mqtt::Message;
use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct TenantCounts(Mutex<BTreeMap<Box<str>, u64>>);

impl TenantCounts {
    pub(super) fn of(&self, tenant: &str) -> u64 {
        self.0.lock().get(tenant).copied().unwrap_or(0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Changes the count of the tenant of a topic, if it has one.
    pub(super) fn change(&self, topic: &str, by: i64) {
        let Some(tenant) = mqtt::tenant::of(topic) else { return };
        let mut counts = self.0.lock();
        let count = counts.entry(tenant.into()).or_default();
        *count = count.saturating_add_signed(by);
        if *count == 0 {
            counts.remove(tenant);
        }
    }

    /// Like `change`, for a message on disk.
    pub(super) fn change_stored(&self, value: &[u8], by: i64) {
        if let Ok(message) = Message::from_bytes(value) {
            self.change(message.view().topic, by);
        }
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}
