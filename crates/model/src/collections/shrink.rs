//! The rule by which collections free unused capacity after a load peak (decisions/memory.md#memory-returns-after-a-peak).
#![allow(clippy::disallowed_types, reason = "the driver has hash tables of std, and nothing iterates them here")]

use std::collections::{BinaryHeap, HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use slab::Slab;

/// A collection with at most this capacity is never shrunk.
const ITEMS_KEPT: usize = 16;

/// A collection that can give up unused capacity.
pub trait Shrink {
    /// Frees most of the unused capacity if less than an eighth is used. Shrinking then moves far fewer items than the last
    /// growth did.
    fn shrink(&mut self);
}

#[inline]
fn is_sparse(len: usize, capacity: usize) -> bool {
    capacity > ITEMS_KEPT && len < capacity / 8
}

macro_rules! shrink_by_capacity {
    ($([$($parameters:tt)*] $collection:ty;)*) => {$(
        impl<$($parameters)*> Shrink for $collection {
            fn shrink(&mut self) {
                if is_sparse(self.len(), self.capacity()) {
                    self.shrink_to(2 * self.len());
                }
            }
        }
    )*};
}

shrink_by_capacity! {
    [T] Vec<T>;
    [T] VecDeque<T>;
    [T: Ord] BinaryHeap<T>;
    [T: Eq + Hash, S: BuildHasher] HashSet<T, S>;
    [K: Eq + Hash, V, S: BuildHasher] HashMap<K, V, S>;
    [K: Eq + Hash, V, S: BuildHasher] hashbrown::HashMap<K, V, S>;
}

/// A slab can free only the entries after its last item.
impl<T> Shrink for Slab<T> {
    fn shrink(&mut self) {
        if is_sparse(self.len(), self.capacity()) {
            self.shrink_to_fit();
        }
    }
}

/// [`Shrink::shrink`] for a table that does not know its hash function.
#[inline]
pub(crate) fn shrink_table<T>(table: &mut HashTable<T>, rehash: impl Fn(&T) -> u64) {
    if is_sparse(table.len(), table.num_buckets()) {
        table.shrink_to(2 * table.len(), rehash);
    }
}

/// Removes an item from a hash table, which shrinks if it has become sparse.
#[inline]
pub fn remove_and_shrink<T>(
    table: &mut HashTable<T>,
    hash: u64,
    is_it: impl FnMut(&T) -> bool,
    rehash: impl Fn(&T) -> u64,
) -> Option<T> {
    let (removed, _) = table.find_entry(hash, is_it).ok()?.remove();
    shrink_table(table, rehash);
    Some(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sparse_list_shrinks() {
        for (len, capacity) in [(1_000, 1_000), (125, 1_000), (100, 200), (0, 0)] {
            let mut list = vec![7; 1_000];
            list.truncate(len);
            list.shrink();
            assert_eq!((list.len(), list.capacity()), (len, capacity));
        }
    }

    #[test]
    fn a_hash_table_shrinks_while_its_items_leave() {
        let hash = |n: &u64| n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut table = HashTable::new();
        for n in 0..10_000 {
            table.insert_unique(hash(&n), n, hash);
        }
        for n in 0..10_000 {
            assert_eq!(remove_and_shrink(&mut table, hash(&n), |other| *other == n, hash), Some(n));
            assert!(table.num_buckets() <= ITEMS_KEPT.max(8 * table.len()));
        }
    }
}
