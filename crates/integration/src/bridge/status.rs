//! The state and the changes of a bridge, as the REST API and other nodes see them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::delivery::QueueMetrics;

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

/// The message counters of all bridges of a node.
#[derive(Default)]
pub(crate) struct Counters {
    pub queued: AtomicU64,
    pub sent: Arc<AtomicU64>,
    pub published: AtomicU64,
    pub looped: AtomicU64,
    pub failed: AtomicU64,
}

impl Counters {
    pub fn named_values(&self) -> Vec<(String, u64)> {
        // In EMQ X 4.4, `received` counts the messages that a bridge gets from the local broker.
        let all = [
            ("received", &self.queued),
            ("sent", &*self.sent),
            ("published", &self.published),
            ("looped", &self.looped),
            ("failed", &self.failed),
        ];
        all.map(|(name, count)| (format!("bridge.mqtt.message_{name}"), count.load(Ordering::Relaxed))).into()
    }
}
