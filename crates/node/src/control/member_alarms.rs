//! Membership alarms: a member is down, this node has to join a cluster, or this node has lost its membership state.

use std::collections::BTreeMap;

use cluster::member::State;
use cluster::{DownReason, Event, Machine, NodeId, NodeName};
use serde_json::json;

use super::state_file::SavedState;
use crate::alarms::{AlarmKind, Alarms};

/// Grace period in milliseconds for the other members to start after this node, before they are reported as down.
const START_GRACE: u64 = 30_000;
/// Grace period in milliseconds in which discovery can join a replacement node to its cluster before the alarm is raised.
const DISCOVERY_GRACE: u64 = 2_000;

/// The state needed to activate and deactivate the membership alarms.
pub(super) struct MemberAlarms {
    /// The absent members that have been reported, each with its name at that time.
    absent: BTreeMap<NodeId, NodeName>,
    /// Start of the grace period for absent members: the time at which this node started or last got a new member.
    grace_from: u64,
    /// Time since which this node has been waiting to join a cluster.
    waits_since: Option<u64>,
    discovers: bool,
}

impl MemberAlarms {
    pub fn new(setup: &cluster::Setup, at: u64) -> MemberAlarms {
        MemberAlarms { absent: BTreeMap::new(), grace_from: at, waits_since: None, discovers: setup.discovers }
    }

    /// Raises the alarm for a member that goes down, even if it is back before the next [`MemberAlarms::update`].
    pub fn handle_event(&mut self, event: &Event, at: u64, alarms: &mut Alarms) {
        match event {
            Event::Down { how: DownReason::Left, .. } => {}
            // A planned stop is recorded in the alarm history, but must not raise an active alarm.
            Event::Down { id, name, how: DownReason::Stopped } => {
                self.absent.insert(*id, name.clone());
                let (details, message) = (json!({ "node": name.as_str() }), format!("{name} was stopped"));
                alarms.add_to_history(&AlarmKind::NodeStopped.of(name), details, message);
            }
            Event::Down { id, name, how } => self.report_down(*id, name, down_reason(*how), alarms),
            Event::Left { id, name, how: State::Cleaned, .. } if !self.absent.contains_key(id) => {
                self.report_down(*id, name, UNSEEN, alarms);
            }
            Event::Joined { .. } => {
                self.grace_from = at;
                alarms.deactivate(AlarmKind::ClusterStateDamaged);
            }
            _ => {}
        }
    }

    /// Deactivates the alarms whose cause is over, and activates the alarms whose grace period has passed.
    pub fn update(&mut self, node: &Machine, at: u64, alarms: &mut Alarms) {
        let is_over = |id: &NodeId| node.member(*id).is_none() || node.is_running(*id);
        for (_, name) in self.absent.extract_if(.., |id, _| is_over(id)) {
            alarms.deactivate(AlarmKind::NodeDown.of(name));
        }
        for (member, is_running) in node.members() {
            if !is_running && at >= self.grace_from + START_GRACE && !self.absent.contains_key(&member.id) {
                self.report_down(member.id, &member.name, UNSEEN, alarms);
            }
        }
        self.update_not_joined_alarm(node, at, alarms);
    }

    fn report_down(&mut self, id: NodeId, name: &NodeName, reason: &str, alarms: &mut Alarms) {
        self.absent.insert(id, name.clone());
        let message = format!(
            "{name} is down: {reason}. Start it, or run `flockmq cluster force-leave {name}` if it is gone for good"
        );
        alarms.activate(AlarmKind::NodeDown.of(name), json!({ "node": name.as_str() }), message);
    }

    fn update_not_joined_alarm(&mut self, node: &Machine, at: u64, alarms: &mut Alarms) {
        let Some(member) = node.replaced_member().and_then(|replaced_member| replaced_member.members.first()) else {
            if self.waits_since.take().is_some() {
                alarms.deactivate(AlarmKind::NodeNotJoined);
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
             data. Run `flockmq cluster join {member}` here. If this node is meant to stay alone, run `flockmq cluster \
             force-leave {own}` on {member}, or `flockmq cluster leave` here"
        );
        alarms.activate(AlarmKind::NodeNotJoined, json!({ "node": member.as_str() }), message);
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

/// Raises an alarm if the membership state file was found damaged at startup.
pub(super) fn report_damaged_state_file(saved: &SavedState, alarms: &mut Alarms) {
    match saved {
        SavedState::Absent | SavedState::Intact(_) => {}
        SavedState::FromCopy(_) => {
            let message = "cluster.state in the data directory was damaged or missing, and is restored from its copy. Nothing is \
                           lost. Look for errors of the disk (dmesg, smartctl)";
            alarms.activate(AlarmKind::ClusterStateDamaged, json!({ "restored": true }), message.to_owned());
            alarms.deactivate(AlarmKind::ClusterStateDamaged);
        }
        SavedState::Lost => {
            let message = format!(
                "cluster.state in the data directory is damaged and has no readable copy. This node runs alone, with its data and \
                 a new identity. If it was a member of a cluster, run `flockmq cluster join` with the name of another member; \
                 otherwise `flockmq alarms deactivate {}`",
                AlarmKind::ClusterStateDamaged
            );
            alarms.activate(AlarmKind::ClusterStateDamaged, json!({ "restored": false }), message);
        }
    }
}
