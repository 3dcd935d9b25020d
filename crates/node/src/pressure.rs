//! The memory limit of the whole node (`node.max_memory`). As memory use approaches the limit, the node takes increasingly
//! strong measures: see the levels of [`broker::Pressure`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use broker::Pressure;
use config::MemoryLimit;
use platform::allocator::release_free_memory;
use platform::cgroup::{Cgroup, CgroupChain};
use platform::format::size;
use platform::host::{self, ResidentMemory};

use crate::control::message::{AlarmCommand, ControlHandle};
use crate::shard::message::ShardHandle;
use crate::shard::message::{ClientCommand, ShardCommand};

/// The memory use at which each pressure level begins, in percent of the limit.
const STEPS: [(Pressure, u64); 4] =
    [(Pressure::Admission, 80), (Pressure::Shed, 85), (Pressure::Refuse, 90), (Pressure::Evict, 95)];
/// A pressure level ends when memory use falls this far below its threshold, in percent of the limit.
const HYSTERESIS: u64 = 3;
/// Memory use, in percent of the limit, at which the largest replicated queues stop growing. `REPLICATED_QUEUES` is the
/// share of the limit that these queues may then use. Evicting clients does not shrink the queues, so they are limited
/// before any client is refused.
const REPLICATED: u64 = 70;
const REPLICATED_QUEUES: u64 = 10;
/// Memory-mapped files count as used memory only up to this percentage of the limit. The node cannot free them, so they must
/// not cause permanent memory pressure (ADR 0058).
const FILES_MAX: u64 = 50;
/// The default memory limit, in percent of the memory of the host or the control group.
const SHARE: u64 = 80;
/// Maximum interval between memory checks while less than half of the limit is used.
const CHECK_SELDOM: Duration = Duration::from_millis(200);
/// Maximum interval between memory checks while at least half of the limit is used.
const CHECK_OFTEN: Duration = Duration::from_millis(10);
/// Minimum interval between memory checks.
const CHECK_MIN: Duration = Duration::from_millis(2);
/// Minimum time between two evictions, because the memory of an evicted client is freed with a short delay.
const EVICT_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which all threads return freed memory to the system while memory is short. Memory that another thread has freed
/// returns to the allocator of its owner only when the owner collects it.
const RELEASE_PAUSE: Duration = Duration::from_millis(500);
/// Evictions pause for this time after a part of a large session has arrived from a peer. The session takes twice its size
/// until the parts are freed, which would get its client evicted just before it empties its queue.
const ARRIVAL_PAUSE: Duration = Duration::from_secs(3);
/// Maximum number of clients that one memory check evicts.
const EVICTED_AT_ONCE: usize = 16;
/// Clients are evicted only if together they hold at least 1/`WORTHWHILE` of the memory that has to be freed.
const WORTHWHILE: u64 = 10;
/// Clients are evicted only if they have taken this percentage of the limit since the node refuses messages (ADR 0096).
const EVICTING_GROWTH: u64 = 1;

/// One measurement of memory use, together with the limit that applies to it.
struct MemoryMeter {
    /// The control group whose memory charge is measured; `None` to measure the resident memory of the process.
    group: Option<Cgroup>,
    limit: u64,
    used: AtomicU64,
}

impl MemoryMeter {
    fn new(group: Option<Cgroup>, limit: u64) -> MemoryMeter {
        MemoryMeter { group, limit, used: AtomicU64::new(0) }
    }

    fn measure(&self, resident: ResidentMemory) -> u64 {
        let of_process = resident.data + resident.files.min(self.limit / 100 * FILES_MAX);
        let used = self.group.as_ref().and_then(Cgroup::used_bytes).unwrap_or(of_process);
        self.used.store(used, Ordering::Relaxed);
        used
    }

    fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns the memory use in bytes at which the first pressure level begins.
    fn first_level_threshold(&self) -> u64 {
        self.limit / 100 * STEPS[0].1
    }
}

/// The memory limits and the current memory use of the node, readable from all threads.
pub struct MemoryGauge {
    /// The memory limits with their measured use; the configured limit comes first. Empty if there is no limit.
    meters: ArcSwap<Vec<MemoryMeter>>,
    /// Size limit in bytes for the replicated queues; 0 while memory is not short enough to limit them.
    replicated_queues_max: AtomicU64,
    step: AtomicU8,
    arrival_at: parking_lot::Mutex<Option<std::time::Instant>>,
}

impl MemoryGauge {
    /// Creates a gauge with the configured limit. If the process is in a cgroup with a limit, the cgroup's memory usage is
    /// measured: the kernel's OOM killer uses that value, and it includes some kilobytes for each socket.
    pub fn new(limit: MemoryLimit) -> MemoryGauge {
        MemoryGauge::with_control_groups(&CgroupChain::of_this_process(), host::total_memory(), limit)
    }

    fn with_control_groups(groups: &CgroupChain, total: u64, limit: MemoryLimit) -> MemoryGauge {
        let tightest = groups.lowest_limit(total);
        let of_group = |share| {
            tightest.map(|(group, limit): (&Cgroup, u64)| MemoryMeter::new(Some(group.clone()), limit / 100 * share))
        };
        let meters = match limit {
            MemoryLimit::Off => Vec::new(),
            MemoryLimit::Bytes(bytes) => [MemoryMeter::new(None, bytes)].into_iter().chain(of_group(100)).collect(),
            MemoryLimit::Share => {
                let of_host = || (total > 0).then(|| MemoryMeter::new(None, total / 100 * SHARE));
                of_group(SHARE).or_else(of_host).into_iter().collect()
            }
        };
        let gauge = MemoryGauge {
            meters: ArcSwap::from_pointee(meters),
            replicated_queues_max: AtomicU64::new(0),
            step: AtomicU8::new(0),
            arrival_at: None.into(),
        };
        gauge.update_pressure(host::resident_memory());
        gauge
    }

    /// Records that a piece of a session has arrived from another node, which pauses evictions.
    pub fn record_session_arrival(&self) {
        *self.arrival_at.lock() = Some(std::time::Instant::now());
    }

    /// Rejects a lower limit at which the node would immediately refuse clients, so that a mistyped unit cannot evict all
    /// sessions.
    pub fn check_limit(&self, limit: MemoryLimit) -> Result<(), String> {
        let new = MemoryGauge::new(limit);
        match new.used_and_limit() {
            Some((used, limit)) if new.pressure() > self.pressure() => Err(format!(
                "node.max_memory: the node uses {} already, and refuses clients from {} % of {} on",
                size(used),
                STEPS[0].1,
                size(limit)
            )),
            _ => Ok(()),
        }
    }

    /// Replaces the limit. The next memory check updates the pressure level.
    pub fn set_limit(&self, limit: MemoryLimit) {
        self.meters.store(MemoryGauge::new(limit).meters.into_inner());
    }

    /// Returns the use and limit to report: those of the configured limit, unless only the control group is near its limit.
    fn used_and_limit(&self) -> Option<(u64, u64)> {
        let meters = self.meters.load();
        let meter = meters.iter().find(|meter| meter.used() >= meter.first_level_threshold()).or(meters.first())?;
        Some((meter.used(), meter.limit))
    }

    /// Returns the limit in bytes, if there is one.
    pub fn limit(&self) -> Option<u64> {
        self.used_and_limit().map(|(_, limit)| limit)
    }

    /// Returns the bytes used at the last check.
    pub fn used(&self) -> u64 {
        self.used_and_limit().map_or_else(|| host::resident_and_virtual_bytes().0, |(used, _)| used)
    }

    /// Returns the size limit in bytes for the queues of replicated sessions; `None` while there is enough memory.
    pub fn replicated_queues_max(&self) -> Option<usize> {
        Some(self.replicated_queues_max.load(Ordering::Relaxed) as usize).filter(|bytes| *bytes > 0)
    }

    /// Returns the bytes that are left until new clients are refused.
    pub fn bytes_until_refusal(&self) -> u64 {
        let meters = self.meters.load();
        meters.iter().map(|meter| meter.first_level_threshold().saturating_sub(meter.used())).min().unwrap_or(u64::MAX)
    }

    /// Returns whether the node can use `bytes` more memory and still admit new clients.
    pub fn has_capacity_for(&self, bytes: u64) -> bool {
        let below_first_step = |limit: u64| limit / 100 * (STEPS[0].1 - HYSTERESIS);
        self.limit().is_none_or(|limit| self.used().saturating_add(bytes) < below_first_step(limit))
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

    /// Measures memory use, given the resident memory of the process. Returns the previous and the new pressure level.
    fn update_pressure(&self, resident: ResidentMemory) -> (Pressure, Pressure) {
        let (before, meters) = (self.pressure(), self.meters.load());
        let steps = meters.iter().map(|meter| pressure_level(meter.measure(resident), meter.limit, before));
        let now = steps.max().unwrap_or(Pressure::None);
        self.step.store(now as u8, Ordering::Relaxed);
        let share = if self.replicated_queues_max().is_some() { REPLICATED - HYSTERESIS } else { REPLICATED };
        let short = meters.iter().find(|meter| meter.used() >= meter.limit / 100 * share);
        let queues_max = short.map_or(0, |meter| meter.limit / 100 * REPLICATED_QUEUES);
        self.replicated_queues_max.store(queues_max, Ordering::Relaxed);
        (before, now)
    }

    /// Returns whether at least half of a limit is used.
    pub(crate) fn is_near_limit(&self) -> bool {
        self.meters.load().iter().any(|meter| meter.used() >= meter.limit / 2)
    }

    /// Returns the time until the next memory check. It assumes that memory use grows by 1 GB/s, so that no pressure level
    /// is skipped.
    fn next_check_delay(&self) -> Duration {
        let meters = self.meters.load();
        let capacity =
            |meter: &MemoryMeter| meter.first_level_threshold().saturating_sub(meter.used()).max(meter.limit / 20);
        let capacity = meters.iter().map(capacity).min().unwrap_or(u64::MAX);
        Duration::from_nanos(capacity).clamp(CHECK_MIN, if self.is_near_limit() { CHECK_OFTEN } else { CHECK_SELDOM })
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

/// Monitors memory use until the future is dropped: evicts clients, and returns freed memory to the system.
pub async fn monitor_memory(
    gauge: Arc<MemoryGauge>,
    shards: Vec<ShardHandle>,
    control: ControlHandle,
    is_starting: impl Fn() -> bool,
) {
    if let Some((used, limit)) = gauge.used_and_limit().filter(|_| gauge.pressure() > Pressure::None) {
        tracing::error!(limit, used, "node.max_memory, or the limit of the container, is less than an idle node needs");
        control.tell(AlarmCommand::MemoryShortage(Some((used, limit))));
    }
    let (mut evicted_at, mut released_at) = (tokio::time::Instant::now(), tokio::time::Instant::now());
    let (mut trend, mut is_eviction_useless) = (MemoryTrend::default(), false);
    // The least that all clients have held since the node refuses messages.
    let mut held_least = None;
    loop {
        tokio::time::sleep(gauge.next_check_delay()).await;
        let resident = host::resident_memory();
        let (before, now) = gauge.update_pressure(resident);
        let (used, limit) = (gauge.used(), gauge.limit().unwrap_or(u64::MAX));
        if before != now {
            is_eviction_useless &= now == Pressure::Evict;
            report_pressure_change(used, limit, before, now, &control);
        }
        let is_arriving = || gauge.arrival_at.lock().is_some_and(|at| at.elapsed() < ARRIVAL_PAUSE);
        held_least = match held_least {
            // The sessions that a start restores are no growth.
            _ if now < Pressure::Refuse || is_starting() => None,
            None => Some(largest_clients(&shards).await.1),
            known => known,
        };
        if now == Pressure::Evict && !is_arriving() && evicted_at.elapsed() >= EVICT_PAUSE {
            let bytes = used.saturating_sub(limit / 100 * (STEPS[3].1 - HYSTERESIS));
            let (largest, held) = largest_clients(&shards).await;
            held_least = held_least.min(Some(held));
            let growth = held - held_least.unwrap_or(held);
            if held >= bytes / WORTHWHILE && growth >= limit / 100 * EVICTING_GROWTH {
                evict_clients(&shards, largest, bytes.min(growth)).await;
            } else if !std::mem::replace(&mut is_eviction_useless, true) {
                tracing::error!(
                    used,
                    limit,
                    "memory is short, but new messages for clients are not the cause: no more clients are evicted. Give the node more memory, or limit retained messages and sessions"
                );
            }
            evicted_at = tokio::time::Instant::now();
        }
        let is_short = gauge.replicated_queues_max().is_some() && released_at.elapsed() >= RELEASE_PAUSE;
        if is_short && now > Pressure::None {
            // Raise the alarm again in case an operator has cleared it, because readiness depends on the alarm.
            control.tell(AlarmCommand::MemoryShortage(Some((used, limit))));
        }
        if trend.has_settled(resident.data + resident.files) || is_short {
            for shard in &shards {
                shard.tell(ShardCommand::ReleaseMemory);
            }
            release_free_memory();
            released_at = tokio::time::Instant::now();
        }
    }
}

/// Detects when memory use has changed and is stable again. That is the time to return freed memory to the system: the
/// allocator does so only during allocations, and an idle node makes none.
#[derive(Default)]
struct MemoryTrend {
    last: u64,
    /// Memory use in bytes during the last stable period.
    settled: u64,
}

impl MemoryTrend {
    /// Records the current memory use in bytes. Returns true if it has just become stable at a new level.
    fn has_settled(&mut self, used: u64) -> bool {
        let is_constant = std::mem::replace(&mut self.last, used) == used;
        let has_changed = used.abs_diff(self.settled) > self.settled / 32;
        if is_constant && has_changed {
            self.settled = used;
        }
        is_constant && has_changed
    }
}

fn report_pressure_change(used: u64, limit: u64, before: Pressure, now: Pressure, control: &ControlHandle) {
    if now > before {
        let measure = match now {
            Pressure::None | Pressure::Admission => "new clients are refused",
            Pressure::Shed => "messages of QoS 0 are dropped",
            Pressure::Refuse => "all messages are refused",
            Pressure::Evict => "the largest sessions are ended",
        };
        tracing::warn!(used, limit, measure, "memory is short: see node.max_memory");
    } else {
        tracing::info!(used, limit, step = ?now, "memory is less short");
    }
    let is_active = now != Pressure::None;
    if is_active != (before != Pressure::None) {
        control.tell(AlarmCommand::MemoryShortage(is_active.then_some((used, limit))));
    }
}

/// The bytes that a client holds, the number of its shard, and its id.
type MemoryUser = (usize, usize, Arc<str>);

/// Returns the clients that hold the most memory, the largest first, and the bytes of all clients.
async fn largest_clients(shards: &[ShardHandle]) -> (Vec<MemoryUser>, u64) {
    let (mut all, mut held_by_all) = (Vec::new(), 0);
    for (number, shard) in shards.iter().enumerate() {
        let count = EVICTED_AT_ONCE;
        let largest = shard.ask(|reply| ClientCommand::LargestClients { count, reply });
        let (largest, held) = largest.await.unwrap_or_default();
        held_by_all += held as u64;
        all.extend(largest.into_iter().map(|(client, bytes)| (bytes, number, client)));
    }
    all.sort_by(|a, b| b.cmp(a));
    (all, held_by_all)
}

/// Evicts the first of these clients, until `bytes` bytes are freed.
async fn evict_clients(shards: &[ShardHandle], all: Vec<MemoryUser>, bytes: u64) {
    let mut freed = 0;
    for (held, number, client) in all.into_iter().take(EVICTED_AT_ONCE) {
        if freed >= bytes {
            break;
        }
        freed += held as u64;
        tracing::warn!(
            clientid = &*client,
            bytes = held,
            "memory is short: the client that holds the most memory is evicted"
        );
        let _ = shards[number].ask(|reply| ClientCommand::Evict { client, reply }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_has_settled_once_it_is_constant_after_a_change() {
        let mut trend = MemoryTrend::default();
        let uses = [(100, false), (150, false), (150, true), (120, false), (120, true), (120, false), (121, false)];
        for (used, expected) in uses.into_iter().chain([(121, false), (300, false), (300, true)]) {
            assert_eq!(trend.has_settled(used), expected, "{used}");
        }
    }

    fn megabytes(data: u64, files: u64) -> ResidentMemory {
        ResidentMemory { data: data * 1_000_000, files: files * 1_000_000 }
    }

    #[test]
    fn a_shortage_ends_with_its_data_however_much_of_the_program_is_mapped() {
        let gauge = MemoryGauge::with_control_groups(&CgroupChain::default(), 0, MemoryLimit::Bytes(100_000_000));
        assert_eq!(gauge.update_pressure(megabytes(12, 20)).1, Pressure::None);
        assert_eq!(gauge.update_pressure(megabytes(41, 50)).1, Pressure::Refuse);
        assert_eq!(gauge.update_pressure(megabytes(41, 70)).1, Pressure::Refuse);
        assert_eq!(gauge.update_pressure(megabytes(12, 70)).1, Pressure::None);
        assert_eq!(gauge.used(), 62_000_000);
    }

    #[test]
    fn the_limit_of_replicated_queues_ends_at_a_lower_use_than_it_begins() {
        let gauge = MemoryGauge::with_control_groups(&CgroupChain::default(), 0, MemoryLimit::Bytes(100_000_000));
        for (data, is_limited) in [(10, false), (69, false), (70, true), (67, true), (66, false)] {
            gauge.update_pressure(megabytes(data, 0));
            assert_eq!(gauge.replicated_queues_max(), is_limited.then_some(10_000_000), "{data} MB");
        }
    }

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
        for (setting, charge, limit, step) in cases {
            let gauge = MemoryGauge::with_control_groups(&container(root.path(), charge), 8_000_000_000, setting);
            gauge.update_pressure(megabytes(30, 20));
            let found = (gauge.limit().map(|bytes| bytes / 1_000_000), gauge.pressure());
            assert_eq!(found, (limit, step), "{setting:?} {charge}");
        }
        let host = MemoryGauge::with_control_groups(&CgroupChain::default(), 1_000_000_000, MemoryLimit::Share);
        host.update_pressure(megabytes(30, 20));
        assert_eq!((host.limit(), host.used()), (Some(800_000_000), 50_000_000));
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
