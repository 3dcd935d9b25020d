//! The contents of a node's journals. Bytes that a replica has given up become zeros at once, so that any later use of them shows.

use std::collections::BTreeMap;
use std::ops::Range;

use consensus::{Bytes, CheckpointStep, JournalRead, RECORD_HEADER_BYTES, Recovery};

use crate::replica::{DivisionJob, Recoveries, SessionGroup, SessionGroups, Sessions};

/// The journal of the whole, or those of the twelve parts.
#[derive(Clone)]
pub(super) struct Journals(BTreeMap<SessionGroup, Journal>);

impl Default for Journals {
    fn default() -> Journals {
        Journals([(SessionGroup::WHOLE, Journal::default())].into())
    }
}

impl Journals {
    pub fn of(&mut self, group: SessionGroup) -> &mut Journal {
        self.0.get_mut(&group).expect("the disk has a journal of this group")
    }

    pub fn iter(&self) -> impl Iterator<Item = (SessionGroup, &Journal)> {
        self.0.iter().map(|(group, journal)| (*group, journal))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Journal> {
        self.0.values_mut()
    }

    pub fn recover(&mut self, shards: usize, seed: u64) -> Recoveries {
        match self.0.get_mut(&SessionGroup::WHOLE) {
            Some(whole) => Recoveries::whole(whole.recover(shards, seed)),
            None => Recoveries::Parts(self.iter_mut().map(|part| part.recover(shards, seed)).collect()),
        }
    }

    /// Replaces the journal of the whole by those of the parts. Each keeps only the bytes that its checkpoint names.
    pub fn divide(&mut self, job: &DivisionJob) {
        let whole = self.0.remove(&SessionGroup::WHOLE).expect("only the whole is divided");
        assert!(!job.keeps_journal() || whole.synced >= whole.end, "the whole is synced before it is divided");
        for part in SessionGroups::PARTS.iter() {
            let mut journal = if job.keeps_journal() { whole.clone() } else { Journal::default() };
            job.checkpoint(part).for_each(|step| journal.write_checkpoint(step));
            self.0.insert(part, journal);
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Journal {
    /// By address.
    bytes: Vec<u8>,
    /// The intact records: the address of each, and that of the next one.
    records: BTreeMap<u64, u64>,
    /// The address behind the last record.
    end: u64,
    /// The records before this address survive a power cut.
    synced: u64,
    /// The bytes before this address have been given up, but for those of `kept`.
    collected: u64,
    kept: Vec<Range<u64>>,
    checkpoint: Vec<Vec<u8>>,
    unfinished: Vec<Vec<u8>>,
    /// True if the next start finds an incomplete last write.
    pub is_torn: bool,
}

impl Journal {
    pub fn recover(&mut self, shards: usize, seed: u64) -> Recovery<Sessions> {
        self.synced = self.end;
        let mut recovery = Recovery::new(Sessions::new(shards, seed), self.end);
        if !self.checkpoint.is_empty() {
            let first = recovery.load_checkpoint(self.checkpoint.iter().cloned()).expect("the checkpoint is intact");
            for (address, end) in self.records.range(first..) {
                recovery.replay_record(*address, &self.bytes[(address + RECORD_HEADER_BYTES) as usize..*end as usize]);
            }
        }
        if std::mem::take(&mut self.is_torn) {
            recovery.mark_torn();
        }
        recovery.finish(self.end);
        recovery
    }

    /// The space that it takes on its disk.
    pub fn size(&self) -> u64 {
        let kept: u64 = self.kept.iter().map(|extent| extent.end - extent.start).sum();
        self.end.saturating_sub(self.collected) + kept + self.checkpoint.iter().map(Vec::len).sum::<usize>() as u64
    }

    pub fn append(&mut self, address: u64, record: &[Bytes]) {
        assert!(self.end <= address, "records are only appended");
        if self.end == 0 {
            self.collected = address;
        }
        self.bytes.resize((address + RECORD_HEADER_BYTES) as usize, 0);
        record.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
        self.end = self.bytes.len() as u64;
        self.records.insert(address, self.end);
    }

    pub fn sync(&mut self, address: u64) {
        self.synced = self.synced.max(address);
    }

    pub fn read(&self, read: &JournalRead) -> Vec<Bytes> {
        let copy = |range: Range<u64>| {
            let mut bytes = self.bytes[self.clamp(&range)].to_vec();
            bytes.resize((range.end - range.start) as usize, 0);
            bytes.into()
        };
        match read {
            JournalRead::Bytes(ranges) => ranges.iter().cloned().map(copy).collect(),
            JournalRead::Records(range) => {
                self.records.range(range.clone()).map(|(at, end)| copy(at + RECORD_HEADER_BYTES..*end)).collect()
            }
        }
    }

    pub fn repair(&mut self, address: u64, bytes: &[u8]) {
        self.bytes.iter_mut().skip(address as usize).zip(bytes).for_each(|(old, new)| *old = *new);
    }

    pub fn write_checkpoint(&mut self, step: CheckpointStep) {
        match step {
            CheckpointStep::Begin(piece) => self.unfinished = vec![piece],
            CheckpointStep::Piece(piece) => self.unfinished.push(piece),
            CheckpointStep::End { before, live } => {
                self.checkpoint = std::mem::take(&mut self.unfinished);
                self.records = self.records.split_off(&before);
                // A pinned message can make `before` lower than that of an earlier checkpoint.
                let earlier = live.iter().filter(|it| it.start < before).map(|it| it.start..it.end.min(before));
                let needed: Vec<_> = earlier.chain(std::iter::once(before..u64::MAX)).collect();
                self.collect(before.max(self.collected), &needed);
            }
        }
    }

    /// Drops the records that no sync has reached.
    pub fn lose_unsynced(&mut self) {
        self.records.split_off(&self.synced);
        self.end = self.end.min(self.synced);
        self.bytes.truncate(self.end as usize);
    }

    /// The address of the first copy of a text.
    pub fn find(&self, text: &str) -> Option<u64> {
        self.bytes.windows(text.len()).position(|window| window == text.as_bytes()).map(|at| at as u64)
    }

    /// Changes a bit, so that the checksum of its record fails.
    pub fn damage(&mut self, address: u64) {
        self.bytes[address as usize] ^= 1;
        self.records.retain(|start, end| !(*start..*end).contains(&address));
    }

    /// Gives up the bytes before an address that are not in the sorted extents of `live`.
    fn collect(&mut self, before: u64, live: &[Range<u64>]) {
        let mut old = std::mem::take(&mut self.kept);
        old.push(self.collected..before);
        self.collected = before;
        for Range { mut start, end } in old {
            let overlapping = live[live.partition_point(|extent| extent.end <= start)..].iter();
            for extent in overlapping.take_while(|extent| extent.start < end) {
                self.erase(start..extent.start);
                self.kept.push(start.max(extent.start)..end.min(extent.end));
                start = extent.end;
            }
            self.erase(start..end);
        }
    }

    fn erase(&mut self, range: Range<u64>) {
        let range = self.clamp(&range);
        self.bytes[range].fill(0);
    }

    fn clamp(&self, range: &Range<u64>) -> Range<usize> {
        let end = self.bytes.len().min(range.end as usize);
        end.min(range.start as usize)..end
    }
}
