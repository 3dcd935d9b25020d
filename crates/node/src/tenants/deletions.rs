//! The deletions of tenants. One that a node has missed leaves wills and delayed messages there, which must not reach the next tenant
//! of that name (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use std::sync::Arc;

use parking_lot::RwLock;

use crate::records::{FeatureRecords, RecordKind, RecordStore};

/// The completed deletions, by the name of the tenant. The field `at` of each has its time.
pub const TOMBSTONES: RecordKind = RecordKind("deleted_tenant1");

#[derive(Default)]
pub struct Deletions(Arc<RwLock<FeatureRecords>>);

impl Deletions {
    pub fn new(records: &RecordStore) -> Deletions {
        Deletions(records.feature_records())
    }

    /// True if the tenant of a client id or a topic has been deleted after that time, in milliseconds since 1970.
    pub(crate) fn is_deleted_since(&self, qualified: &str, time: u64) -> bool {
        let find = |tenant| self.0.read().get(TOMBSTONES.0)?.by_id.get(tenant).cloned();
        let deleted_at = |it: Arc<[u8]>| serde_json::from_slice::<serde_json::Value>(&it).ok()?["at"].as_u64();
        mqtt::tenant::of(qualified).and_then(find).and_then(deleted_at).is_some_and(|at| time < at)
    }
}
