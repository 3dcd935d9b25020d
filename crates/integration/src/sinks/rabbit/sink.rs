//! Publishes a batch, and turns its confirms into outcomes.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use connectors::rabbit::{Client, Confirm, Error};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::message::PublishRecord;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::sinks::data::FOREIGN;

/// Time after RabbitMQ has refused a message during which each order key has only one message in flight. Otherwise a full
/// queue could reorder the messages of a key.
const ONE_BY_ONE_FOR: Duration = Duration::from_secs(15);

pub(super) struct RabbitSink {
    client: Client,
    lanes: usize,
    /// The time at which each exchange last refused a message.
    refusals: Mutex<HashMap<String, Instant>>,
}

impl RabbitSink {
    pub fn new(client: Client, lanes: usize) -> RabbitSink {
        RabbitSink { client, lanes, refusals: Mutex::default() }
    }

    /// Selects the records for one attempt, which must all have the same exchange. Returns them with their indexes.
    fn select_records<'a>(&self, batch: &'a [Record]) -> Vec<(usize, PublishRecord<'a>)> {
        let mut all = batch.iter().map_while(|record| PublishRecord::parse(&record.data)).peekable();
        let Some(exchange) = all.peek().map(|first| first.exchange) else { return Vec::new() };
        let mut refusals = self.refusals.lock();
        refusals.retain(|_, at| at.elapsed() < ONE_BY_ONE_FOR);
        let (is_one_by_one, mut keys) = (refusals.contains_key(exchange.name), HashSet::new());
        let same = all.take_while(|publish| publish.exchange == exchange).enumerate();
        same.filter(|(index, _)| !is_one_by_one || keys.insert(batch[*index].key)).collect()
    }

    async fn publish(&self, batch: &[Record]) -> Vec<Outcome> {
        let (chosen, mut outcomes) = (self.select_records(batch), vec![Outcome::Skipped; batch.len()]);
        let Some((largest, any)) = chosen.iter().max_by_key(|(_, publish)| publish.message.payload.len()) else {
            outcomes[0] = Outcome::Rejected(FOREIGN.into());
            return outcomes;
        };
        let messages: Vec<_> = chosen.iter().map(|(_, publish)| publish.message).collect();
        match self.client.publish(any.exchange, &messages).await {
            Ok(confirms) => {
                for ((index, publish), confirm) in chosen.iter().zip(confirms) {
                    outcomes[*index] = self.outcome_for_confirm(publish, confirm);
                }
            }
            Err(Error::Connection(why)) => outcomes.fill(Outcome::Retry(why)),
            Err(Error::TimedOut(why)) => {
                chosen.iter().for_each(|(index, _)| outcomes[*index] = Outcome::Failed(why.clone()))
            }
            Err(Error::Channel(why)) => outcomes.fill(Outcome::Blocked(why)),
            Err(Error::TooLarge(why)) => outcomes[*largest] = Outcome::Rejected(why),
        }
        outcomes
    }

    fn outcome_for_confirm(&self, publish: &PublishRecord<'_>, confirm: Confirm) -> Outcome {
        let (exchange, key) = (publish.exchange.name, publish.message.routing_key);
        let unroutable = || format!("RabbitMQ: 312 NO_ROUTE - the exchange {exchange:?} has no queue for {key:?}");
        let repeated = match confirm {
            Confirm::Queued => return Outcome::Delivered,
            Confirm::Unroutable if publish.rejects_unroutable => return Outcome::Rejected(unroutable()),
            Confirm::Unroutable => Outcome::Blocked(unroutable()),
            Confirm::Refused => Outcome::Retry("RabbitMQ has refused the message: a queue is full or away".into()),
        };
        self.refusals.lock().insert(exchange.to_owned(), Instant::now());
        repeated
    }
}

impl Sink for RabbitSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(self.publish(batch))
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.client.check())
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async { self.client.probe().await.map(|()| ProbeResult::Answers) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.lanes, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let shown = PublishRecord::parse(data)
            .map(|it| (format!("{} {}", it.exchange.name, it.message.routing_key), it.message.payload));
        let (target, payload) = shown.unwrap_or_default();
        json!({"target": target, "payload": String::from_utf8_lossy(payload)})
    }
}
