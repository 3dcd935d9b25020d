//! Backups on a schedule: exports in `data/backup`, of which the oldest are deleted.

use std::time::Duration;

use config::Backups;
use node::control::message::ControlHandle;
use platform::Clock;
use serde_json::json;

use super::{Failure, Transfer};

/// Time until a failed backup is repeated, unless the next one is due earlier.
const RETRY_AFTER: Duration = Duration::from_secs(300);

const ALARM: &str = "backup_failed";

/// Makes the backups for as long as it is polled. The time since the last one counts, whatever restarts were in between.
pub async fn make(schedule: Option<Backups>, transfer: Transfer, control: ControlHandle) {
    let Some(Backups { interval, keep }) = schedule else { return control.deactivate(ALARM) };
    let mut pause = remaining(interval, &transfer);
    loop {
        tokio::time::sleep(pause).await;
        pause = match transfer.spawn(move |transfer| transfer.back_up(keep)).await {
            Ok(()) => {
                control.deactivate(ALARM);
                interval
            }
            Err(Failure { message, .. }) => {
                let text = format!("The backup of the data has failed: {message}");
                control.activate(ALARM, json!({ "reason": message }), text);
                interval.min(RETRY_AFTER)
            }
        };
    }
}

/// Returns the time until the next backup is due.
fn remaining(interval: Duration, transfer: &Transfer) -> Duration {
    let Some(last) = transfer.exports.backups().pop() else { return Duration::ZERO };
    let since = Duration::from_secs((Clock::epoch().0 / 1_000).saturating_sub(last.written_at));
    interval.saturating_sub(since)
}
