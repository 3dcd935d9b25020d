//! The load history of the nodes, for charts, and the tasks that record it, copy it from peers and save it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
use management::Admin;
use management::load_history::file::HistoryFile;
use management::load_history::sampler::Sampler;
use management::load_history::{NODES_MAX, NodeMonitor, SPAN_MS_MAX, TICK_MS, Timeline};
use node::NodeEvent;
use platform::task::spawn_blocking;
use platform::{Clock, host};
use tokio::sync::Notify;

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table, silent};

/// Interval between two comparisons of the load history with that of a peer.
const COMPARE_EVERY: Duration = Duration::from_secs(300);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/monitor" monitor, "Returns the load of all running nodes in the last hour, in steps of 10 s. `since` (milliseconds since 1970) leaves out older steps." -> ClusterWideAnswer<NodeMonitor> where ["since"];
    GET "/api/v4/nodes/{node}/monitor" monitor, "Returns the same for one node." -> ClusterWideAnswer<NodeMonitor> where ["since"];
    GET "/api/v4/monitor/history" history, "Returns the load of all nodes or of one `node`, also if it is down or removed. `span` is the time in seconds: an hour by default, at most 7 days." -> ClusterWideAnswer<NodeMonitor> where ["since", "span", "node"];
    GET "/api/v4/monitor/latest" latest, "Returns the last known step of each node that was a member in the last 7 days." -> Vec<NodeMonitor>;
};

query_table! {
    /// The steps that ended after a time.
    "Monitor" ReadSteps(since: u64) -> NodeMonitor = |admin| admin.load.lock().own_samples_since(since, now_ms());
    "LoadTicks1" CountTicks -> BTreeMap<String, u32> = |admin| admin.load.lock().sample_counts(now_ms());
    "LoadTimeline1" ReadTimeline(node: String) -> Timeline = |admin| admin.load.lock().timeline(&node);
}

fn now_ms() -> u64 {
    Clock::epoch().0
}

async fn monitor(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadSteps(request.query_number("since")?.unwrap_or(0))).await?;
    Answer::from_all_nodes(all.into_iter().map(|(_, monitor)| monitor))
}

async fn history(admin: &Admin, request: Request) -> Result<Answer> {
    let since = request.query_number("since")?.unwrap_or(0);
    let span_ms = request.query_number("span")?.unwrap_or(3_600).saturating_mul(1_000);
    if !(1..=SPAN_MS_MAX).contains(&span_ms) {
        return Err(Refusal::bad_parameter(format!("span must be 1 to {} seconds", SPAN_MS_MAX / 1_000)));
    }
    let node = request.filled_query("node").map(|name| request.node_named(name));
    copy_new_peer_samples(admin).await;
    let now = now_ms();
    let all = admin.load.lock().read(node.as_deref(), since.max(now.saturating_sub(span_ms)), now);
    Answer::from_all_nodes(all)
}

async fn latest(admin: &Admin, _: Request) -> Result<Answer> {
    let all = admin.load.lock().latest();
    Answer::data(&all)
}

/// Records, copies and saves the load history. Neither a slow disk nor an unresponsive peer delays this node's samples.
pub async fn run_load_history(admin: Arc<Admin>) {
    let has_left = admin.node.notify_on_events(|event| matches!(event, NodeEvent::Wiped));
    let (reader, has_changed) = (admin.clone(), Notify::new());
    let load = move || HistoryFile::load(&reader.node.settings().node.data_dir, &reader.load);
    let Ok(file) = spawn_blocking(load).await else { return };
    let copy = async {
        loop {
            // Waits until one second after the 10 s sampling time, when the peers have taken their samples.
            sleep_past_next_tick(1_000).await;
            copy_new_peer_samples(&admin).await;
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
        record_samples(&admin, &has_changed),
        copy,
        fetch_missing_samples(&admin),
        forget,
        save_on_change(&admin, file, &has_changed)
    );
}

/// Sleeps until `delay_ms` after the end of a 10 s tick, and for at least half a tick. All nodes take their samples at the
/// same time, so a client that moves between nodes is counted once.
async fn sleep_past_next_tick(delay_ms: u64) {
    let passed = (now_ms() + TICK_MS / 2 - delay_ms) % TICK_MS;
    tokio::time::sleep(Duration::from_millis(TICK_MS / 2 + TICK_MS - passed)).await;
}

async fn record_samples(admin: &Admin, has_changed: &Notify) {
    let mut sampler = Sampler::new(Instant::now());
    loop {
        let began = Instant::now();
        sleep_past_next_tick(0).await;
        let snapshot = admin.metrics.snapshot_and_update_peaks().await;
        admin.node.access_control().sources().update_rates(began.elapsed().as_secs_f64());
        let values = sampler.sample(&snapshot, host::process_cpu_time(), Instant::now());
        admin.load.lock().add_own_sample(values, now_ms());
        has_changed.notify_one();
    }
}

async fn save_on_change(admin: &Arc<Admin>, mut file: HistoryFile, has_changed: &Notify) {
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

/// Copies the new load samples of all peers at once. A peer that does not answer is asked for the same samples next time.
async fn copy_new_peer_samples(admin: &Admin) {
    let ask = |peer: String| {
        let since = admin.load.lock().copied_until(&peer);
        (query::send(&admin.node, &peer, query::TIMEOUT, &ReadSteps(since)), peer)
    };
    let pending: Vec<_> = query::running_peers(&admin.node).await.into_iter().map(ask).collect();
    for (reply, peer) in pending {
        match reply.await {
            Some(Ok(monitor)) => admin.load.lock().add_peer_samples(&peer, &monitor, now_ms()),
            _ => silent::record_missing_nodes([peer]),
        }
    }
}

/// Fetches the load samples from before this node joined, and from times when it was down or partitioned.
async fn fetch_missing_samples(admin: &Admin) {
    let mut compared = BTreeMap::<String, Instant>::new();
    let members_changed = admin.node.notify_on_events(|event| matches!(event, NodeEvent::MembersChanged));
    loop {
        // Two seconds after the sampling time, new samples have been copied, so a difference from a peer is a real gap.
        sleep_past_next_tick(2_000).await;
        if pin!(members_changed.notified()).enable() {
            compared.clear();
        }
        let peers = query::running_peers(&admin.node).await;
        compared.retain(|_, at| at.elapsed() < COMPARE_EVERY);
        let due = peers.into_iter().filter(|peer| !compared.contains_key(peer));
        let pending: Vec<_> =
            due.map(|peer| (query::send(&admin.node, &peer, query::TIMEOUT, &CountTicks), peer)).collect();
        for (reply, peer) in pending {
            if let Some(Ok(counts)) = reply.await
                && fetch_longer_timelines(admin, &peer, counts).await.is_some()
            {
                compared.insert(peer, Instant::now());
            }
        }
    }
}

/// Fetches and merges each timeline for which a peer has more samples than this node. `None` if the peer stops answering.
async fn fetch_longer_timelines(admin: &Admin, peer: &str, counts: BTreeMap<String, u32>) -> Option<()> {
    let own = admin.load.lock().sample_counts(now_ms());
    for (node, count) in counts.into_iter().take(NODES_MAX) {
        if count > own.get(&node).copied().unwrap_or(0) && NodeName::parse(&node).is_ok() {
            let copy = query::send(&admin.node, peer, query::TIMEOUT, &ReadTimeline(node.clone())).await?.ok()?;
            admin.load.lock().merge(&node, &copy);
        }
    }
    Some(())
}
