//! The messages of single topics, and slow subscriptions. The topics are records that all nodes replicate, so that a node that
//! starts or joins measures them too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::api::measured::{Measured, SlowSubscription, TOPICS_MAX, TopicMetrics};
use crate::api::{Code, Refusal, Result, Scope};
use auth::watched_topic_key;
use config::SlowSubscriptions;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::measure::{Measuring, Slow, TopicCounts};
use node::shard::message::ShardCommand;

/// Interval of the rates, and of the search for topics that other nodes have added.
const STEP: Duration = Duration::from_secs(1);
/// Steps over which a rate is averaged, as in 4.4.
const RATE_STEPS: f64 = 5.0;

/// The measurements of this node.
#[derive(Default)]
pub(super) struct Measurements {
    /// The figures at the last step.
    last: parking_lot::Mutex<(Option<Instant>, BTreeMap<String, TopicMetrics>)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum MeasuredQuestion {
    /// Measures what the records say now.
    ApplyMeasuring,
    TopicMetrics,
    SlowSubscriptions,
    ForgetSlowSubscriptions,
}

impl Question for MeasuredQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            MeasuredQuestion::ApplyMeasuring => {
                node.apply_measuring().await;
                json!(true)
            }
            MeasuredQuestion::TopicMetrics => json!(node.local_topic_metrics().await),
            MeasuredQuestion::SlowSubscriptions => json!(node.local_slow_subscriptions().await),
            MeasuredQuestion::ForgetSlowSubscriptions => {
                node.ask_all(ShardCommand::ForgetSlow).await;
                json!(node.slow_rules().is_some())
            }
        }
    }
}

impl Measured for Operator {
    async fn topic_metrics(&self) -> Result<BTreeMap<String, TopicMetrics>> {
        let mut sums: BTreeMap<String, TopicMetrics> = BTreeMap::new();
        let question = MeasuredQuestion::TopicMetrics;
        for (_, topics) in self.ask_nodes::<BTreeMap<String, TopicMetrics>>(Scope::Cluster, question).await? {
            for (topic, metrics) in topics {
                sums.entry(topic).or_default().add(&metrics);
            }
        }
        Ok(sums)
    }

    async fn measure_topic(&self, topic: String) -> Result<()> {
        if !self.measures_topics() {
            return Err(Refusal::new(
                Code::Unknown,
                "module_not_loaded",
                "emqx_mod_topic_metrics is unloaded",
            ));
        }
        let (is_known, count) = {
            let lists = self.access_control.lists();
            (lists.watched_topics().contains(&topic), lists.watched_topics().len())
        };
        if is_known {
            return Ok(());
        }
        if count >= TOPICS_MAX {
            let message = format!("{TOPICS_MAX} topics are measured, and no more at a time");
            return Err(Refusal::new(Code::Unknown, "quota_exceeded", message));
        }
        self.change_topics(vec![(watched_topic_key(&topic), Some(json!(true)))]).await
    }

    async fn forget_topics(&self, topic: Option<String>) -> Result<()> {
        let known = self.access_control.lists().watched_topics().clone();
        let gone = known.iter().filter(|known| topic.as_ref().is_none_or(|topic| topic == *known));
        let records: Vec<_> = gone.map(|topic| (watched_topic_key(topic), None)).collect();
        if records.is_empty() { Ok(()) } else { self.change_topics(records).await }
    }

    async fn slow_subscriptions(&self) -> Result<Option<Vec<SlowSubscription>>> {
        let question = MeasuredQuestion::SlowSubscriptions;
        let all = self.ask_nodes::<Option<Vec<SlowSubscription>>>(Scope::Cluster, question).await?;
        let mut lists = all.into_iter().filter_map(|(_, list)| list);
        let first = lists.next();
        Ok(first.map(|first| first.into_iter().chain(lists.flatten()).collect()))
    }

    async fn forget_slow_subscriptions(&self) -> Result<bool> {
        let question = MeasuredQuestion::ForgetSlowSubscriptions;
        Ok(self.ask_nodes::<bool>(Scope::Cluster, question).await?.iter().any(|(_, is_on)| *is_on))
    }
}

impl Operator {
    /// Keeps the rates of the measured topics, and applies changes by other nodes.
    pub async fn keep_measured(self: Arc<Self>) {
        loop {
            self.apply_measuring().await;
            self.end_measured_step().await;
            tokio::time::sleep(STEP).await;
        }
    }

    /// Tells the shards what to measure, if that has changed.
    pub(crate) async fn apply_measuring(&self) {
        let mut traces = self.traces.lock().await;
        let topics = self.measures_topics().then(|| self.access_control.lists().watched_topics().clone());
        let wanted = Measuring { topics: topics.unwrap_or_default(), slow: self.slow_rules() };
        if *traces.measuring != wanted {
            traces.measuring = Arc::new(wanted);
            self.send_traces(traces).await;
        }
    }

    fn measures_topics(&self) -> bool {
        self.settings_in_force().modules.loaded.is_on("emqx_mod_topic_metrics")
    }

    /// The rules for slow subscriptions; `None` while their module is off.
    fn slow_rules(&self) -> Option<SlowSubscriptions> {
        let modules = &self.settings_in_force().modules;
        modules.loaded.is_on("emqx_mod_slow_subs").then(|| modules.slow_subscriptions.clone())
    }

    async fn change_topics(&self, records: Vec<(Vec<u8>, Option<Value>)>) -> Result<()> {
        self.write_access(records).await?;
        self.ask_nodes::<bool>(Scope::Cluster, MeasuredQuestion::ApplyMeasuring).await.map(drop)
    }

    async fn end_measured_step(&self) {
        let has_topics = !self.access_control.lists().watched_topics().is_empty();
        let counts = if has_topics { self.topic_counts().await } else { BTreeMap::new() };
        let now = Instant::now();
        let mut last = self.measurements.last.lock();
        let seconds = last.0.replace(now).map_or(STEP, |before| now - before).as_secs_f64().max(0.001);
        let before = std::mem::take(&mut last.1);
        let none = TopicMetrics::default();
        let figures = |(topic, counts): (String, [u64; 9])| {
            let rates = averaged(before.get(&topic).unwrap_or(&none), &counts, seconds);
            (topic, TopicMetrics { counts, rates })
        };
        last.1 = counts.into_iter().map(figures).collect();
    }

    /// The present counts, with the rates of the last step.
    async fn local_topic_metrics(&self) -> BTreeMap<String, TopicMetrics> {
        let counts = self.topic_counts().await;
        let last = self.measurements.last.lock();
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
        for (topic, counts) in self.ask_all(ShardCommand::TopicCounts).await.into_iter().flatten() {
            let sums = all.entry(topic).or_default();
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        all.into_iter().map(|(topic, counts)| (topic, with_sums(counts))).collect()
    }

    /// The slow subscriptions of this node; `None` if it does not look for them.
    async fn local_slow_subscriptions(&self) -> Option<Vec<SlowSubscription>> {
        let rules = self.slow_rules()?;
        let mut all: Vec<Slow> = self.ask_all(ShardCommand::Slow).await.into_iter().flatten().collect();
        all.sort_by_key(|slow| std::cmp::Reverse(slow.rank()));
        let json = |slow: Slow| SlowSubscription {
            clientid: slow.client.into(),
            node: self.name.clone(),
            topic: slow.topic.into(),
            timespan: slow.timespan,
            last_update_time: slow.at,
        };
        Some(all.into_iter().take(rules.top_k_num).map(json).collect())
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
}
