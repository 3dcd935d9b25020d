//! Brings the members of an old cluster together again that were joined by hand. Until then they are the seeds of a discovery.

use std::sync::Arc;

use cluster::Records;
use config::{Cluster, Discovery, Settings, StaticDiscovery};
use discovery::DiscoveryTask;
use node::migration::{MIGRATIONS, Migration};
use node::{Node, NodeEvent};
use platform::Clock;

/// Returns the other members that a recent takeover names. Empty if the settings have a discovery of their own.
pub(super) fn old_members(settings: &Settings, records: &dyn Records) -> Vec<String> {
    let is_wanted =
        |migration: &Migration| migration.is_recent(Clock::epoch()) && !settings.cluster.discovery.is_automatic();
    let members = Migration::all_in(records).into_iter().filter(is_wanted).flat_map(|migration| migration.members);
    members.filter(|name| *name != settings.node.name).collect()
}

pub(super) fn discovery_settings(cluster: &Cluster, old_members: &[String]) -> Cluster {
    let mut cluster = cluster.clone();
    if !old_members.is_empty() {
        cluster.discovery = Discovery::Static(StaticDiscovery { seeds: old_members.to_vec() });
    }
    cluster
}

/// Ends the discovery when all old members are back, or when this node has left. It would undo an operator's commands.
pub(super) async fn end_when_complete(node: Arc<Node>, old_members: Vec<String>, discovering: DiscoveryTask) {
    let has_changed = node.notify_on_events(|event| {
        matches!(event, NodeEvent::MembersChanged | NodeEvent::LeftCluster | NodeEvent::RecordsReplaced)
    });
    loop {
        let status = node.cluster_status().await;
        let is_member = |name| status.running_nodes.contains(name) || status.stopped_nodes.contains(name);
        let has_left = !node.is_joining() && node.records(MIGRATIONS).all().is_empty();
        if has_left || old_members.iter().all(is_member) {
            return discovering.stop().await;
        }
        has_changed.notified().await;
    }
}
