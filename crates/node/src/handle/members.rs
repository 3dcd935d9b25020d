//! The cluster as this node sees it: its members, the connections and requests to them, and changes of membership.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Cause, ClusterId, Command, DiscoveryMode, IncomingRequest, NodeName, Outcome};
use mqtt::Now;
use net::tls::installation::Certificate;
use tokio::sync::oneshot;

use super::Node;
use crate::control::message::ControlCommand;
use crate::doctor::{self, Finding, LocalNode, PortMode};
use crate::shard::message::ShardCommand;
use crate::status::{ClusterEvent, ClusterStatus, Link};

impl Node {
    pub async fn cluster_status(&self) -> ClusterStatus {
        self.ask_control(ControlCommand::Status).await
    }

    pub async fn cluster_id(&self) -> ClusterId {
        self.ask_control(ControlCommand::ClusterId).await
    }

    /// Returns the latest events of the cluster, the latest first.
    pub async fn cluster_events(&self) -> Vec<ClusterEvent> {
        self.ask_control(ControlCommand::Events).await
    }

    /// True if any peer is up.
    #[inline]
    pub fn has_peers(&self) -> bool {
        self.shared.has_peers.load(Ordering::Relaxed)
    }

    /// See [`crate::control::Dialer::lacks_secret`].
    pub fn lacks_cluster_secret(&self) -> bool {
        self.dialer.lacks_secret()
    }

    pub fn has_unreachable_peer(&self) -> bool {
        self.shared.interest.load().has_unreachable_peer()
    }

    /// Returns the shared subscription groups with members on any running node. The list may contain duplicates.
    pub async fn shared_groups(&self) -> Vec<Arc<str>> {
        self.ask_control(ControlCommand::SharedGroups).await
    }

    /// Sends a query to a member at once. The member gets it as [`crate::NodeEvent::PeerQuery`].
    pub fn ask_member(
        &self,
        name: NodeName,
        body: Vec<u8>,
        limit: Duration,
    ) -> oneshot::Receiver<Result<Vec<u8>, Cause>> {
        self.control.ask(|reply| ControlCommand::AskMember { name, body, limit, reply })
    }

    /// Answers a [`crate::NodeEvent::PeerQuery`].
    pub fn answer_member(&self, request: IncomingRequest, body: Vec<u8>) {
        self.control.tell(ControlCommand::Respond { request, body });
    }

    /// Runs a command such as join, leave or heal, and returns when it has finished.
    pub async fn change_membership(&self, command: Command) -> Outcome {
        let outcome = self.control.ask(|reply| ControlCommand::Cluster(command, reply));
        outcome.await.unwrap_or(Outcome::Failed(Cause::Closed))
    }

    /// Returns the members of a former cluster that do not know yet that this node has left it.
    pub async fn pending_leave_notices(&self, cluster: ClusterId) -> Vec<NodeName> {
        self.ask_control(|reply| ControlCommand::PendingLeaveNotices { cluster, reply }).await
    }

    /// Returns the directory to which the node's data is moved when it joins or leaves a cluster.
    pub async fn backup_dir(&self) -> PathBuf {
        self.ask_control(ControlCommand::BackupDir).await
    }

    pub async fn discovery_mode(&self) -> DiscoveryMode {
        self.ask_control(ControlCommand::DiscoverySwitch).await
    }

    /// True while the node refuses clients because it joins a cluster, and lacks the users and rules of that cluster.
    pub fn is_joining(&self) -> bool {
        self.shared.is_closed.load(Ordering::Acquire)
    }

    /// Returns when the records of the cluster arrived after a join, if clients are refused until its rules run.
    pub async fn awaited_rules(&self) -> Option<Now> {
        self.ask_control(ControlCommand::AwaitedRules).await
    }

    /// Reports that the rules of [`Node::awaited_rules`] run, so that clients are admitted.
    pub async fn confirm_rules_run(&self, arrived_at: Now) {
        self.ask_control(|reply| ControlCommand::RulesRun(arrived_at, reply)).await;
    }

    /// Returns the status of the connections to the other members.
    pub async fn links(&self) -> Vec<Link> {
        let backlogs = self.ask_all(ShardCommand::LaneBacklogs).await.into_iter().flatten().collect();
        self.ask_control(|reply| ControlCommand::Links { backlogs, reply }).await
    }

    /// Raises or ends the alarms about messages that wait too long for a peer.
    pub async fn check_lane_lags(&self) {
        self.control.tell(ControlCommand::LaneLags(self.ask_all(ShardCommand::LaneLags).await.concat()));
    }

    /// Returns the running members to which this node has no data lane.
    pub async fn members_without_lane(&self) -> Vec<String> {
        self.ask_control(ControlCommand::UnreachedNodes).await
    }

    /// Returns those of `nodes` that run as two processes.
    pub async fn duplicate_members(&self, nodes: Vec<String>) -> Vec<String> {
        self.ask_control(|reply| ControlCommand::DuplicateNodes { nodes, reply }).await
    }

    /// Returns the certificate for connections between nodes, if they use TLS.
    pub fn cluster_certificate(&self) -> Option<Certificate> {
        self.dialer.bus.certificate()
    }

    pub fn cluster_expiries(&self) -> Vec<net::tls::expiry::Expiry> {
        self.dialer.bus.expiries()
    }

    /// Connects to each of `targets` step by step, and returns what works and what does not.
    pub async fn diagnose_connections(&self, targets: Vec<String>) -> Vec<Finding> {
        let bus = &self.dialer.bus;
        let own = LocalNode {
            name: self.name.clone(),
            mode: bus.epmd.map_or(PortMode::Ekka, PortMode::Epmd),
            ekka_port: |name| cluster::port_of(name.split('@').next().unwrap_or(name)),
            ipv6: bus.ipv6,
            tls: bus.tls.is_some(),

            certificate_until_ms: bus.certificate().map(|certificate| certificate.not_after),
        };
        doctor::diagnose_connections(own, Arc::new(self.dialer.clone()), targets).await
    }
}
