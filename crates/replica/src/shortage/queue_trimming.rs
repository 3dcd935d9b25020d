//! Relieves a shortage of disk or memory at the cost of the largest queues (`docs/dev/shortages.md`). A round goes through all queues
//! twice. The first pass finds the *level*: the size to which queues must be cut to free a quarter. In the second pass the
//! leader has them shortened, and each node records the large queues that remain. Its shards then refuse messages for those
//! queues. With tenants, only the queues of the largest one that grows are cut (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Machine, Now, Shortage, StateSize};
use model::routing::routes::split_shared_filter;
use model::timing::replica::{EFFECT_MS, QUEUES_PER_MS, TRIM_PAUSE_MS};

use crate::kind::Kind;
use crate::queues::backlog::Backlog;
use crate::queues::limits::SHORTENED_MAX;
use crate::queues::queue::Queue;
use crate::queues::walk::QueueOwner;
use crate::relays::formats::RelayLimit;
use crate::request::{BacklogSize, Extension};
use crate::sessions::{ITEM_BYTES, Sessions};
use crate::shortage::admission::{FilterSums, StalledBacklogs};
use crate::shortage::census::{Causes, TenantName};

/// Shortening the queues during a shortage frees this fraction (1/N) of all backlogs.
pub(crate) const FREED_SHARE: u64 = 4;
/// A backlog counts as large above this fraction (1/N) of the size to which queues are cut, or of the room that is left.
pub(crate) const LARGE_SHARE: u64 = 16;
/// Maximum number of topic filters that are recorded for large backlogs. If unrecorded backlogs use up the reserve of disk
/// or memory, all messages are refused.
const FILTERS_MAX: usize = 10_000;
/// Number of queues that one step visits.
pub(crate) const STEP_QUEUES: usize = 8_192;

/// The current shortage of disk or memory in the cluster, and whether this node may shorten queues to relieve it.
#[derive(Clone, Copy)]
pub(crate) struct TrimConditions {
    pub shortage: Shortage,
    /// True if the queues cause the shortage, and all nodes are able to shorten queues.
    pub is_shortening: bool,
    /// True if new messages need room, this node is the Raft leader, and its last cut of the queues has been applied.
    pub may_cut: bool,
    /// The bytes of the largest queue on this node, in any session group. All groups share one disk.
    pub largest_bytes: u64,
    /// Set if cuts may come too late, so that large backlogs must stop growing even if they can be shortened. It is the amount that
    /// is left until all messages are refused, as far as this node knows it.
    pub room: Option<u64>,
    /// The [`resource_usage`] of all subgroups on this node, that of their delayed messages, and the sum of
    /// [`QueueTrimming::items`]. All three are 0 in an undivided cluster.
    pub node_usage: u64,
    pub node_delayed_usage: u64,
    pub node_items: BacklogItems,
    /// True while no replica has to use its reserve of memory.
    pub has_free_memory: bool,
    /// True if the shortage is that of another node, whose victim may be small in the groups of this one.
    pub has_other_view: bool,
}

/// The items of some backlogs, as of the last round of a memory shortage.
#[derive(Clone, Copy, Default)]
pub(crate) struct BacklogItems {
    longest: u64,
    /// The large backlogs that cannot be shortened.
    kept: u64,
    /// The part of `kept` that is in *short* backlogs. These have at most half the length of the longest on this node.
    short: u64,
}

impl std::ops::Add for BacklogItems {
    type Output = BacklogItems;

    fn add(self, other: BacklogItems) -> BacklogItems {
        let longest = self.longest.max(other.longest);
        BacklogItems { longest, kept: self.kept + other.kept, short: self.short + other.short }
    }
}

#[derive(Default)]
pub(crate) struct QueueTrimming {
    round: Option<TrimRound>,
    next_at: u64,
    /// The size of all blobs from which another backlog may be large, so that the next round does not wait for its pause.
    outdated_from: Option<u64>,
    /// The time of the last cut, and the size of all backlogs before it.
    last_cut: Option<(u64, u64)>,
    /// The lowest value of [`TrimConditions::node_usage`] at which a cut of the current series has begun.
    node_usage_at_cut: u64,
    pub items: BacklogItems,
    /// The bytes of the largest backlog, as of the last round of this shortage.
    pub largest_bytes: Option<u64>,
    /// Whether a node has asked for a cut at the last turn, and the time until which the previous cut may lack its effect.
    overflows: bool,
    effect_at: u64,
    /// The victim, and the smallest size of its backlogs since the last cut.
    least: Option<(TenantName, u64)>,
    /// The large backlogs with `auto` that the last round has found. They are not among its [`StalledBacklogs`].
    pub holding: BTreeSet<QueueOwner>,
}

/// The backlogs of one tenant.
#[derive(Default)]
struct TenantBacklogs {
    sizes: BacklogHistogram,
    largest_bytes: u64,
    /// The total size of the backlogs that may lose their oldest messages.
    droppable: u64,
}

struct TrimRound {
    need: TrimConditions,
    last: Option<QueueOwner>,
    tenants: BTreeMap<TenantName, TenantBacklogs>,
    /// The results of the second pass; `None` during the first pass.
    findings: Option<SecondPassResults>,
}

struct SecondPassResults {
    level: u64,
    /// The size above which a backlog is large.
    large: u64,
    /// The tenant whose queues are cut in this round, and those whose large backlogs have to stop growing.
    victim: Option<TenantName>,
    causes: BTreeSet<TenantName>,
    filters: BTreeMap<Arc<str>, u32>,
    buffers: BTreeSet<Arc<str>>,
    holding: BTreeSet<QueueOwner>,
    items: BacklogItems,
    spares_short: bool,
}

impl TrimConditions {
    /// True if the large backlogs that cannot be shortened have little of the node's memory. They do not cause the shortage
    /// then, so their messages need not be refused.
    fn can_spare(&self, kept_items: u64, group_items: u64) -> bool {
        let all = self.node_usage.max(group_items);
        (1..=all / LARGE_SHARE).contains(&kept_items) && self.node_items.kept <= all / FREED_SHARE
    }

    /// True if short backlogs may grow. They have to stop only if the reserve is in use, cuts cannot free it, and they are
    /// large enough together to use it up.
    fn can_spare_short(&self, own: BacklogItems, group_items: u64) -> bool {
        let (all, node) = (self.node_usage.max(group_items), self.node_items);
        let is_harmless =
            own.kept.max(node.kept) <= all / FREED_SHARE || own.short.max(node.short) <= all / LARGE_SHARE;
        matches!(self.shortage, Shortage::Memory(_)) && (self.has_free_memory || is_harmless)
    }
}

impl QueueTrimming {
    pub fn is_in_progress(&self) -> bool {
        self.round.is_some()
    }

    pub fn cancel_round(&mut self) {
        (self.round, self.items, self.largest_bytes, self.overflows, self.least) = Default::default();
    }

    /// Records whether a node asks for a cut. Returns true if it does so within [`EFFECT_MS`] of the previous cut.
    pub fn overflows_again(&mut self, overflows: bool, now: Now) -> bool {
        if std::mem::replace(&mut self.overflows, overflows) && !overflows {
            self.effect_at = now.at + EFFECT_MS;
        }
        overflows && now.at < self.effect_at
    }

    /// Returns true, and records the cut, if backlogs with the size `total` may be cut now. After a cut the next one waits for
    /// [`EFFECT_MS`], unless the backlogs of this group or of this node have grown back to their earlier size.
    fn begin_cut_if_due(&mut self, total: u64, need: TrimConditions, now: Now) -> bool {
        let recent = self.last_cut.filter(|(at, _)| now.at < at + EFFECT_MS);
        let is_refilled = need.node_usage > 0 && need.node_usage >= self.node_usage_at_cut;
        let is_due = is_refilled || recent.is_none_or(|(_, before)| total >= before);
        if is_due {
            self.node_usage_at_cut = need.node_usage.min(recent.map_or(u64::MAX, |_| self.node_usage_at_cut));
            self.last_cut = Some((now.at, total));
        }
        is_due
    }

    /// Visits the next queues, and appends requests to shorten them to `out`. Returns the large backlogs at the end.
    pub fn step(
        &mut self,
        sessions: &Sessions,
        need: TrimConditions,
        causes: Option<&Causes>,
        now: Now,
        out: &mut Vec<u8>,
    ) -> Option<StalledBacklogs> {
        let new = || {
            let is_outdated = self.outdated_from.is_some_and(|bytes| sessions.size().blobs > bytes);
            (now.at + if is_outdated { TRIM_PAUSE_MS } else { 0 } >= self.next_at).then(|| TrimRound {
                need,
                last: None,
                tenants: BTreeMap::new(),
                findings: None,
            })
        };
        let mut round = self.round.take().or_else(new)?;
        for _ in 0..STEP_QUEUES {
            round.last = sessions.next_queue_owner(round.last.as_ref());
            if round.last.is_some() {
                round.visit_current_queue(sessions, out);
            } else if let Some(SecondPassResults { mut filters, mut buffers, holding, items, large, .. }) =
                round.findings
            {
                self.next_at = now.at + TRIM_PAUSE_MS + sessions.len() as u64 / QUEUES_PER_MS;
                let [delayed, all] = [sessions.delayed.add_to_size(StateSize::default()), sessions.size()]
                    .map(|size| resource_usage(size, round.need.shortage));
                let is_memory = matches!(round.need.shortage, Shortage::Memory(_));
                // Check the share of delayed messages in this group and on this node, as the node with the shortage may be
                // another one.
                let is_small_on_node = need.node_delayed_usage < need.node_usage / FREED_SHARE;
                let has_delayed = delayed > all / FREED_SHARE && !is_small_on_node;
                self.outdated_from = (!is_memory).then(|| all.saturating_add(large));
                self.items = if is_memory { items } else { BacklogItems::default() };
                self.holding = holding;
                if need.can_spare(self.items.kept, all) {
                    (filters, buffers, self.holding) = Default::default();
                }
                return Some(StalledBacklogs { filters: FilterSums::new(&filters, now.at), buffers, has_delayed });
            } else {
                round.findings = Some(self.end_first_pass(&mut round, sessions, need, causes, now));
            }
        }
        self.round = Some(round);
        None
    }

    fn end_first_pass(
        &mut self,
        round: &mut TrimRound,
        sessions: &Sessions,
        need: TrimConditions,
        causes: Option<&Causes>,
        now: Now,
    ) -> SecondPassResults {
        let has_others = causes.is_some_and(|causes| causes.has_choice);
        let (victim, total) = (round.victim(causes), round.tenants.values().map(|own| own.sizes.total).sum::<u64>());
        let causes = causes.into_iter().flat_map(|causes| causes.fast.clone()).chain(victim.clone()).collect();
        let is_at_rest = victim.is_none() && !round.tenants.is_empty();
        let own = victim.as_ref().and_then(|name| round.tenants.remove(name)).unwrap_or_default();
        let least = self.least.take().filter(|(name, _)| Some(name) == victim.as_ref());
        let growth = least.map_or(0, |(_, least)| own.sizes.total.saturating_sub(least));
        self.largest_bytes = Some(own.largest_bytes);
        // Delayed or inflight messages may cause the shortage instead of the backlogs.
        round.need.is_shortening &= 2 * total >= resource_usage(sessions.size(), round.need.shortage);
        let may_cut = round.need.is_shortening && need.may_cut && round.need.may_cut && !is_at_rest;
        let cuts = may_cut && self.begin_cut_if_due(total, round.need, now);
        self.least = victim.clone().map(|name| (name, own.sizes.total - if cuts { 0 } else { growth }));
        // Queues may share their messages on disk, so cutting many small queues frees less than the sum of their sizes.
        let (in_group, on_node) = match round.need.shortage {
            Shortage::Disk(_) => (own.sizes.largest, if has_others { 0 } else { round.need.largest_bytes }),
            Shortage::Memory(_) => (0, 0),
        };
        // A quarter of a small tenant may be less than it has just added.
        let level = own.sizes.target_backlog_size(if has_others { growth } else { 0 }).max(after_cut(in_group));
        let large = match round.need.shortage {
            // Cuts free the memory of those that cause this shortage, so only the very largest backlogs have to stop.
            Shortage::Memory(_) if round.need.is_shortening && own.droppable > after_cut(own.sizes.total) => {
                after_cut(own.sizes.largest)
            }
            _ => level.max(after_cut(on_node)).min(round.need.room.unwrap_or(u64::MAX)) / LARGE_SHARE,
        };
        let items = BacklogItems { longest: own.sizes.largest, ..BacklogItems::default() };
        let (spares_short, (filters, buffers)) = (round.need.can_spare_short(self.items, total), Default::default());
        SecondPassResults {
            level,
            large,
            victim: victim.filter(|_| cuts),
            causes,
            filters,
            buffers,
            holding: BTreeSet::new(),
            items,
            spares_short,
        }
    }
}

impl TrimRound {
    /// Returns the tenant to cut, if it has backlogs in this group.
    fn victim(&self, causes: Option<&Causes>) -> Option<TenantName> {
        let Some(causes) = causes.filter(|causes| causes.has_choice) else {
            // A tenant that is new since the last census waits for the next one.
            let is_known = |name: &&TenantName| name.is_empty() || causes.is_some_and(|it| it.growing.contains(name));
            return self.tenants.keys().next().filter(|name| self.tenants.len() == 1 && is_known(name)).cloned();
        };
        let candidates = if self.need.has_other_view { causes.growing.len() } else { 1 };
        causes.growing.iter().take(candidates).find(|name| self.tenants.contains_key(*name)).cloned()
    }

    fn visit_current_queue(&mut self, sessions: &Sessions, out: &mut Vec<u8>) {
        let Some((owner, (name, queue))) = self.last.as_ref().and_then(|it| Some((it, sessions.queue_of(it)?))) else {
            return;
        };
        let session = owner.slot().map(|slot| &sessions.table[slot]);
        // The queue of a shared group has the messages of clients too.
        let kind = session.map_or(Kind::Client, |session| session.kind());
        let (size, is_memory) =
            (backlog_usage(&queue.backlog, self.need.shortage), matches!(self.need.shortage, Shortage::Memory(_)));
        // QoS 0 messages are dropped in any case. Their size is estimated from the mean message size.
        let qos0 = if kind != Kind::Client || !self.need.is_shortening {
            0
        } else {
            size / queue.backlog.len.max(1) * u64::from(queue.backlog.qos0)
        };
        let tenant = owner.tenant(name);
        let declared = owner.slot().and_then(|slot| sessions.declared.by_slot.get(&slot));
        // Blocks take next to no memory.
        let drops_oldest =
            declared.map_or(kind == Kind::Client && !queue.limits.refuses, |it| it.drops_oldest() && !is_memory);
        let is_shortened = self.need.is_shortening && drops_oldest;
        let Some(findings) = &mut self.findings else {
            if size > 0 {
                let own = self.tenants.entry(tenant.into()).or_default();
                own.largest_bytes = own.largest_bytes.max(queue.backlog.bytes);
                own.droppable += if is_shortened { size } else { qos0 };
                own.sizes.add(size - qos0, qos0);
            }
            return;
        };
        if !findings.causes.contains(tenant) {
            return;
        }
        if findings.victim.as_deref() == Some(tenant) && (qos0 > 0 || (is_shortened && size > findings.level)) {
            let most =
                if is_memory { BacklogSize::Messages(findings.level) } else { BacklogSize::Bytes(findings.level) };
            let request =
                owner.slot().map_or(Extension::ShortenGroup(name, most), |slot| Extension::Shorten(slot, most));
            (0..shorten_request_count(&queue, size, findings.level)).for_each(|_| request.encode_into(out));
        }
        // A short relay queue is no stalled backlog: its messages are in flight to another group.
        let is_passing = kind == Kind::Relay && !RelayLimit::Long.is_reached(queue.len(), queue.bytes());
        if (is_shortened && self.need.room.is_none()) || is_passing || size - qos0 <= findings.large {
            return;
        }
        let is_short = !is_shortened && size - qos0 <= findings.items.longest.max(self.need.node_items.longest) / 2;
        findings.items.kept += size - qos0;
        findings.items.short += if is_short { size - qos0 } else { 0 };
        match session {
            _ if is_short && findings.spares_short => {}
            _ if let Some(own) = declared => _ = findings.filters.insert(own.declaration.filter.as_str().into(), 1),
            _ if kind.is_of_sink() || kind == Kind::Relay => _ = findings.buffers.insert(name.into()),
            _ if findings.filters.len() + findings.holding.len() >= FILTERS_MAX => {}
            _ if queue.limits.holds() && sessions.has_version_6() => _ = findings.holding.insert(owner.clone()),
            Some(session) => {
                let plain = session.subscriptions.iter().filter(|it| split_shared_filter(&it.filter).is_none());
                findings.filters.extend(plain.map(|it| (it.filter.clone(), 1)));
            }
            None => findings.filters.extend(split_shared_filter(name).map(|(_, filter)| (filter.into(), 1))),
        }
    }
}

/// The size that the largest backlog keeps in a shortage of the disk.
pub(crate) fn after_cut(size: u64) -> u64 {
    size - size / FREED_SHARE
}

pub(crate) fn backlog_usage(backlog: &Backlog, shortage: Shortage) -> u64 {
    match shortage {
        Shortage::Memory(_) => backlog.len,
        Shortage::Disk(_) => backlog.bytes,
    }
}

/// The use of the scarce resource by the state machine or a part of it: items for memory, bytes for disk.
pub(crate) fn resource_usage(size: StateSize, shortage: Shortage) -> u64 {
    match shortage {
        Shortage::Memory(_) => size.backlog / ITEM_BYTES,
        Shortage::Disk(_) => size.blobs,
    }
}

/// The number of requests that are needed to cut a queue of this size down to `level`.
fn shorten_request_count(queue: &Queue, size: u64, level: u64) -> u64 {
    let mean = (size / queue.backlog.len.max(1)).max(1);
    1 + size.saturating_sub(level) / mean / SHORTENED_MAX
}

/// A histogram of the backlog sizes, not counting QoS 0 messages.
#[derive(Default)]
struct BacklogHistogram {
    /// The number of backlogs and the sum of their sizes, by the lower bound of their bucket.
    buckets: BTreeMap<u64, (u64, u64)>,
    total: u64,
    qos0: u64,
    largest: u64,
}

impl BacklogHistogram {
    fn add(&mut self, size: u64, qos0: u64) {
        (self.total, self.qos0) = (self.total + size + qos0, self.qos0 + qos0);
        self.largest = self.largest.max(size);
        if size > 0 {
            let shift = (size | 7).ilog2() - 2;
            let (count, sum) = self.buckets.entry(size >> shift << shift).or_default();
            (*count, *sum) = (*count + 1, *sum + size);
        }
    }

    /// The size to which backlogs must be shortened to free a quarter, and at least `freed_min`. It exceeds all backlogs if dropping the QoS 0 messages frees enough.
    fn target_backlog_size(&self, freed_min: u64) -> u64 {
        let excess = (self.total / FREED_SHARE).max(freed_min).saturating_sub(self.qos0);
        if self.buckets.is_empty() || (excess == 0 && self.qos0 > 0) {
            return u64::MAX;
        }
        let (mut count, mut sum, mut level) = (0, 0, 0);
        for (more, their_sum) in self.buckets.values().rev() {
            if count > 0 && their_sum / more <= level {
                break;
            }
            (count, sum) = (count + more, sum + their_sum);
            level = sum.saturating_sub(excess) / count;
        }
        level
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(backlogs: &[(u64, u64)]) -> u64 {
        let mut sizes = BacklogHistogram::default();
        backlogs.iter().for_each(|(size, qos0)| sizes.add(*size, *qos0));
        sizes.target_backlog_size(0)
    }

    #[test]
    fn the_level_frees_a_quarter_and_spares_small_queues() {
        assert_eq!(level(&[(100, 0); 7]), 75);
        assert_eq!(level(&[(1_000, 0), (100, 0), (100, 0)]), 700);
        assert_eq!(level(&[(1_000, 0), (900, 0), (100, 0)]), 700);
        assert_eq!(level(&[(1_000, 0), (0, 200)]), 900);
        assert!(level(&[(1_000, 0), (10, 400)]) >= 1_000);
    }
}
