//! Supplies the data that an event does not carry: the node name, the message id, and the publisher of a delivered message.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use broker::{DropReason, Event, Profile};
use mqtt::{Epoch, MessageRef};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::publishers::{PublisherCache, PublisherInfo};

/// Maximum number of message hashes that are kept within one millisecond to detect identical messages.
const COUNTED_MAX: usize = 1 << 16;
/// The capacity that the table of message hashes keeps when it is cleared for a new millisecond.
const COUNTED_KEPT: usize = 256;

/// The event state of one observer on one shard. Clones share the publisher cache.
#[derive(Clone)]
pub struct EventState {
    node: Arc<str>,
    publishers: Arc<PublisherCache>,
    /// The current millisecond, and the hashes of the messages published in it, each with its number of repetitions.
    published: RefCell<(Epoch, HashMap<u64, u64>)>,
}

impl EventState {
    pub fn new(node: &str) -> EventState {
        EventState { node: node.into(), publishers: Arc::new(PublisherCache::new()), published: RefCell::default() }
    }

    /// The node name, in the form `Name@Host`.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Remembers the client of [`Event::Published`] for [`EventState::publisher`]. Other events are ignored.
    pub fn record_publisher(&self, event: &Event<'_>) {
        if let Event::Published { client, message, .. } = *event {
            self.publishers.record(client, message);
        }
    }

    /// The client that has published the message of an event. For a delivery, it is known only from
    /// [`Self::record_publisher`].
    pub fn publisher(&self, event: &Event<'_>) -> Option<PublisherInfo> {
        match publishing_client(event) {
            Some(client) => client.map(PublisherInfo::from),
            None => self.publishers.find(event.client_and_message().1?),
        }
    }

    /// The id of the message of an event, as 32 hexadecimal digits: its time in microseconds, and a hash that is the same on all nodes.
    /// Identical messages in the same millisecond get different ids, so call this only once for each publish event. The
    /// deliveries of such messages all have the id of the first message.
    pub fn message_id(&self, event: &Event<'_>, now: Epoch) -> String {
        let Some(message) = event.client_and_message().1 else { return String::new() };
        let (hash, (time, counts)) = (hash(message), &mut *self.published.borrow_mut());
        if std::mem::replace(time, now) != now || counts.len() >= COUNTED_MAX {
            counts.clear();
            counts.shrink_to(COUNTED_KEPT);
        }
        let repetition = match event {
            Event::Publishing { .. } | Event::Published { .. } => {
                *counts.entry(hash).and_modify(|count| *count += 1).or_default()
            }
            Event::Dropped { reason: DropReason::NoSubscribers, .. } => counts.get(&hash).copied().unwrap_or(0),
            _ => 0,
        };
        format!("{:016X}{:016X}", message.created.0.wrapping_mul(1_000), hash.wrapping_add(repetition))
    }
}

/// The client that published an event's message: `Some(None)` if the node did, `None` if the event does not say.
fn publishing_client<'a>(event: &Event<'a>) -> Option<Option<Profile<'a>>> {
    match *event {
        Event::Publishing { client, .. } => Some(Some(client)),
        Event::Published { client, .. } => Some(client),
        Event::Dropped { client, reason, .. } if message_drop_reason(reason).is_some() => Some(client),
        _ => None,
    }
}

/// The `reason` text of the event `message.dropped`. `None` if EMQ X 4.4 has no such event for this drop reason.
pub fn message_drop_reason(reason: DropReason) -> Option<&'static str> {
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
