//! Helpers for files that the commands and the start share.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

pub fn read_error(path: &Path) -> impl Fn(io::Error) -> String + Copy {
    move |error| format!("{} cannot be read: {error}", path.display())
}

pub fn write_error(path: &Path) -> impl Fn(io::Error) -> String + Copy {
    move |error| format!("{} cannot be written: {error}", path.display())
}

/// Returns the paths in a directory; none if it cannot be read.
pub fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Returns the device and the inode of a file, which are the same by every path.
pub fn identity(file: &Path) -> Option<(u64, u64)> {
    fs::metadata(file).map(|file| (file.dev(), file.ino())).ok()
}

/// Returns the id of the first visible process whose directory in `/proc` passes the test.
pub fn find_process(is_wanted: impl Fn(&Path) -> bool) -> Option<u32> {
    entries(Path::new("/proc")).find_map(|dir| dir.file_name()?.to_str()?.parse().ok().filter(|_| is_wanted(&dir)))
}

/// Creates a temporary directory for the trial of an import. Only this user can enter it.
pub fn trial_dir() -> io::Result<TempDir> {
    tempfile::Builder::new().prefix("emqx-import-").permissions(Permissions::from_mode(0o700)).tempdir()
}
