//! The rule of the simulation: it makes a row of each message to `t/CLIENT/QOS` and `r/CLIENT/QOS`.

use std::sync::Arc;

use broker::replica::{Buffer, Records};
use broker::{DropReason, Event, EventKind, Selection, Selector, SelectorScope, Shard};

const ROOTS: [&str; 2] = ["t/", "r/"];

#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// A message that its client repeats gets another one.
    pub id: u64,
    pub client: u64,
    pub message: u64,
}

impl Row {
    pub fn decode(bytes: &[u8]) -> Row {
        let (&[id, client, message], []) = bytes.as_chunks() else { panic!("a record keeps its length") };
        let [id, client, message] = [id, client, message].map(u64::from_be_bytes);
        Row { id, client, message }
    }

    /// The sink rejects it until an operator mends the table.
    pub fn is_bad(self) -> bool {
        self.message % 29 == 28
    }
}

/// The rule on one shard.
pub struct Rule {
    /// `None` on a node that cannot run the rule.
    buffer: Option<Arc<Buffer>>,
    pub records: Records,
    /// Payloads of the messages that have got no record for that reason.
    pub unrecorded: Vec<Vec<u8>>,
    last_id: u64,
}

impl Rule {
    pub fn new(buffer: Option<Arc<Buffer>>, last_id: u64) -> Rule {
        Rule { buffer, records: Records::default(), unrecorded: Vec::new(), last_id }
    }

    pub fn selection() -> Selection {
        let filters = ROOTS.map(|root| format!("{root}+/+")).into();
        Selection::new(&[Selector::new(&[EventKind::Published], SelectorScope::Topics(filters))])
    }

    pub fn selects(topic: &str) -> bool {
        ROOTS.iter().any(|root| topic.starts_with(root))
    }

    pub fn observe(&mut self, event: &Event<'_>) {
        let Event::Published { message, .. } = event else { return };
        let Some(buffer) = &self.buffer else { return self.unrecorded.push(message.payload.to_vec()) };
        let client: u64 = message.topic.split('/').nth(1).and_then(|level| level.parse().ok()).expect("a publisher");
        let key = pipeline::order_key(message.publisher);
        self.last_id = self.last_id.wrapping_add(1);
        let row = [&self.last_id.to_be_bytes(), &client.to_be_bytes(), message.payload].concat();
        self.records.trigger = event.into();
        self.records.push(buffer, key, message.created, &[&pipeline::format::encode_header(key, &row, &[]), &row]);
    }

    /// The reason why the buffer cannot take the record of a message to this topic.
    pub fn backpressure(&self, shard: &Shard, topic: &str, order_key: u64) -> Option<DropReason> {
        let buffer = self.buffer.as_ref().filter(|_| Rule::selects(topic))?;
        shard.raft_log().backpressure(buffer, Some(order_key))
    }
}
