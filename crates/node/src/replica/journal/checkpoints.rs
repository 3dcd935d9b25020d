//! The thread that writes checkpoints, and compacts the journal after each checkpoint.

use std::io;
use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use consensus::{CheckpointStep, Effect};
use store::segments::{Catalog, NewCheckpoint};

use super::JournalJob;
use super::writer::free_ballast_if_disk_full;
use crate::replica::message::{ReplicaMessage, ReplicaSender};

const IDLE_AFTER: Duration = Duration::from_secs(1);

pub(super) fn run(data_dir: &Path, catalog: &Catalog, inbox: &Receiver<JournalJob>, tell: &ReplicaSender) {
    let (mut new, mut next, mut has_failed) = (None, None, false);
    while let Some(job) = next.take().or_else(|| next_job(inbox)) {
        match job {
            JournalJob::Effect(Effect::Checkpoint(ticket, step)) => {
                let mut result = write_checkpoint_step(catalog, &mut new, &step);
                tell(ReplicaMessage::CheckpointWritten(ticket, result.is_ok()));
                if let (Ok(()), CheckpointStep::End { before, live }) = (&result, step) {
                    result = catalog.compact(before, &live, || {
                        next = inbox.try_recv().ok();
                        next.is_some()
                    });
                    has_failed &= result.is_err();
                }
                if let Err(error) = result
                    && !free_ballast_if_disk_full(data_dir, &error)
                    && !std::mem::replace(&mut has_failed, true)
                {
                    tracing::error!(%error, "the journal of replicated sessions cannot be compacted, trying again later");
                }
            }
            JournalJob::Barrier(done) => done(),
            JournalJob::Effect(_) => {}
        }
    }
}

/// Waits for the next job. Releases memory only when no job is waiting, because releasing also unmaps free pages that busy
/// shards would need again.
fn next_job(inbox: &Receiver<JournalJob>) -> Option<JournalJob> {
    inbox.recv_timeout(IDLE_AFTER).ok().or_else(|| {
        platform::allocator::release_free_memory();
        inbox.recv().ok()
    })
}

/// Writes one step of a checkpoint. An error abandons the whole checkpoint.
pub(super) fn write_checkpoint_step(
    catalog: &Catalog,
    new: &mut Option<NewCheckpoint>,
    step: &CheckpointStep,
) -> io::Result<()> {
    let earlier = new.take().filter(|_| !matches!(step, CheckpointStep::Begin(_)));
    let mut files = match step {
        CheckpointStep::Begin(_) => NewCheckpoint::begin(catalog)?,
        _ => earlier.ok_or(io::ErrorKind::NotFound)?,
    };
    match step {
        CheckpointStep::Begin(piece) | CheckpointStep::Piece(piece) => files.add(piece).map(|()| *new = Some(files)),
        CheckpointStep::End { .. } => files.commit(catalog),
    }
}
