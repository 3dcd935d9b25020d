//! Acknowledgements to publishers that are delayed until a sink first answers, for actions in the mode `sync`.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::{Epoch, Now};
use node::AckHold;

/// The delayed acknowledgements, each with the creation time of its record and a deadline. Session limits bound their
/// number.
#[derive(Default)]
pub(super) struct DelayedAcks(VecDeque<(Epoch, Now, Arc<AckHold>)>);

impl DelayedAcks {
    pub fn add(&mut self, new: &mut Vec<(Epoch, Arc<AckHold>)>, deadline: Now) {
        self.0.extend(new.drain(..).map(|(created, hold)| (created, deadline, hold)));
    }

    /// Releases each acknowledgement whose deadline has passed, or whose record is older than the oldest record that the
    /// sink has not answered (`unanswered`). Returns the next deadline.
    pub fn release(&mut self, unanswered: impl Fn() -> Option<Epoch>, now: Now) -> Option<Now> {
        self.0.front()?;
        let oldest = unanswered();
        while self
            .0
            .pop_front_if(|(created, deadline, _)| oldest.is_none_or(|oldest| *created < oldest) || *deadline <= now)
            .is_some()
        {}
        self.0.front().map(|(_, deadline, _)| *deadline)
    }
}
