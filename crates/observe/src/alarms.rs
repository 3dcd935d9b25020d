//! Periodic checks that raise and end alarms.

mod back_ends;
pub mod certificates;
mod connections;
mod disk;
mod host;

use std::sync::Arc;

use node::Node;
use store::Store;

/// Runs the periodic alarm checks until the future is dropped.
pub async fn watch(node: Arc<Node>, store: Store) {
    let (settings, shared, control) = (node.settings(), &node.shared, &node.control);
    let data_dir = &settings.node.data_dir;
    tokio::join!(
        back_ends::watch(shared.access_control.clone(), control.clone()),
        connections::watch(&node),
        disk::watch(store, shared.disk.clone(), data_dir.clone(), control.clone()),
        node.clone().run_with_settings(
            |settings| settings.host_alarms,
            |limits| host::watch(limits, data_dir.clone(), control.clone())
        ),
    );
}
