//! The machine that sends the records of a buffer in the Raft log: `delivery = at_least_once` (decisions/rules.md#buffers-in-the-raft-log,
//! decisions/structure.md#one-simulation). It runs on every node, and gets records while its node has the lease.
//!
//! ```text
//! Raft log ─ poll → Consumer → Pipeline → sink
//!     ↑─ report of finished records and dead letters ─┘
//! ```
//!
//! In a divided cluster the buffer has a part with a lease in each session group (decisions/replication.md#twelve-session-groups). A [`Feed`] reads
//! each part, and all feeds fill one pipeline. So they share the sink's connections and the read window, and a batch may have records of several groups.
//!
//! The caller executes the [`ConsumerEffect`]s in order, and calls [`Consumer::run_due_work`] after each input and at
//! [`Consumer::wake_at`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use broker::replica::{
    Buffer, BufferAnswer, BufferOperation, BufferPoll, BufferQuery, BufferReadResult, BufferRecordId, BufferStatus,
    SessionGroup, SessionGroups,
};
use mqtt::Now;

use crate::feed::{Feed, PendingReport, SentReport};
use crate::format;
use crate::machine::{BUFFER_FULL, Batch, Effects, Pipeline};
use crate::options::{Capacity, Options, SinkLimits};
use crate::overflow::{DeadLetterLimit, DeadLetterOverflow, level_for};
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
/// Time after which a session group with an unconfirmed report no longer holds up the other groups.
const STALL_MS: u64 = 300;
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
    feeds: Vec<Feed>,
    last_query: u64,
    /// The session groups and Raft log ids of the records in the pipeline, keyed by their numbers there.
    marks: BTreeMap<u64, (SessionGroup, BufferRecordId)>,
    last_number: u64,
    attempts: usize,
    /// Maximum number of finished records not yet confirmed by the Raft log. After a failover they would all be sent again.
    unconfirmed_max: usize,
    /// During a rewind the consumer waits for its cancelled attempts, and then drops the records of the rewinding feeds. The
    /// node with the lease reads them again. This is the last error before, as cancelled attempts are not errors of the sink.
    rewind: Option<(Option<String>, OutcomeTimes)>,
    check: SinkCheck,
    /// While keys are refused: the limit of the dead letters for which they were found.
    refusal_limit: Option<u64>,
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
    /// Waits until this time for the answers to the queries that release the leases.
    Releasing(Now),
    Closed,
}

#[derive(Default)]
struct SinkCheck {
    is_running: bool,
    next_at: Now,
    result: Option<bool>,
    /// True if an operator has stopped the sink on this node, so that it counts as failing without a check.
    is_stopped: bool,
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
            feeds: vec![Feed::default()],
            last_query: 0,
            marks: BTreeMap::new(),
            last_number: 0,
            attempts: 0,
            unconfirmed_max: 1,
            rewind: None,
            check: SinkCheck::default(),
            refusal_limit: None,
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
        self.feeds.iter_mut().for_each(|feed| (feed.poll, feed.poll_at) = (None, time.now));
    }

    /// Does all work that is due. `limits` are the sink's current limits.
    pub fn run_due_work(&mut self, limits: SinkLimits, time: Time, out: &mut Vec<ConsumerEffect>) {
        match self.phase {
            _ if self.rewind.is_some() => {}
            Phase::Running if !self.expects_records && self.status().is_absent => {
                for at in 0..self.feeds.len() {
                    self.send_query(at, BufferOperation::Close(self.buffer.clone()), out);
                }
                self.phase = Phase::Dormant;
            }
            Phase::Running => self.poll_send_and_report(limits, time, out),
            Phase::Finishing(_) if self.attempts == 0 => self.release_leases(time, out),
            Phase::Finishing(until) if time.now >= until => self.rewind_all(time, out),
            Phase::Releasing(until) if time.now >= until => self.phase = Phase::Closed,
            Phase::Dormant | Phase::Finishing(_) | Phase::Releasing(_) | Phase::Closed => {}
        }
    }

    pub fn wake_at(&self, time: Time) -> Option<Now> {
        match self.phase {
            _ if self.rewind.is_some() => None,
            Phase::Running => {
                let batch = self.pipeline.wake_at(time).filter(|_| self.may_send());
                let stall = self.feeds.iter().filter_map(|feed| self.stalls_at(feed)).min();
                let of_feeds =
                    self.feeds.iter().flat_map(|feed| [feed.finished.due, feed.poll.is_none().then_some(feed.poll_at)]);
                Some(of_feeds.chain([batch, stall]).flatten().fold(self.tick_at, Now::min))
            }
            Phase::Finishing(until) | Phase::Releasing(until) => Some(until),
            Phase::Dormant | Phase::Closed => None,
        }
    }

    pub fn handle_answer(&mut self, query: u64, answer: BufferAnswer, time: Time, out: &mut Vec<ConsumerEffect>) {
        let Some(at) = self.feeds.iter().position(|feed| feed.awaits(query)) else { return };
        let feed = &mut self.feeds[at];
        if feed.release.take_if(|release| *release == query).is_some() {
            if self.feeds.iter().all(|feed| feed.release.is_none()) {
                self.phase = Phase::Closed;
            }
        } else if feed.poll.take_if(|(poll, _)| *poll == query).is_some() {
            match answer {
                BufferAnswer::Read(reading) => self.handle_reading(at, reading, time, out),
                BufferAnswer::Regrouped => self.regroup(time, out),
                _ => self.handle_reading(at, BufferReadResult::default(), time, out),
            }
        } else if feed.report.take_if(|report| report.query == query).is_some() {
            if !matches!(answer, BufferAnswer::Applied(_)) {
                feed.begin_rewind(None);
                self.begin_rewind(time, out);
            }
        } else {
            feed.overflow.query = None;
            let (keys, deleted) = feed.overflow.handle_answer(answer);
            out.extend((!keys.is_empty()).then_some(ConsumerEffect::RefuseKeys(keys)));
            self.count_drops(deleted, "newer dead letters have replaced them");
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

    /// Reports at once that this node does not reach the sink, until this is called with `false`.
    pub fn set_sink_stopped(&mut self, is_stopped: bool) {
        if std::mem::replace(&mut self.check.is_stopped, is_stopped) != is_stopped {
            self.check.result = None;
            self.feeds.iter_mut().for_each(|feed| feed.poll = None);
        }
    }

    /// Starts closing. The consumer reports the last outcomes and releases the lease, so that another node continues at once
    /// and sends nothing twice. Further calls have no effect.
    pub fn close(&mut self, now: Now) {
        if matches!(self.phase, Phase::Running | Phase::Dormant) {
            self.phase = Phase::Finishing(now.plus(END_MS));
            self.feeds.iter_mut().for_each(|feed| feed.poll = None);
        }
    }

    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// The session groups that have a part of the buffer, as far as the last polls have shown.
    pub fn groups(&self) -> SessionGroups {
        self.feeds.iter().map(|feed| feed.group).collect()
    }

    /// The status of the buffer at the last polls, summed over its session groups.
    pub fn status(&self) -> BufferStatus {
        self.statuses().reduce(BufferStatus::merge).unwrap_or_default()
    }

    /// The sum over the session groups that this node reports. Each group has one reporter in the cluster.
    pub fn reported(&self) -> BufferStatus {
        self.statuses().filter(|status| status.is_reporter).reduce(BufferStatus::merge).unwrap_or_default()
    }

    /// True on the one node that reports the refused keys, which all nodes know.
    pub fn reports_refused_keys(&self) -> bool {
        self.statuses().find(|status| status.dead_letters > 0).is_some_and(|status| status.is_reporter)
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
        // The size of the sink's own batches does not count. A web server may take single records, and each few would need a commit.
        self.unconfirmed_max = limits.lanes.max(1) * self.options.batch_size.max(1);
        self.report_if_due(time.now, out);
        self.set_stalled_feeds_aside(time, out);
        if self.may_send() {
            self.pipeline.set_limits(limits);
            self.drive_pipeline(time, out, |pipeline, effects| pipeline.run_due_work(time, effects));
            // Report again, because the pipeline may just have dropped expired records.
            self.report_if_due(time.now, out);
        }
        if time.now >= self.tick_at {
            self.run_periodic_checks(time.now, out);
        }
        self.begin_polls(time.now, out);
        self.enforce_dead_letter_limit(out);
    }

    fn enforce_dead_letter_limit(&mut self, out: &mut Vec<ConsumerEffect>) {
        let (limit, total) = (self.options.letter_limit, self.status().letter_bytes);
        let refusal_limit = Some(limit.refusal_threshold()).filter(|threshold| total >= *threshold);
        let level =
            (total >= limit.bytes()).then(|| level_for(self.statuses().map(|it| it.letter_bytes), limit.bytes()));
        if refusal_limit != self.refusal_limit || self.feeds.iter().any(|feed| feed.overflow.is_outdated(feed.status)) {
            out.extend(std::mem::replace(&mut self.refusal_limit, refusal_limit).map(|_| ConsumerEffect::AdmitKeys));
            for feed in &mut self.feeds {
                let refusing = refusal_limit.and(level).map(|level| DeadLetterOverflow::refusing(feed.status, level));
                feed.overflow = refusing.unwrap_or_default();
            }
        }
        for at in 0..self.feeds.len() {
            let feed = &mut self.feeds[at];
            if let Some(query) = feed.overflow.next_query(feed.status, level.filter(|_| refusal_limit.is_none())) {
                let asked = self.send_query(at, BufferOperation::DeadLetters(self.buffer.clone(), query), out);
                self.feeds[at].overflow.query = Some(asked);
            }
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
        for (number, record, cause) in effects.failed {
            let group = self.marks.get(&number).map(|(group, _)| *group);
            if let Some(feed) = self.feeds.iter_mut().find(|feed| Some(feed.group) == group) {
                feed.finished.letters.push((record.created, format::encode_dead_letter(&record, time.epoch, &cause)));
            }
            out.push(ConsumerEffect::Failed(record, cause));
        }
        for (group, mark) in effects.finished.iter().filter_map(|number| self.marks.remove(number)) {
            if let Some(feed) = self.feeds.iter_mut().find(|feed| feed.group == group) {
                feed.held -= 1;
                feed.finished.marks.push(mark);
            }
        }
    }

    fn statuses(&self) -> impl Iterator<Item = BufferStatus> {
        self.feeds.iter().map(|feed| feed.status)
    }

    fn send_query(&mut self, at: usize, operation: BufferOperation, out: &mut Vec<ConsumerEffect>) -> u64 {
        self.last_query += 1;
        out.push(ConsumerEffect::Query(self.last_query, BufferQuery { group: self.feeds[at].group, operation }));
        self.last_query
    }

    fn may_send(&self) -> bool {
        self.feeds.iter().filter(|feed| !feed.is_stalled).map(Feed::unconfirmed_count).sum::<usize>()
            < self.unconfirmed_max
    }

    /// The time at which a feed counts as stalled. No attempt is running then, so that none has to be cancelled.
    fn stalls_at(&self, feed: &Feed) -> Option<Now> {
        let report = feed.report.filter(|_| feed.group.is_subgroup() && !feed.is_stalled && self.attempts == 0)?;
        (!self.may_send()).then(|| report.at.plus(STALL_MS))
    }

    fn set_stalled_feeds_aside(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        for at in 0..self.feeds.len() {
            let stalls = self.stalls_at(&self.feeds[at]).is_some_and(|due| due <= time.now);
            let feed = &mut self.feeds[at];
            feed.is_stalled = stalls || (feed.is_stalled && feed.unconfirmed_count() > 0);
            if stalls {
                feed.begin_rewind(None);
                self.begin_rewind(time, out);
            }
        }
    }

    fn begin_polls(&mut self, now: Now, out: &mut Vec<ConsumerEffect>) {
        let free = Some(self.pipeline.free_window_bytes()).filter(|free| *free >= self.options.read_bytes_min);
        let share = free.unwrap_or(0).div_ceil(self.statuses().filter(|status| status.is_owner).count().max(1) as u64);
        for at in 0..self.feeds.len() {
            let feed = &self.feeds[at];
            let polls_sample = free.is_none() && feed.cursor.is_some() && self.pipeline.wants_sample();
            let room = match polls_sample {
                _ if feed.is_stalled => 0,
                true => self.options.read_bytes_min,
                false => share,
            };
            if feed.poll.map_or(now >= feed.poll_at, |(_, asked)| asked == 0 && room > 0) {
                // If the feed holds no records, read from the head of the buffer, so that no record is left behind the cursor.
                let cursor = feed.cursor.filter(|_| feed.known_count() > 0);
                let cursor = feed.sample_cursor.filter(|_| polls_sample).or(cursor);
                let (bytes_max, letter_bytes_max) =
                    (self.options.bytes_max, self.options.letter_limit.refusal_threshold());
                let reaches_sink = if self.check.is_stopped { Some(false) } else { self.check.result };
                let poll = BufferPoll { cursor, room, bytes_max, letter_bytes_max, reaches_sink };
                self.feeds[at].polls_sample = polls_sample;
                self.feeds[at].poll =
                    Some((self.send_query(at, BufferOperation::Poll(self.buffer.clone(), poll), out), room));
            }
        }
    }

    fn handle_reading(&mut self, at: usize, reading: BufferReadResult, time: Time, out: &mut Vec<ConsumerEffect>) {
        let feed = &mut self.feeds[at];
        feed.status = reading.status;
        // A feed without records in the pipeline starts anew without disturbing the records of the other feeds.
        if feed.polls_sample && (reading.is_sequel || (feed.held == 0 && reading.cursor.is_some())) {
            feed.sample_cursor = reading.cursor;
            let stored = reading.records.into_iter().filter_map(|(_, stored)| stored);
            for record in stored.filter_map(|(created, bytes)| format::decode(created, time.epoch, &bytes)) {
                self.pipeline.offer_sample(&record);
            }
        } else if reading.is_sequel || (feed.held == 0 && !self.marks.is_empty()) {
            self.push_records_to_pipeline(at, reading, time, out);
        } else {
            feed.begin_rewind(Some(reading));
            self.begin_rewind(time, out);
        }
    }

    fn push_records_to_pipeline(
        &mut self,
        at: usize,
        reading: BufferReadResult,
        time: Time,
        out: &mut Vec<ConsumerEffect>,
    ) {
        let has_read = !reading.records.is_empty();
        self.feeds[at].cursor = reading.cursor;
        self.feeds[at].sample_cursor.take_if(|_| has_read);
        for (mark, stored) in reading.records {
            if let Some(record) = stored.and_then(|(created, bytes)| format::decode(created, time.epoch, &bytes)) {
                let number = self.last_number + 1;
                self.last_number = number;
                self.marks.insert(number, (self.feeds[at].group, mark));
                self.feeds[at].held += 1;
                self.drive_pipeline(time, out, |pipeline, effects| pipeline.push(number, record, time, effects));
            } else {
                self.count_drops(1, "no disk has an intact copy");
                self.feeds[at].finished.marks.push(mark);
            }
        }
        // Delay the next read so that records accumulate, unless there is a backlog.
        let feed = &mut self.feeds[at];
        let pause = match has_read {
            true if feed.status.records <= feed.known_count() as u64 => self.options.fetch_ms,
            false if feed.status.is_absent || feed.status == BufferStatus::default() => IDLE_MS,
            _ => 0,
        };
        feed.poll_at = time.now.plus(pause);
    }

    fn report_if_due(&mut self, now: Now, out: &mut Vec<ConsumerEffect>) {
        let are_many =
            2 * self.feeds.iter().map(|feed| feed.finished.marks.len()).sum::<usize>() >= self.unconfirmed_max;
        for at in 0..self.feeds.len() {
            let feed = &mut self.feeds[at];
            if !feed.finished.marks.is_empty()
                && feed.report.is_none()
                && (*feed.finished.due.get_or_insert(now.plus(REPORT_MS)) <= now || are_many)
            {
                self.begin_report(at, now, out);
            }
        }
    }

    fn begin_report(&mut self, at: usize, now: Now, out: &mut Vec<ConsumerEffect>) {
        let PendingReport { marks, letters, .. } = take(&mut self.feeds[at].finished);
        let count = marks.len();
        let query = self.send_query(at, BufferOperation::Finish(self.buffer.clone(), marks, letters), out);
        self.feeds[at].report = Some(SentReport { query, count, at: now });
    }

    /// Replaces the feed of the undivided group by those of the twelve subgroups, or the other way.
    fn regroup(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        let (groups, poll_at) = (SessionGroups::all(self.groups() == SessionGroups::UNDIVIDED), time.now.plus(1));
        self.feeds = groups.iter().map(|group| Feed { group, poll_at, ..Feed::default() }).collect();
        self.marks.clear();
        self.begin_rewind(time, out);
    }

    fn rewind_all(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        self.feeds.iter_mut().for_each(|feed| feed.begin_rewind(None));
        self.begin_rewind(time, out);
    }

    fn begin_rewind(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        let stats = &self.pipeline.stats;
        self.rewind.get_or_insert_with(|| (stats.last_error.clone(), stats.times));
        if self.attempts > 0 {
            out.push(ConsumerEffect::CancelAttempts);
        }
        self.end_rewind(time, out);
    }

    fn end_rewind(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        let Some(last_error) = self.rewind.take_if(|_| self.attempts == 0) else { return };
        (self.pipeline.stats.last_error, self.pipeline.stats.times) = last_error;
        let rewinding: SessionGroups =
            self.feeds.iter().filter(|feed| feed.is_rewinding).map(|feed| feed.group).collect();
        self.marks.retain(|_, (group, _)| !rewinding.contains(*group));
        for (number, record) in self.pipeline.take_waiting_with_numbers() {
            if self.marks.contains_key(&number) {
                self.drive_pipeline(time, out, |pipeline, effects| pipeline.push(number, record, time, effects));
            }
        }
        for at in 0..self.feeds.len() {
            let feed = &mut self.feeds[at];
            if take(&mut feed.is_rewinding) {
                feed.held = 0;
                if let Some(reading) = feed.next.take() {
                    self.push_records_to_pipeline(at, reading, time, out);
                }
            }
        }
    }

    fn release_leases(&mut self, time: Time, out: &mut Vec<ConsumerEffect>) {
        self.rewind_all(time, out);
        for at in 0..self.feeds.len() {
            if !self.feeds[at].finished.marks.is_empty() {
                self.begin_report(at, time.now, out);
            }
            self.feeds[at].release = Some(self.send_query(at, BufferOperation::Close(self.buffer.clone()), out));
        }
        self.phase = Phase::Releasing(time.now.plus(END_MS));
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
        let refused = self.buffer.take_dropped();
        self.pipeline.stats.dropped_full += refused;
        self.count_drops(refused, "the buffer or the Raft log is full");
        out.push(ConsumerEffect::UpdateAlarms);
        self.feeds.iter_mut().for_each(|feed| feed.overflow.retry());
        let is_failing = self.failing_since().is_some_and(|since| now.since(since) >= FAILING_MS);
        let is_in_doubt =
            self.statuses().any(|status| if status.is_owner { is_failing } else { status.is_owner_failing });
        if !is_in_doubt {
            (self.check.is_running, self.check.result) = (false, None);
        } else if !self.check.is_running && now >= self.check.next_at {
            (self.check.is_running, self.check.next_at) = (true, now.plus(CHECK_MS));
            out.push(ConsumerEffect::CheckSink);
        }
    }
}
