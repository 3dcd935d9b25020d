//! Tombstones of deleted topics, so that a node that was away does not bring deleted messages back. Their memory is limited, as
//! clients may delete any topic, even one without a message. The oldest are dropped first.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use cluster::Stamp;

/// Approximate memory limit for tombstones: enough for 400,000 topics of 40 bytes.
const BYTES_MAX: usize = 64 << 20;
/// Memory of a tombstone besides its topic: an entry in each of the two maps, and their unused space.
const BYTES_EACH: usize = 128;

/// The stamps of deletions by topic, or by another key.
#[derive(Default)]
pub struct Tombstones {
    stamps: BTreeMap<Arc<str>, Stamp>,
    by_age: BTreeSet<(Stamp, Arc<str>)>,
    bytes: usize,
}

impl Tombstones {
    /// Adds a tombstone, or replaces the existing tombstone of the topic.
    pub fn insert(&mut self, topic: &str, stamp: Stamp) {
        self.remove(topic);
        let topic: Arc<str> = topic.into();
        self.bytes += BYTES_EACH + topic.len();
        self.by_age.insert((stamp, Arc::clone(&topic)));
        self.stamps.insert(topic, stamp);
    }

    /// Drops a tombstone.
    pub fn remove(&mut self, topic: &str) {
        if let Some((topic, stamp)) = self.stamps.remove_entry(topic) {
            self.bytes -= BYTES_EACH + topic.len();
            self.by_age.remove(&(stamp, topic));
        }
    }

    /// Returns the oldest tombstone if the tombstones take too much memory.
    pub fn oldest_if_over_limit(&self) -> Option<Arc<str>> {
        if self.bytes <= BYTES_MAX {
            return None;
        }
        self.by_age.first().map(|(_, topic)| Arc::clone(topic))
    }

    pub(super) fn get(&self, topic: &str) -> Option<Stamp> {
        self.stamps.get(topic).copied()
    }

    /// Iterates over the tombstones in the order of topics, starting after `after`.
    pub(super) fn iter_after(&self, after: Option<&str>) -> impl Iterator<Item = (&str, Stamp)> {
        let low = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.stamps.range::<str, _>((low, Bound::Unbounded)).map(|(topic, stamp)| (&**topic, *stamp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_removals_free_capacity_for_new_ones() {
        let topic = |n: u64| format!("{n}/{}", "x".repeat(60_000));
        let most = BYTES_MAX as u64 / 60_000;
        let mut removed = Tombstones::default();
        let mut insert = |n: u64, time: u64| {
            while let Some(oldest) = removed.oldest_if_over_limit() {
                removed.remove(&oldest);
            }
            removed.insert(&topic(n), Stamp { time, node: 1 });
        };
        (1..2 * most).for_each(|n| insert(n, n));
        // A tombstone with the oldest stamp is kept until the next one comes.
        insert(0, 0);
        assert_eq!(removed.get(&topic(1)), None);
        assert!(removed.get(&topic(0)).is_some() && removed.get(&topic(2 * most - 1)).is_some());
        let held: Vec<usize> = removed.iter_after(None).map(|(topic, _)| BYTES_EACH + topic.len()).collect();
        assert_eq!((held.iter().sum::<usize>(), held.len()), (removed.bytes, removed.by_age.len()));
        assert!(removed.bytes < BYTES_MAX + 70_000, "{}", removed.bytes);
    }
}
