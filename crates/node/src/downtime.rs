//! The time for which this node was down, for the sessions of `local`. They expire by the wall clock, which may be hours ahead after a
//! start. So only as much of the downtime counts as the uptime of the host confirms.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use consensus::Uptime;
use platform::Clock;

/// Both clocks while the node last ran, in the data directory.
const FILE: &str = "last-run";
const NOTE_EVERY: Duration = Duration::from_secs(10);

/// Reads the uptime of the host. Its boot is 0 if the system does not tell it.
pub fn uptime() -> Uptime {
    let read = || {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.replace('-', "");
        let seconds: f64 = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
        Some(Uptime { boot: u64::from_str_radix(boot.get(..16)?, 16).ok()?, ms: (seconds * 1e3) as u64 })
    };
    read().unwrap_or_default()
}

/// The milliseconds since the last run that only the wall clock shows.
pub fn unconfirmed(data_dir: &Path) -> u64 {
    let text = fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    let numbers: Vec<u64> = text.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    let [unix, boot, ms] = numbers[..] else { return 0 };
    Clock::epoch().0.saturating_sub(unix).saturating_sub(uptime().since(Uptime { boot, ms }))
}

/// Notes both clocks for as long as it is polled.
pub async fn note(data_dir: PathBuf) {
    loop {
        let (file, Uptime { boot, ms }) = (data_dir.join(FILE), uptime());
        let text = format!("{} {boot} {ms}\n", Clock::epoch().0);
        // If it fails, an older note stands, and less of the next downtime counts.
        let _ =
            tokio::task::spawn_blocking(move || crate::atomic_file::write_atomically(&file, text.as_bytes()))
                .await;
        tokio::time::sleep(NOTE_EVERY).await;
    }
}
