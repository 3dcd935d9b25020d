//! Reads a journal: the checkpoint, and then the records behind it. Committed entries are applied as they come, so that a long log
//! takes no memory.

use raft::eraftpb::{Entry, EntryType};

use crate::entry::{self, Applier};
use crate::id::{GroupId, ReplicaId};
use crate::journal::{FORMAT, Journal, Location, Opening, RECORD_HEADER_BYTES, Turn, USED};
use crate::ledger::{Ledger, LogTime};
use crate::lineage::{Lineage, Usage};
use crate::log::Log;
use crate::notes::Notes;
use crate::{Effect, FORMAT_2_RULES, Fork, Machine, Moves, Position, Written, codec};

const SPAN_BYTES: u64 = 1 << 20;

/// A replica as its journal describes it, without the machine.
pub(crate) struct Stored {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub log: Log,
    pub ledger: Ledger,
    pub lineage: Lineage,
    /// The addresses of the checkpoint, and of the next record.
    pub checkpoint: u64,
    pub next: u64,
    /// The group has had other replicas since the checkpoint.
    pub has_others: bool,
    /// This one has been its only voter since then.
    is_only_voter: bool,
}

pub struct Recovery<M: Machine> {
    pub(crate) machine: M,
    pub(crate) journal: Journal,
    pub(crate) stored: Option<Stored>,
    /// Records are missing behind the checkpoint.
    pub(crate) is_damaged: bool,
    /// The last write was incomplete.
    pub(crate) is_torn: bool,
    /// See [`Recovery::copied`].
    pub(crate) is_copy: bool,
    pub(crate) notes: Notes,
    /// [`Machine::salvage`] of the histories that this node had before.
    pub(crate) salvaged: Vec<Vec<u8>>,
    pub(crate) out: Vec<Effect>,
}

impl<M: Machine> Recovery<M> {
    /// `machine` is empty. `end`: the address behind the last record.
    pub fn new(machine: M, end: u64) -> Recovery<M> {
        let (stored, is_damaged, is_torn, is_copy, notes, salvaged, out) = Default::default();
        let journal = Journal::behind(end);
        Recovery { machine, journal, stored, is_damaged, is_torn, is_copy, notes, salvaged, out }
    }

    /// Takes the pieces of an intact checkpoint. Returns the address from which on the records are needed; `None` if a later version
    /// has written it: the node must not start then.
    pub fn checkpoint(&mut self, mut pieces: impl Iterator<Item = Vec<u8>>) -> Option<u64> {
        let first = pieces.next()?;
        let Opening { address, head, lineage, notes, archive, turn, locations, usage } =
            codec::take(&mut first.strip_prefix(&[FORMAT])?)?;
        let mut loader = self.machine.loader();
        pieces.all(|piece| M::load(&mut loader, &piece, &Moves::default())).then_some(())?;
        self.machine.install(loader);
        // The image lacks the time of its last entry, and no further one may follow.
        let (LogTime { time, unix }, rules) = (head.ledger.time, self.machine.rules());
        self.machine.begin(Position { index: head.index, time, unix, rules, ..Position::default() });
        self.is_damaged = self.journal.end < address;
        (self.journal.end, self.journal.is_used, self.notes) = (self.journal.end.max(address), true, notes);
        let (has_others, mut log) = (head.replicas.all().count() > 1, Log::new(archive, head.replicas));
        log.add(&turn, locations).then_some(())?;
        let (group, replica, ledger) = (head.group, turn.state.replica, head.ledger);
        let is_only_voter = log.replicas.voters == [replica] && !log.has_changes();
        let (commit, checkpoint, next) = (log.state.commit, address, address);
        self.stored = Some(Stored {
            group,
            replica,
            log,
            ledger,
            lineage: Lineage { usage, ..lineage },
            checkpoint,
            next,
            has_others,
            is_only_voter,
        });
        self.apply(commit);
        Some(address)
    }

    /// Takes the next intact record.
    pub fn record(&mut self, address: u64, bytes: &[u8]) {
        let Some(stored) = &mut self.stored else { return };
        let written = Written { bytes, address: address + RECORD_HEADER_BYTES };
        let end = written.address + bytes.len() as u64;
        self.is_damaged |= std::mem::replace(&mut stored.next, end) != address;
        if bytes == [USED] {
            stored.lineage.usage = Usage::Served;
        }
        let Some((turn, notes)) = Turn::decode(bytes) else { return };
        if let Some(notes) = notes {
            self.notes = notes;
        }
        if self.is_damaged && !self.bridges_gap(&turn) {
            return;
        }
        let Some(stored) = &mut self.stored else { return };
        if self.is_damaged {
            // The record of the first use may be among the lost ones.
            stored.lineage.usage = Usage::Served;
        }
        let locations = turn.entries.iter().map(|e| Location {
            record: address,
            end,
            data: written.address_of(e.data.0),
        });
        if !stored.log.add(&turn, locations) {
            return self.is_damaged = true;
        }
        stored.replica = turn.state.replica;
        if turn.entries.iter().any(|entry| entry.is_change) {
            (stored.has_others, stored.is_only_voter) = (true, false);
        }
        let commit = stored.log.state.commit;
        self.apply(commit);
    }

    /// The only voter of a group may have nobody to ask, so it goes on behind damaged entries. They must have been committed: a power
    /// cut leaves gaps too, and nothing behind those was confirmed.
    fn bridges_gap(&mut self, turn: &Turn<'_>) -> bool {
        let Some(stored) = self.stored.as_ref().filter(|stored| stored.is_only_voter) else { return false };
        let (last, Some(first)) = (stored.log.last(), turn.entries.first()) else { return false };
        let is_behind_gap = first.index > last + 1 && turn.state.commit > last;
        if is_behind_gap {
            // The last entry before the gap may be the one that raises the rules.
            self.apply(last);
        }
        if self.machine.rules() < FORMAT_2_RULES {
            return false;
        }
        if is_behind_gap {
            self.machine.skip_entries();
            if let Some(Stored { log, group, lineage, .. }) = &mut self.stored {
                *group = lineage.leave_gap(*group);
                *log = Log::after(first.index - 1, first.term, log.replicas.clone());
            }
        }
        true
    }

    fn apply(&mut self, up_to: u64) {
        let Some(Stored { log, ledger, .. }) = &mut self.stored else { return };
        let entries: Vec<Entry> =
            log.since(log.archive.last).take_while(|e| e.index <= up_to).cloned().collect();
        for entry in entries {
            if entry.entry_type != EntryType::EntryNormal {
                codec::decode(&entry.context).into_iter().for_each(|change| log.replicas.apply(change));
            } else {
                if self.is_damaged {
                    entry::forgive_gaps(&entry, ledger);
                }
                let (machine, journal, out) = (&mut self.machine, &mut self.journal, &mut self.out);
                Applier { machine, ledger, log, journal, out, own: None }.apply(&entry);
            }
            log.archive_up_to(entry.index, SPAN_BYTES);
        }
        log.unload(up_to, 0);
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// The last write is incomplete. A power cut does that, but so does damage to a write that was synced.
    pub fn torn(&mut self) {
        self.is_torn = true;
    }

    /// The files are not those that were written. If they are a backup, they lack entries that the replica has confirmed.
    pub fn copied(&mut self) {
        self.is_copy = true;
    }

    /// Takes the records that the entries so far have caused. They are among the first effects of the group otherwise.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.out)
    }

    /// The state of a journal that was set aside, with all entries that may have been committed.
    pub fn final_state(&mut self) -> &M {
        self.apply(u64::MAX);
        &self.machine
    }

    /// Takes the [`Machine::salvage`] of a journal that waits for its import. The last process may have ended before it was applied.
    pub fn salvage(&mut self, mut set_aside: Recovery<M>, fork: Fork) {
        self.salvaged.extend(set_aside.final_state().salvage(fork));
    }

    /// All records have been taken. `end` is that of [`Recovery::new`].
    pub fn finish(&mut self, end: u64) {
        self.is_damaged |= self.stored.as_ref().map_or(0, |stored| stored.next) != end;
    }
}
