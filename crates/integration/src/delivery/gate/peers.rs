//! Asks the other nodes for their oldest unsent records of given order keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use node::Node;
use parking_lot::Mutex;
use serde_json::json;

use super::firsts::{ANSWER_LIMIT, OldestStamps};

/// Time for which a peer is skipped after it did not answer.
const SILENCE: Duration = Duration::from_secs(10);

pub struct Peers {
    pub(super) node: Arc<Node>,
    silent_since: Mutex<BTreeMap<String, Instant>>,
}

impl Peers {
    pub fn new(node: &Arc<Node>) -> Peers {
        Peers { node: node.clone(), silent_since: Mutex::default() }
    }

    pub(super) async fn query_oldest_stamps(&self, resource: &str, keys: &BTreeSet<u64>) -> OldestStamps {
        let mut peers = crate::peers::running(&self.node).await;
        self.silent_since.lock().retain(|peer, since| since.elapsed() < SILENCE && peers.contains(peer));
        peers.retain(|peer| !self.silent_since.lock().contains_key(peer));
        let ask = |peer| crate::peers::ask(&self.node, peer, json!({"FirstStamps": [resource, keys]}), ANSWER_LIMIT);
        let mut all = OldestStamps::default();
        for (peer, answer) in peers.iter().zip(join_all(Vec::from_iter(peers.iter().map(|peer| ask(peer)))).await) {
            match answer {
                Ok(firsts) => all.merge(firsts),
                Err(_) => _ = self.silent_since.lock().insert(peer.clone(), Instant::now()),
            }
        }
        all
    }
}
