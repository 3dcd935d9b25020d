//! Marks a message that came from Kafka, to prevent loops. As for bridges, the marker is a suffix of the publisher name
//! (decisions/rules.md#loops-and-echoes).

use config::ServerAddress;
use mqtt::MessageRef;
use xxhash_rust::xxh3::xxh3_64;

/// The start of the publisher name: the client id that rules see, and the version of the marker format. A hash of the Kafka
/// servers and the Kafka topic follow.
const PREFIX: &str = "kafka_consumer\u{0}1";

/// The origin marker for the messages from one Kafka cluster.
pub struct OriginMarker(String);

impl OriginMarker {
    pub fn new(servers: &[ServerAddress]) -> OriginMarker {
        let hashes = servers.iter().map(|server| xxh3_64(server.to_string().to_lowercase().as_bytes()));
        OriginMarker(format!("{PREFIX}{:016x}", hashes.fold(0, u64::wrapping_add)))
    }

    /// Returns the publisher name, with the marker, for messages from a Kafka topic.
    pub fn publisher(&self, topic: &str) -> String {
        format!("{}{topic}", self.0)
    }

    pub fn is_from_kafka_topic(&self, message: &MessageRef<'_>, topic: &[u8]) -> bool {
        message.publisher.strip_prefix(self.0.as_bytes()) == Some(topic)
    }
}
