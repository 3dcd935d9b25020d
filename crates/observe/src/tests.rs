//! Events for the tests of observers.

use broker::{ClientIdentity, DropReason, Event, OwnedProfile, Selection};
use mqtt::{Epoch, MessageRef, Properties, QoS};
use node::Observer;

/// Gives an event to an observer as a shard does. Returns whether the observer has selected it.
pub fn report(observer: &mut impl Observer, event: Event<'_>) -> bool {
    let (client, message) = event.client_and_message();
    let selected = Selection::new([&observer.selector()]).matching_observers(event.kind(), client, message);
    selected.iter().for_each(|_| observer.on_event(&event, platform::Clock::epoch()));
    !selected.is_empty()
}

pub fn client(client_id: &str) -> ClientIdentity<'_> {
    ClientIdentity { client_id, username: None, peer: ([127, 0, 0, 1], 5000).into() }
}

pub fn profile(client_id: &str) -> OwnedProfile {
    OwnedProfile::new(client(client_id), mqtt::Version::V5, "")
}

pub fn delivered<'a>(client: &'a OwnedProfile, message: &'a MessageRef<'a>) -> Event<'a> {
    Event::Delivered { client: client.view(), message, sent: Default::default() }
}

pub fn published<'a>(message: &'a MessageRef<'a>) -> Event<'a> {
    Event::Published { client: None, message, is_retained: false, is_dup: false, is_lowered: false }
}

pub fn unwanted<'a>(message: &'a MessageRef<'a>) -> Event<'a> {
    Event::Dropped { client: None, message: Some(message), peer: None, reason: DropReason::NoSubscribers, count: 1 }
}

pub fn message(topic: &'static str, qos: QoS, created: u64) -> MessageRef<'static> {
    MessageRef {
        topic,
        payload: b"x",
        properties: Properties::default(),
        qos,
        retain: false,
        created: Epoch(created),
        expiry: None,
        publisher: b"p",
    }
}
