//! Measures how far the slowest consumers are behind. A scrape only reads the last result.

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use observe::metrics::{Kind, Metric, Metrics, Values};
use parking_lot::Mutex;
use platform::Clock;

/// Number of clients, and of shared groups, that a shard examines at a time.
const STEP: u32 = 1_024;
const STEP_PAUSE: Duration = Duration::from_millis(20);
const ROUND_PAUSE: Duration = Duration::from_secs(10);
const KINDS: [&str; 2] = ["client", "shared_group"];

pub async fn run(node: Arc<Node>, metrics: Arc<Metrics>) {
    let lags = Arc::new(Mutex::new([0; 2]));
    let latest = lags.clone();
    metrics.add_source(move || {
        let series = |(kind, lag): (&str, u64)| (vec![("kind", kind.to_owned())], Values::One(lag as f64));
        let values = Values::Series(KINDS.into_iter().zip(*latest.lock()).map(series).collect());
        let help = "Longest wait of a queued message for a connected client or a shared group.";
        vec![Metric::new("consumer.lag_seconds", Kind::Gauge, help, values)]
    });
    loop {
        tokio::time::sleep(ROUND_PAUSE).await;
        let measured = measure(&node).await;
        *lags.lock() = measured;
    }
}

/// Returns the seconds for each of [`KINDS`].
async fn measure(node: &Node) -> [u64; 2] {
    let (mut lags, mut from) = ([0; 2], 0);
    loop {
        let step = node.query_all_shards(move |view| {
            let range = || from..from + STEP;
            let replicas = view.replica.into_iter().flat_map(|all| all.participants());
            let mut found: Vec<_> = replicas.map(|(_, replica)| (1, replica.groups_waiting_since(range()))).collect();
            found.extend([
                (0, view.shard.directory().clients_waiting_since(range())),
                (1, view.shard.groups_waiting_since(range())),
            ]);
            found
        });
        let mut is_last = true;
        for (kind, (since, has_more)) in step.await.into_iter().flatten() {
            let lag = since.map_or(0, |since| Clock::epoch().0.saturating_sub(since) / 1_000);
            lags[kind] = lag.max(lags[kind]);
            is_last &= !has_more;
        }
        if is_last {
            return lags;
        }
        from += STEP;
        tokio::time::sleep(STEP_PAUSE).await;
    }
}
