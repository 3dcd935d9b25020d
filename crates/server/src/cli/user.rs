//! Chooses the operating system user of a node that root starts.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io, ptr};

use super::{lock, output};

/// Switches from root to the user that has run the node so far. Otherwise that user could not change the files that root
/// creates in the data directory, and its next start would fail. If the switch fails, the process stays root and warns.
pub(super) fn become_previous_user(data_dir: &Path) {
    if rustix::process::geteuid().is_root()
        && let Err(why) = switch_to_lock_owner(data_dir)
    {
        output::warn(&format!(
            "WARNING: this process stays root, as {why}. Other users cannot change the files that it creates."
        ));
    }
}

/// Switches to the user who owns the lock file. The error is the reason for staying root although the data may belong to
/// another user.
fn switch_to_lock_owner(data_dir: &Path) -> Result<(), String> {
    let path = data_dir.join(lock::NAME);
    let shown = path.display();
    // A symbolic link is not followed, because it could lead to a file of any user.
    let why = match fs::symlink_metadata(&path) {
        Ok(lock) if !lock.is_file() => return Err(format!("{shown} is a link, or else no plain file")),
        Ok(lock) if lock.uid() != 0 => {
            let user = lock.uid();
            return set_user(user, lock.gid()).map_err(|error| format!("it cannot become the user {user}: {error}"));
        }
        Ok(_) => "belongs to root",
        Err(error) if error.kind() == io::ErrorKind::NotFound => "does not exist yet",
        Err(error) => return Err(format!("{shown} cannot be examined: {error}")),
    };
    match fs::metadata(data_dir).map(|dir| dir.uid()) {
        Ok(owner @ 1..) => Err(format!("{shown} {why}, although its directory belongs to the user {owner}")),
        _ => Ok(()),
    }
}

/// Sets the user and the groups of this process. `group` is used only if the user has no entry in the password database.
#[allow(unsafe_code, reason = "no safe library changes the user of a process")]
fn set_user(user: u32, group: u32) -> io::Result<()> {
    // SAFETY: this process still has only one thread, so no other call can overwrite the answer of `getpwuid` before it is read.
    let is_set = unsafe {
        let known = libc::getpwuid(user);
        let (groups, group) = if known.is_null() {
            (libc::setgroups(0, ptr::null()), group)
        } else {
            (libc::initgroups((*known).pw_name, (*known).pw_gid), (*known).pw_gid)
        };
        groups == 0 && libc::setgid(group) == 0 && libc::setuid(user) == 0
    };
    if is_set { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rustix::process::{getegid, geteuid, getgroups};

    use super::*;

    /// The data directory of the child process in which the test runs again, as a change of the user is for good.
    const DIRECTORY: &str = "TEST_DATA_DIR";

    #[test]
    fn the_owner_of_a_link_or_of_its_target_is_not_taken() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, before) = (directory.path(), geteuid());
        let other = fs::File::create(directory.join("other")).unwrap();
        if before.is_root() {
            assert_eq!(switch_to_lock_owner(directory), Ok(()), "root has its own node");
            std::os::unix::fs::fchown(&other, Some(54_321), None).unwrap();
            std::os::unix::fs::chown(directory, Some(54_321), None).unwrap();
        }
        assert!(
            switch_to_lock_owner(directory).unwrap_err().contains("does not exist yet, although its directory belongs")
        );
        std::os::unix::fs::symlink("other", directory.join(lock::NAME)).unwrap();
        assert!(switch_to_lock_owner(directory).unwrap_err().contains("is a link"));
        assert_eq!(geteuid(), before);
    }

    /// Runs the current test again with this data directory, in a child process that the command `launcher` starts.
    fn run_in_child(launcher: &[&str], directory: &Path) -> std::process::Output {
        let mut child = Command::new("env");
        child.args(launcher).arg(std::env::current_exe().unwrap());
        child.args(["--nocapture", "--exact", std::thread::current().name().unwrap()]).env(DIRECTORY, directory);
        let output = child.output().unwrap();
        assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
        output
    }

    #[test]
    fn root_warns_if_it_may_not_change_its_user() {
        if let Some(directory) = std::env::var_os(DIRECTORY) {
            become_previous_user(Path::new(&directory));
            return assert!(geteuid().is_root());
        }
        if !geteuid().is_root() {
            return assert!(set_user(0, 0).is_err());
        }
        let directory = tempfile::tempdir().unwrap();
        let lock = fs::File::create(directory.path().join(lock::NAME)).unwrap();
        std::os::unix::fs::fchown(&lock, Some(54_321), None).unwrap();
        // Like a container without this capability.
        let launcher = ["setpriv", "--inh-caps=-setuid", "--bounding-set=-setuid"];
        let warning = String::from_utf8(run_in_child(&launcher, directory.path()).stderr).unwrap();
        assert!(warning.contains("stays root, as it cannot become the user 54321: Operation not"), "{warning}");
    }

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
            run_in_child(&[], directory.path());
        }
    }
}
