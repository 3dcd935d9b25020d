//! A node that starts on an old copy of its journal has forgotten entries that it had confirmed. If another node knows that, the
//! replica gives up its vote. If none does, it may help to elect a leader that lacks committed entries, and the log forks.

use super::Group;
use crate::frame::Status;
use crate::id::ReplicaId;
use crate::journal::Head;
use crate::ledger::Ledger;
use crate::{Effect, Event, Fork, Machine, Now};

/// Milliseconds for which a leader has to contradict committed entries. A deposed leader may do so too, but steps down sooner.
const CONTRADICTION_MS: u64 = 2_000;

impl<M: Machine, T> Group<M, T> {
    /// Gives up the vote if another node has seen this replica further than it is.
    pub(super) fn check_progress(&mut self, status: &Status, now: Now) {
        let (Some(engine), Some(regard)) = (&self.engine, status.regard) else { return };
        if status.group != Some(engine.group) || regard.replica != self.replica {
            return;
        }
        if regard.applied > engine.last().1 {
            // A leader has added entries of its own to the old copy.
            if self.own_term == 0 { self.give_up_id(Event::OldCopy, now) } else { self.diverge(now) }
        }
    }

    /// The leader of this term has sent other entries than those that are applied here.
    pub(super) fn note_contradiction(&mut self, term: u64, now: Now) {
        self.contradicted.take_if(|(earlier, _)| *earlier != term);
        let (_, since) = *self.contradicted.get_or_insert((term, now.at));
        if now.at >= since + CONTRADICTION_MS {
            self.diverge(now);
        }
    }

    /// True if a snapshot of this group lacks entries that are applied here.
    pub(super) fn is_contradicted_by(&self, head: &Head) -> bool {
        self.engine.as_ref().filter(|engine| engine.group == head.group).is_some_and(|engine| {
            engine.contradicts(head.term, head.index)
                || (head.index >= engine.applied && !head.ledger.includes(&self.ledger))
        })
    }

    /// Brings the state to the other side of the fork.
    pub(super) fn diverge(&mut self, now: Now) {
        self.apply_rest(now);
        self.set_aside(Fork::default());
        self.discard(Event::Diverged);
    }

    pub(super) fn set_aside(&mut self, fork: Fork) {
        self.proposals.salvaged.extend(self.machine.salvage(fork));
        self.out.push(Effect::SetAside(fork));
    }

    /// Begins anew as a replica without state.
    pub(super) fn discard(&mut self, why: Event) {
        self.machine.install(self.machine.loader());
        self.replica = ReplicaId::new(self.setup.node, &mut self.dice);
        (self.engine, self.leadership, self.contradicted, self.lineage) = Default::default();
        (self.ledger, self.own_term, self.setup.is_wanted) = (Ledger::default(), 0, true);
        self.clear_journal();
        self.out.push(Effect::Event(why));
    }
}
