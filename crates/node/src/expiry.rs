//! Removes retained messages, bans and registrations of devices that have expired.

use std::time::Duration;

use crate::control::message::{ControlHandle, RecordCommand};

const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// Removes expired records periodically. It waits before the first sweep too, so that the other nodes' clocks are known.
pub async fn sweep_expired_records(control: ControlHandle) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        while control.ask(RecordCommand::ExpireRetained).await.unwrap_or(false) {}
        control.tell(RecordCommand::ExpireBans);
        let mut after = None;
        while let Ok(last @ Some(_)) = control.ask(|reply| RecordCommand::ExpireRegistrations { after, reply }).await {
            after = last;
        }
    }
}
