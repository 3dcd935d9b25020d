//! Elects the *active* node, which has the one link of a bridge or a source. It needs no quorum: the remote broker allows only
//! one connection with a client id.
//!
//! Each node polls its running peers. It becomes active if no peer is active and no candidate has a higher rank. It stays
//! active unless a peer with a higher rank is active too.

use std::time::Duration;

use futures_util::future::join_all;
use node::{LifecyclePhase, Node};
use serde::de::DeserializeOwned;
use serde_json::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::peers;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout of a poll.
const PEER_LIMIT: Duration = Duration::from_secs(3);

/// The answer of a node to a poll.
pub(crate) trait Report: DeserializeOwned {
    /// Number of polls in a row that a node with peers must win before it connects: if all of them answer, and if one is silent.
    const WINS: [u32; 2];

    fn is_candidate(&self) -> bool;

    fn is_active(&self) -> bool;
}

/// The answers of the running peers; `None` for a silent one.
pub(crate) type Poll<R> = Vec<(String, Option<R>)>;

/// Polls the running peers, each with its query.
pub(crate) async fn poll_peers<R: Report>(node: &Node, query: impl Fn(&str) -> Value) -> Poll<R> {
    let all = peers::running(node).await;
    let answers =
        join_all(Vec::from_iter(all.iter().map(|peer| peers::ask(node, peer, query(peer), PEER_LIMIT)))).await;
    all.into_iter().zip(answers.into_iter().map(Result::ok)).collect()
}

pub(crate) struct Election {
    node: String,
    /// The seed of the ranks. It differs for each name, so that the links spread over the nodes.
    seed: u64,
    wins: u32,
}

impl Election {
    pub fn new(node: &str, name: &str) -> Election {
        Election { node: node.to_owned(), seed: xxh3_64(name.as_bytes()), wins: 0 }
    }

    /// Returns whether this node should be active after a poll.
    pub fn decide<R: Report>(&mut self, own: &R, phase: LifecyclePhase, poll: &Poll<R>) -> bool {
        let rank = |report: &R, node: &str| (report.is_active(), xxh3_64_with_seed(node.as_bytes(), self.seed));
        let answers = poll.iter().filter_map(|(peer, report)| Some((peer, report.as_ref()?)));
        let rivals = answers.filter(|(_, report)| report.is_candidate() || report.is_active());
        let best = rivals.map(|(peer, report)| rank(report, peer)).max();
        if !own.is_candidate() {
            self.wins = 0;
            // A stopping node without a successor keeps the link for its last messages.
            return own.is_active() && phase == LifecyclePhase::Stopping && best.is_none();
        }
        self.wins = if best < Some(rank(own, &self.node)) { self.wins.saturating_add(1) } else { 0 };
        let has_silent_peer = poll.iter().any(|(_, report)| report.is_none());
        self.wins >= if own.is_active() || poll.is_empty() { 1 } else { R::WINS[usize::from(has_silent_peer)] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::BridgeRole;
    use crate::source::SourceReport;

    const RUNNING: LifecyclePhase = LifecyclePhase::Running;

    fn role(is_candidate: bool, is_active: bool) -> BridgeRole {
        let json = serde_json::json!({"is_candidate": is_candidate, "is_active": is_active, "state": "connecting"});
        serde_json::from_value(json).unwrap()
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

    #[test]
    fn a_source_waits_neither_for_a_silent_peer_nor_for_one_that_stops() {
        let report = |json| serde_json::from_str::<SourceReport>(json).ok();
        let own = report(r#"{"is_candidate": true, "is_active": false, "demand": null}"#).unwrap();
        let wins = |peer| Election::new("a", "s").decide(&own, RUNNING, &vec![("b".to_owned(), report(peer))]);
        let peers =
            ["", r#"{"is_candidate": false, "is_active": true}"#, r#"{"is_candidate": true, "is_active": true}"#];
        assert_eq!(peers.map(wins), [true, true, false]);
    }
}
