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
    /// `received`, `allowed`, `denied`, `matched`, `forwarded`, `queued`, `delivered`, `acknowledged`, `dropped`, `expired`,
    /// `retained`, `rule` or `no_subscribers`.
    pub step: String,
    pub client: Option<String>,
    /// The step in words.
    pub text: String,
}
