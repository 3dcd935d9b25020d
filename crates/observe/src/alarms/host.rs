//! Alarms about the host: its processors, its memory, and the disk of the data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use config::HostAlarms;
use serde_json::json;

use node::{AlarmHandle, AlarmKind};
use platform::cgroup::CgroupChain;
use platform::host::{self, ProcessorTime};

/// Interval at which the free space of the disk is checked.
const DISK_CHECK_EVERY: Duration = Duration::from_secs(10);
/// The disk alarm is raised when the free space falls below the disk's size divided by this number, or below
/// [`DISK_RESERVE_MAX`] if that is less.
const DISK_SHARE: u64 = 10;
const DISK_RESERVE_MAX: u64 = 5 << 30;

/// Activates and deactivates the alarms about the host, until the future is dropped.
pub async fn watch(settings: HostAlarms, data_dir: PathBuf, alarms: AlarmHandle) {
    tokio::join!(watch_processors(settings, &alarms), watch_memory(settings, &alarms), watch_disk(data_dir, &alarms));
}

async fn watch_processors(settings: HostAlarms, alarms: &AlarmHandle) {
    let (high, low) = (f64::from(settings.cpu_high_watermark), f64::from(settings.cpu_low_watermark));
    let mut last = ProcessorTime::default();
    host::processor_percent(&mut last);
    loop {
        tokio::time::sleep(settings.cpu_check_interval).await;
        let usage = host::processor_percent(&mut last);
        if usage >= high {
            let details = json!({ "usage": usage, "high_watermark": high, "low_watermark": low });
            alarms.activate(AlarmKind::HighCpuUsage, details, format!("{usage}% cpu usage"));
        } else if usage <= low {
            alarms.deactivate(AlarmKind::HighCpuUsage);
        }
    }
}

async fn watch_memory(settings: HostAlarms, alarms: &AlarmHandle) {
    let high = f64::from(settings.sysmem_high_watermark);
    let groups = CgroupChain::of_this_process();
    loop {
        tokio::time::sleep(settings.mem_check_interval).await;
        let (total, used) = host::total_and_used_memory();
        // A container with a limit cannot use the rest of the host's memory.
        let of_group = groups.lowest_limit(total).and_then(|(group, limit)| Some((limit, group.used_bytes()?)));
        let (total, used) = of_group.unwrap_or((total, used));
        let usage = used as f64 * 100.0 / total.max(1) as f64;
        if usage > high {
            let message = format!("System memory usage is higher than {high:?}%");
            let details = json!({ "usage": usage, "high_watermark": high });
            alarms.activate(AlarmKind::HighSystemMemoryUsage, details, message);
        } else {
            alarms.deactivate(AlarmKind::HighSystemMemoryUsage);
        }
    }
}

async fn watch_disk(data_dir: PathBuf, alarms: &AlarmHandle) {
    loop {
        let dir = data_dir.clone();
        // A network disk that hangs must not block the control thread.
        let space = platform::task::spawn_blocking(move || host::disk_space(&dir)).await;
        if let Ok(Some((available, total))) = space {
            let reserve = (total / DISK_SHARE).min(DISK_RESERVE_MAX);
            if available < reserve {
                let details = json!({ "available": available, "total": total });
                alarms.activate(AlarmKind::LowDiskSpace, details, disk_message(&data_dir, available, total));
            } else if available > reserve + reserve / 4 {
                alarms.deactivate(AlarmKind::LowDiskSpace);
            }
        }
        tokio::time::sleep(DISK_CHECK_EVERY).await;
    }
}

fn disk_message(data_dir: &Path, available: u64, total: u64) -> String {
    format!(
        "{} of {} are available on the disk of {}. When it is full, publishers of retained and delayed messages, and of those for \
         sessions on disk, get no acknowledgement. Make room there",
        platform::format::size(available),
        platform::format::size(total),
        data_dir.display()
    )
}
