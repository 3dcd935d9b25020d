//! A message of a message trace with its steps, as the REST API and OpenTelemetry show it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FollowedMessage")]
pub struct TracedMessage {
    pub id: String,
    pub topic: String,
    pub publisher: String,
    pub qos: u8,
    /// Bytes of the payload.
    pub size: usize,
    pub at: u64,
    pub steps: Vec<TracedStep>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FollowedStep")]
pub struct TracedStep {
    /// By the clock of the node.
    pub at: f64,
    pub node: String,
    /// `received`, `allowed`, `denied`, `matched`, `forwarded`, `committed`, `queued`, `delivered`, `acknowledged`, `dropped`,
    /// `expired`, `relayed`, `retained`, `stored`, `failed`, `dead_letter`, `rule`, `written`, `retried`, `no_subscribers` or `omitted`.
    pub step: String,
    pub client: Option<String>,
    /// The shared group, if the step is about one of replicated sessions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The step in words.
    pub text: String,
}
