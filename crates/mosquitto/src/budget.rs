//! A limit for work that is spread over many calls, such as the product of two parts of a file (decisions/migration.md#readers-bound-their-work).

use std::cell::Cell;

pub(crate) struct Budget {
    /// `None` once the limit is exceeded.
    left: Cell<Option<usize>>,
    /// The message for the operator, which names the limit.
    refusal: &'static str,
}

impl Budget {
    pub fn new(limit: usize, refusal: &'static str) -> Budget {
        Budget { left: Cell::new(Some(limit)), refusal }
    }

    /// # Errors
    /// This amount or an earlier one has exceeded the limit.
    pub fn spend(&self, amount: usize) -> Result<(), &'static str> {
        self.left.set(self.left.get().and_then(|left| left.checked_sub(amount)));
        self.left.get().map(drop).ok_or(self.refusal)
    }
}
