//! Elects the one node that consumes the messages of a source. It needs no quorum, as the other system allows only one
//! connection.
//!
//! Each node polls its running peers. It becomes active if no peer is active and no standby peer has a higher rank. It stays
//! active unless a peer with a higher rank is active too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::NodeName;
use futures_util::future::join_all;
use node::LifecyclePhase;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::channel::{SourceChannel, SourceReport, WantedFilters};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout of a poll. An active peer that does not answer within this time is replaced.
const PEER_LIMIT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Active,
    Standby,
}

pub(crate) struct Election<'a> {
    pub channel: &'a Arc<SourceChannel>,
    pub role: watch::Sender<Role>,
    /// The topic filters that each peer last reported as wanted. Only the active node asks for them.
    demands: Mutex<BTreeMap<String, WantedFilters>>,
}

impl Election<'_> {
    pub fn new(channel: &Arc<SourceChannel>) -> Election<'_> {
        Election { channel, role: watch::Sender::new(Role::Standby), demands: Mutex::default() }
    }

    /// The topic filters that are wanted by this node and by each peer.
    pub fn all_wanted_filters(&self) -> Vec<WantedFilters> {
        self.demands.lock().values().cloned().chain([self.channel.demand.lock().clone()]).collect()
    }

    /// Takes part in the election until the node begins to stop.
    pub async fn run(&self) {
        let node = &self.channel.node;
        while node.phase() == LifecyclePhase::Running {
            let has_peers = node.has_peers();
            let mut peers = if has_peers { node.cluster_status().await.running_nodes } else { Vec::new() };
            peers.retain(|peer| *peer != node.name());
            // Keeps the filters of unreachable nodes, because messages are still queued for their persistent sessions.
            let is_cut = node.has_unreachable_peer();
            self.demands.lock().retain(|peer, _| is_cut || peers.contains(peer));
            let mut rivals = Vec::new();
            for (peer, answer) in peers.iter().zip(join_all(peers.iter().map(|peer| self.poll_peer(peer))).await) {
                let Some(report) = answer else { continue };
                rivals.extend(report.is_candidate.then(|| (report.is_active, self.rank(peer))));
                self.demands.lock().extend(report.demand.map(|demand| (peer.clone(), demand)));
            }
            let own = (self.is_active(), self.rank(node.name()));
            self.set_role(if rivals.iter().all(|rival| *rival < own) { Role::Active } else { Role::Standby });
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_active(&self) -> bool {
        *self.role.borrow() == Role::Active
    }

    fn set_role(&self, role: Role) {
        if *self.role.borrow() != role {
            tracing::info!(resource = self.channel.id, ?role, "the role of this node for a source has changed");
            self.channel.set_active(role == Role::Active);
            self.role.send_replace(role);
        }
    }

    /// The rank of a node in the election. It differs for each resource, so that sources spread over the nodes.
    fn rank(&self, node: &str) -> u64 {
        xxh3_64_with_seed(node.as_bytes(), xxh3_64(self.channel.id.as_bytes()))
    }

    /// Polls a peer for its state of the source. `admin/src/api/resources.rs` answers this query.
    async fn poll_peer(&self, peer: &str) -> Option<SourceReport> {
        let known = self.is_active().then(|| self.demands.lock().get(peer).map_or(0, |demand| demand.digest));
        let body = json!({"SourceReport": [self.channel.id, known]}).to_string().into_bytes();
        let asked = self.channel.node.ask_member(NodeName::parse(peer).ok()?, body, PEER_LIMIT);
        serde_json::from_slice(&asked.await.ok()?.ok()?).ok()
    }
}
