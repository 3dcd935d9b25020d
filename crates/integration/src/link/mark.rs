//! Marks a message that came through a bridge. The marker is a suffix of the publisher name, so it reaches all nodes
//! (decisions/rules.md#loops-and-echoes).

use broker::routing::linked;
use mqtt::{Message, MessageRef, Properties, Property};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The start of the publisher name: the client id that EMQ X 4.4 uses, and the version of the marker format. Two hashes of
/// 16 hexadecimal digits follow.
const PREFIX: &str = "bridge\u{0}1";
/// Follows the hashes of a message that this cluster has sent and got back (decisions/rules.md#fixed-client-ids).
const RETURNED: &[u8] = b"!";
/// A user property that keeps a cluster link from fetching back a message that this cluster has sent (decisions/rules.md#cluster-links). Its value
/// is a hash of topic and payload, because applications may copy a request's properties into their response.
const LINK_PROPERTY: &str = "flockmq-link";
/// A user property that tells an echo from an equal message of another client (decisions/rules.md#loops-and-echoes). Its hash also covers the broker.
const ECHO_PROPERTY: &str = "flockmq-echo";

/// Returns the publisher name, with the marker, for a bridged message. `topic` is its topic at the remote broker.
pub fn marked_publisher(broker: u64, bridge: &str, topic: &str) -> String {
    format!("{PREFIX}{:016x}{:016x}", hash(broker, bridge), hash(broker, topic))
}

/// Adds to the marker of a bridged message that it has completed a round trip.
pub fn as_returned(message: &MessageRef<'_>) -> Message {
    MessageRef { publisher: &[message.publisher, RETURNED].concat(), ..*message }.to_message()
}

/// True if forwarding a message could cause a loop: it would leave through the bridge that brought it, or return to its
/// broker with the same topic. A message from a cluster link or a round trip is never forwarded.
pub fn would_cause_loop(message: &MessageRef<'_>, broker: u64, bridge: Option<&str>, topic: &str) -> bool {
    let is = |digits: &[u8], text| digits == format!("{:016x}", hash(broker, text)).as_bytes();
    let mark = message.publisher.strip_prefix(PREFIX.as_bytes()).and_then(|mark| mark.split_at_checked(16));
    message.publisher == linked::PUBLISHER
        || mark.is_some_and(|(_, rest)| rest.ends_with(RETURNED))
        || mark.is_some_and(|(first, second)| bridge.is_some_and(|bridge| is(first, bridge)) || is(second, topic))
}

pub fn encode_with_link_property(message: &MessageRef<'_>, out: &mut Vec<u8>) {
    let list = properties_with(LINK_PROPERTY, message, 0);
    MessageRef { properties: Properties::from_trusted_bytes(&list), ..*message }.encode(out);
}

pub fn has_link_property(message: &MessageRef<'_>) -> bool {
    has_property(LINK_PROPERTY, message, 0)
}

pub fn with_echo_property(message: &MessageRef<'_>, broker: u64) -> Message {
    let list = properties_with(ECHO_PROPERTY, message, broker);
    MessageRef { properties: Properties::from_trusted_bytes(&list), ..*message }.to_message()
}

pub fn has_echo_property(message: &MessageRef<'_>, broker: u64) -> bool {
    has_property(ECHO_PROPERTY, message, broker)
}

fn properties_with(name: &str, message: &MessageRef<'_>, broker: u64) -> Vec<u8> {
    let mut list = message.properties.raw().to_vec();
    Property::User((name, &digest(message, broker))).write(&mut list);
    list
}

fn has_property(name: &str, message: &MessageRef<'_>, broker: u64) -> bool {
    message
        .properties
        .iter()
        .any(|it| matches!(it, Property::User((key, value)) if key == name && value == digest(message, broker)))
}

fn digest(message: &MessageRef<'_>, broker: u64) -> String {
    format!("{:016x}", xxh3_64_with_seed(message.payload, hash(broker, message.topic)))
}

fn hash(broker: u64, text: &str) -> u64 {
    xxh3_64_with_seed(text.as_bytes(), broker)
}
