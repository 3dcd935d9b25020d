//! The load of one node in three resolutions.
//!
//! Time is counted in ticks: tick `n` is the 10 s that end at `n` × 10 s since 1970. So the samples of all nodes are
//! aligned.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The metrics of a load sample. Their number and order are part of the format on disk and between nodes.
pub const SERIES: [&str; 16] = [
    "connections",
    "sessions",
    "subscriptions",
    "topics",
    "retained",
    "memory",
    "cpu",
    "received",
    "sent",
    "dropped",
    "undelivered",
    "bytes_in",
    "bytes_out",
    "connects",
    "delivery_ms_p50",
    "delivery_ms_p99",
];

/// The values in the order of [`SERIES`].
pub type SampleValues = [f32; SERIES.len()];

/// Marks a value that was not measured. NaN is not used, because JSON cannot represent it.
pub const NONE: f32 = -1.0;
/// Upper limit for a value. It keeps sums finite, even with invalid data from a peer or a damaged file.
const VALUE_MAX: f32 = 1e20;

/// True if the coarser resolutions store the maximum of this series instead of the mean. That applies to latencies and
/// cluster-wide counts, which cannot be added up.
fn is_aggregated_by_max(series: usize) -> bool {
    matches!(SERIES[series], "topics" | "retained" | "delivery_ms_p50" | "delivery_ms_p99")
}

/// The time over which the samples in a long time bucket are averaged.
#[derive(Clone, Copy)]
pub enum AveragingPeriod {
    /// Average over the whole bucket, with downtime counted as 0. Used for cluster sums, where a failed node and its
    /// replacement would otherwise both count fully.
    OfStep,
    /// Average only over the node's uptime. Used for a single node, whose load would otherwise seem to fall before a crash.
    OfUptime,
}

/// A resolution of the load history: the length of its time buckets, and the number of buckets that are kept.
#[derive(Clone, Copy)]
pub struct Resolution {
    ring: usize,
    /// Length of one time bucket, in ticks of 10 s.
    pub ticks: u32,
    steps: u32,
}

pub const HOUR: Resolution = Resolution { ring: 0, ticks: 1, steps: 360 };
pub const DAY: Resolution = Resolution { ring: 1, ticks: 30, steps: 288 };
pub const WEEK: Resolution = Resolution { ring: 2, ticks: 180, steps: 336 };

impl Resolution {
    /// Returns the time span of all buckets together, in ticks.
    pub const fn span(self) -> u32 {
        self.ticks * self.steps
    }

    /// Returns the number of the time bucket that contains a tick.
    fn bucket_of(self, tick: u32) -> u32 {
        tick.div_ceil(self.ticks)
    }

    fn has_expired(self, step: &TimeBucket, now: u32) -> bool {
        step.number.saturating_add(self.steps) <= self.bucket_of(now)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct TimeBucket {
    number: u32,
    /// Number of ticks in this bucket that have a sample.
    ticks: u16,
    /// The sum or the maximum of the samples, for each series.
    values: SampleValues,
}

/// The load of one node: a ring buffer for each resolution, sorted by time. Downtime of the node takes no memory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Timeline([VecDeque<TimeBucket>; 3]);

impl Timeline {
    /// Returns a timeline with a single sample, to be merged into another timeline.
    pub fn from_sample(number: u32, values: SampleValues) -> Timeline {
        Timeline([[TimeBucket { number, ticks: 1, values }].into(), VecDeque::new(), VecDeque::new()])
    }

    /// Adds the sample of a tick to all resolutions. Returns false if the tick has a sample already.
    pub fn add(&mut self, tick: u32, values: SampleValues) -> bool {
        if self.bucket_or_insert(HOUR, tick).ticks > 0 {
            return false;
        }
        for resolution in [HOUR, DAY, WEEK] {
            let step = self.bucket_or_insert(resolution, resolution.bucket_of(tick));
            step.ticks = step.ticks.saturating_add(1);
            for (series, (all, value)) in step.values.iter_mut().zip(values).enumerate() {
                if value >= 0.0 {
                    *all =
                        if is_aggregated_by_max(series) { all.max(value) } else { all.max(0.0) + value }.min(VALUE_MAX);
                }
            }
        }
        true
    }

    /// Merges another copy of this timeline. If both have the same long time bucket, the bucket with more samples wins.
    pub fn merge(&mut self, other: &Timeline) {
        for step in &other.0[HOUR.ring] {
            self.add(step.number, step.values);
        }
        for resolution in [DAY, WEEK] {
            for theirs in &other.0[resolution.ring] {
                let own = self.bucket_or_insert(resolution, theirs.number);
                if theirs.ticks > own.ticks {
                    *own = TimeBucket { values: theirs.values.map(|value| value.clamp(NONE, VALUE_MAX)), ..*theirs };
                }
            }
        }
    }

    /// Removes the 10 s samples after `tick`. They exist only if the clock of the node was set back.
    pub fn truncate_after(&mut self, tick: u32) {
        self.0[HOUR.ring].retain(|step| step.number <= tick);
    }

    /// Removes expired time buckets. The last 10 s sample is kept, because it shows the final state of a stopped node.
    pub fn expire(&mut self, now: u32) {
        for (resolution, kept) in [(HOUR, 1), (DAY, 0), (WEEK, 0)] {
            let ring = &mut self.0[resolution.ring];
            let expired = ring.partition_point(|step| resolution.has_expired(step, now));
            ring.drain(..expired.min(ring.len().saturating_sub(kept)));
            ring.shrink_to(2 * ring.len());
        }
    }

    /// The last tick and its values.
    pub fn last(&self) -> Option<(u32, SampleValues)> {
        self.0[HOUR.ring].back().map(|step| (step.number, step.values))
    }

    /// Returns the number of 10 s samples in the unexpired buckets of a resolution.
    pub fn sample_count(&self, resolution: Resolution, now: u32) -> u32 {
        let steps = self.0[resolution.ring].iter().filter(|step| !resolution.has_expired(step, now));
        steps.map(|step| u32::from(step.ticks)).sum()
    }

    /// Returns the tick at which the last bucket ends, and the values of the buckets that end after `since`, the oldest
    /// first.
    pub fn read(
        &self,
        resolution: Resolution,
        mean: AveragingPeriod,
        since: u32,
        now: u32,
    ) -> Option<(u32, Vec<SampleValues>)> {
        let is_past = |step: &&TimeBucket| step.number <= resolution.bucket_of(now.saturating_add(1));
        let steps = self.0[resolution.ring].iter().filter(is_past);
        let steps = steps.filter(|step| !resolution.has_expired(step, now));
        let (first, last) = (steps.clone().next()?.number, steps.clone().next_back()?.number);
        let before = first.saturating_sub(1).max(since / resolution.ticks);
        // A last sample within two ticks (20 s) counts as the present, as a running node's newest samples may be in transit.
        let now = self.last().map(|(tick, _)| tick).filter(|tick| tick.abs_diff(now) <= 2).unwrap_or(now);
        let mut all = vec![[NONE; SERIES.len()]; last.saturating_sub(before) as usize];
        for step in steps.filter(|step| step.number > before) {
            let passed = now.saturating_sub((step.number - 1) * resolution.ticks).clamp(1, resolution.ticks);
            let ticks = match mean {
                AveragingPeriod::OfStep => passed.max(step.ticks.into()) as f32,
                AveragingPeriod::OfUptime => f32::from(step.ticks.max(1)),
            };
            all[(step.number - before - 1) as usize] = std::array::from_fn(|series| {
                step.values[series] / if is_aggregated_by_max(series) { 1.0 } else { ticks }
            });
        }
        Some((last.saturating_mul(resolution.ticks), all))
    }

    /// Finds or inserts a time bucket. A full ring drops the bucket that is furthest away in time, so that samples from a
    /// wrong clock cannot block new samples.
    fn bucket_or_insert(&mut self, resolution: Resolution, number: u32) -> &mut TimeBucket {
        let ring = &mut self.0[resolution.ring];
        let find = |ring: &VecDeque<TimeBucket>| ring.binary_search_by_key(&number, |step| step.number);
        if ring.len() >= resolution.steps as usize && find(ring).is_err() {
            let distance = |step: Option<&TimeBucket>| step.map(|step| step.number.abs_diff(number));
            if distance(ring.front()) >= distance(ring.back()) {
                ring.pop_front();
            } else {
                ring.pop_back();
            }
        }
        let index = find(ring).unwrap_or_else(|index| {
            if ring.len() == ring.capacity() {
                // Grow in small steps: doubling the capacity would leave a third of a full ring unused.
                ring.reserve_exact(24);
            }
            ring.insert(index, TimeBucket { number, ticks: 0, values: [NONE; SERIES.len()] });
            index
        });
        &mut ring[index]
    }

    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|ring| ring.capacity() * size_of::<TimeBucket>()).sum()
    }
}
