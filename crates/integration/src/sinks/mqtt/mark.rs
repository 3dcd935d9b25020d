//! The mark of a message that came through a bridge. It follows the publisher's name, so it reaches all nodes (ADR 0041).

use broker::linked;
use mqtt::{MessageRef, Properties, Property};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The client id of 4.4, and the number of this format. Two hashes follow, with 16 hexadecimal digits each.
const PREFIX: &str = "bridge\u{0}1";
/// A user property of the messages that were pushed to a broker without links (ADR 0044). Its value is a hash of topic and payload, as
/// applications may copy the properties of a request into their response.
const LINK_PROPERTY: &str = "flockmq-link";

/// Returns the publisher of a message. `topic` is its topic at the other broker.
pub fn publisher(broker: u64, bridge: &str, topic: &str) -> String {
    format!("{PREFIX}{:016x}{:016x}", hash(broker, bridge), hash(broker, topic))
}

/// True if a message would leave through the bridge that has brought it, or return to its broker with the same topic.
/// The message of a cluster link never leaves.
pub fn would_return(message: &MessageRef<'_>, broker: u64, bridge: Option<&str>, topic: &str) -> bool {
    let is = |digits: &[u8], text| digits == format!("{:016x}", hash(broker, text)).as_bytes();
    let mark = message.publisher.strip_prefix(PREFIX.as_bytes()).and_then(|mark| mark.split_at_checked(16));
    message.publisher == linked::PUBLISHER
        || mark.is_some_and(|(first, second)| {
            bridge.is_some_and(|bridge| is(first, bridge)) || is(second, topic)
        })
}

pub fn encode_with_link_property(message: &MessageRef<'_>, out: &mut Vec<u8>) {
    let mut list = message.properties.raw().to_vec();
    Property::User((LINK_PROPERTY, &digest(message))).write(&mut list);
    MessageRef { properties: Properties::trusted(&list), ..*message }.encode(out);
}

pub fn has_link_property(message: &MessageRef<'_>) -> bool {
    message
        .properties
        .iter()
        .any(|it| matches!(it, Property::User((LINK_PROPERTY, value)) if value == digest(message)))
}

fn digest(message: &MessageRef<'_>) -> String {
    format!("{:016x}", xxh3_64_with_seed(message.payload, hash(0, message.topic)))
}

fn hash(broker: u64, text: &str) -> u64 {
    xxh3_64_with_seed(text.as_bytes(), broker)
}
