//! Waits for new certificates, keys and revocation lists in their files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use platform::file_versions::FileVersions;

const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Files, and their versions when they were read last.
#[derive(Clone)]
pub struct WatchedFiles {
    files: Arc<[PathBuf]>,
    read: FileVersions,
}

impl WatchedFiles {
    /// Call this before the files are read, so that no change is missed.
    pub fn new(files: Vec<PathBuf>) -> WatchedFiles {
        WatchedFiles { read: FileVersions::of(&files), files: files.into() }
    }

    /// Waits until the files have changed.
    pub async fn changed(&mut self) {
        while self.next_look().await == self.read {}
        // A certificate and its key are written one after the other.
        self.read = self.next_look().await;
    }

    async fn next_look(&self) -> FileVersions {
        tokio::time::sleep(LOOK_EVERY).await;
        let files = self.files.clone();
        // A network file system may hang.
        let versions = tokio::task::spawn_blocking(move || FileVersions::of(&files)).await;
        versions.unwrap_or_else(|_| self.read.clone())
    }
}
