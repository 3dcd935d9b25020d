//! The handle of a queue, and the state that it shares with the driver.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker::replica::{Buffer, DeadLetterQuery, RecordTrigger, Records};
use broker::{BackpressureLookup, DropReason};
use mqtt::{Epoch, QoS};
use node::{AckHold, SinkBuffersHandle};
use parking_lot::Mutex;
use pipeline::{BUFFER_FULL, DeadLetter, Outcome, Pipeline, Record, StampReader, Stats, format};
use platform::Clock;
use tokio::sync::{Notify, oneshot, watch};

use super::gate::{OrderingGate, stamp_of};
use super::hand_over;
use super::holds::Hold;
use super::inbox::Inbox;
use super::letters::StoredLetters;
use super::metrics::{QueueMetrics, age_ms};
use super::options::{QueueOptions, QueueSetup, Storage, UNWRITTEN_BYTES_MAX};
use super::relay::{Reassembly, RelayAnswer, RelayPart};
use super::replicated::ReplicatedState;
use super::trace::RecordTrace;

pub(super) const CLOSED: &str = "the buffer was closed";
/// Time for a closed queue to send its last records and to remove its files.
const END_LIMIT: Duration = Duration::from_secs(15);

/// A handle of the buffer in front of a sink, usable from any thread without blocking. Dropping the last clone closes it.
#[derive(Clone)]
pub struct Queue(Arc<QueueOwner>);

/// The handle from one `open` call on a queue. Only the handle of the latest call can change or close the queue.
struct QueueOwner {
    shared: Arc<SharedQueue>,
    generation: u64,
    is_replicated: bool,
    is_synced: bool,
    gate: Option<Arc<OrderingGate>>,
}

impl Queue {
    /// Takes over a queue as its new owner. Returns `None` if the queue is already closed or deleted.
    pub(super) fn attach(shared: &Arc<SharedQueue>, setup: &Arc<QueueSetup>) -> Option<Queue> {
        shared.change(|state| {
            (state.phase <= Phase::Closing).then(|| {
                (state.phase, state.generation) = (Phase::Open, state.generation + 1);
                state.is_doomed = false;
                state.replaced = Some(std::mem::replace(&mut *shared.setup.lock(), setup.clone()));
                let is_replicated = setup.options.storage == Storage::Replicated;
                let gate = setup.options.gate.clone().inspect(|gate| gate.add_queue(shared));
                let stamp_of = gate.as_ref().map(|_| stamp_of as StampReader);
                state.machine.turns.stamp_of = stamp_of;
                shared.replicated.consumer.lock().pipeline.turns.stamp_of = stamp_of;
                Queue(Arc::new(QueueOwner {
                    shared: shared.clone(),
                    generation: state.generation,
                    is_replicated,
                    is_synced: setup.options.storage == Storage::Synced,
                    gate,
                }))
            })
        })
    }

    pub fn push(&self, record: Record) {
        self.0.shared.push(std::iter::once(record));
    }

    /// Moves all records from `records` into the queue.
    pub fn push_all(&self, records: &mut Vec<Record>) {
        if !records.is_empty() {
            self.0.shared.push(records.drain(..));
        }
    }

    /// The buffer of the queue in the Raft log, if the queue was opened with [`Storage::Replicated`].
    pub fn replicated_buffer(&self) -> Option<&Arc<Buffer>> {
        self.0.is_replicated.then_some(&self.0.shared.replicated.buffer)
    }

    /// See [`Storage::is_durable`].
    pub fn is_durable(&self) -> bool {
        self.0.is_replicated || self.0.is_synced
    }

    /// True if the acknowledgement of a message must wait by [`Queue::delay_ack`] until its record is on disk.
    pub fn syncs_before_ack(&self) -> bool {
        self.0.is_synced
    }

    pub fn gate(&self) -> Option<&OrderingGate> {
        self.0.gate.as_deref()
    }

    /// Adds a record to `out`, the batch for the Raft log. If the queue is not replicated, returns the record for a normal
    /// push, unless a full durable buffer takes no such record.
    #[must_use]
    pub fn try_add_to_raft_batch(&self, record: Record, out: &mut Records) -> Option<Record> {
        let Record { key, created, data, fallback } = &record;
        (!self.try_add_parts_to_raft_batch(*key, *created, [data, fallback], out)).then_some(record)
    }

    /// Like [`Queue::try_add_to_raft_batch`], but takes the parts of a record. Returns false if it needs a normal push.
    pub fn try_add_parts_to_raft_batch(
        &self,
        key: u64,
        created: Epoch,
        [data, fallback]: [&[u8]; 2],
        out: &mut Records,
    ) -> bool {
        let Some(buffer) = self.replicated_buffer() else { return self.0.is_synced && !self.admit_to_disk(key, out) };
        out.push(buffer, key, created, &[&format::encode_header(key, data, fallback), data, fallback]);
        if self.0.shared.replicated.refused.contains(key) {
            out.refuse_last();
        }
        true
    }

    /// A publisher that gets an acknowledgement has already waited for room. Other records are dropped, as in the Raft log.
    fn admit_to_disk(&self, key: u64, out: &mut Records) -> bool {
        let is_acknowledged = matches!(out.trigger, RecordTrigger::Published(qos) if qos > QoS::AtMostOnce);
        out.wants_hold |= is_acknowledged;
        let is_admitted = is_acknowledged || !self.does_disk_refuse(key);
        if !is_admitted {
            self.0.shared.inbox.lock().dropped += 1;
        }
        is_admitted
    }

    fn is_disk_full(&self) -> bool {
        self.0.is_synced && self.0.shared.is_full.load(Ordering::Relaxed)
    }

    fn does_disk_refuse(&self, key: u64) -> bool {
        self.is_disk_full() || (self.0.is_synced && self.0.shared.letters.refused.contains(key))
    }

    /// True while a message trace wants to know what becomes of records.
    pub fn is_traced(&self) -> bool {
        self.0.shared.common.trace.is_on()
    }

    /// Returns false if the queue currently applies no back-pressure to any order key.
    pub fn may_apply_backpressure(&self, of: BackpressureLookup<'_>) -> bool {
        self.is_disk_full()
            || self.0.shared.letters.refused.has_any()
            || self
                .replicated_buffer()
                .is_some_and(|buffer| of(buffer, None).is_some() || self.0.shared.replicated.refused.has_any())
    }

    /// The reason for back-pressure on a message whose record would have this order key. `None` if it need not wait.
    pub fn backpressure(&self, key: u64, of: BackpressureLookup<'_>) -> Option<DropReason> {
        if self.does_disk_refuse(key) {
            return Some(DropReason::BufferFull);
        }
        let refused = &self.0.shared.replicated.refused;
        of(self.replicated_buffer()?, Some(key)).or(refused.contains(key).then_some(DropReason::BufferFull))
    }

    /// Counts a record in which invalid UTF-8 was replaced by U+FFFD. Warnings become rarer as the count grows.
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

    /// Delays an acknowledgement for the records up to `created`. See [`QueueOptions::sync_timeout`] and [`Storage::Synced`].
    pub fn delay_ack(&self, created: Epoch, hold: Arc<AckHold>) {
        self.0.shared.delay_ack(created, hold);
    }

    /// Moves `records` into the queue, and delays an acknowledgement if they have to be synced first.
    pub fn push_all_before_ack(&self, records: &mut Vec<Record>, hold: &Arc<AckHold>) {
        if let Some(created) = records.last().map(|last| last.created).filter(|_| self.0.is_synced) {
            self.push_all(records);
            self.delay_ack(created, hold.clone());
        }
    }

    /// Makes a source wait until its records up to `created` are synced, and until there is room for more.
    pub async fn wait_for_disk(&self, created: Epoch) {
        self.0.shared.wait_as_for_ack(created).await;
        while (self.is_disk_full() || self.0.shared.letters.refused.has_any()) && self.0.shared.is_open() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// False if a buffer that drops records is half full. One that keeps all has its own back-pressure.
    pub fn has_room(&self) -> bool {
        self.0.shared.has_room_to_resend()
    }

    /// While the sink is stopped on this node, the lease of a replicated buffer goes to any node that reaches the sink.
    pub fn set_sink_stopped(&self, is_stopped: bool) {
        self.0.change(|_| self.0.shared.replicated.consumer.lock().set_sink_stopped(is_stopped));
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

    /// Returns a page of dead letters, and their total number. The page may be shorter if they are large. The newest dead
    /// letters of each session group come first.
    pub async fn dead_letters(&self, skip: usize, limit: usize) -> Result<(Vec<DeadLetter>, usize), String> {
        let (mut page, own) = {
            let state = self.0.shared.state.lock();
            let all = state.machine.dead_letters();
            (Vec::from_iter(all.iter().rev().skip(skip).take(limit).cloned()), all.len())
        };
        let letters = &self.0.shared.letters;
        page.extend(letters.page(skip.saturating_sub(own), limit - page.len()).await?);
        let own = own + letters.count() as usize;
        // After a short page, the dead letters in the Raft log are only counted.
        let rest = if skip + page.len() < own { 0 } else { limit - page.len() };
        let (more, replicated) = self.0.shared.replicated.dead_letters(skip.saturating_sub(own), rest).await?;
        page.extend(more);
        Ok((page, own + replicated))
    }

    /// See [`super::Sink::describe`].
    pub fn describe(&self, record: &Record) -> serde_json::Value {
        self.0.shared.setup().sink.describe(&record.data)
    }

    /// Queues the dead letters as new records, and returns their number.
    pub async fn resend_dead_letters(&self) -> Result<usize, String> {
        let replicated = self.0.shared.replicated.change_dead_letters(DeadLetterQuery::Resend).await?;
        let shared = &self.0.shared;
        let _turn = shared.resending.lock().await;
        let end = shared.letters.next_number().await?;
        let mut count = shared.resend(shared.change(|state| state.machine.take_dead_letters()));
        while let Some((letters, next)) = shared.letters.oldest(end).await? {
            if !shared.has_room_to_resend() {
                return Err(format!(
                    "the buffer is full or closed after {count} dead letters; resend the others later"
                ));
            }
            count += shared.resend(letters);
            // A dead letter stays until its new record is on disk.
            shared.wait_as_for_ack(Clock::epoch()).await;
            shared.is_open().then_some(()).ok_or(CLOSED)?;
            shared.letters.delete_before(next).await?;
            shared.wake.notify_one();
        }
        Ok(count + replicated)
    }

    /// Deletes all dead letters, and returns their number.
    pub async fn delete_dead_letters(&self) -> Result<usize, String> {
        let replicated = self.0.shared.replicated.change_dead_letters(DeadLetterQuery::Delete).await?;
        let stored = self.0.shared.letters.delete_before(u64::MAX).await? as usize;
        Ok(self.0.shared.change(|state| state.machine.take_dead_letters()).len() + stored + replicated)
    }

    /// The age of the oldest record that this node is sending, in milliseconds.
    pub fn oldest_record_age_ms(&self) -> Option<u64> {
        let own = self.0.shared.state.lock().machine.oldest_created_at();
        let replicated = self.0.shared.replicated.consumer.lock().pipeline.oldest_created_at();
        own.into_iter().chain(replicated).min().map(|created| age_ms(Some(created)))
    }

    /// Rejects the oldest record, unless a running attempt delivers it. Returns false if there is no record.
    pub fn reject_oldest_record(&self) -> bool {
        self.0.shared.change(|state| {
            let replicated = &mut self.0.shared.replicated.consumer.lock().pipeline;
            let machines = [&mut state.machine, replicated].into_iter().filter(|it| it.oldest_created_at().is_some());
            machines.min_by_key(|it| it.oldest_created_at()).is_some_and(Pipeline::skip_oldest)
        })
    }

    /// Closes the queue after at most 5 s of sending. Records in memory are then dropped; records on disk stay for the next
    /// open.
    pub fn close(&self) {
        self.0.advance_phase(Phase::Closing);
    }

    /// Drops and counts all records of this node, without fallbacks, and removes the files. The Raft log keeps its records.
    pub fn delete(&self) {
        self.0.advance_phase(Phase::Deleted);
    }

    /// Keeps sending for up to 5 s, and then acts like [`Queue::delete`]. The future returns the number of dropped records.
    pub fn drain_and_delete(&self) -> impl Future<Output = u64> + Send + use<> {
        self.0.change(|state| (state.phase, state.is_doomed) = (state.phase.max(Phase::Closing), true));
        let shared = self.0.shared.clone();
        async move {
            // A new action of the same name may have taken over the queue. The queue then stays open, so waiting for its end
            // would be pointless.
            if !shared.is_open() {
                let _ = tokio::time::timeout(END_LIMIT, shared.wait_until_ended()).await;
            }
            shared.state.lock().deleted_records
        }
    }
}

impl QueueOwner {
    fn change(&self, change: impl FnOnce(&mut QueueState)) {
        self.shared.change(|state| (state.generation == self.generation).then(|| change(state)));
    }

    fn advance_phase(&self, phase: Phase) {
        self.change(|state| state.phase = state.phase.max(phase));
    }
}

impl Drop for QueueOwner {
    fn drop(&mut self) {
        self.advance_phase(Phase::Closing);
    }
}

/// The state that all queues of a node have in common.
#[derive(Default)]
pub(super) struct Common {
    pub log: Option<SinkBuffersHandle>,
    /// Whether sending is paused. See [`super::Delivery::pause`].
    pub is_paused: AtomicBool,
    /// See [`super::Delivery::hold`].
    pub is_held: AtomicBool,
    /// Has a further reference for each [`super::HandOver`].
    pub hand_overs: Arc<()>,
    pub trace: RecordTrace,
}

/// The state that the handles of a queue share with its tasks. Locks must be taken in the order of the fields.
pub(super) struct SharedQueue {
    pub name: String,
    pub own_directory: PathBuf,
    pub state: Mutex<QueueState>,
    setup: Mutex<Arc<QueueSetup>>,
    pub inbox: Mutex<Inbox>,
    pub replicated: ReplicatedState,
    pub letters: Arc<StoredLetters>,
    /// Two requests at once must not resend the same dead letters.
    resending: tokio::sync::Mutex<()>,
    pub wake: Notify,
    pub has_ended: watch::Sender<bool>,
    pub common: Arc<Common>,
    /// True while the storage of this node has no room. Only [`Storage::Synced`] holds publishers back for that.
    pub is_full: AtomicBool,
    taken_over: Mutex<Reassembly>,
    not_utf8: AtomicU64,
}

pub(super) struct QueueState {
    pub machine: Pipeline,
    pub phase: Phase,
    /// Whether the queue is to be deleted once it has finished closing.
    pub is_doomed: bool,
    pub deleted_records: u64,
    generation: u64,
    /// The previous setup. It may own handles of other queues, so it is dropped only after the lock is released.
    replaced: Option<Arc<QueueSetup>>,
    /// Number of records in the disk buffer that have not been read into the pipeline yet.
    pub unread: u64,
    /// False while the disk buffer may hold records that the metrics do not count: before its files are opened, while they
    /// are moved, and after the queue has ended.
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

impl SharedQueue {
    pub fn new(name: &str, own_directory: PathBuf, setup: Arc<QueueSetup>, common: Arc<Common>) -> SharedQueue {
        let seed = u64::from_ne_bytes(platform::random::bytes());
        let machine = || Pipeline::new(setup.pipeline_options(), setup.limits(), seed);
        let state = QueueState {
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
        SharedQueue {
            name: name.to_owned(),
            letters: StoredLetters::new(&own_directory),
            resending: tokio::sync::Mutex::default(),
            own_directory,
            state: Mutex::new(state),
            inbox: Mutex::new(Inbox { bytes_max: setup.inbox_max(0), ..Inbox::default() }),
            replicated: ReplicatedState::new(name, common.log.clone(), machine()),
            setup: Mutex::new(setup),
            wake: Notify::new(),
            has_ended: watch::Sender::new(false),
            common,
            is_full: AtomicBool::new(false),
            taken_over: Mutex::default(),
            not_utf8: AtomicU64::new(0),
        }
    }

    fn push(&self, records: impl Iterator<Item = Record>) {
        let mut inbox = self.inbox.lock();
        let (dropped, wakes) = (inbox.add(records), inbox.take_wake_request());
        let cause = if inbox.is_closed { CLOSED } else { BUFFER_FULL };
        if inbox.bytes >= UNWRITTEN_BYTES_MAX / 2 {
            self.is_full.store(true, Ordering::Relaxed);
        }
        drop(inbox);
        if wakes {
            self.wake.notify_one();
        }
        dropped.iter().for_each(|record| self.setup().report_failure(record, cause));
    }

    /// A buffer in memory would drop records for further ones. On disk the dead letters only move.
    fn has_room_to_resend(&self) -> bool {
        let QueueMetrics { queued_bytes, max_bytes, .. } = self.metrics();
        self.is_open() && (self.setup().options.storage.is_durable() || queued_bytes < max_bytes / 2)
    }

    /// Queues dead letters as new records, and returns their number.
    fn resend(&self, letters: Vec<DeadLetter>) -> usize {
        let (count, now) = (letters.len(), Clock::epoch());
        self.inbox.lock().bytes_max += letters.iter().map(|letter| letter.record.memory_bytes()).sum::<u64>();
        self.push(letters.into_iter().map(|letter| Record { created: now, ..letter.record }));
        count
    }

    fn delay_ack(&self, created: Epoch, hold: Hold) {
        let mut inbox = self.inbox.lock();
        if !inbox.is_closed {
            inbox.holds.push((created, hold));
            self.wake.notify_one();
        }
    }

    async fn wait_as_for_ack(&self, created: Epoch) {
        let (hold, released) = oneshot::channel::<()>();
        self.delay_ack(created, Arc::new(hold));
        let _ = released.await;
    }

    /// Takes a part of a batch that a peer hands over. The answer to the last part waits as an acknowledgement does.
    pub async fn take_over(&self, part: RelayPart) -> RelayAnswer {
        let wrapped = self.taken_over.lock().add(part)?;
        let records: Vec<_> =
            wrapped.iter().map(hand_over::unwrap).collect::<Option<_>>().ok_or("a record is invalid")?;
        if self.is_full.load(Ordering::Relaxed) || self.is_handing_over() {
            return Err(format!("its buffer {} is full, or is handed over too", self.name));
        }
        let newest = records.iter().map(|record| record.created).max().unwrap_or_default();
        self.push(records.into_iter());
        self.wait_as_for_ack(newest).await;
        if self.is_open() {
            Ok(wrapped.iter().map(|_| Outcome::Delivered.into()).collect())
        } else {
            Err(CLOSED.into())
        }
    }

    pub fn is_handing_over(&self) -> bool {
        Arc::strong_count(&self.common.hand_overs) > 1 && self.setup().options.storage != Storage::Transient
    }

    /// The creation time of the oldest record outside the Raft log. Records that were not read from disk count as very old.
    pub fn oldest_own_record(&self, state: &QueueState) -> Option<Epoch> {
        let in_inbox = || self.inbox.lock().records.front().map(|record| record.created);
        (state.unread > 0).then_some(Epoch(0)).or(state.machine.oldest_created_at()).or_else(in_inbox)
    }

    /// Changes the state, and wakes the driver and the consumer.
    pub fn change<T>(&self, change: impl FnOnce(&mut QueueState) -> T) -> T {
        let mut state = self.state.lock();
        let (result, _replaced) = (change(&mut state), state.replaced.take());
        drop(state);
        self.wake.notify_one();
        self.replicated.wake.notify_one();
        result
    }

    pub fn setup(&self) -> Arc<QueueSetup> {
        self.setup.lock().clone()
    }

    pub fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open
    }

    pub fn is_paused(&self) -> bool {
        self.common.is_paused.load(Ordering::Relaxed) || self.common.is_held.load(Ordering::Relaxed)
    }

    pub fn is_closed(&self) -> bool {
        self.state.lock().phase >= Phase::Closed
    }

    pub async fn wait_until_ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    pub fn metrics(&self) -> QueueMetrics {
        let state = self.state.lock();
        let setup = self.setup();
        let max_bytes = setup.bytes_max();
        let max_dead_letter_bytes = if setup.stores_dead_letters() { setup.dead_letter_limit().bytes() } else { 0 };
        drop(setup);
        let (machine, inbox) = (&state.machine, self.inbox.lock());
        let mut metrics = QueueMetrics {
            failed: inbox.dropped,
            dropped: inbox.dropped,
            dropped_full: inbox.dropped,
            dead_letters: machine.dead_letters().len() as u64 + self.letters.count(),
            dead_letter_bytes: self.letters.bytes(),
            refused_keys: self.letters.refused.count(),
            max_bytes,
            max_dead_letter_bytes,
            not_utf8: self.not_utf8.load(Ordering::Relaxed),
            ..QueueMetrics::default()
        };
        metrics.add_pipeline_stats(machine);
        metrics.add_backlog(
            inbox.records.len() as u64,
            inbox.bytes,
            inbox.records.front().map(|record| record.created),
        );
        metrics.add_backlog(
            machine.queued_count() + state.unread,
            state.disk_bytes.unwrap_or(machine.queued_bytes()),
            machine.oldest_created_at(),
        );
        drop(inbox);
        self.replicated.add_to_metrics(&mut metrics);
        metrics
    }
}
