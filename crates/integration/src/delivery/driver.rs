//! The task of one queue. It moves records between inbox, disk buffer, machine and sink.

use std::borrow::Cow;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use mqtt::{Epoch, Now};
use pipeline::{BUFFER_FULL, Batch, Capacity, Effects, Outcome, Record, Time};
use platform::Clock;
use platform::abort_on_panic::AbortOnPanic;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::alarms::{Alarms, Sample};
use super::attempts::Attempts;
use super::disk::{DiskBuffer, Job, Report, joined};
use super::holds::Holds;
use super::metrics::age_ms;
use super::options::{READ_BYTES_MIN, Setup, WINDOW_BYTES};
use super::queue::{CLOSED, Phase, Shared, State};

/// Time for which a closed queue goes on sending.
pub(super) const CLOSE_MS: u64 = 5_000;
/// Interval of syncs and of the checks for alarms, while there is something to do.
const TICK_MS: u64 = 1_000;
/// Time until a directory that could not be opened is tried again.
const REOPEN_MS: u64 = 5_000;

pub(super) struct Driver {
    shared: Arc<Shared>,
    setup: Arc<Setup>,
    started: Instant,
    effects: Effects,
    attempts: Attempts,
    holds: Holds,
    /// For the next record of a buffer in memory. A disk buffer numbers its records itself.
    next_number: u64,
    disk: Option<Disk>,
    disk_fault: Option<String>,
    reopen_at: Now,
    fetch_at: Option<Now>,
    tick_at: Option<Now>,
    close_at: Option<Now>,
    drop_cause: &'static str,
    alarms: Alarms,
}

struct Disk {
    buffer: DiskBuffer,
    running: Option<JoinHandle<Report>>,
    /// The work that has come up since the last job began.
    next: Job,
    is_synced: bool,
    has_read_failed: bool,
}

impl Disk {
    fn new(buffer: DiskBuffer) -> Disk {
        Disk { buffer, running: None, next: Job::default(), is_synced: false, has_read_failed: false }
    }
}

/// The step after a turn.
enum Next {
    Wait(Option<Now>),
    ChangeStorage,
    End,
}

impl Driver {
    pub fn new(shared: Arc<Shared>, alarms: Alarms) -> Driver {
        Driver {
            setup: shared.setup(),
            shared,
            started: Instant::now(),
            effects: Effects::default(),
            attempts: Attempts::new(),
            holds: Holds::default(),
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
        // The buffer may have been on disk in the last run.
        if self.setup.directory.is_none() && self.shared.own_directory.exists() {
            let opening = DiskBuffer::open(self.shared.own_directory.clone(), self.setup.options.bytes_max);
            self.disk = opening.await.ok().map(Disk::new);
        }
        // The files are opened first, so that even a queue that is deleted at once removes them.
        self.change_storage().await;
        loop {
            let wake_at = match self.with_state(Driver::turn) {
                Next::Wait(time) => time.map(|time| self.started + Duration::from_millis(time.0)),
                Next::ChangeStorage => {
                    self.change_storage().await;
                    continue;
                }
                Next::End => return self.end().await,
            };
            if let Some(time) = wake_at.filter(|time| *time != timer.deadline()) {
                timer.as_mut().reset(time);
            }
            let job = self.disk.as_mut().and_then(|disk| disk.running.as_mut()).map(joined);
            tokio::select! {
                Some(ended) = self.attempts.next() => self.complete(ended),
                Some(report) = OptionFuture::from(job) => self.take_report(report),
                () = self.shared.wake.notified() => {}
                () = &mut timer, if wake_at.is_some() => {}
            }
            // A sink that answers at once must not keep the other queues waiting.
            tokio::task::consume_budget().await;
        }
    }

    /// Runs a step with the lock, and then the fallbacks without it.
    fn with_state<T>(&mut self, step: impl FnOnce(&mut Driver, &mut State, Time) -> T) -> T {
        let (shared, _replaced_setup) = (self.shared.clone(), self.setup.clone());
        let time = Time { now: Now(self.started.elapsed().as_millis() as u64), epoch: Clock::epoch() };
        let result = step(self, &mut shared.state.lock(), time);
        for (record, cause) in take(&mut self.effects.failed) {
            // The causes of rejections come from the sink, and are not constant.
            if let Cow::Borrowed(cause) = cause {
                self.drop_cause = cause;
            }
            self.setup.fail(&record, &cause);
        }
        self.note_finished();
        result
    }

    fn note_finished(&mut self) {
        match &mut self.disk {
            Some(disk) => disk.next.finished.append(&mut self.effects.finished),
            None => self.effects.finished.clear(),
        }
        self.effects.finished.shrink_to(1_024);
    }

    fn turn(&mut self, state: &mut State, time: Time) -> Next {
        let (setup, is_closing) = (self.shared.setup(), state.phase != Phase::Open);
        if !Arc::ptr_eq(&setup, &self.setup) || is_closing != self.close_at.is_some() {
            (self.setup, self.reopen_at) = (setup, time.now);
            self.close_at = is_closing.then(|| time.now.plus(CLOSE_MS));
            self.configure(state, time);
        }
        self.tick(state, time.now);
        // The storage changes when no batch and no job is under way, so none begins meanwhile.
        let is_moving = self.is_misplaced() && time.now >= self.reopen_at && state.phase <= Phase::Closing;
        if is_moving && self.attempts.is_empty() && !self.has_job() {
            state.is_loaded = false;
            return Next::ChangeStorage;
        }
        if self.has_ended(state, time.now) {
            state.phase = state.phase.max(if state.is_doomed { Phase::Deleted } else { Phase::Closed });
            return Next::End;
        }
        self.fetch(state, time);
        let may_send = !is_moving && (is_closing || !self.shared.is_paused());
        if (self.disk.is_none() || state.is_doomed)
            && self.close_at.is_some_and(|at| time.now.plus(CLOSE_MS / 2) >= at)
        {
            // The records would be lost with the memory.
            state.machine.turns.give_up();
        }
        if may_send {
            state.machine.set_limits(self.setup.limits());
            state.machine.advance(time, &mut self.effects);
        }
        for batch in self.effects.batches.drain(..) {
            self.attempts.start(&self.setup.sink, batch);
        }
        state.is_loaded = true;
        self.setup.seek_turns(&state.machine);
        self.start_job(state);
        self.arm_inbox(state);
        let machine_at = state.machine.wake_at(time).filter(|_| may_send);
        let holds_at = self.holds.release(|| oldest_unanswered(&self.shared, state), time.now);
        Next::Wait(
            [machine_at, holds_at, self.fetch_at, self.tick_at, self.close_at].into_iter().flatten().min(),
        )
    }

    fn configure(&mut self, state: &mut State, time: Time) {
        let mut options = self.setup.machine_options();
        if self.disk.is_some() {
            options.capacity = Capacity::Window(WINDOW_BYTES);
        } else if self.setup.directory.is_none() {
            self.disk_fault = None;
        } else if self.disk_fault.is_none() {
            // The records are about to move to the disk, so none has to go for the limit of the memory.
            options.capacity = Capacity::Buffer(self.setup.memory_max().max(state.machine.bytes()));
        }
        if self.close_at.is_some() {
            options.batch_ms = 0;
        }
        state.machine.configure(options, time, &mut self.effects);
    }

    fn is_misplaced(&self) -> bool {
        self.disk.as_ref().map(|disk| &disk.buffer.directory) != self.setup.directory.as_ref()
    }

    fn has_job(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.running.is_some())
    }

    fn has_ended(&self, state: &State, now: Now) -> bool {
        let Some(close_at) = self.close_at else { return false };
        let is_empty =
            state.machine.queued() + state.unread == 0 && self.shared.inbox.lock().records.is_empty();
        // Records on disk need not wait for a receiver that is away.
        let is_stored =
            self.disk.is_some() && !state.is_doomed && self.disk_fault.is_none() && self.attempts.is_empty();
        state.phase == Phase::Deleted
            || now >= close_at
            || is_empty
            || (is_stored && state.machine.failing_since().is_some())
    }

    /// Takes the records of the inbox. They stay there, within its limit, while the disk is busy.
    fn fetch(&mut self, state: &mut State, time: Time) {
        self.fetch_at.take_if(|at| *at <= time.now);
        let mut inbox = self.shared.inbox.lock();
        state.machine.stats.dropped += take(&mut inbox.dropped);
        let sync_ms = self.setup.options.sync_timeout.unwrap_or_default().as_millis() as u64;
        self.holds.add(&mut inbox.holds, time.now.plus(sync_ms));
        if self.has_job() || inbox.records.is_empty() {
            return;
        }
        inbox.bytes_max = self.setup.inbox_max(state.machine.bytes() + inbox.bytes);
        let records = inbox.take();
        drop(inbox);
        let interval = self.setup.fetch_ms();
        self.fetch_at = self.fetch_at.or((interval > 0).then(|| time.now.plus(interval)));
        self.tick_at.get_or_insert(time.now.plus(TICK_MS));
        self.store(records, state, time);
    }

    fn store(&mut self, mut records: Vec<Record>, state: &mut State, time: Time) {
        if let Some(disk) = &mut self.disk {
            state.unread += records.len() as u64;
            return disk.next.new.append(&mut records);
        }
        for record in records {
            self.next_number += 1;
            state.machine.push(self.next_number, record, time, &mut self.effects);
        }
    }

    /// Tells the inbox its limit, and when to wake the driver.
    fn arm_inbox(&self, state: &State) {
        let mut inbox = self.shared.inbox.lock();
        let count = if self.fetch_at.is_some() { self.setup.options.batch_size.max(1) } else { 1 };
        inbox.bytes_max = self.setup.inbox_max(state.machine.bytes());
        inbox.wake_at = (!self.has_job()).then_some(count);
        if inbox.take_wake() {
            self.shared.wake.notify_one();
        }
    }

    fn complete(&mut self, (batch, outcomes): (Batch, Vec<Outcome>)) {
        self.with_state(|driver, state, time| {
            state.machine.complete(batch, outcomes, time, &mut driver.effects)
        });
    }

    fn start_job(&mut self, state: &State) {
        self.note_finished();
        let Some(disk) = self.disk.as_mut().filter(|disk| disk.running.is_none()) else { return };
        let room = state.machine.room();
        disk.next.room = if state.unread > 0 && room >= READ_BYTES_MIN { room } else { 0 };
        // A failed read is repeated with the next sync.
        if disk.next.syncs || !disk.next.new.is_empty() || (disk.next.room > 0 && !disk.has_read_failed) {
            disk.running = Some(disk.buffer.start(take(&mut disk.next), &self.setup));
        }
    }

    fn take_report(&mut self, report: Report) {
        if let Some(disk) = &mut self.disk {
            (disk.running, disk.is_synced, disk.has_read_failed) =
                (None, report.is_synced, report.has_read_failed);
        }
        self.count_drops(&report);
        if report.fault.is_some() || report.is_synced {
            self.disk_fault = report.fault.or(self.disk_fault.take().filter(|_| self.is_misplaced()));
        }
        self.with_state(|driver, state, time| {
            (state.unread, state.disk_bytes) = (report.unread, Some(report.bytes));
            state.machine.drop_before(report.first, BUFFER_FULL, &mut driver.effects);
            for (number, record) in report.read {
                state.machine.push(number, record, time, &mut driver.effects);
            }
        });
    }

    fn count_drops(&mut self, report: &Report) {
        self.drop_cause = report.drop_cause.unwrap_or(self.drop_cause);
        self.shared.state.lock().machine.stats.dropped += report.dropped;
    }

    /// Asks for a sync and updates the alarms, once a second. An idle queue has no timer.
    fn tick(&mut self, state: &State, now: Now) {
        if now < *self.tick_at.get_or_insert(now.plus(TICK_MS)) {
            return;
        }
        let (machine, stats) = (&state.machine, &state.machine.stats);
        let has_records = machine.queued() + state.unread > 0;
        let sample = Sample {
            bytes: state.disk_bytes.unwrap_or(machine.bytes()),
            bytes_max: if self.disk.is_some() {
                self.setup.options.bytes_max
            } else {
                self.setup.memory_max()
            },
            queued: machine.queued() + state.unread,
            oldest_ms: age_ms(machine.oldest()),
            batch_time: self.setup.options.batch_time,
            dead_letters: machine.dead_letters().len() as u64,
            refused_keys: 0,
            dropped: state.dropped_before_reset + stats.dropped,
            drop_cause: self.drop_cause,
            rejected: stats.rejected,
            retried: stats.retried,
            failing_since: machine.failing_since().filter(|_| has_records),
            last_error: stats.last_error.clone().unwrap_or_default(),
            disk_fault: self.disk_fault.clone(),
        };
        self.alarms.update(&sample, now);
        if let Some(disk) = &mut self.disk {
            disk.next.syncs = !disk.is_synced
                || disk.running.is_some()
                || self.disk_fault.is_some()
                || !disk.next.finished.is_empty();
        }
        self.tick_at = (has_records || self.alarms.is_any_active()).then(|| now.plus(TICK_MS));
    }

    /// Moves all records to the storage that the options name. They stay where they are if it cannot be opened.
    async fn change_storage(&mut self) {
        let opening =
            self.setup.directory.clone().map(|path| DiskBuffer::open(path, self.setup.options.bytes_max));
        let opened = OptionFuture::from(opening).await.transpose();
        self.disk_fault = opened.as_ref().err().cloned();
        let Ok(buffer) = opened else {
            return self.with_state(|driver, state, time| {
                driver.reopen_at = time.now.plus(REOPEN_MS);
                driver.configure(state, time);
            });
        };
        let old = std::mem::replace(&mut self.disk, buffer.map(Disk::new));
        self.with_state(|driver, state, time| {
            let records = state.machine.take_waiting();
            (state.unread, state.disk_bytes) = (0, None);
            driver.configure(state, time);
            driver.store(records, state, time);
        });
        self.sync().await;
        let Some(old) = old else { return };
        loop {
            let report =
                joined(old.buffer.start(Job { room: WINDOW_BYTES, ..Job::default() }, &self.setup)).await;
            self.count_drops(&report);
            let records = report.read.into_iter().map(|(_, record)| record).collect();
            self.with_state(|driver, state, time| driver.store(records, state, time));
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

    /// Writes and syncs the disk buffer, if there is one. No job is running.
    async fn sync(&mut self) {
        if let Some(disk) = &mut self.disk {
            let job = disk.buffer.start(Job { room: 0, syncs: true, ..take(&mut disk.next) }, &self.setup);
            self.take_report(joined(job).await);
        }
    }

    async fn end(mut self) {
        self.attempts.cancel();
        while let Some(ended) = self.attempts.next().await {
            self.complete(ended);
        }
        if let Some(job) = self.disk.as_mut().and_then(|disk| disk.running.take()) {
            self.take_report(joined(job).await);
        }
        let last = self.shared.inbox.lock().close();
        self.with_state(|driver, state, time| driver.store(last, state, time));
        self.sync().await;
        let (records, is_deleted) = self.with_state(|driver, state, _| {
            let (records, is_deleted) =
                (state.machine.queued() + take(&mut state.unread), state.phase == Phase::Deleted);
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
                tracing::warn!(
                    buffer,
                    records,
                    "A buffer in memory is closed, and its records go to the fallbacks"
                )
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
        self.alarms.end_all();
    }
}

/// The creation of the oldest record that a `sync` action waits for. None does while the receiver fails.
fn oldest_unanswered(shared: &Shared, state: &State) -> Option<Epoch> {
    let unread = || {
        (state.unread > 0).then_some(Epoch(0)).or(shared
            .inbox
            .lock()
            .records
            .front()
            .map(|record| record.created))
    };
    state.machine.oldest().or_else(unread).filter(|_| state.machine.failing_since().is_none())
}
