//! The steps of a record: buffer, batch, attempt, and its end.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use mqtt::{Epoch, Now};

use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::health::{Health, STRIKES_MAX, Suspicion};
use crate::options::{Capacity, Options, Order, SinkLimits};
use crate::record::{Outcome, Record, Time};
use crate::stats::Stats;
use crate::streams::{Phase, STREAM_BYTES, Stream, Streams};
use crate::turns::{Traffic, Turns};

/// Only a batch of one record has more data.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A held record gives up its turn so long before it expires, or after half of a short time to live.
const TIME_TO_SEND_MS: u64 = 10_000;
/// The cause of a drop that makes room.
pub const BUFFER_FULL: &str = "the buffer is full";
const EXPIRED: &str = "the time to live is over";

/// The records of one action on their way to its sink.
pub struct Pipeline {
    options: Options,
    limits: SinkLimits,
    /// Limits with other lanes. They apply when no batch is in flight.
    next_limits: Option<SinkLimits>,
    streams: Streams,
    /// By lane.
    flights: BTreeMap<usize, Flight>,
    /// The number of the held record whose copy is in flight. It is the only batch then.
    probe: Option<u64>,
    /// Number and weight of the records that wait or are in flight.
    count: u64,
    weight: u64,
    /// Bytes that even a full window takes, see [`Pipeline::room`].
    extra_room: u64,
    health: Health,
    dead: DeadLetters,
    pub stats: Stats,
    pub turns: Turns,
}

struct Flight {
    numbers: Vec<u64>,
    sent: Now,
    oldest: Epoch,
    is_retry: bool,
}

/// Records for one attempt. The driver returns them unchanged to [`Pipeline::complete`].
#[derive(Debug)]
pub struct Batch {
    pub lane: usize,
    pub records: Vec<Record>,
}

/// The work for the driver.
#[derive(Debug, Default)]
pub struct Effects {
    pub batches: Vec<Batch>,
    /// Records for the fallbacks, with the cause.
    pub failed: Vec<(Record, Cow<'static, str>)>,
    /// The numbers of the records whose outcome is final. A stored backlog may forget them.
    pub finished: Vec<u64>,
}

impl Pipeline {
    /// The seed decides the jitter.
    pub fn new(options: Options, limits: SinkLimits, seed: u64) -> Pipeline {
        Pipeline {
            options,
            limits: SinkLimits { lanes: limits.lanes.max(1), ..limits },
            next_limits: None,
            streams: Streams::default(),
            flights: BTreeMap::new(),
            probe: None,
            count: 0,
            weight: 0,
            extra_room: 0,
            health: Health::new(seed),
            dead: DeadLetters::default(),
            stats: Stats::default(),
            turns: Turns::default(),
        }
    }

    /// Changes the options. Waiting records stay, and are tried at once.
    pub fn configure(&mut self, options: Options, time: Time, out: &mut Effects) {
        self.options = options;
        self.health.restart_back_off();
        self.streams.make_due(time.now);
        self.dead.trim(self.dead_bytes_max());
        self.make_room(out);
    }

    pub fn set_limits(&mut self, limits: SinkLimits) {
        self.limits.batch_max = limits.batch_max;
        self.next_limits =
            Some(SinkLimits { lanes: limits.lanes.max(1), ..limits }).filter(|new| *new != self.limits);
    }

    /// Takes a record. Its number is higher than those of all records that the machine has.
    pub fn push(&mut self, number: u64, record: Record, time: Time, out: &mut Effects) {
        self.extra_room = self.extra_room.saturating_sub(Pipeline::room_for(&record));
        self.count += 1;
        self.weight += record.weight();
        if matches!(self.options.capacity, Capacity::Buffer(max) if record.weight() + STREAM_BYTES > max) {
            return self.drop_record(number, record, "the record is larger than the buffer", out);
        }
        if let Some(record) = self.turns.admit(number, record) {
            self.enqueue(number, record, time);
        }
        self.make_room(out);
    }

    fn enqueue(&mut self, number: u64, record: Record, time: Time) {
        let (size, batch_ms) = (self.batch_size(), self.options.batch_ms);
        self.streams.edit(self.limits.stream_of(&record), |stream| {
            stream.insert(number, record);
            match stream.phase {
                Phase::Empty => stream.phase = Phase::Fresh(due(stream, size, batch_ms, time)),
                Phase::Fresh(at) if is_full(stream, size) => stream.phase = Phase::Fresh(at.min(time.now)),
                _ => {}
            }
        });
    }

    /// Drops expired records, and starts the batches that are due. It follows the other inputs, and [`Pipeline::wake_at`].
    pub fn advance(&mut self, time: Time, out: &mut Effects) {
        if let Some(ttl_ms) = self.options.ttl_ms {
            self.drop_while(|_, (_, oldest)| time.age(oldest) >= ttl_ms, EXPIRED, out);
        }
        self.take_turns(time, out);
        if let Some(limits) = self.next_limits.take_if(|_| self.flights.is_empty()) {
            self.limits = limits;
            let mut old = std::mem::take(&mut self.streams);
            while let Some((number, record)) = old.pop_oldest() {
                self.enqueue(number, record, time);
            }
            self.make_room(out);
        }
        while let Some((_, stream)) = self.next_batch(time.now).filter(|(due, _)| *due <= time.now) {
            out.batches.push(self.start_batch(stream, time));
        }
        out.batches.extend(self.start_probe(time.now));
    }

    fn take_turns(&mut self, time: Time, out: &mut Effects) {
        let traffic = Traffic {
            answers: self.stats.delivered + self.stats.rejected,
            is_down: self.health.is_down(),
            age_max: self.held_ms_max(),
        };
        let released = self.turns.release(traffic, time);
        if let Some((number, record)) = released.delivered {
            self.stats.count_delivery(time.age(&record), time.epoch);
            self.finish(number, &record, out);
        }
        for (number, record) in released.to_send {
            self.enqueue(number, record, time);
        }
    }

    fn held_ms_max(&self) -> Option<u64> {
        self.options.ttl_ms.map(|ttl_ms| ttl_ms - (ttl_ms / 2).min(TIME_TO_SEND_MS))
    }

    fn start_probe(&mut self, now: Now) -> Option<Batch> {
        // During an outage the retries of other records try the receiver.
        if !self.flights.is_empty() || (self.health.is_down() && self.count > self.turns.held_count()) {
            return None;
        }
        let (number, record) = self.turns.take_probe(now)?;
        let lane =
            if self.limits.order == Order::ByLane { self.limits.stream_of(&record) as usize } else { 0 };
        self.flights
            .insert(lane, Flight { numbers: Vec::new(), sent: now, oldest: record.created, is_retry: false });
        self.probe = Some(number);
        Some(Batch { lane, records: vec![record] })
    }

    /// It does not cover the wait for a stuck buffer. The drivers advance each second while they have records.
    pub fn wake_at(&self, time: Time) -> Option<Now> {
        let expiry =
            self.options.ttl_ms.and_then(|ttl_ms| Some(time.when_aged(&self.oldest_waiting()?.1, ttl_ms)));
        let overdue = self.held_ms_max().and_then(|ms| Some(time.when_aged(&self.turns.oldest()?.1, ms)));
        [expiry, overdue, self.next_batch(time.now).map(|(due, _)| due)].into_iter().flatten().min()
    }

    fn batch_size(&self) -> usize {
        self.options.batch_size.min(self.limits.batch_max).max(1)
    }

    /// The time and the first stream of the next batch, if a lane is free.
    fn next_batch(&self, now: Now) -> Option<(Now, u64)> {
        if self.flights.len() >= self.limits.lanes || self.next_limits.is_some() || self.probe.is_some() {
            return None;
        }
        let (mut fresh, mut retry) =
            (self.streams.fresh.first().copied(), self.streams.retrying.first().copied());
        if self.limits.order == Order::ByKey {
            if self.streams.fresh.len() >= self.batch_size() {
                fresh = fresh.map(|(due, stream)| (due.min(now), stream));
            }
            // Records that make the receiver hang must leave lanes to the others.
            let retries = || self.flights.values().filter(|flight| flight.is_retry).count();
            retry = retry.filter(|_| retries() < self.limits.lanes.div_ceil(2));
        }
        fresh.into_iter().chain(retry).min().map(|(due, stream)| (due.max(self.health.allows_at()), stream))
    }

    fn start_batch(&mut self, first: u64, time: Time) -> Batch {
        let (size, order) = (self.batch_size(), self.limits.order);
        let (mut numbers, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
        // Moves the first record of a stream into the batch, if it fits.
        let mut take = |stream: &mut Stream| {
            bytes += stream.first()?.data.len();
            let fits = records.len() < stream.batch_max.unwrap_or(size).min(size) && bytes <= BATCH_BYTES_MAX;
            let (number, record) = (fits || records.is_empty()).then(|| stream.pop())??;
            stream.phase = Phase::InFlight;
            numbers.push(number);
            records.push(record);
            Some(())
        };
        let is_retry = self.streams.edit(first, |stream| {
            let is_retry = matches!(stream.phase, Phase::Retrying(_));
            while take(stream).is_some() && order == Order::ByLane {}
            is_retry
        });
        if order == Order::ByKey && !is_retry && !self.health.is_down() {
            while self
                .streams
                .fresh
                .first()
                .copied()
                .and_then(|(_, id)| self.streams.edit(id, &mut take))
                .is_some()
            {}
        }
        let lane = match order {
            Order::ByLane => first as usize,
            Order::ByKey => self.flights.keys().enumerate().take_while(|(free, busy)| free == *busy).count(),
        };
        let oldest = records.iter().map(|record| record.created).min().unwrap_or(time.epoch);
        self.flights.insert(lane, Flight { numbers, sent: time.now, oldest, is_retry });
        self.health.note_batch(self.limits.lanes, time.now);
        Batch { lane, records }
    }

    /// Ends an attempt. There is an outcome for each record; missing ones are [`Outcome::Skipped`].
    pub fn complete(&mut self, batch: Batch, mut outcomes: Vec<Outcome>, time: Time, out: &mut Effects) {
        let Some(Flight { numbers, sent, .. }) = self.flights.remove(&batch.lane) else { return };
        if let Some(number) = self.probe.take() {
            if self.turns.end_probe(number, outcomes.first().unwrap_or(&Outcome::Skipped), time.now) {
                self.health.note_answer();
            }
            return;
        }
        let size = numbers.len();
        outcomes.resize(size, Outcome::Skipped);
        if outcomes.iter().all(|outcome| *outcome == Outcome::Skipped) {
            // Without a back-off such a sink would be called in a busy loop.
            outcomes[0] = Outcome::Retry("the sink has made no attempt".into());
        }
        // The streams are set aside, so that one of them and the machine can be changed together.
        let mut streams = std::mem::take(&mut self.streams);
        let mut results = numbers.into_iter().zip(batch.records).zip(outcomes).peekable();
        let per_stream = if self.limits.order == Order::ByLane { size } else { 1 };
        while let Some(((_, record), _)) = results.peek() {
            streams.edit(self.limits.stream_of(record), |stream| {
                let attempt = Attempt { size, sent, time };
                stream.batch_max = stream.batch_max.map(|max| 2 * max).filter(|max| *max < self.batch_size());
                for ((number, record), outcome) in results.by_ref().take(per_stream) {
                    let outcome = self.attribute(stream, number, outcome, attempt);
                    self.apply(stream, (number, record), outcome, attempt, out);
                }
                if stream.phase == Phase::InFlight {
                    stream.phase = Phase::Fresh(due(stream, self.batch_size(), self.options.batch_ms, time));
                }
            });
        }
        self.streams = streams;
        self.make_room(out);
    }

    /// Turns a failure into a rejection if the record is known to be its cause, and narrows the search otherwise.
    fn attribute(&mut self, stream: &mut Stream, number: u64, outcome: Outcome, attempt: Attempt) -> Outcome {
        if matches!(outcome, Outcome::BatchRejected(_) | Outcome::Failed(_)) {
            stream.batch_max = Some(attempt.size.div_ceil(2)).filter(|_| self.limits.order == Order::ByLane);
        }
        match outcome {
            Outcome::BatchRejected(cause) if attempt.size == 1 => Outcome::Rejected(cause),
            Outcome::Failed(cause) if attempt.size == 1 => {
                stream.suspicion = self.health.judge(stream.suspicion, number);
                self.extra_room = if self.health.is_down() { 0 } else { self.options.capacity.bytes() / 16 };
                if stream.suspicion.strikes < STRIKES_MAX {
                    Outcome::Failed(cause)
                } else {
                    Outcome::Rejected(cause)
                }
            }
            other => other,
        }
    }

    fn apply(
        &mut self,
        stream: &mut Stream,
        (number, record): (u64, Record),
        outcome: Outcome,
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let time = attempt.time;
        match outcome {
            Outcome::Delivered => {
                self.health.note_delivery(stream.failures);
                self.stats.count_delivery(time.age(&record), time.epoch);
                self.finish(number, &record, out);
            }
            Outcome::Rejected(cause) => {
                self.health.note_answer();
                self.finish(number, &record, out);
                self.reject(record, cause, time, out);
            }
            Outcome::Retry(cause) | Outcome::Failed(cause) => {
                self.stats.retried += 1;
                self.stats.note_error(cause, time.epoch);
                if stream.phase == Phase::InFlight {
                    self.health.note_failure(stream.failures, time.now);
                    stream.failures = stream.failures.saturating_add(1);
                    // The wait for a time-out is part of the back-off.
                    let due = attempt.sent.plus(self.health.back_off_ms(stream.failures));
                    stream.phase = Phase::Retrying(due.max(time.now));
                }
                return stream.insert(number, record);
            }
            Outcome::BatchRejected(_) => {
                self.health.note_answer();
                stream.phase = Phase::Retrying(time.now);
                return stream.insert(number, record);
            }
            Outcome::Skipped => return stream.insert(number, record),
        }
        // The back-off goes on if an earlier record of the batch has failed.
        if stream.phase == Phase::InFlight {
            (stream.failures, stream.suspicion) = (0, Suspicion::default());
        }
    }

    fn reject(&mut self, record: Record, cause: String, time: Time, out: &mut Effects) {
        self.stats.rejected += 1;
        self.stats.note_error(cause.clone(), time.epoch);
        if self.options.keeps_dead_letters {
            self.dead.add(record, cause, time.epoch, self.dead_bytes_max());
        } else {
            out.failed.push((record, cause.into()));
        }
    }

    fn dead_bytes_max(&self) -> u64 {
        self.options.capacity.bytes() / 4
    }

    fn make_room(&mut self, out: &mut Effects) {
        if let Capacity::Buffer(max) = self.options.capacity {
            self.drop_while(|machine, _| machine.bytes() > max, BUFFER_FULL, out);
            self.dead.trim(max.saturating_sub(self.queued_bytes()));
        }
    }

    /// Drops the waiting records with lower numbers.
    pub fn drop_before(&mut self, number: u64, cause: &'static str, out: &mut Effects) {
        self.drop_while(|_, oldest| oldest.0 < number, cause, out);
    }

    fn drop_while(
        &mut self,
        must_go: impl Fn(&Pipeline, &(u64, Record)) -> bool,
        cause: &'static str,
        out: &mut Effects,
    ) {
        while self.oldest_waiting().is_some_and(|oldest| must_go(self, oldest))
            && let Some((number, record)) = self.pop_oldest()
        {
            self.drop_record(number, record, cause, out);
        }
    }

    fn oldest_waiting(&self) -> Option<&(u64, Record)> {
        self.streams.oldest().into_iter().chain(self.turns.oldest()).min_by_key(|(number, _)| *number)
    }

    fn pop_oldest(&mut self) -> Option<(u64, Record)> {
        let is_held =
            |(held, _): &(u64, Record)| self.streams.oldest().is_none_or(|(number, _)| held < number);
        if self.turns.oldest().is_some_and(is_held) {
            self.turns.pop_oldest()
        } else {
            self.streams.pop_oldest()
        }
    }

    fn drop_record(&mut self, number: u64, record: Record, cause: &'static str, out: &mut Effects) {
        self.stats.dropped += 1;
        self.finish(number, &record, out);
        out.failed.push((record, cause.into()));
    }

    fn finish(&mut self, number: u64, record: &Record, out: &mut Effects) {
        self.count -= 1;
        self.weight -= record.weight();
        self.turns.finish(number, record);
        out.finished.push(number);
    }

    /// Removes the waiting records without an outcome, the oldest first. The driver keeps them elsewhere.
    pub fn take_waiting(&mut self) -> Vec<Record> {
        let mut records = Vec::new();
        while let Some((number, record)) = self.pop_oldest() {
            self.turns.finish(number, &record);
            records.push(record);
        }
        self.turns.rewind();
        self.count -= records.len() as u64;
        self.weight -= records.iter().map(Record::weight).sum::<u64>();
        records
    }

    /// Records that wait or are in flight.
    pub fn queued(&self) -> u64 {
        self.count
    }

    /// Memory of these records.
    pub fn queued_bytes(&self) -> u64 {
        self.weight + self.streams.bytes() + self.turns.bytes()
    }

    /// All memory that counts towards the capacity.
    pub fn bytes(&self) -> u64 {
        self.queued_bytes() + self.dead.bytes
    }

    /// Free bytes of a window. The records behind a bad one may fill it, while only other keys can show that the receiver works. So
    /// each of its failures admits another sixteenth, up to three windows in all.
    pub fn room(&self) -> u64 {
        let bytes = self.options.capacity.bytes();
        (self.bytes() + self.extra_room).clamp(bytes, bytes.saturating_mul(3)).saturating_sub(self.bytes())
    }

    /// The most room that a record takes.
    pub fn room_for(record: &Record) -> u64 {
        record.weight() + STREAM_BYTES
    }

    /// The creation of the oldest record that waits or is in flight.
    pub fn oldest(&self) -> Option<Epoch> {
        let waiting = self.oldest_waiting().map(|(_, record)| record.created);
        self.flights.values().map(|flight| flight.oldest).chain(waiting).min()
    }

    /// The time since which all attempts have failed.
    pub fn failing_since(&self) -> Option<Now> {
        self.health.failing_since
    }

    /// The oldest is the first.
    pub fn dead_letters(&self) -> &VecDeque<DeadLetter> {
        &self.dead.letters
    }

    pub fn take_dead_letters(&mut self) -> Vec<DeadLetter> {
        self.dead.take()
    }
}

/// A batch that has come back: its size, its start and its end.
#[derive(Clone, Copy)]
struct Attempt {
    size: usize,
    sent: Now,
    time: Time,
}

fn is_full(stream: &Stream, batch_size: usize) -> bool {
    stream.count() >= stream.batch_max.unwrap_or(batch_size) || stream.data_bytes >= BATCH_BYTES_MAX
}

/// The time for the next batch of a stream. Records do not wait for a wall clock that was set back.
fn due(stream: &Stream, batch_size: usize, batch_ms: u64, time: Time) -> Now {
    let first = stream.first().filter(|first| !is_full(stream, batch_size) && first.created <= time.epoch);
    first.map_or(time.now, |first| time.when_aged(first, batch_ms))
}
