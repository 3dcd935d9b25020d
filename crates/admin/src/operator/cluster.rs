//! Membership of the cluster, and automatic discovery.

use std::time::Duration;

use crate::api::cluster::{
    Cluster, ClusterCause, ClusterError, ClusterStatus, Discovery, JoinPlan, MembershipChange,
};
use crate::api::{Code, Refusal, Result};
use cluster::{Cause, ClusterId, Command, NodeName, Outcome};
use node::doctor::Finding;

use super::Operator;
use node::control::message::ControlCommand;
use node::replica::{self, ReplicaMessage};

/// Time for other nodes to take over the lead and the vote of a node that leaves.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for links to all members after a join, and for the notices to a former cluster.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster for Operator {
    async fn cluster_status(&self) -> ClusterStatus {
        self.status().await
    }

    async fn cluster_join(&self, target: String) -> Result<MembershipChange> {
        let change = self.change_membership(target, Command::Join).await?;
        replica::until(&self.shards, ReplicaMessage::IsReady).await;
        Ok(change)
    }

    async fn cluster_join_plan(&self, target: String) -> Result<Option<JoinPlan>> {
        let Ok(name) = NodeName::parse(&target) else {
            return Err(ClusterError::about(ClusterCause::NodeDown, target).into());
        };
        match self.run_command(Command::JoinDryRun(name)).await {
            Outcome::WouldJoin(plan) => {
                let stats = self.metrics.stats().await;
                let count = |name: &str| stats.get(name).copied().unwrap_or(0);
                let backup = self.control.ask(ControlCommand::BackupDir).await.unwrap_or_default();
                Ok(Some(JoinPlan {
                    node: target,
                    leaves: plan.leaves.iter().map(|name| name.to_string()).collect(),
                    clients: count("live_connections.count"),
                    sessions: count("sessions.count"),
                    retained: count("retained.count"),
                    delayed: if self.delayed.has_copies { 0 } else { count("delayed.count") },
                    backup: backup.display().to_string(),
                }))
            }
            Outcome::Ignored => Ok(None),
            Outcome::Failed(cause) => Err(ClusterError::about(cluster_cause(cause), target).into()),
            Outcome::Done => Err(ClusterError::about(ClusterCause::Failed, target).into()),
        }
    }

    async fn cluster_leave(&self) -> Result<MembershipChange> {
        let former = self.cluster_id().await;
        let handed_over = async {
            replica::until(&self.shards, ReplicaMessage::HasImported).await;
            replica::until(&self.shards, |reply| ReplicaMessage::SetStopping(true, reply)).await;
        };
        let is_handed_over = tokio::time::timeout(HAND_OVER_LIMIT, handed_over).await.is_ok();
        let outcome = if is_handed_over { Some(self.run_command(Command::Leave).await) } else { None };
        replica::ask(&self.shards, |reply| ReplicaMessage::SetStopping(false, reply)).await;
        match outcome {
            None => {
                let text = "the other nodes have not taken over the replicated sessions yet: see `emqx_ctl durable status`, and try again";
                Err(Refusal::new(Code::Unknown, "busy", text))
            }
            Some(Outcome::Failed(cause)) => Err(ClusterError::here(cluster_cause(cause)).into()),
            _ => Ok(self.settled(former).await),
        }
    }

    async fn cluster_force_leave(&self, target: String) -> Result<MembershipChange> {
        self.change_membership(target, Command::ForceLeave).await
    }

    async fn cluster_heal(&self) -> Result<ClusterStatus> {
        match self.run_command(Command::Heal).await {
            Outcome::Failed(cause) => Err(ClusterError::here(cluster_cause(cause)).into()),
            _ => Ok(self.status().await),
        }
    }

    async fn cluster_discovery(&self, switch: Option<bool>) -> Result<Discovery> {
        // The round that a switch starts has no answer yet.
        let answer = self.discovery.last_answer();
        if let Some(on) = switch {
            let command = if on { Command::DiscoveryOn } else { Command::DiscoveryOff };
            if let Outcome::Failed(cause) = self.run_command(command).await {
                return Err(ClusterError::here(cluster_cause(cause)).into());
            }
            self.discovery.start_round();
        }
        let switch = self.control.ask(ControlCommand::DiscoverySwitch).await.unwrap_or_default();
        let is_on = switch == cluster::Discovery::On;
        Ok(Discovery {
            strategy: self.discovery_strategy.clone(),
            enabled: is_on && self.discovery_strategy != "manual",
            answer: answer.filter(|_| is_on),
        })
    }

    async fn cluster_doctor(&self, target: Option<String>) -> Vec<Finding> {
        self.examine(target).await
    }
}

impl Operator {
    async fn cluster_id(&self) -> ClusterId {
        self.control.ask(ControlCommand::ClusterId).await.unwrap_or_default()
    }

    async fn run_command(&self, command: Command) -> Outcome {
        let outcome = self.control.ask(|reply| ControlCommand::Cluster(command, reply));
        outcome.await.unwrap_or(Outcome::Failed(Cause::Closed))
    }

    async fn change_membership(
        &self,
        target: String,
        command: impl FnOnce(NodeName) -> Command,
    ) -> Result<MembershipChange> {
        let Ok(name) = NodeName::parse(&target) else {
            return Err(ClusterError::about(ClusterCause::NodeDown, target).into());
        };
        let former = self.cluster_id().await;
        let error = match self.run_command(command(name)).await {
            Outcome::Done => return Ok(self.settled(former).await),
            Outcome::Ignored => return Ok(MembershipChange::Ignored),
            // As in 4.4 this error does not name the node.
            Outcome::Failed(Cause::NodeNotInCluster) => ClusterError::here(ClusterCause::NodeNotInCluster),
            Outcome::Failed(cause) => ClusterError::about(cluster_cause(cause), target),
            Outcome::WouldJoin(_) => ClusterError::about(ClusterCause::Failed, target),
        };
        Err(error.into())
    }

    /// Waits until this node has links to all members, and until the members of its `former` cluster know that it left.
    async fn settled(&self, former: ClusterId) -> MembershipChange {
        let deadline = tokio::time::Instant::now() + SETTLE_TIMEOUT;
        loop {
            let status = self.status().await;
            let notices =
                self.control.ask(|reply| ControlCommand::PendingLeaveNotices { cluster: former, reply });
            let untold_nodes: Vec<_> =
                notices.await.unwrap_or_default().iter().map(NodeName::to_string).collect();
            let is_settled = status.stopped_nodes.is_empty() && untold_nodes.is_empty();
            if is_settled || tokio::time::Instant::now() >= deadline {
                return MembershipChange::Done { status, untold_nodes };
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// The API's word for a cause. Causes without a word of their own mean that the node is unavailable.
fn cluster_cause(cause: Cause) -> ClusterCause {
    match cause {
        Cause::BadCookie => ClusterCause::BadCookie,
        Cause::AlreadyInCluster => ClusterCause::AlreadyInCluster,
        Cause::NameMismatch => ClusterCause::NameMismatch,
        Cause::IncompatibleVersion => ClusterCause::IncompatibleVersion,
        Cause::BadCertificate => ClusterCause::BadCertificate,
        Cause::JoinInProgress => ClusterCause::JoinInProgress,
        Cause::NodeNotInCluster => ClusterCause::NodeNotInCluster,
        Cause::NoRoom => ClusterCause::Failed,
        Cause::NodeDown
        | Cause::NotAPeer
        | Cause::TimedOut
        | Cause::Myself
        | Cause::Closed
        | Cause::NotSupported => ClusterCause::NodeDown,
    }
}
