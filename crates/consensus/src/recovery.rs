//! Reads a journal: the checkpoint, and then the records after it. Committed entries are applied as they are read, so that a
//! long log takes no memory.

use raft::eraftpb::{Entry, EntryType};

use crate::entry::{self, EntryApplier};
use crate::id::{GroupId, ReplicaId};
use crate::journal::{CheckpointHeader, EntryLocation, FORMAT, Journal, RECORD_HEADER_BYTES, RaftRecord, USED};
use crate::ledger::{LogTime, ProposalLedger};
use crate::lineage::{Lineage, LogEnd, Usage};
use crate::log::Log;
use crate::notes::JournalNotes;
use crate::{AddressMap, Effect, EntryInfo, Fork, JournaledBytes, Machine, codec};

const SPAN_BYTES: u64 = 1 << 20;

/// A replica as its journal describes it, without the machine.
pub(crate) struct RecoveredReplica {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub log: Log,
    pub ledger: ProposalLedger,
    pub lineage: Lineage,
    pub origin: Option<LogEnd>,
    /// The addresses of the checkpoint, and of the next record.
    pub checkpoint: u64,
    pub next: u64,
    /// True if the group has had other replicas since the checkpoint.
    pub has_others: bool,
    /// True if this replica has been the only voter since the checkpoint.
    is_only_voter: bool,
}

pub struct Recovery<M: Machine> {
    pub(crate) machine: M,
    pub(crate) journal: Journal,
    pub(crate) stored: Option<RecoveredReplica>,
    /// True if records are missing after the checkpoint.
    pub(crate) is_damaged: bool,
    /// The last write was incomplete.
    pub(crate) is_torn: bool,
    /// True if the files are a copy, see [`Recovery::mark_copied`].
    pub(crate) is_copy: bool,
    pub(crate) notes: JournalNotes,
    /// The proposals that [`Machine::salvage`] has saved from the earlier Raft histories of this node.
    pub(crate) salvaged: Vec<Vec<u8>>,
    pub(crate) out: Vec<Effect>,
}

impl<M: Machine> Recovery<M> {
    /// Begins a recovery. `machine` must be empty, and `end` is the address after the last record.
    pub fn new(machine: M, end: u64) -> Recovery<M> {
        let (stored, is_damaged, is_torn, is_copy, notes, salvaged, out) = Default::default();
        let journal = Journal::ending_at(end);
        Recovery { machine, journal, stored, is_damaged, is_torn, is_copy, notes, salvaged, out }
    }

    /// Loads the pieces of an intact checkpoint, and returns the address from which on the records are needed. Returns
    /// `None` if a later version has written the checkpoint: the node must not start then.
    pub fn load_checkpoint(&mut self, mut pieces: impl Iterator<Item = Vec<u8>>) -> Option<u64> {
        let first = pieces.next()?;
        let CheckpointHeader { address, head, lineage, notes, archive, turn, locations, usage, origin, tail } =
            codec::take(&mut first.strip_prefix(&[FORMAT])?)?;
        let mut loader = self.machine.loader();
        pieces.all(|piece| M::load_image_piece(&mut loader, &piece, &AddressMap::default())).then_some(())?;
        self.machine.install(loader);
        // Restore the time of the last entry: the image does not contain it, and there may be no further entry.
        let (LogTime { time, unix }, machine_version) = (head.ledger.time, self.machine.applied_version());
        self.machine.begin(EntryInfo {
            index: head.index,
            time,
            unix,
            machine_version,
            history: head.group.digest(),
            ..EntryInfo::default()
        });
        self.is_damaged = self.journal.end < address;
        (self.journal.end, self.journal.is_used, self.notes) = (self.journal.end.max(address), true, notes);
        let (has_others, mut log) = (head.replicas.all().count() > 1, Log::new(archive, head.replicas));
        log.append_record(&turn, locations).then_some(())?;
        let (group, replica, ledger) = (head.group, turn.state.replica, head.ledger);
        let is_only_voter = log.replicas.voters == [replica] && !log.has_membership_changes();
        let (commit, checkpoint, next) = (log.state.commit, address, address);
        self.stored = Some(RecoveredReplica {
            group,
            replica,
            log,
            ledger,
            lineage: Lineage { usage, tail, ..lineage },
            origin,
            checkpoint,
            next,
            has_others,
            is_only_voter,
        });
        self.apply(commit);
        Some(address)
    }

    /// Replays the next intact record of the journal.
    pub fn replay_record(&mut self, address: u64, bytes: &[u8]) {
        let Some(stored) = &mut self.stored else { return };
        let written = JournaledBytes { bytes, address: address + RECORD_HEADER_BYTES };
        let end = written.address + bytes.len() as u64;
        self.is_damaged |= std::mem::replace(&mut stored.next, end) != address;
        if bytes == [USED] {
            stored.lineage.usage = Usage::Served;
        }
        let Some((turn, notes)) = RaftRecord::decode(bytes) else { return };
        if let Some(notes) = notes {
            self.notes = notes;
        }
        if self.is_damaged && !self.try_skip_gap(&turn) {
            return;
        }
        let Some(stored) = &mut self.stored else { return };
        if self.is_damaged {
            // Assume that clients have used this history, because the record that says so may be among the lost records.
            stored.lineage.usage = Usage::Served;
        }
        let locations =
            turn.entries.iter().map(|e| EntryLocation { record: address, end, data: written.address_of(e.data.0) });
        if !stored.log.append_record(&turn, locations) {
            return self.is_damaged = true;
        }
        stored.replica = turn.state.replica;
        if turn.entries.iter().any(|entry| entry.is_change) {
            (stored.has_others, stored.is_only_voter) = (true, false);
        }
        let commit = stored.log.state.commit;
        self.apply(commit);
    }

    /// Continues the replay after damaged entries if this is the only voter, which may have no other replica to ask. The
    /// skipped entries must have been committed: a power cut also leaves gaps, but nothing after such a gap was confirmed.
    fn try_skip_gap(&mut self, turn: &RaftRecord<'_>) -> bool {
        let Some(stored) = self.stored.as_ref().filter(|stored| stored.is_only_voter) else { return false };
        let (last, Some(first)) = (stored.log.last(), turn.entries.first()) else { return false };
        let is_behind_gap = first.index > last + 1 && turn.state.commit > last;
        if is_behind_gap {
            // Apply the last entry before the damaged part first, because it may raise the state machine version.
            self.apply(last);
        }
        if self.machine.applied_version() == 0 || self.machine.has_ended() {
            return false;
        }
        if is_behind_gap {
            self.machine.on_entries_lost();
            if let Some(RecoveredReplica { log, group, lineage, .. }) = &mut self.stored {
                *group = lineage.record_gap(*group);
                *log = Log::empty_after(first.index - 1, first.term, log.replicas.clone());
            }
        }
        true
    }

    fn apply(&mut self, up_to: u64) {
        let Some(RecoveredReplica { log, ledger, group, .. }) = &mut self.stored else { return };
        let entries: Vec<Entry> =
            log.entries_after(log.archive.last).take_while(|e| e.index <= up_to).cloned().collect();
        for entry in entries {
            if self.machine.has_ended() {
                break;
            }
            if entry.entry_type != EntryType::EntryNormal {
                codec::decode(&entry.context).into_iter().for_each(|change| log.replicas.apply(change));
            } else {
                if self.is_damaged {
                    entry::skip_proposal_gaps(&entry, ledger);
                }
                let (machine, journal, out) = (&mut self.machine, &mut self.journal, &mut self.out);
                EntryApplier { machine, ledger, log, journal, out, own: None, history: *group }.apply(&entry);
            }
            log.archive_up_to(entry.index, SPAN_BYTES);
        }
        log.unload(up_to.min(log.archive.last), 0);
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Reports an incomplete last write. A power cut causes that, but so does damage to a write that was synced.
    pub fn mark_torn(&mut self) {
        self.is_torn = true;
    }

    /// Reports that the files are a copy of the original ones. A backup lacks entries that the replica has confirmed.
    pub fn mark_copied(&mut self) {
        self.is_copy = true;
    }

    /// Takes the journal writes that the replayed entries have caused. If not taken, they are among the first effects of the
    /// group.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.out)
    }

    /// Returns the state of a journal that is kept for an import, after applying all entries that may have been committed.
    pub fn final_state(&mut self) -> &M {
        self.apply(u64::MAX);
        &self.machine
    }

    /// Adds the [`Machine::salvage`] proposals of a journal that waits for its import. The last process may not have applied
    /// them.
    pub fn salvage(&mut self, mut set_aside: Recovery<M>, fork: Fork) {
        self.salvaged.extend(set_aside.final_state().salvage(fork));
    }

    /// Adds proposals that were saved from another group. They are applied before all other proposals of this node.
    pub fn add_salvaged(&mut self, proposals: Vec<Vec<u8>>) {
        self.salvaged.extend(proposals);
    }

    pub fn take_salvaged(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.salvaged)
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Ends the recovery after the last record. `end` is the same address as in [`Recovery::new`].
    pub fn finish(&mut self, end: u64) {
        self.is_damaged |= self.stored.as_ref().map_or(0, |stored| stored.next) != end;
    }
}
