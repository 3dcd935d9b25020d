//! The messages of a start: its log lines when it has succeeded, and the members that it waits for.

use std::time::Duration;

use config::Settings;

use node::Node;
use node::listeners::Listeners;
use node::ready::StartupReporter;
use node::status::ClusterStatus;
use platform::log::NOTICE;
use platform::product::{PRODUCT, VERSION};

/// Logs version, name, listeners and cluster of this node.
pub(super) fn log_started(settings: &Settings, listeners: &Listeners, status: &ClusterStatus) {
    tracing::warn!(target: NOTICE, version = VERSION, node = %settings.node.name, "{PRODUCT} has started");
    for (listener, _) in listeners.all_with_status().filter(|(_, is_open)| *is_open) {
        tracing::warn!(target: NOTICE, listener = %listener.id, address = %listener.address, "a listener is open");
    }
    let running = status.running_nodes.join(" ");
    let stopped = (!status.stopped_nodes.is_empty()).then(|| status.stopped_nodes.join(" "));
    tracing::warn!(target: NOTICE, running, stopped, "the cluster has these members");
}

/// Names the stopped members once, if the migration of stored sessions takes long. Never returns.
pub(super) async fn warn_of_awaited_members(node: &Node, ready: &StartupReporter) {
    loop {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let stopped = node.cluster_status().await.stopped_nodes.join(", ");
        if !stopped.is_empty() {
            let line = format!(
                "The node keeps waiting, and takes no clients, until it can replicate its stored sessions. Start {stopped}, or \
                 remove a member that will not return: flockmq cluster force-leave NAME"
            );
            tracing::warn!("{line}");
            ready.warn(&line);
            return std::future::pending().await;
        }
    }
}
