//! Subscriptions that get their messages late (`emqx_mod_slow_subs`).

use std::collections::HashMap;
use std::hash::BuildHasher;

use broker::{Event, EventKind, Selector, SelectorScope};
use config::SlowSubscriptions;
use mqtt::{Epoch, MessageRef};
use node::Observer;

/// A subscription that gets its messages late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowSubscriber {
    pub client: Box<str>,
    pub topic: Box<str>,
    /// The highest latency of a message, in milliseconds.
    pub timespan: u64,
    /// The time of the last late message, in milliseconds since 1970.
    pub at: u64,
    /// True for each client's slowest topic, which ranks above all further topics of any client.
    is_first: bool,
}

impl SlowSubscriber {
    /// The sort key: a full list keeps the highest ranks. One topic of each client outranks all further topics, so that a
    /// client with many topics does not hide the other clients.
    pub fn rank(&self) -> (bool, u64) {
        (self.is_first, self.timespan)
    }
}

/// The slowest subscriptions of one shard.
#[derive(Clone, Default)]
pub struct SlowRanking {
    /// The settings of the module; `None` if the module is off.
    rules: Option<SlowSubscriptions>,
    /// The slow subscriptions, by a hash of client id and topic. There are at most `top_k_num`.
    slow: HashMap<u64, SlowSubscriber>,
}

impl Observer for SlowRanking {
    fn selector(&self) -> Selector {
        let kinds: &[_] = match &self.rules {
            Some(rules) if rules.until_acknowledged => &[EventKind::Delivered, EventKind::Acknowledged],
            Some(_) => &[EventKind::Delivered],
            None => &[],
        };
        Selector::new(kinds, SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        match *event {
            Event::Delivered { client, message, sent } if !sent.is_dup => {
                self.handle_delivery(client.id(), message, sent.qos, now)
            }
            Event::Acknowledged { client, message, .. } => self.record_latency(client.id(), message, now),
            _ => {}
        }
    }
}

impl SlowRanking {
    /// Changes the rules. `None` switches the module off and clears the list.
    pub fn set_rules(&mut self, rules: Option<SlowSubscriptions>) {
        self.slow.retain(|_, _| rules.is_some());
        self.rules = rules;
    }

    fn handle_delivery(&mut self, client: &str, message: &MessageRef<'_>, qos: u8, now: Epoch) {
        if qos == 0 || self.rules.as_ref().is_some_and(|rules| !rules.until_acknowledged) {
            self.record_latency(client, message, now);
        }
    }

    /// Records the latency of a message if it reaches the threshold. Retained messages may be old, so they do not count.
    fn record_latency(&mut self, client: &str, message: &MessageRef<'_>, now: Epoch) {
        let Some(rules) = &self.rules else { return };
        let timespan = now.0.saturating_sub(message.created.0);
        if timespan < rules.threshold.as_millis() as u64 || message.retain {
            return;
        }
        let key = self.slow.hasher().hash_one((client, message.topic));
        if let Some(known) = self.slow.get_mut(&key) {
            (known.timespan, known.at) = (known.timespan.max(timespan), now.0);
            return;
        }
        if self.slow.len() >= rules.top_k_num {
            let oldest = now.0.saturating_sub(rules.expire_interval.as_millis() as u64);
            self.slow.retain(|_, slow| slow.at >= oldest);
        }
        let is_first = match self.slow.values_mut().find(|slow| slow.is_first && *slow.client == *client) {
            // If the new topic is slower, it becomes the client's top-ranked topic.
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
        let (client, topic) = (client.into(), message.topic.into());
        self.slow.insert(key, SlowSubscriber { client, topic, timespan, at: now.0, is_first });
    }

    /// Returns the slow subscriptions that have not expired.
    pub fn slow_subscriptions(&self, now: Epoch) -> Vec<SlowSubscriber> {
        let Some(rules) = &self.rules else { return Vec::new() };
        let oldest = now.0.saturating_sub(rules.expire_interval.as_millis() as u64);
        self.slow.values().filter(|slow| slow.at >= oldest).cloned().collect()
    }

    pub fn clear(&mut self) {
        self.slow.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mqtt::QoS;

    use super::*;
    use crate::tests::message;

    fn ranking(until_acknowledged: bool) -> SlowRanking {
        let slow = SlowSubscriptions {
            threshold: Duration::from_millis(500),
            expire_interval: Duration::from_secs(300),
            top_k_num: 2,
            until_acknowledged,
        };
        SlowRanking { rules: Some(slow), ..SlowRanking::default() }
    }

    #[test]
    fn the_slowest_subscriptions_are_kept_until_they_expire() {
        let mut ranking = ranking(false);
        let mut deliver = |client, now| {
            ranking.handle_delivery(client, &message("t", QoS::AtLeastOnce, 0), 1, Epoch(now));
            let mut slow: Vec<_> =
                ranking.slow_subscriptions(Epoch(now)).into_iter().map(|slow| (slow.timespan, slow.client)).collect();
            slow.sort();
            slow.iter().map(|(timespan, client)| format!("{client} {timespan}")).collect::<Vec<_>>().join(", ")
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
        let mut ranking = ranking(true);
        for (client, topic, now) in
            [("a", "1", 900), ("a", "2", 910), ("b", "1", 600), ("a", "3", 930), ("a", "4", 920)]
        {
            ranking.record_latency(client, &message(topic, QoS::AtLeastOnce, 0), Epoch(now));
        }
        let mut slow: Vec<_> =
            ranking.slow_subscriptions(Epoch(930)).into_iter().map(|slow| (slow.client, slow.timespan)).collect();
        slow.sort();
        assert_eq!(slow, [("a".into(), 930), ("b".into(), 600)]);
    }

    #[test]
    fn acknowledged_messages_count_until_the_acknowledgement() {
        let mut ranking = ranking(true);
        let late = message("t", QoS::AtLeastOnce, 0);
        ranking.handle_delivery("a", &late, 1, Epoch(600));
        assert_eq!(ranking.slow_subscriptions(Epoch(600)), []);
        ranking.record_latency("a", &late, Epoch(700));
        ranking.record_latency("b", &MessageRef { retain: true, ..late }, Epoch(700));
        let slow = ranking.slow_subscriptions(Epoch(700));
        assert_eq!((slow.len(), slow[0].timespan), (1, 700));
        ranking.clear();
        assert_eq!(ranking.slow_subscriptions(Epoch(700)), []);
    }
}
