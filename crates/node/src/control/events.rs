//! Events of the cluster machine: their log lines, alarms and other consequences on this node.

use cluster::member::State;
use cluster::{Cause, DownReason, Event, NodeName};
use platform::log::NOTICE;

use super::Control;
use super::member_alarms::down_reason;
use crate::alarms::AlarmKind;
use crate::events::NodeEvent;

impl Control {
    /// Updates the clock skew alarm. Call this regularly.
    pub(super) fn update_clock_skew_alarm(&mut self) {
        let Some((name, ahead)) =
            self.machine.node.peers_with_clock_skew().max_by_key(|(_, ahead)| ahead.unsigned_abs())
        else {
            self.alarms.deactivate(AlarmKind::ClockSkew);
            return;
        };
        let (node, seconds) = (name.to_string(), ahead / 1_000);
        let side = if seconds < 0 { "behind" } else { "ahead of" };
        let message = format!(
            "The clock of {node} is {} s {side} that of this node. Set both by NTP: of two writes the later one by these clocks wins, \
             and bans and messages expire by them",
            seconds.unsigned_abs()
        );
        let details = serde_json::json!({ "node": node, "seconds_ahead": seconds });
        self.alarms.activate(AlarmKind::ClockSkew, details, message);
    }

    pub(super) fn handle_event(&mut self, event: &Event) {
        log_cluster_event(event);
        let now = self.shared.clock.cluster_now();
        self.recent_events.record_event(event, &self.machine.node.identity().name, now.unix);
        self.member_alarms.handle_event(event, now.at, &mut self.alarms);
        if let Event::Up { .. }
        | Event::Down { .. }
        | Event::Joined { .. }
        | Event::Renamed { .. }
        | Event::Left { .. }
        | Event::Identity = event
        {
            self.shared.watchers.notify(NodeEvent::MembersChanged);
        }
        match event {
            Event::Identity => self.io().set_identity(&self.machine.node),
            Event::Secret => self.io().set_secret(&self.machine.node),
            Event::Partition(names) => {
                let first = names.first().map(ToString::to_string).unwrap_or_default();
                let message = format!("Partition occurs at node {first}");
                self.alarms.activate(AlarmKind::Partition, serde_json::json!({ "occurred": first }), message);
            }
            Event::Healed { together: true } => {
                self.alarms.deactivate(AlarmKind::Partition);
            }
            _ => {}
        }
    }
}

/// Logs an event, unless an alarm or a later event reports it.
fn log_cluster_event(event: &Event) {
    match event {
        Event::Up { name, .. } => tracing::warn!(target: NOTICE, node = %name, "a member is up"),
        // Log nothing here: the following `Event::Left` logs the leave or the removal.
        Event::Down { how: DownReason::Left, .. } => {}
        Event::Down { name, how: DownReason::Stopped, .. } => {
            tracing::warn!(target: NOTICE, node = %name, "a member was stopped");
        }
        Event::Down { name, how, .. } => {
            tracing::warn!(node = %name, reason = down_reason(*how), "a member is down");
        }
        Event::Joined { name, .. } => {
            tracing::warn!(target: NOTICE, node = %name, "a node has become a member")
        }
        Event::Renamed { was, name, .. } => {
            tracing::warn!(target: NOTICE, node = %name, %was, "a member has a new name");
        }
        Event::Left { name, how: State::Cleaned, .. } => {
            let reason = "it was absent for longer than cluster.autoclean";
            tracing::warn!(node = %name, reason, "a node is no longer a member");
        }
        Event::Left { name, how, .. } => {
            let reason = match how {
                State::ForcedOut => "an operator has removed it",
                State::Replaced => "a new node of the same name has taken its place",
                _ => "it has left the cluster",
            };
            tracing::warn!(target: NOTICE, node = %name, reason, "a node is no longer a member");
        }
        Event::Partition(names) => {
            let nodes = names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ");
            tracing::warn!(nodes, "members are silent: their hosts are down, or the network is split");
        }
        Event::Healed { together: false } => tracing::warn!(
            "the other side of the partition can be reached again; cluster.autoheal is off: `flockmq cluster heal` merges the two sides"
        ),
        Event::Unreachable {
            name,
            cause: cause @ (Cause::BadCookie | Cause::BadCertificate | Cause::IncompatibleVersion),
        } => tracing::warn!(
            node = %name, %cause,
            "a member and this node refuse each other until an operator corrects the fault: see `flockmq cluster doctor`"
        ),
        Event::Unreachable { name, cause } => {
            tracing::info!(node = %name, %cause, "a member cannot be reached");
        }
        Event::Repair { node, table } => {
            tracing::warn!(%node, table = table.0, "the copy of a member's table differs and is fetched again");
        }
        Event::Secret => {
            tracing::warn!(target: NOTICE, "the upgrade has ended, and the cluster has a secret of its own")
        }
        Event::NotInvited(name) => super::gate::log_refusal(name, None),
        Event::FurtherCookie(peer) => {
            tracing::info!(node = %peer.name, "a peer was accepted by a further cookie");
        }
        Event::ClocksApart { name, ahead } => tracing::warn!(
            node = %name, seconds_ahead = ahead / 1_000,
            "the clocks of a member and of this node are far apart: set both by NTP. Of two writes the later one by these clocks \
             wins, and bans and messages expire by them"
        ),
        Event::DuplicateNode(name) => tracing::warn!(
            node = %name,
            "two processes run as this member, and the one that was started first is refused: was its data directory \
             copied? Stop one of them: messages for their clients are lost"
        ),
        Event::RejectedBy(name) => tracing::warn!(
            node = %name,
            "a node ends every connection of this one at once: does another process run as this node, with a copy of its data \
             directory? `flockmq cluster doctor {name}` says more"
        ),
        Event::Healed { together: true } | Event::Quiet(_) | Event::Identity => {}
    }
}
