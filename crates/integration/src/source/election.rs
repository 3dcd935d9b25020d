//! The part of a source in the election of its active node. The polls also carry the filters that each node wants.

use std::sync::Arc;

use node::LifecyclePhase;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::channel::{SourceChannel, WantedFilters};
use crate::link::election::{Election, POLL_INTERVAL, Report, poll_peers};

/// The state of a source that peers poll.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceReport {
    /// Whether the node takes part in the election, as the active node or as a standby.
    is_candidate: bool,
    is_active: bool,
    demand: Option<WantedFilters>,
}

/// A source sends nothing, so a node takes over at once, also from a peer that is silent or is still disconnecting.
impl Report for SourceReport {
    const WINS: [u32; 2] = [1, 1];

    fn is_candidate(&self) -> bool {
        self.is_candidate
    }

    fn is_active(&self) -> bool {
        self.is_active && self.is_candidate
    }
}

impl SourceChannel {
    /// Takes part in the election until the source or its node begins to stop. `follow` gets each change of `is_active`.
    pub(crate) async fn stand_for_election<F: Future<Output = ()>>(&self, follow: impl Fn(bool) -> F) {
        let (node, mut election) = (&self.node, Election::new(self.node.name(), &self.id));
        let rounds = async {
            while node.phase() == LifecyclePhase::Running {
                let own = SourceReport { is_candidate: true, is_active: self.metrics.lock().is_active, demand: None };
                // Only the active node asks for the filters.
                let known = |peer: &str| self.demands_of_peers.lock().get(peer).map_or(0, |demand| demand.digest);
                let query = |peer: &str| json!({"SourceReport": [self.id, own.is_active.then(|| known(peer))]});
                let poll = poll_peers(node, query).await;
                let is_active = election.decide(&own, LifecyclePhase::Running, &poll);
                // Keeps the filters of unreachable nodes, because messages are still queued for their persistent sessions.
                let is_cut = node.has_unreachable_peer();
                self.demands_of_peers.lock().retain(|name, _| is_cut || poll.iter().any(|(peer, _)| peer == name));
                self.demands_of_peers
                    .lock()
                    .extend(poll.into_iter().filter_map(|(peer, it)| Some((peer, Arc::new(it?.demand?)))));
                if is_active != own.is_active {
                    tracing::info!(resource = self.id, is_active, "the role of this node for a source has changed");
                    self.set_active(is_active);
                    follow(is_active).await;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.wait_for_stop() => {}
            () = rounds => {}
        }
    }

    pub(crate) fn report_for_peer(&self, known: Option<u64>) -> SourceReport {
        let demand = self.demand.lock().clone();
        SourceReport {
            is_candidate: self.node.phase() == LifecyclePhase::Running && !*self.is_ending.borrow(),
            is_active: self.metrics.lock().is_active,
            demand: known.is_some_and(|known| known != demand.digest).then(|| (*demand).clone()),
        }
    }

    /// The topic filters that are wanted by this node and by each peer.
    pub(crate) fn all_wanted_filters(&self) -> Vec<Arc<WantedFilters>> {
        self.demands_of_peers.lock().values().cloned().chain([self.demand.lock().clone()]).collect()
    }
}
