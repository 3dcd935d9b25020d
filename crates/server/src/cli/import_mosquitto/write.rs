//! Writes an import so that a failure or a crash leaves either the old node, or one that refuses to start until the import is repeated.
//!
//! The new files are first written beside the old ones. Then come the marker, the renames, the data, and the removal of the marker.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};

use config::Settings;
use mosquitto::Conversion;
use platform::atomic_file::{sync_parent, write_atomically};

use super::super::installation::Installation;
use super::super::lock::{self, DataLock, LockError};
use super::super::user;
use super::etc::EtcFiles;
use super::markers::{self, FINISHED, UNFINISHED};
use crate::files::write_error;
use crate::run;

/// Entries of the data directory that a failed first start or an interrupted import leaves too.
const PARTIAL_DATA: [&str; 6] =
    ["replayq", "replica", "retained", "store", "store-unused", integration::bridge::START_MARKER];
/// Entries that show that the directory has been in use.
const USED_DATA: [&str; 3] = ["cluster.state", config::cluster_values::FILE, "mnesia"];

/// Refuses a node that runs or has data.
pub(super) fn check_node(install: &Installation) -> Result<(), String> {
    if lock::holder_pid(&install.data_dir).is_some() {
        return Err(format!("This node runs. Stop it: emqx stop. {}", data_advice(&install.data_dir)));
    }
    check_no_data(&install.data_dir)
}

fn check_no_data(dir: &Path) -> Result<(), String> {
    let has = |name: &&str| dir.join(name).exists();
    let is_disposable = markers::is_unfinished(dir) || has(&"store-unused");
    if USED_DATA.iter().any(has) || (!is_disposable && PARTIAL_DATA.iter().any(has)) {
        return Err(format!("This node has data already. {}", data_advice(dir)));
    }
    Ok(())
}

fn data_advice(dir: &Path) -> String {
    format!("The import needs an empty node: move everything except `lock` out of {}", dir.display())
}

/// An import whose files are written under temporary names. Dropping it deletes those that were not renamed.
pub(super) struct StagedImport {
    /// The temporary path and the final path of each file.
    renames: Vec<(PathBuf, PathBuf)>,
    new_dirs: Vec<PathBuf>,
    data_dir: PathBuf,
    _lock: DataLock,
}

/// The user and the group of the node, if root imports for another user.
type Owner = Option<(u32, u32)>;

/// Locks the data directory, and writes the new files and the marker. After an error the node is as it was.
pub(super) fn stage(install: &Installation, files: &EtcFiles, command: &str) -> Result<StagedImport, String> {
    let (root, data_dir) = (&install.root, &install.data_dir);
    let (lock, mut owner) = lock_data_dir(data_dir)?;
    check_no_data(data_dir)?;
    // Root must not write into a directory of the node's user, who could have put links there.
    if owner.is_some_and(|(user, _)| fs::metadata(root.join("etc")).is_ok_and(|etc| etc.uid() == user)) {
        user::become_previous_user(data_dir);
        owner = owner.filter(|_| rustix::process::geteuid().is_root());
    }
    let mut staged =
        StagedImport { renames: Vec::new(), new_dirs: Vec::new(), data_dir: data_dir.clone(), _lock: lock };
    for (path, bytes, is_secret) in files.contents() {
        let (new, file) = (root.join(format!("{path}.importing")), root.join(path));
        if is_secret || !fs::read(&file).is_ok_and(|old| old == bytes) {
            staged.renames.push((new.clone(), file.clone()));
            let access = if is_secret { Access::secret(owner) } else { Access::like(&file, owner) };
            create_parents(&file, owner, &mut staged.new_dirs)
                .and_then(|()| access.write(&new, bytes))
                .map_err(write_error(&file))?;
        }
    }
    let marker = data_dir.join(UNFINISHED);
    if !marker.exists() {
        let written = Access { mode: 0o644, owner }.write(&marker, command.as_bytes());
        if let Err(error) = written.and_then(|()| sync_parent(&marker)) {
            // The node has not changed yet, so a marker that stays would only make the operator repeat the import.
            let _ = fs::remove_file(&marker);
            return Err(write_error(&marker)(error));
        }
    }
    Ok(staged)
}

fn lock_data_dir(dir: &Path) -> Result<(DataLock, Owner), String> {
    fs::create_dir_all(dir).map_err(write_error(dir))?;
    let file = dir.join(lock::NAME);
    let is_new = !file.exists();
    let lock = lock::acquire_data_lock(dir).map_err(|error| match error {
        LockError::Held(_) => format!("Another process uses {}", dir.display()),
        LockError::Io(error) => write_error(&file)(error),
    })?;
    // The owner of the lock is the node's user. If the operator has emptied the directory, its owner is.
    let model = fs::metadata(if is_new { dir } else { &file }).map_err(write_error(dir))?;
    let owner = (rustix::process::geteuid().is_root() && model.uid() != 0).then(|| (model.uid(), model.gid()));
    if let Some((user, group)) = owner.filter(|_| is_new) {
        lock.set_owner(user, group).map_err(write_error(&file))?;
    }
    Ok((lock, owner))
}

impl StagedImport {
    /// Gives the files their names, becomes the node's user, and returns the settings as that user reads them.
    pub fn commit(&self, install: &Installation) -> Result<Settings, String> {
        for (new, file) in &self.renames {
            fs::rename(new, file).and_then(|()| sync_parent(file)).map_err(write_error(file))?;
        }
        user::become_previous_user(&self.data_dir);
        let settings = install.load_settings()?;
        let closed = run::check_start_files(&settings)?.closed;
        if closed.is_empty() { Ok(settings) } else { Err(closed.join("\n")) }
    }

    /// Stores the records, messages and sessions, and ends the import.
    pub fn store_data(&self, settings: &Settings, conversion: &Conversion) -> Result<(), String> {
        for path in PARTIAL_DATA.map(|name| self.data_dir.join(name)).iter().filter(|path| path.exists()) {
            let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(write_error(path))?;
        }
        run::import_with_sessions(settings, &conversion.data, &conversion.sessions)?;
        for (bridge, messages) in &conversion.unsent {
            integration::bridge::import_queue(settings, bridge, messages, platform::Clock::epoch())?;
        }
        if conversion.plugins.get("emqx_bridge_mqtt") == Some(&true) {
            // The bridges of a new node wait until it has joined a cluster. This node is the first of its cluster.
            let marker = self.data_dir.join(integration::bridge::START_MARKER);
            write_atomically(&marker, b"").map_err(write_error(&marker))?;
        }
        let finished = self.data_dir.join(FINISHED);
        let renamed = fs::rename(self.data_dir.join(UNFINISHED), &finished);
        renamed.and_then(|()| sync_parent(&finished)).map_err(write_error(&finished))
    }
}

impl Drop for StagedImport {
    fn drop(&mut self) {
        for (new, _) in &self.renames {
            // A file that stays has no effect, and the next import replaces it.
            let _ = fs::remove_file(new);
        }
        for dir in self.new_dirs.iter().rev() {
            // This removes only empty directories. An empty `etc` would switch the built-in configuration off.
            let _ = fs::remove_dir(dir);
        }
    }
}

/// The permissions of a new file.
#[derive(Clone, Copy)]
struct Access {
    mode: u32,
    owner: Owner,
}

impl Access {
    fn secret(owner: Owner) -> Access {
        Access { mode: 0o600, owner }
    }

    /// Returns the permissions of the file that is replaced. A new file is readable by the node's group.
    fn like(file: &Path, node: Owner) -> Access {
        let is_root = rustix::process::geteuid().is_root();
        match fs::metadata(file) {
            Ok(old) => Access { mode: old.mode() & 0o777, owner: is_root.then(|| (old.uid(), old.gid())) },
            Err(_) => Access { mode: 0o640, owner: node.map(|(_, group)| (0, group)) },
        }
    }

    fn write(self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        if let Some((user, group)) = self.owner {
            fchown(&file, Some(user), Some(group))?;
        }
        file.set_permissions(Permissions::from_mode(self.mode))?;
        file.write_all(bytes)?;
        file.sync_all()
    }
}

/// Creates the missing directories of a file. The node's group can enter them, whatever the umask is.
fn create_parents(file: &Path, node: Owner, created: &mut Vec<PathBuf>) -> io::Result<()> {
    let Some(dir) = file.parent().filter(|dir| !dir.exists()) else { return Ok(()) };
    create_parents(dir, node, created)?;
    fs::create_dir(dir)?;
    created.push(dir.to_owned());
    if let Some((_, group)) = node {
        chown(dir, None, Some(group))?;
    }
    fs::set_permissions(dir, Permissions::from_mode(0o750))?;
    sync_parent(dir)
}
