//! The log lines of a start that has succeeded.

use config::Settings;

use node::listeners::Listeners;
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
