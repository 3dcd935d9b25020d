//! The terms of the entry that is being applied: the version of its rules, and its budget of steps.

use consensus::MACHINE_VERSION_2;

use super::{MACHINE_VERSION_3, MACHINE_VERSION_4, MACHINE_VERSION_5, Sessions};

impl Sessions {
    pub fn supports_extensions(&self) -> bool {
        self.counters.machine_version >= MACHINE_VERSION_2
    }

    pub(crate) fn has_version_3(&self) -> bool {
        self.counters.machine_version >= MACHINE_VERSION_3
    }

    pub fn has_version_4(&self) -> bool {
        self.counters.machine_version >= MACHINE_VERSION_4
    }

    /// True while the rules of release 0.6 apply, which they do only if no member has 0.5.
    pub fn has_version_5(&self) -> bool {
        self.counters.machine_version >= MACHINE_VERSION_5
    }

    pub(super) fn spend_budget(&mut self, steps: u64) {
        self.budget = self.budget.saturating_sub(steps);
    }
}
