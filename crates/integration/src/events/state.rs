//! The facts that an event does not carry: the name of the node, the id of its message, and the publisher of a delivery.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use broker::{DropReason, Event, Profile};
use mqtt::{Epoch, MessageRef};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::publishers::{Publisher, Publishers};

/// Messages of one millisecond among which equal ones are found.
const COUNTED_MAX: usize = 1 << 16;
/// Capacity of that table which outlives its millisecond.
const COUNTED_KEPT: usize = 256;

/// The state of one copy of an observer. Its clones share the publishers.
#[derive(Clone)]
pub struct EventState {
    node: Arc<str>,
    publishers: Arc<Publishers>,
    /// The messages that were published at this time: their hashes, each with the number of repetitions.
    published: RefCell<(Epoch, HashMap<u64, u64>)>,
}

impl EventState {
    pub fn new(node: &str) -> EventState {
        EventState {
            node: node.into(),
            publishers: Arc::new(Publishers::new()),
            published: RefCell::new((Epoch(0), HashMap::new())),
        }
    }

    /// `Name@Host`.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Remembers the client of [`Event::Published`] for [`EventState::publisher`]. Other events are ignored.
    pub fn note(&self, event: &Event<'_>) {
        if let Event::Published { client, message, .. } = *event {
            self.publishers.note(client, message);
        }
    }

    /// The client that has published the message of an event. For a delivery it is known only by [`EventState::note`].
    pub fn publisher(&self, event: &Event<'_>) -> Option<Publisher> {
        match publishing_client(event) {
            Some(client) => client.map(Publisher::from),
            None => self.publishers.find(event.about().1?),
        }
    }

    /// The id of the message of an event, as 32 hexadecimal digits: its time in microseconds, and a hash that is the same on all nodes.
    /// Equal messages of one millisecond get different ids when they are published, so this must be called only once for that event.
    /// Their deliveries all have the id of the first one.
    pub fn message_id(&self, event: &Event<'_>, now: Epoch) -> String {
        let Some(message) = event.about().1 else { return String::new() };
        let (hash, (time, counts)) = (hash(message), &mut *self.published.borrow_mut());
        if std::mem::replace(time, now) != now || counts.len() >= COUNTED_MAX {
            counts.clear();
            counts.shrink_to(COUNTED_KEPT);
        }
        let repetition = match event {
            Event::Publishing { .. } | Event::Published { .. } => {
                *counts.entry(hash).and_modify(|count| *count += 1).or_default()
            }
            Event::Dropped { reason: DropReason::NoSubscribers, .. } => {
                counts.get(&hash).copied().unwrap_or(0)
            }
            _ => 0,
        };
        format!("{:016X}{:016X}", message.created.0.wrapping_mul(1_000), hash.wrapping_add(repetition))
    }
}

/// `None` if the client of the event is a subscriber.
fn publishing_client<'a>(event: &Event<'a>) -> Option<Option<Profile<'a>>> {
    match *event {
        Event::Publishing { client, .. } => Some(Some(client)),
        Event::Published { client, .. } => Some(client),
        Event::Dropped { client, reason, .. } if message_drop_word(reason).is_some() => Some(client),
        _ => None,
    }
}

/// The reason of `message.dropped`; `None` if 4.4 has no such event for it.
pub fn message_drop_word(reason: DropReason) -> Option<&'static str> {
    match reason {
        DropReason::NoSubscribers => Some("no_subscribers"),
        DropReason::Duplicate => Some("packet_identifier_inuse"),
        DropReason::ReceiveMaximum => Some("receive_maximum_exceeded"),
        _ => None,
    }
}

fn hash(message: &MessageRef<'_>) -> u64 {
    let parts = [message.publisher, message.topic.as_bytes(), message.payload];
    parts.iter().fold(message.created.0, |seed, part| xxh3_64_with_seed(part, seed))
}
