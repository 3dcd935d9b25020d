//! The thread that writes the checkpoints of all journals, and compacts a journal after each of its checkpoints.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use broker::replica::SessionGroup;
use consensus::CheckpointStep;
use control::replica::ReplicaMessage;
use platform::disk::Callback;
use store::segments::{Catalog, NewCheckpoint, Packing};

use super::disk::Disk;
use super::subgroups::LiveBytes;
use crate::shard::message::ShardHandle;

const IDLE_AFTER: Duration = Duration::from_secs(1);
/// Interval of compactions for a journal that shares files. They become worth packing when other groups move away, and an
/// idle group writes no checkpoint.
const REVISIT_EVERY: Duration = Duration::from_secs(60);

pub(super) enum CheckpointJob {
    Step(SessionGroup, Arc<Catalog>, u64, CheckpointStep),
    /// Names a journal that has begun with shared files.
    Shared(SessionGroup, Arc<Catalog>, LiveBytes),
    /// Leaves the files of a journal alone until its next checkpoint, and then calls back.
    Release(SessionGroup, Callback),
}

struct CheckpointThread<'a> {
    disk: &'a Disk,
    inbox: &'a Receiver<CheckpointJob>,
    /// A job that has interrupted a compaction.
    next: Option<CheckpointJob>,
    unfinished: BTreeMap<SessionGroup, Option<NewCheckpoint>>,
    shared: BTreeMap<SessionGroup, (Arc<Catalog>, LiveBytes)>,
    revisit_at: Instant,
    has_failed: bool,
}

pub(super) fn run(disk: &Disk, inbox: &Receiver<CheckpointJob>, replica: &ShardHandle) {
    let (next, unfinished, shared, has_failed) = Default::default();
    let mut thread = CheckpointThread { disk, inbox, next, unfinished, shared, revisit_at: Instant::now(), has_failed };
    while let Some(job) = thread.next_job() {
        match job {
            CheckpointJob::Step(group, catalog, ticket, step) => {
                let result = write_checkpoint_step(&catalog, thread.unfinished.entry(group).or_default(), &step);
                replica.tell(ReplicaMessage::CheckpointWritten(group, ticket, result.is_ok()));
                match (result, step) {
                    (Ok(()), CheckpointStep::End { before, live }) => {
                        thread.compact(group, catalog, LiveBytes { before, live })
                    }
                    (Ok(()), _) => {}
                    (Err(error), _) => thread.report(&error),
                }
            }
            CheckpointJob::Shared(group, catalog, needed) => {
                thread.shared.insert(group, (catalog, needed));
                thread.revisit_at = Instant::now() + REVISIT_EVERY;
            }
            CheckpointJob::Release(group, done) => {
                thread.unfinished.remove(&group);
                thread.shared.remove(&group);
                done();
            }
        }
    }
}

impl CheckpointThread<'_> {
    /// Waits for the next job. Releases memory only when no job is waiting, because releasing also unmaps free pages that busy
    /// shards would need again.
    fn next_job(&mut self) -> Option<CheckpointJob> {
        loop {
            if let Some(job) = self.next.take().or_else(|| self.inbox.recv_timeout(IDLE_AFTER).ok()) {
                return Some(job);
            }
            platform::allocator::release_free_memory();
            if self.shared.is_empty() {
                return self.inbox.recv().ok();
            }
            match self.inbox.recv_timeout(self.revisit_at.saturating_duration_since(Instant::now())) {
                Err(RecvTimeoutError::Timeout) => self.revisit_at = Instant::now() + REVISIT_EVERY,
                other => return other.ok(),
            }
            for (group, (catalog, needed)) in std::mem::take(&mut self.shared) {
                self.compact(group, catalog, needed);
            }
        }
    }

    fn compact(&mut self, group: SessionGroup, catalog: Arc<Catalog>, needed: LiveBytes) {
        let capacity = self.disk.state().capacity;
        let packing = if capacity.disk_free < 2 * capacity.disk_reserve { Packing::Tight } else { Packing::Cheap };
        let result = catalog.compact(needed.before, &needed.live, packing, || {
            self.next = self.next.take().or_else(|| self.inbox.try_recv().ok());
            self.next.is_some()
        });
        match result {
            Ok(()) => self.has_failed = false,
            Err(error) => self.report(&error),
        }
        self.shared.remove(&group);
        if catalog.has_shared_files() {
            self.shared.insert(group, (catalog, needed));
        }
    }

    fn report(&mut self, error: &io::Error) {
        if !self.disk.free_ballast_if_full(error) && !std::mem::replace(&mut self.has_failed, true) {
            tracing::error!(%error, "the journal of replicated sessions cannot be compacted, trying again later");
        }
    }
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
