//! Writes files so that no other user reads a secret, and no reader sees half a file.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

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
            let backup = backup_path(dir, &self.path);
            fs::copy(&path, &backup).map_err(write_error(&backup))?;
        }
        self.write(dir)
    }

    /// The same, but a new file is not synced before [`sync_disk_of`]. The syncs would take ten times as long as a certificate.
    pub fn add_or_replace(&self, dir: &Path) -> Result<(), String> {
        let path = dir.join(&self.path);
        if exists(&path) {
            return self.replace_with_backup(dir);
        }
        self.create(&path).and_then(|mut file| file.write_all(&self.bytes)).map_err(write_error(&path))
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(self.mode).open(path)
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
        let mut file = self.create(&staging)?;
        // Root may renew the files of a node that runs as another user.
        if let Ok(old) = fs::metadata(path) {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(old.permissions())?;
        }
        file.write_all(&self.bytes)?;
        platform::atomic_file::rename(&staging, path)
    }
}

pub(super) fn sync_disk_of(dir: &Path) -> Result<(), String> {
    File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(write_error(dir))
}

/// Returns `NAME.old1`, or the path with the next free number.
pub(super) fn backup_path(dir: &Path, name: &str) -> PathBuf {
    let mut paths = (1..u32::MAX).map(|number| dir.join(format!("{name}.old{number}")));
    paths.find(|path| !exists(path)).expect("no directory has that many files")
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
