//! The traces and measurements of this node. They are opened here, and the shards write them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use auth::ClusterTrace;
use config::SlowSubscriptions;
use node::Observation;
use observe::message_trace::{MessageTrace, MessageTracer};
use observe::packet_trace::Trace;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The traces that this node writes.
#[derive(Default)]
pub struct OpenTraces {
    /// Started on this node alone.
    pub own: Vec<(Trace, Observation<Trace>)>,
    /// Started on all nodes.
    pub cluster: AppliedTraces,
    /// The running message trace, or the last one.
    pub messages: Option<LastMessageTrace>,
    /// The topics and subscriptions that are measured.
    pub measuring: (BTreeSet<String>, Option<SlowSubscriptions>),
}

/// The traces on all nodes, as this node has applied them.
#[derive(Default)]
pub struct AppliedTraces {
    /// The running ones, by name. Without a [`Trace`] if its file cannot be opened.
    pub running: BTreeMap<String, (ClusterTrace, Option<Observation<Trace>>)>,
    /// The names of the files that belong to a trace. Other files are deleted.
    pub files: Option<BTreeSet<String>>,
}

/// The running message trace, or the last one.
pub struct LastMessageTrace {
    pub wanted: Wanted,
    pub until: u64,
    /// Present until the end.
    pub tracer: Option<Observation<MessageTracer>>,
    pub trace: Arc<MessageTrace>,
}

/// The messages that an operator wants to trace: those of a topic filter, or those from and to a client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Wanted {
    pub topic: Option<String>,
    pub clientid: Option<String>,
    #[serde(default = "seconds_default")]
    pub seconds: u64,
}

fn seconds_default() -> u64 {
    60
}

/// Time and topic metrics of the last step.
pub type TopicRates = (Option<Instant>, BTreeMap<String, TopicMetrics>);

/// The metrics of a topic, in the order of [`TopicMetrics`].
const METRICS: [&str; 9] = [
    "messages.qos0.in",
    "messages.qos1.in",
    "messages.qos2.in",
    "messages.qos0.out",
    "messages.qos1.out",
    "messages.qos2.out",
    "messages.dropped",
    "messages.in",
    "messages.out",
];

/// Messages of a topic: received by QoS, sent by QoS, dropped without a subscriber, and the sums of the former two.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicMetrics {
    pub counts: [u64; 9],
    /// Per second.
    pub rates: [f64; 9],
}

impl TopicMetrics {
    pub fn add(&mut self, other: &TopicMetrics) {
        self.counts.iter_mut().zip(other.counts).for_each(|(sum, count)| *sum += count);
        self.rates.iter_mut().zip(other.rates).for_each(|(sum, rate)| *sum += rate);
    }

    pub fn json(&self) -> Map<String, Value> {
        let metrics = METRICS.iter().zip(self.counts.iter().zip(self.rates));
        let both = |(name, (count, rate)): (&&str, (&u64, f64))| {
            let rate = (rate * 100.0).round() / 100.0;
            [(format!("{name}.count"), json!(count)), (format!("{name}.rate"), json!(rate))]
        };
        metrics.flat_map(both).collect()
    }
}
