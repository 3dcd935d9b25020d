//! A Bloom filter of the client ids that have a replicated session. The replica writes it and the shards read it, so that a clean
//! CONNECT need not ask the replica.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::Blob;
use foldhash::fast::FixedState;

/// Bits per client id. A full filter has one false positive in this many look-ups.
const BITS_PER_ID: usize = 32;
const BITS_MIN: usize = 1 << 14;

/// A hash of a client id that is the same on all nodes. It is part of the format between them.
pub(crate) fn portable_hash(id: &str) -> u32 {
    Blob::new(0, id.as_bytes()).sum as u32
}

/// The number of ids that a new filter for `ids` ids can take in all.
pub(crate) fn capacity_for(ids: usize) -> usize {
    (2 * ids).next_power_of_two().max(BITS_MIN / BITS_PER_ID)
}

#[derive(Clone, Debug)]
pub struct IdFilter {
    /// `None` on a guest, which gets its hashes from another node.
    hasher: Option<FixedState>,
    words: Arc<[AtomicU64]>,
}

impl IdFilter {
    #[inline]
    pub fn hash(&self, id: &str) -> u32 {
        self.hasher.as_ref().map_or_else(|| portable_hash(id), |hasher| hasher.hash_one(id) as u32)
    }

    #[inline]
    pub fn may_contain(&self, hash: u32) -> bool {
        let (word, bit) = self.position(hash);
        word.load(Ordering::Relaxed) & bit != 0
    }

    fn position(&self, hash: u32) -> (&AtomicU64, u64) {
        debug_assert!(self.words.len().is_power_of_two(), "the mask reaches all words");
        (&self.words[(hash as usize / 64) & (self.words.len() - 1)], 1 << (hash % 64))
    }
}

impl PartialEq for IdFilter {
    fn eq(&self, other: &IdFilter) -> bool {
        Arc::ptr_eq(&self.words, &other.words)
    }
}

/// The writing side of the Bloom filter. Ids cannot be removed, so a full filter is replaced by a new one.
pub(crate) struct IdFilterWriter {
    pub filter: IdFilter,
    capacity: usize,
}

impl IdFilterWriter {
    pub fn new(hasher: FixedState, ids: usize) -> IdFilterWriter {
        IdFilterWriter::with_hasher(Some(hasher), ids)
    }

    /// Creates a filter for hashes by [`portable_hash`].
    pub fn portable(ids: usize) -> IdFilterWriter {
        IdFilterWriter::with_hasher(None, ids)
    }

    fn with_hasher(hasher: Option<FixedState>, ids: usize) -> IdFilterWriter {
        let capacity = capacity_for(ids);
        let words = (0..capacity * BITS_PER_ID / 64).map(|_| AtomicU64::new(0)).collect();
        IdFilterWriter { filter: IdFilter { hasher, words }, capacity }
    }

    /// Adds hashes of four bytes each. Their sender replaces the filter when it is full.
    pub fn add_hashes(&mut self, hashes: &[u8]) {
        debug_assert!(self.filter.hasher.is_none(), "the hashes of another node fit only a portable filter");
        hashes.as_chunks().0.iter().for_each(|hash| self.set(u32::from_le_bytes(*hash)));
    }

    /// Adds the hash of an id. `all` yields the hashes of all ids including the new id, in case the filter has to be
    /// rebuilt.
    pub fn insert(&mut self, hash: u32, all: impl ExactSizeIterator<Item = u32>) {
        if self.capacity > 0 {
            return self.set(hash);
        }
        *self = IdFilterWriter::with_hasher(self.filter.hasher.clone(), all.len());
        all.for_each(|hash| self.set(hash));
    }

    fn set(&mut self, hash: u32) {
        let (word, bit) = self.filter.position(hash);
        word.fetch_or(bit, Ordering::Relaxed);
        self.capacity = self.capacity.saturating_sub(1);
    }
}

impl Default for IdFilterWriter {
    fn default() -> IdFilterWriter {
        IdFilterWriter::new(FixedState::default(), 0)
    }
}

/// Sets all bits, so that a shard that still has this outdated filter always asks the replica.
impl Drop for IdFilterWriter {
    fn drop(&mut self) {
        self.filter.words.iter().for_each(|word| word.store(u64::MAX, Ordering::Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_filter_lacks_an_id_and_the_latest_has_few_others() {
        let (mut writer, mut hashes) = (IdFilterWriter::new(FixedState::with_seed(1), 0), Vec::new());
        let (first, ids) = (writer.filter.clone(), Vec::from_iter((0..10_000).map(|n| format!("id{n}"))));
        let (known, others) = ids.split_at(5_000);
        for id in known {
            hashes.push(first.hash(id));
            writer.insert(first.hash(id), hashes.iter().copied());
        }
        assert!(known.iter().all(|id| first.may_contain(first.hash(id)) && writer.filter.may_contain(first.hash(id))));
        assert!(others.iter().filter(|id| writer.filter.may_contain(first.hash(id))).count() < others.len() / 20);
    }
}
