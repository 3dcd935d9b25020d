//! This node's data on disk: the members' record, retained and delayed messages, and access records; and its backup before a
//! wipe.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use auth::AccessStore;
use cluster::{MapId, Records};
use parking_lot::lock_api::ArcRwLockWriteGuard;
use parking_lot::{RawRwLock, RwLock};
use platform::Clock;
use platform::disk::Disk;

use super::state_file::{self, STATE_FILE};
use super::wire_ids::{ACCESS, REGISTRATIONS, RETAINED};
use crate::atomic_file::write_atomically;
use crate::delayed::Delayed;
use crate::registrations::RegistrationStore;
use crate::retained::RetainedStore;
use crate::shard::Shared;

/// The data of this node, as the control thread changes it.
pub struct NodeData {
    dir: PathBuf,
    pub(super) retained: Arc<RwLock<RetainedStore>>,
    /// The write lock on `retained`, taken when the cluster machine first uses the records in a turn.
    retained_lock: Option<ArcRwLockWriteGuard<RawRwLock, RetainedStore>>,
    delayed: Arc<Delayed>,
    pub(super) access: AccessStore,
    pub(super) registrations: RegistrationStore,
    pub(super) disk: Disk,
    /// The latest members' record, if the disk has refused it.
    unwritten_state: Option<Vec<u8>>,
}

impl NodeData {
    pub(super) fn new(
        shared: &Shared,
        access: AccessStore,
        registrations: RegistrationStore,
        dir: PathBuf,
    ) -> NodeData {
        NodeData {
            dir,
            retained: shared.retained.clone(),
            retained_lock: None,
            delayed: shared.delayed.clone(),
            access,
            registrations,
            disk: shared.disk.clone(),
            unwritten_state: None,
        }
    }

    /// The records of a replicated map; `None` if this version does not know it. The retained messages stay locked until
    /// [`NodeData::release_lock`].
    pub(super) fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        match map {
            ACCESS => Some(&mut self.access),
            REGISTRATIONS => Some(&mut self.registrations),
            RETAINED => {
                let lock = self.retained_lock.get_or_insert_with(|| RwLock::write_arc(&self.retained));
                Some(&mut **lock)
            }
            _ => None,
        }
    }

    /// Releases the lock that [`NodeData::records`] has taken. Any other use of the retained messages on this thread would
    /// deadlock before that.
    pub(super) fn release_lock(&mut self) {
        self.retained_lock = None;
    }

    /// Writes the members' record. If the disk refuses it, [`NodeData::retry_persist`] tries again.
    pub(super) fn persist(&mut self, state: &[u8]) {
        let written = state_file::write(&self.dir, state);
        let was_written = self.unwritten_state.is_none();
        self.unwritten_state = written.is_err().then(|| state.to_vec());
        match written {
            Err(error) if was_written => {
                tracing::error!(%error, "the list of members cannot be written to disk, trying again");
            }
            Ok(()) if !was_written => tracing::warn!("the list of members is on disk again"),
            _ => {}
        }
    }

    /// Writes the members' record again if the disk has refused it.
    pub(super) fn retry_persist(&mut self) {
        if let Some(state) = self.unwritten_state.clone() {
            self.persist(&state);
        }
    }

    /// The directory for copies of data that a wipe deletes.
    pub(super) fn backup_dir(&self) -> PathBuf {
        self.dir.join("backup")
    }

    /// Deletes all messages and access records. The caller has made a copy with [`NodeData::back_up`].
    pub(super) fn wipe(&mut self, why: &cluster::Wipe) {
        self.release_lock();
        self.retained.write().wipe();
        self.access.wipe();
        self.registrations.wipe();
        // Like replicated sessions, delayed messages with copies follow a node that joins, and stay in the cluster that it leaves.
        if self.delayed.has_copies && matches!(why, cluster::Wipe::Join(_)) {
            return;
        }
        if let count @ 1.. = self.delayed.count() {
            tracing::warn!(
                count,
                "delayed messages will not be published here, as the node changes its cluster"
            );
        }
        if let Err(error) = self.delayed.wipe() {
            tracing::error!(%error, "delayed messages cannot be deleted, and will be published");
        }
    }

    /// Copies the members' record, messages, replicated sessions and access records to a new directory below [`NodeData::backup_dir`].
    pub(super) fn back_up(&mut self) -> io::Result<()> {
        self.release_lock();
        make_complete_dir(&self.backup_dir().join(Clock::epoch().0.to_string()), |dir| {
            let state = self.dir.join(STATE_FILE);
            if state.exists() {
                std::fs::copy(&state, dir.join(STATE_FILE))?;
            }
            let mut records = Vec::new();
            self.retained.read().scan(None, &mut |_, _, value| {
                if let Some(value) = value {
                    records.extend_from_slice(&(value.len() as u32).to_be_bytes());
                    records.extend_from_slice(value);
                }
                true
            });
            write_atomically(&dir.join("retained.messages"), &records)?;
            crate::replica::back_up(&self.dir, dir)?;
            self.delayed.back_up(&dir.join("delayed.messages"))?;
            write_atomically(&dir.join("access.records"), &self.access.dump())
        })
    }
}

/// Makes a directory with the files that `fill` writes. Only the owner can read it: it holds messages of clients. If `fill`
/// fails, the directory is removed, because the next attempt needs its space.
fn make_complete_dir(dir: &Path, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    fill(dir).inspect_err(|_| {
        // The error of `fill` is the one to report.
        let _ = std::fs::remove_dir_all(dir);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_that_does_not_fit_on_the_disk_is_removed() {
        let root = tempfile::tempdir().expect("a directory");
        let (partial, complete) = (root.path().join("backup/1"), root.path().join("backup/2"));
        let failed = make_complete_dir(&partial, |dir| {
            write_atomically(&dir.join("first"), b"x")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(failed.map_err(|error| error.kind()), Err(io::ErrorKind::StorageFull));
        make_complete_dir(&complete, |dir| write_atomically(&dir.join("first"), b"x")).expect("fits");
        assert!(!partial.exists() && complete.join("first").exists());
    }
}
