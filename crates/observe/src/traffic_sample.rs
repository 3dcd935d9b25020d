//! Counts the messages below a topic filter on one shard, and keeps the latest ones until they are read (decisions/management.md#the-topic-tree).

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use broker::{Event, EventKind, Selector, SelectorScope};
use mqtt::{Epoch, MessageRef};
use node::Observer;
use tokio::sync::Notify;

/// Memory limit of one [`Tally`].
const BYTES_MAX: usize = 128 << 10;
/// Estimated memory of a topic or a sample, without its texts.
const ENTRY_BYTES: usize = 96;
/// Topics and client ids that are longer together get only half of the memory, so that a few cannot displace all others.
const USUAL_NAMES_BYTES: usize = 1 << 10;
/// After this number of messages a tally pauses until it is read, so that they return to the shard's fast paths.
const MESSAGES_MAX: u64 = 5_000;
/// Minimum time before a pause, in milliseconds. A shorter one would tell little about the rate.
const COUNTING_MS_MIN: u64 = 100;

/// The limits for the samples of one topic.
struct Detail {
    samples_max: usize,
    payload_bytes_max: usize,
    bytes_max_with_long_names: usize,
}

const OVERVIEW: Detail =
    Detail { samples_max: 10, payload_bytes_max: 1 << 10, bytes_max_with_long_names: BYTES_MAX / 2 };
const FOCUS: Detail = Detail { samples_max: 100, payload_bytes_max: 64 << 10, bytes_max_with_long_names: BYTES_MAX };

/// The observer of a watch.
#[derive(Clone)]
pub struct TrafficSampler {
    filter: String,
    /// A topic with limits of its own, so that the other topics cannot displace it.
    focus: Option<String>,
    /// The tallies of the filter and of the focus. A read changes them, but must not rebuild the shard's selection.
    tallies: RefCell<[Tally; 2]>,
    /// For each tally, whether the shard reports its messages.
    is_selected: [bool; 2],
    /// Asks the owner to call [`TrafficSampler::apply_pauses`].
    pauses_changed: Arc<Notify>,
}

impl TrafficSampler {
    pub fn new(filter: String, pauses_changed: Arc<Notify>, now: Epoch) -> TrafficSampler {
        let tallies = RefCell::new([now; 2].map(Tally::new));
        TrafficSampler { filter, focus: None, tallies, is_selected: [true; 2], pauses_changed }
    }

    /// Chooses the focus, which must match the filter.
    pub fn set_focus(&mut self, topic: Option<String>) {
        self.focus = topic;
    }

    /// Removes paused tallies from the selector, and adds those that were read since.
    pub fn apply_pauses(&mut self, now: Epoch) {
        for (tally, is_selected) in self.tallies.get_mut().iter_mut().zip(&mut self.is_selected) {
            if !*is_selected && tally.count == 0 {
                tally.began = now.0;
            }
            *is_selected = !tally.is_paused;
        }
    }

    /// Returns the tallies of the filter and of the focus, and begins new ones. The totals of the first include the focus.
    pub fn take(&self, now: Epoch) -> [Tally; 2] {
        let mut taken = self.tallies.replace([now; 2].map(Tally::new));
        for tally in &mut taken {
            if tally.is_paused {
                self.pauses_changed.notify_one();
            } else {
                tally.counted_ms = now.0.saturating_sub(tally.began);
            }
        }
        taken
    }
}

impl Observer for TrafficSampler {
    fn selector(&self) -> Selector {
        let filter = match self.is_selected {
            [true, _] => Some(self.filter.clone()),
            [false, true] => self.focus.clone(),
            [false, false] => None,
        };
        let kinds: &[_] = if filter.is_some() { &[EventKind::Published] } else { &[] };
        Selector::new(kinds, SelectorScope::Topics(Vec::from_iter(filter)))
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        let Event::Published { message, .. } = *event else { return };
        let [all, focused] = self.tallies.get_mut();
        let is_counted = all.count_message(message, now, &self.pauses_changed);
        if self.focus.as_deref() == Some(message.topic) {
            if focused.count_message(message, now, &self.pauses_changed) {
                focused.keep(message, &FOCUS);
            }
        } else if is_counted {
            all.keep(message, &OVERVIEW);
        }
    }
}

/// The messages between two reads.
#[derive(Clone, Default)]
pub struct Tally {
    pub count: u64,
    pub payload_bytes: u64,
    pub topics: BTreeMap<String, TopicTally>,
    /// True if the counting has ended early.
    pub is_paused: bool,
    began: u64,
    counted_ms: u64,
    memory_bytes: usize,
}

/// The number of a topic's messages, and the latest of them.
#[derive(Clone, Default)]
pub struct TopicTally {
    pub count: u64,
    pub samples: VecDeque<Sample>,
}

impl Tally {
    fn new(now: Epoch) -> Tally {
        Tally { began: now.0, ..Tally::default() }
    }

    /// The time that the counts cover.
    pub fn seconds(&self) -> f64 {
        self.counted_ms.max(COUNTING_MS_MIN) as f64 / 1_000.0
    }

    /// Adds a message to the totals. Returns false during a pause.
    fn count_message(&mut self, message: &MessageRef<'_>, now: Epoch, paused: &Notify) -> bool {
        if self.is_paused {
            return false;
        }
        self.count += 1;
        self.payload_bytes += message.payload.len() as u64;
        self.counted_ms = now.0.saturating_sub(self.began);
        if self.count >= MESSAGES_MAX && self.counted_ms >= COUNTING_MS_MIN {
            self.is_paused = true;
            paused.notify_one();
        }
        true
    }

    fn keep(&mut self, message: &MessageRef<'_>, detail: &Detail) {
        let payload_bytes = message.payload.len().min(detail.payload_bytes_max);
        let needed = ENTRY_BYTES + payload_bytes + message.publisher_id().len();
        let is_usual = message.topic.len() + message.publisher_id().len() <= USUAL_NAMES_BYTES;
        let bytes_max = if is_usual { BYTES_MAX } else { detail.bytes_max_with_long_names };
        let topic = match self.topics.get_mut(message.topic) {
            Some(known) => known,
            None if self.memory_bytes + ENTRY_BYTES + message.topic.len() + needed > bytes_max => return,
            None => {
                self.memory_bytes += ENTRY_BYTES + message.topic.len();
                let first = TopicTally { count: 0, samples: VecDeque::with_capacity(1) };
                self.topics.entry(message.topic.to_owned()).or_insert(first)
            }
        };
        topic.count += 1;
        // Older samples get only half of the memory. The rest is for further topics.
        while (topic.samples.len() >= detail.samples_max || self.memory_bytes + needed > BYTES_MAX / 2)
            && let Some(oldest) = topic.samples.pop_front()
        {
            self.memory_bytes -= ENTRY_BYTES + oldest.payload.len() + oldest.publisher.len();
        }
        if self.memory_bytes + needed <= bytes_max {
            self.memory_bytes += needed;
            topic.samples.push_back(Sample::new(message, payload_bytes));
        }
    }
}

/// A copy of a message with the beginning of its payload.
#[derive(Clone)]
pub struct Sample {
    pub created: Epoch,
    pub qos: u8,
    pub retain: bool,
    /// Length of the whole payload.
    pub size: usize,
    pub payload: Vec<u8>,
    pub publisher: Vec<u8>,
}

impl Sample {
    pub fn new(message: &MessageRef<'_>, payload_bytes_max: usize) -> Sample {
        let MessageRef { created, qos, retain, payload, .. } = *message;
        let (size, publisher) = (payload.len(), message.publisher_id().to_vec());
        let payload = payload[..size.min(payload_bytes_max)].to_vec();
        Sample { created, qos: qos as u8, retain, size, payload, publisher }
    }
}

#[cfg(test)]
mod tests {
    use mqtt::QoS;

    use super::*;
    use crate::tests::{message, published};

    fn sampler() -> TrafficSampler {
        let mut sampler = TrafficSampler::new("a/#".into(), Arc::default(), Epoch(0));
        sampler.set_focus(Some("a/focus".into()));
        sampler
    }

    /// Returns whether the shard would report the message.
    fn publish(sampler: &mut TrafficSampler, topic: &str, payload: &[u8], now: u64) -> bool {
        let message = MessageRef { topic, payload, ..message("", QoS::AtMostOnce, now) };
        let selection = broker::Selection::new([&sampler.selector()]);
        let observers = selection.matching_observers(EventKind::Published, None, Some(&message));
        observers.iter().for_each(|_| sampler.on_event(&published(&message), Epoch(now)));
        !observers.is_empty()
    }

    #[test]
    fn all_messages_count_and_the_latest_are_kept() {
        let mut sampler = sampler();
        (0..30).for_each(|n| assert!(publish(&mut sampler, "a/b", &[n], 1)));
        assert!(!publish(&mut sampler, "b", b"x", 1));
        let [all, _] = sampler.take(Epoch(2_000));
        assert_eq!((all.count, all.topics["a/b"].count, all.seconds()), (30, 30, 2.0));
        assert!(all.topics["a/b"].samples.iter().map(|it| it.payload[0]).eq(20..30));
        assert_eq!(sampler.take(Epoch(3_000))[0].count, 0);
    }

    #[test]
    fn many_topics_neither_exceed_the_memory_nor_displace_the_focus() {
        let (mut sampler, payload) = (sampler(), vec![0; 1 << 20]);
        (0..4_000).for_each(|n| _ = publish(&mut sampler, &format!("a/{}", n % 2_000), &payload[..n], 1));
        (0..5).for_each(|_| _ = publish(&mut sampler, "a/focus", &payload, 1));
        let [all, focused] = sampler.take(Epoch(1_000));
        for tally in [&all, &focused] {
            let kept: usize = tally.topics.values().flat_map(|it| &it.samples).map(|it| it.payload.len()).sum();
            assert!(kept > 0 && kept + tally.topics.len() * ENTRY_BYTES <= BYTES_MAX, "{kept}");
        }
        let latest = &focused.topics["a/focus"].samples[0];
        assert_eq!((all.count, latest.size, latest.payload.len()), (4_005, 1 << 20, 64 << 10));
    }

    #[test]
    fn a_flood_is_not_observed_until_the_next_read() {
        let mut sampler = sampler();
        let is_asked = |it: &TrafficSampler| std::pin::pin!(it.pauses_changed.notified()).enable();
        (1..=6_000).for_each(|n| _ = publish(&mut sampler, "a/b", b"x", n / 20));
        assert!(is_asked(&sampler));
        sampler.apply_pauses(Epoch(300));
        assert!(!publish(&mut sampler, "a/b", b"x", 400) && publish(&mut sampler, "a/focus", b"x", 400));
        let [all, focused] = sampler.take(Epoch(1_000));
        assert_eq!((all.is_paused, all.count as f64 / all.seconds(), focused.count), (true, 20_000.0, 1));
        assert!(is_asked(&sampler));
        sampler.apply_pauses(Epoch(1_500));
        assert!(publish(&mut sampler, "a/b", b"x", 1_600));
        assert_eq!(sampler.take(Epoch(2_000))[0].seconds(), 0.5);
    }
}
