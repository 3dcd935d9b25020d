//! Alarms about membership: members that are down, and this node if it has to join a cluster or has lost its record of it.

use std::collections::BTreeMap;

use cluster::member::State;
use cluster::{DownReason, Event, Node, NodeId, NodeName};
use serde_json::json;

use super::state_file::SavedState;
use crate::alarms::Alarms;

/// Alarm while this node refuses clients, because a cluster misses a member of its name.
const NOT_JOINED: &str = "node_not_joined";
/// Alarm about `data/cluster.state`.
const STATE_DAMAGED: &str = "cluster_state_damaged";

/// Time for the other members to start after this node, in milliseconds.
const START_GRACE: u64 = 30_000;
/// Time for automatic discovery to join a replaced node without an alarm, in milliseconds.
const DISCOVERY_GRACE: u64 = 2_000;

/// The state behind the alarms.
pub(super) struct MemberAlarms {
    /// The absent members that have been reported, each with its name at that time.
    absent: BTreeMap<NodeId, NodeName>,
    /// Time at which this node started or last got a new member.
    grace_from: u64,
    /// Time since which this node waits for a join.
    waits_since: Option<u64>,
    discovers: bool,
}

impl MemberAlarms {
    pub fn new(setup: &cluster::Setup, at: u64) -> MemberAlarms {
        MemberAlarms {
            absent: BTreeMap::new(),
            grace_from: at,
            waits_since: None,
            discovers: setup.discovers,
        }
    }

    /// Reports a member that has gone, also if it is back before the next [`MemberAlarms::update`].
    pub fn note(&mut self, event: &Event, at: u64, alarms: &mut Alarms) {
        match event {
            Event::Down { how: DownReason::Left, .. } => {}
            // An operator has planned this: it belongs in the history, but must not wake anybody.
            Event::Down { id, name, how: DownReason::Stopped } => {
                self.absent.insert(*id, name.clone());
                let (details, message) = (json!({ "node": name.as_str() }), format!("{name} was stopped"));
                alarms.add_to_history(&format!("node_stopped/{name}"), details, message);
            }
            Event::Down { id, name, how } => self.report_down(*id, name, down_reason(*how), alarms),
            Event::Left { id, name, how: State::Cleaned, .. } if !self.absent.contains_key(id) => {
                self.report_down(*id, name, UNSEEN, alarms);
            }
            Event::Joined { .. } => {
                self.grace_from = at;
                alarms.deactivate(STATE_DAMAGED);
            }
            _ => {}
        }
    }

    /// Ends the alarms whose cause is over, and begins those that depend on time.
    pub fn update(&mut self, node: &Node, at: u64, alarms: &mut Alarms) {
        let is_over = |id: &NodeId| node.member(*id).is_none() || node.is_running(*id);
        for (_, name) in self.absent.extract_if(.., |id, _| is_over(id)) {
            alarms.deactivate(&format!("node_down/{name}"));
        }
        for (member, is_running) in node.members() {
            if !is_running && at >= self.grace_from + START_GRACE && !self.absent.contains_key(&member.id) {
                self.report_down(member.id, &member.name, UNSEEN, alarms);
            }
        }
        self.update_not_joined(node, at, alarms);
    }

    fn report_down(&mut self, id: NodeId, name: &NodeName, reason: &str, alarms: &mut Alarms) {
        self.absent.insert(id, name.clone());
        let message = format!(
            "{name} is down: {reason}. Start it, or run `emqx_ctl cluster force-leave {name}` if it is gone for good"
        );
        alarms.activate(&format!("node_down/{name}"), json!({ "node": name.as_str() }), message);
    }

    fn update_not_joined(&mut self, node: &Node, at: u64, alarms: &mut Alarms) {
        let Some(member) = node.vacancy().and_then(|vacancy| vacancy.members.first()) else {
            if self.waits_since.take().is_some() {
                alarms.deactivate(NOT_JOINED);
            }
            return;
        };
        let since = *self.waits_since.get_or_insert(at);
        if node.is_joining() || (self.discovers && at < since + DISCOVERY_GRACE) {
            return;
        }
        let own = node.identity().name;
        let message = format!(
            "This node refuses clients: the cluster of {member} misses a member named {own}, and this node does not have its \
             data. Run `emqx_ctl cluster join {member}` here. If this node is meant to stay alone, run `emqx_ctl cluster \
             force-leave {own}` on {member}, or `emqx_ctl cluster leave` here"
        );
        alarms.activate(NOT_JOINED, json!({ "node": member.as_str() }), message);
    }
}

const UNSEEN: &str = "this node has not reached it";

/// Describes why a member counts as down.
pub(super) fn down_reason(how: DownReason) -> &'static str {
    match how {
        DownReason::Stopped => "it was stopped",
        DownReason::Refused => "its process has ended without an orderly stop",
        DownReason::Silent => "nothing arrives from it, so its host or the network has failed",
        DownReason::Restarted => "its process has ended, and a new one runs at its address",
        DownReason::Left => "it is no longer in the cluster of this node",
    }
}

/// Reports damage of the members' record that the start has found.
pub(super) fn report_saved_state(saved: &SavedState, alarms: &mut Alarms) {
    match saved {
        SavedState::Absent | SavedState::Intact(_) => {}
        SavedState::FromCopy(_) => {
            let message = "cluster.state in the data directory was damaged or missing, and is restored from its copy. Nothing is \
                           lost. Look for errors of the disk (dmesg, smartctl)";
            alarms.activate(STATE_DAMAGED, json!({ "restored": true }), message.to_owned());
            alarms.deactivate(STATE_DAMAGED);
        }
        SavedState::Lost => {
            let message = format!(
                "cluster.state in the data directory is damaged and has no readable copy. This node runs alone, with its data and \
                 a new identity. If it was a member of a cluster, run `emqx_ctl cluster join` with the name of another member; \
                 otherwise `emqx_ctl alarms deactivate {STATE_DAMAGED}`"
            );
            alarms.activate(STATE_DAMAGED, json!({ "restored": false }), message);
        }
    }
}
