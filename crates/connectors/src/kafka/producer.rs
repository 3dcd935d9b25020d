//! A producer that keeps the order of each partition, and finds the message that a broker refuses.
//!
//! Left alone, the library gives up a message and goes on with the next one. So messages never expire in it, and a final error is fatal
//! for the idempotent client ("gapless"). A failed attempt retires its client, and the next one starts with the first missing message.
//!
//! A broker refuses a whole request, which may have messages of several batches. A second client sends the suspects one by one.

use std::slice;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode as Code;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::client::{Client, Outgoing};
use super::cluster::Cluster;
use super::partitioner::{Cursor, Strategy};
use super::probe::Probe;

/// An attempt has the time of so many requests. Repetitions within it make no duplicates.
const REQUESTS_PER_ATTEMPT: u32 = 3;

#[derive(Clone)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// It applies only to [`Acks::All`].
    pub is_idempotent: bool,
    pub strategy: Strategy,
    /// `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub compression: String,
    /// The limit of a request, and so of a message, before compression.
    pub batch_bytes_max: u64,
    /// New partitions are found at this interval.
    pub refresh_interval: Duration,
    /// A broker may create a missing topic, if its settings allow that.
    pub creates_topics: bool,
}

/// The brokers that have a message when it is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    All = -1,
    None = 0,
    Leader = 1,
}

/// The result of an attempt for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Delivered,
    /// The cluster is away or busy. It may have the message.
    Unavailable(String),
    /// The same, although all brokers of the topic answer other requests.
    TimedOut(String),
    /// The cluster has answered with an error that may pass, such as a missing permission.
    Failed(String),
    /// The topic does not exist, or cannot have this name.
    NoTopic(String),
    /// The cluster will never take this message.
    Refused(String),
    /// The attempt has ended before this message.
    Skipped,
}

/// It connects at its first batch.
pub struct Producer {
    cluster: Cluster,
    options: ProducerOptions,
    probe: Probe,
    for_batches: Mutex<Option<Client>>,
    for_suspects: Mutex<Option<Client>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Batches,
    Suspects,
}

impl Producer {
    pub fn new(cluster: Cluster, options: ProducerOptions) -> Producer {
        let probe = Probe::new(cluster.clone(), &[]);
        Producer { cluster, options, probe, for_batches: Mutex::default(), for_suspects: Mutex::default() }
    }

    /// Makes one attempt, and returns a report for each message. `messages` is not empty.
    pub async fn send<'a, H>(&self, messages: &[Outgoing<'a, H>]) -> Vec<Report>
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        let client = self.client(&mut *self.for_batches.lock().await, Role::Batches, messages[0].topic).await;
        let client = match client {
            Ok(client) => client,
            Err(why) => return vec![Report::Unavailable(why); messages.len()],
        };
        let codes = client.send(messages, self.attempt_limit()).await;
        let is_final = |code: &Code| matches!(code, Code::NoError | Code::BadMessage);
        if !codes.iter().all(is_final) {
            // A new client also forgets that a topic was missing or forbidden.
            client.retire();
        }
        let silent = codes.iter().position(|code| *code == Code::MessageTimedOut);
        let mut whole_topic = silent.filter(|_| client.has_lost_a_connection()).map(|at| messages[at].topic);
        if let Some(topic) = whole_topic
            && !self.probe.is_whole(topic).await
        {
            whole_topic = None;
        }
        let has_suspects = codes.iter().any(|code| blames_a_message(*code));
        let has_cause = codes.iter().any(|code| !is_final(code) && *code != Code::PurgeQueue);
        let report = |(code, message): (&Code, &Outgoing<'a, H>)| match code {
            Code::PurgeQueue if has_cause => Report::Skipped,
            _ if has_suspects && !is_final(code) => Report::Skipped,
            Code::MessageTimedOut if whole_topic == Some(message.topic) => {
                Report::TimedOut(client.explain_silence())
            }
            _ => self.report(*code, message.topic, &client),
        };
        let mut reports: Vec<_> = codes.iter().zip(messages).map(report).collect();
        if has_suspects {
            drop(client);
            self.send_one_by_one(messages, &mut reports).await;
        }
        reports
    }

    /// Sends the skipped messages, up to the first one that has to be repeated.
    async fn send_one_by_one<'a, H>(&self, messages: &[Outgoing<'a, H>], reports: &mut [Report])
    where
        H: Iterator<Item = (&'a str, &'a [u8])> + Clone,
    {
        let mut slot = self.for_suspects.lock().await;
        let end = Instant::now() + self.cluster.request_timeout;
        for (message, report) in messages.iter().zip(reports) {
            if *report != Report::Skipped {
                continue;
            }
            // The slot is empty meanwhile: a cancelled message must not share a request with the next one.
            let client = match self.client(&mut slot.take(), Role::Suspects, message.topic).await {
                Ok(client) => client,
                Err(why) => return *report = Report::Unavailable(why),
            };
            let codes = client.send(slice::from_ref(message), self.attempt_limit()).await;
            *report = self.report(codes[0], message.topic, &client);
            *slot = matches!(report, Report::Delivered | Report::Refused(_)).then_some(client);
            if slot.is_none() || Instant::now() > end {
                return;
            }
        }
    }

    fn attempt_limit(&self) -> Duration {
        self.cluster.request_timeout * REQUESTS_PER_ATTEMPT
    }

    async fn client(&self, slot: &mut Option<Client>, role: Role, topic: &str) -> Result<Client, String> {
        let client = match slot.take().filter(Client::is_usable) {
            Some(client) => client,
            None => {
                let cursor = Cursor::new(self.options.strategy);
                Client::new(self.config(role), self.cluster.log(), cursor, vec![topic.to_owned()]).await?
            }
        };
        Ok(slot.insert(client).clone())
    }

    fn config(&self, role: Role) -> ClientConfig {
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
            // The batches in flight limit the queue.
            .set("queue.buffering.max.messages", "0")
            // Just long enough to enqueue a batch.
            .set("linger.ms", if role == Role::Batches { "1" } else { "0" })
            .set("allow.auto.create.topics", options.creates_topics.to_string())
            .set("topic.metadata.refresh.interval.ms", options.refresh_interval.as_millis().to_string())
            .set("topic.metadata.propagation.max.ms", "0");
        if is_idempotent && role == Role::Batches {
            config.set("enable.gapless.guarantee", "true");
        }
        match options.strategy {
            Strategy::Key => config.set("partitioner", "murmur2_random"),
            // Otherwise the library would place the messages without a key by itself.
            _ => config.set("sticky.partitioning.linger.ms", "0"),
        };
        config
    }

    fn report(&self, code: Code, topic: &str, client: &Client) -> Report {
        match code {
            Code::NoError => Report::Delivered,
            Code::BadMessage => Report::Refused(format!(
                "the record is larger than max_batch_bytes ({})",
                self.options.batch_bytes_max
            )),
            Code::MessageTimedOut | Code::PurgeQueue | Code::PurgeInflight | Code::Fatal => {
                Report::Unavailable(client.explain_silence())
            }
            Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::InvalidTopic => {
                Report::NoTopic(format!("topic {topic}: {code}"))
            }
            _ if blames_a_message(code) => Report::Refused(format!("topic {topic}: {code}")),
            _ => Report::Failed(format!("topic {topic}: {code}")),
        }
    }
}

/// The errors of the protocol that the contents of a request cause.
fn blames_a_message(code: Code) -> bool {
    matches!(
        code,
        Code::MessageSizeTooLarge
            | Code::MessageBatchTooLarge
            | Code::InvalidRecord
            | Code::InvalidDifferentRecord
            | Code::InvalidTimestamp
    )
}
