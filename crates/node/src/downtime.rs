//! Measures how long this node was down, for the expiry of the sessions in a stored session log. They expire by the wall clock,
//! which may be hours ahead after a start. So downtime counts only as far as the uptime of the host confirms it.
//! The sessions and the file have times of [`Clock::steady_epoch`], so a jump during the last run does not count either.

use std::fs;
use std::path::Path;

use consensus::Uptime;
use platform::Clock;

/// File in the data directory with the wall clock time and the host uptime at which a node with `local` last ran.
const FILE: &str = "last-run";

/// Reads the uptime of the host. The boot id in the result is 0 if the system does not provide it.
pub fn host_uptime() -> Uptime {
    let read = || {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.replace('-', "");
        let seconds: f64 = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
        Some(Uptime { boot: u64::from_str_radix(boot.get(..16)?, 16).ok()?, ms: (seconds * 1e3) as u64 })
    };
    read().unwrap_or_default()
}

/// Returns the milliseconds of downtime that the wall clock shows but the host uptime does not confirm.
pub fn unconfirmed_downtime_ms(data_dir: &Path, clock: &Clock) -> u64 {
    let text = fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    let numbers: Vec<u64> = text.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    let [unix, boot, ms] = numbers[..] else { return 0 };
    clock.steady_epoch().0.saturating_sub(unix).saturating_sub(host_uptime().since(Uptime { boot, ms }))
}
