//! The interface of this node that cluster discovery uses.

use cluster::{Cause, ClusterRank, Command, NodeName, Outcome};
use discovery::JoinFacts;
use serde_json::json;

use super::dial::Dialer;
use super::message::{ControlCommand, ControlHandle};
use crate::alarms::AlarmKind;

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

    async fn introduce(&self, name: NodeName, cluster_name: &str) -> Option<JoinFacts> {
        self.dialer.introduce(name, cluster_name).await
    }

    fn report_needed_join(&self, join: Option<(&NodeName, &NodeName)>) {
        let Some((joiner, target)) = join else { return self.control.deactivate_alarm(AlarmKind::DiscoveryNeedsJoin) };
        let message = format!(
            "Discovery cannot join {joiner} and {target}, which has the older data. Run `flockmq cluster join {target}` \
             on {joiner}, which sets the data there aside. If they should stay apart, change the discovery source"
        );
        let details = json!({ "joiner": joiner.as_str(), "target": target.as_str() });
        self.control.update_alarm(AlarmKind::DiscoveryNeedsJoin, details, message);
    }

    fn report_needed_invitation(&self, own: &NodeName, member: &str) {
        let advice = crate::doctor::invitation_advice(own.as_str(), member);
        let message = format!("{member} has not invited this node. To join it, {advice}");
        let details = json!({ "joiner": own.as_str(), "target": member });
        self.control.update_alarm(AlarmKind::DiscoveryNeedsJoin, details, message);
    }

    fn dial(&self, name: NodeName) {
        self.control.tell(ControlCommand::DialDiscovered(name));
    }

    async fn join(&self, name: NodeName) -> Outcome {
        let outcome = self.control.ask(|reply| ControlCommand::Cluster(Command::Join(name), reply));
        outcome.await.unwrap_or(Outcome::Failed(Cause::Closed))
    }
}
