//! The interface through which discovery queries and controls the local node.

use std::future::Future;

use cluster::{Cause, ClusterId, ClusterRank, NodeName, Outcome};

/// The state of the node when a round begins.
pub struct NodeState {
    pub rank: ClusterRank,
    /// The cluster that lists an absent member with this node's name, if any. This node then joins only that cluster.
    pub missed_by: Option<ClusterId>,
    /// True if discovery is off: by a command, or because the node has left its cluster.
    pub stays_out: bool,
    /// Members in service, this node included.
    pub running: Vec<NodeName>,
    pub stopped: Vec<NodeName>,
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

    /// Connects to a member of this cluster that has changed its name.
    fn dial(&self, name: NodeName);

    /// Joins the cluster of the node of that name.
    fn join(&self, name: NodeName) -> impl Future<Output = Outcome>;
}
