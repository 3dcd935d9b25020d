//! The task of an action with `at_least_once` on one node: it drives the real [`Consumer`] of the buffer in the Raft log.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use broker::replica::{Buffer, BufferAnswer, BufferOperation, BufferQuery, DeadLetterQuery};
use pipeline::{
    Batch, Capacity, Consumer, ConsumerEffect, ConsumerOptions, KeyOrdering, Options, Outcome, Pipeline, SinkLimits,
    Time,
};

use crate::rule::Row;

pub const LIMITS: SinkLimits = SinkLimits { lanes: 2, batch_max: 4, order: KeyOrdering::ByLane };

pub enum SinkInput {
    Wake,
    Answer(u64, BufferAnswer),
    Outcomes(u64, Vec<Outcome>),
    Checked(bool),
    /// An operator lists or resends the dead letters.
    DeadLetters(DeadLetterQuery),
    /// An operator saves the action again.
    Reconfigure,
    /// The plugin is reloaded: the consumer closes, and a new one begins.
    Reload,
    /// The node stops.
    Close,
}

/// The requests of the task, with their numbers.
pub enum SinkOutput {
    Query(u64, BufferQuery),
    Attempt(u64, Vec<Row>),
    Check,
}

pub struct SinkTask {
    pub buffer: Arc<Buffer>,
    pub consumer: Consumer,
    /// The last lists of the dead letters of all groups.
    pub dead_letters: Vec<Row>,
    pub wake_at: Option<u64>,
    options: ConsumerOptions,
    seed: u64,
    needs_options: bool,
    is_stopping: bool,
    /// The last number of a query or an attempt.
    number: u64,
    /// The number of the consumer for each query. The queries of the operator have none.
    queries: BTreeMap<u64, Option<u64>>,
    attempts: BTreeMap<u64, Batch>,
}

impl SinkTask {
    pub fn new(bytes_max: u64, seed: u64) -> SinkTask {
        let window_bytes = [3_000, 1 << 20][(seed >> 8) as usize % 2];
        let options = ConsumerOptions {
            batch_size: LIMITS.batch_max,
            batch_ms: 10,
            ttl_ms: None,
            window_bytes,
            read_bytes_min: window_bytes / 32,
            fetch_ms: 10,
            bytes_max,
            letter_limit: pipeline::DeadLetterLimit::default(),
            is_replicated: true,
        };
        let buffer = Buffer::new("action");
        SinkTask {
            consumer: new_consumer(&buffer, seed),
            buffer,
            dead_letters: Vec::new(),
            wake_at: Some(0),
            options,
            seed,
            needs_options: true,
            is_stopping: false,
            number: 0,
            queries: BTreeMap::new(),
            attempts: BTreeMap::new(),
        }
    }

    pub fn receive(&mut self, input: SinkInput, time: Time) -> Vec<SinkOutput> {
        let (mut effects, mut out) = (Vec::new(), Vec::new());
        match input {
            SinkInput::Wake => {}
            SinkInput::Answer(number, answer) => match (self.queries.remove(&number), answer) {
                (Some(Some(query)), answer) => self.consumer.handle_answer(query, answer, time, &mut effects),
                (Some(None), answer) => self.dead_letters.extend(letters_of(answer)),
                (None, _) => {}
            },
            SinkInput::Outcomes(number, outcomes) => {
                if let Some(batch) = self.attempts.remove(&number) {
                    self.consumer.complete_attempt(batch, outcomes, time, &mut effects);
                }
            }
            SinkInput::Checked(reaches_sink) => self.consumer.handle_sink_check(reaches_sink),
            SinkInput::DeadLetters(query) => {
                self.dead_letters.clear();
                for group in self.consumer.groups().iter() {
                    let operation = BufferOperation::DeadLetters(self.buffer.clone(), query);
                    out.push(self.query(None, BufferQuery { group, operation }));
                }
            }
            SinkInput::Reconfigure => self.needs_options = true,
            SinkInput::Reload | SinkInput::Close => {
                self.is_stopping |= matches!(input, SinkInput::Close);
                self.consumer.close(time.now);
            }
        }
        self.advance(effects, time, &mut out);
        out
    }

    fn advance(&mut self, mut effects: Vec<ConsumerEffect>, time: Time, out: &mut Vec<SinkOutput>) {
        loop {
            if take(&mut self.needs_options) {
                self.consumer.configure(self.options, time, &mut effects);
            }
            self.consumer.run_due_work(LIMITS, time, &mut effects);
            if effects.is_empty() && self.consumer.is_closed() && !self.is_stopping {
                (self.consumer, self.needs_options) = (new_consumer(&self.buffer, self.seed), true);
                self.queries.clear();
            } else if effects.is_empty() {
                return self.wake_at = self.consumer.wake_at(time).map(|at| at.0);
            }
            for effect in take(&mut effects) {
                match effect {
                    ConsumerEffect::Query(number, query) => out.push(self.query(Some(number), query)),
                    ConsumerEffect::Send(batch) => {
                        let rows = batch.records.iter().map(|record| Row::decode(&record.data)).collect();
                        self.number += 1;
                        self.attempts.insert(self.number, batch);
                        out.push(SinkOutput::Attempt(self.number, rows));
                    }
                    // The batches may still reach the sink.
                    ConsumerEffect::CancelAttempts => {
                        for batch in take(&mut self.attempts).into_values() {
                            let outcomes = vec![Outcome::Retry("cancelled".into()); batch.records.len()];
                            self.consumer.complete_attempt(batch, outcomes, time, &mut effects);
                        }
                    }
                    ConsumerEffect::CheckSink => out.push(SinkOutput::Check),
                    ConsumerEffect::Failed(..)
                    | ConsumerEffect::RefuseKeys(_)
                    | ConsumerEffect::AdmitKeys
                    | ConsumerEffect::UpdateAlarms => {}
                }
            }
        }
    }

    fn query(&mut self, of_consumer: Option<u64>, query: BufferQuery) -> SinkOutput {
        self.number += 1;
        self.queries.insert(self.number, of_consumer);
        SinkOutput::Query(self.number, query)
    }
}

fn new_consumer(buffer: &Arc<Buffer>, seed: u64) -> Consumer {
    let capacity = Capacity::Window(0);
    let options = Options { batch_size: 1, batch_ms: 0, capacity, ttl_ms: None, keeps_dead_letters: false };
    Consumer::new(buffer.clone(), Pipeline::new(options, LIMITS, seed))
}

fn letters_of(answer: BufferAnswer) -> Vec<Row> {
    let BufferAnswer::Read(reading) = answer else { return Vec::new() };
    let stored = reading.records.into_iter().filter_map(|(_, stored)| stored);
    let letters = stored.map(|(created, bytes)| pipeline::format::decode_dead_letter(0, created, &bytes));
    letters.map(|letter| Row::decode(&letter.expect("a dead letter has its format").record.data)).collect()
}
