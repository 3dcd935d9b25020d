//! Distinguishes a forbidden topic from an account without any permission. Both get `not_authorized` (decisions/rules.md#bad-records).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};

use mqtt::Message;

const TOPICS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct DenialTracker {
    accepted: u64,
    /// The hashes of the denied topics, each with the value of `accepted` at its first denial.
    denied: HashMap<u64, u64>,
}

impl DenialTracker {
    pub fn record_accepted(&mut self, message: &Message) {
        self.accepted += 1;
        if !self.denied.is_empty() {
            self.denied.remove(&topic_hash(message));
        }
    }

    /// Returns true if the topic is forbidden: the broker has denied it both before and after it accepted another one.
    pub fn record_denied(&mut self, message: &Message) -> bool {
        if self.denied.len() >= TOPICS_MAX {
            self.denied.clear();
        }
        *self.denied.entry(topic_hash(message)).or_insert(self.accepted) < self.accepted
    }
}

fn topic_hash(message: &Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(message.view().topic.as_bytes());
    hasher.finish()
}
