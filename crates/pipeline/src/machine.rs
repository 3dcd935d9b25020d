//! The life of a record in the pipeline: buffering, batching, attempts to send it, and its final outcome.

mod outcomes;
mod scan;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use mqtt::{Epoch, Now};

use crate::blame::BadRecordDetector;
use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::health::ReceiverHealth;
use crate::options::{Capacity, KeyOrdering, Options, SinkLimits};
use crate::record::{Fate, Record, Time, fingerprint};
use crate::send_queues::{Phase, QUEUE_BYTES, SendQueue, SendQueueId, SendQueues};
use crate::stats::Stats;
use crate::turns::{CrossBufferOrder, PipelineActivity};
use scan::{LookaheadScan, Sample};

/// Maximum number of data bytes in a batch. Only a batch of a single record may be larger.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A record held back for ordering is released this long before it expires, or after half of a short time to live.
const TIME_TO_SEND_MS: u64 = 10_000;
/// The reported cause when a record is dropped to make room in the buffer.
pub const BUFFER_FULL: &str = "the buffer is full";
const EXPIRED: &str = "the time to live is over";
const SKIPPED: &str = "skipped by an operator";

/// Buffers, batches and retries the records of one action for its sink.
pub struct Pipeline {
    options: Options,
    limits: SinkLimits,
    /// New limits that change the lanes or the ordering. They take effect when no batch is in flight.
    next_limits: Option<SinkLimits>,
    queues: SendQueues,
    /// The batches in flight, keyed by [`Batch::slot`].
    flights: BTreeMap<usize, InflightBatch>,
    /// The sequence number of a record that is held back for ordering, while a copy of it is sent to test the receiver. No
    /// other batch is in flight then.
    trial: Option<u64>,
    /// Count and memory in bytes of the records that wait or are in flight.
    count: u64,
    weight: u64,
    /// The sequence number of the record that an operator has asked to skip.
    skipped: Option<u64>,
    scan: Option<LookaheadScan>,
    sample: Option<Sample>,
    health: ReceiverHealth,
    blame: BadRecordDetector,
    dead: DeadLetters,
    pub stats: Stats,
    /// If it is set, it collects the fingerprint of each record that meets a fate, with the cause.
    pub fates: Option<Vec<(u64, Fate, String)>>,
    pub turns: CrossBufferOrder,
}

struct InflightBatch {
    /// The queue of the first record.
    queue: SendQueueId,
    numbers: Vec<u64>,
    sent: Now,
    oldest: Epoch,
    is_retry: bool,
}

/// Records for one attempt. The caller returns them unchanged to [`Pipeline::complete_attempt`].
#[derive(Debug)]
pub struct Batch {
    pub lane: usize,
    /// An id that is unique among the batches in flight. It is the lane number, except for a failing key that is sent
    /// separately.
    pub slot: usize,
    pub records: Vec<Record>,
}

impl Batch {
    /// Returns true for a batch without records: a health probe, which asks whether the receiver could take a good record
    /// now.
    /// [`crate::Outcome::Delivered`] means that it has accepted a test write, and [`crate::Outcome::Skipped`] that it only
    /// answers.
    pub fn is_probe(&self) -> bool {
        self.records.is_empty()
    }
}

fn note_fate(fates: &mut Option<Vec<(u64, Fate, String)>>, record: &Record, fate: Fate, cause: &str) {
    if let Some(fates) = fates {
        fates.push((fingerprint(record.created, &record.data), fate, cause.to_owned()));
    }
}

/// The actions that the caller of a [`Pipeline`] must execute.
#[derive(Debug, Default)]
pub struct Effects {
    pub batches: Vec<Batch>,
    /// Records for the fallbacks, each with its number and the cause.
    pub failed: Vec<(u64, Record, Cow<'static, str>)>,
    /// The numbers of the records whose outcome is final. A stored backlog may forget them.
    pub finished: Vec<u64>,
}

impl Pipeline {
    /// Creates a pipeline. `seed` initialises the random jitter of the back-off.
    pub fn new(options: Options, limits: SinkLimits, seed: u64) -> Pipeline {
        Pipeline {
            options,
            limits: SinkLimits { lanes: limits.lanes.max(1), ..limits },
            next_limits: None,
            queues: SendQueues::default(),
            flights: BTreeMap::new(),
            trial: None,
            count: 0,
            weight: 0,
            skipped: None,
            scan: None,
            sample: None,
            health: ReceiverHealth::new(seed),
            blame: BadRecordDetector::default(),
            dead: DeadLetters::default(),
            stats: Stats::default(),
            fates: None,
            turns: CrossBufferOrder::default(),
        }
    }

    /// Changes the options. Waiting records stay, and are tried at once.
    pub fn configure(&mut self, options: Options, time: Time, out: &mut Effects) {
        self.options = options;
        self.health.breaker.restart_back_off();
        self.queues.make_all_due_now(time.now);
        self.dead.trim(self.dead_letter_bytes_max());
        self.make_room(out);
    }

    pub fn set_limits(&mut self, limits: SinkLimits) {
        self.limits.batch_max = limits.batch_max;
        self.next_limits = Some(SinkLimits { lanes: limits.lanes.max(1), ..limits }).filter(|new| *new != self.limits);
    }

    /// Adds a record. `number` must be higher than the numbers of all records in the pipeline.
    pub fn push(&mut self, number: u64, record: Record, time: Time, out: &mut Effects) {
        self.sample = None;
        self.count += 1;
        self.weight += record.memory_bytes();
        if matches!(self.options.capacity, Capacity::Buffer(max) if record.memory_bytes() + QUEUE_BYTES > max) {
            return self.drop_record(number, record, "the record is larger than the buffer", out);
        }
        if let Some(record) = self.turns.hold_or_pass(number, record) {
            self.enqueue(number, record, time);
        }
        self.make_room(out);
    }

    fn enqueue(&mut self, number: u64, record: Record, time: Time) {
        self.enqueue_in(self.limits.queue_of(&record), number, record, time);
    }

    fn enqueue_in(&mut self, id: SendQueueId, number: u64, record: Record, time: Time) {
        let (size, batch_ms) = (self.batch_size(), self.options.batch_ms);
        let goes_alone = self.limits.order == KeyOrdering::ByKey && self.blame.is_suspect_key(record.key);
        self.queues.edit(id, |queue| {
            queue.insert(number, record);
            match queue.phase {
                Phase::Empty if goes_alone => queue.phase = Phase::Retrying(time.now),
                Phase::Empty => queue.phase = Phase::Fresh(next_batch_due(queue, size, batch_ms, time)),
                Phase::Fresh(at) if has_full_batch(queue, size) => queue.phase = Phase::Fresh(at.min(time.now)),
                _ => {}
            }
        });
    }

    /// Drops expired records, and starts the batches that are due. Call it after other inputs, and at [`Pipeline::wake_at`].
    pub fn run_due_work(&mut self, time: Time, out: &mut Effects) {
        if let Some(ttl_ms) = self.options.ttl_ms {
            self.drop_while(|_, (_, oldest)| time.age(oldest) >= ttl_ms, EXPIRED, out);
        }
        self.reject_skipped(time, out);
        self.blame.remove_expired_keys(time.now);
        self.release_held_records(time, out);
        out.batches.extend(self.continue_scan(time));
        if let Some(limits) = self.next_limits.take_if(|_| self.flights.is_empty()) {
            self.limits = limits;
            let mut old = std::mem::take(&mut self.queues);
            while let Some((number, record)) = old.pop_oldest() {
                self.enqueue(number, record, time);
            }
            self.make_room(out);
        }
        while let Some((_, queue)) = self.next_batch(time.now).filter(|(due, _)| *due <= time.now) {
            if !self.isolate_failing_keys(queue, time, out) {
                out.batches.push(self.start_batch(queue, time));
            }
        }
        out.batches.extend(self.start_test_send(time.now));
        if self.probe_at().is_some_and(|at| at <= time.now) {
            self.health.probes.begin(time.now);
            out.batches.push(Batch { lane: 0, slot: usize::MAX, records: Vec::new() });
        }
    }

    fn probe_at(&self) -> Option<Now> {
        self.health.probes.due_at().filter(|_| self.count > 0)
    }

    fn release_held_records(&mut self, time: Time, out: &mut Effects) {
        let traffic = PipelineActivity {
            answers: self.stats.delivered + self.stats.rejected,
            is_down: self.health.breaker.is_down(),
            age_max: self.ordering_wait_ms_max(),
        };
        let released = self.turns.release(traffic, time);
        if let Some((number, record)) = released.delivered {
            self.stats.count_delivery(time.age(&record), time.epoch);
            self.finish_record(number, &record, out);
        }
        for (number, record) in released.to_send {
            self.enqueue(number, record, time);
        }
    }

    fn ordering_wait_ms_max(&self) -> Option<u64> {
        self.options.ttl_ms.map(|ttl_ms| ttl_ms - (ttl_ms / 2).min(TIME_TO_SEND_MS))
    }

    fn start_test_send(&mut self, now: Now) -> Option<Batch> {
        // During an outage the retries of other records already test the receiver.
        if !self.flights.is_empty() || (self.health.breaker.is_down() && self.count > self.turns.held_count()) {
            return None;
        }
        let (number, record) = self.turns.take_test_copy(now)?;
        let lane = if self.limits.order == KeyOrdering::ByLane { self.limits.lane_of(&record) } else { 0 };
        let (queue, oldest) = (self.limits.queue_of(&record), record.created);
        self.flights.insert(lane, InflightBatch { queue, numbers: Vec::new(), sent: now, oldest, is_retry: false });
        self.trial = Some(number);
        Some(Batch { lane, slot: lane, records: vec![record] })
    }

    /// Returns the time for the next `run_due_work`. It ignores the timeouts of waits for other buffers, because callers
    /// also run the pipeline every second while it has records.
    pub fn wake_at(&self, time: Time) -> Option<Now> {
        let expiry = self.options.ttl_ms.and_then(|ttl_ms| Some(time.time_at_age(&self.oldest_waiting()?.1, ttl_ms)));
        let overdue = self.ordering_wait_ms_max().and_then(|ms| Some(time.time_at_age(&self.turns.oldest()?.1, ms)));
        [expiry, overdue, self.probe_at(), self.next_batch(time.now).map(|(due, _)| due)].into_iter().flatten().min()
    }

    fn batch_size(&self) -> usize {
        self.options.batch_size.min(self.limits.batch_max).max(1)
    }

    /// The time and the first queue of the next batch, if a slot is free.
    fn next_batch(&self, now: Now) -> Option<(Now, SendQueueId)> {
        if self.next_limits.is_some() || self.trial.is_some() {
            return None;
        }
        let (lanes, queues) = (self.limits.lanes, &self.queues);
        let parked_flights = self.flights.range(lanes..).count();
        let has_lane = self.flights.len() - parked_flights < lanes;
        let [mut fresh, mut retry] =
            [&queues.fresh, &queues.retrying].map(|all| all.first().copied().filter(|_| has_lane));
        let parked = queues.parked.first().copied().filter(|_| parked_flights < lanes.div_ceil(2));
        if self.limits.order == KeyOrdering::ByKey {
            if queues.fresh.len() >= self.batch_size() {
                fresh = fresh.map(|(due, queue)| (due.min(now), queue));
            }
            // Retries may use only half of the lanes, so that records which make the receiver hang cannot block all other
            // records.
            let retries = || self.flights.values().filter(|flight| flight.is_retry).count();
            retry = retry.filter(|_| retries() < lanes.div_ceil(2));
        }
        let (first_at, retry_at) =
            (self.health.breaker.earliest_first_attempt_at(), self.health.breaker.earliest_retry_at());
        let candidates = [(fresh, first_at), (retry, retry_at), (parked, retry_at)].into_iter();
        let timed = candidates.filter_map(|(next, allowed)| next.map(|(due, id)| (due.max(allowed).max(now), due, id)));
        timed.min().map(|(at, _, id)| (at, id))
    }

    /// Moves the records of failing and suspect keys out of a lane's next batch into their own queues. True if any were
    /// moved.
    fn isolate_failing_keys(&mut self, lane: SendQueueId, time: Time, out: &mut Effects) -> bool {
        let is_lane = self.limits.order == KeyOrdering::ByLane && matches!(lane, SendQueueId::Main(_));
        if !is_lane || (self.blame.is_empty() && !self.queues.has_isolated_keys()) {
            return false;
        }
        let records = self.queues.take_isolated_records(lane, self.batch_size(), |key| self.blame.is_suspect_key(key));
        let has_moved = !records.is_empty();
        for (number, record) in records {
            self.enqueue_in(SendQueueId::Parked(record.key), number, record, time);
        }
        self.make_room(out);
        has_moved
    }

    fn start_batch(&mut self, first: SendQueueId, time: Time) -> Batch {
        let (size, order) = (self.batch_size(), self.limits.order);
        let (mut numbers, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
        // Moves the first record of a queue into the batch, if it fits.
        let mut take = |queue: &mut SendQueue| {
            bytes += queue.first()?.data.len();
            let fits = records.len() < queue.batch_max.unwrap_or(size).min(size) && bytes <= BATCH_BYTES_MAX;
            let (number, record) = (fits || records.is_empty()).then(|| queue.pop())??;
            queue.phase = Phase::InFlight;
            numbers.push(number);
            records.push(record);
            Some(())
        };
        let is_retry = self.queues.edit(first, |queue| {
            let is_retry = matches!(queue.phase, Phase::Retrying(_));
            while take(queue).is_some() && order == KeyOrdering::ByLane {}
            is_retry
        });
        if order == KeyOrdering::ByKey && !is_retry && !self.health.breaker.is_down() {
            while self.queues.fresh.first().copied().and_then(|(_, id)| self.queues.edit(id, &mut take)).is_some() {}
        }
        self.launch_batch(first, numbers, records, is_retry, time)
    }

    /// Assigns a free slot to the records and returns their batch. `first` is the queue of the first record.
    fn launch_batch(
        &mut self,
        first: SendQueueId,
        numbers: Vec<u64>,
        records: Vec<Record>,
        is_retry: bool,
        time: Time,
    ) -> Batch {
        let free_slot = |from| {
            (from..).zip(self.flights.range(from..)).take_while(|(free, (busy, _))| free == *busy).count() + from
        };
        let (lane, slot) = match (self.limits.order, first) {
            (KeyOrdering::ByLane, SendQueueId::Main(lane)) => (lane as usize, lane as usize),
            (KeyOrdering::ByLane, SendQueueId::Parked(_)) => {
                (self.limits.lane_of(&records[0]), free_slot(self.limits.lanes))
            }
            (KeyOrdering::ByKey, _) => (free_slot(0), free_slot(0)),
        };
        let oldest = records.iter().map(|record| record.created).min().unwrap_or(time.epoch);
        self.flights.insert(slot, InflightBatch { queue: first, numbers, sent: time.now, oldest, is_retry });
        self.health.breaker.record_batch_sent(self.limits.lanes, is_retry || slot >= self.limits.lanes, time.now);
        Batch { lane, slot, records }
    }

    /// Marks the oldest record to be rejected at the next `run_due_work`, or when its running attempt fails. Returns false
    /// if the pipeline is empty.
    pub fn skip_oldest(&mut self) -> bool {
        let in_flight = self.flights.values().flat_map(|flight| flight.numbers.iter().copied());
        let oldest = in_flight.chain(self.oldest_waiting().map(|(number, _)| *number)).min();
        self.skipped = oldest;
        oldest.is_some()
    }

    fn reject_skipped(&mut self, time: Time, out: &mut Effects) {
        if self.skipped.is_some()
            && self.oldest_waiting().map(|(number, _)| *number) == self.skipped
            && let Some((number, record)) = self.pop_oldest()
        {
            let last_error = self.stats.last_error.clone();
            let cause =
                last_error.as_ref().map_or(SKIPPED.into(), |error| format!("{SKIPPED}; the last error was: {error}"));
            self.finish_record(number, &record, out);
            self.reject(number, record, cause, time, out);
            self.stats.last_error = last_error;
            self.health.breaker.restart_back_off();
        }
    }

    fn reject(&mut self, number: u64, record: Record, cause: String, time: Time, out: &mut Effects) {
        self.stats.rejected += 1;
        self.stats.record_error(cause.clone(), time.epoch);
        let fate = if self.options.keeps_dead_letters { Fate::DeadLetter } else { Fate::GivenUp };
        note_fate(&mut self.fates, &record, fate, &cause);
        if self.options.keeps_dead_letters {
            self.dead.add(record, cause, time.epoch, self.dead_letter_bytes_max());
        } else {
            out.failed.push((number, record, cause.into()));
        }
    }

    fn dead_letter_bytes_max(&self) -> u64 {
        self.options.capacity.bytes() / 4
    }

    fn make_room(&mut self, out: &mut Effects) {
        if let Capacity::Buffer(max) = self.options.capacity {
            self.drop_while(|machine, _| machine.bytes() > max, BUFFER_FULL, out);
            self.dead.trim(max.saturating_sub(self.queued_bytes()));
        }
    }

    /// Drops the waiting records whose numbers are lower than `number`.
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
        self.queues.oldest().into_iter().chain(self.turns.oldest()).min_by_key(|(number, _)| *number)
    }

    fn pop_oldest(&mut self) -> Option<(u64, Record)> {
        let is_held = |(held, _): &(u64, Record)| self.queues.oldest().is_none_or(|(number, _)| held < number);
        if self.turns.oldest().is_some_and(is_held) { self.turns.pop_oldest() } else { self.queues.pop_oldest() }
    }

    fn drop_record(&mut self, number: u64, record: Record, cause: &'static str, out: &mut Effects) {
        self.stats.dropped += 1;
        self.stats.dropped_full += u64::from(cause == BUFFER_FULL);
        self.stats.dropped_expired += u64::from(cause == EXPIRED);
        self.finish_record(number, &record, out);
        note_fate(&mut self.fates, &record, Fate::GivenUp, cause);
        out.failed.push((number, record, cause.into()));
    }

    fn finish_record(&mut self, number: u64, record: &Record, out: &mut Effects) {
        self.count -= 1;
        self.weight -= record.memory_bytes();
        self.turns.finish(number, record);
        out.finished.push(number);
    }

    /// Removes the waiting records without an outcome, the oldest first. The driver keeps them elsewhere.
    pub fn take_waiting(&mut self) -> Vec<Record> {
        self.take_waiting_with_numbers().into_iter().map(|(_, record)| record).collect()
    }

    pub(crate) fn take_waiting_with_numbers(&mut self) -> Vec<(u64, Record)> {
        let mut records = Vec::new();
        while let Some((number, record)) = self.pop_oldest() {
            self.turns.finish(number, &record);
            records.push((number, record));
        }
        self.turns.rewind();
        (self.skipped, self.scan, self.sample) = (None, None, None);
        self.count -= records.len() as u64;
        self.weight -= records.iter().map(|(_, record)| record.memory_bytes()).sum::<u64>();
        records
    }

    /// Number of records that wait or are in flight.
    pub fn queued_count(&self) -> u64 {
        self.count
    }

    /// Bytes of memory of the records that wait or are in flight.
    pub fn queued_bytes(&self) -> u64 {
        self.weight + self.queues.bytes() + self.turns.bytes()
    }

    /// All memory that counts towards the capacity.
    pub fn bytes(&self) -> u64 {
        self.queued_bytes() + self.dead.bytes
    }

    /// Returns the free bytes of the read window (the memory for records from a stored backlog). Records that wait behind a
    /// failure of their key do not count, until all records take three times the window size.
    pub fn free_window_bytes(&self) -> u64 {
        let bytes = self.options.capacity.bytes();
        bytes.saturating_add(self.queues.stuck_bytes).min(bytes.saturating_mul(3)).saturating_sub(self.bytes())
    }

    /// Maximum number of bytes that a record takes in the buffer or read window.
    pub fn bytes_needed_for(record: &Record) -> u64 {
        record.memory_bytes() + QUEUE_BYTES
    }

    /// The creation time of the oldest record that waits or is in flight.
    pub fn oldest_created_at(&self) -> Option<Epoch> {
        let waiting = self.oldest_waiting().map(|(_, record)| record.created);
        self.flights.values().map(|flight| flight.oldest).chain(waiting).min()
    }

    /// The time since which all attempts have failed.
    pub fn failing_since(&self) -> Option<Now> {
        self.health.failing_since
    }

    /// The number of records that the sink has got and not answered.
    pub fn inflight_count(&self) -> u64 {
        self.flights.values().map(|flight| flight.numbers.len() as u64).sum()
    }

    /// The dead letters, oldest first.
    pub fn dead_letters(&self) -> &VecDeque<DeadLetter> {
        &self.dead.letters
    }

    pub fn take_dead_letters(&mut self) -> Vec<DeadLetter> {
        self.dead.take()
    }
}

fn has_full_batch(queue: &SendQueue, batch_size: usize) -> bool {
    queue.count() >= queue.batch_max.unwrap_or(batch_size) || queue.data_bytes >= BATCH_BYTES_MAX
}

/// The time at which a queue's next batch is due. If the wall clock was set back, the batch is due immediately.
fn next_batch_due(queue: &SendQueue, batch_size: usize, batch_ms: u64, time: Time) -> Now {
    let first = queue.first().filter(|first| !has_full_batch(queue, batch_size) && first.created <= time.epoch);
    first.map_or(time.now, |first| time.time_at_age(first, batch_ms))
}
