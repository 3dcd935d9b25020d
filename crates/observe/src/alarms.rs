//! Periodic checks that raise and end alarms.

mod back_ends;
pub mod certificates;
mod connections;
mod disk;
mod host;

use std::sync::Arc;

use node::Node;
use platform::disk::Disk;
use store::Store;

/// Runs the periodic alarm checks until the future is dropped.
pub async fn watch(node: Arc<Node>, store: Store, disk: Disk) {
    let (settings, alarms) = (node.settings(), node.alarms());
    let data_dir = &settings.node.data_dir;
    tokio::join!(
        back_ends::watch(node.access_control().clone(), alarms.clone()),
        connections::watch(&node),
        disk::watch(store, disk, data_dir.clone(), alarms.clone()),
        node.clone().run_with_settings(
            |settings| settings.host_alarms,
            |limits| host::watch(limits, data_dir.clone(), alarms.clone())
        ),
    );
}
