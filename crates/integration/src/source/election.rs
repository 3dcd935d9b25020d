//! The choice of the one node that takes the messages of a source. It needs no quorum, as the other system allows one connection.
//!
//! Each node polls its running peers. It becomes active if no peer is, and none with a higher rank stands by. It stays active unless a
//! peer with a higher rank is active too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::NodeName;
use futures_util::future::join_all;
use node::Phase;
use node::control::message::ControlCommand;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::inlet::{Demand, Inlet, Report};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A peer that is silent for so long loses the source.
const PEER_LIMIT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Active,
    Standby,
    /// This peer has never answered.
    WaitsFor(String),
}

/// The treatment of peers that have never answered, as those of an older version do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SilentPeers {
    Ignore,
    Await,
}

pub(crate) struct Election<'a> {
    pub inlet: &'a Arc<Inlet>,
    pub role: watch::Sender<Role>,
    silent_peers: SilentPeers,
    /// The last demand of each peer. Only the active node asks for it.
    demands: Mutex<BTreeMap<String, Demand>>,
}

impl Election<'_> {
    pub fn new(inlet: &Arc<Inlet>, silent_peers: SilentPeers) -> Election<'_> {
        Election { inlet, role: watch::Sender::new(Role::Standby), silent_peers, demands: Mutex::default() }
    }

    /// The demands of this node and its peers.
    pub fn demands(&self) -> Vec<Demand> {
        self.demands.lock().values().cloned().chain([self.inlet.demand.lock().clone()]).collect()
    }

    /// Takes part until the node begins to stop.
    pub async fn run(&self) {
        let (node, mut heard) = (&self.inlet.node, BTreeSet::new());
        while node.phase() == Phase::Running {
            let has_peers = node.shared.has_peers.load(Ordering::Relaxed);
            let mut peers = if has_peers { node.status().await.running_nodes } else { Vec::new() };
            peers.retain(|peer| *peer != node.name);
            heard.retain(|peer| peers.contains(peer));
            // Messages still wait for the persistent sessions of a node that is out of reach.
            let is_cut = node.shared.interest.load().is_cut();
            self.demands.lock().retain(|peer, _| is_cut || peers.contains(peer));
            let mut rivals = Vec::new();
            for (peer, answer) in peers.iter().zip(join_all(peers.iter().map(|peer| self.ask(peer))).await) {
                let Some(report) = answer else { continue };
                heard.insert(peer.clone());
                rivals.extend(report.is_candidate.then(|| (report.is_active, self.rank(peer))));
                self.demands.lock().extend(report.demand.map(|demand| (peer.clone(), demand)));
            }
            let own = (self.is_active(), self.rank(&node.name));
            let awaited =
                peers.iter().find(|peer| self.silent_peers == SilentPeers::Await && !heard.contains(*peer));
            self.set_role(match awaited {
                Some(peer) => Role::WaitsFor(peer.clone()),
                None if rivals.iter().all(|rival| *rival < own) => Role::Active,
                None => Role::Standby,
            });
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_active(&self) -> bool {
        *self.role.borrow() == Role::Active
    }

    fn set_role(&self, role: Role) {
        if *self.role.borrow() != role {
            tracing::info!(resource = self.inlet.id, ?role, "the role of this node for a source has changed");
            self.inlet.set_active(role == Role::Active);
            self.role.send_replace(role);
        }
    }

    /// Differs by resource, so that sources spread over the nodes.
    fn rank(&self, node: &str) -> u64 {
        xxh3_64_with_seed(node.as_bytes(), xxh3_64(self.inlet.id.as_bytes()))
    }

    /// `admin/src/api/resources.rs` answers this query.
    async fn ask(&self, peer: &str) -> Option<Report> {
        let known = self.is_active().then(|| self.demands.lock().get(peer).map_or(0, |demand| demand.digest));
        let body = json!({"SourceReport": [self.inlet.id, known]}).to_string().into_bytes();
        let (name, control) = (NodeName::parse(peer).ok()?, &self.inlet.node.control);
        let asked = control.ask(|reply| ControlCommand::AskMember { name, body, limit: PEER_LIMIT, reply });
        serde_json::from_slice(&asked.await.ok()?.ok()?).ok()
    }
}
