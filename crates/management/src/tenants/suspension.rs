//! Disconnects this node's clients whose tenant is not active, or has given its name to a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use auth::{Lists, TenantState};
use broker::ClientListFields;
use node::Node;
use tokio::time::{Instant, sleep, timeout_at};

use super::TENANTS;
use crate::ClientScan;

/// Pause after each look at all tenants, so that many changes share one.
const PAUSE: Duration = Duration::from_millis(250);
/// A login may be decided before a suspension, and complete after it. So the scan repeats, with pauses that double up to this one.
const RESCAN_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Runs until the future is dropped.
pub async fn run(node: Arc<Node>) {
    let changed = node.watch_records(&[TENANTS]);
    let (mut active, mut rescan) = (BTreeMap::<Arc<str>, u64>::new(), None::<(Instant, Duration)>);
    let mut inactive_count = 0;
    loop {
        let (now_active, count) = active_tenants(&node);
        // A node that returns from a network split has not seen the deletion between two tenants of one name.
        let is_replaced =
            |(name, created_at): &(&Arc<str>, &u64)| now_active.get(*name).is_some_and(|it| it != *created_at);
        let replaced = BTreeSet::from_iter(active.iter().filter(is_replaced).map(|(name, _)| name.clone()));
        if !replaced.is_empty() {
            disconnect(&node, Arc::new(replaced)).await;
        }
        let has_lost_one = !active.keys().all(|name| now_active.contains_key(name));
        if has_lost_one || count - now_active.len() > inactive_count {
            rescan = Some((Instant::now(), PAUSE));
        }
        (inactive_count, active) = (count - now_active.len(), now_active);
        if let Some((_, pause)) = rescan.filter(|(at, _)| *at <= Instant::now()) {
            disconnect_inactive(&node).await;
            let goes_on = inactive_count > 0 || pause < RESCAN_PAUSE_MAX;
            rescan = goes_on.then(|| (Instant::now() + pause, RESCAN_PAUSE_MAX.min(pause * 2)));
        }
        sleep(PAUSE).await;
        match rescan {
            Some((at, _)) => timeout_at(at, changed.notified()).await.unwrap_or(()),
            None => changed.notified().await,
        }
    }
}

/// Returns the active tenants with the times of their creation, and the number of all tenants.
fn active_tenants(node: &Node) -> (BTreeMap<Arc<str>, u64>, usize) {
    let lists = node.access_control().lists();
    let count = lists.tenants().len();
    let active = lists.tenants().filter(|(_, tenant)| tenant.state == TenantState::Active);
    (active.map(|(name, tenant)| (name.clone(), tenant.created_at)).collect(), count)
}

/// Returns `None` if the node stops.
pub async fn disconnect_inactive(node: &Node) -> Option<()> {
    disconnect(node, Arc::default()).await
}

async fn disconnect(node: &Node, replaced: Arc<BTreeSet<Arc<str>>>) -> Option<()> {
    disconnect_matching(node, move |lists, client| {
        let tenant = mqtt::tenant::of(client.identity.client_id);
        tenant.is_some_and(|name| !lists.is_active_tenant(name) || replaced.contains(name))
    })
    .await
}

/// Ends the connections of the clients that `matches` selects. Their persistent sessions stay. Returns `None` if the node stops.
pub async fn disconnect_matching(
    node: &Node,
    matches: impl Fn(&Lists, &ClientListFields<'_>) -> bool + Send + Sync + 'static,
) -> Option<()> {
    let access = node.access_control().clone();
    let mut scan = ClientScan::new(node, move |it| {
        (it.connected && matches(&access.lists(), it)).then(|| Arc::from(it.identity.client_id))
    });
    while let Some((shard, ids)) = scan.next_batch().await.ok()? {
        node.disconnect_clients(shard, ids).await?;
    }
    Some(())
}
