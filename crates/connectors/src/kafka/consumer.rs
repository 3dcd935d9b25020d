//! A member of a consumer group. It commits only the offsets of batches that were acknowledged.
//!
//! The consumer's thread hands over one batch at a time and waits. Meanwhile librdkafka sends the heartbeats.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::message::{BorrowedHeaders, BorrowedMessage, Headers};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};
use tokio::sync::{mpsc, oneshot};

use super::cluster::{Cluster, describe_setup_error};
use super::log::ClientLog;

const BATCH_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Poll timeout: the thread starts to leave the group within this time after its consumer is dropped.
const POLL_TIME: Duration = Duration::from_millis(200);
/// Compaction and transactions leave many holes between offsets. After such a hole, those of this time are not looked into.
const HOLE_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct ConsumerGroupOptions {
    pub id: String,
    pub topics: Vec<String>,
    /// A partition without a committed offset is read from its end, not from its beginning.
    pub starts_at_end: bool,
}

/// A message from Kafka.
pub struct IncomingMessage<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// The number of records before this one that Kafka has deleted before the group read them.
    pub missed: u64,
    /// Milliseconds since 1970.
    pub timestamp: Option<i64>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    headers: Option<&'a BorrowedHeaders>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Event<T> {
    /// A batch of messages. No further event comes until [`Consumer::acknowledge`] is called.
    Batch(Vec<T>),
    /// The number of partitions that this member has now.
    Assigned(usize),
    /// The consumer cannot work, for a reason that a connection check would not detect, such as a missing permission.
    Refused(String),
}

/// A member of a Kafka consumer group. It leaves the group when this value is dropped.
pub struct Consumer<T> {
    events: mpsc::Receiver<Event<T>>,
    acknowledgements: mpsc::Sender<()>,
    ended: oneshot::Receiver<()>,
}

/// The state of the consumer's thread. librdkafka calls its callbacks only on that thread.
struct GroupMember<T> {
    group: ConsumerGroupOptions,
    log: ClientLog,
    request_timeout: Duration,
    batch: Mutex<Batch<T>>,
    /// The positions in the assigned partitions, by topic. An error ends the member, as it cannot tell where to start.
    positions: Mutex<KafkaResult<Positions>>,
    events: mpsc::Sender<Event<T>>,
    acknowledgements: Mutex<mpsc::Receiver<()>>,
}

type Positions = HashMap<String, HashMap<i32, Position>>;

#[derive(Default)]
struct Position {
    next_offset: Option<i64>,
    last_hole: Option<Instant>,
}

struct Batch<T> {
    items: Vec<T>,
    count: usize,
    bytes: usize,
    /// Topic, partition and last offset for each sequence of consecutive messages from one partition.
    offsets: Vec<(String, i32, i64)>,
}

impl<T: Send + 'static> Consumer<T> {
    /// Joins the group. `convert` appends the items for a message, on the thread of the consumer.
    pub fn start(
        cluster: &Cluster,
        group: &ConsumerGroupOptions,
        convert: impl FnMut(&IncomingMessage<'_>, &mut Vec<T>) + Send + 'static,
    ) -> Result<Consumer<T>, String> {
        let ((sender, events), (acknowledgements, receiver)) = (mpsc::channel(1), mpsc::channel(1));
        let (config, (end, ended)) = (consumer_config(cluster, group), oneshot::channel());
        let member = GroupMember {
            group: group.clone(),
            log: cluster.new_client_log(),
            request_timeout: cluster.request_timeout,
            batch: Mutex::new(Batch::new()),
            positions: Mutex::new(Ok(Positions::new())),
            events: sender.clone(),
            acknowledgements: Mutex::new(receiver),
        };
        let run = move || {
            if let Err(error) = config.create_with_context(member).and_then(|client| consume(&client, convert)) {
                let _ = sender.blocking_send(Event::Refused(describe_setup_error(error)));
            }
            let _ = end.send(());
        };
        std::thread::Builder::new().name("kafka".into()).spawn(run).map_err(|why| format!("no thread: {why}"))?;
        Ok(Consumer { events, acknowledgements, ended })
    }

    /// Returns the next event; `None` after a fatal error.
    pub async fn next(&mut self) -> Option<Event<T>> {
        self.events.recv().await
    }

    /// Confirms the last batch. Its offsets are committed within a second, and before its partitions go to another member.
    pub fn acknowledge(&self) {
        let _ = self.acknowledgements.try_send(());
    }

    /// Leaves the group. Returns when the last offsets are committed and the member has left, or librdkafka has given up.
    pub async fn leave(self) {
        drop((self.events, self.acknowledgements));
        let _ = self.ended.await;
    }
}

fn consumer_config(cluster: &Cluster, group: &ConsumerGroupOptions) -> ClientConfig {
    let mut config = cluster.config.clone();
    config
        .set("group.id", &group.id)
        // This also applies to an offset that has run out. `find_positions` moves a new group to the end.
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false")
        .set("auto.commit.interval.ms", "1000")
        // The shortest session timeout that Kafka brokers allow by default.
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "1000")
        // A member that cannot hand over its batch within this time loses its partitions to the other members.
        .set("max.poll.interval.ms", "30000")
        .set("partition.assignment.strategy", "roundrobin,range")
        .set("topic.metadata.refresh.interval.ms", "10000")
        .set("queued.min.messages", "10000")
        .set("queued.max.messages.kbytes", "4096")
        .set("fetch.queue.backoff.ms", "10")
        .set("check.crcs", "true");
    config
}

/// Runs until the consumer is dropped or an error is fatal.
fn consume<T: Send>(
    client: &BaseConsumer<GroupMember<T>>,
    mut convert: impl FnMut(&IncomingMessage<'_>, &mut Vec<T>),
) -> KafkaResult<()> {
    let member = client.context();
    client.subscribe(&Vec::from_iter(member.group.topics.iter().map(String::as_str)))?;
    let mut is_collecting = false;
    while !member.events.is_closed() {
        let polled = client.poll(if is_collecting { Duration::ZERO } else { POLL_TIME });
        if let Err(error) = &*member.positions.lock() {
            return Err(error.clone());
        }
        is_collecting = match polled {
            Some(Ok(message)) => {
                let (mut message, mut batch) = (IncomingMessage::new(&message), member.batch.lock());
                message.missed = member.count_missed(client, &message).unwrap_or(0);
                convert(&message, &mut batch.items);
                batch.record_message(&message);
                batch.count < BATCH_MAX && batch.bytes < BATCH_BYTES_MAX
            }
            Some(Err(error)) if client.client().fatal_error().is_some() => return Err(error),
            // Ignore an error here, because the error callback has already reported it.
            Some(Err(_)) | None => false,
        };
        if !is_collecting {
            member.deliver_batch(client);
        }
    }
    Ok(())
}

impl<T: Send> GroupMember<T> {
    /// Sends an event to the `Consumer`. An error is ignored, as the receiver is gone while the member leaves the group.
    fn send_event(&self, event: Event<T>) {
        let _ = self.events.blocking_send(event);
    }

    fn deliver_batch(&self, client: &BaseConsumer<Self>) {
        let batch = std::mem::replace(&mut *self.batch.lock(), Batch::new());
        if batch.count == 0 {
            return;
        }
        self.send_event(Event::Batch(batch.items));
        if self.acknowledgements.lock().blocking_recv().is_some() {
            for (topic, partition, offset) in batch.offsets {
                // Storing fails if the partition was reassigned. Its new owner then receives the batch again.
                let _ = client.store_offset(&topic, partition, offset);
            }
        }
    }

    /// Advances the position of a message's partition. Returns the number of records that it skips because Kafka has deleted them.
    fn count_missed(&self, client: &BaseConsumer<Self>, message: &IncomingMessage<'_>) -> Option<u64> {
        let mut positions = self.positions.lock();
        let position = positions.as_mut().ok()?.get_mut(message.topic)?.get_mut(&message.partition)?;
        let expected = position.next_offset.replace(message.offset + 1)?;
        if message.offset <= expected || position.last_hole.is_some_and(|at| at.elapsed() < HOLE_PAUSE) {
            return None;
        }
        let limits = client.fetch_watermarks(message.topic, message.partition, self.request_timeout);
        let missed = limits.map_or(message.offset, |(oldest, _)| oldest.min(message.offset)) - expected;
        position.last_hole = (missed <= 0).then(Instant::now);
        missed.try_into().ok()
    }

    /// Reads the committed offsets of an assignment. With `starts_at_end`, a partition without one gets its end offset.
    fn find_positions(&self, client: &BaseConsumer<Self>, partitions: &TopicPartitionList) -> KafkaResult<Positions> {
        let (mut positions, mut new) = (Positions::new(), TopicPartitionList::new());
        for partition in client.committed_offsets(partitions.clone(), self.request_timeout)?.elements() {
            partition.error()?;
            let (topic, number) = (partition.topic(), partition.partition());
            let position = positions.entry(topic.to_owned()).or_default().entry(number).or_default();
            match partition.offset() {
                Offset::Offset(offset) => position.next_offset = Some(offset),
                _ if self.group.starts_at_end => new.add_partition_offset(topic, number, Offset::End)?,
                _ => {}
            }
        }
        if new.count() == 0 {
            return Ok(positions);
        }
        // Without the commit, the partition's next owner would start at a later end offset, and skip messages.
        let ends = client.offsets_for_times(new.clone(), self.request_timeout);
        if let Err(error) = ends.and_then(|ends| client.commit(&ends, CommitMode::Sync)) {
            self.log.warn(&format!("the first offsets of the group {} are not committed: {error}", self.group.id));
            for partition in new.elements() {
                let assigned = partitions.find_partition(partition.topic(), partition.partition());
                assigned.map_or(Ok(()), |mut assigned| assigned.set_offset(Offset::End))?;
            }
        }
        Ok(positions)
    }
}

impl<T: Send> ClientContext for GroupMember<T> {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        self.log.handle_log_line(level, facility, text);
    }

    fn error(&self, error: KafkaError, text: &str) {
        self.log.warn(text);
        if let Some(
            Code::GroupAuthorizationFailed
            | Code::TopicAuthorizationFailed
            | Code::InvalidGroupId
            | Code::InconsistentGroupProtocol
            | Code::InvalidSessionTimeout
            | Code::GroupMaxSizeReached,
        ) = error.rdkafka_error_code()
        {
            self.send_event(Event::Refused(text.to_owned()));
        }
    }
}

impl<T: Send> ConsumerContext for GroupMember<T> {
    fn pre_rebalance(&self, client: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.deliver_batch(client);
        let Rebalance::Assign(partitions) = rebalance else { return self.send_event(Event::Assigned(0)) };
        if partitions.count() > 0 {
            let positions = self.find_positions(client, partitions);
            *self.positions.lock() = positions;
        }
        self.send_event(Event::Assigned(partitions.count()));
    }

    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        if let Some(error) = result.err().filter(|error| error.rdkafka_error_code() != Some(Code::NoOffset)) {
            self.log.warn(&format!("messages of the group {} may come twice: {error}", self.group.id));
        }
    }
}

impl<T> Batch<T> {
    fn new() -> Batch<T> {
        Batch { items: Vec::new(), count: 0, bytes: 0, offsets: Vec::new() }
    }

    fn record_message(&mut self, &IncomingMessage { topic, partition, offset, key, value, .. }: &IncomingMessage<'_>) {
        self.count += 1;
        self.bytes += key.unwrap_or_default().len() + value.unwrap_or_default().len();
        match self.offsets.last_mut() {
            Some(last) if last.0 == topic && last.1 == partition => last.2 = offset,
            _ => self.offsets.push((topic.to_owned(), partition, offset)),
        }
    }
}

impl<'a> IncomingMessage<'a> {
    fn new(message: &'a BorrowedMessage<'_>) -> IncomingMessage<'a> {
        IncomingMessage {
            topic: message.topic(),
            partition: message.partition(),
            offset: message.offset(),
            missed: 0,
            timestamp: message.timestamp().to_millis(),
            key: message.key(),
            value: message.payload(),
            headers: message.headers(),
        }
    }

    /// Returns the headers, except those with a non-UTF-8 name, which the protocol forbids and on which the library panics.
    pub fn headers(&self) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        self.headers.into_iter().flat_map(|headers| {
            let header = move |index| catch_unwind(AssertUnwindSafe(|| headers.try_get(index))).ok()?;
            (0..headers.count()).filter_map(header).map(|header| (header.key, header.value.unwrap_or_default()))
        })
    }
}
