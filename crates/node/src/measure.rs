//! Measurements that operators switch on, in one shard: the messages of single topics, and the subscriptions that get theirs late.
//! They see each message through the steps of ADR 0016, and cost nothing while nothing is measured.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;

use broker::Step;
use config::SlowSubscriptions;
use foldhash::fast::FixedState;
use mqtt::{Epoch, MessageRef};

/// Messages of a topic: received by QoS, sent by QoS, and dropped without a subscriber.
pub type TopicCounts = [u64; 7];

/// The choice of the operators, the same in all shards of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Measuring {
    pub topics: BTreeSet<String>,
    /// `None`: the module is off.
    pub slow: Option<SlowSubscriptions>,
}

impl Measuring {
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.slow.is_none()
    }
}

/// A subscription that gets its messages late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slow {
    pub client: Box<str>,
    pub topic: Box<str>,
    /// The longest time of a message, in milliseconds.
    pub timespan: u64,
    /// The time of the last late message, in milliseconds since 1970.
    pub at: u64,
    /// True for the one topic that stands for its client.
    is_first: bool,
}

impl Slow {
    /// A full list keeps the highest ranks. The first topic of each client outranks all further ones, so that one client with many
    /// topics does not hide the other clients.
    pub fn rank(&self) -> (bool, u64) {
        (self.is_first, self.timespan)
    }
}

/// The measurements of one shard.
pub struct Measures {
    measuring: Arc<Measuring>,
    counts: Vec<TopicCounts>,
    /// The place in `counts` of each measured topic.
    topics: HashMap<Box<str>, usize, FixedState>,
    /// By a hash of client id and topic. At most `top_k_num`.
    slow: HashMap<u64, Slow>,
    current: Current,
}

/// The message of the next steps.
#[derive(Default)]
struct Current {
    at: Option<usize>,
    /// Present while slow subscriptions are measured.
    topic: String,
    created: u64,
    qos: usize,
    is_retained: bool,
    is_counted: bool,
}

impl Measures {
    /// Begins to measure. Topics that were measured before keep their counts.
    pub fn new(measuring: Arc<Measuring>, before: Option<Measures>) -> Measures {
        let former = |topic: &str| {
            let before = before.as_ref()?;
            before.counts.get(*before.topics.get(topic)?).copied()
        };
        let counts = measuring.topics.iter().map(|topic| former(topic).unwrap_or_default()).collect();
        let topics = measuring.topics.iter().enumerate().map(|(at, topic)| (topic.as_str().into(), at));
        let topics = topics.collect();
        let slow = before.map(|before| before.slow).filter(|_| measuring.slow.is_some());
        Measures { measuring, counts, topics, slow: slow.unwrap_or_default(), current: Current::default() }
    }

    /// Names the message of the next steps. Returns whether its topic is measured.
    pub fn follow(&mut self, message: &MessageRef<'_>) -> bool {
        let at = if self.topics.is_empty() { None } else { self.topics.get(message.topic).copied() };
        let current = &mut self.current;
        (current.at, current.qos, current.is_counted) = (at, message.qos as usize, false);
        if self.measuring.slow.is_some() {
            (current.created, current.is_retained) = (message.created.0, message.retain);
            current.topic.clear();
            current.topic.push_str(message.topic);
        }
        at.is_some()
    }

    /// Takes a step of the message that was named last.
    pub fn step(&mut self, step: &Step<'_>, now: Epoch) {
        if let Step::Delivered { client, qos } = step {
            let is_complete =
                *qos == 0 || self.measuring.slow.as_ref().is_some_and(|rules| !rules.until_acknowledged);
            if is_complete {
                self.completed(client, now);
            }
        }
        let Some(counts) = self.current.at.and_then(|at| self.counts.get_mut(at)) else { return };
        match step {
            Step::Published => {
                counts[self.current.qos] += 1;
                self.current.is_counted = true;
            }
            // As in 4.4, a message that the client may not publish does not count.
            Step::Denied(_) if self.current.is_counted => counts[self.current.qos] -= 1,
            Step::Delivered { qos, .. } => counts[3 + usize::from(*qos).min(2)] += 1,
            Step::Unwanted | Step::Dropped { client: None, .. } => counts[6] += 1,
            _ => {}
        }
    }

    /// Whether acknowledgements of clients are measured.
    pub fn awaits_acknowledgements(&self) -> bool {
        self.measuring.slow.as_ref().is_some_and(|rules| rules.until_acknowledged)
    }

    /// A client has acknowledged a message.
    pub fn acknowledged(&mut self, client: &str, message: &MessageRef<'_>, now: Epoch) {
        self.follow(message);
        self.completed(client, now);
    }

    /// Notes the time of the current message if it was long. Retained messages may be old, so they do not count.
    fn completed(&mut self, client: &str, now: Epoch) {
        let Some(rules) = &self.measuring.slow else { return };
        let timespan = now.0.saturating_sub(self.current.created);
        if timespan < rules.threshold.as_millis() as u64 || self.current.is_retained {
            return;
        }
        let key = FixedState::with_seed(0).hash_one((client, &*self.current.topic));
        if let Some(known) = self.slow.get_mut(&key) {
            (known.timespan, known.at) = (known.timespan.max(timespan), now.0);
            return;
        }
        if self.slow.len() >= rules.top_k_num {
            let oldest = now.0.saturating_sub(rules.expire_interval.as_millis() as u64);
            self.slow.retain(|_, slow| slow.at >= oldest);
        }
        let is_first = match self.slow.values_mut().find(|slow| slow.is_first && *slow.client == *client) {
            // The slower topic stands for the client.
            Some(first) if first.timespan < timespan => std::mem::take(&mut first.is_first),
            first => first.is_none(),
        };
        if self.slow.len() >= rules.top_k_num {
            let lowest = self.slow.iter().min_by_key(|(_, slow)| slow.rank());
            let Some((key, _)) = lowest.filter(|(_, slow)| slow.rank() < (is_first, timespan)) else {
                return;
            };
            let key = *key;
            self.slow.remove(&key);
        }
        let (client, topic) = (client.into(), self.current.topic.as_str().into());
        self.slow.insert(key, Slow { client, topic, timespan, at: now.0, is_first });
    }

    /// Returns the counts of all measured topics.
    pub fn topics(&self) -> Vec<(String, TopicCounts)> {
        self.measuring.topics.iter().cloned().zip(self.counts.iter().copied()).collect()
    }

    /// Returns the slow subscriptions that have not expired.
    pub fn slow(&self, now: Epoch) -> Vec<Slow> {
        let Some(rules) = &self.measuring.slow else { return Vec::new() };
        let oldest = now.0.saturating_sub(rules.expire_interval.as_millis() as u64);
        self.slow.values().filter(|slow| slow.at >= oldest).cloned().collect()
    }

    pub fn forget_slow(&mut self) {
        self.slow.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mqtt::{Properties, QoS};

    use super::*;

    fn message(topic: &'static str, qos: QoS, created: u64) -> MessageRef<'static> {
        MessageRef {
            topic,
            payload: b"x",
            properties: Properties::default(),
            qos,
            retain: false,
            created: Epoch(created),
            expiry: None,
            publisher: b"p",
        }
    }

    fn measuring(topics: &[&str], until_acknowledged: bool) -> Arc<Measuring> {
        let slow = SlowSubscriptions {
            threshold: Duration::from_millis(500),
            expire_interval: Duration::from_secs(300),
            top_k_num: 2,
            until_acknowledged,
        };
        Arc::new(Measuring { topics: topics.iter().map(|t| (*t).to_owned()).collect(), slow: Some(slow) })
    }

    #[test]
    fn only_measured_topics_count_and_they_keep_their_counts() {
        let mut measures = Measures::new(measuring(&["a", "b"], true), None);
        let now = Epoch(1_000);
        assert!(!measures.follow(&message("c", QoS::AtMostOnce, 1_000)));
        measures.step(&Step::Published, now);
        assert!(measures.follow(&message("b", QoS::AtLeastOnce, 1_000)));
        measures.step(&Step::Published, now);
        measures.step(&Step::Delivered { client: "s", qos: 0 }, now);
        measures.follow(&message("b", QoS::AtMostOnce, 1_000));
        measures.step(&Step::Unwanted, now);
        let expected = [0, 1, 0, 1, 0, 0, 1];
        assert_eq!(measures.topics(), [("a".to_owned(), [0; 7]), ("b".to_owned(), expected)]);
        let measures = Measures::new(measuring(&["b", "c"], true), Some(measures));
        assert_eq!(measures.topics(), [("b".to_owned(), expected), ("c".to_owned(), [0; 7])]);
    }

    #[test]
    fn the_slowest_subscriptions_are_kept_until_they_expire() {
        let mut measures = Measures::new(measuring(&[], false), None);
        let mut deliver = |client, now| {
            measures.follow(&message("t", QoS::AtLeastOnce, 0));
            measures.step(&Step::Delivered { client, qos: 1 }, Epoch(now));
            let mut slow: Vec<_> =
                measures.slow(Epoch(now)).into_iter().map(|slow| (slow.timespan, slow.client)).collect();
            slow.sort();
            slow.iter()
                .map(|(timespan, client)| format!("{client} {timespan}"))
                .collect::<Vec<_>>()
                .join(", ")
        };
        assert_eq!(deliver("fast", 499), "");
        assert_eq!(deliver("a", 500), "a 500");
        assert_eq!(deliver("b", 700), "a 500, b 700");
        assert_eq!(deliver("a", 900), "b 700, a 900");
        assert_eq!(deliver("c", 800), "c 800, a 900");
        assert_eq!(deliver("d", 400_000), "d 400000");
    }

    #[test]
    fn one_client_with_many_topics_does_not_hide_another() {
        let mut measures = Measures::new(measuring(&[], true), None);
        for (client, topic, now) in
            [("a", "1", 900), ("a", "2", 910), ("b", "1", 600), ("a", "3", 930), ("a", "4", 920)]
        {
            measures.acknowledged(client, &message(topic, QoS::AtLeastOnce, 0), Epoch(now));
        }
        let mut slow: Vec<_> =
            measures.slow(Epoch(930)).into_iter().map(|slow| (slow.client, slow.timespan)).collect();
        slow.sort();
        assert_eq!(slow, [("a".into(), 930), ("b".into(), 600)]);
    }

    #[test]
    fn acknowledged_messages_count_until_the_acknowledgement() {
        let mut measures = Measures::new(measuring(&[], true), None);
        let late = message("t", QoS::AtLeastOnce, 0);
        measures.follow(&late);
        measures.step(&Step::Delivered { client: "a", qos: 1 }, Epoch(600));
        assert_eq!(measures.slow(Epoch(600)), []);
        measures.acknowledged("a", &late, Epoch(700));
        measures.acknowledged("b", &MessageRef { retain: true, ..late }, Epoch(700));
        let slow = measures.slow(Epoch(700));
        assert_eq!((slow.len(), slow[0].timespan), (1, 700));
        measures.forget_slow();
        assert_eq!(measures.slow(Epoch(700)), []);
    }
}
