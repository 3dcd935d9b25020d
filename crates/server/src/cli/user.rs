//! The user of a node that root starts.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::ptr;

use super::lock;

/// Switches from root to the user that has run the node so far. That user could not change files of root in the data directory,
/// and the next start would fail. If root may not switch, it stays root.
#[allow(unsafe_code, reason = "no safe library changes the user of a process")]
pub(super) fn become_previous_user(data_dir: &Path) {
    let Ok(lock) = fs::metadata(data_dir.join(lock::NAME)) else { return };
    let (user, group) = (lock.uid(), lock.gid());
    if user == 0 || !rustix::process::geteuid().is_root() {
        return;
    }
    // SAFETY: this process still has only one thread, so no other call can overwrite the answer of `getpwuid` before it is read.
    unsafe {
        let known = libc::getpwuid(user);
        let (groups, group) = if known.is_null() {
            (libc::setgroups(0, ptr::null()), group)
        } else {
            (libc::initgroups((*known).pw_name, (*known).pw_gid), (*known).pw_gid)
        };
        if groups == 0 && libc::setgid(group) == 0 {
            libc::setuid(user);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rustix::process::{getegid, geteuid, getgroups};

    use super::*;

    /// The data directory of the child process in which the test runs again, as a change of the user is for good.
    const DIRECTORY: &str = "TEST_DATA_DIR";

    #[test]
    fn root_becomes_the_owner_of_the_lock_and_keeps_no_group() {
        if let Some(directory) = std::env::var_os(DIRECTORY) {
            let (directory, was_root) = (Path::new(&directory), geteuid().is_root());
            let owner = fs::metadata(directory.join(lock::NAME)).unwrap().uid();
            become_previous_user(directory);
            assert_eq!(geteuid().as_raw(), owner);
            let has_root_group = getgroups().unwrap().into_iter().chain([getegid()]).any(|it| it.is_root());
            return assert!(!was_root || !has_root_group);
        }
        // The user `nobody`, and one without a name.
        for user in [65_534, 54_321] {
            let directory = tempfile::tempdir().unwrap();
            let lock = fs::File::create(directory.path().join(lock::NAME)).unwrap();
            if geteuid().is_root() {
                std::os::unix::fs::fchown(&lock, Some(user), Some(user)).unwrap();
            }
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.args(["--exact", std::thread::current().name().unwrap()]).env(DIRECTORY, directory.path());
            let output = child.output().unwrap();
            assert!(
                output.status.success() && String::from_utf8_lossy(&output.stdout).contains("1 passed"),
                "{output:?}"
            );
        }
    }
}
