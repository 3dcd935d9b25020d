//! The limits of the memory, its last measured use, and all that follows from the two.

use std::time::Duration;

use broker::Pressure;
use config::MemoryLimit;
use consensus::Capacity;

/// The memory use at which new clients are refused, in percent of the limit.
pub const ADMISSION_PERCENT: u64 = 80;
/// The memory use at which each pressure level begins, in percent of the limit.
const STEPS: [(Pressure, u64); 4] =
    [(Pressure::Admission, ADMISSION_PERCENT), (Pressure::Shed, 85), (Pressure::Refuse, 90), (Pressure::Evict, 95)];
/// A pressure level ends when memory use falls this far below its threshold, in percent of the limit.
const HYSTERESIS: u64 = 3;
/// Memory use, in percent of the limit, at which the largest replicated queues stop growing. `REPLICATED_QUEUES` is the
/// share of the limit that these queues may then use. Evicting clients does not shrink the queues, so they are limited
/// before any client is refused.
const REPLICATED: u64 = 70;
const REPLICATED_QUEUES: u64 = 10;
/// Memory-mapped files count as used memory only up to this percentage of the limit. The node cannot free them, so they must
/// not cause permanent memory pressure (decisions/memory.md#mapped-code-and-the-memory-limit).
const FILES_MAX: u64 = 50;
/// The default memory limit, in percent of the memory of the host or the control group.
const SHARE: u64 = 80;
/// Maximum interval between memory checks while less than half of the limit is used.
const CHECK_SELDOM: Duration = Duration::from_millis(200);
/// Maximum interval between memory checks while at least half of the limit is used.
const CHECK_OFTEN: Duration = Duration::from_millis(10);
/// Minimum interval between memory checks.
const CHECK_MIN: Duration = Duration::from_millis(2);
/// The summed size of all queues may be this multiple of the free memory, because queues share their messages. A checkpoint
/// needs about a tenth of the summed size.
const BACKLOG_PER_FREE: u64 = 6;
/// Memory reserve in percent of the limit ([`Capacity::memory_reserve`]). It is half the distance between the start of a
/// memory shortage and the level at which all messages are refused.
const RESERVE_PERCENT: u64 = 5;

/// One measurement, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUse {
    /// The resident memory of the process: its data, and its mapped files.
    pub data: u64,
    pub files: u64,
    /// The charge of the control group. The kernel's OOM killer uses that value, and it includes some kilobytes for each socket.
    pub container: Option<u64>,
}

/// The memory budget of a node. The default has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The limit of the process, and that of its control group.
    meters: [Option<Meter>; 2],
    /// Size limit in bytes for the replicated queues, while memory is short enough to limit them.
    queues_max: Option<u64>,
    pressure: Pressure,
}

/// A limit, with the use that counts against it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Meter {
    limit: u64,
    used: u64,
}

impl Meter {
    /// The bytes that are left until this percentage of the limit is used.
    fn left_until(&self, percent: u64) -> u64 {
        (self.limit / 100 * percent).saturating_sub(self.used)
    }
}

impl MemoryBudget {
    /// `total` is the memory of the host, or 0 if that is unknown. `container` is the limit of the control group.
    pub fn new(setting: MemoryLimit, total: u64, container: Option<u64>, used: MemoryUse) -> MemoryBudget {
        let share = |limit: Option<u64>, percent| limit.map(|limit| limit / 100 * percent);
        let limits = match setting {
            MemoryLimit::Off => [None, None],
            MemoryLimit::Bytes(bytes) => [Some(bytes), share(container, 100)],
            MemoryLimit::Share if container.is_some() => [None, share(container, SHARE)],
            MemoryLimit::Share => [share((total > 0).then_some(total), SHARE), None],
        };
        let meters = limits.map(|limit| Some(Meter { limit: limit?, used: 0 }));
        MemoryBudget { meters, ..MemoryBudget::default() }.updated(used)
    }

    /// Takes the limits of another budget. The next measurement updates the pressure level.
    pub fn with_limits_of(self, other: MemoryBudget) -> MemoryBudget {
        MemoryBudget { meters: other.meters, ..self }
    }

    /// The budget after a new measurement.
    pub fn updated(mut self, used: MemoryUse) -> MemoryBudget {
        for (meter, charge) in self.meters.iter_mut().zip([None, used.container]) {
            if let Some(meter) = meter {
                meter.used = charge.unwrap_or(used.data + used.files.min(meter.limit / 100 * FILES_MAX));
            }
        }
        let levels = self.meters().map(|meter| pressure_level(meter.used, meter.limit, self.pressure));
        let share = if self.limits_queues() { REPLICATED - HYSTERESIS } else { REPLICATED };
        let short = self.meters().find(|meter| meter.left_until(share) == 0);
        let queues_max = short.map(|meter| meter.limit / 100 * REPLICATED_QUEUES);
        MemoryBudget { pressure: levels.max().unwrap_or_default(), queues_max, ..self }
    }

    pub fn pressure(&self) -> Pressure {
        self.pressure
    }

    /// True while memory is so short that the largest replicated queues must not grow.
    pub fn limits_queues(&self) -> bool {
        self.queues_max.is_some()
    }

    /// Returns the use and limit to report: those of the configured limit, unless only the control group is near its limit.
    pub fn used_and_limit(&self) -> Option<(u64, u64)> {
        let meter = self.meters().find(|meter| meter.left_until(ADMISSION_PERCENT) == 0).or(self.meters().next())?;
        Some((meter.used, meter.limit))
    }

    /// Returns whether at least half of a limit is used.
    pub fn is_near_limit(&self) -> bool {
        self.meters().any(|meter| meter.used >= meter.limit / 2)
    }

    /// Returns whether the node can take a session of this size from a peer, and still admit new clients.
    pub fn accepts_offer(&self, bytes: u64) -> bool {
        // The size counts twice, because the session and its handoff message are in memory at the same time.
        let fits =
            |(used, limit)| bytes.saturating_mul(2) < Meter { limit, used }.left_until(ADMISSION_PERCENT - HYSTERESIS);
        self.used_and_limit().is_none_or(fits)
    }

    /// Adds the memory that the replicas may use to the capacity of their disk.
    pub fn capacity(&self, disk: Capacity) -> Capacity {
        let memory_free = self.meters().map(|meter| meter.left_until(ADMISSION_PERCENT)).min().unwrap_or(u64::MAX);
        Capacity {
            backlog_max: self.queues_max.or(Some(memory_free.saturating_mul(BACKLOG_PER_FREE))),
            memory_free,
            memory_reserve: self.used_and_limit().map_or(0, |(_, limit)| limit / 100 * RESERVE_PERCENT),
            ..disk
        }
    }

    /// The bytes that have to be freed until evictions end.
    pub(super) fn excess(&self) -> u64 {
        self.used_and_limit().map_or(0, |(used, limit)| used.saturating_sub(limit / 100 * (STEPS[3].1 - HYSTERESIS)))
    }

    /// Returns the time until the next memory check. It assumes that memory use grows by 1 GB/s, so that no pressure level
    /// is skipped.
    pub(super) fn next_check_delay(&self) -> Duration {
        let left = self.meters().map(|meter| meter.left_until(ADMISSION_PERCENT).max(meter.limit / 20)).min();
        let longest = if self.is_near_limit() { CHECK_OFTEN } else { CHECK_SELDOM };
        Duration::from_nanos(left.unwrap_or(u64::MAX)).clamp(CHECK_MIN, longest)
    }

    fn meters(&self) -> impl Iterator<Item = &Meter> {
        self.meters.iter().flatten()
    }
}

/// Returns the pressure level for the given memory use; `before` is the current level.
fn pressure_level(used: u64, limit: u64, before: Pressure) -> Pressure {
    let reached = |share: u64| used >= limit / 100 * share;
    let is_due = |(step, share): &(Pressure, u64)| {
        if *step <= before { reached(share - HYSTERESIS) } else { reached(*share) }
    };
    STEPS.iter().rev().find(|step| is_due(step)).map_or(Pressure::None, |(step, _)| *step)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn megabytes(data: u64, files: u64) -> MemoryUse {
        MemoryUse { data: data * 1_000_000, files: files * 1_000_000, container: None }
    }

    fn of_100_megabytes() -> MemoryBudget {
        MemoryBudget::new(MemoryLimit::Bytes(100_000_000), 0, None, MemoryUse::default())
    }

    #[test]
    fn a_shortage_ends_with_its_data_however_much_of_the_program_is_mapped() {
        use Pressure::{None, Refuse};
        let mut budget = of_100_megabytes();
        for (data, files, pressure) in [(12, 20, None), (41, 50, Refuse), (41, 70, Refuse), (12, 70, None)] {
            budget = budget.updated(megabytes(data, files));
            assert_eq!(budget.pressure(), pressure, "{data} MB and {files} MB");
        }
        assert_eq!(budget.used_and_limit(), Some((62_000_000, 100_000_000)));
    }

    #[test]
    fn the_limit_of_replicated_queues_ends_at_a_lower_use_than_it_begins() {
        let mut budget = of_100_megabytes();
        for (data, is_limited) in [(10, false), (69, false), (70, true), (67, true), (66, false)] {
            budget = budget.updated(megabytes(data, 0));
            assert_eq!(budget.queues_max, is_limited.then_some(10_000_000), "{data} MB");
        }
    }

    #[test]
    fn a_step_ends_at_a_lower_use_than_it_begins() {
        assert_eq!(pressure_level(79, 100, Pressure::None), Pressure::None);
        assert_eq!(pressure_level(80, 100, Pressure::None), Pressure::Admission);
        assert_eq!(pressure_level(78, 100, Pressure::Admission), Pressure::Admission);
        assert_eq!(pressure_level(76, 100, Pressure::Admission), Pressure::None);
        assert_eq!(pressure_level(99, 100, Pressure::None), Pressure::Evict);
        assert_eq!(pressure_level(93, 100, Pressure::Evict), Pressure::Evict);
        assert_eq!(pressure_level(91, 100, Pressure::Evict), Pressure::Refuse);
        assert_eq!(pressure_level(0, 100, Pressure::Evict), Pressure::None);
    }
}
