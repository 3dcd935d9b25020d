//! The state and the changes of a bridge, as the REST API and other nodes see them.

use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::delivery::QueueMetrics;
use crate::link::election::{Poll, Report, poll_peers};

/// A bridge on one node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BridgeStatus {
    pub node: String,
    pub name: String,
    pub address: String,
    pub status: BridgeState,
    /// The present trouble: an invalid setting, a failed connection or a refused subscription.
    pub error: Option<String>,
    pub forwards: Vec<String>,
    pub subscriptions: Vec<BridgeSubscription>,
    /// Whether the other broker returns the messages of this bridge, once it has shown that. Only before MQTT 5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echoes: Option<bool>,
    /// With `connections = one`: the node that has the connection. `status` and `error` are then those of that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_node: Option<String>,
    /// The messages to the other broker.
    pub queue: QueueMetrics,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum BridgeState {
    #[default]
    Stopped,
    Connecting,
    Connected,
}

/// A subscription at the other broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BridgeSubscription {
    pub topic: String,
    #[serde(default)]
    pub qos: u8,
}

/// A command that changes a bridge at run time. Changes of topics last until the plugin is reloaded.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BridgeChange {
    Start,
    Stop,
    AddForward(String),
    DeleteForward(String),
    AddSubscription(BridgeSubscription),
    DeleteSubscription(String),
}

#[derive(Serialize, Deserialize)]
pub enum ChangeError {
    NotFound,
    Failed(String),
}

/// The part of a node in the connection of a bridge, as its peers poll it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeRole {
    pub(super) is_candidate: bool,
    pub(super) is_active: bool,
    pub(super) state: BridgeState,
    pub(super) error: Option<String>,
    /// The filters of the messages that the node forwards for its own clients.
    #[serde(default)]
    pub(super) forwards: Vec<String>,
    /// True while the node starts, joins or stops. Its bridges then say nothing about its settings.
    #[serde(default)]
    pub(super) is_changing: bool,
}

impl Report for BridgeRole {
    /// Two wins keep nodes that start together from both connecting. A silent peer may still have the connection.
    const WINS: [u32; 2] = [2, 4];

    fn is_candidate(&self) -> bool {
        self.is_candidate
    }

    fn is_active(&self) -> bool {
        self.is_active
    }
}

pub(super) async fn poll_roles(node: &Node, bridge: &str) -> Poll<BridgeRole> {
    poll_peers(node, |_| serde_json::json!({"BridgeRole": bridge})).await
}
