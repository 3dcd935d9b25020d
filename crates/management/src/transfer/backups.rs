//! Scheduled backups: exports in `data/backup`, of which the oldest are deleted.

use std::time::Duration;

use config::Backups;
use node::AlarmHandle;
use platform::Clock;
use serde_json::json;

use super::{Transfer, failed};
use crate::Refusal;
use crate::refusal::run_blocking;

/// Time until a failed backup is repeated, unless the next one is due earlier.
const RETRY_AFTER: Duration = Duration::from_secs(300);

const ALARM: &str = "backup_failed";

/// Makes the scheduled backups until the future is dropped. The interval counts from the last backup, even across restarts.
pub async fn run_backup_schedule(schedule: Option<Backups>, transfer: Transfer, alarms: AlarmHandle) {
    let Some(Backups { interval, keep }) = schedule else { return alarms.deactivate(ALARM) };
    let mut pause = time_until_next_backup(interval, &transfer);
    loop {
        tokio::time::sleep(pause).await;
        let job = transfer.wait_for_turn("export").await;
        pause = match run_blocking(move || job.back_up(keep).map_err(failed)).await.flatten() {
            Ok(()) => {
                alarms.deactivate(ALARM);
                interval
            }
            Err(Refusal { message, .. }) => {
                let text = format!("The backup of the data has failed: {message}");
                alarms.activate(ALARM, json!({ "reason": message }), text);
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
