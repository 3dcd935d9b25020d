//! Committed entries are applied to the machine.

use raft::eraftpb::{Entry, EntryType};

use super::Group;
use crate::clock::Clock;
use crate::entry::{Applier, Process};
use crate::{Machine, Now, Setup, codec};

/// A span of the archive is this part of [`Setup::log_bytes`].
const SPANS: u64 = 32;

impl<M: Machine, T> Group<M, T> {
    /// Runs one round of Raft. Returns false if there was nothing to do.
    pub(super) fn round(&mut self, now: Now) -> bool {
        let Some(engine) = self.engine.as_mut().filter(|_| !self.checkpoints.is_required()) else {
            return false;
        };
        let Some(committed) = engine.round(&mut self.journal, now.at, &mut self.out) else { return false };
        let applied = engine.applied;
        engine.log_mut().archive_up_to(applied, self.setup.log_bytes / SPANS);
        for entry in &committed {
            self.unfit_snapshot = None;
            if entry.entry_type == EntryType::EntryNormal {
                self.apply(entry, now);
            } else if let (Some(engine), Some(change)) = (&mut self.engine, codec::decode(&entry.context)) {
                engine.apply_change(change);
                self.checkpoints.is_wanted = true;
            }
        }
        true
    }

    /// Applies the rest of a log that ends here. Each of its entries may have been committed.
    pub(super) fn apply_rest(&mut self, now: Now) {
        let rest = self.engine.iter().flat_map(|engine| engine.log().since(engine.applied));
        let rest: Vec<Entry> =
            rest.filter(|entry| entry.entry_type == EntryType::EntryNormal).cloned().collect();
        rest.iter().for_each(|entry| self.apply(entry, now));
    }

    fn apply(&mut self, entry: &Entry, now: Now) {
        let Some(engine) = self.engine.as_mut().filter(|_| !entry.data.is_empty()) else { return };
        let Setup { node, run, .. } = self.setup;
        let own = Some(Process { node, run, has_begun: self.proposals.has_begun(), term: self.own_term });
        let (machine, ledger, journal, out) =
            (&mut self.machine, &mut self.ledger, &mut self.journal, &mut self.out);
        if let Some(number) =
            (Applier { machine, ledger, log: engine.log_mut(), journal, out, own }).apply(entry)
        {
            self.proposals.confirm(number, now.at);
        }
        let time = self.ledger.time.time;
        if (entry.term != self.own_term && entry.index > self.clock.index) || time > self.clock.read(now) {
            self.clock = Clock::new(entry.index, time, now);
        }
    }
}
