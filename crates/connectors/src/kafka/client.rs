//! One librdkafka producer, with its thread and its delivery reports.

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

use super::cluster::describe_setup_error;
use super::log::ClientLog;
use super::partitioner::KeylessPartitioner;

/// Poll timeout: the thread ends within this time after its client's last use. Delivery reports wake it immediately.
const POLL_TIME: Duration = Duration::from_millis(500);
/// First timeout of a metadata request; it doubles with each try. Between the tries the thread polls for errors.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// A message for Kafka. `H` yields the names and values of its headers.
pub struct OutgoingMessage<'a, H> {
    pub topic: &'a str,
    pub key: Option<&'a [u8]>,
    pub value: &'a [u8],
    pub headers: H,
    /// Milliseconds since 1970.
    pub timestamp: i64,
}

#[derive(Clone)]
pub(super) struct Client(Arc<BaseProducer<Callbacks, KeylessPartitioner>>);

struct Callbacks {
    log: ClientLog,
    cursor: Option<KeylessPartitioner>,
    batches: Mutex<InflightBatches>,
    start: watch::Sender<FirstContact>,
    is_retired: AtomicBool,
}

/// The state of the first connection to the Kafka cluster. Later, librdkafka reconnects and retries by itself without
/// duplicates.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum FirstContact {
    Waiting,
    Unreachable,
    /// A broker has answered. Contains the first error that it reported for a topic, if any.
    Answered(Result<(), String>),
}

/// The batches in flight, keyed by the sequence number of their first message. Delivery reports carry these numbers.
#[derive(Default)]
struct InflightBatches {
    next_number: usize,
    open: BTreeMap<usize, Batch>,
}

struct Batch {
    codes: Vec<Code>,
    missing: usize,
    done: oneshot::Sender<Vec<Code>>,
}

impl Client {
    /// Creates the client and its thread, which first requests the partition leaders of `topics`.
    pub async fn new(
        config: ClientConfig,
        log: ClientLog,
        cursor: Option<KeylessPartitioner>,
        topics: Vec<String>,
    ) -> Result<Client, String> {
        let callbacks = Callbacks {
            log,
            cursor,
            batches: Mutex::default(),
            start: watch::Sender::new(FirstContact::Waiting),
            is_retired: AtomicBool::new(false),
        };
        let (sender, started) = oneshot::channel();
        let run = move || {
            let created = config.create_with_context(callbacks).map(Arc::new).map(Client).map_err(describe_setup_error);
            let _ = sender.send(created.clone());
            let Ok(client) = created else { return };
            client.fetch_topic_metadata(&topics);
            // This thread holds the last reference, so the blocking drop happens here.
            while client.has_other_references() {
                client.0.poll(POLL_TIME);
            }
        };
        std::thread::Builder::new().name("kafka".into()).spawn(run).map_err(|why| format!("no thread: {why}"))?;
        started.await.map_err(|_| "the Kafka client did not start")?
    }

    fn has_other_references(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Blocks until a broker has returned the metadata of the topics, or the client is no longer used.
    fn fetch_topic_metadata(&self, mut topics: &[String]) {
        let (callbacks, mut wait, mut found) = (self.0.context(), FIRST_WAIT, Ok(()));
        while let [name, rest @ ..] = topics {
            if !self.has_other_references() || !self.is_usable() {
                return;
            }
            let Ok(metadata) = self.0.client().fetch_metadata(Some(name), wait) else {
                self.0.poll(FIRST_WAIT);
                wait = (2 * wait).min(Duration::from_secs(10));
                continue;
            };
            for topic in metadata.topics() {
                callbacks.cursor.iter().for_each(|cursor| cursor.set_initial_leaders(topic));
                found = found
                    .and(topic.error().map_or(Ok(()), |error| Err(format!("topic {name}: {}", Code::from(error)))));
            }
            topics = rest;
        }
        callbacks.start.send_replace(FirstContact::Answered(found));
    }

    /// Waits up to `limit` for the first contact with the cluster, and returns its state.
    pub async fn await_first_contact(&self, limit: Duration) -> FirstContact {
        let mut start = self.0.context().start.subscribe();
        let _ = timeout(limit, start.wait_for(|start| *start != FirstContact::Waiting)).await;
        start.borrow().clone()
    }

    /// Returns a code for each message: `MessageTimedOut` if it has no report, and `PurgeQueue` if it was not sent.
    pub async fn send<'a, H>(&self, messages: &[OutgoingMessage<'a, H>], limit: Duration) -> Vec<Code>
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        if !matches!(self.await_first_contact(limit).await, FirstContact::Answered(_)) {
            return vec![Code::PurgeQueue; messages.len()];
        }
        let callbacks = self.0.context();
        let (first, mut done) = callbacks.batches.lock().register_batch(messages.len());
        callbacks.cursor.iter().for_each(KeylessPartitioner::begin_batch);
        let mut has_failed = false;
        for (number, message) in (first..).zip(messages) {
            let queued = if has_failed { Err(Code::PurgeQueue) } else { self.enqueue(number, message) };
            if let Err(code) = queued {
                // Later messages must not overtake a message that will be retried.
                has_failed |= code != Code::BadMessage;
                callbacks.batches.lock().record_delivery(number, code);
            }
        }
        if let Ok(Ok(codes)) = timeout(limit, &mut done).await {
            if codes.iter().all(|code| *code == Code::NoError) {
                *callbacks.log.failure.lock() = None;
                callbacks.cursor.iter().for_each(KeylessPartitioner::clear_initial_leaders);
            }
            return codes;
        }
        callbacks.batches.lock().finish_batch(first);
        // Retire this client: a new client will retry the messages, so this one must not send them later.
        self.mark_unusable();
        self.0.purge(PurgeConfig::default().queue().inflight().non_blocking());
        done.await.expect("the end of a batch sends its codes")
    }

    /// Queues a message. A message above this client's size limit gives `BadMessage`, to distinguish it from a batch that is
    /// too large for the broker.
    fn enqueue<'a, H>(&self, number: usize, message: &OutgoingMessage<'a, H>) -> Result<(), Code>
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
        self.0.send(record).map_err(|(error, _)| match error_code(&error) {
            Code::MessageSizeTooLarge => Code::BadMessage,
            code => code,
        })
    }

    /// Marks the client as unusable, so that later batches get a new client. The batches in flight continue.
    pub fn mark_unusable(&self) {
        self.0.context().is_retired.store(true, Ordering::Relaxed);
    }

    pub fn is_usable(&self) -> bool {
        let callbacks = self.0.context();
        !callbacks.is_retired.load(Ordering::Relaxed) && *callbacks.start.borrow() != FirstContact::Unreachable
    }

    /// True if a connection has ended without an answer since the last delivery. Errors that a broker has answered do not count.
    pub fn has_lost_a_connection(&self) -> bool {
        self.0.context().log.failure.lock().is_some() && self.0.client().fatal_error().is_none()
    }

    /// True if each partition of a topic has all its replicas, and a leader that answers this client. It blocks.
    pub fn is_topic_fully_available(&self, topic: &str, limit: Duration) -> bool {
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

    /// Returns an error text that explains why a request got no answer.
    pub fn explain_missing_answer(&self) -> String {
        match (self.0.client().fatal_error(), &*self.0.context().log.failure.lock()) {
            (Some((_, why)), _) if why.contains("gap-less") => {
                format!("the Kafka producer starts anew after a failed request, which a quota may have delayed: {why}")
            }
            (Some((_, why)), _) => format!("the Kafka producer starts anew: {why}"),
            (None, Some(why)) if why.contains("SASL authentication error") => format!("Kafka refuses the login: {why}"),
            (None, Some(why)) => format!("Kafka cannot be reached: {why}"),
            (None, None) if *self.0.context().start.borrow() == FirstContact::Waiting => "no Kafka broker answers".into(),
            (None, None) => "Kafka gave no confirmation in time: a broker may hang, a quota may throttle this client, or a partition may lack its leader or replicas".into(),
        }
    }
}

impl InflightBatches {
    fn register_batch(&mut self, count: usize) -> (usize, oneshot::Receiver<Vec<Code>>) {
        let (first, (done, receiver)) = (self.next_number, oneshot::channel());
        self.next_number += count;
        self.open.insert(first, Batch { codes: vec![Code::MessageTimedOut; count], missing: count, done });
        (first, receiver)
    }

    /// Records the delivery result of one message. A result for a batch that has already ended is ignored.
    fn record_delivery(&mut self, number: usize, code: Code) {
        if let Some((&first, batch)) = self.open.range_mut(..=number).next_back()
            && let Some(slot) = batch.codes.get_mut(number - first)
        {
            *slot = code;
            batch.missing -= 1;
            if batch.missing == 0 {
                self.finish_batch(first);
            }
        }
    }

    fn finish_batch(&mut self, first: usize) {
        if let Some(batch) = self.open.remove(&first) {
            // The receiver is gone if the attempt was cancelled.
            let _ = batch.done.send(batch.codes);
        }
    }
}

impl ClientContext for Callbacks {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        self.log.handle_log_line(level, facility, text);
    }

    /// Only detects an unreachable cluster; librdkafka also passes these errors to the log callback.
    fn error(&self, error: KafkaError, _: &str) {
        if error_code(&error) == Code::AllBrokersDown && *self.start.borrow() == FirstContact::Waiting {
            self.start.send_replace(FirstContact::Unreachable);
        }
    }
}

impl ProducerContext<KeylessPartitioner> for Callbacks {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        let code = result.as_ref().map_or_else(|(error, _)| error_code(error), |_| Code::NoError);
        self.batches.lock().record_delivery(number, code);
    }

    fn get_custom_partitioner(&self) -> Option<&KeylessPartitioner> {
        self.cursor.as_ref()
    }
}

fn error_code(error: &KafkaError) -> Code {
    error.rdkafka_error_code().unwrap_or(Code::Fail)
}
