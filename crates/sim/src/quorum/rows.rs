//! The rule of the simulation: it makes a row of each published message.

use broker::replicated::{Buffer, Records};
use broker::{Event, EventKind, Scope, Selection, Selector};
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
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

pub(super) struct Rule {
    pub buffer: Arc<Buffer>,
    pub records: Records,
    pub last_id: u64,
}

impl Rule {
    pub fn selection() -> Selection {
        Selection::new(&[Selector::new(&[EventKind::Published], Scope::Topics(vec!["+/+/+".into()]))])
    }

    pub fn observe(&mut self, event: &Event<'_>) {
        let Event::Published { message, .. } = event else { return };
        let client: u64 =
            message.topic.split('/').nth(1).and_then(|level| level.parse().ok()).expect("a publisher");
        self.last_id = self.last_id.wrapping_add(1);
        self.records.trigger = event.into();
        self.records.push(
            &self.buffer,
            message.created,
            &[&self.last_id.to_be_bytes(), &client.to_be_bytes(), message.payload],
        );
    }
}
