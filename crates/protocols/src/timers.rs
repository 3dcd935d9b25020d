//! One timer for each device. Postponing a deadline costs nothing: the timer fires early, and the machine sets it again.

use std::collections::BTreeSet;

use mqtt::Now;

const UNSET: Now = Now(u64::MAX);

/// A set of timers whose keys are small integers.
#[derive(Default)]
pub struct Timers {
    queue: BTreeSet<(Now, u32)>,
    due: Vec<Now>,
}

impl Timers {
    /// Makes a timer fire at this time at the latest.
    pub fn schedule_at_latest(&mut self, key: u32, at: Now) {
        if self.due.len() <= key as usize {
            self.due.resize(key as usize + 1, UNSET);
        }
        if at < self.due[key as usize] {
            self.cancel(key);
            self.due[key as usize] = at;
            self.queue.insert((at, key));
        }
    }

    /// Stops a timer, if it runs.
    pub fn cancel(&mut self, key: u32) {
        if let Some(due) = self.due.get_mut(key as usize).filter(|due| **due != UNSET) {
            self.queue.remove(&(std::mem::replace(due, UNSET), key));
        }
    }

    /// Stops and returns the earliest timer that is due.
    pub fn pop(&mut self, now: Now) -> Option<u32> {
        let &(_, key) = self.queue.first().filter(|(at, _)| *at <= now)?;
        self.cancel(key);
        Some(key)
    }

    /// The time of the earliest timer.
    pub fn wake_at(&self) -> Option<Now> {
        self.queue.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_once_at_its_earliest_time() {
        let mut timers = Timers::default();
        for (key, at) in [(3, 50), (3, 20), (3, 90), (1, 30), (2, 10)] {
            timers.schedule_at_latest(key, Now(at));
        }
        timers.cancel(2);
        assert_eq!((timers.wake_at(), timers.pop(Now(19))), (Some(Now(20)), None));
        assert_eq!([(); 3].map(|()| timers.pop(Now(100))), [Some(3), Some(1), None]);
    }
}
