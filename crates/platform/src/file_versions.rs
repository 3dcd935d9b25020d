//! Detects changes of files by polling. Symbolic links are followed, so a link that points elsewhere is a change too: that is how
//! Kubernetes and certbot replace files.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The versions of some files at one time. A missing file has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileVersions(Vec<Option<Version>>);

/// Device, inode, size, and ctime in seconds and nanoseconds. Unlike mtime, ctime cannot be set by programs that copy or
/// unpack files.
type Version = (u64, u64, u64, i64, i64);

impl FileVersions {
    pub fn from_paths(files: &[PathBuf]) -> FileVersions {
        let version = |path| {
            let file = std::fs::metadata(path).ok()?;
            Some((file.dev(), file.ino(), file.size(), file.ctime(), file.ctime_nsec()))
        };
        FileVersions(files.iter().map(version).collect())
    }
}
