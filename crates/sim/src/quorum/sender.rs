//! An action with `at_least_once` on one node: its records go into the Raft log, and from there through the real pipeline. It follows the
//! steps of `integration/src/delivery/replicated/consumer.rs`, which needs tokio.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use broker::replicated::{
    Buffer, BufferAnswer, BufferQuery, BufferStatus, Cursor, LetterQuery, Mark, Poll, Reading, Replica,
};
use mqtt::{Epoch, Now};
use pipeline::{Batch, Capacity, Effects, Options, Order, Outcome, Pipeline, Record, SinkLimits, Time};

use super::rows::Row;

const LIMITS: SinkLimits = SinkLimits { lanes: 2, batch_max: 4, order: Order::ByLane };
/// The sender pauses while the Raft log has not confirmed so many outcomes.
pub(super) const UNCONFIRMED_MAX: usize = LIMITS.lanes * LIMITS.batch_max;
const IDLE_MS: u64 = 100;

pub(super) enum SenderInput {
    Answer(u64, BufferAnswer),
    Outcomes(u64, Vec<Outcome>),
    /// An operator lists or resends the dead letters.
    DeadLetters(LetterQuery),
    /// The plugin is reloaded.
    Reload,
}

pub(super) struct Sender {
    pub buffer: Arc<Buffer>,
    pub status: BufferStatus,
    /// The last list of the dead letters.
    pub dead_letters: Vec<Row>,
    bytes_max: u64,
    machine: Pipeline,
    effects: Effects,
    /// The last number of a query or an attempt.
    number: u64,
    queries: Vec<(u64, BufferQuery)>,
    attempts: BTreeMap<u64, Batch>,
    cursor: Option<Cursor>,
    /// The number and the room of the poll that waits.
    poll: Option<(u64, u64)>,
    poll_at: Now,
    list: Option<u64>,
    /// Of the records in the machine, by their positions.
    marks: BTreeMap<u64, Mark>,
    finished: Vec<Mark>,
    /// The number of the report that waits, and of its records.
    report: Option<(u64, usize)>,
}

impl Sender {
    pub fn new(bytes_max: u64, seed: u64) -> Sender {
        let capacity = Capacity::Window([3_000, 1 << 20][(seed >> 8) as usize % 2]);
        let options = Options {
            batch_size: LIMITS.batch_max,
            batch_ms: 10,
            capacity,
            ttl_ms: None,
            keeps_dead_letters: false,
        };
        Sender {
            buffer: Buffer::new("action"),
            status: BufferStatus::default(),
            dead_letters: Vec::new(),
            bytes_max,
            machine: Pipeline::new(options, LIMITS, seed),
            effects: Effects::default(),
            number: 0,
            queries: Vec::new(),
            attempts: BTreeMap::new(),
            cursor: None,
            poll: None,
            poll_at: Now(0),
            list: None,
            marks: BTreeMap::new(),
            finished: Vec::new(),
            report: None,
        }
    }

    pub fn receive(&mut self, input: SenderInput, now: consensus::Now) {
        let time = time_of(now);
        match input {
            SenderInput::Answer(query, answer) => self.answered(query, answer, time),
            SenderInput::Outcomes(attempt, outcomes) => {
                if let Some(batch) = self.attempts.remove(&attempt) {
                    self.machine.complete(batch, outcomes, time, &mut self.effects);
                    self.finished
                        .extend(self.effects.finished.drain(..).filter_map(|at| self.marks.remove(&at)));
                }
            }
            SenderInput::DeadLetters(query) => {
                self.list = Some(self.ask(BufferQuery::DeadLetters(self.buffer.clone(), query)))
            }
            SenderInput::Reload => {
                self.forget(time);
                self.begin_report();
                self.ask(BufferQuery::Close(self.buffer.clone()));
            }
        }
    }

    /// Returns the new attempts with their numbers.
    pub fn turn(
        &mut self,
        replica: &mut Replica,
        reaches_sink: bool,
        now: consensus::Now,
    ) -> Vec<(u64, Vec<Row>)> {
        let time = time_of(now);
        if !self.finished.is_empty() && self.report.is_none() {
            self.begin_report();
        }
        if self.unconfirmed() < UNCONFIRMED_MAX {
            self.machine.advance(time, &mut self.effects);
        }
        let room = self.machine.room();
        if self.poll.map_or(time.now >= self.poll_at, |(_, asked)| asked == 0 && room > 0) {
            let cursor = self.cursor.filter(|_| self.marks.len() + self.unconfirmed() > 0);
            let is_in_doubt = self.status.is_owner_failing || self.machine.failing_since().is_some();
            let poll = Poll {
                cursor,
                room,
                bytes_max: self.bytes_max,
                reaches_sink: is_in_doubt.then_some(reaches_sink),
            };
            self.poll = Some((self.ask(BufferQuery::Poll(self.buffer.clone(), poll)), room));
        }
        self.queries.drain(..).for_each(|(number, query)| replica.query_buffer(number, query, now));
        let start = |batch: Batch| {
            let rows = batch.records.iter().map(|record| Row::decode(&record.data)).collect();
            self.number += 1;
            self.attempts.insert(self.number, batch);
            (self.number, rows)
        };
        self.effects.batches.drain(..).map(start).collect()
    }

    pub fn wake_at(&self, now: consensus::Now) -> Option<Now> {
        let batch = self.machine.wake_at(time_of(now)).filter(|_| self.unconfirmed() < UNCONFIRMED_MAX);
        batch.into_iter().chain(self.poll.is_none().then_some(self.poll_at)).min()
    }

    fn ask(&mut self, query: BufferQuery) -> u64 {
        self.number += 1;
        self.queries.push((self.number, query));
        self.number
    }

    fn unconfirmed(&self) -> usize {
        self.finished.len() + self.report.map_or(0, |(_, count)| count)
    }

    fn begin_report(&mut self) {
        let letters =
            self.effects.failed.drain(..).map(|(record, _)| (record.created, record.data.into())).collect();
        let (count, marks) = (self.finished.len(), take(&mut self.finished));
        self.report = Some((self.ask(BufferQuery::Finish(self.buffer.clone(), marks, letters)), count));
    }

    fn answered(&mut self, query: u64, answer: BufferAnswer, time: Time) {
        let is_applied = matches!(answer, BufferAnswer::Applied(_));
        let reading = if let BufferAnswer::Read(reading) = answer { reading } else { Reading::default() };
        if self.poll.take_if(|(poll, _)| *poll == query).is_some() {
            self.polled(reading, time);
        } else if self.list == Some(query) {
            self.dead_letters = reading
                .records
                .iter()
                .flat_map(|(_, stored)| stored)
                .map(|(_, bytes)| Row::decode(bytes))
                .collect();
        } else if self.report.take_if(|(report, _)| *report == query).is_some() && !is_applied {
            self.forget(time);
        }
    }

    fn polled(&mut self, reading: Reading, time: Time) {
        if !reading.is_sequel {
            self.forget(time);
        }
        (self.cursor, self.status) = (reading.cursor, reading.status);
        self.poll_at = time.now.plus(if self.cursor.is_some() { 0 } else { IDLE_MS });
        for (mark, stored) in reading.records {
            let Some((created, bytes)) = stored else {
                self.finished.push(mark);
                continue;
            };
            assert!(
                self.marks.range(mark.position..).next().is_none(),
                "a cursor reads each record once and in order"
            );
            self.marks.insert(mark.position, mark);
            let record = Record::new(Row::decode(&bytes).client, created, &bytes);
            self.machine.push(mark.position, record, time, &mut self.effects);
        }
    }

    /// The batches that are on their way may still reach the sink.
    fn forget(&mut self, time: Time) {
        for batch in take(&mut self.attempts).into_values() {
            let outcomes = vec![Outcome::Retry("cancelled".into()); batch.records.len()];
            self.machine.complete(batch, outcomes, time, &mut self.effects);
        }
        self.machine.take_waiting();
        self.marks.clear();
        (self.cursor, self.poll) = (None, None);
    }
}

fn time_of(now: consensus::Now) -> Time {
    Time { now: Now(now.at), epoch: Epoch(now.unix) }
}
