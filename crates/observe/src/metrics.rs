//! Collects the metrics of this node for `$SYS`, the REST API, Prometheus and OpenTelemetry.

mod metric;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::Node;
use node::control::message::ControlCommand;
use node::shard::message::ShardCommand;
use parking_lot::Mutex;
use platform::host::{self, ProcessorTime};

pub use metric::{Kind, Labels, Metric, Values, prometheus_text};
pub use snapshot::Snapshot;

/// A function that returns the current metrics of another feature.
type MetricSource = Box<dyn Fn() -> Vec<Metric> + Send>;

/// The metrics of a node.
pub struct Metrics {
    node: Arc<Node>,
    /// Number of retained messages, for readers without the lock.
    retained_count: Arc<AtomicU64>,
    /// Highest value of each gauge since the start.
    peaks: Mutex<BTreeMap<&'static str, u64>>,
    /// The processor times at the last snapshot, from which the next one computes the CPU usage.
    processor_time: Mutex<ProcessorTime>,
    sources: Mutex<Vec<MetricSource>>,
}

impl Metrics {
    pub fn new(node: Arc<Node>) -> Metrics {
        let retained_count = node.shared.retained.read().shared_counter();
        Metrics {
            node,
            retained_count,
            peaks: Mutex::default(),
            processor_time: Mutex::default(),
            sources: Mutex::default(),
        }
    }

    /// Adds the metrics of another feature, which are listed after those of the node.
    pub fn add_source(&self, source: impl Fn() -> Vec<Metric> + Send + 'static) {
        self.sources.lock().push(Box::new(source));
    }

    /// All metrics in the order of the reference page.
    pub async fn all(&self) -> Vec<Metric> {
        let mut all = self.collect().await.metrics(&mut self.peaks.lock());
        all.extend(self.sources.lock().iter().flat_map(|source| source()).filter(|metric| !metric.values.is_empty()));
        all
    }

    /// Takes a snapshot, and updates the highest values of the gauges with it.
    pub async fn sample(&self) -> Snapshot {
        let snapshot = self.collect().await;
        snapshot.metrics(&mut self.peaks.lock());
        snapshot
    }

    /// Gauges of this node with their highest values.
    pub async fn stats(&self) -> BTreeMap<String, u64> {
        self.values_of_kind(Kind::Stat).await
    }

    /// Counters of this node.
    pub async fn counters(&self) -> BTreeMap<String, u64> {
        self.values_of_kind(Kind::Counter).await
    }

    async fn values_of_kind(&self, kind: Kind) -> BTreeMap<String, u64> {
        let of_kind = self.all().await.into_iter().filter(|metric| metric.kind == kind);
        let numbers = of_kind.filter_map(|metric| match metric.values {
            Values::One(value) => Some((metric.name.into_owned(), value as u64)),
            _ => None,
        });
        numbers.collect()
    }

    /// Takes a snapshot. It waits for answers from the node's threads, but takes no lock that they need for messages.
    async fn collect(&self) -> Snapshot {
        let (node, shared) = (&self.node, &self.node.shared);
        let mut snapshot = Snapshot {
            retained: self.retained_count.load(Ordering::Relaxed),
            delayed: shared.delayed.count(),
            memory: (shared.memory.used(), shared.memory.limit().unwrap_or(0)),
            processor_percent: host::processor_percent(&mut self.processor_time.lock()),
            runnable: host::runnable_threads(),
            inbox_bytes: node.shards.iter().map(|shard| shard.sender.bytes_waiting() as u64).sum(),
            host_memory: host::memory_in_use(),
            disk_syncs: shared.disk.sync_times(),
            disk_bytes_waiting: shared.disk.bytes_waiting() as u64,
            is_disk_failing: shared.disk.is_stuck(),
            back_ends: shared.access_control.back_end_metrics(),
            problems: node.problems.kinds(),
            drops: node.drops.totals(),
            ..Snapshot::default()
        };
        snapshot.traffic.add(&shared.gateway_traffic.lock());
        let cluster = node.control.ask(ControlCommand::Metrics);
        for shard in node.ask_all(ShardCommand::Metrics).await {
            snapshot.stats.add(&shard.stats);
            snapshot.traffic.add(&shard.traffic);
            snapshot.gauges.add(&shard.gauges);
            snapshot.lanes.add(&shard.lanes);
            snapshot.latency.add(&shard.latency);
            snapshot.replica = snapshot.replica.or(shard.replica);
        }
        snapshot.cluster = cluster.await.unwrap_or_default();
        snapshot
    }
}
