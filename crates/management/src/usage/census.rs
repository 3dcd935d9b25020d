//! The tasks that visit all sessions of this node for its tenants. Neither runs a timer while there is no tenant.

use std::sync::Arc;
use std::time::Duration;

use integration::Integration;
use node::tenants::queue_limits;
use node::{Node, RecordKind};
use tokio::time::sleep;

use super::ROUND_MS;

pub const TENANT_RECORDS: &[RecordKind] = &[RecordKind(auth::TENANT)];
/// The pause after a census, for each slot that a shard has visited. It bounds the share of the processor.
const PAUSE_PER_SLOT: Duration = Duration::from_micros(10);
/// Changes of tenants within this time are applied together.
const CHANGE_PAUSE: Duration = Duration::from_millis(100);
/// With many tenants that time grows, so that a long series of changes takes linear time.
const PAUSE_PER_METER: Duration = Duration::from_micros(200);

pub fn has_tenants(node: &Node) -> bool {
    node.access_control().lists().tenants().len() > 0
}

/// Counts the sessions again and again, as they also expire, move and are restored.
pub async fn count_sessions(node: Arc<Node>, integration: Arc<Integration>) {
    let changed = node.watch_records(TENANT_RECORDS);
    loop {
        while !has_tenants(&node) {
            changed.notified().await;
        }
        let slots = node.count_tenant_sessions(integration.engine.buffers_of_tenants()).await;
        sleep(Duration::from_millis(ROUND_MS).max(PAUSE_PER_SLOT * slots)).await;
    }
}

/// Applies changed limits to the clients and sessions that exist.
pub async fn apply_limits(node: Arc<Node>) {
    let (changed, mut applied) = (node.watch_records(TENANT_RECORDS), None);
    loop {
        let meters = node.refresh_tenant_meters().len() as u32;
        let queues = has_tenants(&node).then(|| {
            let lists = node.access_control().lists();
            let all = lists.tenants().map(|(name, tenant)| (name.clone(), queue_limits(&tenant.limits)));
            all.filter(|(_, limits)| *limits != Default::default()).collect::<Vec<_>>()
        });
        if queues != applied {
            node.renew_tenant_queues().await;
            applied = queues;
        }
        sleep(CHANGE_PAUSE.max(PAUSE_PER_METER * meters)).await;
        changed.notified().await;
    }
}
