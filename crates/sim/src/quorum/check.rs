//! The properties of the shipped mode, as a user would notice them. Each has a file.

pub(super) mod acked;
pub(super) mod delayed;
pub(super) mod duplicates;
pub(super) mod expiry;
pub(super) mod memory;
pub(super) mod order;
pub(super) mod presence;
pub(super) mod queue_limit;
pub(super) mod refusals;
pub(super) mod replicas;
pub(super) mod wills;

/// A check that finds a fault of today's broker.
pub struct ExpectedFailure {
    pub check: &'static str,
    /// A seed that shows the fault. After a change of the broker, one of the following ones does.
    pub seed: u64,
}

/// These checks are off unless a run names them, as `make sim CHECK=NAME` does. To remove a row switches its check on. A test fails when
/// a fault of this list is gone. `docs/dev/known-issues.md` describes the faults.
pub const EXPECTED_FAILURES: [ExpectedFailure; 0] = [];

/// The state of the checks that have any.
pub(super) struct Checks {
    off: Vec<&'static str>,
    pub order: order::Order,
    pub queue_limit: queue_limit::FirstReturn,
    pub wills: wills::Wills,
}

impl Checks {
    pub fn new(also: &[&'static str]) -> Checks {
        let off =
            EXPECTED_FAILURES.iter().map(|expected| expected.check).filter(|check| !also.contains(check));
        let (order, queue_limit, wills) = Default::default();
        Checks { off: off.collect(), order, queue_limit, wills }
    }

    pub fn is_on(&self, check: &str) -> bool {
        !self.off.contains(&check)
    }
}
