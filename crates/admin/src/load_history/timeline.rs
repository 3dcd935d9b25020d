//! The load of one node in three resolutions.
//!
//! Time is counted in ticks: tick `n` is the 10 s that end at `n` × 10 s since 1970. So the steps of all nodes have the same bounds.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The metrics of a step. Their number and order are part of the format on disk and between nodes.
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
pub type Values = [f32; SERIES.len()];

/// A value that was not measured. JSON has no NaN.
pub const NONE: f32 = -1.0;
/// The limit keeps sums finite, whatever a peer or a damaged file says.
const VALUE_MAX: f32 = 1e20;

/// A long step has the highest value of these series, and the mean of all others. Neither times nor figures of the whole cluster
/// add up.
fn keeps_peak(series: usize) -> bool {
    matches!(SERIES[series], "topics" | "retained" | "delivery_ms_p50" | "delivery_ms_p99")
}

/// The time over which a long step is averaged.
#[derive(Clone, Copy)]
pub enum Mean {
    /// For sums: a node counts as 0 while it is down. Otherwise a node and its replacement would both count in full.
    OfStep,
    /// For a single node, whose load must not seem to fall before a crash.
    OfUptime,
}

/// A length of steps, and the number of them that is kept.
#[derive(Clone, Copy)]
pub struct Resolution {
    ring: usize,
    /// Ticks of a step.
    pub ticks: u32,
    steps: u32,
}

pub const HOUR: Resolution = Resolution { ring: 0, ticks: 1, steps: 360 };
pub const DAY: Resolution = Resolution { ring: 1, ticks: 30, steps: 288 };
pub const WEEK: Resolution = Resolution { ring: 2, ticks: 180, steps: 336 };

impl Resolution {
    /// The ticks of all steps together.
    pub const fn span(self) -> u32 {
        self.ticks * self.steps
    }

    /// The number of the step that contains a tick.
    fn step_of(self, tick: u32) -> u32 {
        tick.div_ceil(self.ticks)
    }

    fn has_expired(self, step: &Step, now: u32) -> bool {
        step.number.saturating_add(self.steps) <= self.step_of(now)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Step {
    number: u32,
    /// The ticks that were measured.
    ticks: u16,
    /// Their sums or peaks.
    values: Values,
}

/// One ring for each resolution, sorted by time. Time in which the node did not run takes no memory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Timeline([VecDeque<Step>; 3]);

impl Timeline {
    /// A timeline that adds one tick to the one into which it is merged.
    pub fn of_tick(number: u32, values: Values) -> Timeline {
        Timeline([[Step { number, ticks: 1, values }].into(), VecDeque::new(), VecDeque::new()])
    }

    /// Counts a tick in all resolutions. Returns false if the tick is known already.
    pub fn add(&mut self, tick: u32, values: Values) -> bool {
        if self.step(HOUR, tick).ticks > 0 {
            return false;
        }
        for resolution in [HOUR, DAY, WEEK] {
            let step = self.step(resolution, resolution.step_of(tick));
            step.ticks = step.ticks.saturating_add(1);
            for (series, (all, value)) in step.values.iter_mut().zip(values).enumerate() {
                if value >= 0.0 {
                    *all =
                        if keeps_peak(series) { all.max(value) } else { all.max(0.0) + value }.min(VALUE_MAX);
                }
            }
        }
        true
    }

    /// Completes this timeline by another copy. Of two long steps the one with more ticks wins.
    pub fn merge(&mut self, other: &Timeline) {
        for step in &other.0[HOUR.ring] {
            self.add(step.number, step.values);
        }
        for resolution in [DAY, WEEK] {
            for theirs in &other.0[resolution.ring] {
                let own = self.step(resolution, theirs.number);
                if theirs.ticks > own.ticks {
                    *own =
                        Step { values: theirs.values.map(|value| value.clamp(NONE, VALUE_MAX)), ..*theirs };
                }
            }
        }
    }

    /// Forgets the ticks after this one. They exist only if the clock of the node was set back.
    pub fn rewind(&mut self, tick: u32) {
        self.0[HOUR.ring].retain(|step| step.number <= tick);
    }

    /// Forgets old steps. The last tick stays, as it tells the state in which a node has ended.
    pub fn expire(&mut self, now: u32) {
        for (resolution, kept) in [(HOUR, 1), (DAY, 0), (WEEK, 0)] {
            let ring = &mut self.0[resolution.ring];
            let expired = ring.partition_point(|step| resolution.has_expired(step, now));
            ring.drain(..expired.min(ring.len().saturating_sub(kept)));
            ring.shrink_to(2 * ring.len());
        }
    }

    /// The last tick and its values.
    pub fn last(&self) -> Option<(u32, Values)> {
        self.0[HOUR.ring].back().map(|step| (step.number, step.values))
    }

    /// The number of measured ticks that a resolution has.
    pub fn ticks(&self, resolution: Resolution, now: u32) -> u32 {
        let steps = self.0[resolution.ring].iter().filter(|step| !resolution.has_expired(step, now));
        steps.map(|step| u32::from(step.ticks)).sum()
    }

    /// Returns the tick at which the last step ends, and the values of the steps that end after `since`, the oldest first.
    pub fn read(
        &self,
        resolution: Resolution,
        mean: Mean,
        since: u32,
        now: u32,
    ) -> Option<(u32, Vec<Values>)> {
        let is_past = |step: &&Step| step.number <= resolution.step_of(now.saturating_add(1));
        let steps = self.0[resolution.ring].iter().filter(is_past);
        let steps = steps.filter(|step| !resolution.has_expired(step, now));
        let (first, last) = (steps.clone().next()?.number, steps.clone().next_back()?.number);
        let before = first.saturating_sub(1).max(since / resolution.ticks);
        // The newest ticks of a running node may not have arrived yet.
        let now = self.last().map(|(tick, _)| tick).filter(|tick| tick.abs_diff(now) <= 2).unwrap_or(now);
        let mut all = vec![[NONE; SERIES.len()]; last.saturating_sub(before) as usize];
        for step in steps.filter(|step| step.number > before) {
            let passed = now.saturating_sub((step.number - 1) * resolution.ticks).clamp(1, resolution.ticks);
            let ticks = match mean {
                Mean::OfStep => passed.max(step.ticks.into()) as f32,
                Mean::OfUptime => f32::from(step.ticks.max(1)),
            };
            all[(step.number - before - 1) as usize] = std::array::from_fn(|series| {
                step.values[series] / if keeps_peak(series) { 1.0 } else { ticks }
            });
        }
        Some((last.saturating_mul(resolution.ticks), all))
    }

    /// Finds or inserts a step. A full ring drops its far end, so steps of a wrong clock cannot keep out the right ones.
    fn step(&mut self, resolution: Resolution, number: u32) -> &mut Step {
        let ring = &mut self.0[resolution.ring];
        let find = |ring: &VecDeque<Step>| ring.binary_search_by_key(&number, |step| step.number);
        if ring.len() >= resolution.steps as usize && find(ring).is_err() {
            let distance = |step: Option<&Step>| step.map(|step| step.number.abs_diff(number));
            if distance(ring.front()) >= distance(ring.back()) {
                ring.pop_front();
            } else {
                ring.pop_back();
            }
        }
        let index = find(ring).unwrap_or_else(|index| {
            if ring.len() == ring.capacity() {
                // Doubling would leave a third of a full ring unused.
                ring.reserve_exact(24);
            }
            ring.insert(index, Step { number, ticks: 0, values: [NONE; SERIES.len()] });
            index
        });
        &mut ring[index]
    }

    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|ring| ring.capacity() * size_of::<Step>()).sum()
    }
}
