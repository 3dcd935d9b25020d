//! The data of tenants on one node, and the conditions for a new tenant (decisions/tenants.md#deleting-a-tenant). `changes` and `deletion` act in the
//! whole cluster.

pub mod changes;
pub mod deletion;
pub mod references;
pub mod request_rate;
pub mod suspension;
pub mod sweep;

use std::collections::BTreeSet;

use auth::Tenant;
use cluster::maps::SKEW_MAX;
use node::status::ClusterStatus;
pub use node::tenants::TOMBSTONES;
use node::{Node, RecordKind};
use serde::{Deserialize, Serialize};

pub const TENANTS: RecordKind = RecordKind(auth::TENANT);

/// Each node has the records of all tenants in memory.
pub const TENANTS_MAX: usize = 100_000;

/// The record of a completed deletion, for imports, and for a node that autoclean had removed and that returns with its data.
#[derive(Default, Serialize, Deserialize)]
pub struct Tombstone {
    /// Milliseconds since 1970; 0 if the tombstone has come with an import.
    pub at: u64,
    /// The nodes that have removed their data.
    pub nodes: Vec<String>,
    /// The times at which the last deleted tenants of this name were created. An early record lacks them.
    #[serde(default)]
    pub created: Vec<u64>,
    /// The nodes whose settings named the tenant at its deletion.
    #[serde(default)]
    pub naming_nodes: Vec<String>,
}

impl Tombstone {
    /// Adds deleted tenants of this name.
    pub fn add_creations(&mut self, times: impl IntoIterator<Item = u64>) {
        const CREATIONS_MAX: usize = 32;
        let all = BTreeSet::from_iter(times.into_iter().chain(self.created.drain(..)));
        self.created = all.into_iter().rev().take(CREATIONS_MAX).collect();
    }

    pub fn find(node: &Node, name: &str) -> Option<Tombstone> {
        serde_json::from_slice(&node.records(TOMBSTONES).get(name)?).ok()
    }

    /// The reason why the name cannot be used again, if a node that has missed the deletion may still serve the tenant behind a split.
    pub fn missed_by(&self, name: &str, status: &ClusterStatus) -> Option<String> {
        let lifetime = self.created.first().map_or(0, |at| at.saturating_sub(SKEW_MAX))..self.at + SKEW_MAX;
        let mut absent = status.autocleaned_nodes.iter();
        let (node, _) = absent.find(|(node, since)| lifetime.contains(since) && !self.nodes.contains(node))?;
        Some(format!(
            "{node} has missed the deletion of the tenant {name}, and may return with its data. Wait for that node, or run \
             `flockmq cluster force-leave {node}`"
        ))
    }

    /// True if a tenant with this time of creation is a deleted one. `present` is that of the tenant that has the name now.
    pub fn covers(&self, created_at: u64, present: Option<u64>) -> bool {
        // A tenant from another cluster cannot be told from a deleted one that an import had merged with it. So it gets no name
        // that has a new owner.
        let may_be_it = created_at <= self.at && (present.is_some() || self.created.is_empty());
        present != Some(created_at) && (may_be_it || self.created.contains(&created_at))
    }
}

pub fn find(node: &Node, name: &str) -> Option<Tenant> {
    node.access_control().lists().tenant(name).cloned()
}

/// Returns the reason why the cluster cannot take `added` more tenants.
pub fn check_capacity(node: &Node, added: usize) -> Result<(), String> {
    check_count(node.access_control().lists().tenants().len() + added)
}

pub fn check_count(count: usize) -> Result<(), String> {
    if count > TENANTS_MAX {
        return Err(format!("a cluster has at most {TENANTS_MAX} tenants"));
    }
    Ok(())
}
