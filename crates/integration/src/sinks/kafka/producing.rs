//! Sends records to Kafka. Their parts are topic, key (empty: none) and value, and then the name and value of each header.

use connectors::kafka::{Cluster, Outgoing, Probe, Producer, ProducerOptions, Report};
use serde_json::{Value, json};

use crate::delivery::{BoxFuture, Order, Outcome, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, Reader};

/// Lanes share the connections, so only `batch_pool_size` needs to limit them.
const LANES_MAX: usize = 64;

pub struct KafkaSink {
    producer: Producer,
    probe: Probe,
}

impl KafkaSink {
    pub fn new(cluster: Cluster, options: ProducerOptions) -> KafkaSink {
        KafkaSink { producer: Producer::new(cluster.clone(), options), probe: Probe::new(cluster, &[]) }
    }
}

impl Sink for KafkaSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let mut messages = Vec::with_capacity(batch.len());
        messages.extend(batch.iter().map_while(|record| decode(&record.data, record.created.0 as i64)));
        Box::pin(async move {
            let mut outcomes = match messages.is_empty() {
                true => vec![Outcome::Rejected(FOREIGN.into())],
                false => self.producer.send(&messages).await.into_iter().map(outcome).collect(),
            };
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.probe.check())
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

fn outcome(report: Report) -> Outcome {
    match report {
        Report::Delivered => Outcome::Delivered,
        Report::Unavailable(why) => Outcome::Retry(why),
        Report::Failed(why) => Outcome::Failed(why),
        Report::Refused(why) => Outcome::Rejected(why),
        Report::Skipped => Outcome::Skipped,
    }
}
