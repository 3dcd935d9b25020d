//! The alarms about nodes of releases before 0.6, which the handshake refuses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeName;
use parking_lot::Mutex;
use serde_json::json;

use crate::alarms::{AlarmKind, Alarms};

/// The advice in each message about an old node.
pub const UPGRADE_ADVICE: &str = "Upgrade all nodes to 0.6 first, or stop all nodes and start them with this version";

/// Maximum number of old nodes that are remembered.
const OLD_NODES_MAX: usize = 64;
/// Time after its last handshake at which an old node counts as gone. Members and discovery connect more often.
const FORGET_AFTER: Duration = Duration::from_secs(90);

/// The time of the last handshake with each old node; `None` once it has stopped or was upgraded. All clones share one list.
#[derive(Clone, Debug, Default)]
pub struct OldNodes(Arc<Mutex<BTreeMap<NodeName, Option<Instant>>>>);

impl OldNodes {
    pub(super) fn record(&self, name: &NodeName) {
        let mut all = self.0.lock();
        if all.len() < OLD_NODES_MAX || all.contains_key(name) {
            all.insert(name.clone(), Some(Instant::now()));
        }
    }

    pub(super) fn first(&self) -> Option<NodeName> {
        self.0.lock().keys().next().cloned()
    }

    /// Records that no old node runs under this name any more.
    pub(super) fn forget(&self, name: &NodeName) {
        if let Some(last_met) = self.0.lock().get_mut(name) {
            *last_met = None;
        }
    }

    /// Keeps one alarm active for each old node. Call this regularly.
    pub(super) fn update_alarms(&self, alarms: &mut Alarms) {
        self.0.lock().retain(|name, last_met| {
            let alarm = AlarmKind::NodeTooOld.of(name);
            let is_running = last_met.is_some_and(|at| at.elapsed() < FORGET_AFTER);
            if is_running {
                alarms.activate(&alarm, json!({ "node": name.as_str() }), old_node_message(name));
            } else {
                alarms.deactivate(&alarm);
            }
            is_running
        });
    }
}

pub(super) fn old_node_message(name: &NodeName) -> String {
    format!("{name} runs a release before 0.6, which cannot be in a cluster with this version. {UPGRADE_ADVICE}")
}
