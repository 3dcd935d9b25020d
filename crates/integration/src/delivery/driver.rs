//! The task of one queue. It moves records between the inbox, the disk buffer, the pipeline state machine and the sink.

use std::borrow::Cow;
use std::mem::take;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::OptionFuture;
use mqtt::{Epoch, Now};
use pipeline::{BUFFER_FULL, Batch, Capacity, DeadLetterLimit, Effects, Outcome, Record, Time};
use platform::Clock;
use platform::abort_on_panic::AbortOnPanic;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::alarms::{Alarms, QueueSnapshot};
use super::attempts::SendAttempts;
use super::disk::{DiskBuffer, DiskJob, DiskJobReport, await_job};
use super::hand_over::PeerSink;
use super::holds::DelayedAcks;
use super::metrics::age_ms;
use super::options::{QueueSetup, READ_BYTES_MIN, Storage, UNWRITTEN_BYTES_MAX, WINDOW_BYTES};
use super::queue::{CLOSED, Phase, QueueState, SharedQueue};
use super::sink::Sink;

/// Time for which a queue keeps sending its remaining records after it is closed.
pub(super) const CLOSE_MS: u64 = 5_000;
/// Time in which the last records of a stopping node reach the Raft log and their consumer.
const LOG_MS: u64 = 300;
/// Interval of disk syncs and alarm checks, while the queue has records or active alarms.
const TICK_MS: u64 = 1_000;
/// Delay before the next attempt to open a buffer directory after a failure.
const REOPEN_MS: u64 = 5_000;
/// Time that the sink gets for a record before a hand-over begins. So the records of a working sink keep their order.
const HAND_OVER_AGE_MS: u64 = 1_000;
const LETTERS_FULL: &str = "the dead letters are at their limit";
/// Minimum number of bytes by which dead letters may exceed their limit before all keys are refused, as in the Raft log.
const LETTER_EXCESS_MIN: u64 = 64 << 20;

pub(super) struct Driver {
    shared: Arc<SharedQueue>,
    setup: Arc<QueueSetup>,
    /// The size limit at the last tick. Reading it may ask the file system.
    bytes_max: u64,
    letter_limit: DeadLetterLimit,
    has_unsynced_letters: bool,
    /// True from a tick until the dead letters have been synced.
    are_letters_due: bool,
    letter_fault: Option<String>,
    started: Instant,
    effects: Effects,
    attempts: SendAttempts,
    holds: DelayedAcks,
    peers: Option<Arc<PeerSink>>,
    /// True while `peers` gets the records instead of the sink.
    sends_to_peers: bool,
    /// The sequence number for the next record of a memory buffer. A disk buffer numbers its records itself.
    next_number: u64,
    disk: Option<DiskState>,
    disk_fault: Option<String>,
    reopen_at: Now,
    fetch_at: Option<Now>,
    tick_at: Option<Now>,
    close_at: Option<Now>,
    drop_cause: &'static str,
    alarms: Alarms,
}

struct DiskState {
    buffer: DiskBuffer,
    running: Option<JoinHandle<DiskJobReport>>,
    /// The work for the next disk job, collected since the last job started.
    next: DiskJob,
    is_synced: bool,
    has_read_failed: bool,
}

impl DiskState {
    fn new(buffer: DiskBuffer) -> DiskState {
        DiskState { buffer, running: None, next: DiskJob::default(), is_synced: false, has_read_failed: false }
    }
}

/// The action that the driver takes after an iteration of its loop.
enum NextAction {
    Wait(Option<Now>),
    ChangeStorage,
    StoreLetters,
    End,
}

impl Driver {
    pub fn new(shared: Arc<SharedQueue>, alarms: Alarms) -> Driver {
        Driver {
            setup: shared.setup(),
            peers: shared.setup().node.clone().map(|node| Arc::new(PeerSink::new(node, &shared.name))),
            sends_to_peers: false,
            shared,
            bytes_max: 0,
            letter_limit: DeadLetterLimit::default(),
            has_unsynced_letters: false,
            are_letters_due: false,
            letter_fault: None,
            started: Instant::now(),
            effects: Effects::default(),
            attempts: SendAttempts::default(),
            holds: DelayedAcks::default(),
            next_number: 0,
            disk: None,
            disk_fault: None,
            reopen_at: Now(0),
            fetch_at: None,
            tick_at: None,
            close_at: None,
            drop_cause: BUFFER_FULL,
            alarms,
        }
    }

    pub async fn run(mut self) {
        let _guard = AbortOnPanic;
        let mut timer = pin!(sleep_until(self.started));
        self.with_state(Driver::configure);
        self.letter_fault = self.shared.letters.open().await.err();
        // The buffer may have been on disk before the node restarted.
        let own = &self.shared.own_directory;
        if self.setup.directory.as_ref() != Some(own) && own.exists() {
            self.disk = DiskBuffer::open(own.clone()).await.ok().map(DiskState::new);
        }
        // Opens the files first, so that they are removed even if the queue is deleted immediately.
        self.change_storage(self.setup.directory.clone()).await;
        loop {
            let wake_at = match self.with_state(Driver::run_iteration) {
                NextAction::StoreLetters => {
                    self.store_letters().await;
                    continue;
                }
                NextAction::Wait(time) => time.map(|time| self.started + Duration::from_millis(time.0)),
                NextAction::ChangeStorage => {
                    self.change_storage(self.setup.directory.clone()).await;
                    continue;
                }
                NextAction::End => return self.shut_down().await,
            };
            if let Some(time) = wake_at.filter(|time| *time != timer.deadline()) {
                timer.as_mut().reset(time);
            }
            let job = self.disk.as_mut().and_then(|disk| disk.running.as_mut()).map(await_job);
            tokio::select! {
                Some(ended) = self.attempts.next() => self.complete_batch(ended),
                Some(report) = OptionFuture::from(job) => self.apply_disk_report(report),
                () = self.shared.wake.notified() => {}
                () = &mut timer, if wake_at.is_some() => {}
            }
            // A sink that answers at once must not keep the other queues waiting.
            tokio::task::consume_budget().await;
        }
    }

    /// Runs `step` while the state is locked, and then runs the fallbacks of failed records without the lock.
    fn with_state<T>(&mut self, step: impl FnOnce(&mut Driver, &mut QueueState, Time) -> T) -> T {
        let (shared, _replaced_setup) = (self.shared.clone(), self.setup.clone());
        let time = Time { now: Now(self.started.elapsed().as_millis() as u64), epoch: Clock::epoch() };
        let keeps_failed = self.setup.stores_dead_letters();
        let result = shared.traced(
            &mut *shared.state.lock(),
            |it| &mut it.machine,
            keeps_failed,
            |state| {
                let result = step(self, state, time);
                self.add_letters(time.epoch);
                result
            },
        );
        for (_, record, cause) in take(&mut self.effects.failed) {
            // A constant cause is the reason for a drop. A rejection has an owned text from the sink, and is not kept here.
            if let Cow::Borrowed(cause) = cause {
                self.drop_cause = cause;
            }
            self.setup.report_failure(&record, &cause);
        }
        self.queue_finished_for_disk();
        result
    }

    /// Makes dead letters of the failed records. The state must be locked, so that no count misses them.
    fn add_letters(&mut self, now: Epoch) {
        let letters = &self.shared.letters;
        for (_, record, cause) in self.effects.failed.iter().filter(|_| self.setup.stores_dead_letters()) {
            letters.add(record, now, cause);
            if matches!(self.letter_limit, DeadLetterLimit::RefuseKeys(limit) if letters.bytes() >= limit) {
                letters.refused.add(vec![record.key]);
            }
            self.has_unsynced_letters = true;
        }
    }

    /// Writes the dead letters, and syncs them if that is due. After a failure the next tick tries again.
    async fn store_letters(&mut self) {
        let (letters, syncs) = (&self.shared.letters, self.must_sync_letters());
        let bytes_max = if let DeadLetterLimit::KeepNewest(bytes) = self.letter_limit { bytes } else { u64::MAX };
        let opened = if self.letter_fault.is_some() { letters.open().await } else { Ok(()) };
        let written = opened.and(letters.write(bytes_max).await);
        let synced = if syncs { letters.sync().await } else { Ok(()) };
        if let Ok(dropped @ 1..) = written {
            self.count_drops(&DiskJobReport { dropped, drop_cause: Some(LETTERS_FULL), ..DiskJobReport::default() });
        }
        self.letter_fault = written.and(synced).err();
        (self.has_unsynced_letters, self.are_letters_due) = (!syncs || self.letter_fault.is_some(), false);
    }

    /// Dead letters are synced at each tick, and before a sync of the buffer, which makes the buffer forget their records.
    fn must_sync_letters(&self) -> bool {
        let syncs_buffer = self.disk.as_ref().is_some_and(|disk| disk.next.syncs && disk.running.is_none());
        self.are_letters_due || (self.has_unsynced_letters && syncs_buffer)
    }

    fn queue_finished_for_disk(&mut self) {
        match &mut self.disk {
            Some(disk) => disk.next.finished.append(&mut self.effects.finished),
            None => self.effects.finished.clear(),
        }
        self.effects.finished.shrink_to(1_024);
    }

    fn run_iteration(&mut self, state: &mut QueueState, time: Time) -> NextAction {
        let (setup, is_closing) = (self.shared.setup(), state.phase != Phase::Open);
        if !Arc::ptr_eq(&setup, &self.setup) || is_closing != self.close_at.is_some() {
            (self.setup, self.reopen_at) = (setup, time.now);
            self.close_at = is_closing.then(|| time.now.plus(CLOSE_MS));
            self.configure(state, time);
        }
        self.tick(state, time.now);
        // The storage can change only while no batch and no disk job is running, so no new ones are started until then.
        let is_moving = self.needs_storage_change() && time.now >= self.reopen_at && state.phase <= Phase::Closing;
        if is_moving && self.attempts.is_empty() && !self.is_disk_job_running() {
            state.is_loaded = false;
            return NextAction::ChangeStorage;
        }
        if state.phase == Phase::Closing && !state.is_doomed && self.waits_for_log(time.now) {
            self.fetch_at = Some(time.now.plus(LOG_MS / 10));
        } else if self.is_ready_to_end(state, time.now) {
            state.phase = state.phase.max(if state.is_doomed { Phase::Deleted } else { Phase::Closed });
            return NextAction::End;
        }
        // The disk of a node that leaves keeps nothing, so its acknowledgements wait for the sink or a peer.
        let is_synced =
            self.disk.as_ref().is_some_and(|disk| disk.is_synced && disk.running.is_none() && disk.next.new.is_empty());
        if is_synced && self.setup.options.storage == Storage::Synced && !self.shared.is_handing_over() {
            self.holds.release_all();
        }
        self.fetch_from_inbox(state, time);
        let has_room_for_letters = self.shared.letters.unwritten_bytes() < UNWRITTEN_BYTES_MAX;
        let may_send = !is_moving && !self.shared.is_paused() && has_room_for_letters;
        if state.is_doomed && self.close_at.is_some_and(|at| time.now.plus(CLOSE_MS / 2) >= at) {
            // Stops waiting for earlier events in other buffers, because held records would be lost when the queue closes.
            state.machine.turns.stop_waiting();
        }
        let peers = self.choose_peers(state, time);
        if may_send {
            state.machine.set_limits(peers.as_ref().map_or_else(|| self.setup.limits(), |peers| peers.limits()));
            state.machine.run_due_work(time, &mut self.effects);
        }
        for batch in self.effects.batches.drain(..) {
            self.attempts.start(peers.as_ref().unwrap_or(&self.setup.sink), batch);
        }
        state.is_loaded = true;
        self.setup.wake_gate_if_needed(&state.machine);
        if self.must_store_letters() {
            return NextAction::StoreLetters;
        }
        self.start_disk_job(state);
        self.update_inbox_limits(state);
        let machine_at = state.machine.wake_at(time).filter(|_| may_send);
        let holds_at = self.holds.release(|| oldest_unanswered(&self.shared, &self.setup, state), time.now);
        NextAction::Wait([machine_at, holds_at, self.fetch_at, self.tick_at, self.close_at].into_iter().flatten().min())
    }

    fn must_store_letters(&self) -> bool {
        let has_failed = !self.effects.failed.is_empty() && self.setup.stores_dead_letters();
        let has_work = has_failed || self.shared.letters.unwritten_bytes() > 0 || self.must_sync_letters();
        self.are_letters_due || (has_work && self.letter_fault.is_none())
    }

    /// Returns the sink of the peers while the queue hands its records over.
    fn choose_peers(&mut self, state: &mut QueueState, time: Time) -> Option<Arc<dyn Sink>> {
        let is_late = || self.sends_to_peers || age_ms(state.machine.oldest_created_at()) >= HAND_OVER_AGE_MS;
        let is_wanted = self.shared.is_handing_over() && !state.is_doomed && is_late();
        let peers = self.peers.as_ref().filter(|peers| is_wanted && peers.is_usable()).cloned();
        if std::mem::replace(&mut self.sends_to_peers, peers.is_some()) != peers.is_some() {
            self.attempts.cancel();
            self.configure(state, time);
        }
        Some(peers?)
    }

    fn configure(&mut self, state: &mut QueueState, time: Time) {
        (self.bytes_max, self.letter_limit) = (self.setup.bytes_max(), self.setup.dead_letter_limit());
        // The limit may be lower now.
        self.has_unsynced_letters |= self.shared.letters.count() > 0;
        let mut options = self.setup.pipeline_options();
        if self.disk.is_some() {
            options.capacity = Capacity::Window(WINDOW_BYTES);
        } else if self.setup.directory.is_none() {
            self.disk_fault = None;
        } else if self.disk_fault.is_none() {
            // The records are about to move to disk, so the memory limit must not drop any of them.
            options.capacity = Capacity::Buffer(self.setup.memory_max().max(state.machine.bytes()));
        }
        if self.close_at.is_some() {
            options.batch_ms = 0;
        }
        state.machine.configure(options, time, &mut self.effects);
    }

    fn needs_storage_change(&self) -> bool {
        self.disk.as_ref().map(|disk| &disk.buffer.directory) != self.setup.directory.as_ref()
    }

    fn is_disk_job_running(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.running.is_some())
    }

    /// True while a closing queue sends records of the Raft log that no other node could send.
    fn waits_for_log(&self, now: Now) -> bool {
        let (consumer, close_at) = (self.shared.replicated.consumer.lock(), self.close_at.unwrap_or_default());
        let is_alone = self.setup.node.as_ref().is_some_and(|node| !node.has_peers());
        let may_have_records = now.plus(CLOSE_MS - LOG_MS) < close_at || consumer.status().records > 0;
        let can_send = now < close_at && consumer.failing_since().is_none() && !self.shared.is_paused();
        self.setup.options.storage == Storage::Replicated && is_alone && may_have_records && can_send
    }

    fn is_ready_to_end(&self, state: &QueueState, now: Now) -> bool {
        let Some(close_at) = self.close_at else { return false };
        let is_empty = state.machine.queued_count() + state.unread == 0 && self.shared.inbox.lock().records.is_empty();
        // If the records will be safe on disk, closing does not wait for a failing receiver, or for the end of a pause.
        let is_stored = !state.is_doomed && self.disk_fault.is_none() && self.attempts.is_empty();
        state.phase == Phase::Deleted
            || now >= close_at
            || is_empty
            || (is_stored && (state.machine.failing_since().is_some() || self.shared.is_paused()))
    }

    /// Takes the records from the inbox. While a disk job runs, they stay in the inbox, up to its size limit.
    fn fetch_from_inbox(&mut self, state: &mut QueueState, time: Time) {
        self.fetch_at.take_if(|at| *at <= time.now);
        let mut inbox = self.shared.inbox.lock();
        state.machine.stats.dropped_full += inbox.dropped;
        state.machine.stats.dropped += take(&mut inbox.dropped);
        if self.setup.options.storage != Storage::Synced {
            let sync_ms = self.setup.options.sync_timeout.unwrap_or_default().as_millis() as u64;
            self.holds.add(&mut inbox.holds, Some(time.now.plus(sync_ms)));
        } else if !inbox.holds.is_empty() && !self.is_disk_job_running() {
            // A record enters the inbox before its hold, so the next job syncs the records of all these.
            self.holds.add(&mut inbox.holds, None);
            self.disk.iter_mut().for_each(|disk| disk.next.syncs = true);
        }
        if self.is_disk_job_running() || inbox.records.is_empty() {
            return;
        }
        inbox.bytes_max = self.setup.inbox_max(state.machine.bytes() + inbox.bytes);
        let records = inbox.take();
        drop(inbox);
        let interval = self.setup.fetch_interval_ms();
        self.fetch_at = self.fetch_at.or((interval > 0).then(|| time.now.plus(interval)));
        self.tick_at.get_or_insert(time.now.plus(TICK_MS));
        self.buffer_records(records, state, time);
    }

    fn buffer_records(&mut self, mut records: Vec<Record>, state: &mut QueueState, time: Time) {
        if let Some(disk) = &mut self.disk {
            state.unread += records.len() as u64;
            if state.machine.free_window_bytes() < READ_BYTES_MIN {
                records.iter().for_each(|record| state.machine.offer_sample(record));
            }
            return disk.next.new.append(&mut records);
        }
        for record in records {
            self.next_number += 1;
            state.machine.push(self.next_number, record, time, &mut self.effects);
        }
    }

    /// Sets the size limit of the inbox, and the number of records at which the inbox wakes the driver.
    fn update_inbox_limits(&self, state: &QueueState) {
        let mut inbox = self.shared.inbox.lock();
        let count = if self.fetch_at.is_some() { self.setup.options.batch_size.max(1) } else { 1 };
        inbox.bytes_max = self.setup.inbox_max(state.machine.bytes());
        // While the disk fails, the records are in memory.
        let bytes_max = self.bytes_max.min(if self.disk_fault.is_some() { WINDOW_BYTES } else { u64::MAX });
        let (letter_bytes, letter_limit) = (self.shared.letters.bytes(), self.letter_limit.bytes());
        if letter_bytes < letter_limit && self.shared.letters.refused.has_any() {
            self.shared.letters.refused.clear();
        }
        let excess_max = self.bytes_max.saturating_mul(2).max(LETTER_EXCESS_MIN);
        let is_full = state.disk_bytes.unwrap_or(state.machine.bytes()) >= bytes_max
            || letter_bytes >= letter_limit.saturating_add(excess_max);
        self.shared.is_full.store(is_full || inbox.bytes >= UNWRITTEN_BYTES_MAX / 2, Ordering::Relaxed);
        inbox.wake_at = (!self.is_disk_job_running()).then_some(count);
        if inbox.take_wake_request() {
            self.shared.wake.notify_one();
        }
    }

    fn complete_batch(&mut self, (batch, outcomes): (Batch, Vec<Outcome>)) {
        self.with_state(|driver, state, time| {
            state.machine.complete_attempt(batch, outcomes, time, &mut driver.effects)
        });
    }

    fn start_disk_job(&mut self, state: &QueueState) {
        self.queue_finished_for_disk();
        let Some(disk) = self.disk.as_mut().filter(|disk| disk.running.is_none()) else { return };
        let room = state.machine.free_window_bytes();
        disk.next.room = if state.unread > 0 && room >= READ_BYTES_MIN { room } else { 0 };
        // A failed read is retried with the next sync.
        if disk.next.syncs || !disk.next.new.is_empty() || (disk.next.room > 0 && !disk.has_read_failed) {
            disk.running = Some(disk.buffer.spawn_job(take(&mut disk.next), &self.setup));
        }
    }

    fn apply_disk_report(&mut self, report: DiskJobReport) {
        if let Some(disk) = &mut self.disk {
            (disk.running, disk.is_synced, disk.has_read_failed) = (None, report.is_synced, report.has_read_failed);
        }
        self.count_drops(&report);
        if report.fault.is_some() || report.is_synced {
            self.disk_fault = report.fault.or(self.disk_fault.take().filter(|_| self.needs_storage_change()));
        }
        self.with_state(|driver, state, time| {
            (state.unread, state.disk_bytes) = (report.unread, Some(report.bytes));
            state.machine.drop_before(report.first, BUFFER_FULL, &mut driver.effects);
            for (number, record) in report.read {
                state.machine.push(number, record, time, &mut driver.effects);
            }
        });
    }

    fn count_drops(&mut self, report: &DiskJobReport) {
        self.drop_cause = report.drop_cause.unwrap_or(self.drop_cause);
        let stats = &mut self.shared.state.lock().machine.stats;
        stats.dropped += report.dropped;
        stats.dropped_full += report.dropped_full;
    }

    /// Requests a disk sync and updates the alarms, once a second. An idle queue has no timer.
    fn tick(&mut self, state: &QueueState, now: Now) {
        if now < *self.tick_at.get_or_insert(now.plus(TICK_MS)) {
            return;
        }
        (self.bytes_max, self.letter_limit) = (self.setup.bytes_max(), self.setup.dead_letter_limit());
        self.are_letters_due = self.has_unsynced_letters || self.letter_fault.is_some();
        let (machine, stats) = (&state.machine, &state.machine.stats);
        let has_records = machine.queued_count() + state.unread > 0;
        let sample = QueueSnapshot {
            bytes: state.disk_bytes.unwrap_or(machine.bytes()),
            bytes_max: if self.disk.is_some() { self.bytes_max } else { self.setup.memory_max() },
            queued: machine.queued_count() + state.unread,
            oldest_ms: age_ms(machine.oldest_created_at()),
            batch_time: self.setup.options.batch_time,
            dead_letters: machine.dead_letters().len() as u64 + self.shared.letters.count(),
            refused_keys: self.shared.letters.refused.count(),
            dropped: state.dropped_before_reset + stats.dropped,
            drop_cause: self.drop_cause,
            rejected: stats.rejected,
            retried: stats.retried,
            failing_since: machine.failing_since().filter(|_| has_records),
            last_error: stats.last_error.clone().unwrap_or_default(),
            disk_fault: self.disk_fault.clone().or(self.letter_fault.clone()),
        };
        self.alarms.update(&sample, now);
        if let Some(disk) = &mut self.disk {
            disk.next.syncs |= !disk.is_synced
                || disk.running.is_some()
                || self.disk_fault.is_some()
                || !disk.next.finished.is_empty();
        }
        self.tick_at = (has_records || self.alarms.is_any_active()).then(|| now.plus(TICK_MS));
    }

    /// Moves all records to a directory, or to memory. If the directory cannot be opened, the records stay where they are.
    async fn change_storage(&mut self, directory: Option<PathBuf>) {
        let opened = OptionFuture::from(directory.map(DiskBuffer::open)).await.transpose();
        self.disk_fault = opened.as_ref().err().cloned();
        let Ok(buffer) = opened else {
            return self.with_state(|driver, state, time| {
                driver.reopen_at = time.now.plus(REOPEN_MS);
                driver.configure(state, time);
            });
        };
        let old = std::mem::replace(&mut self.disk, buffer.map(DiskState::new));
        self.with_state(|driver, state, time| {
            let records = state.machine.take_waiting();
            (state.unread, state.disk_bytes) = (0, None);
            driver.configure(state, time);
            driver.buffer_records(records, state, time);
        });
        self.sync().await;
        let Some(old) = old else { return };
        loop {
            let report =
                await_job(old.buffer.spawn_job(DiskJob { room: WINDOW_BYTES, ..DiskJob::default() }, &self.setup))
                    .await;
            self.count_drops(&report);
            let records = report.read.into_iter().map(|(_, record)| record).collect();
            self.with_state(|driver, state, time| driver.buffer_records(records, state, time));
            self.sync().await;
            if report.unread == 0 {
                return old.buffer.remove().await;
            } else if report.has_read_failed {
                return tracing::error!(
                    buffer = self.shared.name,
                    error = report.fault,
                    "Records stay in the former directory of a buffer"
                );
            }
        }
    }

    /// Writes and syncs the disk buffer, if there is one. No disk job may be running when this is called.
    async fn sync(&mut self) {
        if self.has_unsynced_letters {
            self.are_letters_due = true;
            self.store_letters().await;
        }
        if let Some(disk) = &mut self.disk {
            let job = disk.buffer.spawn_job(DiskJob { room: 0, syncs: true, ..take(&mut disk.next) }, &self.setup);
            self.apply_disk_report(await_job(job).await);
        }
    }

    async fn shut_down(mut self) {
        self.attempts.cancel();
        while let Some(ended) = self.attempts.next().await {
            self.complete_batch(ended);
        }
        if let Some(job) = self.disk.as_mut().and_then(|disk| disk.running.take()) {
            self.apply_disk_report(await_job(job).await);
        }
        let last = self.shared.inbox.lock().close();
        let has_records_to_keep = self.with_state(|driver, state, time| {
            driver.buffer_records(last, state, time);
            state.phase != Phase::Deleted && state.machine.queued_count() > 0
        });
        if has_records_to_keep && self.disk.is_none() && self.setup.options.storage != Storage::Transient {
            self.change_storage(Some(self.shared.own_directory.clone())).await;
        }
        self.sync().await;
        self.shared.inbox.lock().holds.clear();
        let (records, is_deleted) = self.with_state(|driver, state, _| {
            let (records, is_deleted) =
                (state.machine.queued_count() + take(&mut state.unread), state.phase == Phase::Deleted);
            if is_deleted {
                state.machine.stats.dropped += records;
                state.deleted_records = records;
            } else if driver.disk.is_none() {
                state.machine.drop_before(u64::MAX, CLOSED, &mut driver.effects);
            }
            state.machine.take_waiting();
            (state.disk_bytes, state.is_loaded) = (None, driver.disk.is_none() || records == 0);
            (records, is_deleted)
        });
        let buffer = &self.shared.name;
        match &self.disk_fault {
            _ if records == 0 => {}
            _ if is_deleted => tracing::warn!(buffer, records, "A buffer is deleted with its records"),
            _ if self.disk.is_none() && self.setup.options.on_failure.is_some() => {
                tracing::warn!(buffer, records, "A buffer in memory is closed, and its records go to the fallbacks")
            }
            _ if self.disk.is_none() => {
                tracing::error!(buffer, records, "A buffer in memory is closed, and its records are lost")
            }
            Some(error) => {
                tracing::error!(buffer, error, "A buffer is closed, and has not stored its last records")
            }
            None => tracing::info!(buffer, records, "A buffer is closed, and its records stay on disk"),
        }
        if let Some(disk) = self.disk.take().filter(|_| is_deleted) {
            disk.buffer.remove().await;
        }
        let letters = &self.shared.letters;
        let deleted = if is_deleted { letters.delete_before(u64::MAX).await } else { Ok(0) };
        if let Err(error) = deleted.and(letters.close().await) {
            tracing::error!(buffer, error, "A buffer is closed, and has not stored or removed its dead letters");
        }
        self.alarms.clear_all();
    }
}

/// The creation time of the oldest record that an acknowledgement waits for. A `sync` action waits for no failing receiver.
fn oldest_unanswered(shared: &SharedQueue, setup: &QueueSetup, state: &QueueState) -> Option<Epoch> {
    if setup.options.storage == Storage::Synced {
        return shared.oldest_own_record(state);
    }
    let oldest = state.machine.oldest_created_at().or_else(|| shared.oldest_own_record(state));
    oldest.filter(|_| state.machine.failing_since().is_none())
}
