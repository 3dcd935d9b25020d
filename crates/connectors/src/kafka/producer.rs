//! A producer that keeps the order of each partition, and finds the message that a broker refuses.
//!
//! By default librdkafka drops a failed message and continues with the next, which breaks the order. To prevent that,
//! messages never expire here, and a final error is fatal for the idempotent client ("gapless"). After a failed attempt, a
//! new client starts with the first undelivered message.
//!
//! A broker refuses a whole request, which may span several batches. A second client then resends its messages one by one.

use std::slice;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode as Code;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::client::{Client, OutgoingMessage};
use super::cluster::Cluster;
use super::partitioner::{KeylessPartitioner, PartitionStrategy};
use super::probe::HealthCheck;

/// The timeout of an attempt, as a multiple of the request timeout. Retries within one attempt create no duplicates.
const REQUESTS_PER_ATTEMPT: u32 = 3;

#[derive(Clone)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// Enables the idempotent producer. Applies only with [`Acks::All`].
    pub is_idempotent: bool,
    pub strategy: PartitionStrategy,
    /// `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub compression: String,
    /// Maximum size of a request, and so of a message, in bytes before compression.
    pub batch_bytes_max: u64,
    /// New partitions are found at this interval.
    pub refresh_interval: Duration,
    /// A broker may create a missing topic, if its settings allow that.
    pub creates_topics: bool,
}

/// The Kafka `acks` setting: the replicas that must have a message before it is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    All = -1,
    None = 0,
    Leader = 1,
}

/// The result of an attempt for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryReport {
    Delivered,
    /// The cluster is unreachable or busy. It may have stored the message.
    Unavailable(String),
    /// No confirmation came in time, although all brokers of the topic answer other requests.
    TimedOut(String),
    /// The cluster has answered with an error that may be temporary, such as a missing permission.
    Failed(String),
    /// The topic does not exist, or cannot have this name.
    NoTopic(String),
    /// The cluster will never take this message.
    Refused(String),
    /// The attempt has ended before this message was delivered.
    Skipped,
}

/// A Kafka producer, which connects when it sends its first batch.
pub struct Producer {
    cluster: Cluster,
    options: ProducerOptions,
    probe: HealthCheck,
    for_batches: Mutex<Option<Client>>,
    for_suspects: Mutex<Option<Client>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientRole {
    Batches,
    Suspects,
}

impl Producer {
    pub fn new(cluster: Cluster, options: ProducerOptions) -> Producer {
        let probe = HealthCheck::new(cluster.clone(), &[]);
        Producer { cluster, options, probe, for_batches: Mutex::default(), for_suspects: Mutex::default() }
    }

    /// Makes one attempt, and returns a report for each message. `messages` is not empty.
    pub async fn send<'a, H>(&self, messages: &[OutgoingMessage<'a, H>]) -> Vec<DeliveryReport>
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        let client = self
            .reuse_or_create_client(&mut *self.for_batches.lock().await, ClientRole::Batches, messages[0].topic)
            .await;
        let client = match client {
            Ok(client) => client,
            Err(why) => return vec![DeliveryReport::Unavailable(why); messages.len()],
        };
        let codes = client.send(messages, self.attempt_timeout()).await;
        let is_final = |code: &Code| matches!(code, Code::NoError | Code::BadMessage);
        if !codes.iter().all(is_final) {
            // Replace the client, which also clears librdkafka's cached result that a topic was missing or forbidden.
            client.mark_unusable();
        }
        let silent = codes.iter().position(|code| *code == Code::MessageTimedOut);
        let mut whole_topic = silent.filter(|_| client.has_lost_a_connection()).map(|at| messages[at].topic);
        if let Some(topic) = whole_topic
            && !self.probe.is_topic_healthy(topic).await
        {
            whole_topic = None;
        }
        let has_suspects = codes.iter().any(|code| is_caused_by_message(*code));
        let has_cause = codes.iter().any(|code| !is_final(code) && *code != Code::PurgeQueue);
        let report = |(code, message): (&Code, &OutgoingMessage<'a, H>)| match code {
            Code::PurgeQueue if has_cause => DeliveryReport::Skipped,
            _ if has_suspects && !is_final(code) => DeliveryReport::Skipped,
            Code::MessageTimedOut if whole_topic == Some(message.topic) => {
                DeliveryReport::TimedOut(client.explain_missing_answer())
            }
            _ => self.report_for_code(*code, message.topic, &client),
        };
        let mut reports: Vec<_> = codes.iter().zip(messages).map(report).collect();
        if has_suspects {
            drop(client);
            self.send_one_by_one(messages, &mut reports).await;
        }
        reports
    }

    /// Sends the skipped messages individually, and stops at the first message that must be retried.
    async fn send_one_by_one<'a, H>(&self, messages: &[OutgoingMessage<'a, H>], reports: &mut [DeliveryReport])
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        let mut slot = self.for_suspects.lock().await;
        let end = Instant::now() + self.cluster.request_timeout;
        for (message, report) in messages.iter().zip(reports) {
            if *report != DeliveryReport::Skipped {
                continue;
            }
            // Take the client out of its slot while sending. If this future is cancelled, the client is dropped, so the
            // cancelled message cannot share a request with the next message.
            let client = match self.reuse_or_create_client(&mut slot.take(), ClientRole::Suspects, message.topic).await
            {
                Ok(client) => client,
                Err(why) => return *report = DeliveryReport::Unavailable(why),
            };
            let codes = client.send(slice::from_ref(message), self.attempt_timeout()).await;
            *report = self.report_for_code(codes[0], message.topic, &client);
            *slot = matches!(report, DeliveryReport::Delivered | DeliveryReport::Refused(_)).then_some(client);
            if slot.is_none() || Instant::now() > end {
                return;
            }
        }
    }

    fn attempt_timeout(&self) -> Duration {
        self.cluster.request_timeout * REQUESTS_PER_ATTEMPT
    }

    async fn reuse_or_create_client(
        &self,
        slot: &mut Option<Client>,
        role: ClientRole,
        topic: &str,
    ) -> Result<Client, String> {
        let client = match slot.take().filter(Client::is_usable) {
            Some(client) => client,
            None => {
                let cursor = KeylessPartitioner::new(self.options.strategy);
                Client::new(self.producer_config(role), self.cluster.new_client_log(), cursor, vec![topic.to_owned()])
                    .await?
            }
        };
        Ok(slot.insert(client).clone())
    }

    fn producer_config(&self, role: ClientRole) -> ClientConfig {
        let (options, mut config) = (&self.options, self.cluster.config.clone());
        let is_idempotent = options.is_idempotent && options.acks == Acks::All;
        config
            .set("acks", (options.acks as i8).to_string())
            .set("enable.idempotence", is_idempotent.to_string())
            .set("message.timeout.ms", "0")
            .set("request.timeout.ms", self.cluster.request_timeout.as_millis().to_string())
            .set("compression.codec", &options.compression)
            .set("message.max.bytes", options.batch_bytes_max.to_string())
            .set("batch.size", options.batch_bytes_max.to_string())
            // No limit here: the number of batches in flight already bounds the queue.
            .set("queue.buffering.max.messages", "0")
            // Linger just long enough for a whole batch to be enqueued.
            .set("linger.ms", if role == ClientRole::Batches { "1" } else { "0" })
            .set("allow.auto.create.topics", options.creates_topics.to_string())
            .set("topic.metadata.refresh.interval.ms", options.refresh_interval.as_millis().to_string())
            .set("topic.metadata.propagation.max.ms", "0");
        if is_idempotent && role == ClientRole::Batches {
            config.set("enable.gapless.guarantee", "true");
        }
        match options.strategy {
            PartitionStrategy::Key => config.set("partitioner", "murmur2_random"),
            // Disable sticky partitioning, or librdkafka would itself choose the partition for messages without a key.
            _ => config.set("sticky.partitioning.linger.ms", "0"),
        };
        config
    }

    fn report_for_code(&self, code: Code, topic: &str, client: &Client) -> DeliveryReport {
        match code {
            Code::NoError => DeliveryReport::Delivered,
            Code::BadMessage => DeliveryReport::Refused(format!(
                "the record is larger than max_batch_bytes ({})",
                self.options.batch_bytes_max
            )),
            Code::MessageTimedOut | Code::PurgeQueue | Code::PurgeInflight | Code::Fatal => {
                DeliveryReport::Unavailable(client.explain_missing_answer())
            }
            Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::InvalidTopic => {
                DeliveryReport::NoTopic(format!("topic {topic}: {code}"))
            }
            _ if is_caused_by_message(code) => DeliveryReport::Refused(format!("topic {topic}: {code}")),
            _ => DeliveryReport::Failed(format!("topic {topic}: {code}")),
        }
    }
}

/// Returns true for the Kafka errors that the contents of a request cause.
fn is_caused_by_message(code: Code) -> bool {
    matches!(
        code,
        Code::MessageSizeTooLarge
            | Code::MessageBatchTooLarge
            | Code::InvalidRecord
            | Code::InvalidDifferentRecord
            | Code::InvalidTimestamp
    )
}
