//! Names the tenants that a node refuses first if its memory or disk gets short: of those that grow, the largest
//! (decisions/tenants.md#a-shortage-falls-on-one-tenant). Nobody is refused here for the queues of the Raft log, as its leader cuts them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mqtt::Now;

/// A tenant with less than this fraction (1/N) of the limit is no cause of a shortage.
const SIZE_SHARE: u64 = 40;
/// A tenant grows if it has added this fraction of the limit lately.
const GROWTH_SHARE: u64 = 200;
/// Growth is measured over one to two times this period.
const PERIOD_MS: u64 = 600_000;

/// The disk is short below this many reserves. Queues are cut from three on, and all messages are refused at one.
const DISK_RESERVES: u64 = 4;

pub fn is_large(size: u64, limit: u64) -> bool {
    size >= limit / SIZE_SHARE
}

/// Returns the room that the tenants have on a disk of which they use `used` bytes, and whether it is short.
pub fn disk_for_tenants(space: Option<(u64, u64)>, used: u64) -> (u64, bool) {
    let Some((free, total)) = space else { return (u64::MAX, false) };
    (free + used, free < DISK_RESERVES * node::replica::disk_capacity(total, free).disk_reserve)
}

#[derive(Default)]
pub struct LargestTenants {
    /// The smallest size of each tenant in this period, and in the one before it.
    least: BTreeMap<Arc<str>, [u64; 2]>,
    period_began: Now,
    was_short: bool,
    pub named: BTreeSet<Arc<str>>,
}

impl LargestTenants {
    /// Takes the sizes of the tenants that have one. A tenant stays named as long as the shortage lasts, although it stops growing.
    pub fn update(&mut self, sizes: &[(Arc<str>, u64)], (limit, is_short): (u64, bool), now: Now) {
        let is_new_period = now.since(self.period_began) >= PERIOD_MS;
        self.period_began = if is_new_period { now } else { self.period_began };
        let earlier = std::mem::take(&mut self.least);
        for (name, size) in sizes {
            let [this, last] = earlier.get(name).copied().unwrap_or([0; 2]);
            self.least.insert(name.clone(), if is_new_period { [*size, this] } else { [this.min(*size), last] });
        }
        let large = BTreeMap::from_iter(sizes.iter().filter(|(_, size)| is_large(*size, limit)).cloned());
        self.named.retain(|name| is_short && large.contains_key(name));
        let grows =
            |name: &Arc<str>, size: u64| self.least[name].iter().any(|least| size >= least + limit / GROWTH_SHARE);
        let growing = large.iter().filter(|(name, size)| !self.named.contains(*name) && grows(name, **size));
        let largest = growing.max_by_key(|(_, size)| **size).map(|(name, _)| name.clone());
        let has_begun = is_short && !self.was_short;
        self.was_short = is_short;
        // Before a second tenant is named, it has to grow while the first is refused.
        if is_short && (has_begun || largest.is_some()) {
            self.least = sizes.iter().map(|(name, size)| (name.clone(), [*size; 2])).collect();
        }
        if !has_begun || self.named.is_empty() {
            self.named.extend(largest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_short_before_queues_are_cut_and_counts_without_other_programs() {
        let of_free = |free| disk_for_tenants(Some((free, 1_000)), 50);
        assert_eq!([of_free(400), of_free(399)], [(450, false), (449, true)]);
        assert!(!disk_for_tenants(Some((0, 0)), 50).1 && !disk_for_tenants(None, 50).1);
    }

    #[test]
    fn the_largest_tenant_that_grows_is_named_and_the_next_one_only_if_it_goes_on() {
        let mut largest = LargestTenants::default();
        let mut named = |minutes: u64, sizes: [u64; 3], is_short| {
            let sizes = Vec::from_iter(["old", "flood", "calm"].map(Arc::from).into_iter().zip(sizes));
            largest.update(&sizes, (1_000, is_short), Now(minutes * 60_000));
            Vec::from_iter(largest.named.iter().cloned()).join(" ")
        };
        assert_eq!(named(0, [400, 0, 10], false), "old");
        assert_eq!([10, 20].map(|at| named(at, [400, 0, 10], false)), ["old", ""]);
        assert_eq!(named(21, [401, 200, 50], false), "flood");
        assert_eq!([22, 23].map(|at| named(at, [401, 250, 52], true)), ["flood"; 2]);
        assert_eq!(named(24, [401, 250, 90], true), "calm flood");
        assert_eq!(named(25, [401, 5, 90], true), "calm");
        assert_eq!(named(26, [401, 5, 90], false), "");
    }
}
