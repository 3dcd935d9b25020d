//! The trait by which the procedures of a start and a stop reach their node. `node` and `sim` implement it.

use std::ops::DerefMut;
use std::time::Duration;

use super::phase::ServiceState;
use crate::shard_task::AskShards;
use crate::{CatchUpProgress, PeerHandoffStatus};

pub trait LifecycleDriver: AskShards {
    /// Locks the phase. The guard is never held across a wait.
    fn service(&self) -> impl DerefMut<Target = ServiceState>;
    async fn facts(&self) -> NodeFacts;
    /// Reads whether the configuration of the next start enables replication.
    async fn will_replicate(&self) -> bool;

    async fn catch_up_progress(&self) -> CatchUpProgress;
    /// Asks each peer that may be running whether it accepts sessions. Empty if no session can move.
    async fn handoff_statuses(&self) -> Vec<PeerHandoffStatus>;
    async fn has_queued_handoffs(&self) -> bool;

    async fn close_listeners(&self);
    /// Tells the clients of a shard that the node stops.
    async fn drain_shard(&self, shard: usize);
    /// True if closing connections or running peers have not taken all their messages yet.
    async fn has_unflushed_output(&self) -> bool;
}

/// The current settings and gauges of a node.
pub struct NodeFacts {
    pub stop: StopSettings,
    /// True if the settings enable replicated sessions.
    pub replicates: bool,
    pub is_divided: bool,
    pub has_peers: bool,
    pub has_delayed_copies: bool,
    pub delayed_count: u64,
}

/// `node.stop_timeout`, `node.stop_wait_health_check` and `node.stop_will_delay`.
#[derive(Clone, Copy, Debug)]
pub struct StopSettings {
    pub timeout: Duration,
    pub health_check_wait: Duration,
    pub will_delay: Duration,
}
