//! Sends records to Kafka. Their parts are topic, key (empty: none) and value, and then the name and value of each header.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use connectors::kafka::{Cluster, Outgoing, Probe, Producer, ProducerOptions, Report};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::delivery::{BoxFuture, Order, Outcome, Probed, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, Reader};
use crate::sinks::witness::Witness;

/// Lanes share the connections, so only `batch_pool_size` needs to limit them.
const LANES_MAX: usize = 64;
/// A missing topic is not tried again for so long. Each attempt costs a new producer, which delays the other topics.
const MISSING_FOR: Duration = Duration::from_secs(1);

pub struct KafkaSink {
    producer: Producer,
    probe: Probe,
    /// A topic.
    witness: Witness,
    /// Topics with the time and the cause of their failure.
    missing: Mutex<HashMap<String, (Instant, String)>>,
}

impl KafkaSink {
    pub fn new(cluster: Cluster, options: ProducerOptions) -> KafkaSink {
        let (producer, probe) = (Producer::new(cluster.clone(), options), Probe::new(cluster, &[]));
        KafkaSink { producer, probe, witness: Witness::default(), missing: Mutex::default() }
    }

    /// Returns outcomes for the first messages. `messages` is not empty.
    async fn produce(&self, messages: &[Outgoing<'_, HeaderParts<'_>>]) -> Vec<Outcome> {
        let known = {
            let mut missing = self.missing.lock();
            missing.retain(|_, (at, _)| at.elapsed() < MISSING_FOR);
            messages.iter().enumerate().find_map(|(at, it)| Some((at, missing.get(it.topic)?.1.clone())))
        };
        let messages = match known {
            Some((0, why)) => return vec![self.without_topic(messages[0].topic, why)],
            Some((at, _)) => &messages[..at],
            None => messages,
        };
        let reports = self.producer.send(messages).await;
        if let Some(last) = reports.iter().rposition(|report| *report == Report::Delivered) {
            self.witness.keep(messages[last].topic.as_bytes());
        }
        reports
            .into_iter()
            .zip(messages)
            .map(|(report, message)| self.outcome(report, message.topic))
            .collect()
    }

    fn outcome(&self, report: Report, topic: &str) -> Outcome {
        match report {
            Report::Delivered => Outcome::Delivered,
            Report::Unavailable(why) => Outcome::Retry(why),
            Report::TimedOut(why) => Outcome::Failed(why),
            Report::Failed(why) => Outcome::Blocked(why),
            Report::NoTopic(why) => {
                self.missing.lock().insert(topic.to_owned(), (Instant::now(), why.clone()));
                self.without_topic(topic, why)
            }
            Report::Refused(why) => Outcome::Rejected(why),
            Report::Skipped => Outcome::Skipped,
        }
    }

    /// A missing topic is the choice of its record only if the action has written to another one.
    fn without_topic(&self, topic: &str, why: String) -> Outcome {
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

    /// The topic of the last delivered record has to exist still.
    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        let topics = Vec::from_iter(self.witness.data().and_then(|topic| String::from_utf8(topic).ok()));
        Box::pin(async move { self.probe.check_topics(&topics).await.map(|()| Probed::Answers) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: LANES_MAX, batch_max: usize::MAX, order: Order::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let (topic, value) =
            decode(data, 0).map(|message| (message.topic, message.value)).unwrap_or_default();
        json!({"target": topic, "payload": String::from_utf8_lossy(value)})
    }
}

#[derive(Clone)]
pub struct HeaderParts<'a>(Reader<'a>);

impl<'a> Iterator for HeaderParts<'a> {
    type Item = (&'a str, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.0.next_text()?, self.0.next()?))
    }
}

pub fn decode(data: &[u8], timestamp: i64) -> Option<Outgoing<'_, HeaderParts<'_>>> {
    let mut parts = Reader::new(Format::Kafka, data)?;
    let (topic, key, value) = (parts.next_text()?, parts.next()?, parts.next()?);
    let key = Some(key).filter(|key| !key.is_empty());
    Some(Outgoing { topic, key, value, headers: HeaderParts(parts), timestamp })
}
