//! The sink that bridges and rules use for another MQTT broker. The data of a record is a message in its canonical encoding.

mod action;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use connectors::mqtt::{Client, PublishError};
use mqtt::Message;
use serde_json::{Value, json};

use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::link::echoes::ExpectedEchoes;
use crate::link::own_echoes::{OwnEchoes, own_echo_hash};
pub use action::{BRIDGE_MQTT, DATA_TO_MQTT_BROKER};

/// Maximum number of records in a batch. It is large, because the inflight window runs empty at the end of each batch.
pub(crate) const BATCH_MAX: usize = 4_096;

pub(crate) struct MqttSink {
    /// The MQTT clients, one for each lane of parallel batches.
    pub clients: Vec<Arc<Client>>,
    pub is_v5: bool,
    pub echoes: Arc<ExpectedEchoes>,
    /// The name of the bridge that owns this connection, if the broker does not return the bridge's own messages to it.
    pub no_local: Option<String>,
    /// Tracks the echoes on the bridge's own connection, if the remote broker may send the bridge's messages back.
    pub own_echoes: Option<Arc<OwnEchoes>>,
    pub sent: Arc<AtomicU64>,
}

impl MqttSink {
    async fn publish(&self, client: &Client, mut messages: Vec<Message>) -> Vec<Outcome> {
        // Registers the messages as expected echoes first: the broker may send one back before acknowledging it.
        let expected = self.echoes.register_expected(&mut messages, self.no_local.as_deref(), self.is_v5);
        let own = self.own_echoes.as_ref().zip(self.no_local.as_ref());
        let echoes_at = |bridge: &str| {
            let all = self.echoes.hashes_for_bridge(&messages, bridge).into_iter();
            all.map(|(at, fingerprint)| (at, own_echo_hash(&messages[at], fingerprint))).collect()
        };
        let sending = own.map(|(own, bridge)| own.register_expected(|| echoes_at(bridge)));
        let results = client.publish(messages).await;
        if let Some(sending) = sending {
            sending.finish(|at| results[at].is_ok());
        }
        self.echoes.cancel_expected(expected.into_iter().filter(|(at, _)| results[*at].is_err()).map(|(_, echo)| echo));
        self.sent.fetch_add(results.iter().flatten().count() as u64, Ordering::Relaxed);
        let outcome = |result| match result {
            Ok(()) => Outcome::Delivered,
            Err(PublishError::Failed(why)) => Outcome::Retry(why),
            Err(PublishError::Suspect(why)) => Outcome::Failed(why),
            Err(PublishError::Refused(why)) => Outcome::Rejected(why),
        };
        results.into_iter().map(outcome).collect()
    }
}

impl Sink for MqttSink {
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let client = &self.clients[lane % self.clients.len()];
            if let Err(why) = client.wait_connected().await {
                return vec![Outcome::Retry(why); batch.len()];
            }
            let messages: Vec<_> = batch.iter().map(|record| Message::from_bytes(&record.data)).collect();
            let mut outcomes = self.publish(client, messages.iter().flatten().cloned().collect()).await.into_iter();
            let outcome = |(record, message): (&Record, Result<Message, _>)| match message {
                Ok(_) => outcomes.next().unwrap_or(Outcome::Skipped),
                // Empty data means that the action has skipped a message that came from this broker.
                Err(_) if record.data.is_empty() => Outcome::Delivered,
                Err(_) => Outcome::Rejected("the record is no valid MQTT message; its topic may be too long".into()),
            };
            batch.iter().zip(messages).map(outcome).collect()
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.clients[0].check_connection())
    }

    /// Unlike `check`, this does not shorten the pause before the next connection.
    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async { self.clients[0].wait_connected().await.map(|()| ProbeResult::Answers) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.clients.len(), batch_max: BATCH_MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        describe(data)
    }
}

pub(crate) fn describe(data: &[u8]) -> Value {
    let (topic, payload) = mqtt::message::decode(data).map_or(("", data), |message| (message.topic, message.payload));
    json!({"target": topic, "payload": String::from_utf8_lossy(payload)})
}
