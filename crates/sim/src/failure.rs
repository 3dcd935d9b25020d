//! A run that fails, and the report that repeats it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::violation::{Check, Violation};
use crate::world::World;

/// A run that violated a property.
#[derive(Debug)]
pub struct Failure {
    /// Seed that repeats the run.
    pub seed: u64,
    pub violation: Violation,
    /// The simulated time.
    pub at: u64,
    /// Last lines of the trace before the failure.
    pub trace: Vec<String>,
}

impl Failure {
    /// One line with the command that repeats the run, the name of the check and the violation.
    pub fn summary(&self) -> String {
        let Failure { seed, violation: Violation { check, what, .. }, at, .. } = self;
        format!(
            "make sim SEED={} fails {}: {}, at {at}",
            crate::seed_name(*seed),
            check.name(),
            what.replace('\n', " ")
        )
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.trace.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        f.write_str(&self.summary())
    }
}

/// Plays a run, and catches its violation or panic.
pub(crate) fn watch<T>(mut world: World, play: impl Fn(&mut World) -> T) -> Result<T, Box<Failure>> {
    let violation = match catch_unwind(AssertUnwindSafe(|| play(&mut world))) {
        Ok(result) => return Ok(result),
        Err(panic) => panic.downcast::<Violation>().map_or_else(|other| of_panic(&*other), |violation| *violation),
    };
    Err(Box::new(Failure { seed: world.seed, violation, at: world.now, trace: world.trace.unwrap_or_default().into() }))
}

fn of_panic(panic: &(dyn std::any::Any + Send)) -> Violation {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    Violation { check: Check::Panic, explanation: None, what: text.unwrap_or("without a message").to_owned() }
}
