//! The load of the node, in numbers.

use broker::Pressure;
use platform::histogram::Histogram;

use super::Node;
use crate::alarms::problems::ProblemKind;
use crate::control::message::{ClusterMetrics, ControlCommand};
use crate::drop_alarms::NodeDrops;
use crate::shard::message::{ShardCommand, ShardMetrics};

/// The metrics of all threads of a node.
pub struct NodeMetrics {
    /// The sums over all shards. The traffic includes the handshakes of gateways.
    pub shards: ShardMetrics,
    pub cluster: ClusterMetrics,
    /// Bytes in use, and their limit; 0 without one.
    pub memory: (u64, u64),
    /// Bytes that wait in the inboxes of the shards.
    pub inbox_bytes: u64,
    pub disk_syncs: Histogram,
    pub is_disk_stuck: bool,
}

impl Node {
    /// Waits for answers from the node's threads, but takes no lock that they need for messages.
    pub async fn metrics(&self) -> NodeMetrics {
        let shared = &self.shared;
        let inbox_bytes = self.shards.iter().map(|shard| shard.sender.bytes_waiting() as u64).sum();
        let cluster = self.control.ask(ControlCommand::Metrics);
        let mut shards = ShardMetrics::default();
        shards.traffic.add(&shared.gateway_traffic.lock());
        for shard in self.ask_all(ShardCommand::Metrics).await {
            shards.stats.add(&shard.stats);
            shards.traffic.add(&shard.traffic);
            shards.gauges.add(&shard.gauges);
            shards.lanes.add(&shard.lanes);
            shards.latency.add(&shard.latency);
            shards.replica = shards.replica.or(shard.replica);
        }
        if self.is_divided() {
            shards.gauges.replicated_routes = self.replicated_route_count.lock().update(&shared.interest.load());
        }
        NodeMetrics {
            shards,
            cluster: cluster.await.unwrap_or_default(),
            memory: shared.memory.used_and_limit(),
            inbox_bytes,
            disk_syncs: shared.disk.sync_times(),
            is_disk_stuck: shared.disk.is_stuck(),
        }
    }

    #[inline]
    pub fn memory_pressure(&self) -> Pressure {
        self.shared.memory.pressure()
    }

    /// Returns the bytes that wait for the disk thread.
    pub fn disk_bytes_waiting(&self) -> usize {
        self.shared.disk.bytes_waiting()
    }

    /// Returns the counts of dropped messages.
    pub fn drops(&self) -> &NodeDrops {
        &self.drops
    }

    /// Returns the kinds of the active alarms that health signals show.
    pub fn problems(&self) -> Vec<&'static ProblemKind> {
        self.problems.kinds()
    }
}
