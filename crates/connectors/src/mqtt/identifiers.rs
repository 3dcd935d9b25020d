//! Subscription identifiers that encode their filters. From an identifier and a message's topic, any node can rebuild the
//! filter, although MQTT cannot list a session's subscriptions (decisions/rules.md#cluster-links). The broker stores them, so the layout must not
//! change:
//!
//! ```text
//! bits 27–16: a checksum of the filter    bits 15–1: a 1, then for each level whether it is `+`    bit 0: `#` follows
//! ```

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};

use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, MessageRef};

/// Maximum number of levels before `#` in a filter that gets a subscription identifier.
pub const IDENTIFIED_LEVELS_MAX: usize = 14;
/// The duplicate filter starts a new hash table after this many milliseconds, or after `PERIOD_MESSAGES_MAX` messages. It
/// keeps the previous table too.
const PERIOD_MS: u64 = 4_000;
const PERIOD_MESSAGES_MAX: usize = 14_000;

/// Returns the subscription identifier for a filter; `None` for a shared filter, or a filter with too many levels.
pub(super) fn identifier_for_filter(filter: &str) -> Option<u32> {
    let levels = filter.split('/').filter(|level| *level != "#");
    let is_plain = matches!(ParsedFilter::parse(filter, None)?, ParsedFilter::Plain(_));
    (is_plain && levels.clone().count() <= IDENTIFIED_LEVELS_MAX).then(|| {
        let shape = levels.fold(1, |bits, level| bits << 1 | u32::from(level == "+"));
        checksum(filter) << 16 | shape << 1 | u32::from(filter.ends_with('#'))
    })
}

/// The inverse of [`identifier_for_filter`]. `None` if the broker has rewritten the filter, or another program subscribed.
pub(super) fn filter_from_identifier(identifier: u32, topic: &str) -> Option<String> {
    let (shape, mut filter) = ((identifier & 0xffff) >> 1, String::with_capacity(topic.len() + 2));
    for (bit, level) in (0..shape.checked_ilog2()?).rev().zip(topic.split('/')) {
        filter.extend([if shape >> bit & 1 == 1 { "+" } else { level }, "/"]);
    }
    if identifier & 1 == 1 {
        filter.push('#');
    } else {
        filter.pop();
    }
    (checksum(&filter) == identifier >> 16 && mqtt::topic::valid_filter(&filter, None)).then_some(filter)
}

/// Returns 12 bits of the filter's FNV-1a hash.
fn checksum(filter: &str) -> u32 {
    let hash = filter.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (hash ^ hash >> 16) & 0xfff
}

/// Detects the duplicates that a broker sends when several subscribed filters match one message. An equal message that
/// arrives through the same filter again counts as new.
#[derive(Default)]
pub(super) struct OverlapDeduplicator {
    /// For each message hash, the subscription identifiers with which the latest such message has arrived.
    current: HashMap<u64, Vec<u32>>,
    previous: HashMap<u64, Vec<u32>>,
    began: Epoch,
    hasher: RandomState,
}

impl OverlapDeduplicator {
    pub fn check_duplicate(&mut self, message: &MessageRef<'_>, identifiers: Vec<u32>) -> bool {
        let age = message.created.0.abs_diff(self.began.0);
        if age >= PERIOD_MS || self.current.len() >= PERIOD_MESSAGES_MAX {
            (self.previous, self.began) = (std::mem::take(&mut self.current), message.created);
            if age >= 2 * PERIOD_MS {
                self.previous.clear();
            }
        }
        let MessageRef { topic, payload, properties, qos, retain, .. } = message;
        let hash = self.hasher.hash_one((topic, payload, properties.raw(), *qos as u8, retain));
        let seen = self.current.entry(hash).or_insert_with(|| self.previous.remove(&hash).unwrap_or_default());
        let is_copy = !seen.is_empty() && !identifiers.iter().any(|identifier| seen.contains(identifier));
        if is_copy {
            seen.extend(identifiers);
        } else {
            *seen = identifiers;
        }
        is_copy
    }

    /// Forgets the messages of ended subscriptions, so that an equal message through the remaining filters counts as new.
    pub fn forget_subscriptions(&mut self, ended: &BTreeSet<u32>) {
        for period in [&mut self.current, &mut self.previous].into_iter().filter(|_| !ended.is_empty()) {
            period.retain(|_, seen| !seen.iter().any(|identifier| ended.contains(identifier)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identifier_and_a_topic_give_the_filter() {
        let deep = ["+"; IDENTIFIED_LEVELS_MAX].join("/");
        let cases = [("#", "a/b"), ("a/#", "a"), ("a/+/c", "a/b/c"), ("+/", "/"), ("/", "/"), ("$x/+/#", "$x/b/c/d")];
        for (filter, topic) in cases.into_iter().chain([(&*deep, &*deep.replace('+', "x"))]) {
            let identifier = identifier_for_filter(filter).unwrap();
            assert!((1..1 << 28).contains(&identifier));
            assert_eq!(filter_from_identifier(identifier, topic).as_deref(), Some(filter));
        }
        assert_eq!((identifier_for_filter("$share/g/a"), identifier_for_filter(&format!("{deep}/x"))), (None, None));
        assert_eq!(
            [0, 1, 7, identifier_for_filter("old/+").unwrap()].map(|it| filter_from_identifier(it, "new/x")),
            [const { None }; 4]
        );
    }
}
