//! The usage of tenants on this node, and the part of their limits that it may use (decisions/tenants.md#usage-and-limits). A feature exchanges the usage
//! with the other nodes.

mod deletions;
mod meter;
mod throttle;

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AccessControl, TenantLimits};
use broker::TenantQueueLimits;
use parking_lot::RwLock;

pub use deletions::{Deletions, TOMBSTONES};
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

    /// Returns the meters that have changed since the last call.
    pub(crate) fn take_changed(&self) -> Vec<(Arc<str>, Arc<TenantMeter>)> {
        let all = self.0.read();
        all.iter().filter(|(_, meter)| meter.take_change()).map(|(name, meter)| (name.clone(), meter.clone())).collect()
    }

    pub(crate) fn begin_census(&self) {
        self.0.read().values().for_each(|meter| meter.begin_census());
    }

    /// Gives each meter its count, and opens those that are missing. Both maps are sorted, so one pass joins them.
    pub(crate) fn end_census(&self, found: &BTreeMap<String, SessionCount>, access: &AccessControl) {
        let (mut found, mut missing) = (found.iter().peekable(), Vec::new());
        for (name, meter) in self.0.read().iter() {
            while let Some(earlier) = found.next_if(|(tenant, _)| tenant.as_str() < &**name) {
                missing.push(earlier);
            }
            let own = found.next_if(|(tenant, _)| tenant.as_str() == &**name);
            meter.end_census(own.map(|(_, count)| *count).unwrap_or_default());
        }
        for (tenant, count) in missing.into_iter().chain(found) {
            if let Some(meter) = self.open(tenant, access) {
                meter.end_census(*count);
            }
        }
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
