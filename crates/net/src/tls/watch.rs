//! Waits for new certificates, keys and revocation lists in their files.

use std::path::PathBuf;
use std::time::Duration;

use platform::file_versions::FileVersions;

const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Waits until the files differ from `known`, and updates it. The first versions must be taken before the files are read, so that
/// no change is missed.
pub async fn changed(known: &mut FileVersions, files: impl Fn() -> Vec<PathBuf>) {
    while next_look(files()).await == *known {}
    // A certificate and its key are written one after the other.
    *known = next_look(files()).await;
}

async fn next_look(files: Vec<PathBuf>) -> FileVersions {
    tokio::time::sleep(LOOK_EVERY).await;
    // A network file system may hang.
    tokio::task::spawn_blocking(move || FileVersions::of(&files)).await.unwrap_or_default()
}

/// Logs the outcome of reading changed files.
pub fn report(listener: &str, outcome: Result<(), String>) {
    match outcome {
        Ok(()) => tracing::info!(listener, "changed TLS files are in use"),
        Err(why) => {
            tracing::warn!(listener, why, "changed TLS files cannot be used, and the old ones stay in use")
        }
    }
}
