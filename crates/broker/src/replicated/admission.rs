//! Decides in a shard which messages may enter the Raft log, so that no committed entry exhausts a node (ADR 0060). The replica tells
//! the facts for that.
//!
//! A message costs memory and time for each queue that gets it. That number is its *weight*. Light messages are limited by their bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::routes::{Member, Table};

/// A filter with fewer subscriptions has no weight, unless it has more wildcards. Only so many filters with few wildcards can match one
/// topic: about the square of its levels.
const WEIGHT_MIN: u64 = 16;
const WILDCARDS_FEW: usize = 2;
/// The unconfirmed weight of a shard, in slices of the replica, at which its publishers are slowed and at which they are refused.
const SLICES_MANY: u64 = 32;
const SLICES_MAX: u64 = 512;

/// The weight of a filter. It is a power of two, so that it seldom changes.
pub(super) fn weight_of(filter: &str, subscriptions: u64) -> u32 {
    let has_few_wildcards = || filter.matches(['+', '#']).count() <= WILDCARDS_FEW;
    if subscriptions == 0 || (subscriptions < WEIGHT_MIN && has_few_wildcards()) {
        0
    } else {
        subscriptions.next_power_of_two().min(1 << 31) as u32
    }
}

/// Filters, each with a number.
pub(crate) struct FilterSums(Table<Number>);

#[derive(Clone, Copy)]
struct Number(u32);

impl Member for Number {
    fn key(&self) -> u64 {
        0
    }
}

impl FilterSums {
    pub(super) fn new(filters: &BTreeMap<Arc<str>, u32>, seed: u64) -> FilterSums {
        let mut table = Table::new(seed);
        filters.iter().for_each(|(filter, number)| _ = table.insert(filter.clone(), Number(*number)));
        FilterSums(table)
    }

    /// The sum for all filters that match.
    pub fn of(&self, topic: &str) -> u64 {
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

/// The limits of the weight that a shard has unconfirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allowance {
    /// Of a single message, and of several.
    alone: u64,
    together: u64,
    /// A publisher is not read while its next message would exceed this.
    pub many: u64,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance { alone: u64::MAX, together: u64::MAX, many: u64::MAX }
    }
}

impl Allowance {
    /// `items` fit into the memory of each node, and the cluster has so many `shards`. One slice is always allowed, as it needs little
    /// memory: other clients of one node must not stop all messages to a few subscribers.
    pub(super) fn new(items: u64, shards: u64, slice: u64) -> Allowance {
        // Only three digits count, so that the shards seldom need a new one.
        let shift = (items | 7).ilog2() - 2;
        let alone = (items >> shift << shift).max(slice);
        let together = (alone / shards).clamp(slice, SLICES_MAX * slice);
        Allowance { alone, together, many: together.min(SLICES_MANY * slice) }
    }

    pub fn admits(self, weight: u64, unconfirmed: u64) -> bool {
        if unconfirmed == 0 {
            weight <= self.alone
        } else {
            weight == 0 || unconfirmed + weight <= self.together
        }
    }
}

/// The messages that are refused, as disk or memory is short.
#[derive(Clone, Debug, Default)]
pub(crate) enum Scarcity {
    #[default]
    None,
    /// Only messages that would lengthen a large backlog which nobody shortens.
    Backlogs(Arc<Backlogs>),
    All,
}

#[derive(Debug)]
pub(crate) struct Backlogs {
    pub filters: FilterSums,
    pub buffers: BTreeSet<Arc<str>>,
    /// The delayed messages are such a backlog.
    pub has_delayed: bool,
}

impl Scarcity {
    #[inline]
    pub fn is_any(&self) -> bool {
        !matches!(self, Scarcity::None)
    }

    pub fn refuses_topic(&self, topic: &str) -> bool {
        self.refuses(|backlogs| backlogs.filters.of(topic) > 0)
    }

    pub fn refuses_buffer(&self, id: &str) -> bool {
        self.refuses(|backlogs| backlogs.buffers.contains(id))
    }

    pub fn refuses_delayed(&self) -> bool {
        self.refuses(|backlogs| backlogs.has_delayed)
    }

    fn refuses(&self, is_listed: impl FnOnce(&Backlogs) -> bool) -> bool {
        match self {
            Scarcity::None => false,
            Scarcity::Backlogs(backlogs) => is_listed(backlogs),
            Scarcity::All => true,
        }
    }
}
