//! One of two nodes goes on without the other, and the two histories meet again (ADR 0034, 0063).

use raft::eraftpb::EntryType;

use super::{Countdown, Group};
use crate::engine::Engine;
use crate::frame::Status;
use crate::id::ReplicaId;
use crate::lineage::Usage;
use crate::{Effect, Event, FORMAT_2_RULES, Machine, NodeKey, Now, Standing, codec};

/// Milliseconds in which a process that has ended may start again. A firewall that rejects looks the same from here, so the refused
/// connection only shortens the wait: the histories still merge as after any split.
const ENDED_MS: u64 = 1_500;
/// A longer [`crate::Setup::alone_after`] holds whatever is known of the other node.
const ADAPTED_MS_MAX: u64 = 10_000;

impl<M: Machine, T> Group<M, T> {
    /// Returns the other node once this one has waited long enough for it.
    pub(super) fn count_down(&mut self, now: Now) -> Option<NodeKey> {
        let other = self.engine.as_ref().and_then(|engine| self.silent_other(engine, now));
        let earlier = self.countdown.take();
        let (other, setting) = other.zip(self.setup.alone_after)?;
        let Countdown { since, until } = earlier.unwrap_or(Countdown { since: now.at, until: u64::MAX });
        let until = until.min(since.saturating_add(self.wait_for(other, setting)));
        self.countdown = Some(Countdown { since, until });
        (now.at >= until).then_some(other)
    }

    fn wait_for(&self, other: NodeKey, setting: u64) -> u64 {
        match (self.peers.standing(other), self.peers.last_status(other)) {
            _ if setting > ADAPTED_MS_MAX => setting,
            (Standing::Ended, _) => setting.min(ENDED_MS),
            // A stalled disk, a lossy link and a node that starts together with this one are likely to recover.
            (Standing::Running, _) | (_, None) => (2 * setting).min(ADAPTED_MS_MAX),
            _ => setting,
        }
    }

    pub(super) fn go_on_alone(&mut self, without: NodeKey, now: Now) {
        let (has_waiting, has_begun) = (self.proposals.has_work_of_clients(), self.proposals.has_begun());
        self.found_next(Some(without), now);
        self.machine.fork(self.setup.node < without);
        self.lineage.usage = if has_waiting {
            Usage::Served
        } else if has_begun && self.machine.has_clients(self.setup.node) {
            Usage::Connected
        } else {
            Usage::Unused
        };
        self.out.push(Effect::Event(Event::Alone { without }));
    }

    /// The other one of two nodes, if it is silent or its disk is stuck, and there is no quorum without it.
    /// A node of format 1 could not merge afterwards.
    fn silent_other(&self, engine: &Engine, now: Now) -> Option<NodeKey> {
        let is_stuck = |status: &Status| status.is_stuck && status.group == Some(engine.group);
        let may_go_on =
            !self.is_stopping && !self.is_held_back(now) && self.machine.rules() >= FORMAT_2_RULES;
        // A leader takes up to two seconds to miss its quorum.
        let is_leaderless = engine.leader().is_none() || self.peers.running().next().is_none();
        // An only voter elects itself when its checkpoint is written, however long that takes.
        let needs_other = is_leaderless && !self.is_only_voter(engine);
        let is_due = may_go_on && needs_other && self.peers.statuses(now.at).all(is_stuck);
        (is_due && self.is_current_voter(engine)).then_some(())?;
        let others = self.peers.statuses(now.at).map(|status| status.replica.node()).chain(self.unheard(now));
        <[NodeKey; 1]>::try_from(Vec::from_iter(others)).ok().map(|[other]| other)
    }

    /// False if the other node may have committed entries without this one. A node that has handed over its vote may have ended
    /// before it applied that change, so all changes in the log count.
    fn is_current_voter(&self, engine: &Engine) -> bool {
        let mut replicas = engine.log().replicas.clone();
        let changes = engine.log().since(engine.applied).filter(|e| e.entry_type != EntryType::EntryNormal);
        changes.filter_map(|entry| codec::decode(&entry.context)).for_each(|change| replicas.apply(change));
        let is_own = |id: &ReplicaId| *id == self.replica || Some(*id) == self.torn_id;
        replicas.voters.iter().any(is_own)
    }

    fn is_only_voter(&self, engine: &Engine) -> bool {
        engine.log().replicas.voters == [self.replica]
    }

    /// The generation of a history that would replace this one, although clients have used it less.
    pub(super) fn lesser_rival(&self, now: Now) -> Option<u32> {
        let engine = self.engine.as_ref().filter(|engine| self.is_only_voter(engine))?;
        let rival = self.peers.statuses(now.at).max_by_key(|status| status.group)?;
        let group = rival.group.filter(|group| *group > engine.group)?;
        // An old copy of the data lacks what clients did before the rival went on alone.
        let is_ahead = rival.parent.is_some_and(|parent| (engine.group, engine.last().1) > parent);
        (is_ahead && rival.usage < self.lineage.usage).then_some(group.generation)
    }

    /// Goes on in a generation above that of a rival, so that nodes of each release agree on the winner.
    pub(super) fn outrank(&mut self, rival: u32, now: Now) {
        // The two histories have still parted at the earlier founding.
        let earlier = self.lineage.founding;
        self.found_above(rival, None, now);
        self.lineage.founding = earlier.or(self.lineage.founding);
    }

    /// The history gets something that no other one has. The journal says so before it has the entry.
    pub(super) fn note_use(&mut self) {
        if std::mem::replace(&mut self.lineage.usage, Usage::Served) != Usage::Served {
            self.journal.append_use(&mut self.out);
        }
    }
}
