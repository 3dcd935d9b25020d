//! The messages that a bridge publishes because it has connected or disconnected: its state, and the retained messages.

use std::sync::Arc;

use broker::retained::RetainedSearch;
use connectors::mqtt::{Client, Status};
use mqtt::topic::{ParsedFilter, matches};
use mqtt::{Message, MessageRef, QoS};
use node::{Node, Publisher};
use parking_lot::Mutex;
use platform::Clock;

use super::forwarder::{RecordBuilder, to_record};
use super::setup::{BridgeSetup, DOWN, UP};
use crate::delivery::{Outcome, Record, Sink};
use crate::link::mark;
use crate::message_fields::plain_message;
use crate::sinks::mqtt::MqttSink;

/// Maximum number of retained messages in one batch, and of topics that are examined under one lock.
const RETAINED_BATCH: usize = 64;
const LOOKS_MAX: usize = 1_000;

/// The state topic of a bridge in this cluster.
pub(super) struct LocalState {
    topic: String,
    /// The marked publisher name, which keeps the bridge from forwarding its own state.
    origin: String,
    publisher: Publisher,
    last: Mutex<Option<&'static [u8]>>,
}

impl LocalState {
    pub fn new(setup: &BridgeSetup, node: &Node) -> Option<Arc<LocalState>> {
        let topic = setup.state_topic.clone()?;
        let origin = mark::marked_publisher(setup.broker, &setup.name, &topic);
        Some(Arc::new(LocalState { topic, origin, publisher: node.publisher(), last: Mutex::default() }))
    }

    /// Publishes the state if it has changed.
    pub fn set(&self, payload: &'static [u8]) {
        if self.last.lock().replace(payload) != Some(payload) {
            let message = MessageRef { publisher: self.origin.as_bytes(), ..state_message(&self.topic, payload) };
            self.publisher.publish_unconfirmed(message.to_message());
        }
    }

    pub async fn follow(self: Arc<Self>, client: Arc<Client>) {
        let mut status = client.status();
        self.set(DOWN);
        loop {
            let is_up = matches!(*status.borrow_and_update(), Status::Connected(_));
            self.set(if is_up { UP } else { DOWN });
            if status.changed().await.is_err() {
                return;
            }
        }
    }
}

fn state_message<'a>(topic: &'a str, payload: &'a [u8]) -> MessageRef<'a> {
    MessageRef { retain: true, ..plain_message("", topic, QoS::AtLeastOnce, payload, Clock::epoch()) }
}

/// Sends the state and the retained messages once on each connection. They pass by the queue, so that a connection that
/// keeps failing cannot fill it.
pub(super) async fn greet_each_connection(setup: BridgeSetup, node: Arc<Node>, sink: Arc<MqttSink>) {
    let client = &sink.clients[0];
    let (mut status, mut greeted) = (client.status(), 0);
    let is_new =
        |status: &Status, greeted| matches!(status, Status::Connected(_)) && client.connection_count() > greeted;
    while status.wait_for(|status| is_new(status, greeted)).await.is_ok() {
        greeted = client.connection_count();
        if let Some((topic, _)) = &setup.options.bridge.will {
            send(&sink, &setup.name, &[to_record(&state_message(topic, UP), 0, Clock::epoch())]).await;
        }
        if setup.settings.syncs_retained {
            send_retained(&setup, &node, &sink).await;
        }
    }
}

async fn send_retained(setup: &BridgeSetup, node: &Node, sink: &MqttSink) {
    let builder = RecordBuilder::new(setup);
    let filters: Vec<&str> =
        setup.forwards.iter().filter_map(|text| Some(ParsedFilter::parse(text, None)?.filter())).collect();
    for (at, filter) in filters.iter().enumerate() {
        let mut search = RetainedSearch { filter, after: None, messages_left: RETAINED_BATCH, looks_left: LOOKS_MAX };
        let (mut found, mut has_more): (Vec<Message>, _) = (Vec::new(), true);
        while has_more {
            tokio::task::yield_now().await;
            (search.messages_left, search.looks_left) = (RETAINED_BATCH, LOOKS_MAX);
            // Each batch is read just before it is sent, so that it cannot replace a newer message that has left already.
            has_more = node.retained().matches(&mut search, Clock::epoch(), &mut found);
            let record = |message: Message| {
                let message = MessageRef { retain: true, ..message.view() };
                let is_first = !filters[..at].iter().any(|earlier| matches(earlier, message.topic));
                Some(builder.build(&message, message.created).filter(|_| is_first)?.0)
            };
            let records: Vec<_> = found.drain(..).filter_map(record).collect();
            if !records.is_empty() && !send(sink, &setup.name, &records).await {
                return;
            }
        }
    }
}

/// Makes one attempt. Returns false if the connection has ended.
async fn send(sink: &MqttSink, bridge: &str, records: &[Record]) -> bool {
    let outcomes = sink.send(0, records).await;
    if let Some(Outcome::Rejected(why) | Outcome::Failed(why)) =
        outcomes.iter().find(|outcome| matches!(outcome, Outcome::Rejected(_) | Outcome::Failed(_)))
    {
        tracing::warn!(bridge, why, "the other broker refuses a retained message or the state of a bridge");
    }
    matches!(*sink.clients[0].status().borrow(), Status::Connected(_))
}
