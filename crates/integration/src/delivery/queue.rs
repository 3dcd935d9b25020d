//! The handle of a queue, and the state that it shares with the driver.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker::DropReason;
use broker::replicated::{Buffer, LetterQuery, Records};
use mqtt::Epoch;
use node::{BlockageOf, Buffers, Hold};
use parking_lot::Mutex;
use pipeline::{BUFFER_FULL, DeadLetter, Pipeline, Record, StampOf, Stats, format};
use platform::Clock;
use tokio::sync::{Notify, watch};

use super::gate::{Gate, stamp_of};
use super::inbox::Inbox;
use super::metrics::{QueueMetrics, age_ms};
use super::options::{QueueOptions, Setup, Storage};
use super::replicated::Replicated;

pub(super) const CLOSED: &str = "the buffer was closed";
/// Time for a closed queue to send its last records and to remove its files.
const END_LIMIT: Duration = Duration::from_secs(15);

/// The buffer in front of a sink, for any thread. No method blocks. Dropping the last clone closes it.
#[derive(Clone)]
pub struct Queue(Arc<Owner>);

/// One opening of a queue. Only the latest can change or close it.
struct Owner {
    shared: Arc<Shared>,
    generation: u64,
    is_replicated: bool,
    gate: Option<Arc<Gate>>,
}

impl Queue {
    /// Becomes the owner of a queue, unless its end is decided.
    pub(super) fn attach(shared: &Arc<Shared>, setup: &Arc<Setup>) -> Option<Queue> {
        shared.change(|state| {
            (state.phase <= Phase::Closing).then(|| {
                (state.phase, state.generation) = (Phase::Open, state.generation + 1);
                state.is_doomed = false;
                shared.replace_setup(state, setup.clone());
                let is_replicated = setup.options.storage == Storage::Replicated;
                let gate = setup.options.gate.clone().inspect(|gate| gate.add(shared));
                let stamp_of = gate.as_ref().map(|_| stamp_of as StampOf);
                state.machine.turns.stamp_of = stamp_of;
                shared.replicated.consumer.lock().pipeline.turns.stamp_of = stamp_of;
                Queue(Arc::new(Owner {
                    shared: shared.clone(),
                    generation: state.generation,
                    is_replicated,
                    gate,
                }))
            })
        })
    }

    pub fn push(&self, record: Record) {
        self.0.shared.push(std::iter::once(record));
    }

    /// Takes all records out of the list.
    pub fn push_all(&self, records: &mut Vec<Record>) {
        if !records.is_empty() {
            self.0.shared.push(records.drain(..));
        }
    }

    /// Its buffer in the Raft log, if it was opened with [`Storage::Replicated`].
    pub fn buffer(&self) -> Option<&Arc<Buffer>> {
        self.0.is_replicated.then_some(&self.0.shared.replicated.buffer)
    }

    pub fn gate(&self) -> Option<&Gate> {
        self.0.gate.as_deref()
    }

    /// Adds a record for that buffer to those of an observer. Without such a buffer it returns the record, for a push.
    #[must_use]
    pub fn replicate(&self, record: Record, out: &mut Records) -> Option<Record> {
        let Record { key, created, data, fallback } = &record;
        (!self.replicate_parts(*key, *created, [data, fallback], out)).then_some(record)
    }

    /// The same for the data and the fallback of a record. Returns false if there is no such buffer.
    pub fn replicate_parts(
        &self,
        key: u64,
        created: Epoch,
        [data, fallback]: [&[u8]; 2],
        out: &mut Records,
    ) -> bool {
        let Some(buffer) = self.buffer() else { return false };
        out.push(buffer, created, &[&format::head(key, data, fallback), data, fallback]);
        if self.0.shared.replicated.refused.contains(key) {
            out.refuse_last();
        }
        true
    }

    /// False if [`Queue::blockage`] has nothing for any key.
    pub fn may_block(&self, of: BlockageOf<'_>) -> bool {
        self.buffer().is_some_and(|buffer| of(buffer).is_some() || self.0.shared.replicated.refused.has_any())
    }

    /// The reason why a message with a record of this key has to wait.
    pub fn blockage(&self, key: u64, of: BlockageOf<'_>) -> Option<DropReason> {
        of(self.buffer()?).or(self
            .0
            .shared
            .replicated
            .refused
            .contains(key)
            .then_some(DropReason::BufferFull))
    }

    /// Counts a record in which U+FFFD has replaced other bytes. The log gets ever fewer of them.
    pub fn count_not_utf8(&self) {
        let total = self.0.shared.not_utf8.fetch_add(1, Ordering::Relaxed) + 1;
        if total.is_power_of_two() && total.ilog2().is_multiple_of(4) {
            tracing::warn!(
                buffer = self.0.shared.name,
                total,
                "A record has lost bytes that are not UTF-8, as JSON cannot carry them: encode such payloads as base64"
            );
        }
    }

    /// Keeps a hold until the records up to this time have had their first answers, see [`QueueOptions::sync_timeout`].
    pub fn hold(&self, created: Epoch, hold: Arc<Hold>) {
        let mut inbox = self.0.shared.inbox.lock();
        if !inbox.is_closed {
            inbox.holds.push((created, hold));
            self.0.shared.wake.notify_one();
        }
    }

    pub fn options(&self) -> QueueOptions {
        self.0.shared.setup().options.clone()
    }

    pub fn metrics(&self) -> QueueMetrics {
        self.0.shared.metrics()
    }

    pub fn reset_metrics(&self) {
        let mut state = self.0.shared.state.lock();
        state.dropped_before_reset += state.machine.stats.dropped;
        state.machine.stats = Stats::default();
        self.0.shared.not_utf8.store(0, Ordering::Relaxed);
        self.0.shared.replicated.consumer.lock().pipeline.stats = Stats::default();
    }

    /// Returns some dead letters, the newest first, and the number of all. Large ones may end the list before its limit.
    pub async fn dead_letters(&self, skip: usize, limit: usize) -> (Vec<DeadLetter>, usize) {
        let (mut page, own) = {
            let state = self.0.shared.state.lock();
            let all = state.machine.dead_letters();
            (Vec::from_iter(all.iter().rev().skip(skip).take(limit).cloned()), all.len())
        };
        let (more, replicated) =
            self.0.shared.replicated.dead_letters(skip.saturating_sub(own), limit - page.len()).await;
        page.extend(more);
        (page, own + replicated)
    }

    /// See [`super::Sink::describe`].
    pub fn describe(&self, record: &Record) -> serde_json::Value {
        self.0.shared.setup().sink.describe(&record.data)
    }

    /// Queues the dead letters as new records, and returns their number.
    pub async fn resend_dead_letters(&self) -> Result<usize, String> {
        let replicated = self.0.shared.replicated.change_dead_letters(LetterQuery::Resend).await?;
        let (shared, created) = (&self.0.shared, Clock::epoch());
        let letters = shared.change(|state| {
            let letters = state.machine.take_dead_letters();
            shared.inbox.lock().bytes_max += letters.iter().map(|letter| letter.record.weight()).sum::<u64>();
            letters
        });
        let count = letters.len();
        shared.push(letters.into_iter().map(|letter| Record { created, ..letter.record }));
        Ok(count + replicated)
    }

    /// Returns their number.
    pub async fn delete_dead_letters(&self) -> Result<usize, String> {
        let replicated = self.0.shared.replicated.change_dead_letters(LetterQuery::Delete).await?;
        Ok(self.0.shared.change(|state| state.machine.take_dead_letters()).len() + replicated)
    }

    /// The age of the oldest record that this node is sending, in milliseconds.
    pub fn head_age_ms(&self) -> Option<u64> {
        let own = self.0.shared.state.lock().machine.oldest();
        let replicated = self.0.shared.replicated.consumer.lock().pipeline.oldest();
        own.into_iter().chain(replicated).min().map(|created| age_ms(Some(created)))
    }

    /// Has that record rejected, unless a running attempt delivers it. Returns false if there is none.
    pub fn skip_head(&self) -> bool {
        self.0.shared.change(|state| {
            let replicated = &mut self.0.shared.replicated.consumer.lock().pipeline;
            let machines = [&mut state.machine, replicated].into_iter().filter(|it| it.oldest().is_some());
            machines.min_by_key(|it| it.oldest()).is_some_and(Pipeline::skip_oldest)
        })
    }

    /// Sends for up to 5 s more. Then records in memory are dropped, and those on disk stay for the next opening.
    pub fn close(&self) {
        self.0.end(Phase::Closing);
    }

    /// Drops and counts all records of this node, without fallbacks, and removes the files. The Raft log keeps its records.
    pub fn delete(&self) {
        self.0.end(Phase::Deleted);
    }

    /// Sends for up to 5 s more, and then does as [`Queue::delete`]. The future gives the number of dropped records.
    pub fn drain_and_delete(&self) -> impl Future<Output = u64> + Send + use<> {
        self.0.change(|state| (state.phase, state.is_doomed) = (state.phase.max(Phase::Closing), true));
        let shared = self.0.shared.clone();
        async move {
            // A new action of the same name may take the queue over, which then does not end.
            if !shared.is_open() {
                let _ = tokio::time::timeout(END_LIMIT, shared.ended()).await;
            }
            shared.state.lock().deleted_records
        }
    }
}

impl Owner {
    fn change(&self, change: impl FnOnce(&mut State)) {
        self.shared.change(|state| (state.generation == self.generation).then(|| change(state)));
    }

    fn end(&self, phase: Phase) {
        self.change(|state| state.phase = state.phase.max(phase));
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.end(Phase::Closing);
    }
}

/// The locks are taken in the order of the fields.
pub(super) struct Shared {
    pub name: String,
    pub own_directory: PathBuf,
    pub state: Mutex<State>,
    setup: Mutex<Arc<Setup>>,
    pub inbox: Mutex<Inbox>,
    pub replicated: Replicated,
    pub wake: Notify,
    pub has_ended: watch::Sender<bool>,
    is_paused: Arc<AtomicBool>,
    not_utf8: AtomicU64,
}

pub(super) struct State {
    pub machine: Pipeline,
    pub phase: Phase,
    /// Its closing ends with its deletion.
    pub is_doomed: bool,
    pub deleted_records: u64,
    generation: u64,
    /// A replaced setup may own handles of queues, so it is dropped after the lock is released.
    replaced: Option<Arc<Setup>>,
    /// Records of the disk buffer that the machine does not have yet.
    pub unread: u64,
    /// False while there may be files whose records are not counted: before they are opened, while they move, and after the end.
    pub is_loaded: bool,
    /// `None` while the buffer is in memory.
    pub disk_bytes: Option<u64>,
    pub dropped_before_reset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Open,
    /// The queue sends its last records, and can still be opened again.
    Closing,
    Closed,
    Deleted,
}

impl Shared {
    pub fn new(
        name: &str,
        own_directory: PathBuf,
        setup: Arc<Setup>,
        log: Option<Buffers>,
        is_paused: Arc<AtomicBool>,
    ) -> Shared {
        let seed = u64::from_ne_bytes(platform::random::bytes());
        let machine = || Pipeline::new(setup.machine_options(), setup.limits(), seed);
        let state = State {
            machine: machine(),
            phase: Phase::Open,
            is_doomed: false,
            deleted_records: 0,
            generation: 0,
            replaced: None,
            unread: 0,
            is_loaded: false,
            disk_bytes: None,
            dropped_before_reset: 0,
        };
        Shared {
            name: name.to_owned(),
            own_directory,
            state: Mutex::new(state),
            inbox: Mutex::new(Inbox { bytes_max: setup.inbox_max(0), ..Inbox::default() }),
            replicated: Replicated::new(name, log, machine()),
            setup: Mutex::new(setup),
            wake: Notify::new(),
            has_ended: watch::Sender::new(false),
            is_paused,
            not_utf8: AtomicU64::new(0),
        }
    }

    fn push(&self, records: impl Iterator<Item = Record>) {
        let mut inbox = self.inbox.lock();
        let (dropped, wakes) = (inbox.add(records), inbox.take_wake());
        let cause = if inbox.is_closed { CLOSED } else { BUFFER_FULL };
        drop(inbox);
        if wakes {
            self.wake.notify_one();
        }
        dropped.iter().for_each(|record| self.setup().fail(record, cause));
    }

    /// Changes the state, and wakes the driver and the consumer.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let (result, _replaced) = (change(&mut state), state.replaced.take());
        drop(state);
        self.wake.notify_one();
        self.replicated.wake.notify_one();
        result
    }

    pub fn setup(&self) -> Arc<Setup> {
        self.setup.lock().clone()
    }

    fn replace_setup(&self, state: &mut State, setup: Arc<Setup>) {
        state.replaced = Some(std::mem::replace(&mut *self.setup.lock(), setup));
    }

    pub fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    pub fn is_closed(&self) -> bool {
        self.state.lock().phase >= Phase::Closed
    }

    pub async fn ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    pub fn metrics(&self) -> QueueMetrics {
        let state = self.state.lock();
        let setup = self.setup();
        let (max_bytes, is_replicated) =
            (setup.options.bytes_max, setup.options.storage == Storage::Replicated);
        let max_dead_letter_bytes = if is_replicated { setup.options.letter_limit().bytes() } else { 0 };
        drop(setup);
        let (machine, inbox) = (&state.machine, self.inbox.lock());
        let dead_letters = machine.dead_letters().len() as u64;
        let mut metrics = QueueMetrics {
            failed: inbox.dropped,
            dropped: inbox.dropped,
            dead_letters,
            max_bytes,
            max_dead_letter_bytes,
            not_utf8: self.not_utf8.load(Ordering::Relaxed),
            ..QueueMetrics::default()
        };
        metrics.add_stats(machine);
        metrics.add_backlog(
            inbox.records.len() as u64,
            inbox.bytes,
            inbox.records.front().map(|record| record.created),
        );
        metrics.add_backlog(
            machine.queued() + state.unread,
            state.disk_bytes.unwrap_or(machine.queued_bytes()),
            machine.oldest(),
        );
        drop(inbox);
        self.replicated.add_to(&mut metrics);
        metrics
    }
}
