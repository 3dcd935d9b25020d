//! The files and the thread of [`import_journals`]. A journal waits in `data/replica.import/TIME-INDEX-ADDRESS`, where the last
//! two numbers are its [`Fork`]; a session group adds `-GROUP`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use broker::replica::{DivergedState, SessionGroup};
use consensus::{Bytes, Effect, Fork};
use control::replica::{AskReplica, ImportDriver, ReplicaMessage, import_journals};
use store::segments::{Catalog, Segments};

use super::journal::{create_backup_dir, recover};
use crate::shard::message::ShardHandle;

const DIR: &str = "replica.import";

pub(super) fn set_aside_for_import(data_dir: &Path, journal: &Path, group: SessionGroup, fork: Fork) -> io::Result<()> {
    let (all, Fork { index, address }) = (data_dir.join(DIR), fork);
    let suffix = if group.is_subgroup() { format!("-{group}") } else { String::new() };
    let new = all.join(format!("new{suffix}"));
    if new.exists() {
        fs::remove_dir_all(&new)?;
    }
    store::segments::hard_link_journal(journal, &new)?;
    fs::rename(new, all.join(format!("{}-{index}-{address}{suffix}", platform::Clock::epoch().0)))?;
    all.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Imports all waiting journals, then waits until `wake` signals a new journal.
pub(super) fn run(data_dir: &Path, wake: &Receiver<()>, shard: &ShardHandle) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime without sockets needs nothing from the system");
    for () in std::iter::once(()).chain(wake) {
        runtime.block_on(import_journals(&Importer { data_dir, shard, began: Instant::now() }));
    }
}

/// The journals that are not imported yet, the oldest first.
pub(super) fn pending_journals(data_dir: &Path) -> BTreeMap<PathBuf, Fork> {
    let journal = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let mut numbers = name.to_str()?.split('-').skip(1).map(|number| number.parse().ok());
        Some((entry.path(), Fork { index: numbers.next()??, address: numbers.next()?? }))
    };
    fs::read_dir(data_dir.join(DIR)).into_iter().flatten().flatten().filter_map(journal).collect()
}

struct Importer<'a> {
    data_dir: &'a Path,
    shard: &'a ShardHandle,
    began: Instant,
}

impl control::Timer for Importer<'_> {
    fn now(&self) -> mqtt::Now {
        mqtt::Now(self.began.elapsed().as_millis() as u64)
    }

    fn epoch(&self) -> mqtt::Epoch {
        platform::Clock::epoch()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

impl AskReplica for Importer<'_> {
    fn tell_replica(&self, message: ReplicaMessage) {
        self.shard.tell(message);
    }
}

impl ImportDriver for Importer<'_> {
    type Journal = (PathBuf, Segments);

    async fn has_journals(&self) -> bool {
        !pending_journals(self.data_dir).is_empty()
    }

    async fn open_next(&self, open: &[Self::Journal]) -> io::Result<(Self::Journal, DivergedState, bool)> {
        let is_new = |(dir, _): &(PathBuf, Fork)| open.iter().all(|(other, _)| other != dir);
        let (dir, fork) = pending_journals(self.data_dir).into_iter().find(is_new).ok_or(io::ErrorKind::NotFound)?;
        let read = read_set_aside_journal(&dir, fork);
        platform::allocator::release_free_memory();
        read.map(|(segments, state, has_gaps)| ((dir, segments), state, has_gaps))
    }

    fn read_blobs(&self, (_, segments): &Self::Journal, ranges: Vec<Range<u64>>) -> io::Result<Vec<Bytes>> {
        segments.catalog.read(&ranges)
    }

    fn back_up_journal(&self, (dir, _): &Self::Journal) -> io::Result<()> {
        store::segments::hard_link_journal(dir, &create_backup_dir(self.data_dir)?.join("replica"))
    }

    async fn remove_journal(&self, (dir, mut segments): Self::Journal) -> io::Result<()> {
        segments.clear()?;
        fs::remove_dir_all(dir)
    }
}

/// Reads a journal that was set aside for import. The returned flag is true if records are missing.
fn read_set_aside_journal(dir: &Path, fork: Fork) -> io::Result<(Segments, DivergedState, bool)> {
    let (mut segments, mut recovery) = recover(Catalog::open(dir)?, 1, || Ok(()))?;
    let remainder = recovery.final_state().diverged_since(fork);
    for effect in recovery.take_effects() {
        if let Effect::Append(address, record) = effect {
            segments.append(address, &record);
        }
    }
    segments.sync()?;
    Ok((segments, remainder, recovery.is_damaged()))
}
