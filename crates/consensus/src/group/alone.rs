//! A node of a two-node cluster continues without its peer, and the two Raft histories merge later
//! (decisions/replication.md#a-replaced-history-is-imported, decisions/replication.md#one-of-two-nodes-goes-on-alone).

use raft::eraftpb::EntryType;

use super::{AloneCountdown, Group};
use crate::engine::RaftEngine;
use crate::frame::Status;
use crate::id::ReplicaId;
use crate::lineage::Usage;
use crate::timing::{ADAPTED_MS_MAX, ENDED_MS};
use crate::{Effect, Event, Machine, MemberState, NodeKey, Now, codec};

impl<M: Machine, T> Group<M, T> {
    /// Returns the silent peer of a two-node cluster once this node has waited long enough for it.
    pub(super) fn advance_alone_countdown(&mut self, now: Now) -> Option<NodeKey> {
        let other = self.engine.as_ref().and_then(|engine| self.unresponsive_peer(engine, now));
        let earlier = self.countdown.take();
        let (other, setting) = other.zip(self.setup.alone_after)?;
        let AloneCountdown { since, until } = earlier.unwrap_or(AloneCountdown { since: now.at, until: u64::MAX });
        let until = until.min(since.saturating_add(self.alone_timeout_ms(other, setting)));
        self.countdown = Some(AloneCountdown { since, until });
        (now.at >= until).then_some(other)
    }

    fn alone_timeout_ms(&self, other: NodeKey, setting: u64) -> u64 {
        match (self.peers.member_state(other), self.peers.last_status(other)) {
            _ if setting > ADAPTED_MS_MAX => setting,
            (MemberState::Ended, _) => setting.min(ENDED_MS),
            // Replicants may reach both cores. They then follow the first one that goes on, which stops the other one.
            _ if self.peers.running().any(|node| self.is_disposable(node)) => {
                setting * if other < self.setup.node { 2 } else { 1 }
            }
            // Wait twice as long if the peer has a stalled disk or a lossy link, or is starting: it is likely to recover.
            (MemberState::Running, _) | (_, None) => (2 * setting).min(ADAPTED_MS_MAX),
            _ => setting,
        }
    }

    pub(super) fn continue_alone(&mut self, without: NodeKey, now: Now) {
        debug_assert!(!self.setup.is_placed, "placed groups never continue alone");
        let (has_waiting, has_begun) =
            (self.proposals.has_client_proposals(), self.proposals.is_first_proposal_applied());
        self.create_generation_above(0, Some(without), now);
        self.machine.begin_fork(self.setup.node < without);
        self.lineage.usage = if has_waiting {
            Usage::Served
        } else if has_begun && self.machine.has_clients(self.setup.node) {
            Usage::Connected
        } else {
            Usage::Unused
        };
        self.out.push(Effect::Event(Event::Alone { without }));
    }

    /// Returns the peer of a two-node cluster, if it is silent or its disk is stuck, and there is no quorum without it.
    fn unresponsive_peer(&self, engine: &RaftEngine, now: Now) -> Option<NodeKey> {
        let is_stuck = |status: &Status| status.is_stuck && status.group == Some(engine.group);
        let may_go_on = !self.is_stopping
            && !self.machine.is_ending()
            && !self.is_bootstrap_blocked(now)
            && self.machine.applied_version() > 0;
        // Do not rely on the known leader alone: a leader takes up to two seconds to notice that it has lost its quorum.
        let is_leaderless = engine.leader().is_none() || self.peers.running().next().is_none();
        // A single voter needs no peer: it elects itself when its checkpoint is written, however long that takes.
        let needs_other = is_leaderless && !self.is_only_voter(engine);
        let heard = || self.peers.recent_statuses(now.at).filter(|status| !self.is_disposable(status.replica.node()));
        let is_due = may_go_on && needs_other && heard().all(is_stuck);
        (is_due && self.is_current_voter(engine) && self.has_most_replicants(now)).then_some(())?;
        let awaited = self.awaited_nodes(now).into_iter().filter(|node| !self.is_disposable(*node));
        let others = heard().map(|status| status.replica.node()).chain(awaited);
        let [other] = <[NodeKey; 1]>::try_from(Vec::from_iter(others)).ok()?;
        // A peer that leads a later history has continued alone, so the state of this node is outdated
        // (decisions/replication.md#one-of-two-nodes-goes-on-alone).
        self.peers
            .last_status(other)
            .is_none_or(|status| status.group <= Some(engine.group) || !status.has_leader)
            .then_some(other)
    }

    /// False if the other node may have committed entries without this node. A node that has handed over its vote may have
    /// ended before it applied that change, so unapplied membership changes count too.
    fn is_current_voter(&self, engine: &RaftEngine) -> bool {
        let mut replicas = engine.log().replicas.clone();
        let changes = engine.log().entries_after(engine.applied).filter(|e| e.entry_type != EntryType::EntryNormal);
        changes.filter_map(|entry| codec::decode(&entry.context)).for_each(|change| replicas.apply(change));
        let is_own = |id: &ReplicaId| *id == self.replica || Some(*id) == self.torn_id;
        replicas.voters.iter().any(is_own)
    }

    fn is_only_voter(&self, engine: &RaftEngine) -> bool {
        engine.log().replicas.voters == [self.replica]
    }

    /// Returns the generation of the peer's separate Raft history if that history would replace the local history, although
    /// clients have used it less.
    pub(super) fn less_used_peer_generation(&self, now: Now) -> Option<u32> {
        let engine = self.engine.as_ref().filter(|engine| self.is_only_voter(engine))?;
        let rival = self.peers.recent_statuses(now.at).max_by_key(|status| status.group)?;
        let group = rival.group.filter(|group| *group > engine.group)?;
        // Check that the local log is not an old backup, which would lack entries from before the peer began to run alone.
        let is_ahead = rival.parent.is_some_and(|parent| (engine.group, engine.last_entry_id().1) > parent);
        (is_ahead && rival.usage < self.lineage.usage).then_some(group.generation)
    }

    /// Starts a Raft log generation above that of the peer's separate history, so that all releases agree on the winner.
    pub(super) fn outrank_peer_generation(&mut self, rival: u32, now: Now) {
        // Keep the start point of the earlier generation, because that is still where the two Raft histories diverged.
        let earlier = self.lineage.founding.map(|founding| (founding, std::mem::take(&mut self.lineage.tail)));
        self.create_generation_above(rival, None, now);
        if let Some((founding, tail)) = earlier {
            (self.lineage.founding, self.lineage.tail) = (Some(founding), tail);
        }
    }

    /// Marks this history as used by clients. The mark is written to the journal before the entry that uses the history.
    pub(super) fn mark_history_used(&mut self) {
        if std::mem::replace(&mut self.lineage.usage, Usage::Served) != Usage::Served {
            self.journal.append_history_used_marker(&mut self.out);
        }
    }
}
