//! The journal of the replica in `data/replica` (ADR 0033). One thread appends to it, one writes checkpoints and compacts, and one
//! reads, so that none waits for the others.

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

use broker::replicated::Sessions;
use consensus::{Capacity, Effect, Recovery};
use parking_lot::Mutex;
use platform::disk::Callback;
use store::segments::{self, Catalog, Segments};

use super::imports;
use super::message::Tell;
use writer::Writer;

const DIR: &str = "replica";
const _: () = assert!(segments::HEADER_BYTES as u64 == consensus::RECORD_HEADER_BYTES);

pub enum Job {
    Effect(Effect),
    /// Called when the earlier jobs are done.
    Barrier(Callback),
}

#[derive(Clone, Default)]
pub struct DiskState {
    /// The reason why writes fail now.
    pub error: Option<String>,
    pub capacity: Capacity,
}

pub struct Journal {
    /// The threads start with the first job.
    unstarted: Option<Writer>,
    threads: Option<(Sender<Vec<Job>>, Sender<Effect>)>,
    state: Arc<Mutex<DiskState>>,
}

impl Journal {
    /// # Errors
    /// The reason why the node cannot start.
    pub fn open(data_dir: &Path, shards: usize) -> Result<(Journal, Recovery<Sessions>), String> {
        let dir = data_dir.join(DIR);
        let failure =
            |what: &str, error| format!("The replicated sessions in {} {what}: {error}", dir.display());
        conversion::run(data_dir).map_err(|error| {
            failure("cannot be converted to format 2, which needs room for a copy", error)
        })?;
        let keep = || new_backup(data_dir).and_then(|backup| back_up(data_dir, &backup));
        let (segments, mut recovery) =
            recover(&dir, shards, keep).map_err(|error| failure("cannot be read", error))?;
        if stamp::is_copy(&dir) {
            recovery.copied();
        }
        for (dir, fork) in imports::waiting(data_dir) {
            // The import reports a journal that cannot be read.
            if let Ok((_, set_aside)) = recover(&dir, 1, || Ok(())) {
                recovery.salvage(set_aside, fork);
            }
        }
        let state = Arc::default();
        let unstarted = Some(Writer::new(segments, data_dir, Arc::clone(&state)));
        Ok((Journal { unstarted, threads: None, state }, recovery))
    }

    /// The replica limits what waits here: it takes no entries while a sync is overdue, and the shards limit their reads.
    pub fn queue(&mut self, mut jobs: Vec<Job>, tell: impl FnOnce() -> Tell) {
        if let Some(writer) = self.unstarted.take_if(|_| !jobs.is_empty()) {
            self.threads = writer
                .start(&tell())
                .inspect_err(|error| self.state.lock().error = Some(error.to_string()))
                .ok();
        }
        let Some((writer, reader)) = &self.threads else { return };
        for job in
            jobs.extract_if(.., |job| matches!(job, Job::Effect(Effect::Read(..) | Effect::Repair(..))))
        {
            if let Job::Effect(effect) = job {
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

/// Reads the journal in a directory. `keep` is called if its files cannot be used.
pub(super) fn recover(
    dir: &Path,
    shards: usize,
    keep: impl FnOnce() -> io::Result<()>,
) -> io::Result<(Segments, Recovery<Sessions>)> {
    let segments = Segments::open(Arc::new(Catalog::open(dir)?), random())?;
    let mut recovery = Recovery::new(Sessions::new(shards, random()), segments.end);
    match segments.catalog.checkpoint()? {
        (Some(pieces), damaged) => {
            if damaged > 0 {
                tracing::warn!(
                    "a checkpoint of the replicated sessions is damaged, and its second copy is used: check the disk"
                );
            }
            let mut failure = Ok(());
            let first = recovery
                .checkpoint(pieces.map_while(|piece| piece.map_err(|error| failure = Err(error)).ok()));
            let first =
                failure.and(first.ok_or_else(|| io::Error::other("a later version has written them")))?;
            segments.catalog.scan(first..u64::MAX, |address, record| recovery.record(address, record))?;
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
        recovery.torn();
    }
    Ok((segments, recovery))
}

/// Keeps the files of the journal below `backup`. It fails if one is removed or renamed meanwhile.
pub fn back_up(data_dir: &Path, backup: &Path) -> io::Result<()> {
    let from = data_dir.join(DIR);
    if from.exists() { segments::link(&from, &backup.join(DIR)) } else { Ok(()) }
}

pub(super) fn new_backup(data_dir: &Path) -> io::Result<PathBuf> {
    let dir = data_dir.join("backup").join(platform::Clock::epoch().0.to_string());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).map(|()| dir)
}

/// Starts a thread that ends with its sender.
pub(super) fn spawn<T: Send + 'static>(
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
