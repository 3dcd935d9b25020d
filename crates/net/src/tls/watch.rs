//! Waits for new certificates, keys and revocation lists in their files.

use std::path::PathBuf;
use std::time::Duration;

use platform::file_versions::FileVersions;

const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Waits until the files differ from `known`, and updates `known`. The caller must take the initial versions before it reads
/// the files, so that no change is missed.
pub async fn wait_for_change(known: &mut FileVersions, files: impl Fn() -> Vec<PathBuf>) {
    while versions_after_delay(files()).await == *known {}
    // Wait one more interval, because a certificate and its key are written one after the other.
    *known = versions_after_delay(files()).await;
}

async fn versions_after_delay(files: Vec<PathBuf>) -> FileVersions {
    tokio::time::sleep(LOOK_EVERY).await;
    // Use a blocking thread, because a network file system may hang.
    platform::task::spawn_blocking(move || FileVersions::from_paths(&files)).await.unwrap_or_default()
}

/// Logs the outcome of reading changed files.
pub fn log_reload_outcome(listener: &str, outcome: Result<(), String>) {
    match outcome {
        Ok(()) => tracing::info!(listener, "changed TLS files are in use"),
        Err(why) => {
            tracing::warn!(listener, why, "changed TLS files cannot be used, and the old ones stay in use")
        }
    }
}
