//! The traces and measurements of this node. They are opened here, and the shards write them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use auth::ClusterTrace;
use node::Node;
use node::follow::{Followed, Following};
use node::measure::Measuring;
use node::shard::message::ShardCommand;
use node::trace::Trace;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::MutexGuard;

/// The traces that this node writes.
#[derive(Default)]
pub struct OpenTraces {
    /// Started on this node alone.
    pub own: Vec<Arc<Trace>>,
    /// Started on all nodes.
    pub cluster: AppliedTraces,
    /// The messages that an operator follows, or has followed last.
    pub followed: Option<LastFollowed>,
    /// The topics and subscriptions that are measured.
    pub measuring: Arc<Measuring>,
}

/// Sends the list of traces to all shards, and keeps it locked until they have it.
pub async fn send_traces(node: &Node, traces: MutexGuard<'_, OpenTraces>) {
    let of_cluster = traces.cluster.running.values().filter_map(|(_, open)| open.clone());
    let all: Vec<_> = traces.own.iter().cloned().chain(of_cluster).collect();
    let following = traces.followed.as_ref().and_then(|last| last.following.clone());
    let command = |reply| ShardCommand::Trace {
        traces: all.clone(),
        following: following.clone(),
        measuring: traces.measuring.clone(),
        reply,
    };
    node.ask_all(command).await;
}

/// The traces on all nodes, as this node has applied them.
#[derive(Default)]
pub struct AppliedTraces {
    /// The running ones, by name. Without a [`Trace`] if its file cannot be opened.
    pub running: BTreeMap<String, (ClusterTrace, Option<Arc<Trace>>)>,
    /// The names of the files that belong to a trace. Other files are deleted.
    pub files: Option<BTreeSet<String>>,
}

/// The messages that an operator follows, or has followed last.
pub struct LastFollowed {
    pub wanted: Wanted,
    pub until: u64,
    /// Present until the end.
    pub following: Option<Arc<Following>>,
    pub followed: Arc<Followed>,
}

/// The messages that an operator wants to follow: those of a topic filter, or those from and to a client.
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

/// The figures of a topic, in the order of [`TopicMetrics`].
const FIGURES: [&str; 9] = [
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
        let figures = FIGURES.iter().zip(self.counts.iter().zip(self.rates));
        let both = |(name, (count, rate)): (&&str, (&u64, f64))| {
            let rate = (rate * 100.0).round() / 100.0;
            [(format!("{name}.count"), json!(count)), (format!("{name}.rate"), json!(rate))]
        };
        figures.flat_map(both).collect()
    }
}
