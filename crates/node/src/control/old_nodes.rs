//! Nodes of releases before 0.5, which the handshake refuses (ADR 0144): their alarms, and their effect on clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::NodeName;
use parking_lot::Mutex;
use serde_json::json;

use crate::alarms::Alarms;

/// The advice in each message about an old node.
pub const UPGRADE_ADVICE: &str = "Upgrade all nodes to 0.5 first, or stop all nodes and start them with this version";

/// Maximum number of old nodes that are remembered.
const OLD_NODES_MAX: usize = 64;
/// Time after its last handshake at which an old node counts as gone. Members and discovery connect more often.
const FORGET_AFTER: Duration = Duration::from_secs(90);
/// An old node that is met within this time after the start was running before this node.
const START_PERIOD: Duration = Duration::from_secs(30);

/// The old nodes that handshakes have met recently. All clones share one list, and the flag of [`OldNodes::refuse_release_0_5`].
#[derive(Clone, Debug, Default)]
pub struct OldNodes(Arc<Mutex<BTreeMap<NodeName, OldNode>>>, Arc<AtomicBool>);

#[derive(Debug)]
struct OldNode {
    first_met: Instant,
    /// `None` once the node has stopped or was upgraded.
    last_met: Option<Instant>,
    /// The time of the node's last proof of the cookie. Anybody can answer at a dialled address, and must not close this node.
    last_authenticated: Option<Instant>,
}

impl OldNodes {
    pub(crate) fn refuse_release_0_5(&self, refuses: bool) {
        self.1.store(refuses, Ordering::Relaxed);
    }

    pub(super) fn required_capabilities(&self) -> u64 {
        if self.1.load(Ordering::Relaxed) { control::wire_ids::KNOWS_STREAMS } else { 0 }
    }

    pub(super) fn record(&self, name: &NodeName, is_authenticated: bool) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        if all.len() < OLD_NODES_MAX || all.contains_key(name) {
            let new = OldNode { first_met: now, last_met: None, last_authenticated: None };
            let old = all.entry(name.clone()).or_insert(new);
            old.last_met = Some(now);
            if is_authenticated {
                old.last_authenticated = Some(now);
            }
        }
    }

    pub(super) fn first(&self) -> Option<NodeName> {
        self.0.lock().keys().next().cloned()
    }

    /// Records that no old node runs under this name any more.
    pub(super) fn forget(&self, name: &NodeName) {
        if let Some(old) = self.0.lock().get_mut(name) {
            old.last_met = None;
        }
    }

    /// Keeps one alarm active for each old node. Call this regularly.
    pub(super) fn update_alarms(&self, alarms: &mut Alarms) {
        self.0.lock().retain(|name, old| {
            let alarm = format!("node_too_old/{name}");
            let is_running = old.last_met.is_some_and(|at| at.elapsed() < FORGET_AFTER);
            if is_running {
                alarms.activate(&alarm, json!({ "node": name.as_str() }), old_node_message(name));
            } else {
                alarms.deactivate(&alarm);
            }
            is_running
        });
    }

    /// True while an old node runs that belongs to this node's cluster and was there first. Clients of this node would miss
    /// the messages of that node. An old node that comes later does not close a working cluster.
    pub(super) fn any_precedes(&self, started: Instant, belongs: impl Fn(&NodeName) -> bool) -> bool {
        let all = self.0.lock();
        all.iter().any(|(name, old)| {
            let is_authenticated = old.last_authenticated.is_some_and(|at| at.elapsed() < FORGET_AFTER);
            is_authenticated && old.first_met < started + START_PERIOD && belongs(name)
        })
    }
}

pub(super) fn old_node_message(name: &NodeName) -> String {
    format!("{name} runs a release before 0.5, which cannot be in a cluster with this version. {UPGRADE_ADVICE}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_node_with_the_cookie_closes_this_node() {
        let (nodes, started, name) = (OldNodes::default(), Instant::now(), NodeName::parse("emqx@old").unwrap());
        nodes.record(&name, false);
        assert_eq!(nodes.first(), Some(name.clone()));
        assert!(!nodes.any_precedes(started, |_| true));
        nodes.record(&name, true);
        assert!(nodes.any_precedes(started, |_| true));
        assert!(!nodes.any_precedes(started, |_| false));
    }
}
