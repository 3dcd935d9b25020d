//! The mark of a message that came through a bridge. It follows the publisher's name, so it reaches all nodes (ADR 0041).

use mqtt::MessageRef;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The client id of 4.4, and the number of this format. Two hashes follow, with 16 hexadecimal digits each.
const PREFIX: &str = "bridge\u{0}1";

/// Returns the publisher of a message. `topic` is its topic at the other broker.
pub fn publisher(broker: u64, bridge: &str, topic: &str) -> String {
    format!("{PREFIX}{:016x}{:016x}", hash(broker, bridge), hash(broker, topic))
}

/// True if a message would leave through the bridge that has brought it, or return to its broker with the same topic.
pub fn would_return(message: &MessageRef<'_>, broker: u64, bridge: Option<&str>, topic: &str) -> bool {
    let is = |digits: &[u8], text| digits == format!("{:016x}", hash(broker, text)).as_bytes();
    let mark = message.publisher.strip_prefix(PREFIX.as_bytes()).and_then(|mark| mark.split_at_checked(16));
    mark.is_some_and(|(first, second)| bridge.is_some_and(|bridge| is(first, bridge)) || is(second, topic))
}

fn hash(broker: u64, text: &str) -> u64 {
    xxh3_64_with_seed(text.as_bytes(), broker)
}
