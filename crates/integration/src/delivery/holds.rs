//! Acknowledgements that wait: for the first answer of a sink in the mode `sync`, or for the sync of a durable disk buffer.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::{Epoch, Now};

/// A value that delays an acknowledgement until it is dropped.
pub(super) type Hold = Arc<dyn Send + Sync>;

/// The delayed acknowledgements, each with the creation time of its record and a deadline. Session limits bound their
/// number.
#[derive(Default)]
pub(super) struct DelayedAcks(VecDeque<(Epoch, Option<Now>, Hold)>);

impl DelayedAcks {
    pub fn add(&mut self, new: &mut Vec<(Epoch, Hold)>, deadline: Option<Now>) {
        self.0.extend(new.drain(..).map(|(created, hold)| (created, deadline, hold)));
    }

    /// Releases each acknowledgement whose deadline has passed, or whose record is older than the oldest record that the
    /// sink has not answered (`unanswered`). Returns the next deadline.
    pub fn release(&mut self, unanswered: impl Fn() -> Option<Epoch>, now: Now) -> Option<Now> {
        self.0.front()?;
        let oldest = unanswered();
        let is_due = |(created, deadline, _): &mut (Epoch, Option<Now>, Hold)| {
            oldest.is_none_or(|oldest| *created < oldest) || deadline.is_some_and(|at| at <= now)
        };
        while self.0.pop_front_if(is_due).is_some() {}
        self.0.front()?.1
    }

    pub fn release_all(&mut self) {
        self.0.clear();
    }
}
