//! One producer of the library, with its thread and its delivery reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext, PurgeConfig};
use rdkafka::{ClientConfig, ClientContext};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::cluster::explain_setup;
use super::log::Log;
use super::partitioner::Cursor;

/// The thread ends so long after the last use of its client. Reports wake it at once.
const POLL_TIME: Duration = Duration::from_millis(500);
/// The wait for the first answer doubles from this time. Between the waits the thread reads the errors.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// A message for Kafka. `H` yields the names and values of its headers.
pub struct Outgoing<'a, H> {
    pub topic: &'a str,
    pub key: Option<&'a [u8]>,
    pub value: &'a [u8],
    pub headers: H,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}

#[derive(Clone)]
pub(super) struct Client(Arc<BaseProducer<Callbacks, Cursor>>);

struct Callbacks {
    log: Log,
    cursor: Option<Cursor>,
    batches: Mutex<Batches>,
    start: watch::Sender<Start>,
    is_retired: AtomicBool,
}

/// The first contact with the cluster. After it the library reconnects by itself, and repeats without making duplicates.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Start {
    Waiting,
    Unreachable,
    /// With the first error of a topic.
    Answered(Result<(), String>),
}

/// The batches in flight, by the number of their first message. A report names its message by that count.
#[derive(Default)]
struct Batches {
    next_number: usize,
    open: BTreeMap<usize, Batch>,
}

struct Batch {
    codes: Vec<Code>,
    missing: usize,
    done: oneshot::Sender<Vec<Code>>,
}

impl Client {
    /// The client begins by asking for the leaders of some topics.
    pub async fn new(
        config: ClientConfig,
        log: Log,
        cursor: Option<Cursor>,
        topics: Vec<String>,
    ) -> Result<Client, String> {
        let callbacks = Callbacks {
            log,
            cursor,
            batches: Mutex::default(),
            start: watch::Sender::new(Start::Waiting),
            is_retired: AtomicBool::new(false),
        };
        let (sender, started) = oneshot::channel();
        let run = move || {
            let created =
                config.create_with_context(callbacks).map(Arc::new).map(Client).map_err(explain_setup);
            let _ = sender.send(created.clone());
            let Ok(client) = created else { return };
            client.look_up(&topics);
            // This thread holds the last reference, so the blocking drop happens here.
            while client.has_users() {
                client.0.poll(POLL_TIME);
            }
        };
        std::thread::Builder::new()
            .name("kafka".into())
            .spawn(run)
            .map_err(|why| format!("no thread: {why}"))?;
        started.await.map_err(|_| "the Kafka client did not start")?
    }

    fn has_users(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Blocks until a broker has described the topics, or the client is given up.
    fn look_up(&self, mut topics: &[String]) {
        let (callbacks, mut wait, mut found) = (self.0.context(), FIRST_WAIT, Ok(()));
        while let [name, rest @ ..] = topics {
            if !self.has_users() || !self.is_usable() {
                return;
            }
            let Ok(metadata) = self.0.client().fetch_metadata(Some(name), wait) else {
                self.0.poll(FIRST_WAIT);
                wait = (2 * wait).min(Duration::from_secs(10));
                continue;
            };
            for topic in metadata.topics() {
                callbacks.cursor.iter().for_each(|cursor| cursor.assume_leaders(topic));
                found = found.and(
                    topic.error().map_or(Ok(()), |error| Err(format!("topic {name}: {}", Code::from(error)))),
                );
            }
            topics = rest;
        }
        callbacks.start.send_replace(Start::Answered(found));
    }

    /// Waits for the first contact.
    pub async fn started(&self, limit: Duration) -> Start {
        let mut start = self.0.context().start.subscribe();
        let _ = timeout(limit, start.wait_for(|start| *start != Start::Waiting)).await;
        start.borrow().clone()
    }

    /// Returns a code for each message: `MessageTimedOut` if it has no report, and `PurgeQueue` if it was not sent.
    pub async fn send<'a, H>(&self, messages: &[Outgoing<'a, H>], limit: Duration) -> Vec<Code>
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        if !matches!(self.started(limit).await, Start::Answered(_)) {
            return vec![Code::PurgeQueue; messages.len()];
        }
        let callbacks = self.0.context();
        let (first, mut done) = callbacks.batches.lock().begin(messages.len());
        callbacks.cursor.iter().for_each(Cursor::begin_batch);
        let mut has_failed = false;
        for (number, message) in (first..).zip(messages) {
            let queued = if has_failed { Err(Code::PurgeQueue) } else { self.enqueue(number, message) };
            if let Err(code) = queued {
                // Later messages must not pass one that will be repeated.
                has_failed |= code != Code::BadMessage;
                callbacks.batches.lock().report(number, code);
            }
        }
        if let Ok(Ok(codes)) = timeout(limit, &mut done).await {
            if codes.iter().all(|code| *code == Code::NoError) {
                *callbacks.log.failure.lock() = None;
                callbacks.cursor.iter().for_each(Cursor::forget_assumed_leaders);
            }
            return codes;
        }
        callbacks.batches.lock().end(first);
        // The messages are repeated by another client, so this one must not send them later.
        self.retire();
        self.0.purge(PurgeConfig::default().queue().inflight().non_blocking());
        done.await.expect("the end of a batch sends its codes")
    }

    /// A message above the limit of this client is a `BadMessage`, which tells it from a batch above the limit of the broker.
    fn enqueue<'a, H>(&self, number: usize, message: &Outgoing<'a, H>) -> Result<(), Code>
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        let add = |headers: Option<OwnedHeaders>, (key, value)| {
            Some(headers.unwrap_or_default().insert(Header { key, value: Some(value) }))
        };
        let record = BaseRecord {
            topic: message.topic,
            partition: None,
            payload: Some(message.value),
            key: message.key,
            timestamp: Some(message.timestamp),
            headers: message.headers.clone().fold(None, add),
            delivery_opaque: number,
        };
        self.0.send(record).map_err(|(error, _)| match code_of(&error) {
            Code::MessageSizeTooLarge => Code::BadMessage,
            code => code,
        })
    }

    /// Later batches get a new client. The batches in flight go on.
    pub fn retire(&self) {
        self.0.context().is_retired.store(true, Ordering::Relaxed);
    }

    pub fn is_usable(&self) -> bool {
        let callbacks = self.0.context();
        !callbacks.is_retired.load(Ordering::Relaxed) && *callbacks.start.borrow() != Start::Unreachable
    }

    /// True if a connection has ended without an answer since the last delivery. Errors that a broker has answered do not count.
    pub fn has_lost_a_connection(&self) -> bool {
        self.0.context().log.failure.lock().is_some() && self.0.client().fatal_error().is_none()
    }

    /// True if each partition of a topic has all its replicas, and a leader that answers this client. It blocks.
    pub fn reaches_all_of(&self, topic: &str, limit: Duration) -> bool {
        let client = self.0.client();
        let Ok(metadata) = client.fetch_metadata(Some(topic), limit) else { return false };
        let mut partitions = metadata.topics().iter().flat_map(|topic| topic.partitions()).peekable();
        let mut asked = BTreeSet::new();
        partitions.peek().is_some()
            && partitions.all(|it| {
                it.leader() >= 0
                    && it.isr().len() == it.replicas().len()
                    && (!asked.insert(it.leader()) || client.fetch_watermarks(topic, it.id(), limit).is_ok())
            })
    }

    /// Returns the cause for a request without an answer.
    pub fn explain_silence(&self) -> String {
        match (self.0.client().fatal_error(), &*self.0.context().log.failure.lock()) {
            (Some((_, why)), _) if why.contains("gap-less") => {
                format!("the Kafka producer starts anew after a failed request, which a quota may have delayed: {why}")
            }
            (Some((_, why)), _) => format!("the Kafka producer starts anew: {why}"),
            (None, Some(why)) if why.contains("SASL authentication error") => format!("Kafka refuses the login: {why}"),
            (None, Some(why)) => format!("Kafka cannot be reached: {why}"),
            (None, None) if *self.0.context().start.borrow() == Start::Waiting => "no Kafka broker answers".into(),
            (None, None) => "Kafka gave no confirmation in time: a broker may hang, a quota may throttle this client, or a partition may lack its leader or replicas".into(),
        }
    }
}

impl Batches {
    fn begin(&mut self, count: usize) -> (usize, oneshot::Receiver<Vec<Code>>) {
        let (first, (done, receiver)) = (self.next_number, oneshot::channel());
        self.next_number += count;
        self.open.insert(first, Batch { codes: vec![Code::MessageTimedOut; count], missing: count, done });
        (first, receiver)
    }

    /// Ignores a report for a batch that has ended.
    fn report(&mut self, number: usize, code: Code) {
        if let Some((&first, batch)) = self.open.range_mut(..=number).next_back()
            && let Some(slot) = batch.codes.get_mut(number - first)
        {
            *slot = code;
            batch.missing -= 1;
            if batch.missing == 0 {
                self.end(first);
            }
        }
    }

    fn end(&mut self, first: usize) {
        if let Some(batch) = self.open.remove(&first) {
            // The receiver is gone if the attempt was cancelled.
            let _ = batch.done.send(batch.codes);
        }
    }
}

impl ClientContext for Callbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        self.log.line(level, facility, text);
    }

    /// The library also logs these errors.
    fn error(&self, error: KafkaError, _: &str) {
        if code_of(&error) == Code::AllBrokersDown && *self.start.borrow() == Start::Waiting {
            self.start.send_replace(Start::Unreachable);
        }
    }
}

impl ProducerContext<Cursor> for Callbacks {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        let code = result.as_ref().map_or_else(|(error, _)| code_of(error), |_| Code::NoError);
        self.batches.lock().report(number, code);
    }

    fn get_custom_partitioner(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }
}

fn code_of(error: &KafkaError) -> Code {
    error.rdkafka_error_code().unwrap_or(Code::Fail)
}
