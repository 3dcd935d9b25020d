//! The end of a log that is divided (decisions/replication.md#the-division-and-its-journals). A replica that has applied the last entry leaves Raft,
//! and tells the other nodes. A node that has this entry commits it, so a quorum of the voters reaches the end. Any other node drops its state.

use super::Group;
use crate::frame::Frame;
use crate::lineage::{ANCESTORS_MAX, LogPrefix};
use crate::notes::JournalNotes;
use crate::timing::LAST_ENTRY_MS;
use crate::{Division, Ending, Event, Fork, LogEnd, Machine, NodeKey, Now, codec};

impl<M: Machine, T> Group<M, T> {
    pub fn ending(&self) -> Ending {
        if self.has_missed_end {
            Ending::Missed
        } else if self.has_ended() {
            let is_written = self.engine.as_ref().is_some_and(|engine| !engine.has_unwritten_commit());
            let is_closed = is_written && self.checkpoints.is_idle() && self.journal.is_synced(self.journal.end);
            if is_closed { Ending::Reached } else { Ending::Pending }
        } else if self.log_end.is_some() && !self.setup.is_placed {
            Ending::Pending
        } else {
            Ending::Open
        }
    }

    /// The facts from which the checkpoints of the subgroups are made, once the end is [`Ending::Reached`].
    pub fn division(&self, now: Now) -> Option<Division> {
        let engine = self.engine.as_ref().filter(|_| self.ending() == Ending::Reached)?;
        let address = self.journal.end;
        Some(Division {
            end: self.log_end()?,
            replica: self.replica,
            replicas: engine.log().replicas.clone(),
            ledger: self.ledger.with_first_proposals(),
            notes: JournalNotes { written: self.journal_notes(now).written, ..JournalNotes::default() },
            address,
            kept: self.machine.lowest_loadable_address().map_or(address, |lowest| lowest.min(address)),
        })
    }

    /// The end of the undivided log, as this replica has applied it or another node has told it.
    pub fn log_end(&self) -> Option<LogEnd> {
        // A history that is not on disk yet may still be lost.
        let ended = self.engine.as_ref().filter(|_| self.has_ended() && !self.checkpoints.is_required());
        let own = ended.map(|engine| LogEnd {
            last: LogPrefix(engine.group, engine.last_applied()),
            ancestors: self.lineage.ancestors.clone(),
            ledger: self.ledger.clone(),
        });
        own.or_else(|| self.log_end.clone())
    }

    /// A frame that tells [`Group::log_end`] to any group of another node.
    pub fn end_frame(&self) -> Option<Vec<u8>> {
        self.log_end().map(|end| codec::encode(&Frame::Ended(end)))
    }

    /// Reports that the undivided log has ended. A placed group only remembers that, in order to tell other nodes.
    pub fn learn_end(&mut self, end: &LogEnd, now: Now) {
        if self.log_end.is_none() && end.ancestors.len() <= ANCESTORS_MAX {
            (self.log_end, self.awaits_end_until) = (Some(end.clone()), now.at + LAST_ENTRY_MS);
        }
    }

    /// True if this leader knows that a node has all applied entries, or no replica. A node that lacks some may never get the
    /// last entry, as the leader sends nothing after the end.
    pub fn is_replicated_to(&self, node: NodeKey) -> bool {
        self.engine.as_ref().filter(|engine| engine.is_leader()).is_some_and(|engine| {
            let mut replicas = engine.log().replicas.all().filter(|id| id.node() == node);
            replicas.all(|id| engine.match_index(id) >= engine.applied)
        })
    }

    /// Takes the proposals that [`Machine::salvage`] has saved, for the groups that continue this one.
    pub fn take_salvaged(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.proposals.salvaged)
    }

    /// Commits the entry with which the log has ended on another node, or drops a state that cannot reach it.
    pub(super) fn follow_heard_end(&mut self, now: Now) {
        let Some(end) = self.log_end.as_ref().filter(|_| !self.setup.is_placed && !self.is_over()) else { return };
        let (last @ LogPrefix(group, (term, index)), mut ancestors) = (end.last, end.ancestors.clone());
        let admitted = end.ledger.admitted_count(self.setup.node, self.setup.run);
        let is_near = self.engine.as_mut().is_some_and(|engine| {
            engine.group == group && (engine.commit_entry((term, index)) || now.at < self.awaits_end_until)
        });
        if is_near {
            return;
        }
        self.finish_entry(now);
        if self.has_ended() {
            return;
        }
        ancestors.push(last);
        let fork = match &self.engine {
            Some(engine) if engine.group == group => (engine.applied >= index).then(Fork::default),
            _ => self.fork_from(group, &ancestors),
        };
        if let Some(fork) = fork {
            self.preserve_for_merge(fork);
        } else if self.id() == Some(group) && admitted > self.ledger.admitted_count(self.setup.node, self.setup.run) {
            self.proposals.confirm(admitted, now.at);
        }
        if self.journal.is_used {
            self.loads.abandon();
            self.discard_state(Event::Removed);
        }
        self.has_missed_end = true;
    }

    /// Makes the last writes to the journal of an ended log. With them a start reaches the end without a quorum.
    pub(super) fn close_log(&mut self, now: Now) {
        self.checkpoints.abandon_optional();
        (self.leadership, self.incoming) = (None, None);
        let notes = self.journal_notes(now);
        let Some(engine) = self.engine.as_mut().filter(|_| !self.checkpoints.is_required()) else { return };
        if engine.has_unwritten_commit() {
            self.journal.append_notes(engine.record_commit_index(), &notes, &mut self.out);
            self.told = None;
        }
        self.journal.sync_up_to(self.journal.end, now.at, &mut self.out);
    }
}
