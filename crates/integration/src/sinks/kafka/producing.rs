//! Sends records to Kafka. The parts of a record are topic, key (empty if none), value, and the name and value of each
//! header.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use connectors::kafka::{Cluster, DeliveryReport, HealthCheck, OutgoingMessage, Producer, ProducerOptions};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, PartReader};
use crate::sinks::witness::LastDelivered;

/// Maximum number of parallel batches. They share the connections, so in practice only `batch_pool_size` limits them.
const LANES_MAX: usize = 64;
/// Time before a missing Kafka topic is tried again. Each attempt needs a new producer, which delays other topics.
const MISSING_FOR: Duration = Duration::from_secs(1);

pub struct KafkaSink {
    producer: Producer,
    probe: HealthCheck,
    /// The topic of the last delivered record, which a probe looks up.
    witness: LastDelivered,
    /// The topics that were not found, each with the time and the error of the failed attempt.
    missing: Mutex<HashMap<String, (Instant, String)>>,
}

impl KafkaSink {
    pub fn new(cluster: Cluster, options: ProducerOptions) -> KafkaSink {
        let (producer, probe) = (Producer::new(cluster.clone(), options), HealthCheck::new(cluster, &[]));
        KafkaSink { producer, probe, witness: LastDelivered::default(), missing: Mutex::default() }
    }

    /// Sends the messages, and returns outcomes for the prefix that was attempted. `messages` must not be empty.
    async fn produce(&self, messages: &[OutgoingMessage<'_, HeaderParts<'_>>]) -> Vec<Outcome> {
        let known = {
            let mut missing = self.missing.lock();
            missing.retain(|_, (at, _)| at.elapsed() < MISSING_FOR);
            messages.iter().enumerate().find_map(|(at, it)| Some((at, missing.get(it.topic)?.1.clone())))
        };
        let messages = match known {
            Some((0, why)) => return vec![self.missing_topic_outcome(messages[0].topic, why)],
            Some((at, _)) => &messages[..at],
            None => messages,
        };
        let reports = self.producer.send(messages).await;
        if let Some(last) = reports.iter().rposition(|report| *report == DeliveryReport::Delivered) {
            self.witness.remember(messages[last].topic.as_bytes());
        }
        reports
            .into_iter()
            .zip(messages)
            .map(|(report, message)| self.outcome_for_report(report, message.topic))
            .collect()
    }

    fn outcome_for_report(&self, report: DeliveryReport, topic: &str) -> Outcome {
        match report {
            DeliveryReport::Delivered => Outcome::Delivered,
            DeliveryReport::Unavailable(why) => Outcome::Retry(why),
            DeliveryReport::TimedOut(why) => Outcome::Failed(why),
            DeliveryReport::Failed(why) => Outcome::Blocked(why),
            DeliveryReport::NoTopic(why) => {
                self.missing.lock().insert(topic.to_owned(), (Instant::now(), why.clone()));
                self.missing_topic_outcome(topic, why)
            }
            DeliveryReport::Refused(why) => Outcome::Rejected(why),
            DeliveryReport::Skipped => Outcome::Skipped,
        }
    }

    /// The outcome for a missing topic. It counts as the record's fault only if the action has written to another topic.
    fn missing_topic_outcome(&self, topic: &str, why: String) -> Outcome {
        match self.witness.data() {
            Some(other) if other != topic.as_bytes() => Outcome::Failed(why),
            _ => Outcome::Blocked(why),
        }
    }
}

impl Sink for KafkaSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let mut messages = Vec::with_capacity(batch.len());
        messages.extend(batch.iter().map_while(|record| decode(&record.data, record.created.0 as i64)));
        Box::pin(async move {
            let mut outcomes = match messages.is_empty() {
                true => vec![Outcome::Rejected(FOREIGN.into())],
                false => self.produce(&messages).await,
            };
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.probe.check())
    }

    /// Checks that the topic of the last delivered record still exists.
    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        let topics = Vec::from_iter(self.witness.data().and_then(|topic| String::from_utf8(topic).ok()));
        Box::pin(async move { self.probe.check_topics(&topics).await.map(|()| ProbeResult::Answers) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: LANES_MAX, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let (topic, value) = decode(data, 0).map(|message| (message.topic, message.value)).unwrap_or_default();
        json!({"target": topic, "payload": String::from_utf8_lossy(value)})
    }
}

#[derive(Clone)]
pub struct HeaderParts<'a>(PartReader<'a>);

impl<'a> Iterator for HeaderParts<'a> {
    type Item = (&'a str, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.0.next_text()?, self.0.next()?))
    }
}

pub fn decode(data: &[u8], timestamp: i64) -> Option<OutgoingMessage<'_, HeaderParts<'_>>> {
    let mut parts = PartReader::new(Format::Kafka, data)?;
    let (topic, key, value) = (parts.next_text()?, parts.next()?, parts.next()?);
    let key = Some(key).filter(|key| !key.is_empty());
    Some(OutgoingMessage { topic, key, value, headers: HeaderParts(parts), timestamp })
}
