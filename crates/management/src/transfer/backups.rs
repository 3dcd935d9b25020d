//! Scheduled backups: exports in `data/backup`, of which the oldest are deleted.

use std::time::Duration;

use config::Backups;
use node::{AlarmKind, Node};
use platform::Clock;
use serde_json::json;

use super::{Transfer, failed};
use crate::Refusal;
use crate::refusal::run_blocking;

/// Time until a failed backup is repeated, unless the next one is due earlier.
const RETRY_AFTER: Duration = Duration::from_secs(300);

/// The first backup of a schedule that nobody has set waits so long, as a new cluster is still being put together.
const FIRST_AFTER: Duration = Duration::from_secs(3_600);

/// Makes the scheduled backups until the future is dropped. The interval counts from the last backup, even across restarts.
///
/// If the schedule `is_shipped`, only the running node with the first name writes, and only within a tenth of its free disk.
pub async fn run_backup_schedule((schedule, is_shipped): (Backups, bool), transfer: Transfer, node: &Node) {
    let (interval, keep, alarms) = (schedule.interval, schedule.exports_kept(), node.alarms());
    if interval.is_zero() {
        return alarms.deactivate(AlarmKind::BackupFailed);
    }
    let mut pause =
        time_until_next_backup(interval, &transfer).max(if is_shipped { FIRST_AFTER } else { Duration::ZERO });
    loop {
        tokio::time::sleep(pause).await;
        if is_shipped && node.cluster_status().await.running_nodes.iter().any(|other| **other < *node.name()) {
            alarms.deactivate(AlarmKind::BackupFailed);
            pause = FIRST_AFTER;
            continue;
        }
        let free =
            platform::host::disk_space(&node.settings().node.data_dir).filter(|_| is_shipped).map(|(free, _)| free);
        let job = transfer.wait_for_turn("export").await;
        pause = match run_blocking(move || job.back_up(keep, free).map_err(failed)).await.flatten() {
            Ok(()) => {
                alarms.deactivate(AlarmKind::BackupFailed);
                interval
            }
            Err(Refusal { message, .. }) => {
                let text = format!("The backup of the data has failed: {message}");
                alarms.activate(AlarmKind::BackupFailed, json!({ "reason": message }), text);
                interval.min(RETRY_AFTER)
            }
        };
    }
}

/// Returns the time until the next backup is due.
fn time_until_next_backup(interval: Duration, transfer: &Transfer) -> Duration {
    let Some(last) = transfer.exports.backups().pop() else { return Duration::ZERO };
    let since = Duration::from_secs(Clock::epoch_secs().saturating_sub(last.written_at));
    interval.saturating_sub(since)
}
