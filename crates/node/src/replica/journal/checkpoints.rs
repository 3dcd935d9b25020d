//! The thread that writes checkpoints, and compacts the journal behind each.

use std::io;
use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use consensus::{Checkpoint, Effect};
use store::segments::{Catalog, NewCheckpoint};

use super::Job;
use super::writer::gives_up_ballast;
use crate::replica::message::{ReplicaMessage, Tell};

const IDLE_AFTER: Duration = Duration::from_secs(1);

pub(super) fn run(data_dir: &Path, catalog: &Catalog, inbox: &Receiver<Job>, tell: &Tell) {
    let (mut new, mut next, mut has_failed) = (None, None, false);
    while let Some(job) = next.take().or_else(|| next_job(inbox)) {
        match job {
            Job::Effect(Effect::Checkpoint(ticket, step)) => {
                let mut result = write(catalog, &mut new, &step);
                tell(ReplicaMessage::CheckpointWritten(ticket, result.is_ok()));
                if let (Ok(()), Checkpoint::End { before, live }) = (&result, step) {
                    result = catalog.compact(before, &live, || {
                        next = inbox.try_recv().ok();
                        next.is_some()
                    });
                    has_failed &= result.is_err();
                }
                if let Err(error) = result
                    && !gives_up_ballast(data_dir, &error)
                    && !std::mem::replace(&mut has_failed, true)
                {
                    tracing::error!(%error, "the journal of replicated sessions cannot be compacted, trying again later");
                }
            }
            Job::Barrier(done) => done(),
            Job::Effect(_) => {}
        }
    }
}

/// Only an idle thread returns its memory. That also unmaps the free pages of the shards, which a busy node needs again at once.
fn next_job(inbox: &Receiver<Job>) -> Option<Job> {
    inbox.recv_timeout(IDLE_AFTER).ok().or_else(|| {
        platform::allocator::release_free_memory();
        inbox.recv().ok()
    })
}

/// An error ends the checkpoint.
pub(super) fn write(catalog: &Catalog, new: &mut Option<NewCheckpoint>, step: &Checkpoint) -> io::Result<()> {
    let earlier = new.take().filter(|_| !matches!(step, Checkpoint::Begin(_)));
    let mut files = match step {
        Checkpoint::Begin(_) => NewCheckpoint::begin(catalog)?,
        _ => earlier.ok_or(io::ErrorKind::NotFound)?,
    };
    match step {
        Checkpoint::Begin(piece) | Checkpoint::Piece(piece) => files.add(piece).map(|()| *new = Some(files)),
        Checkpoint::End { .. } => files.commit(catalog),
    }
}
