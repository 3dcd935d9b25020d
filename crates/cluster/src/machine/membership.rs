//! The member set: changes of it, and its exchange with the peers.

use super::*;
use crate::member::MemberChange;
use crate::wire::{fields, put, put_u64};

impl Machine {
    pub(super) fn set_member_state(
        &mut self,
        member: Member,
        state: State,
        by: Option<CommandId>,
        fx: &mut dyn Effects,
    ) {
        let over = self.local.members.find(member.id).map(|m| m.stamp);
        let stamp = self.clock.next_stamp(self.local.id, over, self.now);
        self.merge_member(Member { state, since: self.now.unix, stamp, ..member }, by, fx);
    }

    pub(super) fn merge_member(&mut self, mut record: Member, by: Option<CommandId>, fx: &mut dyn Effects) {
        self.clock.observe(record.stamp, self.now);
        self.correct_record(&mut record);
        let Some(MemberChange { before, record }) = self.local.members.merge(record) else { return };
        self.persist_due = true;
        self.members_changed = true;
        self.topology_changed = true;
        let Member { id, name, state, .. } = record;
        if id == self.local.id {
            return;
        }
        if before.is_none() && state == State::Member && name == self.local.name {
            // Another node id has this node's name. It is left over from an earlier join of this host, known only to a
            // member that was absent during the next join.
            if let Some(twin) = self.local.members.find(id).cloned() {
                let stamp = self.clock.next_stamp(self.local.id, Some(twin.stamp), self.now);
                self.local.members.merge(Member { state: State::Cleaned, stamp, ..twin });
            }
            return;
        }
        if state == State::ForcedOut {
            self.close_admitted_links(Some(&name), fx);
        }
        let was_member = before.as_ref().is_some_and(|before| before.state == State::Member);
        match (was_member, state == State::Member) {
            (true, true) => {
                if let Some(before) = before.filter(|before| before.name != name) {
                    self.reset_dial(&name);
                    fx.report_event(Event::Renamed { id, was: before.name, name });
                }
            }
            (false, true) => {
                if self.is_guest(id) {
                    // The new member proves the secret on its next link.
                    self.close_link(id, fx);
                    self.peers.remove(&id);
                }
                if let Some(peer) = self.peers.get_mut(&id) {
                    peer.is_greeted = false;
                    // Reset the lane, so that the returning node learns that its one-way messages were dropped, and resends
                    // them.
                    if peer.has_dropped_casts && before.is_some_and(|before| before.state == State::Cleaned) {
                        self.mark_down(id, DownReason::Silent, fx);
                    }
                }
                self.reset_dial(&name);
                fx.report_event(Event::Joined { id, name });
            }
            (true, false) => {
                self.drop_member(id, fx);
                fx.report_event(Event::Left { id, name, how: state, by_command: by.is_some() });
            }
            _ => {}
        }
    }

    /// Drops the tables of a node that is no longer a member. The link stays open for a while, so that the node can
    /// learn the reason.
    fn drop_member(&mut self, id: NodeId, fx: &mut dyn Effects) {
        self.swim.forget(id);
        self.fail_requests_to(id, fx);
        if let Some(peer) = self.peers.get_mut(&id) {
            if std::mem::take(&mut peer.running) {
                fx.node_down(id, DownReason::Left);
                fx.report_event(Event::Down { id, name: peer.name.clone(), how: DownReason::Left });
            }
            peer.copy.clear(id, fx);
            peer.down_reason = Some(DownReason::Left);
            peer.linger_until = self.now.at + leaving::FORCE_LEAVE_LIMIT;
        }
        self.update_partition(fx);
    }

    pub(super) fn send_members(&mut self) {
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            self.send_members_to(id);
            self.send_member_list(id);
        }
    }

    pub(super) fn send_members_to(&mut self, id: NodeId) {
        if self.peers.get(&id).is_some_and(|peer| peer.cluster == self.local.cluster && !peer.is_apart) {
            let mut body = Vec::new();
            self.encode_members(&mut body);
            self.encode_trust(id, &mut body);
            // If the lane is full, the next exchange of digests, a second later, finds the difference.
            let _ = self.send(id, frame::MEMBERS, &body);
        }
    }

    pub(super) fn encode_members(&self, out: &mut Vec<u8>) {
        put(out, 1, &self.local.cluster.encode());
        self.local.members.encode(2, out);
        put_u64(out, 3, self.cluster_running_time(self.now));
    }

    pub(super) fn handle_members(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let Some((cluster, records)) = read_members(body) else { return };
        if cluster != self.local.cluster || self.is_guest(from) {
            return;
        }
        let own = self.local.id;
        let own_removal = records.iter().find(|record| record.id == own && record.state.is_final());
        // Ignore the member set of a node that was removed. The exception: each node has forced out the other while they
        // were disconnected. Then the later removal counts.
        let removed_at = self.local.members.find(from).filter(|m| m.state.is_final()).map(|m| m.stamp);
        if removed_at.is_some_and(|stamp| own_removal.is_none_or(|own| own.stamp < stamp)) {
            return;
        }
        // The peer may have been admitted since its handshake.
        if let Some(peer) = self.peers.get_mut(&from) {
            self.topology_changed |= peer.cluster != cluster;
            peer.cluster = cluster;
        }
        if let Some(removal) = own_removal {
            // Remember to tell members of this node's removal: a returning member may know no other node that could.
            self.local.add_own_leave_notice(removal);
            let by = self.peers.get(&from).map_or_else(|| self.local.name.clone(), |peer| peer.name.clone());
            let mut leave_command = None;
            match &self.phase {
                MembershipPhase::Joining(join) => {
                    fx.report_command_outcome(join.command, Outcome::Failed(Cause::JoinInProgress))
                }
                MembershipPhase::Leaving(command, _) => leave_command = Some(*command),
                MembershipPhase::Stable | MembershipPhase::Wiping(_) => {}
            }
            self.local.discovery = self.discovery_after_removal(removal);
            return self.wipe(WipeReason::ForcedOut { by }, AfterWipe::Alone(leave_command), fx);
        }
        self.merge_cluster_running_time(body);
        for record in records {
            self.merge_member(record, None, fx);
        }
        if self.is_cluster_peer(from) && self.merge_trust(from, body) {
            fx.report_event(Event::Secret);
        }
    }
}

pub(super) fn read_members(body: &[u8]) -> Option<(ClusterId, Vec<Member>)> {
    let (mut cluster, mut records) = (None, Vec::new());
    for (number, content) in fields(body) {
        match number {
            1 => cluster = ClusterId::decode(content),
            2 => records.push(Member::decode(content)?),
            _ => {}
        }
    }
    Some((cluster?, records))
}
