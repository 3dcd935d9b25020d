//! Finds the tenant on which a shortage falls: the largest that grows, in all session groups of this node together
//! (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Now, Shortage};
use model::timing::replica::{GROWTH_HALF_LIFE_MS, QUEUES_PER_MS, TRIM_PAUSE_MS};

use crate::SessionGroup;
use crate::queues::walk::QueueOwner;
use crate::sessions::Sessions;
use crate::shortage::queue_trimming::{FREED_SHARE, LARGE_SHARE, STEP_QUEUES, backlog_usage};

/// The name of a tenant. It is empty for all queues outside the tenants.
pub(crate) type TenantName = Box<str>;
/// The size of one tenant's backlogs in each participant of the node.
type Sizes = [u64; SessionGroup::SUBGROUPS];

/// The result of a census.
#[derive(Default)]
pub(crate) struct Causes {
    /// The tenants that grow, the largest first. It is empty if their cut would free next to nothing.
    pub growing: Vec<TenantName>,
    /// The tenants whose large backlogs have to stop growing, even if they are not the largest.
    pub fast: BTreeSet<TenantName>,
    /// True if several tenants have backlogs.
    pub has_choice: bool,
    /// The sizes of the first of `growing`.
    victim_sizes: Sizes,
}

impl Causes {
    /// True if the participant at this position has a large part of the victim's backlogs.
    pub fn has_much_of_victim(&self, position: usize) -> bool {
        let own = self.victim_sizes[position];
        own > 0 && self.victim_sizes.iter().all(|other| 2 * own >= *other)
    }
}

/// Walks through all queues of the node again and again, while one resource is short.
#[derive(Default)]
pub(crate) struct Census {
    pub causes: Option<Arc<Causes>>,
    /// The position of the participant that the current round visits, and its last queue.
    place: Option<(usize, Option<QueueOwner>)>,
    counted: BTreeMap<TenantName, Sizes>,
    /// The size and the recent growth of each tenant, as of the last round.
    tenants: BTreeMap<TenantName, (u64, f64)>,
    next_at: u64,
    halved_at: u64,
}

impl Census {
    pub fn is_in_progress(&self) -> bool {
        self.place.is_some()
    }

    /// Visits the next queues.
    pub fn step(&mut self, groups: &[&Sessions], shortage: Shortage, disk_reserve: u64, now: Now) {
        let Some((mut position, mut last)) = self.place.take().or((now.at >= self.next_at).then_some((0, None))) else {
            return;
        };
        for _ in 0..STEP_QUEUES {
            let Some(sessions) = groups.get(position) else {
                let queues: usize = groups.iter().map(|sessions| sessions.len()).sum();
                self.next_at = now.at + TRIM_PAUSE_MS + queues as u64 / QUEUES_PER_MS;
                // The reserves have room for queues whose cut would free next to nothing.
                let harmless = if let Shortage::Disk(_) = shortage { disk_reserve / FREED_SHARE } else { u64::MAX };
                return self.end_round(harmless, now);
            };
            last = sessions.next_queue_owner(last.as_ref());
            position += usize::from(last.is_none());
            if let Some((owner, (name, queue))) = last.as_ref().and_then(|it| Some((it, sessions.queue_of(it)?)))
                && queue.backlog.len > 0
            {
                self.counted.entry(owner.tenant(name).into()).or_default()[position] +=
                    backlog_usage(&queue.backlog, shortage);
            }
        }
        self.place = Some((position, last));
    }

    fn end_round(&mut self, harmless: u64, now: Now) {
        let counted = std::mem::take(&mut self.counted);
        self.update_growth(&counted, now);
        let (total, fastest) = (self.tenants.values().map(|it| it.0).sum::<u64>(), self.fastest_growth());
        let has_choice = counted.len() > 1;
        // A few messages beside a flood are no growth. A flood may have been stopped before two rounds could compare.
        let is_undecided = fastest == 0.0 && self.causes.is_some();
        let grows = |growth: f64| !has_choice || is_undecided || growth > fastest / LARGE_SHARE as f64;
        let mut growing = Vec::from_iter(self.tenants.iter().filter(|(_, (_, growth))| grows(*growth)));
        if growing.iter().map(|(_, (size, _))| size).sum::<u64>() <= harmless.min(total / LARGE_SHARE) {
            growing.clear();
        }
        growing.sort_by_key(|(_, (size, _))| std::cmp::Reverse(*size));
        let fast = self.tenants.iter().filter(|(_, (_, growth))| *growth > (total / LARGE_SHARE) as f64);
        self.causes = Some(Arc::new(Causes {
            victim_sizes: growing.first().map(|(name, _)| counted[*name]).unwrap_or_default(),
            growing: growing.into_iter().map(|(name, _)| name.clone()).collect(),
            fast: fast.map(|(name, _)| name.clone()).collect(),
            has_choice,
        }));
    }

    fn update_growth(&mut self, counted: &BTreeMap<TenantName, Sizes>, now: Now) {
        let is_aging = now.at >= self.halved_at + GROWTH_HALF_LIFE_MS && self.fastest_growth() > 1.0;
        self.halved_at = if is_aging { now.at } else { self.halved_at };
        let victim = self.causes.as_ref().and_then(|causes| causes.growing.first());
        let tenants = counted.iter().map(|(name, sizes)| {
            let size = sizes.iter().sum::<u64>();
            let new = (if self.causes.is_some() { 0 } else { size }, 0.0);
            let (before, growth) = self.tenants.get(name).copied().unwrap_or(new);
            // A cut must not make its victim look like a tenant at rest.
            let change = size as f64 - if victim == Some(name) { before.min(size) } else { before } as f64;
            (name.clone(), (size, (growth / if is_aging { 2.0 } else { 1.0 } + change).max(0.0)))
        });
        self.tenants = tenants.collect();
    }

    fn fastest_growth(&self) -> f64 {
        self.tenants.values().map(|(_, growth)| *growth).fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ends a round at this second. `acme` has its backlogs in two groups, and `bolt` in a third. Returns those that grow.
    fn round(census: &mut Census, second: u64, acme: u64, bolt: u64) -> Vec<TenantName> {
        census.counted.entry("acme".into()).or_default()[..2].fill(acme / 2);
        census.counted.entry("bolt".into()).or_default()[2] = bolt;
        census.end_round(u64::MAX, Now { at: second * 1_000, unix: 0 });
        census.causes.as_ref().unwrap().growing.clone()
    }

    #[test]
    fn a_flood_stays_the_cause_through_its_cuts_and_not_after_its_end() {
        let census = &mut Census::default();
        assert!(round(census, 0, 1_000, 900).is_empty());
        assert_eq!(round(census, 1, 2_000, 901), ["acme".into()]);
        let causes = census.causes.clone().unwrap();
        assert_eq!([0, 1, 2].map(|position| causes.has_much_of_victim(position)), [true, true, false]);
        assert_eq!(round(census, 2, 500, 902), ["acme".into()]);
        (3..3_000).for_each(|second| assert_eq!(round(census, second, 500, 902), ["acme".into()]));
        assert_eq!(round(census, 3_000, 500, 1_000), ["bolt".into()]);
    }

    #[test]
    fn many_tenants_that_grow_alike_all_count() {
        let mut census = Census::default();
        for size in [100, 200] {
            (0..50).for_each(|tenant| census.counted.entry(tenant.to_string().into()).or_default()[0] = size + tenant);
            census.end_round(u64::MAX, Now { at: size, unix: 0 });
        }
        let growing = &census.causes.unwrap().growing;
        assert_eq!((growing.len(), &*growing[0]), (50, "49"));
    }
}
