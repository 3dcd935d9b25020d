//! This node's data on disk: the membership state, retained and delayed messages, and replicated records. Also makes the
//! backup before the data is wiped.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::{MapId, Records};
use parking_lot::lock_api::ArcRwLockWriteGuard;
use parking_lot::{RawRwLock, RwLock};
use platform::Clock;
use platform::atomic_file::{sync_parent, write_atomically};
use platform::disk::Disk;

use super::state_file::{self, STATE_FILE};
use super::wire_ids::{ACCESS, REGISTRATIONS, RETAINED};
use crate::delayed::DelayedStore;
use crate::migration::MigratedData;
use crate::records::RecordStore;
use crate::registrations::RegistrationStore;
use crate::retained::RetainedStore;
use crate::set_aside::{SET_ASIDE_RECORDS, SET_ASIDE_RETAINED, put_part};
use crate::shard::SharedNodeState;

/// The file with [`NodeData::migrated`], for a node that ends during a join.
const MIGRATED_FILE: &str = "migrated.records";

/// The on-disk data of this node that the control thread changes.
pub struct NodeData {
    dir: PathBuf,
    pub(super) retained: Arc<RwLock<RetainedStore>>,
    /// Write lock on `retained`, taken when the cluster state machine first uses the records in a loop iteration.
    retained_lock: Option<ArcRwLockWriteGuard<RawRwLock, RetainedStore>>,
    delayed: Arc<DelayedStore>,
    pub(super) access: RecordStore,
    pub(super) registrations: RegistrationStore,
    pub(super) disk: Disk,
    /// The latest membership state, if writing it to disk has failed.
    unwritten_state: Option<Vec<u8>>,
    /// The data of a recent takeover, from the wipe of a join until the records of the cluster have arrived.
    migrated: Option<MigratedData>,
}

impl NodeData {
    pub(super) fn new(
        shared: &SharedNodeState,
        access: RecordStore,
        registrations: RegistrationStore,
        dir: PathBuf,
    ) -> NodeData {
        NodeData {
            migrated: std::fs::read(dir.join(MIGRATED_FILE)).ok().and_then(|bytes| MigratedData::decode(&bytes)),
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

    /// Returns the records of a replicated map; `None` if this version does not know the map. The retained messages stay
    /// locked until [`NodeData::release_retained_lock`].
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

    /// Releases the lock that [`NodeData::records`] has taken. Until then, any other access to the retained messages from
    /// this thread would deadlock.
    pub(super) fn release_retained_lock(&mut self) {
        self.retained_lock = None;
    }

    /// Writes the membership state to disk. If the write fails, [`NodeData::retry_persist_state`] tries again.
    pub(super) fn persist_cluster_state(&mut self, state: &[u8]) {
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

    /// Writes the membership state again if the last write has failed.
    pub(super) fn retry_persist_state(&mut self) {
        if let Some(state) = self.unwritten_state.clone() {
            self.persist_cluster_state(&state);
        }
    }

    /// Returns the directory for the backups that are made before the node's data is wiped.
    pub(super) fn backup_dir(&self) -> PathBuf {
        self.dir.join("backup")
    }

    /// Keeps the data of a recent takeover for the cluster that this node joins, which may not have it.
    pub(super) fn set_migrated_data_aside(&mut self) -> io::Result<()> {
        self.release_retained_lock();
        self.migrated = MigratedData::copy_if_recent(&self.access, &*self.retained.read(), Clock::epoch());
        self.migrated.as_ref().map_or(Ok(()), |data| write_atomically(&self.dir.join(MIGRATED_FILE), &data.encode()))
    }

    /// Merges the data of [`NodeData::set_migrated_data_aside`] into the maps. Anti-entropy takes it to the peers.
    pub(super) fn merge_migrated_data(&mut self) {
        let Some(data) = self.migrated.take() else { return };
        self.release_retained_lock();
        match data.check_fits(&self.access, Clock::epoch()) {
            Ok(()) => {
                data.merge_into(&mut self.access, &mut *self.retained.write(), Clock::epoch());
                tracing::info!("the data that this node has taken over is merged with that of its cluster");
            }
            Err(reason) => tracing::warn!(reason, "the data that this node has taken over is only in data/backup now"),
        }
        let file = self.dir.join(MIGRATED_FILE);
        // A file that stays is merged again at the next start, which changes nothing.
        self.disk.sync(Box::new(move || drop(std::fs::remove_file(file))));
    }

    /// Deletes all messages and replicated records. The caller has made a copy with [`NodeData::back_up`].
    pub(super) fn wipe(&mut self, why: &cluster::WipeReason) {
        self.release_retained_lock();
        self.retained.write().wipe();
        self.access.wipe();
        self.registrations.wipe();
        // Delayed messages with copies in the Raft log, and those of a takeover, are kept when the node joins a cluster. They are
        // deleted when it leaves.
        if (self.delayed.has_copies || self.migrated.is_some()) && matches!(why, cluster::WipeReason::Join(_)) {
            return;
        }
        if let count @ 1.. = self.delayed.count() {
            tracing::warn!(count, "delayed messages will not be published here, as the node changes its cluster");
        }
        if let Err(error) = self.delayed.wipe() {
            tracing::error!(%error, "delayed messages cannot be deleted, and will be published");
        }
    }

    /// Copies the membership state, messages, replicated sessions and records to a new directory in
    /// [`NodeData::backup_dir`].
    pub(super) fn back_up(&mut self) -> io::Result<()> {
        self.release_retained_lock();
        create_and_fill_dir(&self.backup_dir().join(Clock::epoch().0.to_string()), |dir| {
            let state = self.dir.join(STATE_FILE);
            if state.exists() {
                write_atomically(&dir.join(STATE_FILE), &std::fs::read(&state)?)?;
            }
            let mut records = Vec::new();
            self.retained.read().scan(None, &mut |_, _, value| {
                if let Some(value) = value {
                    put_part(&mut records, value);
                }
                true
            });
            write_atomically(&dir.join(SET_ASIDE_RETAINED), &records)?;
            crate::replica::back_up(&self.dir, dir)?;
            self.delayed.back_up(&dir.join("delayed.messages"))?;
            write_atomically(&dir.join(SET_ASIDE_RECORDS), &self.access.snapshot().encode())?;
            let command = format!("flockmq data import {}", dir.display());
            tracing::warn!(
                command,
                "this command brings back the users, ACL, bans, rules and retained messages of this node"
            );
            Ok(())
        })
    }
}

/// Creates a directory with the files that `fill` writes. Only the owner can read it, because it holds client messages. If
/// `fill` fails, the directory is removed to free the space for the next attempt.
fn create_and_fill_dir(dir: &Path, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    fill(dir).and_then(|()| dir.ancestors().take(2).try_for_each(sync_parent)).inspect_err(|_| {
        // Ignore errors of the cleanup, so that the error of `fill` is reported.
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
        let failed = create_and_fill_dir(&partial, |dir| {
            write_atomically(&dir.join("first"), b"x")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(failed.map_err(|error| error.kind()), Err(io::ErrorKind::StorageFull));
        create_and_fill_dir(&complete, |dir| write_atomically(&dir.join("first"), b"x")).expect("fits");
        assert!(!partial.exists() && complete.join("first").exists());
    }
}
