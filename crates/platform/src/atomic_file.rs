//! Files that must survive a power cut. Each gets its name only after its content is on disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a file that only the node's user can read. It has either its old or its new content after a power cut.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_with_mode(path, bytes, 0o600)
}

/// Like [`write_atomically`], with these permissions less the umask.
pub fn write_with_mode(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    // An interrupted write may have left the file, with other permissions.
    let _ = fs::remove_file(&new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    // Half a file must not keep the last space of a full disk.
    file.write_all(bytes).and_then(|()| rename(new.as_ref(), path)).inspect_err(|_| drop(fs::remove_file(&new)))
}

/// Syncs a file, or a directory of synced files, and then gives it another name for good.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    File::open(from)?.sync_all()?;
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Syncs the directory of a file, so that the file's name is on disk.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new(".")))?.sync_all()
}

/// A large file that is synced while it is written. One sync at its end would hold up the journals on the same disk for a second.
pub struct SteadyFile {
    pub file: File,
    unsynced: usize,
}

impl SteadyFile {
    const STEP_BYTES: usize = 4 << 20;

    pub fn new(file: File) -> SteadyFile {
        SteadyFile { file, unsynced: 0 }
    }
}

impl Write for SteadyFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= Self::STEP_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_steady_file_has_all_bytes_and_at_most_one_step_without_a_sync() {
        let (path, bytes) = (tempfile::NamedTempFile::new().unwrap(), vec![7; 9 << 20]);
        let mut file = SteadyFile::new(path.reopen().unwrap());
        bytes.chunks(1 << 20).for_each(|part| file.write_all(part).unwrap());
        assert_eq!(file.unsynced, 1 << 20);
        assert!(fs::read(path).unwrap() == bytes);
    }

    #[test]
    fn a_write_replaces_a_leftover_and_a_failed_one_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let (key, taken) = (dir.path().join("key.pem"), dir.path().join("taken"));
        fs::write(dir.path().join("key.pem.new"), "half of a longer text").unwrap();
        write_atomically(&key, b"secret").unwrap();
        assert_eq!(fs::read(&key).unwrap(), b"secret");
        assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        fs::create_dir(&taken).unwrap();
        assert!(write_atomically(&taken, b"x").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
