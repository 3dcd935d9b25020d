//! Admission control in a shard: decides which messages may enter the Raft log, so that no committed entry exhausts a node
//! (`docs/dev/shortages.md`). The replica supplies the data for the decision.
//!
//! A message costs memory and time for each queue that gets it. That number is its *weight*. Light messages are limited by their bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use model::SessionGroup;
use model::routing::routes::{Member, Table};
use serde::{Deserialize, Serialize};

/// A filter with fewer subscriptions than this counts as free in admission control, unless it has more than
/// [`WILDCARDS_FEW`] wildcards. Few filters with few wildcards can match one topic: about the square of the topic's levels.
const WEIGHT_MIN: u64 = 16;
const WILDCARDS_FEW: usize = 2;
/// Replaces [`WEIGHT_MIN`] in a divided cluster, where the subscriptions of a filter are spread over twelve subgroups.
pub(crate) const WEIGHT_MIN_OF_SUBGROUP: u64 = 4;
/// Limits for the queue insertions that a shard's uncommitted messages will cause, in work slices of the replica. Publishers
/// are slowed at `SLICES_MANY`, and refused at `SLICES_MAX`.
const SLICES_MANY: u64 = 32;
const SLICES_MAX: u64 = 512;
/// The bounds of [`DiskShare::many`]. A shard seldom holds more than the upper one, whatever the disk.
const DISK_SHARES: Range<u64> = 16 << 10..32 << 20;

/// The admission cost of a filter: its number of subscriptions, rounded up to a power of two so that it seldom changes.
pub(crate) fn filter_weight(filter: &str, subscriptions: u64, group: SessionGroup) -> u32 {
    let least = if group.is_subgroup() { WEIGHT_MIN_OF_SUBGROUP } else { WEIGHT_MIN };
    let has_few_wildcards = || filter.matches(['+', '#']).count() <= WILDCARDS_FEW;
    if subscriptions == 0 || (subscriptions < least && has_few_wildcards()) {
        0
    } else {
        subscriptions.next_power_of_two().min(1 << 31) as u32
    }
}

/// A table of topic filters, each with a number that is summed over all filters that match a topic.
pub struct FilterSums(Table<FilterValue>);

#[derive(Clone, Copy)]
struct FilterValue(u32);

impl Member for FilterValue {
    fn key(&self) -> u64 {
        0
    }
}

impl FilterSums {
    pub(crate) fn new(filters: &BTreeMap<Arc<str>, u32>, seed: u64) -> FilterSums {
        let mut table = Table::new(seed);
        filters.iter().for_each(|(filter, number)| _ = table.insert(filter.clone(), FilterValue(*number)));
        FilterSums(table)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, u32)> {
        self.0.iter().filter_map(|(_, filter, values)| Some((filter, values.first()?.0)))
    }

    /// The sum of the numbers of all filters that match the topic.
    pub fn sum_for_topic(&self, topic: &str) -> u64 {
        let mut sum = 0;
        self.0.matches(topic, |_, members| sum += members.iter().map(|it| u64::from(it.0)).sum::<u64>());
        sum
    }
}

impl fmt::Debug for FilterSums {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} filters", self.0.len())
    }
}

/// The limits for the weight (the number of queue insertions) of a shard's uncommitted messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightLimits {
    /// Maximum number of queue insertions for a single message. `together` is the maximum for several uncommitted messages.
    alone: u64,
    together: u64,
    /// Number of uncommitted queue insertions above which publishers get back-pressure and are not read.
    pub many: u64,
}

impl Default for WeightLimits {
    fn default() -> WeightLimits {
        WeightLimits { alone: u64::MAX, together: u64::MAX, many: u64::MAX }
    }
}

impl WeightLimits {
    /// Computes the limits. `items` is the number of queue items that fit into each node's memory, and `shards` the number
    /// of shards in the cluster. `slice` insertions are always allowed: they need little memory, and a memory shortage on
    /// one node must not block messages that have few subscribers. The `replicas` of a node share that allowance. They take
    /// turns, so they also share the work that may wait.
    pub(crate) fn new(items: u64, shards: u64, slice: u64, replicas: u64) -> WeightLimits {
        // Round down to three significant bits, so that the shards seldom need new limits.
        let shift = (items | 7).ilog2() - 2;
        let few = slice.div_ceil(replicas);
        let alone = (items >> shift << shift).max(few);
        let together = (alone / shards).clamp(few, SLICES_MAX * slice);
        debug_assert!(together <= alone, "a message that fits beside others also fits alone");
        // The limits may shrink between two messages of a publisher, which must be slowed before it is refused.
        WeightLimits { alone, together, many: (together / 2).min(SLICES_MANY * slice / replicas) }
    }

    pub fn admits(self, weight: u64, unconfirmed: u64) -> bool {
        if unconfirmed == 0 { weight <= self.alone } else { weight == 0 || unconfirmed + weight <= self.together }
    }
}

/// The part of the free disk space that the uncommitted requests of one shard may take, in all groups together
/// (decisions/memory.md#uncommitted-messages-count-against-the-disk).
#[derive(Clone, Debug)]
pub struct DiskShare {
    /// Publishers get back-pressure above this number of bytes.
    pub many: usize,
    /// Messages for the large `backlogs` are refused from this number of bytes on.
    max: usize,
    backlogs: Option<Arc<StalledBacklogs>>,
}

impl DiskShare {
    /// Divides the `room` above the reserve among the shards of the cluster. Returns `None` if their other limits suffice.
    pub(crate) fn new(
        room: u64,
        reserve: u64,
        shards: u64,
        backlogs: Option<&Arc<StalledBacklogs>>,
    ) -> Option<DiskShare> {
        // A part of the reserve keeps other traffic fast during a shortage. A power of two seldom changes.
        let many = 1 << (room.saturating_add(reserve / 8) / (4 * shards)).max(DISK_SHARES.start).ilog2();
        let max = if room == 0 { 0 } else { 2 * many };
        (many < DISK_SHARES.end).then(|| DiskShare {
            many: many as usize,
            max: max as usize,
            backlogs: backlogs.cloned(),
        })
    }

    pub fn refuses_topic(&self, topic: &str, uncommitted: impl FnOnce() -> usize) -> bool {
        self.backlogs.as_ref().is_some_and(|it| self.is_used_up(uncommitted()) && it.filters.sum_for_topic(topic) > 0)
    }

    pub fn is_used_up(&self, uncommitted: usize) -> bool {
        uncommitted >= self.max
    }

    #[inline]
    pub fn may_refuse(&self) -> bool {
        self.backlogs.is_some()
    }
}

impl PartialEq for DiskShare {
    fn eq(&self, other: &DiskShare) -> bool {
        let key = |it: &DiskShare| (it.many, it.max, it.backlogs.as_ref().map(Arc::as_ptr));
        key(self) == key(other)
    }
}

/// Says which messages are refused because disk space or memory is short.
#[derive(Clone, Debug, Default)]
pub enum ShortageRefusal {
    #[default]
    None,
    /// Only messages that would add to a large backlog that is not being consumed.
    Backlogs(Arc<StalledBacklogs>),
    /// All new messages, because other session groups have used up a node's memory. Relayed messages are still accepted, as that
    /// empties their relay queues.
    AllNew,
    All,
}

#[derive(Debug)]
pub struct StalledBacklogs {
    pub filters: FilterSums,
    pub buffers: BTreeSet<Arc<str>>,
    /// True if the delayed messages are one of the large backlogs that must not grow.
    pub has_delayed: bool,
}

impl ShortageRefusal {
    #[inline]
    pub fn is_active(&self) -> bool {
        !matches!(self, ShortageRefusal::None)
    }

    pub fn refuses_topic(&self, topic: &str) -> bool {
        self.refuses(|backlogs| backlogs.filters.sum_for_topic(topic) > 0)
    }

    pub fn refuses_buffer(&self, id: &str) -> bool {
        self.refuses(|backlogs| backlogs.buffers.contains(id))
    }

    /// The delayed messages of tenants are not refused as one: the nodes stop the largest tenant.
    pub fn refuses_delayed(&self, topic: &str) -> bool {
        self.refuses(|backlogs| backlogs.has_delayed && !mqtt::tenant::is_reserved(topic))
    }

    fn refuses(&self, is_listed: impl FnOnce(&StalledBacklogs) -> bool) -> bool {
        match self {
            ShortageRefusal::None => false,
            ShortageRefusal::Backlogs(backlogs) => is_listed(backlogs),
            ShortageRefusal::AllNew | ShortageRefusal::All => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_free_memory_a_broadcast_may_have_one_slice_in_all_replicas_of_a_node_together() {
        for (replicas, weight) in [(1, 96), (12, 8)] {
            let limits = WeightLimits::new(0, 2, 96, replicas);
            assert_eq!([weight, weight + 1].map(|weight| limits.admits(weight, 0)), [true, false]);
            assert!(!limits.admits(weight, 1));
        }
    }
}
