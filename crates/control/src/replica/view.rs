//! The members of the cluster, as the replicas get to know them.

use broker::routing::routes::Destination;
use consensus::{MemberState, NodeKey};

/// The cluster as the control thread sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    pub own: NodeKey,
    pub name: String,
    pub incarnation: u64,
    pub others: Vec<OtherNode>,
}

/// Another current or former member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherNode {
    pub key: NodeKey,
    pub name: String,
    pub standing: MemberState,
    pub destination: Option<Destination>,
}

impl ClusterView {
    /// True if the cluster has other members, but none of them runs.
    pub fn are_all_others_down(&self) -> bool {
        let any = |standing| self.others.iter().any(|other| other.standing == standing);
        !any(MemberState::Running) && (any(MemberState::Down) || any(MemberState::Ended))
    }

    pub fn node_name(&self, node: NodeKey) -> String {
        let other = self.others.iter().find(|other| other.key == node).map(|other| &*other.name);
        other.unwrap_or(if node == self.own { &self.name } else { "an unknown node" }).to_owned()
    }

    pub fn sorted_node_names(&self, nodes: &[NodeKey]) -> Vec<String> {
        let mut names: Vec<String> = nodes.iter().map(|node| self.node_name(*node)).collect();
        names.sort();
        names
    }
}
