//! The usage of tenants on this node, and the part of their limits that it may use (ADR 0134). A feature exchanges the usage
//! with the other nodes.

mod meter;
mod throttle;

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AccessControl, TenantLimits};
use broker::TenantQueueLimits;
use parking_lot::RwLock;

pub(crate) use meter::{Admission, SessionCount};
pub use meter::{Allowance, Limit, NodeUsage, TenantMeter};
pub(crate) use throttle::Reservation;

/// The meters of the tenants that have been used since the start of the node.
#[derive(Default)]
pub struct TenantMeters(RwLock<BTreeMap<Arc<str>, Arc<TenantMeter>>>);

impl TenantMeters {
    pub(crate) fn find(&self, tenant: &str) -> Option<Arc<TenantMeter>> {
        self.0.read().get(tenant).cloned()
    }

    /// Returns the meter of a tenant with its present limits; `None` if there is no such tenant.
    pub(crate) fn open(&self, tenant: &str, access: &AccessControl) -> Option<Arc<TenantMeter>> {
        let (limits, created_at) = access.lists().tenant(tenant).map(|record| (record.limits, record.created_at))?;
        let meter = self.find(tenant).unwrap_or_else(|| self.0.write().entry(tenant.into()).or_default().clone());
        meter.set_record(limits, created_at);
        Some(meter)
    }

    /// Gives all meters the present limits, and returns them. Removes those of deleted tenants.
    pub(crate) fn refresh(&self, access: &AccessControl) -> Vec<(Arc<str>, Arc<TenantMeter>)> {
        let names: Vec<Arc<str>> = self.0.read().keys().cloned().collect();
        let refreshed = names.into_iter().filter_map(|name| {
            let meter = self.open(&name, access);
            if meter.is_none() {
                self.0.write().remove(&name);
            }
            Some((name, meter?))
        });
        refreshed.collect()
    }
}

pub fn queue_limits(limits: &TenantLimits) -> TenantQueueLimits {
    TenantQueueLimits {
        messages: limits.max_queue_messages.map(|max| u32::try_from(max.max(1)).unwrap_or(u32::MAX)),
        bytes: limits.max_queue_bytes.map(|max| max.max(1)),
    }
}
