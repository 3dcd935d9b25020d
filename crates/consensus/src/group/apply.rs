//! Applies committed entries to the state machine, a limited amount in each turn. Heartbeats and statuses are sent in
//! between.

use raft::eraftpb::{Entry, EntryType};

use super::Group;
use crate::clock::LogClock;
use crate::entry::{EntryApplier, LocalProcess, has_proposal};
use crate::{Machine, Now, Setup, codec};

/// The smallest range of archived entries that is read from disk has [`Setup::log_bytes`] divided by this number of bytes.
const SPANS: u64 = 32;

impl<M: Machine, T> Group<M, T> {
    /// The index of the last entry that is not applied yet and has such a proposal.
    pub fn last_unapplied_with(&self, matches: impl Fn(&[u8]) -> bool) -> Option<u64> {
        let engine = self.engine.as_ref()?;
        let is_it = |entry: &&Entry| entry.entry_type == EntryType::EntryNormal && has_proposal(entry, &matches);
        engine.log().entries_after(engine.applied).rfind(is_it).map(|entry| entry.index)
    }

    /// Processes one Raft `Ready`, and applies committed entries. Returns false if Raft had nothing to do.
    pub(super) fn run_raft_round(&mut self, now: Now) -> bool {
        let may_run = !self.checkpoints.is_required() && !self.has_ended();
        let Some(engine) = self.engine.as_mut().filter(|_| may_run) else {
            return false;
        };
        let has_worked = engine.process_ready(&mut self.journal, now.at, &mut self.out);
        if self.is_paused() {
            return has_worked;
        }
        if self.progress.is_some() && self.machine.has_budget() {
            self.apply_next(now);
            // A checkpoint or snapshot can begin only if a turn ends between two entries.
            self.machine.set_budget(0);
        }
        while self.machine.has_budget() && self.apply_next(now) {}
        has_worked
    }

    /// Finishes a partly applied entry. This must be called before the engine or the state is replaced.
    pub(super) fn finish_entry(&mut self, now: Now) {
        self.machine.set_budget(u64::MAX);
        if self.progress.is_some() {
            self.apply_next(now);
        }
        debug_assert!(self.progress.is_none(), "a machine without a limit does not pause");
    }

    /// Applies all remaining entries of a log that will not be continued. Each of them may have been committed.
    pub(super) fn apply_remaining_entries(&mut self, now: Now) {
        self.finish_entry(now);
        let rest = self.engine.iter().flat_map(|engine| engine.log().entries_after(engine.applied));
        let rest: Vec<Entry> = rest.filter(|entry| entry.entry_type == EntryType::EntryNormal).cloned().collect();
        for entry in &rest {
            if !self.has_ended() {
                self.apply(entry, now);
            }
        }
    }

    /// Works on the next committed entry. Returns true if that entry is now fully applied.
    fn apply_next(&mut self, now: Now) -> bool {
        let next = self.engine.as_ref().and_then(|engine| engine.committed.front());
        let Some(entry) = next.filter(|_| !self.has_ended()).cloned() else {
            return false;
        };
        self.unfit_snapshot = None;
        let is_normal = entry.entry_type == EntryType::EntryNormal;
        let is_done = !is_normal || self.apply(&entry, now);
        let Some(engine) = self.engine.as_mut().filter(|_| is_done) else { return false };
        debug_assert!(entry.index == engine.applied + 1, "entries are applied in order, each once");
        engine.committed.pop_front();
        engine.applied = entry.index;
        engine.log_mut().archive_up_to(entry.index, self.setup.log_bytes / SPANS);
        if let Some(change) = codec::decode(&entry.context).filter(|_| !is_normal) {
            engine.apply_change(change);
            self.checkpoints.is_wanted = true;
            if self.setup.is_placed {
                self.record_membership(now);
            }
        }
        if self.machine.has_ended() {
            self.leadership = None;
        }
        true
    }

    /// Tells and stores that a membership change is committed. After a restart, the voters that remain could not commit it
    /// again without a node that has stopped meanwhile.
    fn record_membership(&mut self, now: Now) {
        let notes = self.journal_notes(now);
        let Some(engine) = &mut self.engine else { return };
        self.journal.append_notes(engine.record_commit_index(), &notes, &mut self.out);
        (self.placed.membership_address, self.told) = (self.journal.sync(now.at, &mut self.out), None);
    }

    /// Begins or continues to apply an entry. Returns false if the entry is not finished.
    fn apply(&mut self, entry: &Entry, now: Now) -> bool {
        let Some(engine) = &mut self.engine else { return true };
        let Setup { node, run, .. } = self.setup;
        let own = Some(LocalProcess {
            node,
            run,
            has_begun: self.proposals.is_first_proposal_applied(),
            is_served: self.placed.is_served,
            term: self.own_term,
        });
        let (machine, ledger, journal, out) = (&mut self.machine, &mut self.ledger, &mut self.journal, &mut self.out);
        let mut applier =
            EntryApplier { history: engine.group, machine, ledger, log: engine.log_mut(), journal, out, own };
        let earlier = self.progress.take();
        let is_new = earlier.is_none();
        let Some(mut progress) = earlier.or_else(|| applier.begin(entry)) else { return true };
        let is_done = applier.resume(entry, &mut progress);
        let time = self.ledger.time.time;
        if is_new && ((entry.term != self.own_term && entry.index > self.clock.index) || time > self.clock.read(now)) {
            self.clock = LogClock::new(entry.index, time, now);
        }
        match progress.confirmed {
            _ if !is_done => self.progress = Some(progress),
            Some(number) => self.proposals.confirm(number, now.at),
            None => {}
        }
        is_done
    }
}
