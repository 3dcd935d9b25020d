//! Checkpoints: images of the machine on disk, without its blobs. They shorten a start, and their walk finds the parts of the journal
//! that can go. One is written piece by piece, so that the node serves meanwhile.

use super::Group;
use crate::blob::{merged, total};
use crate::journal::{Opening, STUCK_MS};
use crate::{Checkpoint, Effect, Image, Live, Machine, Now, Work};

/// The log between two checkpoints is so many times as large as an image, of which two copies are written. For large images it ends
/// at [`crate::Setup::log_bytes`] times the second number, which limits the time of a start.
const LOG_PER_IMAGE: u64 = 16;
const LOG_FACTOR_MAX: u64 = 16;
/// Milliseconds without an entry after which less free space is worth a checkpoint.
const IDLE_MS: u64 = 2_000;
/// Milliseconds before another attempt.
const RETRY_MS: u64 = 1_000;
/// A checkpoint has a copy of the entries that are not applied. It waits so many milliseconds for these to be few.
const WAIT_MS: u64 = 100;
const FEW_BYTES: usize = 1 << 20;

pub(super) struct Checkpoints<I> {
    writing: Option<Writing<I>>,
    /// The ticket of the step that the driver carries out.
    step: Option<u64>,
    /// The time since which the checkpoint on disk does not fit the replica any more. Raft rests until another one is there.
    required_since: Option<u64>,
    retry_at: u64,
    /// A checkpoint is due, and waits until then at most.
    waits_until: Option<u64>,
    /// The replicas have changed. A start with a damaged log takes them from the checkpoint.
    pub is_wanted: bool,
    /// Of the last one: its address, the address before which only its blobs were kept, and their bytes.
    address: u64,
    collected: u64,
    live_bytes: u64,
    /// The same bytes, if this process has written that checkpoint.
    pub measured_bytes: Option<u64>,
    /// The stop of the node waits for a checkpoint that begins at this address or later.
    pub awaited: Option<u64>,
    work: Work,
    /// The last applied entry, and since when it is.
    quiet: (u64, u64),
}

struct Writing<I> {
    /// `None` when all pieces are written.
    image: Option<I>,
    live: Live,
    address: u64,
    /// The records from here on stay.
    kept: u64,
    /// The bytes of its blobs, once its last step is under way.
    live_bytes: Option<u64>,
    work: Work,
}

impl<I> Checkpoints<I> {
    /// `live_bytes` is an upper limit.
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

    pub fn require(&mut self, now: Now) {
        (self.writing, self.step, self.required_since) = (None, None, Some(now.at));
    }

    /// An earlier release would come to another state with the entries behind the last checkpoint. So a stop waits for a new one.
    pub fn prepare_stop(&mut self, end: u64) {
        if self.work.has_new_rules || self.writing.as_ref().is_some_and(|writing| writing.work.has_new_rules)
        {
            self.awaited = Some(end);
        }
    }

    pub fn is_required(&self) -> bool {
        self.required_since.is_some()
    }

    pub fn is_waiting(&self, now: Now) -> bool {
        self.waits_until.is_some_and(|until| now.at < until)
    }

    pub fn is_overdue(&self, now: Now) -> bool {
        self.required_since.is_some_and(|since| now.at >= since + STUCK_MS)
    }

    /// The journal has no more bytes of blobs that are needed.
    pub fn live_bytes_max(&self, end: u64) -> u64 {
        self.live_bytes + end - self.address
    }
}

impl<M: Machine, T> Group<M, T> {
    /// The answer to [`Effect::Checkpoint`].
    pub fn checkpoint_written(&mut self, ticket: u64, is_done: bool, now: Now) {
        let all = &mut self.checkpoints;
        if all.step.take_if(|step| *step == ticket).is_none() {
            return;
        }
        match all.writing.take_if(|writing| !is_done || writing.live_bytes.is_some()) {
            Some(Writing { address, kept, live_bytes: Some(bytes), .. }) if is_done => {
                (all.address, all.collected, all.live_bytes, all.required_since) =
                    (address, kept, bytes, None);
                all.measured_bytes = Some(bytes);
                all.awaited.take_if(|awaited| *awaited <= address);
                self.tick_at = 0;
            }
            Some(failed) => (all.retry_at, all.work) = (now.at + RETRY_MS, all.work + failed.work),
            None => {}
        }
    }

    /// Asks for the next step of a checkpoint when the last one is done.
    pub(super) fn write_checkpoint(&mut self, now: Now) {
        let (applied, all) = (self.applied(), &mut self.checkpoints);
        all.work = all.work + self.machine.take_work();
        if all.quiet.0 != applied {
            all.quiet = (applied, now.at);
        }
        let step = match &mut all.writing {
            _ if all.step.is_some() => None,
            None => self.begin_checkpoint(now),
            Some(Writing { image, live, .. }) => {
                let piece = image.as_mut().and_then(|image| image.next_piece(live));
                image.take_if(|_| piece.is_none());
                piece.map(Checkpoint::Piece).or_else(|| self.end_checkpoint())
            }
        };
        if let Some(step) = step {
            let ticket = *self.checkpoints.step.insert(self.journal.ticket());
            self.out.push(Effect::Checkpoint(ticket, step));
        }
    }

    fn begin_checkpoint(&mut self, now: Now) -> Option<Checkpoint> {
        let engine = self
            .engine
            .as_ref()
            .filter(|_| now.at >= self.checkpoints.retry_at && self.progress.is_none())?;
        let until = self.checkpoints.waits_until.take().unwrap_or(now.at + WAIT_MS);
        if !self.checkpoints.is_required() {
            self.is_checkpoint_due(now).then_some(())?;
            if now.at < until && engine.bytes_under_way() > FEW_BYTES {
                self.checkpoints.waits_until = Some(until);
                return None;
            }
        }
        let (address, kept) = (self.journal.sync(now.at, &mut self.out), self.first_needed());
        let opening = Opening::new(address, engine.head(&self.ledger), self.replica, engine.log());
        let (lineage, notes, usage) = (self.lineage.clone(), self.notes(now), self.lineage.usage);
        let opening = Opening { lineage, notes, usage, ..opening }.encode();
        let (image, work) = (Some(self.machine.image()), std::mem::take(&mut self.checkpoints.work));
        self.checkpoints.writing =
            Some(Writing { image, live: Live::default(), address, kept, live_bytes: None, work });
        (self.journal.is_used, self.checkpoints.is_wanted) = (true, false);
        Some(Checkpoint::Begin(opening))
    }

    fn end_checkpoint(&mut self) -> Option<Checkpoint> {
        self.checkpoints.writing.as_ref().filter(|writing| self.journal.is_synced(writing.address))?;
        let (unsent, writing) = (self.unsent_extents()?, self.checkpoints.writing.as_mut()?);
        let live = merged([writing.live.extents(), unsent.clone()].concat());
        writing.live_bytes = Some(total(&live));
        self.checkpoints.work.freed += total(&unsent);
        Some(Checkpoint::End { before: writing.kept, live })
    }

    /// The address from which on all records are needed.
    fn first_needed(&self) -> u64 {
        let log = self.engine.as_ref().and_then(|engine| engine.log().first_record());
        let snapshot = self.incoming.as_ref().map(|incoming| incoming.address);
        [log, snapshot, self.machine.first_lent()].into_iter().flatten().fold(self.journal.end, u64::min)
    }

    /// True if the log has outgrown the image or a good part of the disk can be freed, and there is space for a checkpoint.
    fn is_checkpoint_due(&self, now: Now) -> bool {
        let (all, unit, image) = (&self.checkpoints, self.setup.log_bytes, self.machine.size().image);
        let interval = (LOG_PER_IMAGE * image).min((LOG_FACTOR_MAX * unit).max(2 * image)).max(unit);
        let released = self.first_needed().min(all.address).saturating_sub(all.collected);
        let freed = all.work.freed.min(all.live_bytes_max(self.journal.end));
        let grown = self.journal.end - all.address;
        let is_due = if self.lacks_disk() {
            freed.max(grown) + released > image.max(unit / 32)
        } else if self.may_have_too_many_blobs() {
            all.measured_bytes.is_none() || freed.max(grown) + released > (4 * image).max(unit / 32)
        } else if now.at >= all.quiet.1 + IDLE_MS {
            freed + released > image.max(unit / 32)
        } else {
            freed.max(released) > interval.max(all.live_bytes / 4)
        };
        (is_due || all.is_wanted || all.awaited.is_some() || grown + all.work.effort > interval)
            && self.checkpoint_fits()
            && self.incoming.is_none()
    }
}
