//! Asks the other nodes for their oldest unsent records of given order keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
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

    pub(super) fn has_peers(&self) -> bool {
        self.node.has_peers()
    }

    pub(super) async fn query_oldest_stamps(&self, resource: &str, keys: &BTreeSet<u64>) -> OldestStamps {
        let mut peers = self.node.cluster_status().await.running_nodes;
        self.silent_since.lock().retain(|peer, since| since.elapsed() < SILENCE && peers.contains(peer));
        peers.retain(|peer| *peer != self.node.name() && !self.silent_since.lock().contains_key(peer));
        // `admin/src/api/resources.rs` answers this query.
        let body = json!({"FirstStamps": [resource, keys]}).to_string().into_bytes();
        let mut all = OldestStamps::default();
        for (peer, answer) in peers.iter().zip(join_all(peers.iter().map(|peer| self.query_peer(peer, &body))).await) {
            match answer {
                Some(firsts) => all.merge(firsts),
                None => _ = self.silent_since.lock().insert(peer.clone(), Instant::now()),
            }
        }
        all
    }

    async fn query_peer(&self, peer: &str, body: &[u8]) -> Option<OldestStamps> {
        let asked = self.node.ask_member(NodeName::parse(peer).ok()?, body.to_vec(), ANSWER_LIMIT);
        serde_json::from_slice(&asked.await.ok()?.ok()?).ok()
    }
}
