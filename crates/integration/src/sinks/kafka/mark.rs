//! The mark of a message that came from Kafka. It follows the publisher's name, as that of a bridge does (ADR 0041).

use config::ServerAddress;
use mqtt::MessageRef;
use xxhash_rust::xxh3::xxh3_64;

/// The client id that rules see, and the number of this format. The hash of the servers and the topic follow.
const PREFIX: &str = "kafka_consumer\u{0}1";

/// The marks of one cluster.
pub struct Mark(String);

impl Mark {
    pub fn new(servers: &[ServerAddress]) -> Mark {
        let hashes = servers.iter().map(|server| xxh3_64(server.to_string().to_lowercase().as_bytes()));
        Mark(format!("{PREFIX}{:016x}", hashes.fold(0, u64::wrapping_add)))
    }

    /// Returns the publisher of the messages from a topic.
    pub fn publisher(&self, topic: &str) -> String {
        format!("{}{topic}", self.0)
    }

    pub fn came_from(&self, message: &MessageRef<'_>, topic: &[u8]) -> bool {
        message.publisher.strip_prefix(self.0.as_bytes()) == Some(topic)
    }
}
