//! The acknowledgements that wait for the first answer of a sink: the mode `sync` of an action.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::{Epoch, Now};
use node::Hold;

/// Each with the creation of its record, and its deadline. The limits of the sessions bound their number.
#[derive(Default)]
pub(super) struct Holds(VecDeque<(Epoch, Now, Arc<Hold>)>);

impl Holds {
    pub fn add(&mut self, new: &mut Vec<(Epoch, Arc<Hold>)>, deadline: Now) {
        self.0.extend(new.drain(..).map(|(created, hold)| (created, deadline, hold)));
    }

    /// Ends those whose records are older than all that are `unanswered`, and those that are overdue. Returns the next deadline.
    pub fn release(&mut self, unanswered: impl Fn() -> Option<Epoch>, now: Now) -> Option<Now> {
        self.0.front()?;
        let oldest = unanswered();
        while self
            .0
            .pop_front_if(|(created, deadline, _)| {
                oldest.is_none_or(|oldest| *created < oldest) || *deadline <= now
            })
            .is_some()
        {}
        self.0.front().map(|(_, deadline, _)| *deadline)
    }
}
