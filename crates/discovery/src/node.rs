//! The interface through which discovery queries and controls the local node.

use std::future::Future;

use cluster::{Cause, ClusterId, NodeName, Outcome, Rank};

/// The state of the node when a round begins.
pub struct NodeState {
    pub rank: Rank,
    /// The cluster that lacks a member with this node's name, if any. The node then joins only that cluster.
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

    /// Asks the node of that name for its cluster.
    ///
    /// # Errors
    /// The reason why no node of that name answered.
    fn identify(&self, name: NodeName) -> impl Future<Output = Result<Rank, Cause>>;

    /// Connects to a member of this cluster that has changed its name.
    fn dial(&self, name: NodeName);

    /// Joins the cluster of the node of that name.
    fn join(&self, name: NodeName) -> impl Future<Output = Outcome>;
}
