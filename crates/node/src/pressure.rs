//! Measures the memory of the node, and shares its budget among the threads. [`control::memory`] makes the decisions.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use broker::Pressure;
use config::MemoryLimit;
use control::memory::{ADMISSION_PERCENT, MemoryBudget, MemoryUse};
use parking_lot::Mutex;
use platform::cgroup::{Cgroup, CgroupChain};
use platform::format::size;
use platform::host::{self, ResidentMemory};

/// The memory budget of the node, readable from all threads.
pub struct MemoryGauge {
    budget: Mutex<MemoryBudget>,
    /// The pressure level of the budget, for the path of a message.
    step: AtomicU8,
    is_short: AtomicBool,
    /// The control group with the lowest limit.
    group: Mutex<Option<Cgroup>>,
    arrival_at: Mutex<Option<Instant>>,
}

impl MemoryGauge {
    pub fn new(limit: MemoryLimit) -> MemoryGauge {
        MemoryGauge::on_host(&CgroupChain::of_this_process(), host::total_memory(), host::resident_memory(), limit)
    }

    fn on_host(groups: &CgroupChain, total: u64, resident: ResidentMemory, limit: MemoryLimit) -> MemoryGauge {
        let (group, container) = groups.lowest_limit(total).filter(|_| limit != MemoryLimit::Off).unzip();
        let budget = MemoryBudget::new(limit, total, container, memory_use(resident, group));
        let step = AtomicU8::new(budget.pressure() as u8);
        MemoryGauge {
            budget: budget.into(),
            step,
            is_short: false.into(),
            group: group.cloned().into(),
            arrival_at: None.into(),
        }
    }

    /// Records that a piece of a session has arrived from another node, which pauses evictions.
    pub fn record_session_arrival(&self) {
        *self.arrival_at.lock() = Some(Instant::now());
    }

    pub(crate) fn since_session_arrival(&self) -> Option<Duration> {
        self.arrival_at.lock().map(|at| at.elapsed())
    }

    /// Rejects a lower limit at which the node would immediately refuse clients, so that a mistyped unit cannot evict all
    /// sessions.
    pub fn check_limit(&self, limit: MemoryLimit) -> Result<(), String> {
        let new = MemoryGauge::new(limit);
        match new.budget().used_and_limit() {
            Some((used, limit)) if new.pressure() > self.pressure() => Err(format!(
                "node.max_memory: the node uses {} already, and refuses clients from {ADMISSION_PERCENT} % of {} on",
                size(used),
                size(limit)
            )),
            _ => Ok(()),
        }
    }

    /// Replaces the limit. The next memory check updates the pressure level.
    pub fn set_limit(&self, limit: MemoryLimit) {
        let new = MemoryGauge::new(limit);
        *self.group.lock() = new.group.into_inner();
        let mut budget = self.budget.lock();
        *budget = budget.with_limits_of(new.budget.into_inner());
    }

    pub fn budget(&self) -> MemoryBudget {
        *self.budget.lock()
    }

    /// Returns the bytes used at the last check, and the limit or 0.
    pub fn used_and_limit(&self) -> (u64, u64) {
        self.budget().used_and_limit().unwrap_or_else(|| (host::resident_and_virtual_bytes().0, 0))
    }

    /// Returns the current memory pressure level.
    pub fn pressure(&self) -> Pressure {
        match self.step.load(Ordering::Relaxed) {
            0 => Pressure::None,
            1 => Pressure::Admission,
            2 => Pressure::Shed,
            3 => Pressure::Refuse,
            _ => Pressure::Evict,
        }
    }

    pub(crate) fn measure(&self) -> MemoryUse {
        memory_use(host::resident_memory(), self.group.lock().as_ref())
    }

    /// See [`MemoryBudget::limits_queues`]. No client is refused yet.
    pub fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    pub(crate) fn update(&self, used: MemoryUse) -> MemoryBudget {
        let mut budget = self.budget.lock();
        *budget = budget.updated(used);
        self.step.store(budget.pressure() as u8, Ordering::Relaxed);
        self.is_short.store(budget.limits_queues(), Ordering::Relaxed);
        *budget
    }
}

fn memory_use(ResidentMemory { data, files }: ResidentMemory, group: Option<&Cgroup>) -> MemoryUse {
    MemoryUse { data, files, container: group.and_then(Cgroup::used_bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A container with a limit of 500 MB and that charge in MB.
    fn container(root: &std::path::Path, charge: u64) -> CgroupChain {
        let write = |name: &str, text: String| std::fs::write(root.join(name), text).expect("writes");
        write("memory.max", "500000000".into());
        write("memory.current", (charge * 1_000_000).to_string());
        write("memory.stat", "inactive_file 0\n".into());
        CgroupChain::find("0::/\n", root)
    }

    #[test]
    fn the_charge_of_a_container_counts_and_not_the_memory_of_the_process() {
        let root = tempfile::tempdir().expect("a directory");
        // Setting and charge; expected limit and step for a process of 50 MB. All in MB.
        let cases = [
            (MemoryLimit::Share, 100, Some(400), Pressure::None),
            (MemoryLimit::Share, 350, Some(400), Pressure::Shed),
            (MemoryLimit::Bytes(300_000_000), 100, Some(300), Pressure::None),
            (MemoryLimit::Bytes(300_000_000), 480, Some(500), Pressure::Evict),
            (MemoryLimit::Bytes(55_000_000), 100, Some(55), Pressure::Refuse),
            (MemoryLimit::Off, 500, None, Pressure::None),
        ];
        let resident = ResidentMemory { data: 30_000_000, files: 20_000_000 };
        for (setting, charge, limit, step) in cases {
            let gauge = MemoryGauge::on_host(&container(root.path(), charge), 8_000_000_000, resident, setting);
            let found = (gauge.budget().used_and_limit().map(|(_, bytes)| bytes / 1_000_000), gauge.pressure());
            assert_eq!(found, (limit, step), "{setting:?} {charge}");
        }
        let host = MemoryGauge::on_host(&CgroupChain::default(), 1_000_000_000, resident, MemoryLimit::Share);
        assert_eq!(host.used_and_limit(), (50_000_000, 800_000_000));
    }
}
