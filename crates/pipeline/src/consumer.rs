//! The machine that sends the records of a buffer in the Raft log: `delivery = at_least_once` (ADR 0043, 0059). It runs on every node,
//! and gets records while its node has the lease.
//!
//! ```text
//! Raft log ─ poll → Consumer → Pipeline → sink
//!     ↑─ report of finished records and dead letters ─┘
//! ```
//!
//! The caller executes the [`ConsumerEffect`]s in order, and calls [`Consumer::run_due_work`] after each input and at
//! [`Consumer::wake_at`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use broker::replica::{
    Buffer, BufferAnswer, BufferCursor, BufferPoll, BufferQuery, BufferReadResult, BufferRecordId, BufferStatus,
};
use mqtt::{Epoch, Now};

use crate::format;
use crate::machine::{BUFFER_FULL, Batch, Effects, Pipeline};
use crate::options::{Capacity, Options, SinkLimits};
use crate::overflow::{DeadLetterLimit, DeadLetterOverflow};
use crate::record::{Outcome, Record, Time};
use crate::stats::OutcomeTimes;

/// Interval between polls while the buffer does not exist. A node without a Raft log answers a poll immediately.
const IDLE_MS: u64 = 100;
/// Interval of [`ConsumerEffect::UpdateAlarms`].
const TICK_MS: u64 = 1_000;
/// Time for which finished records are collected into one report across lanes, to save Raft log entries.
const REPORT_MS: u64 = 20;
/// Time for which all attempts must have failed before the node checks whether it can reach the sink. `CHECK_MS` is the
/// interval of these checks.
const FAILING_MS: u64 = 10_000;
const CHECK_MS: u64 = 3_000;
/// Time that a closing consumer waits for the sink's last answers, and then again for the Raft log.
const END_MS: u64 = 2_000;

/// The settings of a [`Consumer`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ConsumerOptions {
    /// The batching and time-to-live settings of the pipeline. See [`Options`].
    pub batch_size: usize,
    pub batch_ms: u64,
    pub ttl_ms: Option<u64>,
    /// Bytes of memory for records read from the Raft log (the read window). A read starts only if `read_bytes_min` are
    /// free.
    pub window_bytes: u64,
    pub read_bytes_min: u64,
    /// Delay before the next read, during which new records accumulate.
    pub fetch_ms: u64,
    /// Maximum size of the buffer in the Raft log, in bytes.
    pub bytes_max: u64,
    pub letter_limit: DeadLetterLimit,
    /// True if new records go to the buffer in the Raft log. If false, the consumer checks only once for leftover records.
    pub is_replicated: bool,
}

/// An action that the caller of a [`Consumer`] must execute.
pub enum ConsumerEffect {
    /// Query the replica, then call [`Consumer::handle_answer`] with this id. For a lost query pass
    /// [`BufferAnswer::Unavailable`].
    Query(u64, BufferQuery),
    /// Send the batch to the sink once, then call [`Consumer::complete_attempt`].
    Send(Batch),
    /// Cancel the running attempts immediately. [`Consumer::complete_attempt`] must still be called for each.
    CancelAttempts,
    /// Check whether this node reaches the sink, then call [`Consumer::handle_sink_check`]. This replaces an earlier check.
    CheckSink,
    /// Gives a record that has become a dead letter to the fallbacks, with the cause.
    Failed(Record, Cow<'static, str>),
    /// Refuse new records of these keys from now on, as their dead letters have exceeded the dead letter limit.
    RefuseKeys(Vec<u64>),
    /// Accept new records of all keys again.
    AdmitKeys,
    UpdateAlarms,
}

pub struct Consumer {
    pub pipeline: Pipeline,
    buffer: Arc<Buffer>,
    options: ConsumerOptions,
    phase: Phase,
    /// True if the buffer has been in the Raft log at some time, so records may still arrive.
    expects_records: bool,
    status: BufferStatus,
    cursor: Option<BufferCursor>,
    last_query: u64,
    /// The query id and the requested bytes of the poll that has no answer yet.
    poll: Option<(u64, u64)>,
    poll_at: Now,
    /// The Raft log ids of the records in the pipeline, keyed by their position in the buffer.
    marks: BTreeMap<u64, BufferRecordId>,
    attempts: usize,
    /// Maximum number of finished records not yet confirmed by the Raft log. After a failover they would all be sent again.
    unconfirmed_max: usize,
    finished: PendingReport,
    /// The query id and the record count of the report that the Raft log has not confirmed yet.
    report: Option<(u64, usize)>,
    rewind: Option<Rewind>,
    check: SinkCheck,
    overflow: DeadLetterOverflow,
    tick_at: Now,
    drops: (u64, &'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// There is no buffer, and none is expected.
    Dormant,
    /// The consumer is closing, and waits for its last attempts until this time.
    Finishing(Now),
    /// Waits until this time for the answer to the query that releases the lease.
    Releasing(u64, Now),
    Closed,
}

/// The finished records and dead letters for the next report to the Raft log.
#[derive(Default)]
struct PendingReport {
    marks: Vec<BufferRecordId>,
    letters: Vec<(Epoch, Vec<u8>)>,
    due: Option<Now>,
}

/// The state of a rewind: the consumer waits for its cancelled attempts and drops its records. The node with the lease then
/// reads them again from the start of the buffer.
struct Rewind {
    /// The last error before the rewind. It is restored afterwards, as cancelled attempts are not errors of the sink.
    last_error: (Option<String>, OutcomeTimes),
    /// The records with which the consumer continues after the rewind.
    next: Option<BufferReadResult>,
}

#[derive(Default)]
struct SinkCheck {
    is_running: bool,
    next_at: Now,
    result: Option<bool>,
}

impl Consumer {
    /// [`Consumer::configure`] has to be called before the first [`Consumer::run_due_work`].
    pub fn new(buffer: Arc<Buffer>, pipeline: Pipeline) -> Consumer {
        Consumer {
            pipeline,
            buffer,
            options: ConsumerOptions::default(),
            phase: Phase::Running,
            expects_records: false,
            status: BufferStatus::default(),
            cursor: None,
            last_query: 0,
            poll: None,
            poll_at: Now(0),
            marks: BTreeMap::new(),
            attempts: 0,
            unconfirmed_max: 1,
            finished: PendingReport::default(),
            report: None,
            rewind: None,
            check: SinkCheck::default(),
            overflow: DeadLetterOverflow::default(),
            tick_at: Now(0),
            drops: (0, BUFFER_FULL),
        }
    }

    pub fn configure(&mut self, options: ConsumerOptions, time: Time, out: &mut Vec<ConsumerEffect>) {
        let ConsumerOptions { batch_size, batch_ms, ttl_ms, window_bytes, .. } = options;
        let capacity = Capacity::Window(window_bytes);
        let own = Options { batch_size, batch_ms, capacity, ttl_ms, keeps_dead_letters: false };
        self.drive_pipeline(time, out, |pipeline, effects| pipeline.configure(own, time, effects));
        self.options = options;
        self.expects_records |= options.is_replicated;
        if self.phase == Phase::Dormant && self.expects_records {
            self.phase = Phase::Running;
        }
        // Poll again with the new limit. The new poll reads again any records that the pending poll would return.
        (self.poll, self.poll_at) = (None, time.now);
    }

    /// Does all work that is due. `limits` are the sink's current limits.
    pub fn run_due_work(&mut self, limits: SinkLimits, time: Time, out: &mut Vec<ConsumerEffect>) {
        match self.phase {
            _ if self.rewind.is_some() => {}
            Phase::Running if self.status.is_absent && !self.expects_records => {
                self.send_query(BufferQuery::Close(self.buffer.clone()), out);
                self.phase = Phase::Dormant;
            }
            Phase::Running => self.poll_send_and_report(limits, time, out),
            Phase::Finishing(_) if self.attempts == 0 => self.release_lease(time, out),
            Phase::Finishing(until) if time.now >= until => self.begin_rewind(None, time, out),
            Phase::Releasing(_, until) if time.now >= until => self.phase = Phase::Closed,
            Phase::Dormant | Phase::Finishing(_) | Phase::Releasing(..) | Phase::Closed => {}
        }
    }

    pub fn wake_at(&self, time: Time) -> Option<Now> {
        match self.phase {
            _ if self.rewind.is_some() => None,
            Phase::Running => {
                let batch = self.pipeline.wake_at(time).filter(|_| self.may_send());
                let times = [batch, self.finished.due, self.poll.is_none().then_some(self.poll_at)];
                Some(times.into_iter().flatten().fold(self.tick_at, Now::min))
            }
            Phase::Finishing(until) | Phase::Releasing(_, until) => Some(until),
            Phase::Dormant | Phase::Closed => None,
        }
    }

    pub fn handle_answer(&mut self, query: u64, answer: BufferAnswer, time: Time, out: &mut Vec<ConsumerEffect>) {
        if self.poll.take_if(|(poll, _)| *poll == query).is_some() {
            let reading = if let BufferAnswer::Read(reading) = answer { reading } else { BufferReadResult::default() };
            self.status = reading.status;
            if reading.is_sequel {
                self.push_records_to_pipeline(reading, time, out);
            } else {
                self.begin_rewind(Some(reading), time, out);
            }
        } else if self.report.take_if(|(report, _)| *report == query).is_some() {
            if !matches!(answer, BufferAnswer::Applied(_)) {
                self.begin_rewind(None, time, out);
            }
        } else if self.overflow.query.take_if(|asked| *asked == query).is_some() {
            let (keys, deleted) = self.overflow.handle_answer(answer);
            out.extend((!keys.is_empty()).then_some(ConsumerEffect::RefuseKeys(keys)));
            self.count_drops(deleted, "newer dead letters have replaced them");
        } else if matches!(self.phase, Phase::Releasing(release, _) if release == query) {
            self.phase = Phase::Closed;
        }
    }

    /// Handles the outcomes of an attempt to send a batch, see [`Pipeline::complete_attempt`].
    pub fn complete_attempt(
        &mut self,
        batch: Batch,
        outcomes: Vec<Outcome>,
        time: Time,
        out: &mut Vec<ConsumerEffect>,
    ) {
        self.attempts -= 1;
        self.drive_pipeline(time, out, |pipeline, effects| pipeline.complete_attempt(batch, outcomes, time, effects));
        self.end_rewind(time, out);
    }

    pub fn handle_sink_check(&mut self, reaches_sink: bool) {
        if take(&mut self.check.is_running) {
            self.check.result = Some(reaches_sink);
        }
    }

    /// Starts closing. The consumer reports the last outcomes and releases the lease, so that another node continues at once
    /// and sends nothing twice. Further calls have no effect.
    pub fn close(&mut self, now: Now) {
        if matches!(self.phase, Phase::Running | Phase::Dormant) {
            (self.phase, self.poll) = (Phase::Finishing(now.plus(END_MS)), None);
        }
    }

    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// The status of the buffer at the last poll.
    pub fn status(&self) -> BufferStatus {
        self.status
    }

    /// The number of records that were dropped before they reached the pipeline, and the cause of the last drop.
    pub fn drop_count_and_cause(&self) -> (u64, &'static str) {
        self.drops
    }

    /// The time since which all attempts have failed; `None` if no records are waiting.
    pub fn failing_since(&self) -> Option<Now> {
        self.pipeline.failing_since().filter(|_| self.pipeline.queued_count() > 0)
    }

    fn poll_send_and_report(&mut self, limits: SinkLimits, time: Time, out: &mut Vec<ConsumerEffect>) {
        self.unconfirmed_max = limits.lanes.max(1) * limits.batch_max.min(self.options.batch_size).max(1);
        self.report_if_due(time.now, out);
        if self.may_send() {
            self.pipeline.set_limits(limits);
            self.drive_pipeline(time, out, |pipeline, effects| pipeline.run_due_work(time, effects));
            // Report again, because the pipeline may just have dropped expired records.
            self.report_if_due(time.now, out);
        }
        if time.now >= self.tick_at {
            self.run_periodic_checks(time.now, out);
        }
        self.begin_poll(time.now, out);
        self.enforce_dead_letter_limit(out);
    }

    fn enforce_dead_letter_limit(&mut self, out: &mut Vec<ConsumerEffect>) {
        if self.overflow.should_readmit_keys(self.status, self.options.letter_limit) {
            out.push(ConsumerEffect::AdmitKeys);
        }
        if let Some(query) = self.overflow.next_query(self.status, self.options.letter_limit) {
            self.overflow.query = Some(self.send_query(BufferQuery::DeadLetters(self.buffer.clone(), query), out));
        }
    }

    /// Gives the pipeline an input, and converts its effects into consumer effects.
    fn drive_pipeline(
        &mut self,
        time: Time,
        out: &mut Vec<ConsumerEffect>,
        input: impl FnOnce(&mut Pipeline, &mut Effects),
    ) {
        let mut effects = Effects::default();
        input(&mut self.pipeline, &mut effects);
        self.attempts += effects.batches.len();
        out.extend(effects.batches.into_iter().map(ConsumerEffect::Send));
        for (record, cause) in effects.failed {
            self.finished.letters.push((record.created, format::encode_dead_letter(&record, time.epoch, &cause)));
            out.push(ConsumerEffect::Failed(record, cause));
        }
        self.finished.marks.extend(effects.finished.iter().filter_map(|at| self.marks.remove(at)));
    }

    fn send_query(&mut self, query: BufferQuery, out: &mut Vec<ConsumerEffect>) -> u64 {
        self.last_query += 1;
        out.push(ConsumerEffect::Query(self.last_query, query));
        self.last_query
    }

    /// The number of finished records whose removal the Raft log has not confirmed yet.
    fn unconfirmed_count(&self) -> usize {
        self.finished.marks.len() + self.report.map_or(0, |(_, count)| count)
    }

    fn may_send(&self) -> bool {
        self.unconfirmed_count() < self.unconfirmed_max
    }

    fn begin_poll(&mut self, now: Now, out: &mut Vec<ConsumerEffect>) {
        let room =
            Some(self.pipeline.free_window_bytes()).filter(|room| *room >= self.options.read_bytes_min).unwrap_or(0);
        if self.poll.map_or(now >= self.poll_at, |(_, asked)| asked == 0 && room > 0) {
            // If the consumer holds no records, read from the head of the buffer, so that no record is left behind the
            // cursor.
            let cursor = self.cursor.filter(|_| self.marks.len() + self.unconfirmed_count() > 0);
            let (bytes_max, letter_bytes_max) = (self.options.bytes_max, self.options.letter_limit.refusal_threshold());
            let poll = BufferPoll { cursor, room, bytes_max, letter_bytes_max, reaches_sink: self.check.result };
            self.poll = Some((self.send_query(BufferQuery::Poll(self.buffer.clone(), poll), out), room));
        }
    }

    fn push_records_to_pipeline(&mut self, reading: BufferReadResult, time: Time, out: &mut Vec<ConsumerEffect>) {
        let has_read = !reading.records.is_empty();
        self.cursor = reading.cursor;
        for (mark, stored) in reading.records {
            debug_assert!(
                self.marks.range(mark.position..).next().is_none(),
                "a cursor reads each record once and in order"
            );
            if let Some(record) = stored.and_then(|(created, bytes)| format::decode(created, time.epoch, &bytes)) {
                self.marks.insert(mark.position, mark);
                self.drive_pipeline(time, out, |pipeline, effects| pipeline.push(mark.position, record, time, effects));
            } else {
                self.count_drops(1, "no disk has an intact copy");
                self.finished.marks.push(mark);
            }
        }
        // Delay the next read so that records accumulate, unless there is a backlog.
        let known = self.marks.len() + self.unconfirmed_count();
        let pause = match has_read {
            true if self.status.records <= known as u64 => self.options.fetch_ms,
            false if self.status.is_absent || self.status == BufferStatus::default() => IDLE_MS,
            _ => 0,
        };
        self.poll_at = time.now.plus(pause);
    }

    fn report_if_due(&mut self, now: Now, out: &mut Vec<ConsumerEffect>) {
        if !self.finished.marks.is_empty() && self.report.is_none() {
            let is_due = *self.finished.due.get_or_insert(now.plus(REPORT_MS)) <= now;
            if is_due || 2 * self.finished.marks.len() >= self.unconfirmed_max {
                self.begin_report(out);
            }
        }
    }

    fn begin_report(&mut self, out: &mut Vec<ConsumerEffect>) {
        let PendingReport { marks, letters, .. } = take(&mut self.finished);
        let count = marks.len();
        self.report = Some((self.send_query(BufferQuery::Finish(self.buffer.clone(), marks, letters), out), count));
    }

    fn begin_rewind(&mut self, next: Option<BufferReadResult>, time: Time, out: &mut Vec<ConsumerEffect>) {
        let earlier = self.rewind.take().map(|rewind| rewind.last_error);
        let stats = &self.pipeline.stats;
        let last_error = earlier.unwrap_or_else(|| (stats.last_error.clone(), stats.times));
        (self.rewind, self.cursor, self.poll) = (Some(Rewind { last_error, next }), None, None);
        if self.attempts > 0 {
            out.push(ConsumerEffect::CancelAttempts);
        }
        self.end_rewind(time, out);
    }

    fn end_rewind(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        let Some(Rewind { last_error, next }) = self.rewind.take_if(|_| self.attempts == 0) else { return };
        (self.pipeline.stats.last_error, self.pipeline.stats.times) = last_error;
        self.pipeline.take_waiting();
        self.marks.clear();
        if let Some(reading) = next {
            self.push_records_to_pipeline(reading, time, out);
        }
    }

    fn release_lease(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        self.begin_rewind(None, time, out);
        if !self.finished.marks.is_empty() {
            self.begin_report(out);
        }
        let query = self.send_query(BufferQuery::Close(self.buffer.clone()), out);
        self.phase = Phase::Releasing(query, time.now.plus(END_MS));
    }

    fn count_drops(&mut self, count: u64, cause: &'static str) {
        if count > 0 {
            self.pipeline.stats.dropped += count;
            self.drops = (self.drops.0 + count, cause);
        }
    }

    /// Requests an alarm update. If the node with the lease keeps failing, also requests a check of this node's access to
    /// the sink, so that the lease can move to a node that reaches it.
    fn run_periodic_checks(&mut self, now: Now, out: &mut Vec<ConsumerEffect>) {
        self.tick_at = now.plus(TICK_MS);
        self.count_drops(self.buffer.take_dropped(), "the buffer or the Raft log is full");
        out.push(ConsumerEffect::UpdateAlarms);
        let is_in_doubt = match self.status.is_owner {
            true => self.failing_since().is_some_and(|since| now.since(since) >= FAILING_MS),
            false => self.status.is_owner_failing,
        };
        if !is_in_doubt {
            (self.check.is_running, self.check.result) = (false, None);
        } else if !self.check.is_running && now >= self.check.next_at {
            (self.check.is_running, self.check.next_at) = (true, now.plus(CHECK_MS));
            out.push(ConsumerEffect::CheckSink);
        }
    }
}
