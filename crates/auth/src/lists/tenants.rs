//! The tenants: customers with their own topics, client ids, limits and accounts (decisions/tenants.md#a-tenant-is-a-prefix).

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Kind, Lists, record_key};

/// First word of the record key of a tenant, with the number of the format.
pub const TENANT: &str = "tenant1";

/// The record of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    pub description: String,
    pub state: TenantState,
    pub limits: TenantLimits,
    /// Milliseconds since 1970.
    pub created_at: u64,
}

/// Whether the clients and accounts of a tenant may log in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TenantState {
    #[default]
    Active,
    /// Logins are refused, and the data stays.
    Suspended,
    /// Logins are refused, and the nodes remove the data.
    Deleting,
}

/// The limits of a tenant in the whole cluster. A missing one does not apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TenantLimits {
    pub max_connections: Option<u64>,
    /// Sessions of connected and absent clients.
    pub max_sessions: Option<u64>,
    /// Published messages a second.
    pub max_publish_rate: Option<u64>,
    /// Published bytes a second.
    pub max_byte_rate: Option<u64>,
    pub max_retained_bytes: Option<u64>,
    /// Queued and retained messages, sessions and subscriptions together.
    pub max_stored_bytes: Option<u64>,
    pub max_subscriptions: Option<u64>,
    /// Messages in each queue.
    pub max_queue_messages: Option<u64>,
    /// Bytes in each queue.
    pub max_queue_bytes: Option<u64>,
}

impl Tenant {
    /// Returns the record key of a tenant.
    pub fn key(name: &str) -> Vec<u8> {
        record_key(TENANT, Kind::All, name)
    }
}

pub(super) type Tenants = BTreeMap<Arc<str>, Tenant>;

impl Lists {
    pub fn tenant(&self, name: &str) -> Option<&Tenant> {
        self.tenants.get(name)
    }

    /// True if the tenant exists, and its clients and accounts may log in.
    pub fn is_active_tenant(&self, name: &str) -> bool {
        self.tenant(name).is_some_and(|tenant| tenant.state == TenantState::Active)
    }

    /// Returns all tenants, sorted by name.
    pub fn tenants(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Tenant)> {
        self.tenants.iter()
    }

    pub(super) fn set_tenant(&mut self, name: &str, tenant: Option<Tenant>) {
        match tenant {
            Some(tenant) => drop(self.tenants.insert(name.into(), tenant)),
            None => drop(self.tenants.remove(name)),
        }
    }
}
