//! The clients that the ACL keeps from connecting, for their alarm. The shards add to the list, and each check of alarms reads it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker::access::Operation;
use parking_lot::RwLock;

/// Maximum number of clients in the list.
const CLIENTS_MAX: usize = 20;
/// Maximum number of characters that are kept of a client id or a topic.
const CHARS_MAX: usize = 200;
/// Time without a new denial after which a client leaves the list. Devices often wait two minutes between their attempts.
const KEPT_FOR: Duration = Duration::from_secs(180);

/// The last denial of each client, by client id.
#[derive(Default)]
pub struct CutOffClients(RwLock<BTreeMap<String, (Operation, String, Instant)>>);

impl CutOffClients {
    pub(crate) fn add(&self, client: &str, operation: Operation, topic: &str) {
        let [client, topic] = [client, topic].map(|text| String::from_iter(text.chars().take(CHARS_MAX)));
        let mut all = self.0.write();
        if all.len() < CLIENTS_MAX || all.contains_key(&client) {
            all.insert(client, (operation, topic, Instant::now()));
        }
    }

    /// Removes a client that was refused for a subscription, and has now connected.
    pub(crate) fn admit(&self, client: &str) {
        let is_listed = self.0.read().get(client).is_some_and(|(operation, ..)| !operation.is_publish());
        if is_listed {
            self.0.write().remove(client);
        }
    }

    /// Returns each client id with the operation and the topic that were denied.
    pub fn recent(&self) -> Vec<(String, Operation, String)> {
        let mut all = self.0.write();
        all.retain(|_, (.., at)| at.elapsed() < KEPT_FOR);
        all.iter().map(|(client, (operation, topic, _))| (client.clone(), *operation, topic.clone())).collect()
    }
}
