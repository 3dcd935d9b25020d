//! Keeps a jump of the wall clock from shortening a delay. A key has the due time by the clock from before the jump, so the store
//! hands out the message early. It then stays on disk, and its key waits here by the monotonic clock.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use broker::delayed::{Key, due_time};
use mqtt::{Epoch, Now};

use super::driver::{DelayedDriver, DueBatch};

/// A smaller difference between the two clocks is the noise of their readings.
const JUMP_MIN_MS: u64 = 20;
/// Maximum number of jumps that are remembered.
const JUMPS_MAX: usize = 64;

pub(super) struct ClockJumps {
    /// The wall clock minus the monotonic one, and the wall-clock time from which that holds.
    offset: u64,
    since: u64,
    read_at: Now,
    /// The spans of wall-clock time that have ended with a jump ahead, each with its offset.
    spans: VecDeque<(RangeInclusive<u64>, u64)>,
    postponed: BTreeSet<(Now, Key)>,
}

impl ClockJumps {
    pub fn new(now: Now, epoch: Epoch) -> ClockJumps {
        let (spans, postponed) = Default::default();
        ClockJumps { offset: epoch.0.saturating_sub(now.0), since: epoch.0, read_at: now, spans, postponed }
    }

    pub fn observe(&mut self, now: Now, epoch: Epoch) {
        let offset = epoch.0.saturating_sub(now.0);
        if offset >= self.offset + JUMP_MIN_MS {
            self.spans.truncate(JUMPS_MAX - 1);
            self.spans.push_front((self.since..=now.0 + self.offset, self.offset));
        }
        if offset.abs_diff(self.offset) >= JUMP_MIN_MS {
            (self.offset, self.since) = (offset, self.read_at.0 + offset);
        }
        self.read_at = now;
    }

    /// The time at which the first postponed message is due.
    pub fn wake_at(&self) -> Option<Now> {
        self.postponed.first().map(|(at, _)| *at)
    }

    /// Takes the next messages whose delays have passed. The batch may be empty; `None` if the disk fails.
    pub async fn take_due(&mut self, node: &impl DelayedDriver) -> Option<DueBatch> {
        let now = node.now();
        if let Some(first) = self.postponed.first().copied().filter(|(at, _)| *at <= now) {
            let (mut batch, _) = node.read_from(first.1).await?;
            batch.keys.truncate(batch.messages.len());
            retain(&mut batch, |key, created| {
                self.due_at(key, created).is_some_and(|at| at <= now && self.postponed.remove(&(at, key)))
                    || key == first.1
            });
            // An operator may have deleted the message.
            self.postponed.remove(&first);
            return Some(batch);
        }
        let mut batch = node.take_due().await?;
        self.observe(node.now(), node.epoch());
        retain(&mut batch, |key, created| {
            let due_at = self.due_at(key, created);
            self.postponed.extend(due_at.map(|at| (at, key)));
            due_at.is_none()
        });
        Some(batch)
    }

    /// The end of a delay during which the clock has jumped ahead. A message for a point in time follows the wall clock.
    fn due_at(&self, key: Key, created: Epoch) -> Option<Now> {
        let due = due_time(key).0;
        let (_, offset) = self.spans.iter().rev().find(|(span, _)| span.contains(&created.0))?;
        due.checked_sub(created.0)?.is_multiple_of(1_000).then(|| Now(due.saturating_sub(*offset)))
    }
}

/// Selects the messages of a batch by their keys and times of creation. The keys of unreadable records stay.
fn retain(batch: &mut DueBatch, mut keep: impl FnMut(Key, Epoch) -> bool) {
    let DueBatch { mut keys, messages } = std::mem::take(batch);
    let unreadable = keys.split_off(messages.len());
    (batch.keys, batch.messages) =
        keys.into_iter().zip(messages).filter(|(key, it)| keep(*key, it.view().created)).unzip();
    batch.keys.extend(unreadable);
}
