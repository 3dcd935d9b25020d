//! Checkpoints: images of the state machine on disk, without its blobs. They shorten a start, and writing one finds the
//! parts of the journal that can be freed. A checkpoint is written piece by piece, so that the node serves meanwhile.

use super::Group;
use crate::blob::{merge_extents, total_bytes};
use crate::journal::CheckpointHeader;
use crate::timing::{CHECKPOINT_IDLE_MS, CHECKPOINT_RETRY_MS, CHECKPOINT_WAIT_MS, STUCK_MS};
use crate::{CheckpointStep, Effect, Image, LiveBlobSet, Machine, Now, WorkSinceCheckpoint};

/// The Raft log grows to `LOG_PER_IMAGE` times the checkpoint size before the next checkpoint, which is written twice. To
/// limit the start time, the log never exceeds [`crate::Setup::log_bytes`] times `LOG_FACTOR_MAX`.
const LOG_PER_IMAGE: u64 = 16;
const LOG_FACTOR_MAX: u64 = 16;
/// A checkpoint waits up to [`CHECKPOINT_WAIT_MS`] for the unapplied entries to fall to this size.
const FEW_BYTES: usize = 1 << 20;

pub(super) struct Checkpoints<I> {
    writing: Option<CheckpointInProgress<I>>,
    /// The ticket of the checkpoint write that the driver is carrying out.
    step: Option<u64>,
    /// The time since which the checkpoint on disk no longer matches the replica. Raft is paused until a new checkpoint is
    /// written.
    required_since: Option<u64>,
    retry_at: u64,
    /// The latest time at which a checkpoint that is due begins.
    waits_until: Option<u64>,
    /// True if the membership has changed, which needs a checkpoint: a start with a damaged log reads the members from
    /// there.
    pub is_wanted: bool,
    /// The journal address of the last checkpoint. Before `collected` only its blobs were kept; `live_bytes` is their size.
    address: u64,
    collected: u64,
    live_bytes: u64,
    /// The exact value of `live_bytes`, if this process has written the last checkpoint.
    pub measured_bytes: Option<u64>,
    /// The stop of the node waits for a checkpoint that begins at this address or later.
    pub awaited: Option<u64>,
    work: WorkSinceCheckpoint,
    /// The index of the last applied entry, and the time at which it was applied.
    quiet: (u64, u64),
}

struct CheckpointInProgress<I> {
    /// `None` when all pieces are written.
    image: Option<I>,
    live: LiveBlobSet,
    address: u64,
    /// The journal records from this address on are kept.
    kept: u64,
    /// The total size of the checkpoint's blobs, known once its last write has begun.
    live_bytes: Option<u64>,
    work: WorkSinceCheckpoint,
}

impl<I> Checkpoints<I> {
    /// `live_bytes` is an upper bound for the size of the blobs that are still needed.
    pub fn new(address: u64, live_bytes: u64) -> Checkpoints<I> {
        let (writing, step, required_since, retry_at, work, quiet) = Default::default();
        // The last process may have ended before it had removed its old files.
        Checkpoints {
            writing,
            step,
            required_since,
            retry_at,
            waits_until: None,
            address,
            is_wanted: false,
            collected: 0,
            live_bytes,
            measured_bytes: None,
            awaited: None,
            work,
            quiet,
        }
    }

    pub fn require_new(&mut self, now: Now) {
        (self.writing, self.step, self.required_since) = (None, None, Some(now.at));
    }

    /// Makes a stop wait for a new checkpoint if the entries after the last checkpoint use new state machine behaviour,
    /// because an earlier release would replay them differently.
    pub fn prepare_stop(&mut self, end: u64) {
        if self.work.needs_new_version || self.writing.as_ref().is_some_and(|writing| writing.work.needs_new_version) {
            self.awaited = Some(end);
        }
    }

    /// Drops a checkpoint that the replica can do without.
    pub fn abandon_optional(&mut self) {
        self.writing.take_if(|_| self.required_since.is_none());
        self.awaited = None;
    }

    pub fn is_idle(&self) -> bool {
        self.writing.is_none() && self.step.is_none() && !self.is_required()
    }

    pub fn is_required(&self) -> bool {
        self.required_since.is_some()
    }

    pub fn is_start_postponed(&self, now: Now) -> bool {
        self.waits_until.is_some_and(|until| now.at < until)
    }

    pub fn is_overdue(&self, now: Now) -> bool {
        self.required_since.is_some_and(|since| now.at >= since + STUCK_MS)
    }

    /// An upper bound for the size of the blobs in the journal that are still needed.
    pub fn live_bytes_max(&self, end: u64) -> u64 {
        self.live_bytes + end - self.address
    }
}

impl<M: Machine, T> Group<M, T> {
    /// Reports the result of an [`Effect::Checkpoint`].
    pub fn checkpoint_written(&mut self, ticket: u64, is_done: bool, now: Now) {
        let all = &mut self.checkpoints;
        if all.step.take_if(|step| *step == ticket).is_none() {
            return;
        }
        match all.writing.take_if(|writing| !is_done || writing.live_bytes.is_some()) {
            Some(CheckpointInProgress { address, kept, live_bytes: Some(bytes), .. }) if is_done => {
                (all.address, all.collected, all.live_bytes, all.required_since) = (address, kept, bytes, None);
                all.measured_bytes = Some(bytes);
                all.awaited.take_if(|awaited| *awaited <= address);
                self.tick_at = 0;
            }
            Some(failed) => (all.retry_at, all.work) = (now.at + CHECKPOINT_RETRY_MS, all.work + failed.work),
            None => {}
        }
    }

    /// Asks for the next step of a checkpoint when the last one is done.
    pub(super) fn write_checkpoint(&mut self, now: Now) {
        let (applied, all) = (self.applied_index(), &mut self.checkpoints);
        all.work = all.work + self.machine.take_work_since_checkpoint();
        if all.quiet.0 != applied {
            all.quiet = (applied, now.at);
        }
        let step = match &mut all.writing {
            _ if all.step.is_some() => None,
            None => self.begin_checkpoint(now),
            Some(CheckpointInProgress { image, live, .. }) => {
                let piece = image.as_mut().and_then(|image| image.next_piece(live));
                image.take_if(|_| piece.is_none());
                piece.map(CheckpointStep::Piece).or_else(|| self.end_checkpoint())
            }
        };
        if let Some(step) = step {
            let ticket = *self.checkpoints.step.insert(self.journal.next_ticket());
            self.out.push(Effect::Checkpoint(ticket, step));
        }
    }

    fn begin_checkpoint(&mut self, now: Now) -> Option<CheckpointStep> {
        debug_assert!(self.checkpoints.step.is_none(), "the driver writes one step of a checkpoint at a time");
        let engine = self.engine.as_ref().filter(|_| now.at >= self.checkpoints.retry_at && self.progress.is_none())?;
        let until = self.checkpoints.waits_until.take().unwrap_or(now.at + CHECKPOINT_WAIT_MS);
        if !self.checkpoints.is_required() {
            self.is_checkpoint_due(now).then_some(())?;
            if now.at < until && engine.unapplied_bytes() > FEW_BYTES {
                self.checkpoints.waits_until = Some(until);
                return None;
            }
        }
        let (address, kept) = (self.journal.sync(now.at, &mut self.out), self.first_needed_address());
        let opening = CheckpointHeader::new(address, engine.snapshot_head(&self.ledger), self.replica, engine.log());
        let (lineage, notes, usage) = (self.lineage.clone(), self.journal_notes(now), self.lineage.usage);
        let origin = self.log_end.clone().filter(|_| self.setup.is_placed);
        let opening =
            CheckpointHeader { tail: lineage.tail.clone(), lineage, notes, usage, origin, ..opening }.encode();
        let (image, work) = (Some(self.machine.image()), std::mem::take(&mut self.checkpoints.work));
        self.checkpoints.writing =
            Some(CheckpointInProgress { image, live: LiveBlobSet::default(), address, kept, live_bytes: None, work });
        (self.journal.is_used, self.checkpoints.is_wanted) = (true, false);
        Some(CheckpointStep::Begin(opening))
    }

    fn end_checkpoint(&mut self) -> Option<CheckpointStep> {
        self.checkpoints.writing.as_ref().filter(|writing| self.journal.is_synced(writing.address))?;
        let (unsent, writing) = (self.unsent_extents()?, self.checkpoints.writing.as_mut()?);
        debug_assert!(writing.kept <= writing.address, "the records after a checkpoint stay");
        let live = merge_extents([writing.live.extents(), unsent.clone()].concat());
        writing.live_bytes = Some(total_bytes(&live));
        self.checkpoints.work.freed += total_bytes(&unsent);
        Some(CheckpointStep::End { before: writing.kept, live })
    }

    /// The journal address from which on all records are needed.
    fn first_needed_address(&self) -> u64 {
        let log = self.engine.as_ref().and_then(|engine| engine.log().first_record());
        let snapshot = self.incoming.as_ref().map(|incoming| incoming.address);
        [log, snapshot, self.machine.lowest_loadable_address()].into_iter().flatten().fold(self.journal.end, u64::min)
    }

    /// True if there is space for a checkpoint, and the Raft log has grown large or a good part of the disk can be freed.
    fn is_checkpoint_due(&self, now: Now) -> bool {
        let (all, unit, image) = (&self.checkpoints, self.setup.log_bytes, self.machine.size().image);
        let interval = (LOG_PER_IMAGE * image).min((LOG_FACTOR_MAX * unit).max(2 * image)).max(unit);
        let released = self.first_needed_address().min(all.address).saturating_sub(all.collected);
        let freed = all.work.freed.min(all.live_bytes_max(self.journal.end));
        let grown = self.journal.end - all.address;
        let is_due = if self.lacks_disk() {
            freed.max(grown) + released > image.max(unit / 32)
        } else if self.may_have_too_many_blobs() {
            all.measured_bytes.is_none() || freed.max(grown) + released > (4 * image).max(unit / 32)
        } else if now.at >= all.quiet.1 + CHECKPOINT_IDLE_MS {
            freed + released > image.max(unit / 32)
        } else {
            freed.max(released) > interval.max(all.live_bytes / 4)
        };
        (is_due || all.is_wanted || all.awaited.is_some() || grown + all.work.effort > interval)
            && self.checkpoint_fits()
            && self.incoming.is_none()
            && !self.has_ended()
    }
}
