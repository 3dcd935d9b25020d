//! The memory of a host, and the budget that the threads of its node share.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use broker::Pressure;
use control::Reply;
use control::memory::{MemoryBudget, MemoryUse};

/// The memory of a host, in bytes. The replicated state and the queues of the shards add to the use. A change applies at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// `node.max_memory`.
    pub limit: Option<u64>,
    /// The use of an empty node, and of other programs in its container.
    pub base: u64,
    /// A further use in the first `start_peak_ms` of each process.
    pub start_peak: u64,
    pub start_peak_ms: u64,
}

/// The memory of one process. It is measured only once it has had a limit.
#[derive(Default)]
pub struct MemoryGauge {
    pub started_at: u64,
    pub budget: Cell<MemoryBudget>,
    /// The present use. The budget has that of the last check.
    pub used: Cell<u64>,
    pub peak: Cell<u64>,
    /// True if the budget has ever limited the replicated queues.
    pub was_short: Cell<bool>,
    pub has_alarm: Cell<bool>,
    pub evicted: RefCell<Vec<Arc<str>>>,
    /// The time at which the last piece of a large session has arrived.
    pub arrival_at: Cell<Option<u64>>,
    pub(crate) is_monitored: Cell<bool>,
    pub(crate) peak_ends_at: Cell<Option<u64>>,
    /// The time of the monitor's next check, and its signal.
    pub(crate) check: RefCell<Option<(u64, Reply<()>)>>,
}

impl MemoryGauge {
    pub fn budget(&self) -> MemoryBudget {
        self.budget.get()
    }

    pub fn peak(&self) -> u64 {
        self.peak.get()
    }

    pub fn was_short(&self) -> bool {
        self.was_short.get()
    }

    pub fn evicted(&self) -> Vec<Arc<str>> {
        self.evicted.borrow().clone()
    }

    /// A check that can change nothing gets no event of its own.
    pub fn wake_at(&self) -> Option<u64> {
        let (at, budget) = (self.check.borrow().as_ref()?.0, self.budget());
        let is_needed = budget.pressure() == Pressure::Evict || budget.updated(self.measure()) != budget;
        if is_needed { Some(at) } else { self.peak_ends_at.get() }
    }

    pub(crate) fn measure(&self) -> MemoryUse {
        MemoryUse { data: self.used.get(), ..Default::default() }
    }
}
