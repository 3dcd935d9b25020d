//! The progress of an evacuation or rebalance, and the instructions for its donors. Nodes exchange both as JSON, and the
//! REST API shows the progress.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The numbers of clients and sessions of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    pub connections: u64,
    /// Number of sessions of offline clients that only this node has.
    pub absent: u64,
    /// True if the node has tried to move its offline sessions for some seconds, and none has moved.
    pub is_stuck: bool,
}

impl Load {
    pub fn sessions(self) -> u64 {
        self.connections.saturating_add(self.absent)
    }
}

/// Instructions for a node that gives clients away. They name the counts to keep, so that they are idempotent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DonorInstructions {
    pub refuses_clients: bool,
    pub server_reference: Option<String>,
    /// Seconds for which the will of an evicted client is held back, so that the client can reconnect.
    pub will_grace: u32,
    /// Number of connections that the donor keeps; `None` keeps all.
    pub keep_connections: Option<u64>,
    pub keep_absent: Option<u64>,
    /// The progress, which includes the eviction rates and the recipient nodes.
    pub progress: Progress,
}

/// An evacuation or a rebalance, with the fields of EMQX.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RebalanceProgress")]
pub struct Progress {
    /// The evacuated node or the coordinator. Only in `global_status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// `waiting_health_check`, `evicting_conns`, `waiting_takeover`, `evicting_sessions` or `prohibiting`. A rebalance has `wait_`
    /// in place of `waiting_`.
    pub state: String,
    /// The rest of a wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    pub connection_eviction_rate: u32,
    pub session_eviction_rate: u32,
    /// 0 in an evacuation, and the recipients' average in a rebalance.
    pub connection_goal: u64,
    pub session_goal: u64,
    pub session_recipients: Vec<String>,
    /// Of one donor. A rebalance in `global_status` has the sums of its donors.
    pub stats: Stats,
    #[serde(flatten)]
    pub rebalance: Option<Sides>,
}

impl Progress {
    pub fn process_name(&self) -> &'static str {
        if self.rebalance.is_some() { "rebalance" } else { "evacuation" }
    }
}

/// The fields that only a rebalance has.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Sides {
    pub coordinator_node: String,
    pub donors: Vec<String>,
    pub recipients: Vec<String>,
    pub disconnected_session_goal: u64,
    pub donor_conn_avg: u64,
    pub donor_sess_avg: u64,
}

/// Replicated sessions count only while their clients are connected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RebalanceStats")]
pub struct Stats {
    pub initial_connected: u64,
    pub initial_sessions: u64,
    pub current_connected: u64,
    pub current_sessions: u64,
    pub current_disconnected_sessions: u64,
    /// Sessions that no recipient has taken in several attempts.
    pub unmoved_sessions: u64,
    /// Records and dead letters that only this node has, at the end of an evacuation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmoved_records: Option<u64>,
}

impl Stats {
    pub fn from_loads(initial: &[Load], current: &[Load]) -> Stats {
        Stats {
            initial_connected: sum_over_loads(initial, |load| load.connections),
            initial_sessions: sum_over_loads(initial, Load::sessions),
            current_connected: sum_over_loads(current, |load| load.connections),
            current_sessions: sum_over_loads(current, Load::sessions),
            current_disconnected_sessions: sum_over_loads(current, |load| load.absent),
            unmoved_sessions: sum_over_loads(current, |load| if load.is_stuck { load.absent } else { 0 }),
            unmoved_records: None,
        }
    }
}

pub fn sum_over_loads(loads: &[Load], count: fn(Load) -> u64) -> u64 {
    loads.iter().copied().map(count).fold(0, u64::saturating_add)
}
