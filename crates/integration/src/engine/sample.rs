//! Captures a live event, so that a statement can be tested against it.

use std::time::Duration;

use broker::{Event, Selector};
use mqtt::Epoch;
use node::{Node, Observer};
use rules::{Dialect, EventType, Input, Statement};
use tokio::sync::mpsc;

use super::rule_set::{events_matching_topics, selector_for_topics};
use crate::events::{self, EventColumns, EventState};

/// Messages with a larger payload are not captured.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
struct Sampler {
    topics: Vec<String>,
    dialect: Dialect,
    state: EventState,
    /// The channel for the captured event. `None` after the first event has been sent.
    reply: Option<mpsc::Sender<String>>,
}

/// Returns the columns of the next event on this node that matches `FROM`, for use as the `ctx` of a rule test.
pub async fn capture_event(node: &Node, statement: &Statement, wait: Duration) -> Option<serde_json::Value> {
    let (reply, mut replies) = mpsc::channel(1);
    let sampler = Sampler {
        topics: statement.topics().to_vec(),
        dialect: statement.dialect(),
        state: EventState::new(node.name()),
        reply: Some(reply),
    };
    let _observation = node.add_observer(sampler);
    let mut columns: serde_json::Value = tokio::time::timeout(wait, replies.recv()).await.ok()??.parse().ok()?;
    columns.as_object_mut()?.shift_remove("metadata");
    Some(columns)
}

impl Observer for Sampler {
    fn selector(&self) -> Selector {
        selector_for_topics(&self.topics)
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        let second = matches!(event, Event::AclChecked { .. }).then_some(EventType::ClientCheckAuthzComplete);
        let is_wanted = |event_type: &EventType| {
            *event_type == EventType::MessagePublish
                || events_matching_topics(&self.topics).any(|named| named == *event_type)
        };
        if let Some(event_type) = events::event_type(event).into_iter().chain(second).find(is_wanted)
            && event
                .client_and_message()
                .1
                .is_none_or(|message| message.payload.len() <= PAYLOAD_BYTES_MAX && !events::is_sys(message))
            && let Some(reply) = self.reply.take()
        {
            let columns = EventColumns::new(event, event_type, now, &self.state);
            // Sending fails if another shard has captured an event first.
            let _ = reply.try_send(Input::new(&columns).all_columns(self.dialect).to_json());
        }
    }
}
