//! An orderly stop. A node goes when the voters that stay are a quorum; `plan.rs` changes the voters until they are.
//!
//! Two nodes that stop at once must not count on each other. So each waits until all running voters have heard of its stop.

use super::Group;
use super::lead::STOPPED_MS;
use crate::engine::Engine;
use crate::frame::Consent;
use crate::{Machine, NodeKey, Now, Standing};

impl<M: Machine, T> Group<M, T> {
    /// The node is about to stop or to leave, or is not any more. Others take over its tasks, see [`Group::is_dispensable`].
    pub fn set_stopping(&mut self, is_stopping: bool) {
        if is_stopping && !self.is_stopping {
            self.checkpoints.prepare_stop(self.journal.end);
        }
        self.is_stopping = is_stopping;
    }

    /// True if the others go on without this node as well as they can.
    pub fn is_dispensable(&self, now: Now) -> bool {
        let Some(engine) = &self.engine else { return true };
        if self.checkpoints.awaited.is_some()
            && self.checkpoint_fits()
            && self.incoming.is_none()
            && !self.is_stuck(now)
        {
            return false;
        }
        // The frames of a node that has started may come before the news that it runs.
        let may_be_back = |node| {
            self.peers.standing(node) != Standing::Running
                && self.peers.last_status(node).is_some_and(|status| !status.is_stopping)
                && self.peers.silence(node, now.at) < STOPPED_MS
        };
        if self.peers.members().any(may_be_back) {
            return false;
        }
        let voters = &engine.log().replicas.voters;
        let running = voters.iter().map(|id| id.node());
        let running = running.filter(|node| self.peers.standing(*node) == Standing::Running);
        // A leader has a quorum, although this node may not have heard of a new voter yet.
        let follows = self.leader(now).is_some_and(|leader| leader != self.setup.node);
        if !follows
            && 2 * (running.clone().count() + usize::from(voters.contains(&self.replica))) <= voters.len()
        {
            return true;
        }
        let stays = |node| self.peers.last_status(node).is_none_or(|s| !s.is_stopping && !s.is_stuck);
        let has_successor = self.peers.running().any(stays);
        // An earlier version gives no consent. It takes only the vote of one of two voters.
        let may_go = voters.len() > 2 || !voters.contains(&self.replica);
        let gives = |node, needed| {
            let status = self.peers.status(node, now.at);
            status.is_some_and(|status| status.regard.map_or(may_go, |regard| regard.consent >= needed))
        };
        // The leader may count on a voter whose death only this node has noticed.
        let is_mistaken = |leader| {
            let has_consented = self.peers.last_status(leader).is_some_and(|status| status.regard.is_some());
            has_consented && 2 * running.clone().count() <= voters.len()
        };
        let is_released = || {
            self.leader(now).is_some_and(|leader| gives(leader, Consent::Granted) && !is_mistaken(leader))
                && running.clone().all(|node| gives(node, Consent::Heard))
        };
        self.proposals.waiting.is_empty() && (!has_successor || is_released())
    }

    /// The answer of this node to the stop of another one.
    pub(super) fn consent(&self, node: NodeKey, now: Now) -> Consent {
        let is_prepared = |engine: &Engine| {
            let survey = self.survey(engine, now);
            let is_settled = !engine.is_changing() && survey.next_step(self.setup.voters).is_none();
            is_settled && survey.keeps_quorum()
        };
        match &self.engine {
            _ if self.peers.status(node, now.at).is_none_or(|status| !status.is_stopping) => Consent::None,
            Some(engine) if engine.may_propose() && is_prepared(engine) => Consent::Granted,
            _ => Consent::Heard,
        }
    }
}
