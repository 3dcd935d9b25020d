//! The journals of the node's replicas in `data/replica` (decisions/replication.md#queued-messages-stay-in-the-journal,
//! decisions/replication.md#the-division-and-its-journals). Each journal has a thread that appends to it. One more thread writes all checkpoints and
//! compacts, and one reads, so that no thread waits for the others.

mod checkpoints;
mod conversion;
mod disk;
mod division;
mod layout;
mod reader;
mod stamp;
mod subgroups;
#[cfg(test)]
mod tests;
mod writer;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, Sender};
use std::{io, thread};

use broker::replica::{LayoutChange, Recoveries, SessionGroup, SessionGroups, Sessions};
use consensus::{Effect, Fork, Recovery};
use control::replica::JournalState;
use platform::disk::Callback;
use store::segments::{self, Catalog, Segments};

use super::imports;
use crate::shard::message::ShardHandle;
use crate::shard::view::JournalFiles;
use checkpoints::CheckpointJob;
use disk::{Disk, JOURNALS};
pub use disk::{DiskState, restore_ballast};
pub use layout::back_up;
pub(super) use layout::{create_backup_dir, journal_dir};
use reader::ReadJob;
pub(super) use stamp::mark_as_copy;
pub use subgroups::OpenedSubgroups;
use writer::{JournalJob, JournalWriter, WriterChannels};

const _: () = assert!(segments::HEADER_BYTES as u64 == consensus::RECORD_HEADER_BYTES);

impl OpenedSubgroups {
    fn open(data_dir: &Path, shards: usize) -> io::Result<OpenedSubgroups> {
        let journals = division::for_each_subgroup(|subgroup| open_journal(data_dir, subgroup, shards))?;
        Ok(OpenedSubgroups { journals, needed: Vec::new() })
    }
}

/// The journal of one group.
struct GroupJournal {
    catalog: Arc<Catalog>,
    /// The writer, until the first job starts its thread.
    unstarted: Option<JournalWriter>,
    writer: Option<Sender<Vec<JournalJob>>>,
}

/// The threads that serve all journals.
struct SharedThreads {
    of_writers: WriterChannels,
    reader: Sender<ReadJob>,
}

pub struct Journal {
    disk: Arc<Disk>,
    /// By the index of the group. The undivided group always has a journal, which is empty on a divided node.
    journals: [Option<GroupJournal>; JOURNALS],
    threads: Option<SharedThreads>,
    shards: usize,
    /// True from the start of a division job until a wipe. The undivided group must not write then.
    has_undivided_ended: bool,
    wipes: u64,
    /// True if the journals of the subgroups have been told that the node leaves.
    is_leaving: bool,
}

impl Journal {
    /// # Errors
    /// Returns the reason why the node cannot start.
    pub fn open(data_dir: &Path, shards: usize) -> Result<(Journal, Recoveries), String> {
        let dir = data_dir.join(layout::DIR);
        let failure = |what: &str, error| format!("The replicated sessions in {} {what}: {error}", dir.display());
        let unreadable = |error| failure("cannot be read", error);
        conversion::convert_old_journal(data_dir)
            .map_err(|error| failure("cannot be converted to format 2, which needs room for a copy", error))?;
        super::backup::remove_stale_links(data_dir);
        let has_undivided_ended = layout::settle(data_dir).map_err(unreadable)?;
        let (disk, journals) = (Arc::new(Disk::new(data_dir)), Default::default());
        let mut journal =
            Journal { disk, journals, threads: None, shards, has_undivided_ended, wipes: 0, is_leaving: false };
        let mut recoveries = if has_undivided_ended {
            let empty = Catalog::open(&dir).and_then(|catalog| Segments::open(Arc::new(catalog), random()));
            journal.insert(SessionGroup::UNDIVIDED, empty.map_err(unreadable)?);
            Recoveries::Subgroups(
                journal.insert_subgroups(OpenedSubgroups::open(data_dir, shards).map_err(unreadable)?),
            )
        } else {
            let (segments, recovery) = open_journal(data_dir, SessionGroup::UNDIVIDED, shards).map_err(unreadable)?;
            journal.insert(SessionGroup::UNDIVIDED, segments);
            Recoveries::undivided(recovery)
        };
        for (dir, fork) in imports::pending_journals(data_dir) {
            // Skip a journal that cannot be read: the import reports that error later.
            if let Ok((_, set_aside)) = Catalog::open(&dir).and_then(|catalog| recover(catalog, 1, || Ok(()))) {
                recoveries.salvage(set_aside, fork);
            }
        }
        Ok((journal, recoveries))
    }

    /// True if the node has the journals of twelve groups, or is writing them.
    pub fn is_divided(&self) -> bool {
        self.has_undivided_ended
    }

    /// Starts the threads that serve all journals, unless they run. They send their answers to `shard`.
    pub fn start(&mut self, shard: &ShardHandle) {
        if self.threads.is_some() {
            return;
        }
        let disk = &self.disk;
        let start = || {
            let replica = shard.clone();
            let reader = spawn_with_inbox("journal-read", move |inbox| reader::run(inbox, &replica))?;
            let (own, replica) = (disk.clone(), shard.clone());
            let checkpoints = spawn_with_inbox("checkpoint", move |inbox| checkpoints::run(&own, &inbox, &replica))?;
            let (own, replica) = (disk.clone(), shard.clone());
            let imports = spawn_with_inbox("import", move |wake| imports::run(&own.data_dir, &wake, &replica))?;
            Ok(SharedThreads { of_writers: WriterChannels { replica: shard.clone(), checkpoints, imports }, reader })
        };
        self.threads = start().inspect_err(|error| _ = disk.record_write(SessionGroup::UNDIVIDED, Some(error))).ok();
        self.send(SessionGroup::UNDIVIDED, Vec::new());
    }

    /// Queues the disk effects of a group, after [`Journal::start`]. The queue stays bounded: the replica accepts no entries while
    /// a sync is overdue, and the shards limit their reads.
    pub fn queue_effects(&mut self, group: SessionGroup, mut effects: Vec<Effect>) {
        let (Some(threads), Some(journal)) = (&self.threads, &self.journals[group.index()]) else { return };
        for effect in effects.extract_if(.., |effect| matches!(effect, Effect::Read(..) | Effect::Repair(..))) {
            let _ = threads.reader.send((group, journal.catalog.clone(), effect));
        }
        if !effects.is_empty() && (group.is_subgroup() || !self.has_undivided_ended) {
            let clears = effects.iter().filter(|effect| matches!(effect, Effect::Clear));
            clears.for_each(|_| _ = self.disk.queued_clears[group.index()].fetch_add(1, Ordering::Relaxed));
            self.send(group, effects.into_iter().map(JournalJob::Effect).collect());
        }
    }

    /// Queues a change of the layout behind all earlier effects. `import` is that of the wipe which unites the journals.
    pub fn change_layout(&mut self, change: LayoutChange, import: Option<Fork>) {
        self.has_undivided_ended = matches!(change, LayoutChange::Divide(_));
        let job = match change {
            LayoutChange::Divide(job) => {
                JournalJob::Divide { job: Box::new(job), shards: self.shards, wipes: self.wipes }
            }
            LayoutChange::Unite => {
                (self.wipes, self.is_leaving) = (self.wipes + 1, false);
                // Groups that run set their own journals aside. The groups of an open division job have not begun to run.
                let import = import.filter(|_| self.journals[SessionGroup::FIRST.index()].is_none());
                let subgroups = self.journals[1..].iter_mut().filter_map(|journal| journal.take()?.writer).collect();
                JournalJob::Unite { subgroups, import }
            }
        };
        self.send(SessionGroup::UNDIVIDED, vec![job]);
    }

    /// Sets whether the node is about to leave. [`back_up`] then also has the subgroups whose replicas move away meanwhile.
    pub fn set_leaving(&mut self, is_leaving: bool) {
        if is_leaving != self.is_leaving && self.journals[SessionGroup::FIRST.index()].is_some() {
            self.is_leaving = is_leaving;
            SessionGroups::SUBGROUPS
                .iter()
                .for_each(|subgroup| self.send(subgroup, vec![JournalJob::SetLeaving(is_leaving)]));
        }
    }

    /// Takes over the journals that a division has made. Returns `None` if a wipe has removed them again.
    pub fn finish_division(&mut self, subgroups: OpenedSubgroups, wipes: u64) -> Option<Vec<Recovery<Sessions>>> {
        (wipes == self.wipes).then(|| self.insert_subgroups(subgroups))
    }

    /// Calls `done` when the effects of the undivided group and the changes of the layout that were queued so far are carried out.
    pub fn call_when_done(&mut self, done: Callback) {
        self.send(SessionGroup::UNDIVIDED, vec![JournalJob::Barrier(done)]);
    }

    /// The state of the disk. Its `journal_bytes` are those of all journals.
    pub fn state(&self) -> DiskState {
        self.disk.state()
    }

    /// The state of each journal, by the index of its group.
    pub fn journal_states(&self) -> [JournalState; JOURNALS] {
        self.disk.journal_states()
    }

    fn insert(&mut self, group: SessionGroup, segments: Segments) {
        let catalog = segments.catalog.clone();
        let unstarted = Some(JournalWriter::new(group, segments, self.disk.clone()));
        self.journals[group.index()] = Some(GroupJournal { catalog, unstarted, writer: None });
    }

    fn insert_subgroups(&mut self, OpenedSubgroups { journals, needed }: OpenedSubgroups) -> Vec<Recovery<Sessions>> {
        let mut needed = needed.into_iter();
        let insert = |(subgroup, (segments, recovery)): (SessionGroup, (Segments, Recovery<Sessions>))| {
            if let Some((threads, needed)) = self.threads.as_ref().zip(needed.next()) {
                let _ = threads.of_writers.checkpoints.send(CheckpointJob::Shared(
                    subgroup,
                    segments.catalog.clone(),
                    needed,
                ));
            }
            self.insert(subgroup, segments);
            recovery
        };
        SessionGroups::SUBGROUPS.iter().zip(journals).map(insert).collect()
    }

    fn send(&mut self, group: SessionGroup, jobs: Vec<JournalJob>) {
        let (Some(threads), Some(journal)) = (&self.threads, &mut self.journals[group.index()]) else { return };
        if let Some(writer) = journal.unstarted.take() {
            let started = writer.start(threads.of_writers.clone());
            journal.writer = started.inspect_err(|error| _ = self.disk.record_write(group, Some(error))).ok();
        }
        if let Some(writer) = &journal.writer {
            let _ = writer.send(jobs);
        }
    }
}

impl JournalFiles for Journal {
    fn files_of(&self, group: SessionGroup) -> Option<Arc<Catalog>> {
        Some(self.journals[group.index()].as_ref()?.catalog.clone())
    }
}

fn open_journal(data_dir: &Path, group: SessionGroup, shards: usize) -> io::Result<(Segments, Recovery<Sessions>)> {
    let dir = layout::journal_dir(data_dir, group);
    let keep = || segments::hard_link_journal(&dir, &layout::journal_dir(&create_backup_dir(data_dir)?, group));
    let catalog = if group.is_subgroup() { Catalog::open_shared(&dir) } else { Catalog::open(&dir) }?;
    let (segments, mut recovery) = recover(catalog, shards, keep)?;
    if stamp::is_copy(&dir) {
        recovery.mark_copied();
    }
    Ok((segments, recovery))
}

/// Reads a journal. If its files are unusable, `keep` is called to back them up.
pub(super) fn recover(
    catalog: Catalog,
    shards: usize,
    keep: impl FnOnce() -> io::Result<()>,
) -> io::Result<(Segments, Recovery<Sessions>)> {
    let segments = Segments::open(Arc::new(catalog), random())?;
    let mut recovery = Recovery::new(Sessions::new(shards, random()), segments.end);
    match segments.catalog.open_checkpoint()? {
        (Some(pieces), damaged) => {
            if damaged > 0 {
                tracing::warn!(
                    "a checkpoint of the replicated sessions is damaged, and its second copy is used: check the disk"
                );
            }
            let mut failure = Ok(());
            let first =
                recovery.load_checkpoint(pieces.map_while(|piece| piece.map_err(|error| failure = Err(error)).ok()));
            let first = failure.and(first.ok_or_else(|| io::Error::other("a later version has written them")))?;
            segments.catalog.scan(first..u64::MAX, |address, record| recovery.replay_record(address, record))?;
        }
        (None, 0) => {}
        (None, _) => {
            tracing::error!(
                "both copies of the checkpoint of the replicated sessions are damaged; the files are kept in data/backup"
            );
            keep()?;
        }
    }
    recovery.finish(segments.end);
    if segments.is_torn {
        recovery.mark_torn();
    }
    Ok((segments, recovery))
}

/// Starts a thread with an inbox. The thread ends when the returned sender is dropped.
pub(super) fn spawn_with_inbox<T: Send + 'static>(
    name: &str,
    run: impl FnOnce(Receiver<T>) + Send + 'static,
) -> io::Result<Sender<T>> {
    let (sender, inbox) = mpsc::channel();
    let undivided = || {
        let _undivided = platform::abort_on_panic::AbortOnPanic;
        run(inbox);
    };
    thread::Builder::new().name(name.into()).spawn(undivided).map(|_| sender)
}

fn random() -> u64 {
    u64::from_ne_bytes(platform::random::bytes())
}
