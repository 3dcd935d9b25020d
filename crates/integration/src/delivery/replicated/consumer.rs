//! The task that sends the records of a buffer in the Raft log. It runs on every node, and gets records while its node has the lease.
//! The simulation has a model of it in `sim/src/quorum/sender.rs`: change both together.

use std::collections::BTreeMap;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::replicated::{BufferAnswer, BufferQuery, BufferStatus, Cursor, Mark, Poll, Reading};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use mqtt::{Epoch, Now};
use node::Buffers;
use pipeline::{BUFFER_FULL, Batch, Capacity, Effects, Outcome, Pipeline, Time};
use platform::Clock;
use platform::abort_on_panic::AbortOnPanic;
use tokio::sync::oneshot::Receiver;
use tokio::time::{Instant, sleep_until, timeout};

use super::format;
use crate::delivery::alarms::{Alarms, Sample};
use crate::delivery::attempts::Attempts;
use crate::delivery::metrics::age_ms;
use crate::delivery::options::{READ_BYTES_MIN, Setup, Storage, WINDOW_BYTES};
use crate::delivery::queue::Shared;

/// Interval of the polls while there is no buffer. A node without a Raft log answers them at once.
const IDLE_MS: u64 = 100;
/// Interval of the checks for alarms.
const TICK_MS: u64 = 1_000;
/// Time for which finished records wait for those of other lanes, to save entries of the Raft log.
const REPORT_MS: u64 = 20;
/// Time after which a node whose attempts fail checks whether it reaches the sink at all, and the interval of these checks.
const FAILING_MS: u64 = 10_000;
const CHECK_MS: u64 = 3_000;
/// Time at the end for the last answers of the sink, and again for the Raft log.
const END_LIMIT: Duration = Duration::from_secs(2);

pub(in crate::delivery) struct Consumer {
    shared: Arc<Shared>,
    log: Buffers,
    setup: Arc<Setup>,
    started: Instant,
    effects: Effects,
    attempts: Attempts,
    /// The queue has been replicated, so records may still come.
    expects_records: bool,
    status: BufferStatus,
    cursor: Option<Cursor>,
    poll: Option<(Poll, Receiver<BufferAnswer>)>,
    poll_at: Now,
    /// Of the records in the machine, by their positions.
    marks: BTreeMap<u64, Mark>,
    finished: Finished,
    /// The report that the Raft log has not confirmed yet, and the number of its records.
    report: Option<(usize, Receiver<BufferAnswer>)>,
    check: Option<BoxFuture<'static, bool>>,
    check_at: Now,
    reaches_sink: Option<bool>,
    tick_at: Now,
    drops: (u64, &'static str),
    alarms: Alarms,
}

/// Outcomes for the next report.
#[derive(Default)]
struct Finished {
    marks: Vec<Mark>,
    letters: Vec<(Epoch, Vec<u8>)>,
    due: Option<Now>,
}

impl Consumer {
    pub fn new(shared: Arc<Shared>, log: Buffers, alarms: Alarms) -> Consumer {
        Consumer {
            setup: shared.setup(),
            shared,
            log,
            started: Instant::now(),
            effects: Effects::default(),
            attempts: Attempts::new(),
            expects_records: false,
            status: BufferStatus::default(),
            cursor: None,
            poll: None,
            poll_at: Now(0),
            marks: BTreeMap::new(),
            finished: Finished::default(),
            report: None,
            check: None,
            check_at: Now(0),
            reaches_sink: None,
            tick_at: Now(0),
            drops: (0, BUFFER_FULL),
            alarms,
        }
    }

    pub async fn run(mut self) {
        let _guard = AbortOnPanic;
        let (shared, mut timer) = (self.shared.clone(), pin!(sleep_until(self.started)));
        self.with_machine(Consumer::configure);
        while !shared.is_closed() {
            if !Arc::ptr_eq(&std::mem::replace(&mut self.setup, shared.setup()), &self.setup) {
                self.with_machine(Consumer::configure);
            }
            // Any queue looks once for records from a time when it was replicated.
            if self.status.is_absent && !self.expects_records {
                drop(self.log.ask(BufferQuery::Close(shared.replicated.buffer.clone())));
                shared.replicated.wake.notified().await;
                continue;
            }
            let wake_at = self.started + Duration::from_millis(self.with_machine(Consumer::turn).0);
            if wake_at != timer.deadline() {
                timer.as_mut().reset(wake_at);
            }
            tokio::select! {
                Some(ended) = self.attempts.next() => self.complete(ended),
                Some(answer) = OptionFuture::from(self.poll.as_mut().map(|(_, answer)| answer)) => self.polled(answer.ok()).await,
                Some(answer) = OptionFuture::from(self.report.as_mut().map(|(_, answer)| answer)) => self.reported(answer.ok()).await,
                Some(is_up) = OptionFuture::from(self.check.as_mut()) => (self.check, self.reaches_sink) = (None, Some(is_up)),
                () = shared.replicated.wake.notified() => {}
                () = &mut timer => {}
            }
            tokio::task::consume_budget().await;
        }
        self.end().await;
    }

    /// Runs a step with the lock, and then the fallbacks without it.
    fn with_machine<T>(&mut self, step: impl FnOnce(&mut Consumer, &mut Pipeline, Time) -> T) -> T {
        let shared = self.shared.clone();
        let time = Time { now: Now(self.started.elapsed().as_millis() as u64), epoch: Clock::epoch() };
        let result = step(self, &mut shared.replicated.machine.lock(), time);
        for (record, cause) in self.effects.failed.drain(..) {
            self.finished.letters.push((record.created, format::encode_letter(&record, time.epoch, &cause)));
            self.setup.fail(&record, &cause);
        }
        self.finished
            .marks
            .extend(self.effects.finished.drain(..).filter_map(|position| self.marks.remove(&position)));
        result
    }

    fn configure(&mut self, machine: &mut Pipeline, time: Time) {
        let capacity = Capacity::Window(WINDOW_BYTES);
        let options =
            pipeline::Options { capacity, keeps_dead_letters: false, ..self.setup.machine_options() };
        machine.configure(options, time, &mut self.effects);
        self.expects_records |= self.setup.options.storage == Storage::Replicated;
        // The next poll has the new limit. It reads again what this one may have.
        (self.poll, self.poll_at) = (None, time.now);
    }

    /// Returns the time of the next turn.
    fn turn(&mut self, machine: &mut Pipeline, time: Time) -> Now {
        let limits = self.setup.limits();
        // Another node would repeat all that the Raft log has not confirmed.
        let unconfirmed_max =
            limits.lanes.max(1) * limits.batch_max.min(self.setup.options.batch_size).max(1);
        if !self.finished.marks.is_empty() && self.report.is_none() {
            let is_due = *self.finished.due.get_or_insert(time.now.plus(REPORT_MS)) <= time.now;
            if is_due || 2 * self.finished.marks.len() >= unconfirmed_max {
                self.begin_report();
            }
        }
        let may_send = self.unconfirmed() < unconfirmed_max;
        if may_send {
            machine.set_limits(limits);
            machine.advance(time, &mut self.effects);
            self.effects.batches.drain(..).for_each(|batch| self.attempts.start(&self.setup.sink, batch));
        }
        if time.now >= self.tick_at {
            self.tick(machine, time.now);
        }
        self.begin_poll(machine, time.now);
        let times = [
            machine.wake_at(time).filter(|_| may_send),
            self.finished.due,
            self.poll.is_none().then_some(self.poll_at),
        ];
        times.into_iter().flatten().fold(self.tick_at, Now::min)
    }

    /// The number of finished records that the Raft log may still have.
    fn unconfirmed(&self) -> usize {
        self.finished.marks.len() + self.report.as_ref().map_or(0, |(count, _)| *count)
    }

    fn begin_poll(&mut self, machine: &Pipeline, now: Now) {
        let room = Some(machine.room()).filter(|room| *room >= READ_BYTES_MIN).unwrap_or(0);
        if self.poll.as_ref().map_or(now >= self.poll_at, |(waiting, _)| waiting.room == 0 && room > 0) {
            // With nothing at hand it starts at the head, so no record can stay behind the cursor.
            let cursor = self.cursor.filter(|_| self.marks.len() + self.unconfirmed() > 0);
            let poll = Poll {
                cursor,
                room,
                bytes_max: self.setup.options.bytes_max,
                reaches_sink: self.reaches_sink,
            };
            self.poll =
                Some((poll, self.log.ask(BufferQuery::Poll(self.shared.replicated.buffer.clone(), poll))));
        }
    }

    async fn polled(&mut self, answer: Option<BufferAnswer>) {
        let reading =
            if let Some(BufferAnswer::Read(reading)) = answer { reading } else { Reading::default() };
        if !reading.is_sequel {
            self.forget().await;
        }
        (self.poll, self.cursor, self.status) = (None, reading.cursor, reading.status);
        *self.shared.replicated.status.lock() = self.status;
        self.with_machine(|consumer, machine, time| {
            let has_read = !reading.records.is_empty();
            for (mark, stored) in reading.records {
                consumer.marks.insert(mark.position, mark);
                if let Some(record) =
                    stored.and_then(|(created, bytes)| format::decode(created, time.epoch, &bytes))
                {
                    machine.push(mark.position, record, time, &mut consumer.effects);
                } else {
                    consumer.count_drops(1, "no disk has an intact copy", machine);
                    consumer.effects.finished.push(mark.position);
                }
            }
            // Records gather for the next read, unless there is a backlog.
            let known = consumer.marks.len() + consumer.unconfirmed();
            let pause = match has_read {
                true if consumer.status.records <= known as u64 => consumer.setup.fetch_ms(),
                false if consumer.status.is_absent || consumer.status == BufferStatus::default() => IDLE_MS,
                _ => 0,
            };
            consumer.poll_at = time.now.plus(pause);
        });
    }

    fn complete(&mut self, (batch, outcomes): (Batch, Vec<Outcome>)) {
        self.with_machine(|consumer, machine, time| {
            machine.complete(batch, outcomes, time, &mut consumer.effects)
        });
    }

    fn begin_report(&mut self) {
        let Finished { marks, letters, .. } = take(&mut self.finished);
        self.report = Some((
            marks.len(),
            self.log.ask(BufferQuery::Finish(self.shared.replicated.buffer.clone(), marks, letters)),
        ));
    }

    async fn reported(&mut self, answer: Option<BufferAnswer>) {
        self.report = None;
        if !matches!(answer, Some(BufferAnswer::Applied(_))) {
            self.forget().await;
        }
    }

    /// Leaves the records at hand to the next read from the head, on whichever node.
    async fn forget(&mut self) {
        // The end of these attempts is no error of the sink.
        let last_error = self.with_machine(|_, machine, _| machine.stats.last_error.clone());
        self.attempts.cancel();
        self.await_attempts().await;
        self.with_machine(|_, machine, _| {
            machine.stats.last_error = last_error;
            machine.take_waiting()
        });
        self.marks.clear();
        (self.cursor, self.poll) = (None, None);
    }

    async fn await_attempts(&mut self) {
        while let Some(ended) = self.attempts.next().await {
            self.complete(ended);
        }
    }

    fn count_drops(&mut self, count: u64, cause: &'static str, machine: &mut Pipeline) {
        if count > 0 {
            machine.stats.dropped += count;
            self.drops = (self.drops.0 + count, cause);
        }
    }

    /// Updates the alarms, and checks the sink if the lease may be better off on another node, or on this one.
    fn tick(&mut self, machine: &mut Pipeline, now: Now) {
        self.tick_at = now.plus(TICK_MS);
        self.count_drops(
            self.shared.replicated.buffer.take_dropped(),
            "the buffer or the Raft log is full",
            machine,
        );
        let failing_since = machine.failing_since().filter(|_| machine.queued() > 0);
        let owned = if self.status.is_reporter { self.status } else { BufferStatus::default() };
        let sample = Sample {
            bytes: owned.bytes,
            queued: owned.records,
            oldest_ms: age_ms(owned.oldest),
            batch_time: self.setup.options.batch_time,
            dead_letters: owned.dead_letters,
            bytes_max: self.setup.options.bytes_max,
            dropped: self.drops.0,
            drop_cause: self.drops.1,
            rejected: machine.stats.rejected,
            retried: machine.stats.retried,
            failing_since,
            last_error: machine.stats.last_error.clone().unwrap_or_default(),
            ..Sample::default()
        };
        self.alarms.update(&sample, now);
        let is_in_doubt = match self.status.is_owner {
            true => failing_since.is_some_and(|since| now.since(since) >= FAILING_MS),
            false => self.status.is_owner_failing,
        };
        if !is_in_doubt {
            (self.check, self.reaches_sink) = (None, None);
        } else if self.check.is_none() && now >= self.check_at {
            let sink = self.setup.sink.clone();
            (self.check, self.check_at) =
                (Some(async move { sink.check().await.is_ok() }.boxed()), now.plus(CHECK_MS));
        }
    }

    /// Reports the last outcomes and releases the lease, so that another node goes on at once and repeats nothing.
    async fn end(mut self) {
        let _ = timeout(END_LIMIT, self.await_attempts()).await;
        self.forget().await;
        if !self.finished.marks.is_empty() {
            self.begin_report();
        }
        let _ =
            timeout(END_LIMIT, self.log.ask(BufferQuery::Close(self.shared.replicated.buffer.clone()))).await;
        self.alarms.end_all();
    }
}
