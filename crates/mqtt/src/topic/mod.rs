//! Topic names and topic filters (§4.7, §4.8): validation, matching and parsing of shared subscriptions.

use std::fmt;
use std::sync::Arc;

/// Prefix of shared subscriptions (§4.8.2).
const SHARE: &str = "$share/";
/// Prefix of EMQ X for a shared subscription without a group name.
const QUEUE: &str = "$queue/";
/// Prefix of EMQ X for a subscription that only one client may have.
const EXCLUSIVE: &str = "$exclusive/";

/// A topic filter in a reference-counted string.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Filter(Arc<str>);

impl Filter {
    /// Copies a text, which must be a valid filter.
    pub fn new(text: &str) -> Filter {
        Filter(text.into())
    }

    /// Returns the text of the filter.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::ops::Deref for Filter {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl std::borrow::Borrow<str> for Filter {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A topic filter from a SUBSCRIBE, with its prefix parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedFilter<'a> {
    /// An ordinary subscription.
    Plain(&'a str),
    /// A shared subscription: each message goes to one member of the group.
    Shared {
        /// Group name; `$queue` for `$queue/…`.
        group: &'a str,
        /// Topic filter without the prefix and the group name.
        filter: &'a str,
    },
    /// An exclusive subscription: only one client may have it.
    Exclusive(&'a str),
}

impl<'a> ParsedFilter<'a> {
    /// Parses the filter of a SUBSCRIBE. Returns `None` if it is invalid [MQTT-4.7.1-1] [MQTT-4.8.2-1] [MQTT-4.8.2-2].
    pub fn parse(text: &'a str, levels_max: Option<u16>) -> Option<ParsedFilter<'a>> {
        let (parsed, filter) = if let Some(rest) = text.strip_prefix(SHARE) {
            let (group, filter) = rest.split_once('/')?;
            if group.is_empty() || has_wildcard(group) {
                return None;
            }
            (ParsedFilter::Shared { group, filter }, filter)
        } else if let Some(filter) = text.strip_prefix(QUEUE) {
            (ParsedFilter::Shared { group: "$queue", filter }, filter)
        } else if let Some(filter) = text.strip_prefix(EXCLUSIVE) {
            (ParsedFilter::Exclusive(filter), filter)
        } else {
            (ParsedFilter::Plain(text), text)
        };
        // A subscription cannot be both shared and exclusive.
        let is_contradictory = match parsed {
            ParsedFilter::Plain(_) => false,
            ParsedFilter::Shared { filter, .. } => filter.starts_with(EXCLUSIVE),
            ParsedFilter::Exclusive(filter) => [SHARE, QUEUE, EXCLUSIVE].iter().any(|p| filter.starts_with(p)),
        };
        (!is_contradictory && valid_filter(filter, levels_max)).then_some(parsed)
    }

    /// Returns the filter to match topics against, without the prefix.
    pub fn filter(&self) -> &'a str {
        match self {
            ParsedFilter::Plain(filter) | ParsedFilter::Shared { filter, .. } | ParsedFilter::Exclusive(filter) => {
                filter
            }
        }
    }
}

/// Returns whether the text contains `+` or `#`.
pub fn has_wildcard(text: &str) -> bool {
    contains_any(text.as_bytes(), *b"+#")
}

/// Returns whether `bytes` contains one of the ASCII characters in `sought`.
///
/// The topic of every message is checked here. Most topics are too short for the standard library's search to be fast, so
/// this function skips eight bytes at a time while all eight are greater than the sought bytes, as letters, digits and `/`
/// are.
#[inline(always)]
pub(crate) fn contains_any<const N: usize>(bytes: &[u8], sought: [u8; N]) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let limit = ONES * u64::from(sought.into_iter().fold(0, u8::max) + 1);
    let is_in = |part: &[u8]| part.iter().any(|byte| sought.iter().any(|one| one == byte));
    let is_in_word = |word: &[u8; 8]| {
        let number = u64::from_le_bytes(*word);
        let has_byte_below_limit = number.wrapping_sub(limit) & !number & (ONES << 7) != 0;
        has_byte_below_limit && is_in(word)
    };
    match bytes.last_chunk() {
        Some(last) => bytes.as_chunks().0.iter().any(is_in_word) || is_in_word(last),
        None => is_in(bytes),
    }
}

/// Returns whether the text contains characters that §1.5.4 advises against: control characters and Unicode
/// non-characters.
pub fn has_discouraged_characters(text: &str) -> bool {
    text.chars().any(|c| c.is_control() || matches!(c, '\u{FDD0}'..='\u{FDEF}') || u32::from(c) & 0xFFFE == 0xFFFE)
}

/// Returns whether `bytes` is printable ASCII without wildcards, as nearly all topics are. Like [`contains_any`], it skips eight bytes
/// at a time while all are between `+` and DEL.
#[inline(always)]
pub(crate) fn is_plain_name(bytes: &[u8]) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let is_plain = |part: &[u8]| part.iter().all(|byte| matches!(byte, b','..=b'~' | b'$'..=b'*' | b' '..=b'"'));
    let is_plain_word = |word: &[u8; 8]| {
        let number = u64::from_le_bytes(*word);
        (number.wrapping_sub(ONES * u64::from(b',')) | number.wrapping_add(ONES)) & (ONES << 7) == 0 || is_plain(word)
    };
    match bytes.last_chunk() {
        Some(last) => bytes.as_chunks().0.iter().all(is_plain_word) && is_plain_word(last),
        None => is_plain(bytes),
    }
}

/// Returns whether the text has at most `levels_max` levels.
pub(crate) fn has_at_most_levels(text: &str, levels_max: Option<u16>) -> bool {
    let Some(max) = levels_max.map(usize::from) else { return true };
    // A text of n bytes has at most n + 1 levels.
    text.len() < max || text.bytes().filter(|b| *b == b'/').count() < max
}

/// Returns whether messages can be published to `name`. It must not be empty and must not contain wildcards or U+0000
/// [MQTT-4.7.3-1], and has at most `levels_max` levels.
#[inline]
pub fn valid_name(name: &str, levels_max: Option<u16>) -> bool {
    !name.is_empty()
        && name.len() <= usize::from(u16::MAX)
        && !contains_any(name.as_bytes(), [b'+', b'#', 0])
        && has_at_most_levels(name, levels_max)
}

/// Like [`valid_name`], for a new message. Many clients close their connection at a discouraged character, and would never get past
/// such a message in their queue.
pub fn valid_new_name(name: &str, levels_max: Option<u16>) -> bool {
    valid_name(name, levels_max) && !has_discouraged_characters(name)
}

/// Returns whether the filter of a SUBSCRIBE is valid, including its prefix. The number of levels is not limited.
pub fn valid_subscription(text: &str) -> bool {
    ParsedFilter::parse(text, None).is_some()
}

/// Returns whether `filter` is valid [MQTT-4.7.1-1] [MQTT-4.7.1-2] and has at most `levels_max` levels.
pub fn valid_filter(filter: &str, levels_max: Option<u16>) -> bool {
    if filter.is_empty() || filter.len() > usize::from(u16::MAX) || contains_any(filter.as_bytes(), [0]) {
        return false;
    }
    if !has_at_most_levels(filter, levels_max) {
        return false;
    }
    if !has_wildcard(filter) {
        return true;
    }
    let mut levels = filter.split('/').peekable();
    while let Some(level) = levels.next() {
        match level {
            "#" => return levels.peek().is_none(),
            "+" => {}
            level if has_wildcard(level) => return false,
            _ => {}
        }
    }
    true
}

/// Returns whether `filter` matches `topic` (§4.7). A filter that starts with a wildcard does not match a topic that
/// starts with `$` [MQTT-4.7.2-1].
pub fn matches(filter: &str, topic: &str) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            // `a/#` also matches `a`.
            ("#", _) => return true,
            ("+", Some(_)) => {}
            (wanted, Some(level)) if wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// Returns the filter for the topics that match both `a` and `b`, if there are any.
pub fn intersection(a: &str, b: &str) -> Option<String> {
    // A wildcard in the first level does not match a topic that starts with `$`. [MQTT-4.7.2-1]
    if a.starts_with('$') != b.starts_with('$') {
        return None;
    }
    let (mut a, mut b, mut levels) = (a.split('/'), b.split('/'), Vec::new());
    loop {
        match (a.next(), b.next()) {
            (None, None) => return Some(levels.join("/")).filter(|filter| !filter.is_empty()),
            (Some("#"), other) => levels.extend(other.into_iter().chain(&mut b)),
            (other, Some("#")) => levels.extend(other.into_iter().chain(&mut a)),
            (Some("+"), Some(level)) | (Some(level), Some("+")) => levels.push(level),
            (Some(level), Some(other)) if level == other => levels.push(level),
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_is_found_at_every_position_in_texts_of_any_length() {
        // Characters next to the sought ones, and bytes with the highest bit set.
        for other in [b'a', b'*', b',', b'"', b'$', 1, 0x80, 0xAB, 0xFF] {
            for length in 0..40 {
                let mut bytes = vec![other; length];
                assert!(!contains_any(&bytes, [b'+', b'#', 0]), "{length} of {other}");
                for at in 0..length {
                    for sought in [b'+', b'#', 0] {
                        bytes[at] = sought;
                        assert!(contains_any(&bytes, [b'+', b'#', 0]), "{sought} at {at} of {length}");
                    }
                    bytes[at] = other;
                }
            }
        }
    }

    #[test]
    fn filters_match_as_in_the_examples_of_the_specification() {
        let table = [
            ("sport/tennis/player1/#", "sport/tennis/player1", true),
            ("sport/tennis/player1/#", "sport/tennis/player1/ranking", true),
            ("sport/#", "sport", true),
            ("#", "a/b", true),
            ("sport/tennis/+", "sport/tennis/player1", true),
            ("sport/tennis/+", "sport/tennis/player1/ranking", false),
            ("sport/+", "sport", false),
            ("sport/+", "sport/", true),
            ("+/+", "/finance", true),
            ("/+", "/finance", true),
            ("+", "/finance", false),
            ("#", "$SYS/x", false),
            ("+/x", "$SYS/x", false),
            ("$SYS/#", "$SYS/x", true),
            ("$SYS/+", "$SYS/x", true),
            ("a/b", "a/B", false),
            ("a//b", "a//b", true),
            ("a/+/b", "a//b", true),
        ];
        for (filter, topic, expected) in table {
            assert_eq!(matches(filter, topic), expected, "{filter} {topic}");
        }
    }

    #[test]
    fn a_wildcard_must_occupy_a_whole_level() {
        for filter in ["#", "+", "a/#", "+/a/#", "/", "a//b", "+/+"] {
            assert!(valid_filter(filter, None), "{filter}");
        }
        for filter in ["", "a#", "a/#/b", "#/", "a+", "+a", "a/+b", "a\0b"] {
            assert!(!valid_filter(filter, None), "{filter}");
        }
        assert!(valid_filter("a/b/c", Some(3)) && !valid_filter("a/b/c/d", Some(3)));
    }

    #[test]
    fn a_shared_subscription_needs_a_group_and_a_filter() {
        assert_eq!(ParsedFilter::parse("$share/g/a/+", None), Some(ParsedFilter::Shared { group: "g", filter: "a/+" }));
        assert_eq!(ParsedFilter::parse("$queue/a", None), Some(ParsedFilter::Shared { group: "$queue", filter: "a" }));
        for text in ["$share/g", "$share//a", "$share/+/a", "$share/g#/a", "$share/g/", "$share/g/a#"] {
            assert_eq!(ParsedFilter::parse(text, None), None, "{text}");
        }
        assert_eq!(ParsedFilter::parse("$share/g//a", None), Some(ParsedFilter::Shared { group: "g", filter: "/a" }));
    }

    #[test]
    fn an_exclusive_subscription_cannot_have_another_prefix() {
        assert_eq!(ParsedFilter::parse("$exclusive/a/+", None), Some(ParsedFilter::Exclusive("a/+")));
        assert_eq!(ParsedFilter::parse("$exclusive//a", None), Some(ParsedFilter::Exclusive("/a")));
        for text in [
            "$exclusive/",
            "$exclusive/a#",
            "$exclusive/$share/g/a",
            "$exclusive/$queue/a",
            "$exclusive/$exclusive/a",
            "$share/g/$exclusive/a",
            "$queue/$exclusive/a",
        ] {
            assert_eq!(ParsedFilter::parse(text, None), None, "{text}");
        }
    }
}
