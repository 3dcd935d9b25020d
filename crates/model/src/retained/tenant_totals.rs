//! The number and size of the retained messages of each tenant.

use std::collections::BTreeMap;

use mqtt::{MessageRef, tenant};

/// The retained messages of one tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetainedTotal {
    pub messages: u64,
    /// The sum of [`counted_bytes`].
    pub bytes: u64,
}

/// The bytes of a message that count for its tenant: the payload, the properties and the topic without the prefix.
pub fn counted_bytes(message: &MessageRef<'_>) -> u64 {
    let topic = tenant::split(message.topic).map_or(message.topic, |(_, topic)| topic);
    (topic.len() + message.properties.raw().len() + message.payload.len()) as u64
}

/// The totals of the tenants that have retained messages.
#[derive(Default)]
pub(super) struct TenantTotals(BTreeMap<Box<str>, RetainedTotal>);

impl TenantTotals {
    pub(super) fn of(&self, tenant: &str) -> RetainedTotal {
        self.0.get(tenant).copied().unwrap_or_default()
    }

    /// Counts that the message `new` has replaced `old`.
    #[inline(never)]
    pub(super) fn replace(&mut self, tenant: &str, old: Option<&MessageRef<'_>>, new: Option<&MessageRef<'_>>) {
        let total = self.0.entry(tenant.into()).or_default();
        total.messages = total.messages + u64::from(new.is_some()) - u64::from(old.is_some());
        total.bytes = total.bytes + new.map_or(0, counted_bytes) - old.map_or(0, counted_bytes);
        if total.messages == 0 {
            self.0.remove(tenant);
        }
    }
}
