//! Removes retained messages, bans and LwM2M registrations that have expired.

use std::time::Duration;

use crate::control::message::{ControlHandle, RecordCommand};

const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// Sweeps for as long as it is polled. The first sweep waits too, so that the clocks of the other nodes are known.
pub async fn sweep(control: ControlHandle) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        while control.ask(RecordCommand::ExpireRetained).await.unwrap_or(false) {}
        control.tell(RecordCommand::ExpireBans);
        let mut after = None;
        while let Ok(last @ Some(_)) =
            control.ask(|reply| RecordCommand::ExpireRegistrations { after, reply }).await
        {
            after = last;
        }
    }
}
