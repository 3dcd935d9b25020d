//! The result of one read of a watch, for a node or for the cluster.

use base64::Engine;
use integration::schemas::Schemas;
use observe::traffic_sample::{Sample, Tally};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Namespace;
use crate::schemas::Decoded;

/// Maximum JSON size of the topics in the reply of one node.
const TOPICS_BYTES_MAX: usize = 256 << 10;

/// The messages since the last read. Rates are per second.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WatchedTraffic")]
pub struct Traffic {
    /// Number of counted messages.
    pub count: u64,
    pub rate: f64,
    /// The rate of payload bytes.
    pub byte_rate: f64,
    /// True if `topics` lacks some messages.
    pub sampled: bool,
    /// True if messages were counted only for a part of the time.
    pub estimated: bool,
    pub topics: Vec<TopicTraffic>,
    /// Always empty. Release 0.6 cannot decode a reply without this field.
    pub old_nodes: Vec<String>,
}

/// The part of one topic.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TopicTraffic {
    pub topic: String,
    pub count: u64,
    pub rate: f64,
    /// The latest messages, the oldest first.
    pub messages: Vec<MessagePreview>,
}

/// A message with the beginning of its payload.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MessagePreview {
    /// Milliseconds since 1970.
    pub at: u64,
    pub qos: u8,
    pub retain: bool,
    /// In base64.
    pub payload: String,
    /// Length of the whole payload in bytes.
    pub size: usize,
    /// The client id; empty if the node has published it.
    pub publisher: String,
    #[serde(flatten)]
    pub decoded: Decoded,
}

impl MessagePreview {
    /// Only a whole payload is decoded.
    pub fn new(sample: Sample, stored_topic: &str, namespace: &Namespace, schemas: &Schemas) -> MessagePreview {
        let Sample { created, qos, retain, size, payload, publisher } = sample;
        let decoded =
            (payload.len() == size).then(|| Decoded::new(schemas, stored_topic, &payload, created, 1_024 + 8 * size));
        let payload = base64::engine::general_purpose::STANDARD.encode(payload);
        let publisher = namespace.show(&String::from_utf8_lossy(&publisher));
        MessagePreview { at: created.0, qos, retain, payload, size, publisher, decoded: decoded.unwrap_or_default() }
    }
}

impl Traffic {
    /// Builds the reply of a node from the tallies of filter and focus on each shard. A topic may repeat.
    pub fn of_shards(shards: Vec<[Tally; 2]>, namespace: &Namespace, schemas: &Schemas) -> Traffic {
        let (mut traffic, mut ranked) = (Traffic::default(), Vec::new());
        for [all, focused] in shards {
            traffic.count += all.count;
            traffic.rate += all.count as f64 / all.seconds();
            traffic.byte_rate += all.payload_bytes as f64 / all.seconds();
            traffic.estimated |= all.is_paused;
            for (first_rank, tally) in [(0_usize, focused), (1, all)] {
                let seconds = tally.seconds();
                ranked.extend((first_rank..).zip(tally.topics).map(|(rank, topic)| (rank, seconds, topic)));
            }
        }
        // The focus comes first, and then the shards take turns.
        ranked.sort_by_key(|(rank, ..)| *rank);
        let mut bytes = 0;
        for (_, seconds, (topic, tally)) in ranked {
            let messages = tally
                .samples
                .into_iter()
                .map(|sample| MessagePreview::new(sample, &topic, namespace, schemas))
                .collect();
            let (count, rate) = (tally.count, tally.count as f64 / seconds);
            let row = TopicTraffic { topic: namespace.show(&topic), count, rate, messages };
            let size = serde_json::to_vec(&row).map_or(0, |json| json.len() + 1);
            // A huge row must not hide those behind it.
            if bytes + size <= TOPICS_BYTES_MAX {
                bytes += size;
                traffic.topics.push(row);
            }
        }
        let listed: usize = traffic.topics.iter().map(|topic| topic.messages.len()).sum();
        Traffic { sampled: traffic.estimated || (listed as u64) < traffic.count, ..traffic }
    }

    /// Adds the reply of a node. Afterwards the topics are sorted, and none repeats.
    pub fn merge(&mut self, other: Traffic) {
        self.count += other.count;
        self.rate += other.rate;
        self.byte_rate += other.byte_rate;
        self.sampled |= other.sampled;
        self.estimated |= other.estimated;
        self.topics.extend(other.topics);
        self.topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        self.topics.dedup_by(|next, first| {
            let is_same = next.topic == first.topic;
            if is_same {
                first.count += next.count;
                first.rate += next.rate;
                first.messages.append(&mut next.messages);
                first.messages.sort_by_key(|message| message.at);
            }
            is_same
        });
    }
}
