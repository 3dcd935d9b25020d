//! The journal of the replica in `data/replica` (ADR 0033). One thread appends to it, one writes checkpoints and compacts,
//! and one reads, so that no thread waits for the others.

mod checkpoints;
mod conversion;
mod reader;
mod stamp;
mod writer;

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::{fs, io, thread};

use broker::replica::Sessions;
use consensus::{Capacity, Effect, Recovery};
use parking_lot::Mutex;
use platform::disk::Callback;
use store::segments::{self, Catalog, Segments};

use super::imports;
use super::message::ReplicaSender;
use writer::JournalWriter;

const DIR: &str = "replica";
const _: () = assert!(segments::HEADER_BYTES as u64 == consensus::RECORD_HEADER_BYTES);

pub enum JournalJob {
    Effect(Effect),
    /// A callback that runs when all earlier jobs are done.
    Barrier(Callback),
}

#[derive(Clone, Default)]
pub struct DiskState {
    /// The reason why writes fail now.
    pub error: Option<String>,
    pub capacity: Capacity,
}

pub struct Journal {
    /// The writer, until the first job starts the journal threads.
    unstarted: Option<JournalWriter>,
    threads: Option<(Sender<Vec<JournalJob>>, Sender<Effect>)>,
    state: Arc<Mutex<DiskState>>,
}

impl Journal {
    /// # Errors
    /// Returns the reason why the node cannot start.
    pub fn open(data_dir: &Path, shards: usize) -> Result<(Journal, Recovery<Sessions>), String> {
        let dir = data_dir.join(DIR);
        let failure = |what: &str, error| format!("The replicated sessions in {} {what}: {error}", dir.display());
        conversion::convert_old_journal(data_dir)
            .map_err(|error| failure("cannot be converted to format 2, which needs room for a copy", error))?;
        let keep = || create_backup_dir(data_dir).and_then(|backup| back_up(data_dir, &backup));
        let (segments, mut recovery) = recover(&dir, shards, keep).map_err(|error| failure("cannot be read", error))?;
        if stamp::is_copy(&dir) {
            recovery.mark_copied();
        }
        for (dir, fork) in imports::pending_journals(data_dir) {
            // Skip a journal that cannot be read: the import reports that error later.
            if let Ok((_, set_aside)) = recover(&dir, 1, || Ok(())) {
                recovery.salvage(set_aside, fork);
            }
        }
        let state = Arc::default();
        let unstarted = Some(JournalWriter::new(segments, data_dir, Arc::clone(&state)));
        Ok((Journal { unstarted, threads: None, state }, recovery))
    }

    /// Queues jobs for the journal threads. The queue stays bounded: the replica accepts no entries while a sync is overdue,
    /// and the shards limit their reads.
    pub fn queue_jobs(&mut self, mut jobs: Vec<JournalJob>, tell: impl FnOnce() -> ReplicaSender) {
        if let Some(writer) = self.unstarted.take_if(|_| !jobs.is_empty()) {
            self.threads =
                writer.start(&tell()).inspect_err(|error| self.state.lock().error = Some(error.to_string())).ok();
        }
        let Some((writer, reader)) = &self.threads else { return };
        for job in jobs.extract_if(.., |job| matches!(job, JournalJob::Effect(Effect::Read(..) | Effect::Repair(..)))) {
            if let JournalJob::Effect(effect) = job {
                let _ = reader.send(effect);
            }
        }
        if !jobs.is_empty() {
            let _ = writer.send(jobs);
        }
    }

    pub fn state(&self) -> DiskState {
        self.state.lock().clone()
    }
}

/// Reads the journal in a directory. If its files are unusable, `keep` is called to back them up.
pub(super) fn recover(
    dir: &Path,
    shards: usize,
    keep: impl FnOnce() -> io::Result<()>,
) -> io::Result<(Segments, Recovery<Sessions>)> {
    let segments = Segments::open(Arc::new(Catalog::open(dir)?), random())?;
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

/// Links the journal's files into the directory `backup`. Fails if a file is removed or renamed during the call.
pub fn back_up(data_dir: &Path, backup: &Path) -> io::Result<()> {
    let from = data_dir.join(DIR);
    if from.exists() { segments::hard_link_journal(&from, &backup.join(DIR)) } else { Ok(()) }
}

pub(super) fn create_backup_dir(data_dir: &Path) -> io::Result<PathBuf> {
    let dir = data_dir.join("backup").join(platform::Clock::epoch().0.to_string());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).map(|()| dir)
}

/// Starts a thread with an inbox. The thread ends when the returned sender is dropped.
pub(super) fn spawn_with_inbox<T: Send + 'static>(
    name: &str,
    run: impl FnOnce(Receiver<T>) + Send + 'static,
) -> io::Result<Sender<T>> {
    let (sender, inbox) = mpsc::channel();
    let whole = || {
        let _whole = platform::abort_on_panic::AbortOnPanic;
        run(inbox);
    };
    thread::Builder::new().name(name.into()).spawn(whole).map(|_| sender)
}

fn random() -> u64 {
    u64::from_ne_bytes(platform::random::bytes())
}
