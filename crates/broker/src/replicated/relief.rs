//! Lets a shortage of disk or memory fall on the largest queues (ADR 0060). A round goes through all queues twice. The first pass finds
//! the *level*: the size to which they would have to be cut to free a quarter. In the second one the leader has them shortened, and each
//! node notes the large ones that stay, whose messages its shards then refuse.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Machine, Now, Shortage, Size};

use super::admission::{Backlogs, FilterSums};
use super::backlog::Backlog;
use super::queue::{Queue, SHORTENED_MAX};
use super::request::{Amount, Extension};
use super::sessions::{ITEM_BYTES, Sessions};
use super::walk::Owner;
use crate::routes::shared;

/// The part of all backlogs that one cut frees.
const FREED_SHARE: u64 = 4;
/// Milliseconds in which a cut shows in the use of disk and memory. Another one comes earlier only if the queues have grown as much.
const EFFECT_MS: u64 = 5_000;
/// A backlog is large from this part of the level on.
const LARGE_SHARE: u64 = 16;
/// Filters of large backlogs that are noted, at most. If others fill the reserve, all messages are refused.
const FILTERS_MAX: usize = 10_000;
/// Queues of one step.
const STEP_QUEUES: usize = 8_192;
/// Milliseconds between two rounds, and the queues for which there is one more.
const PAUSE_MS: u64 = 50;
const QUEUES_PER_MS: u64 = 500;

/// The state of the cluster, and the part of this node in it.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub shortage: Shortage,
    /// The queues are the cause, and all nodes can shorten them.
    pub is_shortening: bool,
    /// This node leads, and its last cut is applied.
    pub may_cut: bool,
}

#[derive(Default)]
pub(super) struct Relief {
    round: Option<Round>,
    next_at: u64,
    /// The time of the last cut, and the size of all backlogs before it.
    last_cut: Option<(u64, u64)>,
}

struct Round {
    need: Need,
    last: Option<Owner>,
    sizes: Sizes,
    /// `Some` in the second pass.
    findings: Option<Findings>,
}

struct Findings {
    level: u64,
    cuts: bool,
    filters: BTreeMap<Arc<str>, u32>,
    buffers: BTreeSet<Arc<str>>,
}

impl Relief {
    pub fn is_under_way(&self) -> bool {
        self.round.is_some()
    }

    pub fn rest(&mut self) {
        self.round = None;
    }

    /// Adds requests for the leader to `out`. Returns the large backlogs at the end of a round.
    pub fn step(&mut self, sessions: &Sessions, need: Need, now: Now, out: &mut Vec<u8>) -> Option<Backlogs> {
        let new = || {
            (now.at >= self.next_at).then(|| Round {
                need,
                last: None,
                sizes: Sizes::default(),
                findings: None,
            })
        };
        let mut round = self.round.take().or_else(new)?;
        for _ in 0..STEP_QUEUES {
            round.last = sessions.owner_after(round.last.as_ref());
            if round.last.is_some() {
                round.visit(sessions, out);
            } else if let Some(Findings { filters, buffers, .. }) = round.findings {
                self.next_at = now.at + PAUSE_MS + sessions.len() as u64 / QUEUES_PER_MS;
                let [delayed, all] = [sessions.delayed.add_to(Size::default()), sessions.size()]
                    .map(|size| amount_of(size, round.need.shortage));
                let has_delayed = delayed > all / FREED_SHARE;
                return Some(Backlogs { filters: FilterSums::new(&filters, now.at), buffers, has_delayed });
            } else {
                let total = round.sizes.total;
                // Delayed messages, or those in flight, may be the cause instead.
                round.need.is_shortening &= 2 * total >= amount_of(sessions.size(), round.need.shortage);
                let is_due =
                    self.last_cut.is_none_or(|(at, before)| now.at >= at + EFFECT_MS || total >= before);
                let cuts = is_due && round.need.is_shortening && need.may_cut && round.need.may_cut;
                if cuts {
                    self.last_cut = Some((now.at, total));
                }
                // Queues may share their messages on the disk. Many small ones then free less than their sum.
                let least = if let Shortage::Disk(_) = round.need.shortage { round.sizes.largest } else { 0 };
                let level = round.sizes.level().max(least - least / FREED_SHARE);
                let (filters, buffers) = Default::default();
                round.findings = Some(Findings { level, cuts, filters, buffers });
            }
        }
        self.round = Some(round);
        None
    }
}

impl Round {
    fn visit(&mut self, sessions: &Sessions, out: &mut Vec<u8>) {
        let Some((owner, (name, queue))) =
            self.last.as_ref().and_then(|it| Some((it, sessions.queue_of(it)?)))
        else {
            return;
        };
        let session = owner.slot().map(|slot| &sessions.table[slot]);
        let is_buffer = session.is_some_and(|session| session.is_buffer());
        let (size, is_memory) =
            (size_for(&queue.backlog, self.need.shortage), matches!(self.need.shortage, Shortage::Memory(_)));
        // The messages of QoS 0 go in any case. They count with the mean size.
        let qos0 = if is_buffer || !self.need.is_shortening {
            0
        } else {
            size / queue.backlog.len.max(1) * u64::from(queue.backlog.qos0)
        };
        let Some(findings) = &mut self.findings else { return self.sizes.add(size - qos0, qos0) };
        let is_shortened = self.need.is_shortening && !is_buffer && !queue.limits.refuses;
        if findings.cuts && (qos0 > 0 || (is_shortened && size > findings.level)) {
            let most =
                if is_memory { Amount::Messages(findings.level) } else { Amount::Bytes(findings.level) };
            let request = owner
                .slot()
                .map_or(Extension::ShortenGroup(name, most), |slot| Extension::Shorten(slot, most));
            (0..requests_for(&queue, size, findings.level)).for_each(|_| request.put(out));
        }
        if is_shortened || size - qos0 <= findings.level / LARGE_SHARE {
            return;
        }
        match session {
            _ if is_buffer => _ = findings.buffers.insert(name.into()),
            _ if findings.filters.len() >= FILTERS_MAX => {}
            Some(session) => {
                let plain = session.subscriptions.iter().filter(|it| shared(&it.filter).is_none());
                findings.filters.extend(plain.map(|it| (it.filter.clone(), 1)));
            }
            None => findings.filters.extend(shared(name).map(|(_, filter)| (filter.into(), 1))),
        }
    }
}

fn size_for(backlog: &Backlog, shortage: Shortage) -> u64 {
    match shortage {
        Shortage::Memory(_) => backlog.len,
        Shortage::Disk(_) => backlog.bytes,
    }
}

/// The same of the machine, or a part of it.
fn amount_of(size: Size, shortage: Shortage) -> u64 {
    match shortage {
        Shortage::Memory(_) => size.backlog / ITEM_BYTES,
        Shortage::Disk(_) => size.blobs,
    }
}

/// The number of requests that cut a queue of this size down to a level.
fn requests_for(queue: &Queue, size: u64, level: u64) -> u64 {
    let mean = (size / queue.backlog.len.max(1)).max(1);
    1 + size.saturating_sub(level) / mean / SHORTENED_MAX
}

/// A histogram of the backlogs without their messages of QoS 0.
#[derive(Default)]
struct Sizes {
    /// The number of backlogs and their sum, by the least size of their bucket.
    buckets: BTreeMap<u64, (u64, u64)>,
    total: u64,
    qos0: u64,
    largest: u64,
}

impl Sizes {
    fn add(&mut self, size: u64, qos0: u64) {
        (self.total, self.qos0) = (self.total + size + qos0, self.qos0 + qos0);
        self.largest = self.largest.max(size);
        if size > 0 {
            let shift = (size | 7).ilog2() - 2;
            let (count, sum) = self.buckets.entry(size >> shift << shift).or_default();
            (*count, *sum) = (*count + 1, *sum + size);
        }
    }

    /// It is above all backlogs if the messages of QoS 0 are enough.
    fn level(&self) -> u64 {
        let excess = (self.total / FREED_SHARE).saturating_sub(self.qos0);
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
        let mut sizes = Sizes::default();
        backlogs.iter().for_each(|(size, qos0)| sizes.add(*size, *qos0));
        sizes.level()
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
