//! The load of the nodes over time, for charts, and the tasks that record, copy and save it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
use node::NodeEvent;
use platform::{Clock, host};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use crate::load_history::file::HistoryFile;
use crate::load_history::sampler::Sampler;
use crate::load_history::{NODES_MAX, NodeMonitor, SPAN_MS_MAX, TICK_MS, Timeline};
use crate::rest::schema::OfCluster;
use crate::rest::{
    Answer, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table, silent,
};
use crate::state::Admin;

/// Time after which the history is compared with that of a peer again.
const COMPARE_EVERY: Duration = Duration::from_secs(300);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/monitor" monitor, "Returns the load of all running nodes in the last hour, in steps of 10 s. `since` (milliseconds since 1970) leaves out older steps." -> OfCluster<NodeMonitor> where ["since"];
    GET "/api/v4/nodes/{node}/monitor" monitor, "Returns the same for one node." -> OfCluster<NodeMonitor> where ["since"];
    GET "/api/v4/monitor/history" history, "Returns the load of all nodes or of one `node`, also if it is down or removed. `span` is the time in seconds: an hour by default, at most 7 days." -> OfCluster<NodeMonitor> where ["since", "span", "node"];
    GET "/api/v4/monitor/latest" latest, "Returns the last known step of each node that was a member in the last 7 days." -> Vec<NodeMonitor>;
};

query_table! {
    /// The steps that ended after a time.
    "Monitor" ReadSteps(since: u64) -> NodeMonitor = |admin| admin.load.lock().own(since, now());
    "LoadTicks1" CountTicks -> BTreeMap<String, u32> = |admin| admin.load.lock().tick_counts(now());
    "LoadTimeline1" ReadTimeline(node: String) -> Timeline = |admin| admin.load.lock().timeline(&node);
}

fn now() -> u64 {
    Clock::epoch().0
}

async fn monitor(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::all(admin, request.scope(), ReadSteps(request.number("since")?.unwrap_or(0))).await?;
    Answer::of_cluster(&all.into_iter().map(|(_, monitor)| monitor).collect::<Vec<_>>())
}

async fn history(admin: &Admin, request: Request) -> Result<Answer> {
    let since = request.number("since")?.unwrap_or(0);
    let span_ms = request.number("span")?.unwrap_or(3_600).saturating_mul(1_000);
    if !(1..=SPAN_MS_MAX).contains(&span_ms) {
        return Err(Refusal::bad_parameter(format!("span must be 1 to {} seconds", SPAN_MS_MAX / 1_000)));
    }
    let node = request.query("node").filter(|node| !node.is_empty());
    let node = node.map(|node| if node == "self" { &admin.node.name } else { node });
    copy_new_steps(admin).await;
    let now = now();
    let all = admin.load.lock().read(node, since.max(now.saturating_sub(span_ms)), now);
    Answer::of_cluster(&all)
}

async fn latest(admin: &Admin, _: Request) -> Result<Answer> {
    let all = admin.load.lock().latest();
    Answer::data(&all)
}

/// Keeps the history for as long as it is polled. Neither a slow disk nor a silent peer delays the steps of this node.
pub async fn keep_history(admin: Arc<Admin>) {
    let has_left = admin.node.signal(|event| matches!(event, NodeEvent::Wiped));
    let (reader, has_changed) = (admin.clone(), Notify::new());
    let load = move || HistoryFile::load(&reader.node.settings().node.data_dir, &reader.load);
    let Ok(file) = spawn_blocking(load).await else { return };
    let copy = async {
        loop {
            // The peers have ended their steps by then.
            after_next_tick(1_000).await;
            copy_new_steps(&admin).await;
            has_changed.notify_one();
        }
    };
    let forget = async {
        loop {
            has_left.notified().await;
            admin.load.lock().forget_peers();
            has_changed.notify_one();
        }
    };
    tokio::join!(
        record(&admin, &has_changed),
        copy,
        fill_gaps(&admin),
        forget,
        save(&admin, file, &has_changed)
    );
}

/// Waits for at least half a tick, until `delay_ms` after the end of a tick. All nodes measure at the same time, so a client that
/// moves counts once.
async fn after_next_tick(delay_ms: u64) {
    let passed = (now() + TICK_MS / 2 - delay_ms) % TICK_MS;
    tokio::time::sleep(Duration::from_millis(TICK_MS / 2 + TICK_MS - passed)).await;
}

async fn record(admin: &Admin, has_changed: &Notify) {
    let mut sampler = Sampler::new(Instant::now());
    loop {
        after_next_tick(0).await;
        let snapshot = admin.metrics.sample().await;
        let values = sampler.sample(&snapshot, host::process_time(), Instant::now());
        admin.load.lock().end_step(values, now());
        has_changed.notify_one();
    }
}

async fn save(admin: &Arc<Admin>, mut file: HistoryFile, has_changed: &Notify) {
    loop {
        has_changed.notified().await;
        let admin = admin.clone();
        let saving = spawn_blocking(move || {
            file.save(&admin.load);
            file
        });
        let Ok(saved) = saving.await else { return };
        file = saved;
    }
}

async fn running_peers(admin: &Admin) -> Vec<String> {
    let mut nodes = query::nodes_in(&admin.node, Scope::Cluster).await;
    nodes.retain(|node| *node != admin.node.name);
    nodes
}

/// Asks all peers at once. A peer that does not answer is asked for the same steps next time.
async fn copy_new_steps(admin: &Admin) {
    let ask = |peer: String| {
        let since = admin.load.lock().copied_until(&peer);
        (query::send(&admin.node, &peer, query::TIMEOUT, &ReadSteps(since)), peer)
    };
    let pending: Vec<_> = running_peers(admin).await.into_iter().map(ask).collect();
    for (reply, peer) in pending {
        match reply.await {
            Some(Ok(monitor)) => admin.load.lock().copy(&peer, &monitor, now()),
            _ => silent::note([peer]),
        }
    }
}

/// Fetches the steps from the time before this node joined, or in which it was down or cut off.
async fn fill_gaps(admin: &Admin) {
    let mut compared = BTreeMap::<String, Instant>::new();
    let members_changed = admin.node.signal(|event| matches!(event, NodeEvent::MembersChanged));
    loop {
        // The new steps are copied by then, so a difference is a real gap.
        after_next_tick(2_000).await;
        if pin!(members_changed.notified()).enable() {
            compared.clear();
        }
        let peers = running_peers(admin).await;
        compared.retain(|_, at| at.elapsed() < COMPARE_EVERY);
        let due = peers.into_iter().filter(|peer| !compared.contains_key(peer));
        let pending: Vec<_> =
            due.map(|peer| (query::send(&admin.node, &peer, query::TIMEOUT, &CountTicks), peer)).collect();
        for (reply, peer) in pending {
            // A peer of an earlier release does not reply.
            if let Some(Ok(counts)) = reply.await
                && fetch_longer(admin, &peer, counts).await.is_some()
            {
                compared.insert(peer, Instant::now());
            }
        }
    }
}

/// Merges the timelines of which a peer has more ticks. `None` if the peer stops answering.
async fn fetch_longer(admin: &Admin, peer: &str, counts: BTreeMap<String, u32>) -> Option<()> {
    let own = admin.load.lock().tick_counts(now());
    for (node, count) in counts.into_iter().take(NODES_MAX) {
        if count > own.get(&node).copied().unwrap_or(0) && NodeName::parse(&node).is_ok() {
            let copy =
                query::send(&admin.node, peer, query::TIMEOUT, &ReadTimeline(node.clone())).await?.ok()?;
            admin.load.lock().merge(&node, &copy);
        }
    }
    Some(())
}
