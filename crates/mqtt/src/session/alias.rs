//! Topic aliases in both directions (§3.3.2.3.4): numbers that replace topics on one connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Reason;
use crate::packet::Alias;

/// Maximum total size of the topics for which a client can set aliases.
const INBOUND_BYTES_MAX: usize = 4 << 20;
/// Maximum number of aliases that the server uses towards one client.
const OUTBOUND_MAX: u16 = 64;
/// Minimum length of a topic that gets an alias. The alias itself takes three bytes.
const TOPIC_BYTES_MIN: usize = 4;
/// Maximum length of a topic that gets an alias. This limits the memory per client.
const TOPIC_BYTES_MAX: usize = 1024;

/// Aliases that the client has set.
#[derive(Debug, Default)]
pub(super) struct InboundAliases {
    topics: BTreeMap<u16, Arc<str>>,
    bytes: usize,
}

impl InboundAliases {
    /// Returns the topic of an alias.
    pub(super) fn topic(&self, alias: u16) -> Option<&Arc<str>> {
        self.topics.get(&alias)
    }

    /// Sets or replaces an alias. Returns an error if the topics would take too much memory.
    pub(super) fn set(&mut self, alias: u16, topic: &str) -> Result<(), Reason> {
        let before = self.topics.get(&alias);
        if before.is_some_and(|t| **t == *topic) {
            return Ok(());
        }
        let bytes = self.bytes - before.map_or(0, |t| t.len()) + topic.len();
        if bytes > INBOUND_BYTES_MAX {
            return Err(Reason::QuotaExceeded);
        }
        self.bytes = bytes;
        self.topics.insert(alias, topic.into());
        Ok(())
    }
}

/// Topic aliases for messages to the client. Aliases are assigned to topics in order of first use.
#[derive(Debug)]
pub(super) struct OutboundAliases {
    max: u16,
    /// Topics with their hashes. The topic at index `i` has the alias `i + 1`.
    topics: Vec<(u32, Box<str>)>,
}

impl OutboundAliases {
    /// `client_max` is the client's Topic Alias Maximum.
    pub(super) fn new(client_max: u16) -> OutboundAliases {
        OutboundAliases { max: client_max.min(OUTBOUND_MAX), topics: Vec::new() }
    }

    /// Returns the alias for a topic, and assigns one if there is capacity.
    pub(super) fn alias_for(&mut self, topic: &str) -> Option<Alias> {
        if !(TOPIC_BYTES_MIN..=TOPIC_BYTES_MAX).contains(&topic.len()) {
            return None;
        }
        let hash = hash(topic);
        let known = self.topics.iter().position(|(h, t)| *h == hash && **t == *topic);
        if let Some(position) = known {
            return Some(Alias { number: position as u16 + 1, is_known: true });
        }
        if self.topics.len() >= usize::from(self.max) {
            return None;
        }
        self.topics.push((hash, topic.into()));
        Some(Alias { number: self.topics.len() as u16, is_known: false })
    }
}

/// Returns the FNV-1a hash of a topic. Comparing hashes first avoids most string comparisons.
fn hash(topic: &str) -> u32 {
    topic.bytes().fold(0x811C_9DC5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_topics_get_aliases_which_replace_them_from_the_second_message_on() {
        let mut aliases = OutboundAliases::new(2);
        let set = |number| Some(Alias { number, is_known: false });
        let known = |number| Some(Alias { number, is_known: true });
        let table = [("a/bb", set(1)), ("c/dd", set(2)), ("a/bb", known(1)), ("e/ff", None), ("a/b", None)];
        for (topic, expected) in table {
            assert_eq!(aliases.alias_for(topic), expected, "{topic}");
        }
        assert_eq!(OutboundAliases::new(5).alias_for(&"x".repeat(1025)), None);
    }

    #[test]
    fn the_total_size_of_the_topics_with_aliases_is_limited() {
        let mut aliases = InboundAliases::default();
        let topic = "x".repeat(65_535);
        let set = (1..=65_535).take_while(|alias| aliases.set(*alias, &topic).is_ok()).count();
        assert_eq!(set, INBOUND_BYTES_MAX / 65_535);
        // Replacing an alias frees the bytes of its previous topic.
        assert_eq!(aliases.set(1, "short"), Ok(()));
        assert_eq!(aliases.set(100, "other"), Ok(()));
        assert_eq!(aliases.topic(1).map(|t| &**t), Some("short"));
    }
}
