//! The ACL cache of a client, as in EMQ X 4.4: the answers of the rules for its last topics, each for a limited time. It is
//! emptied when the rules change.

use std::collections::VecDeque;
use std::time::Duration;

use config::AclCacheRules;
use mqtt::Now;

use super::{Operation, Verdict};

/// So many answers about filters stay after the last UNSUBSCRIBE, as a client may subscribe for each of its requests.
const FILTERS_KEPT: usize = 8;

/// Answers for one client, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct AclCache {
    entries: VecDeque<Entry>,
    /// Answers of back ends for the current packet. They count even if the cache is off or full.
    awaited: Vec<Answer>,
    packet: Stage,
}

/// The state of the current packet of a client that back ends authorize.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Waiting,
    /// The verdict for its only topic is known.
    OneKnown,
    /// The verdicts for its topics are known. No entry may be evicted meanwhile: its topic would be checked without the back ends.
    SeveralKnown,
}

/// An answer about a topic or filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub operation: Operation,
    pub topic: String,
    pub verdict: Verdict,
    /// False: it counts only once, as a back end has failed.
    pub may_be_cached: bool,
}

#[derive(Debug)]
struct Entry {
    topic: Box<str>,
    operation: Operation,
    verdict: Verdict,
    until: Now,
}

/// An answer in the cache, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedAnswer {
    pub topic: String,
    pub operation: Operation,
    pub verdict: Verdict,
    /// Milliseconds since the rules gave it.
    pub age_ms: u64,
}

impl AclCache {
    /// Answers that still count. `ttl` is the time for which each answer counts.
    pub(crate) fn answers(&self, ttl: Duration, now: Now) -> Vec<CachedAnswer> {
        let answer = |e: &Entry| CachedAnswer {
            topic: e.topic.to_string(),
            operation: e.operation,
            verdict: e.verdict,
            age_ms: (ttl.as_millis() as u64).saturating_sub(e.until.since(now)),
        };
        self.entries.iter().filter(|e| e.until > now).map(answer).collect()
    }

    /// Forgets the answers for a packet that has been handled.
    pub(crate) fn begin_packet(&mut self) {
        if std::mem::take(&mut self.packet) != Stage::Waiting {
            self.awaited = Vec::new();
        }
    }

    /// The client has ended its last subscription. Many answers about its filters would keep the pages of the allocator in which the
    /// filters themselves were.
    pub(crate) fn forget_many_filters(&mut self) {
        let is_filter = |entry: &Entry| matches!(entry.operation, Operation::Subscribe { .. });
        if self.entries.iter().filter(|entry| is_filter(entry)).count() > FILTERS_KEPT {
            self.entries.retain(|entry| !is_filter(entry));
            self.entries.shrink_to_fit();
        }
    }

    pub(crate) fn serves_packet(&self) -> bool {
        self.packet != Stage::Waiting
    }

    pub(crate) fn set_stage(&mut self, stage: Stage) {
        self.packet = stage;
    }

    /// Adds answers for the packet that waits. It asks again if an entry has expired meanwhile.
    pub(crate) fn add_awaited(&mut self, mut answers: Vec<Answer>) {
        self.awaited.append(&mut answers);
    }

    pub(crate) fn awaited(&self, operation: Operation, topic: &str) -> Option<&Answer> {
        self.awaited.iter().find(|answer| answer.operation == operation && answer.topic == topic)
    }

    pub(crate) fn find(&self, operation: Operation, topic: &str, now: Now) -> Option<Verdict> {
        let fits = |e: &&Entry| e.operation == operation && e.until > now && *e.topic == *topic;
        self.entries.iter().rev().find(fits).map(|e| e.verdict)
    }

    pub(crate) fn insert(
        &mut self,
        operation: Operation,
        topic: &str,
        verdict: Verdict,
        rules: AclCacheRules,
        now: Now,
    ) {
        if self.packet == Stage::SeveralKnown {
            self.entries.retain(|entry| entry.until > now);
        }
        let is_full = self.entries.len() >= rules.entries_max;
        if rules.entries_max == 0 || (is_full && self.packet == Stage::SeveralKnown) {
            return;
        }
        while self.entries.len() >= rules.entries_max {
            self.entries.pop_front();
        }
        let until = now.plus(rules.ttl.as_millis() as u64);
        self.entries.push_back(Entry { topic: topic.into(), operation, verdict, until });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_for_the_last_topics_are_cached_until_they_expire() {
        let rules = AclCacheRules { entries_max: 2, ttl: Duration::from_secs(1) };
        let mut cache = AclCache::default();
        for topic in ["a", "b", "c"] {
            cache.insert(Operation::SUBSCRIBE, topic, Verdict::Deny, rules, Now(1));
        }
        assert_eq!(cache.find(Operation::SUBSCRIBE, "a", Now(1)), None);
        assert_eq!(cache.find(Operation::SUBSCRIBE, "c", Now(1_000)), Some(Verdict::Deny));
        assert_eq!(cache.find(Operation::PUBLISH, "c", Now(1)), None);
        assert_eq!(cache.find(Operation::SUBSCRIBE, "c", Now(1_001)), None);
        let listed = cache.answers(rules.ttl, Now(301));
        assert_eq!(
            listed.iter().map(|a| (&*a.topic, a.age_ms)).collect::<Vec<_>>(),
            [("b", 300), ("c", 300)]
        );
        assert_eq!(cache.answers(rules.ttl, Now(1_001)), []);
        let mut nothing = AclCache::default();
        nothing.insert(
            Operation::PUBLISH,
            "a",
            Verdict::Deny,
            AclCacheRules { entries_max: 0, ..rules },
            Now(1),
        );
        assert_eq!(nothing.find(Operation::PUBLISH, "a", Now(1)), None);
    }

    #[test]
    fn only_many_answers_about_filters_are_forgotten() {
        let (rules, qos) =
            (AclCacheRules { entries_max: 32, ttl: Duration::from_secs(60) }, mqtt::QoS::AtMostOnce);
        for (filters, left) in [(FILTERS_KEPT, FILTERS_KEPT + 1), (FILTERS_KEPT + 1, 1)] {
            let mut cache = AclCache::default();
            cache.insert(Operation::Publish { qos, retain: false }, "t", Verdict::Allow, rules, Now(0));
            for n in 0..filters {
                cache.insert(Operation::Subscribe { qos }, &n.to_string(), Verdict::Allow, rules, Now(0));
            }
            cache.forget_many_filters();
            assert_eq!(cache.entries.len(), left);
        }
    }
}
