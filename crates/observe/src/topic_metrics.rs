//! Message counters for individual topics (`emqx_mod_topic_metrics`).

use std::collections::{BTreeMap, BTreeSet};

use broker::{DropReason, Event, EventKind, Selector, SelectorScope};
use mqtt::Epoch;
use node::Observer;

/// The message counts of a topic: received with QoS 0 to 2, sent with QoS 0 to 2, and dropped.
pub type TopicCounts = [u64; 7];
const SENT: usize = 3;
const DROPPED: usize = 6;

/// The message counts of one shard, by topic.
#[derive(Clone, Default)]
pub struct TopicCounter(BTreeMap<String, TopicCounts>);

impl TopicCounter {
    /// Replaces the topics. Topics that were counted before keep their counts.
    pub fn set_topics(&mut self, topics: BTreeSet<String>) {
        self.0.retain(|topic, _| topics.contains(topic));
        topics.into_iter().for_each(|topic| _ = self.0.entry(topic).or_default());
    }

    pub fn counts(&self) -> BTreeMap<String, TopicCounts> {
        self.0.clone()
    }
}

impl Observer for TopicCounter {
    fn selector(&self) -> Selector {
        use EventKind::*;
        let kinds: &[_] = if self.0.is_empty() { &[] } else { &[Published, Delayed, Delivered, Dropped] };
        Selector::new(kinds, SelectorScope::Topics(self.0.keys().cloned().collect()))
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        let (_, Some(message)) = event.client_and_message() else { return };
        let Some(counts) = self.0.get_mut(message.topic) else { return };
        match *event {
            Event::Published { .. } | Event::Delayed { .. } => counts[message.qos as usize] += 1,
            Event::Delivered { sent, .. } if !sent.is_dup => counts[SENT + usize::from(sent.qos).min(2)] += 1,
            Event::Dropped { reason: DropReason::NoSubscribers, .. } => counts[DROPPED] += 1,
            Event::Dropped { reason: DropReason::MemoryShort | DropReason::Quota, .. } => {
                counts[message.qos as usize] += 1;
                counts[DROPPED] += 1;
            }
            // As in 4.4, a message that the client may not publish does not count.
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use mqtt::QoS;

    use super::*;
    use crate::tests::{delivered, message, profile, published, report, unwanted};

    #[test]
    fn only_measured_topics_count_and_they_keep_their_counts() {
        let mut counter = TopicCounter::default();
        counter.set_topics(["a".into(), "b".into()].into());
        assert!(!report(&mut counter, published(&message("c", QoS::AtMostOnce, 1_000))));
        let measured = &message("b", QoS::AtLeastOnce, 1_000);
        assert!(report(&mut counter, published(measured)));
        report(&mut counter, delivered(&profile("s"), measured));
        report(&mut counter, unwanted(&message("b", QoS::AtMostOnce, 1_000)));
        let expected = [0, 1, 0, 1, 0, 0, 1];
        assert_eq!(counter.counts(), [("a".to_owned(), [0; 7]), ("b".to_owned(), expected)].into());
        counter.set_topics(["b".into(), "c".into()].into());
        assert_eq!(counter.counts(), [("b".to_owned(), expected), ("c".to_owned(), [0; 7])].into());
    }
}
