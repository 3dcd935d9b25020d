//! The result of a check.

use std::panic::resume_unwind;

#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the check.
    pub check: &'static str,
    pub what: String,
}

impl Violation {
    /// Ends the run.
    pub fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

pub type Verdict = Result<(), Violation>;

pub fn require(holds: bool, check: &'static str, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(Violation { check, what: what() }) }
}
