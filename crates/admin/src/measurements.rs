//! The topic metrics and slow subscriptions of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::SlowSubscriptions;
use node::{Node, Observation};
use observe::slow_subscriptions::{Slow, SlowRanking};
use observe::topic_metrics::{TopicCounter, TopicCounts};
use parking_lot::Mutex;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Interval of the rates, and of the search for topics that other nodes have added.
const STEP: Duration = Duration::from_secs(1);

/// Steps over which a rate is averaged, as in 4.4.
const RATE_STEPS: f64 = 5.0;

/// The observers on the shards, and the rates that are computed from their counts.
pub struct Measurements {
    node: Arc<Node>,
    topic_counter: Observation<TopicCounter>,
    slow_ranking: Observation<SlowRanking>,
    /// The topics and rules that the observers have. Locked during a change, so that the shards get the changes in order.
    applied: Mutex<(BTreeSet<String>, Option<SlowSubscriptions>)>,
    last_step: Mutex<(Option<Instant>, BTreeMap<String, TopicMetrics>)>,
}

impl Measurements {
    pub fn new(node: &Arc<Node>) -> Measurements {
        Measurements {
            node: node.clone(),
            slow_ranking: node.observe(Default::default()),
            topic_counter: node.observe(Default::default()),
            applied: Mutex::default(),
            last_step: Mutex::default(),
        }
    }

    /// Keeps the rates of the topics, and applies changes by other nodes, for as long as it is polled.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.apply();
            self.end_step().await;
            tokio::time::sleep(STEP).await;
        }
    }

    /// Tells the shards what to measure, if that has changed.
    pub fn apply(&self) {
        let mut applied = self.applied.lock();
        let topics =
            self.measures_topics().then(|| self.node.shared.access_control.lists().watched_topics().clone());
        let wanted = (topics.unwrap_or_default(), self.slow_rules());
        if *applied != wanted {
            *applied = wanted.clone();
            let (topics, rules) = wanted;
            self.topic_counter.update(|counter| counter.set_topics(topics));
            self.slow_ranking.update(|ranking| ranking.set_rules(rules));
        }
    }

    pub fn measures_topics(&self) -> bool {
        self.node.settings().modules.loaded.is_on("emqx_mod_topic_metrics")
    }

    /// The rules for slow subscriptions; `None` while their module is off.
    fn slow_rules(&self) -> Option<SlowSubscriptions> {
        let modules = &self.node.settings().modules;
        modules.loaded.is_on("emqx_mod_slow_subs").then(|| modules.slow_subscriptions.clone())
    }

    async fn end_step(&self) {
        let has_topics = !self.node.shared.access_control.lists().watched_topics().is_empty();
        let counts = if has_topics { self.topic_counts().await } else { BTreeMap::new() };
        let now = Instant::now();
        let mut last = self.last_step.lock();
        let seconds = last.0.replace(now).map_or(STEP, |before| now - before).as_secs_f64().max(0.001);
        let before = std::mem::take(&mut last.1);
        let none = TopicMetrics::default();
        let metrics = |(topic, counts): (String, [u64; 9])| {
            let rates = averaged(before.get(&topic).unwrap_or(&none), &counts, seconds);
            (topic, TopicMetrics { counts, rates })
        };
        last.1 = counts.into_iter().map(metrics).collect();
    }

    /// The present counts, with the rates of the last step.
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
        all.into_iter().map(|(topic, counts)| (topic, with_sums(counts))).collect()
    }

    /// The slow subscriptions of this node; `None` if it does not look for them.
    pub async fn slow_subscriptions(&self) -> Option<Vec<SlowSubscription>> {
        let rules = self.slow_rules()?;
        let mut all: Vec<Slow> = self.slow_ranking.ask(|ranking| ranking.slow(Clock::epoch())).await.concat();
        all.sort_by_key(|slow| std::cmp::Reverse(slow.rank()));
        let json = |slow: Slow| SlowSubscription {
            clientid: slow.client.into(),
            node: self.node.name.clone(),
            topic: slow.topic.into(),
            timespan: slow.timespan,
            last_update_time: slow.at,
        };
        Some(all.into_iter().take(rules.top_k_num).map(json).collect())
    }

    /// Returns false if this node does not look for slow subscriptions.
    pub fn forget_slow(&self) -> bool {
        self.slow_ranking.update(SlowRanking::clear);
        self.slow_rules().is_some()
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

/// Messages of a topic: received by QoS, sent by QoS, dropped without a subscriber, and the sums of the former two.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TopicMetrics {
    pub counts: [u64; 9],
    /// Per second.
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

/// Adds the number of all received and all sent messages.
fn with_sums(counts: TopicCounts) -> [u64; 9] {
    let [in0, in1, in2, out0, out1, out2, dropped] = counts;
    [in0, in1, in2, out0, out1, out2, dropped, in0 + in1 + in2, out0 + out1 + out2]
}

/// Returns the rates after a step of so many seconds.
fn averaged(before: &TopicMetrics, counts: &[u64; 9], seconds: f64) -> [f64; 9] {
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
            let counts = with_sums([step * 10, 0, 0, 0, 0, 0, 0]);
            metrics = TopicMetrics { rates: averaged(&metrics, &counts, 1.0), counts };
        }
        assert!((9.9..=10.0).contains(&metrics.rates[0]) && metrics.rates[7] == metrics.rates[0]);
        assert_eq!((metrics.counts[7], metrics.rates[8]), (400, 0.0));
    }

    #[test]
    fn topics_have_the_metrics_of_4_4() {
        let mut metrics = TopicMetrics::default();
        (metrics.counts[1], metrics.counts[7], metrics.rates[7]) = (3, 3, 0.126);
        let json = metrics.json();
        assert_eq!(
            (json.len(), &json["messages.in.count"], &json["messages.in.rate"]),
            (18, &json!(3), &json!(0.13))
        );
    }
}
