//! The terms of the entry that is being applied: the version of its rules, and its budget of steps.

use super::Sessions;

impl Sessions {
    pub(super) fn supports_extensions(&self) -> bool {
        self.counters.machine_version >= 2
    }

    pub(super) fn has_version_3(&self) -> bool {
        self.counters.machine_version >= 3
    }

    pub(super) fn has_version_4(&self) -> bool {
        self.counters.machine_version >= 4
    }

    pub(super) fn has_version_5(&self) -> bool {
        self.counters.machine_version >= 5
    }

    pub(crate) fn has_version_6(&self) -> bool {
        self.counters.machine_version >= 6
    }

    /// Like [`Sessions::has_version_6`], for a rule that is about to change an outcome.
    pub(super) fn uses_version_6(&mut self) -> bool {
        self.work.needs_new_version |= self.has_version_6();
        self.has_version_6()
    }

    pub(super) fn spend_budget(&mut self, steps: u64) {
        self.budget = self.budget.saturating_sub(steps);
    }
}
