//! A hash table in many parts, each of which grows alone. A whole table with 100,000 entries would stop its thread for tens of
//! milliseconds when it doubles.

use hashbrown::HashTable;

use crate::collections::shrink::shrink_table;

const PARTS: usize = 256;

pub struct SplitTable<T>(Box<[HashTable<T>; PARTS]>);

impl<T> Default for SplitTable<T> {
    fn default() -> SplitTable<T> {
        SplitTable::new()
    }
}

impl<T> SplitTable<T> {
    pub fn new() -> SplitTable<T> {
        SplitTable(Box::new([const { HashTable::new() }; PARTS]))
    }

    /// Returns the sub-table that holds the entries with this hash.
    #[inline]
    pub fn part(&self, hash: u64) -> &HashTable<T> {
        &self.0[part_index(hash)]
    }

    pub fn part_mut(&mut self, hash: u64) -> &mut HashTable<T> {
        &mut self.0[part_index(hash)]
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flatten()
    }

    pub fn retain(&mut self, is_kept: impl Fn(&T) -> bool, rehash: impl Fn(&T) -> u64) {
        for part in self.0.iter_mut() {
            part.retain(|entry| is_kept(entry));
            shrink_table(part, &rehash);
        }
    }
}

/// Selects a part by the middle bits of the hash, because each part uses the highest and the lowest bits itself.
#[inline]
fn part_index(hash: u64) -> usize {
    (hash >> 32) as usize % PARTS
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher;

    use foldhash::fast::FixedState;

    use super::*;

    #[test]
    fn similar_names_spread_over_the_parts() {
        let (mut table, hasher) = (SplitTable::new(), FixedState::with_seed(1));
        for name in (0..100_000).map(|n| format!("device-{n}")) {
            let hash = hasher.hash_one(&name);
            table.part_mut(hash).insert_unique(hash, name, |name| hasher.hash_one(name));
        }
        assert!(table.0.iter().all(|part| part.len() < 2 * 100_000 / PARTS));
        table.retain(|name| name.ends_with('7'), |name| hasher.hash_one(name));
        assert_eq!(table.iter().count(), 10_000);
    }
}
