//! Disconnects this node's clients whose tenant is not active.

use std::sync::Arc;
use std::time::Duration;

use auth::TenantState;
use node::Node;
use tokio::time::{Instant, sleep, timeout_at};

use super::TENANTS;

/// Pause after each look at all tenants, so that many changes share one.
const PAUSE: Duration = Duration::from_millis(250);
/// A login may be decided before a suspension, and complete after it. So the scan repeats, with pauses that double up to this one.
const RESCAN_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Runs until the future is dropped.
pub async fn run(node: Arc<Node>) {
    let changed = node.watch_records(&[TENANTS]);
    let (mut active, mut rescan) = (Vec::<Arc<str>>::new(), None::<(Instant, Duration)>);
    let mut inactive_count = 0;
    loop {
        let (now_active, count) = active_tenants(&node);
        // Both lists are sorted, so one pass compares them.
        let mut remaining = now_active.iter();
        let has_lost_one = !active.iter().all(|name| remaining.any(|other| other == name));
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

/// Returns the sorted names of the active tenants, and the number of all tenants.
fn active_tenants(node: &Node) -> (Vec<Arc<str>>, usize) {
    let lists = node.access_control().lists();
    let count = lists.tenants().len();
    let active = lists.tenants().filter(|(_, tenant)| tenant.state == TenantState::Active);
    (active.map(|(name, _)| name.clone()).collect(), count)
}

/// Returns `None` if the node stops.
pub async fn disconnect_inactive(node: &Node) -> Option<()> {
    for shard in 0..node.shard_count() {
        let mut next = Some(0);
        while let Some(from) = next {
            let access = node.access_control().clone();
            let step = node.query_shard(shard, move |view| {
                let lists = access.lists();
                view.scan_clients(from, |client| {
                    let tenant = mqtt::tenant::of(client.identity.client_id);
                    client.connected && tenant.is_some_and(|name| !lists.is_active_tenant(name))
                })
            });
            let found;
            (found, next) = step.await.ok()?;
            if !found.is_empty() {
                node.disconnect_clients(shard, found.into_iter().map(|(id, _)| id).collect()).await?;
            }
        }
    }
    Some(())
}
