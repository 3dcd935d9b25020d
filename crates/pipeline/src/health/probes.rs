//! The schedule and the results of the health probes of a pipeline.

use mqtt::Now;

use crate::record::Outcome;

/// The state of the health probes. The times of past probes are their start times, except for `failed_at`.
#[derive(Default)]
pub(crate) struct Probes {
    /// The time for the next probe, and the time of the latest failure that has requested it.
    wanted: Option<(Now, Now)>,
    is_running: bool,
    pub(super) last: Now,
    /// The start of the last probe that passed; `None` if a later probe has failed.
    pub(super) passed_at: Option<Now>,
    /// True if the last probe has written a test record, and has not merely got an answer.
    has_written: bool,
    /// The end of the last probe that failed. A probe that times out ends after the retry that it was meant to judge.
    pub(super) failed_at: Option<Now>,
}

impl Probes {
    /// Requests a probe after a failure, at least `interval_ms` after the last probe. A delivery in the meantime cancels it.
    pub fn request(&mut self, interval_ms: u64, now: Now) {
        let at = now.plus(interval_ms / 5).max(self.last.plus(interval_ms));
        self.wanted = Some((self.wanted.map_or(at, |(earlier, _)| earlier.min(at)), now));
    }

    pub fn due_at(&self) -> Option<Now> {
        self.wanted.filter(|_| !self.is_running).map(|(at, _)| at)
    }

    pub fn begin(&mut self, now: Now) {
        (self.wanted, self.is_running, self.last) = (None, true, now);
    }

    pub fn has_passed_since(&self, time: Now) -> bool {
        self.passed_at >= Some(time)
    }

    pub fn has_written_since(&self, time: Now) -> bool {
        self.has_written && self.has_passed_since(time)
    }

    /// Cancels the next probe if the failure that has requested it was not later than `time`.
    pub fn cancel_requested_until(&mut self, time: Now) {
        self.wanted.take_if(|(_, failure)| *failure <= time);
    }

    /// Records the outcome of the running probe, and returns true if the probe has passed.
    pub fn end(&mut self, outcome: Option<&Outcome>, now: Now) -> bool {
        self.has_written = outcome == Some(&Outcome::Delivered);
        let has_passed = self.has_written || outcome == Some(&Outcome::Skipped);
        (self.is_running, self.passed_at) = (false, has_passed.then_some(self.last));
        if !has_passed {
            self.failed_at = Some(now);
        }
        has_passed
    }
}
