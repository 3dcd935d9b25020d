//! The data of tenants on one node, and the conditions for a new tenant (ADR 0136). `api/tenants` acts in the whole cluster.

pub mod suspension;
pub mod sweep;

use auth::Tenant;
use node::{Node, RecordKind};

pub const TENANTS: RecordKind = RecordKind(auth::TENANT);
/// The completed deletions, by the name of the tenant. The latest one stays for good.
pub const TOMBSTONES: RecordKind = RecordKind("deleted_tenant1");

/// Each node has the records of all tenants in memory.
const TENANTS_MAX: usize = 100_000;

pub fn find(node: &Node, name: &str) -> Option<Tenant> {
    node.access_control().lists().tenant(name).cloned()
}

/// Returns the reason why the cluster cannot take `added` more tenants.
pub fn check_capacity(node: &Node, added: usize) -> Result<(), String> {
    let count = node.access_control().lists().tenants().len();
    if count + added > TENANTS_MAX {
        return Err(format!("a cluster has at most {TENANTS_MAX} tenants"));
    }
    Ok(())
}
