//! The publishes and subscriptions that the ACL has denied to each client since it connected.
//!
//! The counts are in a table of the shard, not in the connection, so a client without denials costs no memory.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use broker::access::Operation;

use crate::status::{Denials, DeniedAction};

/// Maximum number of clients whose ACL denials are kept, for all shards of a node together.
const OF_NODE_MAX: usize = 20_000;
/// Maximum number of characters that are kept of a denied topic.
const TOPIC_CHARS_MAX: usize = 256;

/// The ACL denials of a shard's clients, by a keyed hash of the client id. When `recent` is full it replaces `older`, so the
/// clients with the oldest denials are forgotten.
pub struct DenialTable {
    hasher: RandomState,
    recent: HashMap<u64, Denials>,
    older: HashMap<u64, Denials>,
    recent_max: usize,
}

impl DenialTable {
    pub fn new(shards: usize) -> DenialTable {
        let recent_max = OF_NODE_MAX.div_ceil(2 * shards.max(1));
        DenialTable { hasher: RandomState::new(), recent: HashMap::new(), older: HashMap::new(), recent_max }
    }

    /// Counts a denial. `at` is in milliseconds since 1970.
    #[cold]
    pub fn record_denial(&mut self, client: &str, operation: Operation, topic: &str, at: u64) {
        let key = self.hasher.hash_one(client);
        let mut denials = self.remove_by_hash(key).unwrap_or_default();
        let (count, action, qos, retain) = match operation {
            Operation::Publish { qos, retain } => (&mut denials.publish, DeniedAction::Publish, qos, retain),
            Operation::Subscribe { qos } | Operation::Receive { qos } => {
                (&mut denials.subscribe, DeniedAction::Subscribe, qos, false)
            }
        };
        *count += 1;
        (denials.last_qos, denials.last_retain) = (qos as u8, retain);
        (denials.last_action, denials.last_at) = (action, at);
        denials.last_topic.clear();
        denials.last_topic.extend(topic.chars().take(TOPIC_CHARS_MAX));
        if self.recent.len() >= self.recent_max {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(key, denials);
    }

    /// Forgets the denials of a client's earlier connection.
    pub fn forget(&mut self, client: &str) {
        if !self.recent.is_empty() || !self.older.is_empty() {
            self.remove_by_hash(self.hasher.hash_one(client));
        }
    }

    pub fn for_client(&self, client: &str) -> Option<Denials> {
        let key = self.hasher.hash_one(client);
        self.recent.get(&key).or_else(|| self.older.get(&key)).cloned()
    }

    fn remove_by_hash(&mut self, key: u64) -> Option<Denials> {
        self.recent.remove(&key).or_else(|| self.older.remove(&key))
    }
}

#[cfg(test)]
mod tests {
    use mqtt::QoS;

    use super::*;

    #[test]
    fn a_full_table_keeps_the_clients_that_are_still_denied() {
        let operation = Operation::Subscribe { qos: QoS::AtMostOnce };
        let mut table = DenialTable::new(100);
        for at in 0..1_000 {
            table.record_denial(&at.to_string(), operation, "t", at);
            table.record_denial("busy", operation, &"ä".repeat(300), at);
        }
        assert!(table.recent.len() + table.older.len() <= OF_NODE_MAX / 100);
        assert!(table.for_client("0").is_none() && table.for_client("950").is_some());
        let busy = table.for_client("busy").unwrap();
        assert_eq!((busy.publish, busy.subscribe, busy.last_at), (0, 1_000, 999));
        assert_eq!(busy.last_topic, "ä".repeat(TOPIC_CHARS_MAX));
        table.forget("busy");
        assert_eq!(table.for_client("busy"), None);
    }
}
