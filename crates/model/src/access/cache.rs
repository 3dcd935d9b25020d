//! The ACL cache of a client, as in EMQ X 4.4: the answers of the rules for its last topics, each for a limited time. It is
//! emptied when the rules change.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use config::AclCacheRules;
use mqtt::{Epoch, Now};

use super::{Operation, QoS, ReadRules, Verdict};

/// Number of cached subscribe verdicts that a client keeps after its last UNSUBSCRIBE, as it may soon subscribe again.
const FILTERS_KEPT: usize = 8;

/// The cached ACL verdicts of one client, the oldest first.
#[derive(Debug, Default)]
pub struct AclCache {
    entries: VecDeque<AclCacheEntry>,
    /// ACL answers of back ends for the current packet. They are used even if the cache is disabled or full.
    awaited: Box<[AclAnswer]>,
    pub local: Box<[LocalAnswer]>,
    packet: AuthorizationStage,
    /// Set from the first delivery on, in zones that check deliveries.
    pub reading: Option<Box<ReadCache>>,
}

/// The permissions of a client to receive messages, for one version of the rules.
#[derive(Debug)]
pub struct ReadCache {
    pub version: u32,
    /// The time from which the client's token allows nothing.
    pub expires_at: Epoch,
    pub known: KnownReads,
}

#[derive(Debug)]
pub enum KnownReads {
    Rules(ReadRules),
    /// The client has too many rules for a copy, so only its last verdict is kept.
    Last {
        topic: String,
        qos: QoS,
        verdict: Verdict,
    },
}

impl ReadCache {
    #[inline]
    pub fn find(&self, topic: &str, qos: QoS, epoch: Epoch) -> Option<Verdict> {
        match &self.known {
            _ if epoch.0 >= self.expires_at.0 => Some(Verdict::Deny),
            KnownReads::Rules(rules) => Some(rules.verdict(topic, qos)),
            KnownReads::Last { topic: last, qos: last_qos, verdict } => {
                (*last_qos == qos && last == topic).then_some(*verdict)
            }
        }
    }
}

/// Progress of the authorization of a client's current packet by ACL back ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthorizationStage {
    #[default]
    Waiting,
    /// The packet has one topic, and its verdict is known.
    OneKnown,
    /// The verdicts for all topics of the packet are known. No cache entry may be evicted until the packet is handled, or
    /// the topic of that entry would be checked without the ACL back ends.
    SeveralKnown,
}

/// The ACL verdict of a back end for an operation on a topic or filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclAnswer {
    pub operation: Operation,
    pub topic: String,
    pub verdict: Verdict,
    /// Set if a back end has failed: the verdict is then used only for the current packet.
    pub failure: Option<AclFailure>,
    /// The name of the source that has decided; `None` if no rule matches.
    pub source: Option<Arc<str>>,
    /// The position of that source among all, if it is a back end or the hook.
    pub back_end: Option<u8>,
}

/// The effect of a back end's failure on an [`AclAnswer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclFailure {
    /// The later sources have decided.
    Skipped,
    /// The failure itself denies the operation.
    Final,
}

/// The result of the sources that come before a back end. It holds for one packet, even if its rule is deleted meanwhile.
#[derive(Debug)]
pub struct LocalAnswer {
    pub operation: Operation,
    pub topic: String,
    pub matched: Option<Verdict>,
}

#[derive(Debug)]
struct AclCacheEntry {
    topic: Box<str>,
    operation: Operation,
    verdict: Verdict,
    back_end: Option<u8>,
    until: Now,
}

/// An entry of the ACL cache, as it is shown to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedAnswer {
    pub topic: String,
    pub operation: Operation,
    pub verdict: Verdict,
    /// Milliseconds since the verdict was cached.
    pub age_ms: u64,
}

impl AclCache {
    /// Returns the cached answers that have not expired. `ttl` is the lifetime of each answer.
    pub fn answers(&self, ttl: Duration, now: Now) -> Vec<CachedAnswer> {
        let answer = |e: &AclCacheEntry| CachedAnswer {
            topic: e.topic.to_string(),
            operation: e.operation,
            verdict: e.verdict,
            age_ms: (ttl.as_millis() as u64).saturating_sub(e.until.since(now)),
        };
        self.entries.iter().filter(|e| e.until > now).map(answer).collect()
    }

    /// Discards the back-end answers for the previous packet, if that packet has been handled.
    pub fn begin_packet(&mut self) {
        self.local = Box::default();
        if std::mem::take(&mut self.packet) != AuthorizationStage::Waiting {
            self.awaited = Box::default();
        }
    }

    /// Drops the cached subscribe verdicts if there are many. Called when the client has ended its last subscription: the
    /// entries would otherwise pin the allocator pages that held the filters.
    pub fn drop_excess_filter_entries(&mut self) {
        let is_filter = |entry: &AclCacheEntry| matches!(entry.operation, Operation::Subscribe { .. });
        if self.entries.iter().filter(|entry| is_filter(entry)).count() > FILTERS_KEPT {
            self.entries.retain(|entry| !is_filter(entry));
            self.entries.shrink_to_fit();
        }
    }

    /// True if a back end has failed for the current packet.
    pub fn has_failure(&self) -> bool {
        self.awaited.iter().any(|answer| answer.failure.is_some())
    }

    pub fn has_verdicts_for_packet(&self) -> bool {
        self.packet != AuthorizationStage::Waiting
    }

    pub fn set_stage(&mut self, stage: AuthorizationStage) {
        self.packet = stage;
    }

    /// Adds back-end answers for the waiting packet. The back ends are asked again if a cache entry has expired meanwhile.
    pub fn add_back_end_answers(&mut self, answers: Vec<AclAnswer>) {
        self.awaited = std::mem::take(&mut self.awaited).into_vec().into_iter().chain(answers).collect();
    }

    pub fn back_end_answer(&self, operation: Operation, topic: &str) -> Option<&AclAnswer> {
        self.awaited.iter().find(|answer| answer.operation == operation && answer.topic == topic)
    }

    pub fn local_answer(&self, operation: Operation, topic: &str) -> Option<&LocalAnswer> {
        self.local.iter().find(|answer| answer.operation == operation && answer.topic == topic)
    }

    #[inline]
    pub fn find(&self, operation: Operation, topic: &str, now: Now) -> Option<Verdict> {
        let fits = |e: &&AclCacheEntry| e.operation == operation && e.until > now && *e.topic == *topic;
        self.entries.iter().rev().find(fits).map(|e| e.verdict)
    }

    /// The back end whose verdict was cached last for a topic, see [`AclAnswer::back_end`].
    pub fn cached_back_end(&self, operation: Operation, topic: &str) -> Option<(u8, Verdict)> {
        let entry = self.entries.iter().rfind(|e| e.operation == operation && *e.topic == *topic)?;
        Some((entry.back_end?, entry.verdict))
    }

    pub fn insert(&mut self, operation: Operation, topic: &str, verdict: Verdict, rules: AclCacheRules, now: Now) {
        if self.packet == AuthorizationStage::SeveralKnown {
            self.entries.retain(|entry| entry.until > now);
        }
        let is_full = self.entries.len() >= rules.entries_max;
        if rules.entries_max == 0 || (is_full && self.packet == AuthorizationStage::SeveralKnown) {
            return;
        }
        while self.entries.len() >= rules.entries_max {
            self.entries.pop_front();
        }
        let until = now.plus(rules.ttl.as_millis() as u64);
        let back_end = self.back_end_answer(operation, topic).and_then(|answer| answer.back_end);
        self.entries.push_back(AclCacheEntry { topic: topic.into(), operation, verdict, back_end, until });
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
        assert_eq!(listed.iter().map(|a| (&*a.topic, a.age_ms)).collect::<Vec<_>>(), [("b", 300), ("c", 300)]);
        assert_eq!(cache.answers(rules.ttl, Now(1_001)), []);
        let mut nothing = AclCache::default();
        nothing.insert(Operation::PUBLISH, "a", Verdict::Deny, AclCacheRules { entries_max: 0, ..rules }, Now(1));
        assert_eq!(nothing.find(Operation::PUBLISH, "a", Now(1)), None);
    }

    #[test]
    fn only_many_answers_about_filters_are_forgotten() {
        let (rules, qos) = (AclCacheRules { entries_max: 32, ttl: Duration::from_secs(60) }, mqtt::QoS::AtMostOnce);
        for (filters, left) in [(FILTERS_KEPT, FILTERS_KEPT + 1), (FILTERS_KEPT + 1, 1)] {
            let mut cache = AclCache::default();
            cache.insert(Operation::Publish { qos, retain: false }, "t", Verdict::Allow, rules, Now(0));
            for n in 0..filters {
                cache.insert(Operation::Subscribe { qos }, &n.to_string(), Verdict::Allow, rules, Now(0));
            }
            cache.drop_excess_filter_entries();
            assert_eq!(cache.entries.len(), left);
        }
    }
}
