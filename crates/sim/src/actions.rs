//! The actions of a scenario's rule. They apply to each published message that their shard has selected.

use std::collections::VecDeque;

use broker::Event;
use broker::replica::{Buffer, Records};
use mqtt::{Message, MessageRef};

#[derive(Default)]
pub struct Actions {
    /// Each message makes a record with this order key.
    pub order_key: Option<u64>,
    pub records: Records,
    /// Each message is published again to this topic.
    pub republish_to: Option<&'static str>,
    pub republished: VecDeque<Message>,
}

impl Actions {
    pub fn observe(&mut self, event: &Event<'_>) {
        let Event::Published { message, .. } = event else { return };
        let topic = self.republish_to.filter(|topic| *topic != message.topic);
        self.republished.extend(topic.map(|topic| MessageRef { topic, ..**message }.to_message()));
        if let Some(key) = self.order_key {
            self.records.trigger = event.into();
            self.records.push(&Buffer::new("sink"), key, message.created, &[b"record"]);
        }
    }
}
