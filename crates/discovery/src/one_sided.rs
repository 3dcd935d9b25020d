//! Discovery in which only one of two nodes, the *finder*, learns the name of the other (decisions/cluster.md#discovery-and-joins). Pure: no I/O happens here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::discovery::Candidate;
use cluster::{ClusterRank, NodeName};
use serde::{Deserialize, Serialize};

/// Time for which a finder stays a candidate of the node that it has found.
const FINDER_LIFETIME: Duration = Duration::from_secs(60);
const FINDERS_MAX: usize = 32;
/// Time after which a candidate that should join counts as unable to. It has had three rounds by then.
const JOIN_PATIENCE: Duration = Duration::from_secs(20);

/// Says whether a node joins an older cluster by itself. Nodes tell it each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JoinPolicy {
    Automatic,
    /// The node's discovery is `manual`, or an operator has switched it off.
    ByCommand,
    /// The node has left its cluster, or waits to join the cluster of a member that it replaces.
    Suspended,
}

/// The answer of a node to its finder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JoinFacts {
    pub policy: JoinPolicy,
    pub cluster_name: String,
    /// The rank of a single node hides this while its discovery is off.
    pub has_data: bool,
}

/// A candidate that this node does not join by the ranks.
pub(super) struct Outsider {
    pub candidate: Candidate,
    pub facts: JoinFacts,
}

impl Outsider {
    /// True if the candidate would have precedence with its discovery on.
    pub fn precedes(&self, own: ClusterRank) -> bool {
        let mut rank = self.candidate.rank;
        rank.standing.is_blank &= !self.facts.has_data;
        rank.precedes(own)
    }

    /// True if a finder with this rank may join the candidate instead.
    pub fn may_be_joined(&self, own: ClusterRank, cluster_name: &str, is_any_silent: bool) -> bool {
        // With a second member, an old node without data would outrank the data of a node that is down at the moment.
        let endangers_data = is_any_silent && !self.facts.has_data && self.precedes(own);
        own.standing.is_blank && self.facts.cluster_name == cluster_name && !endangers_data
    }
}

/// The nodes that have found this one lately.
#[derive(Default)]
pub(super) struct Finders(BTreeMap<NodeName, Instant>);

impl Finders {
    /// Returns true if the finder is new.
    pub fn add(&mut self, name: NodeName, now: Instant) -> bool {
        (self.0.len() < FINDERS_MAX || self.0.contains_key(&name)) && self.0.insert(name, now).is_none()
    }

    pub fn names(&mut self, now: Instant) -> Vec<String> {
        self.0.retain(|_, at| now < *at + FINDER_LIFETIME);
        self.0.keys().map(NodeName::to_string).collect()
    }
}

/// The candidates that are outside this node's cluster and have no precedence, with the time of their first such round.
#[derive(Default)]
pub(super) struct AwaitedNodes(BTreeMap<NodeName, Instant>);

impl AwaitedNodes {
    /// Takes those candidates of a round, and returns the ones that do not join by themselves.
    pub fn update(&mut self, candidates: &[(NodeName, JoinPolicy)], now: Instant) -> Vec<NodeName> {
        let (earlier, mut unjoined) = (std::mem::take(&mut self.0), Vec::new());
        for (name, policy) in candidates.iter().filter(|(_, policy)| *policy != JoinPolicy::Suspended) {
            let since = earlier.get(name).copied().unwrap_or(now);
            self.0.insert(name.clone(), since);
            if *policy == JoinPolicy::ByCommand || now >= since + JOIN_PATIENCE {
                unjoined.push(name.clone());
            }
        }
        unjoined
    }
}

#[cfg(test)]
mod tests {
    use super::JoinPolicy::*;
    use super::*;

    fn name(text: &str) -> NodeName {
        NodeName::parse(text).expect("a name")
    }

    #[test]
    fn a_node_with_automatic_discovery_gets_time_to_join_and_one_that_has_left_is_not_awaited() {
        let (mut awaited, now) = (AwaitedNodes::default(), Instant::now());
        let all = [(name("a@h"), Automatic), (name("b@h"), ByCommand), (name("c@h"), Suspended)];
        assert_eq!(awaited.update(&all, now), [name("b@h")]);
        assert_eq!(awaited.update(&all, now + JOIN_PATIENCE), [name("a@h"), name("b@h")]);
        assert_eq!(awaited.update(&[], now + JOIN_PATIENCE), []);
        assert_eq!(awaited.update(&all, now + JOIN_PATIENCE), [name("b@h")]);
    }

    #[test]
    fn finders_are_limited_in_number_and_time() {
        let (mut finders, now) = (Finders::default(), Instant::now());
        assert_eq!((0..100).filter(|n| finders.add(name(&format!("n{n}@h")), now)).count(), FINDERS_MAX);
        assert!(!finders.add(name("n0@h"), now + FINDER_LIFETIME / 2));
        assert_eq!(finders.names(now + FINDER_LIFETIME), ["n0@h"]);
    }
}
