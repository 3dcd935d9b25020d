//! Leaving, force-leave and autoclean, and the notices to members that do not know of them yet.

use super::membership::read_members;
use super::*;
use crate::wire::{put, put_with};

/// Time for which a force-leave waits until the member has disconnected, in milliseconds.
pub(super) const FORCE_LEAVE_LIMIT: u64 = 3_000;
/// Milliseconds by which the member with the smallest id delays its leave. If a whole cluster is stopped, the stop hooks
/// make all nodes leave at once, and one node must keep the data.
const LAST_LEAVES_AFTER: u64 = 500;

impl Machine {
    pub(super) fn leave(&mut self, command: CommandId, fx: &mut dyn Effects) {
        if !self.is_changing_membership() && self.decline_replacement() {
            return fx.report_command_outcome(command, Outcome::Done);
        }
        if self.local.members.members().all(|m| m.id == self.local.id) {
            return fx.report_command_outcome(command, Outcome::Failed(Cause::NodeNotInCluster));
        }
        if self.is_changing_membership() {
            return fx.report_command_outcome(command, Outcome::Failed(Cause::JoinInProgress));
        }
        // If all members leave at once, the member with the smallest id leaves last and keeps the data of the cluster.
        let has_smallest_id = self.local.members.members().all(|m| m.id >= self.local.id || !self.is_running(m.id));
        let has_company = self.peers.values().any(|peer| peer.running);
        if has_smallest_id && has_company {
            self.phase = MembershipPhase::Leaving(command, self.now.at + LAST_LEAVES_AFTER);
        } else {
            self.leave_now(command, fx);
        }
    }

    /// Leaves after the other members have had time to leave.
    pub(super) fn leave_after_others(&mut self, command: CommandId, fx: &mut dyn Effects) {
        self.phase = MembershipPhase::Stable;
        if self.local.members.members().all(|m| m.id == self.local.id) {
            return fx.report_command_outcome(command, Outcome::Failed(Cause::NodeNotInCluster));
        }
        self.leave_now(command, fx);
    }

    fn leave_now(&mut self, command: CommandId, fx: &mut dyn Effects) {
        // The new discovery setting is persisted before any peer is told of the leave.
        self.local.discovery = self.local.discovery.after_leave();
        self.persist_due = true;
        self.announce_leave();
        self.wipe(WipeReason::Leave, AfterWipe::Alone(Some(command)), fx);
    }

    /// Returns whether discovery may join this node to a cluster after another member has removed it: at once if it was
    /// removed before this start, otherwise after the next start.
    pub(super) fn discovery_after_removal(&self, removal: &Member) -> DiscoveryMode {
        // Tolerate clock skew in the removal time only while no member has accepted the current process of this node.
        let tolerance = if self.is_accepted { 0 } else { SKEW_MAX };
        let was_before = removal.since < self.local.incarnation.saturating_add(tolerance);
        // A node that left by its own command, but whose process ended before the wipe was complete, has already stored the
        // right discovery setting.
        if removal.state == State::Left || was_before {
            self.local.discovery
        } else {
            self.local.discovery.after_leave()
        }
    }

    /// Tells all members that this node leaves, and records which members have not confirmed that yet.
    pub(super) fn announce_leave(&mut self) {
        let Some(mut record) = self.local.members.find(self.local.id).cloned() else { return };
        record.state = State::Left;
        record.since = self.now.unix;
        record.stamp = self.clock.next_stamp(self.local.id, Some(record.stamp), self.now);
        self.local.add_own_leave_notice(&record);
        self.local.members.merge(record);
        self.send_members();
    }

    /// The members of a former cluster that must still be told that this node has left, unless one has confirmed it.
    pub fn pending_leave_notices(&self, cluster: ClusterId) -> Vec<NodeName> {
        let pending = self.local.leave_notices.iter().filter(|n| n.cluster == cluster && !n.is_confirmed);
        // Remove duplicate names, because several node ids may have had the same name.
        let names: BTreeSet<_> = pending.flat_map(|notice| notice.recipients.values().cloned()).collect();
        names.into_iter().collect()
    }

    /// Tells a node of a former cluster that this node has left it.
    pub(super) fn send_leave_notice(&mut self, id: NodeId) {
        let Some(peer) = self.peers.get(&id) else { return };
        let is_due = |notice: &&state::LeaveNotice| {
            notice.recipients.contains_key(&id) || (notice.cluster == peer.cluster && !notice.is_confirmed)
        };
        let Some(notice) = self.local.leave_notices.iter().find(is_due) else { return };
        let mut body = Vec::new();
        put(&mut body, 1, &notice.cluster.encode());
        for record in &notice.records {
            put_with(&mut body, 2, |out| record.encode(out));
        }
        let _ = self.send(id, frame::LEAVE_NOTICE, &body);
    }

    pub(super) fn handle_leave_notice(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let Some((cluster, records)) = read_members(body) else { return };
        let own = self.local.id;
        if cluster == self.local.cluster && !self.is_guest(from) {
            for record in records.into_iter().filter(|r| r.state.is_final() && r.id != own) {
                self.merge_member(record, None, fx);
            }
        }
        let _ = self.send(from, frame::LEAVE_NOTICE_ACK, &cluster.encode());
    }

    pub(super) fn handle_leave_notice_ack(&mut self, from: NodeId, body: &[u8]) {
        let confirmed = ClusterId::decode(body);
        // The leave counts as confirmed if the sender still belongs to the former cluster, as it tells the other members.
        let cluster = self.peers.get(&from).map(|peer| peer.cluster);
        self.local.leave_notices.retain_mut(|notice| {
            if confirmed == Some(notice.cluster) {
                notice.recipients.remove(&from);
                notice.is_confirmed |= confirmed == cluster;
            }
            !notice.recipients.is_empty()
        });
        self.persist_due = true;
        self.topology_changed = true;
        let wanted = self.is_cluster_peer(from)
            || self.phase.join_target().is_some_and(|n| self.peers.get(&from).is_some_and(|p| p.name == *n));
        if !wanted && let Some(peer) = self.peers.get_mut(&from) {
            peer.linger_until = self.now.at + TICK;
        }
    }

    /// Removes another member permanently.
    pub(super) fn force_leave(&mut self, command: CommandId, name: &NodeName, fx: &mut dyn Effects) {
        if *name == self.local.name {
            return fx.report_command_outcome(command, Outcome::Ignored);
        }
        // A member removed by autoclean can return, so it can also be forced out.
        let cleaned = self.local.members.all().filter(|m| m.name == *name && m.state == State::Cleaned);
        let Some(member) = self.local.members.find_by_name(name).or_else(|| cleaned.max_by_key(|m| m.stamp)).cloned()
        else {
            return fx.report_command_outcome(command, Outcome::Failed(Cause::NodeNotInCluster));
        };
        let id = member.id;
        let linked = self.peers.get(&id).is_some_and(|peer| peer.link.is_some());
        self.set_member_state(member, State::ForcedOut, Some(command), fx);
        if linked {
            self.force_leaves.push((command, id, self.now.at + FORCE_LEAVE_LIMIT));
        } else {
            fx.report_command_outcome(command, Outcome::Done);
        }
    }

    /// Removes members that have been absent for longer than `autoclean`.
    pub(super) fn remove_absent_members(&mut self, fx: &mut dyn Effects) {
        let Some(limit) = self.autoclean else { return };
        self.autoclean_at = self.now.at + (limit / 4).max(1);
        // A member that has joined through another node has not been absent before that.
        let last_check = self.now.at.saturating_sub(limit / 4);
        let since = |m: &Member| (m.id, self.members_since.get(&m.id).copied().unwrap_or(last_check));
        self.members_since = self.local.members.members().map(since).collect();
        let away = |m: &&Member| {
            // Keep a running member that waits for an operator's `cluster heal` after a network partition.
            if self.peers.get(&m.id).is_some_and(|peer| peer.is_apart) {
                return false;
            }
            let lost_at = self.peers.get(&m.id).map_or(self.started_at, |peer| peer.lost_at);
            let since = lost_at.max(self.members_since[&m.id]);
            !self.is_running(m.id) && self.now.at.saturating_sub(since) > limit
        };
        for member in self.local.members.members().filter(away).cloned().collect::<Vec<_>>() {
            self.set_member_state(member, State::Cleaned, None, fx);
        }
    }
}
