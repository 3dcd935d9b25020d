//! The lock on a data directory, which only one process may use. The process locks the file `lock` until it ends, and writes its
//! id into it.
//!
//! The kernel releases the lock whenever the process ends, so there are no stale locks.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::files::{entries, identity};

/// The name of the file in the data directory.
pub(super) const NAME: &str = "lock";

/// Time limit for taking the lock. A retry is needed because [`holder_pid`] holds the lock for a moment.
const TAKE_LIMIT: Duration = Duration::from_millis(300);

/// The lock of this process, held until the process ends.
#[derive(Debug)]
pub struct DataLock {
    file: File,
}

impl DataLock {
    /// Gives the file to another user, who is the node's user from then on.
    pub(super) fn set_owner(&self, user: u32, group: u32) -> io::Result<()> {
        std::os::unix::fs::fchown(&self.file, Some(user), Some(group))
    }
}

/// The reason why the lock was not taken.
#[derive(Debug)]
pub enum LockError {
    /// Another process holds the lock. The field is its process id, if that could be read.
    Held(Option<u32>),
    /// The file cannot be created or locked.
    Io(io::Error),
}

/// Takes the lock and writes the id of this process.
///
/// # Errors
/// The lock is held or the file cannot be used. The process id has not been written then.
pub fn acquire_data_lock(data_dir: &Path) -> Result<DataLock, LockError> {
    let path = data_dir.join(NAME);
    // Symbolic links are not followed: with a link, the node's user could make root overwrite any file.
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).read(true).write(true).custom_flags(libc::O_NOFOLLOW);
    let mut file = options.open(&path).map_err(|error| {
        let link = || io::Error::other(format!("{} is a symbolic link: remove it", path.display()));
        LockError::Io(if path.is_symlink() { link() } else { error })
    })?;
    let give_up = Instant::now() + TAKE_LIMIT;
    loop {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) if Instant::now() < give_up => std::thread::sleep(Duration::from_millis(10)),
            Err(TryLockError::WouldBlock) => return Err(LockError::Held(read_pid(&path))),
            Err(TryLockError::Error(error)) => return Err(LockError::Io(error)),
        }
    }
    // The file is overwritten, not emptied first, so that it keeps its disk block: a full disk would not give it a new
    // block.
    let pid = format!("{}\n", std::process::id());
    file.write_all(pid.as_bytes()).and_then(|()| file.set_len(pid.len() as u64)).map_err(LockError::Io)?;
    Ok(DataLock { file })
}

/// Returns the id of the process that uses the directory: `None` if there is none, `Some(None)` if its id cannot be read.
pub fn holder_pid(data_dir: &Path) -> Option<Option<u32>> {
    let path = data_dir.join(NAME);
    let file = File::open(&path).ok()?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Some(read_pid(&path)),
        _ => None,
    }
}

/// Returns the working directory of the process that holds the lock; `None` if it is not visible.
pub fn working_dir(data_dir: &Path, pid: u32) -> Option<PathBuf> {
    let dir = fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
    (!is_foreign_pid(data_dir, pid)).then_some(dir)
}

/// True if the process with this id does not hold the lock. That happens if the lock's owner runs in another container,
/// where process ids are different.
pub fn is_foreign_pid(data_dir: &Path, pid: u32) -> bool {
    let lock = identity(&data_dir.join(NAME));
    let open: Vec<_> = entries(Path::new(&format!("/proc/{pid}/fd"))).filter_map(|file| identity(&file)).collect();
    // If this user may not see the open files of the process, the id is assumed to be right.
    !open.is_empty() && lock.is_some_and(|lock| !open.contains(&lock))
}

fn read_pid(path: &Path) -> Option<u32> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_process_can_lock_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(holder_pid(dir.path()), None);
        let lock = acquire_data_lock(dir.path()).unwrap();
        assert_eq!(holder_pid(dir.path()), Some(Some(std::process::id())));
        assert!(matches!(acquire_data_lock(dir.path()), Err(LockError::Held(Some(_)))));
        assert!(!is_foreign_pid(dir.path(), std::process::id()));
        assert!(is_foreign_pid(dir.path(), std::os::unix::process::parent_id()));
        drop(lock);
        assert_eq!(holder_pid(dir.path()), None);
        acquire_data_lock(dir.path()).unwrap();
    }

    #[test]
    fn a_link_in_place_of_the_lock_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("other"), "kept").unwrap();
        std::os::unix::fs::symlink("other", dir.path().join(NAME)).unwrap();
        assert!(
            matches!(acquire_data_lock(dir.path()), Err(LockError::Io(why)) if why.to_string().contains("symbolic link"))
        );
        assert_eq!(fs::read_to_string(dir.path().join("other")).unwrap(), "kept");
    }
}
