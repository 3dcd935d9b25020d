//! Elects the node that holds the one connection of a bridge. As for a source, it needs no quorum: the remote broker allows
//! only one connection with a client id.

use std::path::PathBuf;
use std::time::Duration;

use cluster::NodeName;
use futures_util::future::join_all;
use node::{LifecyclePhase, Node};
use platform::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use serde_json::json;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::status::BridgeState;

/// The file in the data directory that lets a node without peers connect despite `wait_for_cluster`. It has the id of the
/// cluster for which that holds, or is empty for any cluster.
pub const START_MARKER: &str = "bridges_started";
const PEER_LIMIT: Duration = Duration::from_secs(3);
/// Number of polls in a row that a node must win before it connects. Two keep nodes that start together from both
/// connecting. A silent peer may still have the connection, and so gets more time.
const WINS_WITH_PEERS: u32 = 2;
const WINS_WITH_SILENT_PEERS: u32 = 4;

/// The part of a node in the connection of a bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeRole {
    pub(super) is_candidate: bool,
    pub(super) is_active: bool,
    pub(super) state: BridgeState,
    pub(super) error: Option<String>,
    /// The filters of the messages that the node forwards for its own clients.
    #[serde(default)]
    pub(super) forwards: Vec<String>,
    /// True while the node starts, joins or stops. Its bridges then say nothing about its settings.
    #[serde(default)]
    pub(super) is_changing: bool,
}

/// The answers of the running peers; `None` for a silent one.
pub(super) type Poll = Vec<(String, Option<BridgeRole>)>;

/// Polls the running peers. `admin/src/api/bridges.rs` answers.
pub(super) async fn poll_peers(node: &Node, bridge: &str) -> Poll {
    let mut peers = if node.has_peers() { node.cluster_status().await.running_nodes } else { Vec::new() };
    peers.retain(|peer| peer != node.name());
    let body = json!({"BridgeRole": bridge}).to_string().into_bytes();
    let ask = |peer: &String| {
        let asked = NodeName::parse(peer).ok().map(|name| node.ask_member(name, body.clone(), PEER_LIMIT));
        async move { serde_json::from_slice::<BridgeRole>(&asked?.await.ok()?.ok()?).ok() }
    };
    let answers = join_all(peers.iter().map(ask).collect::<Vec<_>>()).await;
    peers.into_iter().zip(answers).collect()
}

pub(super) struct Election {
    node: String,
    /// The seed of the ranks. It differs for each bridge, so that the connections spread over the nodes.
    seed: u64,
    wins: u32,
}

impl Election {
    pub fn new(node: &str, bridge: &str) -> Election {
        Election { node: node.to_owned(), seed: xxh3_64(bridge.as_bytes()), wins: 0 }
    }

    /// Returns whether this node should have the connection after a poll.
    pub fn decide(&mut self, own: &BridgeRole, phase: LifecyclePhase, poll: &Poll) -> bool {
        let rank = |role: &BridgeRole, node: &str| (role.is_active, xxh3_64_with_seed(node.as_bytes(), self.seed));
        let answers = poll.iter().filter_map(|(peer, role)| Some((peer, role.as_ref()?)));
        let best = answers.filter(|(_, role)| role.is_candidate || role.is_active).map(|(peer, role)| rank(role, peer));
        let (best, own_rank) = (best.max(), rank(own, &self.node));
        if !own.is_candidate {
            self.wins = 0;
            // A stopping node without a successor keeps the connection for its last messages.
            return own.is_active && phase == LifecyclePhase::Stopping && best.is_none();
        }
        self.wins = if best < Some(own_rank) { self.wins.saturating_add(1) } else { 0 };
        let needed = match poll.iter().any(|(_, role)| role.is_none()) {
            _ if own.is_active || poll.is_empty() => 1,
            true => WINS_WITH_SILENT_PEERS,
            false => WINS_WITH_PEERS,
        };
        self.wins >= needed
    }
}

/// The file [`START_MARKER`].
pub(super) struct StartMarker {
    path: PathBuf,
    text: Option<String>,
}

impl StartMarker {
    pub fn new(node: &Node) -> StartMarker {
        StartMarker { path: node.settings().node.data_dir.join(START_MARKER), text: None }
    }

    /// Returns whether this node may connect. A node with peers may, and keeps that right when the peers fail. It loses the
    /// right when it leaves their cluster.
    pub async fn allows(&mut self, node: &Node) -> bool {
        let cluster = node.cluster_id().await.id.to_string();
        if self.text.as_ref() == Some(&cluster) {
            return true;
        }
        if node.has_peers() && node.cluster_status().await.running_nodes.len() > 1 {
            self.write(cluster).await;
            return true;
        }
        if self.text.as_deref() != Some("") {
            let path = self.path.clone();
            self.text = spawn_blocking(|| std::fs::read_to_string(path).ok()).await.ok().flatten();
        }
        self.text.as_ref().is_some_and(|text| text.is_empty() || *text == cluster)
    }

    pub async fn write(&mut self, text: String) {
        self.text = Some(text.clone());
        let path = self.path.clone();
        if let Ok(Err(why)) =
            spawn_blocking(move || platform::atomic_file::write_atomically(&path, text.as_bytes())).await
        {
            tracing::warn!(file = %self.path.display(), %why, "a node cannot note that its bridges may connect");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING: LifecyclePhase = LifecyclePhase::Running;

    fn role(is_candidate: bool, is_active: bool) -> BridgeRole {
        BridgeRole { is_candidate, is_active, ..BridgeRole::default() }
    }

    /// Returns the number of the first of nine equal polls after which the node has the connection.
    fn first_win(node: &str, own: &BridgeRole, phase: LifecyclePhase, peer: (&str, Option<BridgeRole>)) -> Option<u32> {
        let (mut election, poll) = (Election::new(node, "b"), vec![(peer.0.to_owned(), peer.1)]);
        (1..10).find(|_| election.decide(own, phase, &poll))
    }

    #[test]
    fn one_of_two_equal_nodes_wins_and_none_displaces_an_active_one() {
        for (is_active, polls) in [(false, 2), (true, 1)] {
            let both = role(true, is_active);
            let mut wins =
                [("a", "b"), ("b", "a")].map(|(own, peer)| first_win(own, &both, RUNNING, (peer, Some(both.clone()))));
            wins.sort_unstable();
            assert_eq!(wins, [None, Some(polls)]);
        }
        for (own, peer) in [("a", "b"), ("b", "a")] {
            assert_eq!(first_win(own, &role(true, false), RUNNING, (peer, Some(role(false, true)))), None);
            assert_eq!(first_win(own, &role(true, true), RUNNING, (peer, Some(role(true, false)))), Some(1));
            assert_eq!(first_win(own, &role(true, false), RUNNING, (peer, None)), Some(4));
        }
    }

    #[test]
    fn a_stopping_node_keeps_the_connection_only_without_a_successor() {
        let stopping = |peer| first_win("a", &role(false, true), LifecyclePhase::Stopping, ("b", Some(peer)));
        assert_eq!([role(true, false), role(false, false)].map(stopping), [None, Some(1)]);
    }
}
