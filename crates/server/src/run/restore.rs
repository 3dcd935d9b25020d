//! The first start after `backup restore`: it takes over the unpacked backup. After a crash the next start does that again.

use std::fs;
use std::io;
use std::path::Path;

use cluster::maps::Origin;
use cluster::{MapId, Records};
use config::{Discovery, Settings};
use management::backup::maps::Record;
use management::backup::restore::{RESTORED_FILE, STAGED, read_staged_maps};
use node::{ACCESS, BACKUP, RESTORED};
use platform::atomic_file::sync_parent;
use platform::disk::Disk;

use super::{import, own_data};

/// A restored node must not find the cluster that it is a copy of.
pub(super) fn pause_discovery(settings: &mut Settings) {
    if [STAGED, RESTORED_FILE].iter().any(|name| settings.node.data_dir.join(name).exists()) {
        settings.cluster.discovery = Discovery::Manual;
    }
}

/// See [`cluster::Setup::lineage`].
pub(super) fn lineage(data_dir: &Path) -> Option<u64> {
    fs::read_to_string(data_dir.join(RESTORED_FILE)).ok()?.parse().ok()
}

pub(super) fn has_started_before(data_dir: &Path) -> bool {
    data_dir.join(node::control::STATE_FILE).exists()
}

/// Does nothing unless a backup waits. Adds the stamps of its records to `stamps`.
pub(super) fn take_over(
    data_dir: &Path,
    mut maps: [(MapId, &mut dyn Records); 3],
    disk: &Disk,
    stamps: &mut Vec<cluster::Stamp>,
) -> Result<(), String> {
    let staged = data_dir.join(STAGED);
    if !staged.exists() {
        return Ok(());
    }
    if has_started_before(data_dir) {
        return Err(format!("{} has an unpacked backup, but this node has data. Remove one of them", staged.display()));
    }
    let mut store = |records: Vec<Record<'_>>| {
        stamps.extend(records.iter().map(|record| record.stamp).max());
        for Record { map, stamp, key, value } in records {
            let (_, records) = maps.iter_mut().find(|(id, _)| *id == map).ok_or(io::ErrorKind::InvalidData)?;
            if records.stamp(key).is_none_or(|known| known < stamp) {
                records.apply(key, stamp, value, Origin::Local);
            }
        }
        // The wait keeps the queue of the disk short.
        import::sync(disk).map_err(io::Error::other)
    };
    let (key, stamp) = (BACKUP.key(RESTORED), cluster::Stamp { time: platform::Clock::epoch().0 << 16, node: 0 });
    let moved = || {
        store(vec![Record { map: ACCESS, stamp, key: &key, value: Some(b"1") }])?;
        read_staged_maps(&staged, store)?;
        own_data::mark_as_used(data_dir).map_err(io::Error::other)?;
        for name in [RESTORED_FILE, "replica.stamp", "replica"].into_iter().filter(|name| staged.join(name).exists()) {
            fs::rename(staged.join(name), data_dir.join(name))?;
        }
        let done = staged.with_extension("new");
        fs::rename(&staged, &done).and_then(|()| sync_parent(&done))?;
        fs::remove_dir_all(done)
    };
    moved().map_err(|why: io::Error| format!("The backup in {} cannot be taken over: {why}", staged.display()))?;
    tracing::warn!("this node starts from a backup, as a new cluster");
    Ok(())
}
