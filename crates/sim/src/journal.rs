//! The Raft journal of one session group. Bytes that the replica has given up become zeros at once, so that any later use of them shows.

use std::collections::BTreeMap;
use std::ops::Range;

use broker::replica::{DivergedState, Sessions};
use consensus::{Bytes, CheckpointStep, Effect, Fork, JournalRead, RECORD_HEADER_BYTES, Recovery};
use rand::RngExt;
use rand::rngs::StdRng;

#[derive(Clone, Default)]
pub struct Journal {
    bytes: Vec<u8>,
    /// The intact records: the address of each, and that of the next one.
    pub records: BTreeMap<u64, u64>,
    /// Records before this address have been given up.
    pub collected: u64,
    /// The address behind the last record whose checksum fails.
    damaged_end: u64,
    checkpoint: Vec<Vec<u8>>,
    unfinished: Vec<Vec<u8>>,
    /// The size of the checkpoint, and of the blobs that it needs of the records that were given up.
    kept_bytes: u64,
    /// The records before this address survive a power cut.
    pub synced: u64,
    /// Something unreadable follows the last record.
    pub is_torn: bool,
    /// The node can tell that these are not the files which it has written.
    pub is_copy: bool,
    /// A snapshot has replaced the state of the replica, which can confirm no entry until a checkpoint has that state.
    pub awaits_checkpoint: bool,
}

impl Journal {
    pub fn recover(&mut self, shards: usize, seed: u64) -> Recovery<Sessions> {
        // Opening the journal syncs it.
        (self.synced, self.awaits_checkpoint) = (self.end(), false);
        let mut recovery = Recovery::new(Sessions::new(shards, seed), self.synced);
        if !self.checkpoint.is_empty() {
            let first = recovery.load_checkpoint(self.checkpoint.iter().cloned()).expect("the checkpoint is intact");
            for (address, end) in self.records.range(first..) {
                recovery.replay_record(*address, &self.bytes[contents(*address, *end)]);
            }
        }
        recovery.finish(self.synced);
        if self.is_torn {
            recovery.mark_torn();
        }
        if self.is_copy {
            recovery.mark_copied();
        }
        recovery
    }

    /// The address behind the last record.
    pub fn end(&self) -> u64 {
        self.records.last_key_value().map_or(self.collected, |(_, end)| *end).max(self.damaged_end)
    }

    pub fn append(&mut self, address: u64, record: &[Bytes]) {
        assert!(self.records.last_key_value().is_none_or(|(_, end)| *end <= address));
        self.bytes.resize((address + RECORD_HEADER_BYTES) as usize, 0);
        record.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
        self.records.insert(address, self.bytes.len() as u64);
    }

    /// The records before this address have reached the disk.
    pub fn sync(&mut self, address: u64) {
        let has_grown = address > std::mem::replace(&mut self.synced, address);
        self.is_torn &= !has_grown;
        self.is_copy &= !has_grown;
    }

    /// Any of the unsynced records may have reached the disk, or a part of one.
    pub fn lose_power(&mut self, rng: &mut StdRng) {
        for address in self.records.range(self.synced..).map(|(address, _)| *address).collect::<Vec<_>>() {
            let fate = rng.random_range(0..6);
            self.is_torn |= fate == 0;
            if fate < 4 {
                self.lose_record(address);
            }
        }
    }

    /// The state that this journal has got since the fork, and whether records are missing. Applying entries may add records.
    pub fn diverged_since(&mut self, fork: Fork) -> (DivergedState, bool) {
        let mut recovery = self.recover(1, 0);
        let state = recovery.final_state().diverged_since(fork);
        for effect in recovery.take_effects() {
            if let Effect::Append(address, record) = effect {
                self.append(address, &record);
            }
        }
        (state, recovery.is_damaged())
    }

    /// The space that the journal takes on its disk.
    pub fn size(&self) -> u64 {
        self.kept_bytes + self.records.first_key_value().map_or(0, |(first, _)| self.end() - first)
    }

    pub fn read(&self, read: &JournalRead) -> Vec<Bytes> {
        let copy = |Range { start, end }: Range<usize>| {
            let mut bytes = self.bytes.get(start..end.min(self.bytes.len())).unwrap_or_default().to_vec();
            bytes.resize(end - start, 0);
            bytes.into()
        };
        match read {
            JournalRead::Bytes(ranges) => {
                ranges.iter().map(|range| copy(range.start as usize..range.end as usize)).collect()
            }
            JournalRead::Records(range) => {
                self.records.range(range.clone()).map(|(at, end)| copy(contents(*at, *end))).collect()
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
                (self.records, self.collected) = (self.records.split_off(&before), self.collected.max(before));
                let blobs = live.iter().map(|extent| extent.end.min(self.collected).saturating_sub(extent.start));
                self.kept_bytes = blobs.chain(self.checkpoint.iter().map(|piece| piece.len() as u64)).sum();
                let ends = live.iter().map(|extent| extent.start.min(before)).chain([before]);
                [0].into_iter()
                    .chain(live.iter().map(|extent| extent.end))
                    .zip(ends)
                    .for_each(|(a, b)| self.erase(a..b));
            }
        }
    }

    pub fn lose_unsynced(&mut self) {
        self.records.split_off(&self.synced).into_iter().for_each(|(address, end)| self.erase(address..end));
    }

    /// The address of the first copy of a text.
    pub fn find(&self, text: &str) -> Option<u64> {
        self.bytes.windows(text.len()).position(|window| window == text.as_bytes()).map(|at| at as u64)
    }

    /// Changes a bit, so that the checksum of its record fails.
    pub fn damage(&mut self, address: u64) {
        self.bytes[address as usize] ^= 1;
        let hit = self.records.extract_if(..=address, |_, end| address < *end);
        self.damaged_end = hit.map(|(_, end)| end).fold(self.damaged_end, u64::max);
    }

    pub fn lose_record(&mut self, address: u64) {
        if let Some(end) = self.records.remove(&address) {
            self.erase(address..end);
        }
    }

    pub fn erase(&mut self, Range { start, end }: Range<u64>) {
        let end = self.bytes.len().min(end as usize);
        self.bytes.get_mut(start as usize..end).unwrap_or_default().fill(0);
    }

    /// A journal with the same records and no checkpoint, as hard links give it.
    pub fn linked(&self) -> Journal {
        Journal { checkpoint: Vec::new(), unfinished: Vec::new(), is_torn: false, is_copy: false, ..self.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.checkpoint.is_empty()
    }
}

fn contents(address: u64, end: u64) -> Range<usize> {
    (address + RECORD_HEADER_BYTES) as usize..end as usize
}
