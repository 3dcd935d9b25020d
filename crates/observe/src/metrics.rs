//! Collects the metrics of this node for `$SYS`, the REST API, Prometheus and OpenTelemetry.

mod metric;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::{Node, NodeMetrics, ShardMetrics};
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
        let retained_count = node.retained().shared_counter();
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
        let mut all = self.take_snapshot().await.metrics(&mut self.peaks.lock());
        all.extend(self.sources.lock().iter().flat_map(|source| source()).filter(|metric| !metric.values.is_empty()));
        all
    }

    /// Takes a snapshot, and updates the highest values of the gauges with it.
    pub async fn snapshot_and_update_peaks(&self) -> Snapshot {
        let snapshot = self.take_snapshot().await;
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
    pub(crate) async fn take_snapshot(&self) -> Snapshot {
        let node = &self.node;
        let NodeMetrics { shards, cluster, memory, inbox_bytes, disk_syncs, is_disk_stuck } = node.metrics().await;
        let ShardMetrics { mut stats, traffic, gauges, lanes, latency, replica } = shards;
        stats.client_auth_failure += node.access_control().unsent_refusals();
        Snapshot {
            stats,
            traffic,
            gauges,
            lanes,
            latency,
            replica,
            cluster,
            memory,
            inbox_bytes,
            disk_syncs,
            retained: self.retained_count.load(Ordering::Relaxed),
            delayed: node.delayed_count(),
            processor_percent: host::processor_percent(&mut self.processor_time.lock()),
            runnable: host::runnable_threads(),
            host_memory: host::total_and_used_memory(),
            disk_bytes_waiting: node.disk_bytes_waiting() as u64,
            is_disk_failing: is_disk_stuck,
            back_ends: node.access_control().back_end_metrics(),
            slow_hashes: node.access_control().verified_passwords().slow_hashes(),
            unhashed_refusals: node.access_control().unhashed_refusals(),
            problems: node.problems(),
            drops: node.drops().totals(),
        }
    }
}
