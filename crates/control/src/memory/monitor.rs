//! The procedure that measures the memory, reports a shortage, and evicts clients.

use std::sync::Arc;
use std::time::Duration;

use broker::Pressure;
use consensus::Capacity;

use super::{MemoryBudget, MemoryUse};
use crate::Timer;

/// Minimum time between two evictions, because the memory of an evicted client is freed with a short delay.
const EVICT_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which the shards look for abandoned sessions while memory is short.
const ABANDONED_PAUSE: Duration = Duration::from_millis(100);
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
/// Clients are evicted only if they have taken this percentage of the limit since the node refuses messages
/// (decisions/memory.md#only-new-messages-displace-old-ones).
const EVICTING_GROWTH: u64 = 1;

/// The node around the memory monitor.
pub trait MemoryDriver: Timer {
    fn measure(&self) -> MemoryUse;

    fn budget(&self) -> MemoryBudget;

    /// Applies [`MemoryBudget::updated`] to the budget that all threads see, and returns the result.
    fn update_budget(&self, used: MemoryUse) -> MemoryBudget;

    /// Raises the alarm with the use and the limit, or clears it.
    fn set_memory_alarm(&self, shortage: Option<(u64, u64)>);

    fn is_starting(&self) -> bool;

    /// The time since a piece of a large session has arrived from a peer.
    fn since_session_arrival(&self) -> Option<Duration>;

    /// The answer of each shard to `Directory::top_memory_users`.
    async fn top_memory_users(&self, count: usize) -> Vec<(Vec<(Arc<str>, usize)>, usize)>;

    async fn evict(&self, shard: usize, client: Arc<str>);

    /// Gives each shard a [`broker::Victim::Abandoned`] with its part of the reserve.
    fn end_abandoned_sessions(&self, reserve: u64);

    /// Lets all threads return their freed memory to the system.
    fn release_memory(&self);
}

/// Monitors memory use until the future is dropped: evicts clients, and returns freed memory to the system.
pub async fn monitor_memory(driver: &impl MemoryDriver) {
    let mut budget = driver.budget();
    if let Some((used, limit)) = budget.used_and_limit().filter(|_| budget.pressure() > Pressure::None) {
        tracing::error!(limit, used, "node.max_memory, or the limit of the container, is less than an idle node needs");
        driver.set_memory_alarm(Some((used, limit)));
    }
    let [mut evicted_at, mut released_at, mut searched_at] = [driver.now(); 3];
    let (mut trend, mut is_eviction_useless) = (MemoryTrend::default(), false);
    // The least that all clients have held since the node refuses messages.
    let mut held_least = None;
    loop {
        driver.sleep(driver.epoch().until_tick(budget.next_check_delay())).await;
        let (before, measured) = (budget.pressure(), driver.measure());
        budget = driver.update_budget(measured);
        let (now, resident) = (budget.pressure(), measured.data + measured.files);
        let (used, limit) = budget.used_and_limit().unwrap_or((resident, u64::MAX));
        if before != now {
            is_eviction_useless &= now == Pressure::Evict;
            report_pressure_change(used, limit, before, now, driver);
        }
        let is_arriving = driver.since_session_arrival().is_some_and(|time| time < ARRIVAL_PAUSE);
        if budget.limits_queues() && !driver.is_starting() && driver.since(searched_at) >= ABANDONED_PAUSE {
            driver.end_abandoned_sessions(budget.capacity(Capacity::default()).memory_reserve);
            searched_at = driver.now();
        }
        held_least = match held_least {
            // The sessions that a start restores or a peer brings are no growth.
            _ if now < Pressure::Refuse || driver.is_starting() || is_arriving => None,
            None => Some(largest_clients(driver).await.1),
            known => known,
        };
        if now == Pressure::Evict && !is_arriving && driver.since(evicted_at) >= EVICT_PAUSE {
            let bytes = budget.excess();
            let (largest, held) = largest_clients(driver).await;
            held_least = held_least.min(Some(held));
            let growth = held - held_least.unwrap_or(held);
            if held >= bytes / WORTHWHILE && growth >= limit / 100 * EVICTING_GROWTH {
                evict_clients(driver, largest, bytes.min(growth)).await;
            } else if !std::mem::replace(&mut is_eviction_useless, true) {
                tracing::error!(
                    used,
                    limit,
                    "memory is short, but new messages for clients are not the cause: no more clients are evicted. Give the node more memory, or limit retained messages and sessions"
                );
            }
            evicted_at = driver.now();
        }
        let is_short = budget.limits_queues() && driver.since(released_at) >= RELEASE_PAUSE;
        if is_short && now > Pressure::None {
            // Raise the alarm again in case an operator has cleared it, because readiness depends on the alarm.
            driver.set_memory_alarm(Some((used, limit)));
        }
        if trend.has_settled(resident) || is_short {
            driver.release_memory();
            released_at = driver.now();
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

fn report_pressure_change(used: u64, limit: u64, before: Pressure, now: Pressure, driver: &impl MemoryDriver) {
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
        driver.set_memory_alarm(is_active.then_some((used, limit)));
    }
}

/// The bytes that a client holds, the number of its shard, and its id.
type MemoryUser = (usize, usize, Arc<str>);

/// Returns the clients that hold the most memory, the largest first, and the bytes of all clients.
async fn largest_clients(driver: &impl MemoryDriver) -> (Vec<MemoryUser>, u64) {
    let (mut all, mut held_by_all) = (Vec::new(), 0);
    for (number, (largest, held)) in driver.top_memory_users(EVICTED_AT_ONCE).await.into_iter().enumerate() {
        held_by_all += held as u64;
        all.extend(largest.into_iter().map(|(client, bytes)| (bytes, number, client)));
    }
    all.sort_by(|a, b| b.cmp(a));
    (all, held_by_all)
}

/// Evicts the first of these clients, until `bytes` bytes are freed.
async fn evict_clients(driver: &impl MemoryDriver, all: Vec<MemoryUser>, bytes: u64) {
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
        driver.evict(number, client).await;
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
}
