//! Joining a cluster, on the side of the member that admits the joiner.

use super::join::JoinStep;
use super::*;
use crate::bus::handshake;
use crate::wire::put;

/// Milliseconds for which a permission to join is valid. Meanwhile this node neither joins nor leaves a cluster.
const GRANT_LIMIT: u64 = 15_000;
/// Time limit for finding out whether the member that has the joiner's name is alive, in milliseconds. Members send
/// something every 600 ms, and a joiner gives up after 5 s.
const NAME_CONFLICT_LIMIT: u64 = 3_500;

/// A joining node whose name belongs to a member that counts as running, but may just have died.
#[derive(Debug)]
pub(crate) struct NameConflict {
    holder: NodeId,
    is_dry_run: bool,
    /// The time of the join request. A member that is heard after this time is alive.
    pub since: u64,
}

impl Machine {
    pub(super) fn answer_join(&mut self, from: NodeId, is_dry_run: bool, fx: &mut dyn Effects) {
        let Some(name) = self.peers.get(&from).map(|peer| peer.name.clone()) else { return };
        if let Err(cause) = self.may_join(from, &name, fx) {
            let holder = self.local.members.find_by_name(&name).map(|m| m.id).filter(|_| cause == Cause::NameMismatch);
            match holder.filter(|id| *id != self.local.id) {
                Some(holder) => {
                    self.name_conflicts.entry(from).or_insert(NameConflict { holder, is_dry_run, since: self.now.at });
                }
                None => self.refuse_join(from, cause),
            }
            return;
        }
        if !is_dry_run {
            self.join_grants.insert(name, self.now.at + GRANT_LIMIT);
        }
        let mut body = Vec::new();
        put(&mut body, 1, &[u8::from(is_dry_run)]);
        for member in self.local.members.members() {
            put(&mut body, 2, member.name.as_str().as_bytes());
        }
        let _ = self.send(from, frame::JOIN_GRANT, &body);
    }

    fn may_join(&mut self, from: NodeId, name: &NodeName, fx: &mut dyn Effects) -> Result<(), Cause> {
        if self.is_cluster_peer(from) {
            return Err(Cause::AlreadyInCluster);
        }
        // Refuse the join: this node must itself rejoin the cluster of the member that it replaces.
        if self.replaced_member().is_some() {
            return Err(Cause::JoinInProgress);
        }
        match &self.phase {
            // If two nodes join each other, the one with the smaller identity joins. Both sides decide alike.
            MembershipPhase::Joining(join)
                if join.target == *name && matches!(join.step, JoinStep::Connect | JoinStep::Requested(_)) =>
            {
                if from > self.local.id {
                    return Err(Cause::JoinInProgress);
                }
                self.end_join(Outcome::Failed(Cause::JoinInProgress), fx);
            }
            MembershipPhase::Stable => {}
            _ => return Err(Cause::JoinInProgress),
        }
        self.check_name_is_free(from, name)
    }

    fn check_name_is_free(&self, id: NodeId, name: &NodeName) -> Result<(), Cause> {
        match self.local.members.find_by_name(name) {
            Some(holder) if holder.id != id && self.is_running(holder.id) => Err(Cause::NameMismatch),
            _ => Ok(()),
        }
    }

    /// Reports [`Circumstances::is_closed`]. To be called before each [`Self::receive`], so that no older link outlasts the change.
    pub fn set_closed(&mut self, is_closed: bool, fx: &mut dyn Effects) {
        if !std::mem::replace(&mut self.is_closed, is_closed) && is_closed {
            self.close_admitted_links(None, fx);
        }
    }

    /// Closes the links of the admitted nodes outside the cluster, or of those with that name. Their next handshake decides anew.
    pub(super) fn close_admitted_links(&mut self, name: Option<&NodeName>, fx: &mut dyn Effects) {
        let is_affected = |(id, peer): &(&NodeId, &Peer)| {
            let is_outside = peer.cluster != self.local.cluster && !self.local.members.is_member(**id);
            is_outside && peer.trust == handshake::Trust::Admitted && name.is_none_or(|name| peer.name == *name)
        };
        for id in Vec::from_iter(self.peers.iter().filter(is_affected).map(|(id, _)| *id)) {
            self.close_link(id, fx);
            self.link_lost(id, fx);
            self.forget_if_unrelated(id);
            (self.topology_changed, self.flush_due) = (true, true);
        }
    }

    /// Handles a guest that asks to join. Its link may be older than its right, and the next one of its own decides.
    pub(super) fn turn_guest_away(&mut self, id: NodeId, fx: &mut dyn Effects) {
        let Some(peer) = self.peers.get(&id) else { return };
        if peer.link.is_some_and(|link| link.dialled_by == id) && !self.is_invited(&peer.name) {
            fx.report_event(Event::NotInvited(peer.name.clone()));
            self.refuse_join(id, Cause::NotInvited);
            self.flush(fx);
        }
        self.close_link(id, fx);
        self.forget_if_unrelated(id);
    }

    fn refuse_join(&mut self, joiner: NodeId, cause: Cause) {
        // If the lane is full, the joiner's time limit ends the join.
        let _ = self.send(joiner, frame::JOIN_REFUSE, &[cause as u8]);
    }

    /// Answers the joiners with a name conflict, once it is known whether the holder of the name is alive.
    pub(super) fn resolve_name_conflicts(&mut self, fx: &mut dyn Effects) {
        for (joiner, NameConflict { holder, is_dry_run, since }) in std::mem::take(&mut self.name_conflicts) {
            if self.peers.get(&joiner).is_none_or(|peer| peer.link.is_none()) {
                // The joiner repeats its request on the next link.
            } else if !self.is_running(holder) {
                self.answer_join(joiner, is_dry_run, fx);
            } else if self.peers.get(&holder).is_some_and(|peer| peer.heard_at > since)
                || self.now.at.saturating_sub(since) > NAME_CONFLICT_LIMIT
            {
                self.refuse_join(joiner, Cause::NameMismatch);
            } else {
                self.name_conflicts.insert(joiner, NameConflict { holder, is_dry_run, since });
            }
        }
    }

    /// Handles a different node that answers at a member's address. If the member has no link, its process must have ended.
    pub(super) fn handle_reused_address(&mut self, by: &handshake::Peer, fx: &mut dyn Effects) {
        let holder = self.local.members.find_by_name(&by.name).map(|m| m.id).filter(|id| *id != by.id);
        let has_ended = |id: &NodeId| self.peers.get(id).is_some_and(|p| p.running && p.link.is_none());
        if let Some(id) = holder.filter(has_ended) {
            self.mark_down(id, DownReason::Restarted, fx);
        }
    }

    pub(super) fn handle_join_commit(&mut self, from: NodeId, fx: &mut dyn Effects) {
        let Some(name) = self.peers.get(&from).map(|peer| peer.name.clone()) else { return };
        // The joining node has already wiped its data, so an expired grant is no reason to refuse it.
        let is_ready = match &self.phase {
            MembershipPhase::Stable => self.replaced_member().is_none(),
            // A member that asks again has not received the confirmation.
            MembershipPhase::Joining(_) => self.local.members.is_member(from),
            MembershipPhase::Wiping(_) | MembershipPhase::Leaving(..) => false,
        };
        let refused = if is_ready { self.check_name_is_free(from, &name).err() } else { Some(Cause::JoinInProgress) };
        if let Some(cause) = refused {
            return self.refuse_join(from, cause);
        }
        self.join_grants.remove(&name);
        if let Some(holder) = self.local.members.find_by_name(&name).filter(|holder| holder.id != from).cloned() {
            self.set_member_state(holder, State::Replaced, None, fx);
        }
        let cluster = self.local.cluster;
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.cluster = cluster;
        }
        let record = Member { id: from, name, state: State::Member, since: 0, stamp: Stamp::default() };
        self.set_member_state(record, State::Member, None, fx);
        let mut body = Vec::new();
        self.encode_members(&mut body);
        self.encode_trust(from, &mut body);
        let _ = self.send(from, frame::JOINED, &body);
    }
}
