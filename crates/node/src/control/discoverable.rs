//! The interface of this node that cluster discovery uses.

use cluster::{Cause, ClusterRank, Command, NodeName, Outcome};

use super::dial::Dialer;
use super::message::{ControlCommand, ControlHandle};

/// Adapter through which discovery queries the control thread and other nodes.
pub struct DiscoveryAdapter {
    pub control: ControlHandle,
    pub dialer: Dialer,
}

impl discovery::Node for DiscoveryAdapter {
    async fn state(&self) -> Option<discovery::NodeState> {
        self.control.ask(ControlCommand::DiscoveryState).await.ok()
    }

    async fn query_cluster_rank(&self, name: NodeName) -> Result<ClusterRank, Cause> {
        self.dialer.probe_identity(name).await.map(|peer| peer.rank())
    }

    fn dial(&self, name: NodeName) {
        self.control.tell(ControlCommand::DialDiscovered(name));
    }

    async fn join(&self, name: NodeName) -> Outcome {
        let outcome = self.control.ask(|reply| ControlCommand::Cluster(Command::Join(name), reply));
        outcome.await.unwrap_or(Outcome::Failed(Cause::Closed))
    }
}
