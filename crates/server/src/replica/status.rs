//! The replica for operators: its status, its alarms and its lines in the log.

use admin::api::durable::{ReplicaStatus, Role};
use broker::replicated::Figures;
use consensus::{Event, NodeKey, Now};
use serde_json::json;

use super::{Host, View};
use crate::control::message::ControlHandle;

const NO_QUORUM: &str = "sessions_no_quorum";
const NOT_REPLICATED: &str = "sessions_not_replicated";
const DISK_FULL: &str = "sessions_disk_full";
const RECOVERED: &str = "sessions_recovered";
/// Milliseconds between two looks at the replica, and looks in a row that have to find a fault.
const LOOK_MS: u64 = 500;
const LOOKS: u32 = 6;

#[derive(Default)]
pub struct Alarms {
    look_at: u64,
    /// The name of the present fault, and how many looks have found it.
    fault: Option<(&'static str, u32)>,
}

impl View {
    fn name(&self, node: NodeKey) -> String {
        let other = self.others.iter().find(|other| other.key == node).map(|other| &*other.name);
        other.unwrap_or(if node == self.own { &self.name } else { "an unknown node" }).to_owned()
    }

    fn names(&self, nodes: &[NodeKey]) -> Vec<String> {
        let mut names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        names.sort();
        names
    }
}

impl Host {
    /// `None` if the cluster has no replicated sessions and asks for none.
    pub fn status(&self, now: Now) -> Option<ReplicaStatus> {
        let (replica, view) = self.running.as_ref()?;
        let Figures { group, sessions, queued, dropped } = replica.figures(now)?;
        Some(ReplicaStatus {
            role: match group.role {
                consensus::Role::Leader => Role::Leader,
                consensus::Role::Voter => Role::Voter,
                consensus::Role::Learner => Role::Learner,
                consensus::Role::Waiting => Role::Waiting,
            },
            has_quorum: group.leader.is_some() && !group.is_stuck,
            leader: group.leader.map(|leader| view.name(leader)),
            voters: view.names(&group.voters),
            unheard: view.names(&group.unheard),
            generation: group.generation,
            term: group.term,
            applied: group.applied,
            lag: group.lag,
            snapshot_bytes: group.snapshot_bytes.map(|bytes| bytes as u64),
            journal_bytes: group.journal_bytes as u64,
            is_disk_stuck: group.is_stuck,
            sessions,
            queued,
            dropped,
        })
    }

    pub fn update_alarms(&mut self, control: &ControlHandle, now: Now) {
        if now.at < self.alarms.look_at && self.wake_at.is_some() {
            return;
        }
        self.alarms.look_at = now.at + LOOK_MS;
        let fault = self.status(now).and_then(|status| Some((self.fault(&status)?, status.unheard)));
        let name = fault.as_ref().map(|((name, _), _)| *name);
        if let Some((ended, LOOKS..)) = self.alarms.fault.take_if(|(known, _)| Some(*known) != name) {
            control.deactivate(ended);
        }
        let Some(((name, message), unheard)) = fault else { return };
        let (_, looks) = self.alarms.fault.get_or_insert((name, 0));
        *looks = looks.saturating_add(1);
        if *looks == LOOKS {
            control.activate(name, json!({ "unheard": unheard }), message);
        }
    }

    fn fault(&self, status: &ReplicaStatus) -> Option<(&'static str, String)> {
        let refused = "This node refuses persistent sessions and messages for them";
        let unheard = status.unheard.join(", ");
        let old = self.running.as_ref()?.1.others.iter().find(|other| other.is_old);
        Some(match status {
            ReplicaStatus { snapshot_bytes: Some(_), .. } => return None,
            ReplicaStatus { is_disk_stuck: true, .. } => {
                let error = self.journal.state().error.unwrap_or_else(|| "it takes too long".into());
                (
                    NO_QUORUM,
                    format!(
                        "{refused}: its disk does not take them ({error}). Make room there, or look for its errors (dmesg)"
                    ),
                )
            }
            _ if self.journal.state().is_nearly_full => (
                DISK_FULL,
                "This node refuses messages for persistent sessions, as its disk is nearly full. Clients can still take theirs. Make room there".to_owned(),
            ),
            ReplicaStatus { generation: 0, .. } if !unheard.is_empty() => (
                NOT_REPLICATED,
                format!(
                    "This node has no replica of the sessions yet. It waits for {unheard}: start or upgrade these nodes, or remove them"
                ),
            ),
            ReplicaStatus { has_quorum: false, .. } if unheard.is_empty() => (
                NO_QUORUM,
                format!(
                    "{refused}: the nodes find no leader. `emqx_ctl durable status` shows whose disk is stuck"
                ),
            ),
            ReplicaStatus { has_quorum: false, .. } => (
                NO_QUORUM,
                format!(
                    "{refused}: it has no quorum without {unheard}. Start these nodes or mend the network. If they are lost for good, \
                     `emqx_ctl cluster force-leave` lets the others go on without the messages that only they had"
                ),
            ),
            _ => (
                NOT_REPLICATED,
                format!(
                    "{} runs an older version: replicated sessions do not get the QoS 1 and 2 messages of its clients. Upgrade it",
                    old?.name
                ),
            ),
        })
    }

    pub fn report(&self, event: Event, control: &ControlHandle) {
        match event {
            Event::Founded => tracing::info!("this node has begun the log of replicated sessions"),
            Event::Elected { term } => tracing::info!(term, "this node leads the replicated sessions"),
            Event::Installed { bytes } => {
                tracing::info!(bytes, "this node has got a copy of the replicated sessions")
            }
            Event::Damaged => tracing::warn!(
                "the journal of replicated sessions may lack records: this node votes again when it has got them from others"
            ),
            Event::Recovered { gone } => {
                let gone = self.running.as_ref().map(|(_, view)| view.names(&gone)).unwrap_or_default();
                let message = format!(
                    "The copies of the sessions on {} are removed or damaged, and the others were no quorum. The cluster goes on with \
                     the longest copy that is left. Messages and subscriptions that only the former had are lost. This alarm stays \
                     until it is cleared: emqx_ctl alarms deactivate {RECOVERED}",
                    gone.join(", ")
                );
                control.activate(RECOVERED, json!({ "gone": gone }), message);
            }
        }
    }
}
