//! Reaps orphaned processes. The first process of a container becomes the parent of processes that others leave behind there,
//! such as an interrupted health check. A process that nobody waits for keeps its id, and a container has a limited number of
//! them.

use rustix::process::{WaitOptions, wait};
use tokio::signal::unix::{SignalKind, signal};

/// Waits for every child process that ends. The node starts no child processes itself, so this steals no exit status.
pub(super) async fn reap_orphans() {
    let Ok(mut ended) = signal(SignalKind::child()) else { return };
    loop {
        while matches!(wait(WaitOptions::NOHANG), Ok(Some(_))) {}
        ended.recv().await;
    }
}
