//! The topic metrics and slow subscriptions of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::SlowSubscriptions;
use node::{Node, ObserverHandle, RecordKind};
use observe::slow_subscriptions::{SlowRanking, SlowSubscriber};
use observe::topic_metrics::{TopicCounter, TopicCounts};
use parking_lot::Mutex;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The topics with metrics. The id of a record is the topic, and its value has no meaning.
pub const WATCHED_TOPICS: RecordKind = RecordKind("watched");
/// Interval for updating the rates, and for checking whether other nodes have added topics.
const STEP: Duration = Duration::from_secs(1);

/// Number of update intervals over which a rate is averaged, as in 4.4.
const RATE_STEPS: f64 = 5.0;

/// Topic metrics and slow subscriptions: their observers on the shards, and the rates computed from their counts.
pub struct Measurements {
    node: Arc<Node>,
    topic_counter: ObserverHandle<TopicCounter>,
    slow_ranking: ObserverHandle<SlowRanking>,
    /// The topics and slow subscription settings that the observers on the shards have. It is locked during a change, so
    /// that the shards get changes in order.
    applied: Mutex<(BTreeSet<String>, Option<SlowSubscriptions>)>,
    last_step: Mutex<(Option<Instant>, BTreeMap<String, TopicMetrics>)>,
}

impl Measurements {
    pub fn new(node: &Arc<Node>) -> Measurements {
        Measurements {
            node: node.clone(),
            slow_ranking: node.add_observer(Default::default()),
            topic_counter: node.add_observer(Default::default()),
            applied: Mutex::default(),
            last_step: Mutex::default(),
        }
    }

    /// Updates the rates of the topics, and applies changes made on other nodes. Runs until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.update_observers();
            self.update_rates().await;
            tokio::time::sleep(STEP).await;
        }
    }

    /// Sends the measured topics and the slow subscription settings to the shards, if they have changed.
    pub fn update_observers(&self) {
        let mut applied = self.applied.lock();
        let watched = self.node.records(WATCHED_TOPICS).all();
        let topics = self.is_topic_metrics_enabled().then(|| watched.keys().map(|topic| topic.to_string()).collect());
        let wanted = (topics.unwrap_or_default(), self.slow_subscription_settings());
        if *applied != wanted {
            *applied = wanted.clone();
            let (topics, rules) = wanted;
            self.topic_counter.update(|counter| counter.set_topics(topics));
            self.slow_ranking.update(|ranking| ranking.set_rules(rules));
        }
    }

    pub fn is_topic_metrics_enabled(&self) -> bool {
        self.node.settings().modules.loaded.is_on("emqx_mod_topic_metrics")
    }

    /// Returns the settings for slow subscriptions; `None` while their module is off.
    fn slow_subscription_settings(&self) -> Option<SlowSubscriptions> {
        let modules = &self.node.settings().modules;
        modules.loaded.is_on("emqx_mod_slow_subs").then(|| modules.slow_subscriptions.clone())
    }

    async fn update_rates(&self) {
        let has_topics = !self.node.records(WATCHED_TOPICS).all().is_empty();
        let counts = if has_topics { self.topic_counts().await } else { BTreeMap::new() };
        let now = Instant::now();
        let mut last = self.last_step.lock();
        let seconds = last.0.replace(now).map_or(STEP, |before| now - before).as_secs_f64().max(0.001);
        let before = std::mem::take(&mut last.1);
        let none = TopicMetrics::default();
        let metrics = |(topic, counts): (String, [u64; 9])| {
            let rates = moving_average_rates(before.get(&topic).unwrap_or(&none), &counts, seconds);
            (topic, TopicMetrics { counts, rates })
        };
        last.1 = counts.into_iter().map(metrics).collect();
    }

    /// Returns the current counts of each topic, with the most recently computed rates.
    pub async fn topic_metrics(&self) -> BTreeMap<String, TopicMetrics> {
        let counts = self.topic_counts().await;
        let last = self.last_step.lock();
        let rates = |topic: &str| last.1.get(topic).map_or([0.0; 9], |before| before.rates);
        counts
            .into_iter()
            .map(|(topic, counts)| {
                let rates = rates(&topic);
                (topic, TopicMetrics { counts, rates })
            })
            .collect()
    }

    async fn topic_counts(&self) -> BTreeMap<String, [u64; 9]> {
        let mut all: BTreeMap<String, TopicCounts> = BTreeMap::new();
        for (topic, counts) in self.topic_counter.ask(TopicCounter::counts).await.into_iter().flatten() {
            let sums = all.entry(topic).or_default();
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        all.into_iter().map(|(topic, counts)| (topic, with_totals(counts))).collect()
    }

    /// Returns the slow subscriptions of this node; `None` if their module is off.
    pub async fn slow_subscriptions(&self) -> Option<Vec<SlowSubscription>> {
        let rules = self.slow_subscription_settings()?;
        let mut all: Vec<SlowSubscriber> =
            self.slow_ranking.ask(|ranking| ranking.slow_subscriptions(Clock::epoch())).await.concat();
        all.sort_by_key(|slow| std::cmp::Reverse(slow.rank()));
        let json = |slow: SlowSubscriber| SlowSubscription {
            clientid: slow.client.into(),
            node: self.node.name().to_owned(),
            topic: slow.topic.into(),
            timespan: slow.timespan,
            last_update_time: slow.at,
        };
        Some(all.into_iter().take(rules.top_k_num).map(json).collect())
    }

    /// Clears the list of slow subscriptions. Returns false if their module is off.
    pub fn clear_slow_subscriptions(&self) -> bool {
        self.slow_ranking.update(SlowRanking::clear);
        self.slow_subscription_settings().is_some()
    }
}

/// `GET /slow_subscriptions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowSubscription {
    pub clientid: String,
    pub node: String,
    pub topic: String,
    /// The longest time of a message, in milliseconds.
    pub timespan: u64,
    /// Milliseconds since 1970.
    pub last_update_time: u64,
}

/// The metrics of a topic, in the order of [`TopicMetrics`].
const METRICS: [&str; 9] = [
    "messages.qos0.in",
    "messages.qos1.in",
    "messages.qos2.in",
    "messages.qos0.out",
    "messages.qos1.out",
    "messages.qos2.out",
    "messages.dropped",
    "messages.in",
    "messages.out",
];

/// Message counts of a topic: received by QoS, sent by QoS, dropped without a subscriber, total received and total sent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicMetrics {
    pub counts: [u64; 9],
    /// The rate of each count, per second.
    pub rates: [f64; 9],
}

impl TopicMetrics {
    pub fn add(&mut self, other: &TopicMetrics) {
        self.counts.iter_mut().zip(other.counts).for_each(|(sum, count)| *sum += count);
        self.rates.iter_mut().zip(other.rates).for_each(|(sum, rate)| *sum += rate);
    }

    pub fn json(&self) -> Map<String, Value> {
        let metrics = METRICS.iter().zip(self.counts.iter().zip(self.rates));
        let both = |(name, (count, rate)): (&&str, (&u64, f64))| {
            let rate = (rate * 100.0).round() / 100.0;
            [(format!("{name}.count"), json!(count)), (format!("{name}.rate"), json!(rate))]
        };
        metrics.flat_map(both).collect()
    }
}

/// Appends the totals of received and of sent messages to the counts.
fn with_totals(counts: TopicCounts) -> [u64; 9] {
    let [in0, in1, in2, out0, out1, out2, dropped] = counts;
    [in0, in1, in2, out0, out1, out2, dropped, in0 + in1 + in2, out0 + out1 + out2]
}

/// Returns the moving averages of the rates, updated with an interval of `seconds`.
fn moving_average_rates(before: &TopicMetrics, counts: &[u64; 9], seconds: f64) -> [f64; 9] {
    std::array::from_fn(|at| {
        let rate = counts[at].saturating_sub(before.counts[at]) as f64 / seconds;
        (before.rates[at] * (RATE_STEPS - 1.0) + rate) / RATE_STEPS
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_approaches_the_messages_per_second() {
        let mut metrics = TopicMetrics::default();
        for step in 1..=40 {
            let counts = with_totals([step * 10, 0, 0, 0, 0, 0, 0]);
            metrics = TopicMetrics { rates: moving_average_rates(&metrics, &counts, 1.0), counts };
        }
        assert!((9.9..=10.0).contains(&metrics.rates[0]) && metrics.rates[7] == metrics.rates[0]);
        assert_eq!((metrics.counts[7], metrics.rates[8]), (400, 0.0));
    }

    #[test]
    fn topics_have_the_metrics_of_4_4() {
        let mut metrics = TopicMetrics::default();
        (metrics.counts[1], metrics.counts[7], metrics.rates[7]) = (3, 3, 0.126);
        let json = metrics.json();
        assert_eq!((json.len(), &json["messages.in.count"], &json["messages.in.rate"]), (18, &json!(3), &json!(0.13)));
    }
}
