//! Writes files so that no other user reads a secret, and no reader sees half a file.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use crate::files::{read_error, write_error};

/// The certificate of the CA, its key, and the state. They are beside the installations.
pub(super) const CA_CERT: &str = "ca.pem";
pub(super) const CA_KEY: &str = "ca.key";
pub(super) const STATE: &str = "cluster.json";

/// A file that is not written yet. Its path is relative.
pub(super) struct NewFile {
    path: String,
    bytes: Vec<u8>,
    mode: u32,
}

impl NewFile {
    pub fn private(path: &str, bytes: impl Into<Vec<u8>>) -> NewFile {
        NewFile { path: path.into(), bytes: bytes.into(), mode: 0o600 }
    }

    pub fn public(path: &str, bytes: impl Into<Vec<u8>>) -> NewFile {
        NewFile { path: path.into(), bytes: bytes.into(), mode: 0o644 }
    }

    pub fn write(&self, dir: &Path) -> Result<(), String> {
        let path = dir.join(&self.path);
        self.write_by_rename(&path).map_err(write_error(&path))
    }

    /// Writes the file. A different one stays as `NAME.old1`, or with the next free number.
    pub fn replace_with_backup(&self, dir: &Path) -> Result<(), String> {
        let path = dir.join(&self.path);
        if path.exists() && !self.is_at(&path) {
            let mut names = (1..u32::MAX).map(|number| dir.join(format!("{}.old{number}", self.path)));
            let backup = names.find(|name| !exists(name)).expect("no directory has that many files");
            fs::copy(&path, &backup).map_err(write_error(&backup))?;
        }
        self.write(dir)
    }

    fn is_at(&self, path: &Path) -> bool {
        fs::read(path).is_ok_and(|bytes| bytes == self.bytes)
    }

    fn write_by_rename(&self, path: &Path) -> io::Result<()> {
        if self.is_at(path) {
            return Ok(());
        }
        let staging = path.with_file_name(".file.new");
        if exists(&staging) {
            fs::remove_file(&staging)?;
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(self.mode).open(&staging)?;
        // Root may renew the files of a node that runs as another user.
        if let Ok(old) = fs::metadata(path) {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(old.permissions())?;
        }
        file.write_all(&self.bytes)?;
        platform::atomic_file::rename(&staging, path)
    }
}

/// Returns whether the name is taken, also by a link that leads nowhere.
pub(super) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(read_error(path))
}

pub(super) fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Creates the directory if necessary, and keeps other runs out until the result is dropped.
pub(super) fn lock_dir(dir: &Path) -> Result<File, String> {
    let shown = dir.display();
    let opened = create_private_dir(dir).and_then(|()| File::open(dir));
    let lock = opened.map_err(|error| format!("The directory {shown} cannot be made: {error}"))?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => Err(format!("Another emqx init is writing to {shown}")),
        // Some network file systems cannot lock a directory.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(lock),
    }
}
