//! A graceful stop. A node exits when the remaining voters are a quorum; `plan.rs` changes the voters until they are.
//!
//! Two nodes that stop at once must not count on each other. So each waits until all running voters have heard of its stop.

use super::Group;
use crate::engine::RaftEngine;
use crate::frame::StopConsent;
use crate::id::ReplicaId;
use crate::placed::StopRisk;
use crate::timing::STOPPED_MS;
use crate::{Machine, MemberState, NodeKey, Now};

impl<M: Machine, T> Group<M, T> {
    /// Sets whether this node is about to stop or to leave. Other nodes then take over its tasks, see
    /// [`Group::is_ready_to_stop`].
    pub fn set_stopping(&mut self, is_stopping: bool) {
        if is_stopping && !self.is_stopping {
            self.checkpoints.prepare_stop(self.journal.end);
        }
        self.is_stopping = is_stopping;
    }

    /// Sets whether this node is about to leave its cluster. Its replica of a placed group then moves to another node.
    pub fn set_leaving(&mut self, is_leaving: bool) {
        self.placed.is_leaving = is_leaving && self.setup.is_placed;
    }

    /// True if this node may stop now: the other nodes are as well prepared to continue without it as they can be.
    pub fn is_ready_to_stop(&self, now: Now) -> bool {
        let Some(engine) = self.engine.as_ref().filter(|_| !self.has_ended()) else {
            return !self.is_guest() || self.proposals.waiting.is_empty() || self.leader(now).is_none();
        };
        if self.checkpoints.awaited.is_some()
            && self.checkpoint_fits()
            && self.incoming.is_none()
            && !self.is_disk_stuck(now)
        {
            return false;
        }
        // The frames of a restarted node may arrive before the cluster reports it as running.
        let may_be_back = |node| {
            self.peers.member_state(node) != MemberState::Running
                && self.peers.last_status(node).is_some_and(|status| !status.is_stopping)
                && self.peers.silence_ms(node, now.at) < STOPPED_MS
        };
        if self.peers.members().any(may_be_back) {
            return false;
        }
        let voters = &engine.log().replicas.voters;
        let running = voters.iter().map(|id| id.node());
        let running = running.filter(|node| self.peers.member_state(*node) == MemberState::Running);
        // A known leader implies a quorum, even if this node has not heard of a new voter yet.
        let follows = self.leader(now).is_some_and(|leader| leader != self.setup.node);
        if !follows && 2 * (running.clone().count() + usize::from(voters.contains(&self.replica))) <= voters.len() {
            return true;
        }
        // The leader may rely on a voter whose failure only this node has noticed.
        let is_leader_mistaken = 2 * running.clone().count() <= voters.len();
        let is_released = || {
            self.leader(now)
                .is_some_and(|leader| self.consent_of(leader, now) == StopConsent::Granted && !is_leader_mistaken)
                && running.clone().all(|node| self.consent_of(node, now) >= StopConsent::Heard)
        };
        self.proposals.waiting.is_empty() && (!self.has_successor() || (!self.placed.is_leaving && is_released()))
    }

    /// The harm to the other nodes if this stopping node exits now.
    pub fn risk_of_exit(&self, now: Now) -> StopRisk {
        // The leader knows of a membership change before this replica has applied it.
        let is_released = self.leader(now).is_some_and(|leader| self.consent_of(leader, now) == StopConsent::Granted);
        let is_needed = self.has_replica() && self.has_successor() && !self.has_ended() && !self.is_superseded(now);
        if is_needed && !is_released { self.stop_risk() } else { StopRisk::None }
    }

    /// The harm of all announced stops, also of those that are over.
    pub(super) fn stop_risk(&self) -> StopRisk {
        let Some(replicas) = self.known_replicas() else { return StopRisk::None };
        let stops = |id: &ReplicaId| self.has_announced_stop(id.node());
        let stopping = replicas.voters.iter().copied().filter(stops).count();
        let staying = replicas.voters.iter().filter(|id| !stops(id) && self.is_up(id.node())).count();
        let is_quorum = |count: usize| 2 * count > replicas.voters.len();
        match staying {
            // Failures have cost the quorum, and no hand-over can restore it.
            _ if !is_quorum(staying + stopping) => StopRisk::None,
            0 => StopRisk::NoCopy,
            _ if !is_quorum(staying) => StopRisk::NoQuorum,
            1 if self.placed.target.copies > 1 && replicas.learners.iter().any(stops) => StopRisk::OneCopy,
            _ => StopRisk::None,
        }
    }

    /// The harm that a copy of this group can still avert, as one of its replicas waits to exit.
    pub(super) fn copy_urgency(&self, now: Now) -> StopRisk {
        let nodes = || self.known_replicas().into_iter().flat_map(|replicas| replicas.all()).map(ReplicaId::node);
        let is_awaited = nodes().any(|node| self.has_announced_stop(node) && self.is_up(node));
        if is_awaited && self.leader(now).is_some() { self.stop_risk() } else { StopRisk::None }
    }

    fn has_successor(&self) -> bool {
        let stays =
            |node| self.peers.last_status(node).is_none_or(|s| !s.is_stopping && !s.is_stuck && !s.placed.is_leaving);
        // Replicants succeed a core only if it leaves the cluster.
        let may_succeed = |node| self.setup.is_replicant || self.placed.is_leaving || !self.is_disposable(node);
        self.peers.running().any(|node| stays(node) && may_succeed(node))
    }

    fn consent_of(&self, node: NodeKey, now: Now) -> StopConsent {
        self.peers.status(node, now.at).and_then(|status| status.regard).map_or(StopConsent::None, |it| it.consent)
    }

    /// The answer of this node to the announced stop of another node.
    pub(super) fn stop_consent(&self, node: NodeKey, now: Now) -> StopConsent {
        let is_prepared = |engine: &RaftEngine| {
            let survey = self.survey_replicas(engine, now);
            if self.setup.is_placed {
                let is_stored = self.journal.is_synced(self.placed.membership_address);
                let goal = self.goal(now).filter(|_| is_stored);
                return !engine.has_pending_conf_change() && goal.is_some_and(|goal| survey.allows_stops(&goal));
            }
            let is_settled = !engine.has_pending_conf_change() && survey.next_step(self.setup.voters).is_none();
            is_settled && survey.keeps_quorum()
        };
        match &self.engine {
            _ if self.peers.status(node, now.at).is_none_or(|status| !status.is_stopping) => StopConsent::None,
            Some(engine) if engine.may_propose() && is_prepared(engine) => StopConsent::Granted,
            _ => StopConsent::Heard,
        }
    }
}
