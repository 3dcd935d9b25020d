//! The retained messages of a node, one for each topic, sorted by topic. The write with the later timestamp wins, whatever
//! the order of arrival. A deletion is a write too; its tombstone is kept for a while. The store is one of the replicated
//! maps ([`cluster::Records`]), whose digests the nodes compare.

mod removed;
mod tenant_totals;
mod tree;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use cluster::maps::{BucketDigests, Origin};
use cluster::{Records, Stamp, VisitRecords};
use config::Retainer;
use mqtt::{Message, MessageRef};

/// The reason why a message is not retained. Subscribers get it nevertheless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetainRefusal {
    /// There is no capacity for another topic.
    Full,
    /// The payload is too large.
    TooLarge,
    /// The tenant of the topic has no capacity for the message.
    TenantFull,
}

impl std::fmt::Display for RetainRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Full => "retainer.max_retained_messages is reached",
            Self::TenantFull => "max_retained_bytes of the tenant is reached",
            Self::TooLarge => "the payload exceeds retainer.max_payload_size",
        })
    }
}

use crate::collections::sorted::{Keyed, OffsetValueCode, SearchResult, SortedSet};
pub use removed::Tombstones;
use tenant_totals::TenantTotals;
pub use tenant_totals::{RetainedTotal, counted_bytes};
pub use tree::Branch;

/// The retained message of each topic. A message of 100 bytes takes about 200 bytes of memory.
#[derive(Default)]
pub struct Retained {
    /// The retained messages, sorted by the bytes of their topics, which is also the order of the strings.
    entries: SortedSet<RetainedEntry>,
    /// The total size of the retained messages.
    bytes: usize,
    tenants: TenantTotals,
    removed: Tombstones,
    /// Topics by the time at which their message expires, in milliseconds since 1970.
    expiries: BTreeSet<(u64, Box<str>)>,
    buckets: BucketDigests,
    rules: Retainer,
}

struct RetainedEntry {
    message: Message,
    stamp: Stamp,
    code: OffsetValueCode,
}

/// A search for messages whose topics match a filter. It can be interrupted and resumed.
#[derive(Clone, Debug)]
pub struct RetainedSearch<'a> {
    pub filter: &'a str,
    /// The last topic that was examined; `None` at the start of the search.
    pub after: Option<Box<str>>,
    /// Maximum number of messages that may still be returned; never 0.
    pub messages_left: usize,
    /// Maximum number of topics that may still be examined. At least one topic is always examined.
    pub looks_left: usize,
}

impl Retained {
    /// An empty store with these settings.
    pub fn new(rules: Retainer) -> Retained {
        Retained { rules, ..Retained::default() }
    }

    pub fn rules(&self) -> &Retainer {
        &self.rules
    }

    /// Replaces the settings. A new expiry interval also applies to the messages that are already retained.
    pub fn set_rules(&mut self, rules: Retainer) {
        let before = std::mem::replace(&mut self.rules, rules);
        if before.expiry_interval != self.rules.expiry_interval {
            let expiry = |entry: &RetainedEntry| {
                let message = entry.message.view();
                Some((self.expires_at(&message, entry.stamp)?, message.topic.into()))
            };
            self.expiries = self.entries.iter_skipping(0).filter_map(expiry).collect();
        }
    }

    /// Whether a message of a client of this node may be retained. Messages that other nodes have accepted, and those on disk,
    /// are not checked.
    pub fn check_limits(&self, message: &MessageRef<'_>) -> Result<(), RetainRefusal> {
        if self.rules.max_payload_size.is_some_and(|max| message.payload.len() > max) {
            return Err(RetainRefusal::TooLarge);
        }
        let full = self.rules.max_retained_messages.is_some_and(|max| self.entries.len() >= max);
        if full && !message.payload.is_empty() && self.find(message.topic).is_none() {
            return Err(RetainRefusal::Full);
        }
        Ok(())
    }

    /// Writes the message of a client of this node, if it is admitted. Returns its stamp: `now`, or a later one if the clock is
    /// behind the last write of the topic.
    pub fn write(&mut self, message: &Message, now: Stamp) -> Result<Stamp, RetainRefusal> {
        let view = message.view();
        self.check_limits(&view)?;
        let (position, known) = self.find_position_and_stamp(view.topic);
        let stamp = now.advanced_past(known.unwrap_or_default());
        self.replace(position, view.topic, stamp, Some((message, &view)));
        Ok(stamp)
    }

    /// Like `write`, for a will, which already has its timestamp. Returns false if a later write of the topic is known.
    pub fn write_at(&mut self, message: &Message, stamp: Stamp) -> Result<bool, RetainRefusal> {
        self.check_limits(&message.view())?;
        Ok(self.put(message, stamp))
    }

    /// Writes a message or, with an empty payload, the deletion of its topic. Returns false if a later write of the topic is
    /// known.
    pub fn put(&mut self, message: &Message, stamp: Stamp) -> bool {
        let view = message.view();
        let (position, known) = self.find_position_and_stamp(view.topic);
        if known >= Some(stamp) {
            return false;
        }
        self.replace(position, view.topic, stamp, Some((message, &view)));
        true
    }

    /// Deletes the message of a topic. Returns false if a later write of the topic is known.
    pub fn delete(&mut self, topic: &str, stamp: Stamp) -> bool {
        let (position, known) = self.find_position_and_stamp(topic);
        if known >= Some(stamp) {
            return false;
        }
        self.replace(position, topic, stamp, None);
        true
    }

    /// The message of a topic.
    pub fn find(&self, topic: &str) -> Option<&Message> {
        self.entries.get(topic.as_bytes()).map(|e| &e.message)
    }

    /// The message of a topic, and when it expires, in milliseconds since 1970.
    pub fn find_with_expiry(&self, topic: &str) -> Option<(&Message, Option<u64>)> {
        let entry = self.entries.get(topic.as_bytes())?;
        Some((&entry.message, self.expires_at(&entry.message.view(), entry.stamp)))
    }

    /// The stamp of the last write or deletion of a topic.
    pub fn stamp(&self, topic: &str) -> Option<Stamp> {
        self.find_position_and_stamp(topic).1
    }

    fn find_position_and_stamp(&self, topic: &str) -> (SearchResult, Option<Stamp>) {
        let position = self.entries.find(topic.as_bytes());
        (position, self.entries.at(position).map(|e| e.stamp).or_else(|| self.removed.get(topic)))
    }

    /// Continues a search: adds messages with matching topics in the order of topics, without those that have expired at
    /// `unix_ms`. Ranges of topics that cannot match are skipped. Returns true if there may be more.
    pub fn matches(&self, search: &mut RetainedSearch<'_>, unix_ms: u64, into: &mut Vec<Message>) -> bool {
        let mut from = match &search.after {
            Some(topic) => Bound::Excluded(Cow::Owned(topic.to_string())),
            None => Bound::Included(Cow::Borrowed(first_candidate(search.filter))),
        };
        // Count the look-up against the search budget even if it finds nothing, because it takes time too.
        search.looks_left = search.looks_left.saturating_sub(1);
        let mut last = None;
        'seek: loop {
            let low = from.as_ref().map(|topic| topic.as_bytes());
            for entry in self.entries.iter_from(low) {
                if let Some(last) = last
                    && (search.messages_left == 0 || search.looks_left == 0)
                {
                    search.after = Some(Box::from(last));
                    return true;
                }
                search.looks_left = search.looks_left.saturating_sub(1);
                let view = entry.message.view();
                last = Some(view.topic);
                match next_search_step(search.filter, view.topic) {
                    SearchStep::Matches => {
                        if self.expires_at(&view, entry.stamp).is_none_or(|at| at > unix_ms) {
                            into.push(entry.message.clone());
                            search.messages_left -= 1;
                        }
                    }
                    SearchStep::Next => {}
                    SearchStep::Seek(to) => {
                        from = Bound::Included(Cow::Owned(to));
                        continue 'seek;
                    }
                    SearchStep::End => return false,
                }
            }
            return false;
        }
    }

    /// All messages in the order of topics.
    pub fn iter(&self) -> impl Iterator<Item = (&Message, Stamp)> {
        self.iter_after(None)
    }

    /// Iterates over the messages whose topics sort after `topic`, in the order of topics.
    pub fn iter_after<'a>(&'a self, topic: Option<&str>) -> impl Iterator<Item = (&'a Message, Stamp)> + use<'a> {
        let low = topic.map_or(Bound::Unbounded, |topic| Bound::Excluded(topic.as_bytes()));
        self.entries.iter_from(low).map(|e| (&e.message, e.stamp))
    }

    /// The messages in the order of topics, without the first `skip`.
    pub fn iter_from(&self, skip: usize) -> impl Iterator<Item = &Message> {
        self.entries.iter_skipping(skip).map(|e| &e.message)
    }

    /// Returns at most `limit` topics whose message has expired at `unix_ms`. Searches no longer find them; the owner of the
    /// replicated map has to remove them.
    pub fn expired_topics(&self, unix_ms: u64, limit: usize) -> Vec<String> {
        let over = self.expiries.iter().take_while(|(at, _)| *at <= unix_ms).take(limit);
        over.map(|(_, topic)| topic.to_string()).collect()
    }

    /// Returns the oldest tombstone if tombstones take too much memory. The caller must remove it by [`Records::purge`]
    /// before the next deletion.
    pub fn excess_tombstone(&self) -> Option<Arc<str>> {
        self.removed.oldest_if_over_limit()
    }

    /// Removes everything, tombstones included: for a node that joins or leaves a cluster.
    pub fn wipe(&mut self) {
        *self = Retained::new(self.rules.clone());
    }

    /// The number of retained messages.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether nothing is retained.
    pub fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// The size of all messages in their encoding.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number and size of the messages of a tenant.
    pub fn total_of(&self, tenant: &str) -> RetainedTotal {
        self.tenants.of(tenant)
    }

    /// Replaces the message or tombstone of a topic. A message without a payload leaves a tombstone.
    fn replace(
        &mut self,
        position: SearchResult,
        topic: &str,
        stamp: Stamp,
        message: Option<(&Message, &MessageRef<'_>)>,
    ) {
        let message = message.filter(|(_, view)| !view.payload.is_empty());
        let goes_at = message.and_then(|(_, view)| self.expires_at(view, stamp));
        let old = match message {
            Some((message, _)) => {
                if position.is_err() {
                    self.removed.remove(topic);
                }
                self.bytes += message.as_bytes().len();
                self.buckets.add(topic.as_bytes(), stamp);
                self.entries.replace_at(
                    position,
                    RetainedEntry { message: message.clone(), stamp, code: OffsetValueCode::default() },
                )
            }
            None => {
                self.removed.insert(topic, stamp);
                self.entries.take(topic.as_bytes())
            }
        };
        if let Some(tenant) = mqtt::tenant::of(topic) {
            let old = old.as_ref().map(|old| old.message.view());
            self.tenants.replace(tenant, old.as_ref(), message.map(|(_, view)| view));
        }
        if let Some(old) = old {
            self.buckets.remove(topic.as_bytes(), old.stamp);
            self.bytes -= old.message.as_bytes().len();
            if !self.expiries.is_empty()
                && let Some(at) = self.expires_at(&old.message.view(), old.stamp)
            {
                self.expiries.remove(&(at, topic.into()));
            }
        }
        if let Some(at) = goes_at {
            self.expiries.insert((at, topic.into()));
        }
    }

    /// The time at which a message expires, in milliseconds since 1970.
    fn expires_at(&self, message: &MessageRef<'_>, stamp: Stamp) -> Option<u64> {
        let own = message.expiry.map(|secs| message.created.0.saturating_add(u64::from(secs) * 1000));
        // A will is published later than its timestamp says, so its creation time is used.
        let written = if crate::will_time::is_will_stamp(stamp) { message.created.0 } else { stamp.unix_millis() };
        let rule = self.rules.expiry_interval.map(|time| written + time.as_millis() as u64);
        own.or(rule)
    }
}

/// The keys are topics, and the values are messages in their canonical encoding.
impl Records for Retained {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.stamp(std::str::from_utf8(key).ok()?)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, _: Origin) {
        let Ok(topic) = std::str::from_utf8(key) else { return };
        // A malformed value counts as a deletion, as its stamp must not be lost.
        let message = value.and_then(|bytes| Message::from_bytes(bytes).ok());
        let message = message.filter(|m| m.topic_bytes() == key);
        let view = message.as_ref().map(Message::view);
        self.replace(self.entries.find(key), topic, stamp, message.as_ref().zip(view.as_ref()));
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        let Ok(topic) = std::str::from_utf8(key) else { return };
        if let Some(entry) = self.entries.get(key) {
            visit(entry.stamp, Some(entry.message.as_bytes()));
        } else if let Some(stamp) = self.removed.get(topic) {
            visit(stamp, None);
        }
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        let text = after.map(|key| String::from_utf8_lossy(key).into_owned());
        let low = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut live = self.entries.iter_from(low).peekable();
        let mut gone = self.removed.iter_after(text.as_deref()).peekable();
        loop {
            let go_on = match (live.peek(), gone.peek()) {
                (Some(entry), Some((topic, _))) if entry.key() > topic.as_bytes() => {
                    visit_next_tombstone(&mut gone, visit)
                }
                (Some(_), _) => live.next().is_some_and(|e| visit(e.key(), e.stamp, Some(e.message.as_bytes()))),
                (None, Some(_)) => visit_next_tombstone(&mut gone, visit),
                (None, None) => false,
            };
            if !go_on {
                return;
            }
        }
    }

    fn purge(&mut self, key: &[u8]) {
        if let Ok(topic) = std::str::from_utf8(key) {
            self.removed.remove(topic);
        }
    }

    fn buckets(&self) -> &BucketDigests {
        &self.buckets
    }
}

fn visit_next_tombstone<'a>(gone: &mut impl Iterator<Item = (&'a str, Stamp)>, visit: &mut VisitRecords<'_>) -> bool {
    gone.next().is_some_and(|(topic, stamp)| visit(topic.as_bytes(), stamp, None))
}

impl Keyed for RetainedEntry {
    fn key(&self) -> &[u8] {
        self.message.topic_bytes()
    }

    fn code(&self) -> Option<OffsetValueCode> {
        Some(self.code)
    }

    fn set_code(&mut self, code: OffsetValueCode) {
        self.code = code;
    }
}

/// The next step of a search after it has looked at a topic.
#[derive(Debug, PartialEq, Eq)]
enum SearchStep {
    Matches,
    /// Look at the next topic.
    Next,
    /// Continue with the first topic that sorts at or after this string.
    Seek(String),
    /// No other topic can match.
    End,
}

/// A lower bound for the topics that can match: the levels of the filter before its first wildcard.
fn first_candidate(filter: &str) -> &str {
    let wildcard = filter.bytes().position(|byte| matches!(byte, b'+' | b'#')).unwrap_or(filter.len());
    filter[..wildcard].trim_end_matches('/')
}

/// Decides how a search continues after a topic. Topics are sorted by bytes, so the topics below a level `a` lie between
/// `a/` and `a0`, as `0` follows `/`. `a` itself sorts earlier, and siblings like `a!` lie between `a` and `a/`.
fn next_search_step(filter: &str, topic: &str) -> SearchStep {
    // The end of the last level that a `+` has matched.
    let mut last_plus: Option<usize> = None;
    let mut at = 0;
    let mut levels = topic.split('/');
    for (depth, wanted) in filter.split('/').enumerate() {
        if depth == 0 && topic.starts_with('$') && matches!(wanted, "+" | "#") {
            return SearchStep::Seek("%".to_owned());
        }
        if wanted == "#" {
            return SearchStep::Matches;
        }
        // The topic has fewer levels than the filter. Longer topics follow it in the sort order.
        let Some(level) = levels.next() else { return SearchStep::Next };
        let end = at + level.len();
        if wanted == "+" {
            last_plus = Some(end);
        } else if level != wanted {
            let exact = format!("{}{wanted}", &topic[..at]);
            if topic < exact.as_str() {
                return SearchStep::Seek(exact);
            }
            let below = exact + "/";
            return if topic < below.as_str() { SearchStep::Seek(below) } else { skip_subtree(topic, last_plus) };
        }
        at = end + 1;
    }
    // The topic has more levels than the filter, so no other topic below the last matched level can match.
    if levels.next().is_none() { SearchStep::Matches } else { skip_subtree(topic, Some(at - 1)) }
}

/// Skips all topics below the level that ends at `end`.
fn skip_subtree(topic: &str, end: Option<usize>) -> SearchStep {
    end.map_or(SearchStep::End, |end| SearchStep::Seek(format!("{}0", &topic[..end])))
}

#[cfg(test)]
mod tests {
    use mqtt::{Epoch, Properties, QoS};

    use super::*;

    pub(super) fn message(topic: &str, payload: &str, expiry: Option<u32>) -> Message {
        let message = MessageRef {
            topic,
            payload: payload.as_bytes(),
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: true,
            created: Epoch(1000),
            expiry,
            publisher: b"p",
        };
        message.to_message()
    }

    pub(super) fn at(time: u64) -> Stamp {
        Stamp { time, node: 1 }
    }

    fn topics(store: &Retained, filter: &str, limit: usize) -> Vec<String> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let mut search = RetainedSearch { filter, after, messages_left: limit, looks_left: 3 };
            let more = store.matches(&mut search, 2000, &mut all);
            if !more {
                return all.iter().map(|m| m.view().topic.to_owned()).collect();
            }
            after = search.after;
        }
    }

    #[test]
    fn the_write_with_the_later_stamp_wins_in_any_order_of_arrival() {
        let mut store = Retained::default();
        assert!(store.put(&message("t", "new", None), at(5)));
        assert!(!store.put(&message("t", "old", None), at(4)));
        assert!(!store.delete("t", at(5)));
        assert_eq!(store.find("t").map(|m| m.payload().to_vec()), Some(b"new".to_vec()));
        assert!(store.put(&message("t", "", None), at(6)));
        assert!(!store.put(&message("t", "late", None), at(5)));
        assert_eq!((store.find("t"), store.stamp("t"), store.len()), (None, Some(at(6)), 0));
        assert!(store.put(&message("t", "again", None), at(7)));
        assert_eq!(store.len(), 1);
    }

    /// Nodes find out by it what they lack of one another.
    #[test]
    fn equal_contents_have_equal_digests_whatever_their_history() {
        let mut rng = 1u64;
        let mut random = |below: u64| {
            rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (rng >> 33) % below
        };
        let mut store = Retained::default();
        for _ in 0..2_000 {
            let topic = format!("t/{}", random(20));
            let stamp = at(1 + random(1_000));
            match random(40) {
                0 => store.wipe(),
                1..5 => Records::purge(&mut store, topic.as_bytes()),
                5..15 => drop(store.delete(&topic, stamp)),
                15..25 => store.apply(topic.as_bytes(), stamp, None, Origin::Peer),
                25..30 => drop(store.write(&message(&topic, "longer", None), stamp)),
                _ => drop(store.put(&message(&topic, "x", None), stamp)),
            }
            let mut held = BucketDigests::default();
            store.scan(None, &mut |key, stamp, value| {
                if value.is_some() {
                    held.add(key, stamp);
                }
                true
            });
            assert_eq!(store.buckets().digest(), held.digest());
            assert_eq!(store.bytes(), store.iter().map(|(message, _)| message.as_bytes().len()).sum::<usize>());
        }
    }

    #[test]
    fn a_search_finds_matching_topics_in_order_and_can_be_resumed() {
        let mut names: Vec<String> = Vec::new();
        let parts = ["a", "b", "a!", "a0", "", "$s", "zz"];
        for a in parts {
            names.push(a.to_owned());
            for b in parts {
                names.push(format!("{a}/{b}"));
                for c in parts {
                    names.push(format!("{a}/{b}/{c}"));
                }
            }
        }
        names.retain(|n| !n.is_empty());
        names.sort();
        let mut store = Retained::default();
        for name in names.iter().rev() {
            assert!(store.put(&message(name, "x", None), at(1)));
        }
        for filter in [
            "#",
            "+",
            "+/+",
            "a/#",
            "a/+",
            "+/a",
            "a/+/b",
            "+/+/b",
            "+/a/#",
            "a",
            "a/b/a!",
            "/+",
            "+/a0/+",
            "$s/#",
            "$s/+/a",
            "a!/#",
            "b/+/#",
            "nothing/#",
            "+/nothing",
            "a/nothing/+",
            "zz/zz/zz",
            "+//+",
        ] {
            let expected: Vec<_> = names.iter().filter(|n| mqtt::topic::matches(filter, n)).cloned().collect();
            assert_eq!(topics(&store, filter, 3), expected, "{filter}");
            assert_eq!(topics(&store, filter, 1000), expected, "{filter}");
        }
    }

    #[test]
    fn a_search_skips_topics_that_cannot_match() {
        assert_eq!(next_search_step("a/+/c", "a/b/d"), SearchStep::Seek("a/b0".into()));
        assert_eq!(next_search_step("a/+/c", "a/b/a/x"), SearchStep::Seek("a/b/c".into()));
        assert_eq!(next_search_step("a/b", "a/b/c"), SearchStep::Seek("a/b0".into()));
        assert_eq!(next_search_step("a/#", "a!"), SearchStep::Seek("a/".into()));
        assert_eq!(next_search_step("a/#", "b"), SearchStep::End);
        assert_eq!(next_search_step("+/x", "$SYS/x"), SearchStep::Seek("%".into()));
    }

    #[test]
    fn limits_apply_to_messages_of_this_nodes_clients() {
        let rules = Retainer { max_retained_messages: Some(1), max_payload_size: Some(3), ..Retainer::default() };
        let mut store = Retained::new(rules);
        assert_eq!(store.check_limits(&message("t", "four", None).view()), Err(RetainRefusal::TooLarge));
        assert_eq!(store.check_limits(&message("t", "x", None).view()), Ok(()));
        store.put(&message("t", "x", None), at(1));
        assert_eq!(store.check_limits(&message("u", "x", None).view()), Err(RetainRefusal::Full));
        assert_eq!(store.check_limits(&message("t", "y", None).view()), Ok(()));
        assert_eq!(store.check_limits(&message("u", "", None).view()), Ok(()));
    }

    #[test]
    fn expired_messages_are_not_found() {
        let mut store = Retained::default();
        store.put(&message("t", "x", Some(1)), at(1));
        store.put(&message("u", "x", Some(2)), at(1));
        store.put(&message("v", "x", None), at(1));
        assert_eq!(topics(&store, "#", 9), ["u", "v"]);
        assert_eq!(store.expired_topics(2000, 9), ["t"]);
        store.delete("t", at(2));
        store.put(&message("u", "x", None), at(2));
        assert!(store.expired_topics(u64::MAX, 9).is_empty());
        // The rule of the broker counts from the write.
        let mut store =
            Retained::new(Retainer { expiry_interval: Some(std::time::Duration::from_secs(1)), ..Retainer::default() });
        store.put(&message("t", "x", None), at(500 << 16));
        assert_eq!((store.expired_topics(1499, 9).len(), store.expired_topics(1500, 9).len()), (0, 1));
    }

    #[test]
    fn a_scan_visits_messages_and_deletions_once_in_order() {
        let mut store = Retained::default();
        for (n, topic) in ["d", "b", "a", "c"].iter().enumerate() {
            let message = message(topic, "x", None);
            store.apply(topic.as_bytes(), at(n as u64 + 1), Some(message.as_bytes()), Origin::Peer);
        }
        store.apply(b"b", at(9), None, Origin::Local);
        store.apply(b"x", at(9), Some(b"no message"), Origin::Peer);
        let mut seen = Vec::new();
        store.scan(Some(b"a"), &mut |key, stamp, value| {
            seen.push((String::from_utf8_lossy(key).into_owned(), stamp.time, value.is_some()));
            seen.len() < 3
        });
        assert_eq!(seen, [("b".into(), 9, false), ("c".into(), 4, true), ("d".into(), 1, true)]);
        assert_eq!(Records::stamp(&store, b"x"), Some(at(9)));
        store.purge(b"b");
        assert_eq!(Records::stamp(&store, b"b"), None);
    }
}
