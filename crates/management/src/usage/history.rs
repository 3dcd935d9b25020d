//! The usage of one tenant in the last day. The step doubles whenever the list is full, so a short history is a fine one.

use schemars::JsonSchema;
use serde::Serialize;

/// The usual time between two samples.
const SAMPLE_SECS: u64 = 3;
/// Maximum number of skipped samples that are filled in. The clock may have jumped.
const SKIPPED_MAX: u64 = 100;
const STEP_SECS_MIN: u64 = 10;
const DOUBLINGS_MAX: u32 = 7;
/// With the longest step, these cover more than 24 hours.
const POINTS_MAX: usize = 72;

/// The mean usage during one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct UsageSample {
    /// The start of the step, in seconds since 1970.
    pub time: u64,
    pub connections: u64,
    pub sessions: u64,
    pub publish_rate: f64,
    pub byte_rate: f64,
    pub retained_bytes: u64,
}

#[derive(Clone, Default)]
pub struct History {
    points: Vec<Point>,
    doublings: u32,
    last: Option<UsageSample>,
}

#[derive(Clone, Copy)]
struct Point {
    /// The time, divided by the step.
    step: u32,
    samples: u32,
    means: [f32; 5],
}

pub fn rounded(rate: f64) -> f64 {
    (rate * 100.0).round() / 100.0
}

impl History {
    /// Adds a sample. The previous one also stands for those that were skipped since.
    pub fn add(&mut self, sample: UsageSample) {
        self.repeat_last(sample.time);
        self.insert(sample);
        self.last = Some(sample);
    }

    pub fn samples_until(&self, time: u64) -> Vec<UsageSample> {
        let mut filled = self.clone();
        filled.repeat_last(time);
        filled.samples()
    }

    fn repeat_last(&mut self, until: u64) {
        let Some(last) = self.last else { return };
        for n in 1..SKIPPED_MAX.min(until.saturating_sub(last.time) / SAMPLE_SECS) {
            self.insert(UsageSample { time: last.time + n * SAMPLE_SECS, ..last });
        }
    }

    fn insert(&mut self, sample: UsageSample) {
        while self.points.len() == POINTS_MAX {
            if self.doublings == DOUBLINGS_MAX {
                self.points.remove(0);
            } else {
                self.doublings += 1;
                std::mem::take(&mut self.points)
                    .into_iter()
                    .for_each(|it| self.merge(Point { step: it.step / 2, ..it }));
            }
        }
        let UsageSample { time, connections, sessions, publish_rate, byte_rate, retained_bytes } = sample;
        let means = [connections as f32, sessions as f32, publish_rate as f32, byte_rate as f32, retained_bytes as f32];
        let step = (time / self.step_secs()) as u32;
        // The clock may have been set back.
        self.points.truncate(self.points.partition_point(|point| point.step <= step));
        self.merge(Point { step, samples: 1, means });
    }

    fn step_secs(&self) -> u64 {
        STEP_SECS_MIN << self.doublings
    }

    fn merge(&mut self, point: Point) {
        let Some(last) = self.points.last_mut().filter(|last| last.step == point.step) else {
            self.points.reserve_exact(1);
            return self.points.push(point);
        };
        last.samples += point.samples;
        let weight = point.samples as f32 / last.samples as f32;
        last.means.iter_mut().zip(point.means).for_each(|(mean, new)| *mean += (new - *mean) * weight);
    }

    fn samples(&self) -> Vec<UsageSample> {
        let sample = |&Point { step, means, .. }: &Point| UsageSample {
            time: u64::from(step) * self.step_secs(),
            connections: means[0].round() as u64,
            sessions: means[1].round() as u64,
            publish_rate: rounded(means[2].into()),
            byte_rate: rounded(means[3].into()),
            retained_bytes: means[4].round() as u64,
        };
        self.points.iter().map(sample).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_keeps_the_means_of_a_day_in_two_kilobytes() {
        let (mut history, end) = (History::default(), 256_000);
        for time in (0..end).step_by(5) {
            history.add(UsageSample {
                time,
                connections: 7,
                publish_rate: (time % 10) as f64,
                ..UsageSample::default()
            });
        }
        let samples = history.samples();
        assert!(end - samples[0].time >= 86_400 && history.points.capacity() * size_of::<Point>() <= 2_048);
        assert!(samples.iter().all(|sample| (sample.connections, sample.publish_rate) == (7, 2.5)), "{samples:?}");
        assert!(samples.windows(2).all(|pair| pair[1].time - pair[0].time == 1_280));
    }

    #[test]
    fn skipping_equal_samples_changes_no_history() {
        let sample = |time| UsageSample { time, sessions: if time < 45 { 3 } else { 90 }, ..UsageSample::default() };
        let (mut full, mut sparse) = (History::default(), History::default());
        (0..90).step_by(3).for_each(|time| full.add(sample(time)));
        [0, 45].into_iter().for_each(|time| sparse.add(sample(time)));
        assert_eq!(sparse.samples_until(90), full.samples());
    }
}
