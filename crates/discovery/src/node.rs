//! The interface through which discovery queries and controls the local node.

use std::future::Future;

use cluster::{Cause, ClusterId, ClusterRank, DiscoveryMode, NodeName, Outcome};

use crate::JoinFacts;

/// The state of the node when a round begins.
pub struct NodeState {
    pub rank: ClusterRank,
    /// The cluster that lists an absent member with this node's name, if any. This node then joins only that cluster.
    pub missed_by: Option<ClusterId>,
    /// True if a join would delete something.
    pub has_data: bool,
    pub mode: DiscoveryMode,
    /// Members in service, this node included.
    pub running: Vec<NodeName>,
    pub stopped: Vec<NodeName>,
    /// Former members that have left, or that an operator has removed.
    pub removed: Vec<NodeName>,
}

/// The running node.
pub trait Node: 'static {
    /// Returns the state of this node, or `None` if the node is stopping.
    fn state(&self) -> impl Future<Output = Option<NodeState>>;

    /// Asks the node with this name for the rank (precedence) of its cluster.
    ///
    /// # Errors
    /// The reason why no node of that name answered.
    fn query_cluster_rank(&self, name: NodeName) -> impl Future<Output = Result<ClusterRank, Cause>>;

    /// Tells the node with this name that this one has found it, if it has the same `cluster.name`. Returns `None` if it does
    /// not answer.
    fn introduce(&self, name: NodeName, cluster_name: &str) -> impl Future<Output = Option<JoinFacts>>;

    /// Raises the alarm for a join that only an operator can make, as the joiner and its target. `None` ends it.
    fn report_needed_join(&self, join: Option<(&NodeName, &NodeName)>);

    /// Raises the same alarm because that member has not invited this node.
    fn report_needed_invitation(&self, own: &NodeName, member: &str);

    /// Connects to a member of this cluster that has changed its name.
    fn dial(&self, name: NodeName);

    /// Joins the cluster of the node of that name.
    fn join(&self, name: NodeName) -> impl Future<Output = Outcome>;
}
