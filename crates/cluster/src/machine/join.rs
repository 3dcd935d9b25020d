//! Joining a cluster, on the side of the joiner: request, wipe, commit, fetch. The other side is in [`super::admission`].

use super::membership::read_members;
use super::*;
use crate::bus::handshake::Trust;
use crate::effects::JoinPreview;
use crate::wire::{ByteReader, fields};

/// Time limit for connecting to the target of a join and for its answer, in milliseconds.
const REACH_LIMIT: u64 = 5_000;
/// Time limit for being admitted after the local data was wiped, in milliseconds.
const COMMIT_LIMIT: u64 = 10_000;
/// Time limit between two pieces of the cluster's data, in milliseconds.
const FETCH_LIMIT: u64 = 30_000;

/// A join in progress.
#[derive(Debug, Clone)]
pub(crate) struct Join {
    pub command: CommandId,
    pub target: NodeName,
    mode: JoinMode,
    pub step: JoinStep,
    pub give_up_at: u64,
    /// The node that was asked to admit this node, and may have done so.
    commit_sent_to: Option<(NodeId, NodeName, ClusterId)>,
    /// The maps that have arrived completely.
    pub fetched: BTreeSet<MapId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinMode {
    Join,
    DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinStep {
    /// Connecting to the target, to request the join.
    Connect,
    /// The join was requested.
    Requested(NodeId),
    /// The local data is wiped; connecting again, to be admitted.
    Reconnect,
    /// This node has asked the target to admit it (`JOIN_COMMIT`), and waits for the answer.
    CommitSent(NodeId),
    /// This node is a member and fetches the maps from that node.
    Fetch(NodeId),
}

impl Join {
    /// Returns the state of this join after the local data was wiped.
    pub fn after_wipe(self, now: Now) -> Self {
        Self { step: JoinStep::Reconnect, give_up_at: now.at + COMMIT_LIMIT, ..self }
    }
}

impl Machine {
    /// Starts a join. The order of the checks matters, because it decides which error users see.
    pub(super) fn join(&mut self, command: CommandId, target: NodeName, mode: JoinMode, fx: &mut dyn Effects) {
        let outcome = if target == self.local.name {
            Outcome::Ignored
        } else if self.local.members.find_by_name(&target).is_some() {
            Outcome::Failed(Cause::AlreadyInCluster)
        } else if self.is_changing_membership() {
            Outcome::Failed(Cause::JoinInProgress)
        } else {
            let give_up_at = self.now.at + REACH_LIMIT;
            self.dials.remove(&target);
            self.phase = MembershipPhase::Joining(Join {
                command,
                target: target.clone(),
                mode,
                step: JoinStep::Connect,
                give_up_at,
                commit_sent_to: None,
                fetched: BTreeSet::new(),
            });
            if let Some(id) = self.find_linked_peer(&target) {
                self.continue_join_with(id);
            }
            self.topology_changed = true;
            return;
        };
        fx.report_command_outcome(command, outcome);
    }

    /// Continues the join when the lane to its target has come up.
    pub(super) fn continue_join_with(&mut self, id: NodeId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.lane.is_up()) else { return };
        let MembershipPhase::Joining(join) = &mut self.phase else { return };
        if peer.name != join.target {
            return;
        }
        match join.step {
            JoinStep::Connect => {
                join.step = JoinStep::Requested(id);
                let is_dry_run = [u8::from(join.mode == JoinMode::DryRun)];
                // If the lane is full, the time limit ends the join.
                let _ = self.send(id, frame::JOIN_REQUEST, &is_dry_run);
            }
            JoinStep::Reconnect => {
                join.step = JoinStep::CommitSent(id);
                join.commit_sent_to = Some((id, peer.name.clone(), peer.cluster));
                let _ = self.send(id, frame::JOIN_COMMIT, &[]);
            }
            _ => {}
        }
    }

    /// Fails the join if its target cannot be reached.
    pub(super) fn fail_join_to(&mut self, name: &NodeName, cause: Cause, fx: &mut dyn Effects) {
        let MembershipPhase::Joining(join) = &self.phase else { return };
        if join.target == *name && join.step == JoinStep::Connect {
            let cause = match cause {
                Cause::NotAPeer | Cause::TimedOut | Cause::Closed => Cause::NodeDown,
                Cause::Myself => Cause::NameMismatch,
                cause => cause,
            };
            self.end_join(Outcome::Failed(cause), fx);
        }
    }

    /// Handles the loss of the link to a node, or of the frames sent on it. The current step of a join is repeated on the
    /// next link.
    pub(super) fn link_lost(&mut self, id: NodeId, fx: &mut dyn Effects) {
        if let MembershipPhase::Joining(join) = &mut self.phase {
            match join.step {
                JoinStep::Requested(of) if of == id => join.step = JoinStep::Connect,
                JoinStep::CommitSent(of) if of == id => join.step = JoinStep::Reconnect,
                _ => {}
            }
        }
        for (command, _, _) in self.force_leaves.extract_if(.., |(_, of, _)| *of == id) {
            fx.report_command_outcome(command, Outcome::Done);
        }
    }

    pub(super) fn end_join(&mut self, outcome: Outcome, fx: &mut dyn Effects) {
        if let MembershipPhase::Joining(join) = std::mem::replace(&mut self.phase, MembershipPhase::Stable) {
            if let (Some(target), Outcome::Failed(_)) = (join.commit_sent_to, &outcome) {
                self.withdraw_failed_join(target);
            }
            fx.report_command_outcome(join.command, outcome);
            self.topology_changed = true;
        }
    }

    /// Withdraws a failed join, because the target may have admitted this node without being able to say so. When the target
    /// next connects, it is told that this node has left.
    fn withdraw_failed_join(&mut self, (target, name, cluster): (NodeId, NodeName, ClusterId)) {
        if cluster == self.local.cluster {
            return;
        }
        let Some(mut record) = self.local.members.find(self.local.id).cloned() else { return };
        record.state = State::Left;
        record.since = self.now.unix;
        record.stamp = self.clock.next_stamp(self.local.id, Some(record.stamp), self.now);
        self.local.add_leave_notice(state::LeaveNotice {
            cluster,
            since: self.now.unix,
            records: vec![record],
            recipients: [(target, name)].into(),
            is_confirmed: false,
        });
        self.persist_due = true;
    }

    pub(super) fn handle_join_grant(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let MembershipPhase::Joining(join) = &self.phase else { return };
        if join.step != JoinStep::Requested(from) {
            return;
        }
        if join.mode == JoinMode::DryRun {
            let names = fields(body).filter(|(number, _)| *number == 2);
            let mut members: Vec<_> = names.filter_map(|(_, name)| NodeName::decode(name)).collect();
            let others = self.local.members.members().filter(|m| m.id != self.local.id);
            let mut leaves: Vec<_> = others.map(|m| m.name.clone()).collect();
            members.sort();
            leaves.sort();
            return self.end_join(Outcome::WouldJoin(JoinPreview { members, leaves }), fx);
        }
        let join = join.clone();
        self.announce_leave();
        self.wipe(WipeReason::Join(join.target.clone()), AfterWipe::Join(join), fx);
    }

    pub(super) fn handle_join_refusal(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let cause = Cause::from_byte(ByteReader(body).byte().unwrap_or_default());
        if let MembershipPhase::Joining(join) = &self.phase
            && matches!(join.step, JoinStep::Requested(of) | JoinStep::CommitSent(of) if of == from)
        {
            self.end_join(Outcome::Failed(cause), fx);
        }
    }

    pub(super) fn handle_joined(&mut self, from: NodeId, body: &[u8], fx: &mut dyn Effects) {
        let MembershipPhase::Joining(join) = &mut self.phase else { return };
        if join.step != JoinStep::CommitSent(from) {
            return;
        }
        let Some((cluster, records)) = read_members(body) else { return };
        join.step = JoinStep::Fetch(from);
        join.give_up_at = self.now.at + FETCH_LIMIT;
        self.local.cluster = cluster;
        self.local.discovery = DiscoveryMode::On;
        self.set_replaced_member(None);
        self.merge_cluster_running_time(body);
        if let Some(peer) = self.peers.get_mut(&from) {
            (peer.cluster, peer.trust) = (cluster, Trust::Admitted);
        }
        self.local.secret = None;
        self.merge_trust(from, body);
        // Close the other links, which this node has made as a member of its former cluster. They are dialled again.
        let others: Vec<_> = self.peers.keys().copied().filter(|id| *id != from).collect();
        for id in others {
            self.close_link(id, fx);
            self.peers.remove(&id);
        }
        for record in records {
            self.merge_member(record, None, fx);
        }
        self.topology_changed = true;
        fx.report_event(Event::Identity);
    }

    /// Requests the maps again if the lane to the node that sends them is new.
    pub(super) fn resume_fetch_from(&mut self, id: NodeId) {
        if let MembershipPhase::Joining(Join { step: JoinStep::Fetch(of), .. }) = &self.phase
            && *of == id
        {
            let _ = self.send(id, frame::MAPS_REQUEST, &[]);
        }
    }

    /// True while a joining node gets all maps from its target.
    pub(super) fn is_fetching_maps(&self) -> bool {
        matches!(&self.phase, MembershipPhase::Joining(Join { step: JoinStep::Fetch(_), .. }))
    }

    pub(super) fn extend_fetch_deadline(&mut self, from: NodeId) {
        if let MembershipPhase::Joining(join) = &mut self.phase
            && join.step == JoinStep::Fetch(from)
        {
            join.give_up_at = self.now.at + FETCH_LIMIT;
        }
    }

    pub(super) fn mark_map_fetched(&mut self, from: NodeId, map: MapId) {
        if let MembershipPhase::Joining(join) = &mut self.phase
            && join.step == JoinStep::Fetch(from)
        {
            join.fetched.insert(map);
        }
    }

    pub(super) fn handle_maps_done(&mut self, from: NodeId, fx: &mut dyn Effects) {
        if let MembershipPhase::Joining(join) = &self.phase
            && join.step == JoinStep::Fetch(from)
        {
            self.end_join(Outcome::Done, fx);
        }
    }
}
