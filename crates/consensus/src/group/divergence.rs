//! A node that starts on an old copy of its journal has forgotten entries that it had confirmed. If another node knows that, the
//! replica gives up its vote. If none does, it may help to elect a leader that lacks committed entries, and the log forks.

use super::Group;
use crate::capacity::Fit;
use crate::frame::Status;
use crate::id::ReplicaId;
use crate::journal::SnapshotHead;
use crate::ledger::ProposalLedger;
use crate::timing::CONTRADICTION_MS;
use crate::{Effect, Event, Fork, Machine, Now};

impl<M: Machine, T> Group<M, T> {
    /// Gives up the vote if another node has seen this replica apply entries that its log no longer has.
    pub(super) fn check_for_lost_entries(&mut self, status: &Status, now: Now) {
        let (Some(engine), Some(regard)) = (&self.engine, status.regard) else { return };
        if status.group != Some(engine.group) || regard.replica != self.replica {
            return;
        }
        if regard.applied > engine.last_entry_id().1 {
            // If this node has been leader since its start, it has extended the outdated journal, and the log has diverged.
            if self.own_term == 0 {
                self.renew_replica_id(Event::OldCopy, now)
            } else {
                self.recover_from_divergence(now)
            }
        }
    }

    /// Records that the leader of this term has sent entries that conflict with entries that are applied here.
    pub(super) fn record_log_conflict(&mut self, term: u64, now: Now) {
        self.contradicted.take_if(|(earlier, _)| *earlier != term);
        let (_, since) = *self.contradicted.get_or_insert((term, now.at));
        if now.at >= since + CONTRADICTION_MS {
            self.recover_from_divergence(now);
        }
    }

    /// True if a snapshot of this group lacks entries that are applied here.
    pub(super) fn conflicts_with_snapshot(&self, head: &SnapshotHead) -> bool {
        self.engine.as_ref().filter(|engine| engine.group == head.group).is_some_and(|engine| {
            engine.conflicts_with_applied(head.term, head.index)
                || (head.index >= engine.applied && !head.ledger.includes(&self.ledger))
        })
    }

    /// Sets the diverged state aside for an import into the other history, and begins again without state.
    pub(super) fn recover_from_divergence(&mut self, now: Now) {
        self.apply_remaining_entries(now);
        self.set_aside_for_import(Fork::default());
        self.discard_state(Event::Diverged);
    }

    pub(super) fn set_aside_for_import(&mut self, fork: Fork) {
        self.proposals.salvaged.extend(self.machine.salvage(fork));
        self.out.push(Effect::SetAside(fork));
    }

    /// Begins anew as a replica without state. In a placed group the node is a guest from here on.
    pub(super) fn discard_state(&mut self, why: Event) {
        debug_assert!(self.progress.is_none(), "the state is dropped between two entries");
        if self.setup.is_placed {
            if self.placed.is_served && self.followed_history() == self.latest_history() {
                self.proposals.append_salvaged();
            }
            let own = self.own_position(self.setup.node);
            let followed =
                if self.placed.is_served { self.placed.followed } else { own.filter(|_| why != Event::Diverged) };
            (self.placed.is_served, self.placed.followed) = (true, followed);
            let returns = !matches!(why, Event::Removed | Event::Outgrown);
            self.placed.former_memory = returns.then(|| self.machine.size().memory);
        }
        (self.fit, self.was_outgrown, self.placed.catch_up) = (Fit::Fits, why == Event::Outgrown, None);
        self.setup.is_wanted |= !self.setup.is_placed;
        self.machine.install(self.machine.loader());
        self.replica = ReplicaId::new(self.setup.node, &mut self.dice);
        (self.engine, self.leadership, self.contradicted, self.lineage) = Default::default();
        (self.ledger, self.own_term) = (ProposalLedger::default(), 0);
        self.clear_journal();
        self.out.push(Effect::Event(why));
    }
}
