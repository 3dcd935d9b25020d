//! The messages of single topics, and slow subscriptions. The topics are records that all nodes replicate, so that a node that
//! starts or joins measures them too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::watched_topic_key;
use config::SlowSubscriptions;
use observe::slow_subscriptions::{Slow, SlowRanking};
use observe::topic_metrics::{TopicCounter, TopicCounts};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::access::records;
use crate::rest::{
    Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table,
};
use crate::state::Admin;
use crate::traces::TopicMetrics;

/// Most topics that are measured.
const TOPICS_MAX: usize = 512;
/// Most slow subscriptions in an answer.
const SLOW_MAX: usize = 1_000;
/// Interval of the rates, and of the search for topics that other nodes have added.
const STEP: Duration = Duration::from_secs(1);
/// Steps over which a rate is averaged, as in 4.4.
const RATE_STEPS: f64 = 5.0;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/topic-metrics" list_topics, "Lists the measured topics with their messages on all nodes: `messages.in`, `.out`, `.qos0.in` and so on, `.dropped`, each with `.count` and `.rate` (per second)." -> Vec<MeasuredTopic>;
    GET "/api/v4/topic-metrics/{topic}" topic, "Returns the messages of one measured topic." -> BTreeMap<String, f64>;
    POST "/api/v4/topic-metrics" add_topic, "Measures a topic on all nodes. Fields: topic (without wildcards; at most 512)." (TopicJson) -> Done;
    DELETE "/api/v4/topic-metrics" remove_topics, "Ends the measurement of all topics." -> Done;
    DELETE "/api/v4/topic-metrics/{topic}" remove_topics, "Ends the measurement of one topic." -> Done;
    GET "/api/v4/slow_subscriptions" slow, "Lists the subscriptions of all nodes that get their messages late, the slowest first. `emqx_mod_slow_subs` must be on." -> Vec<SlowSubscription>;
    DELETE "/api/v4/slow_subscriptions" forget_slow, "Empties the list of slow subscriptions on all nodes." -> Done;
};

query_table! {
    /// Measures what the records say now.
    "ApplyMeasuring" Apply -> bool = |admin| { apply(admin).await; true };
    "TopicMetrics" ListTopics -> BTreeMap<String, TopicMetrics> = |admin| local_topic_metrics(admin).await;
    "SlowSubscriptions" ListSlow -> Option<Vec<SlowSubscription>> = |admin| local_slow_subscriptions(admin).await;
    /// The reply is false if the node does not look for slow subscriptions.
    "ForgetSlowSubscriptions" ForgetSlow -> bool = |admin| { admin.slow_ranking.update(SlowRanking::clear); slow_rules(admin).is_some() };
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

/// `GET /topic-metrics`.
#[derive(Serialize, JsonSchema)]
struct MeasuredTopic<'a> {
    topic: &'a str,
    #[schemars(with = "BTreeMap<String, f64>")]
    metrics: Map<String, Value>,
}

async fn list_topics(admin: &Admin, _: Request) -> Result<Answer> {
    let all = topic_metrics(admin).await?;
    let rows = all.iter().map(|(topic, metrics)| MeasuredTopic { topic, metrics: metrics.json() });
    Answer::data(&rows.collect::<Vec<_>>())
}

async fn topic(admin: &Admin, request: Request) -> Result<Answer> {
    let topic = valid(request.path_part("topic"))?;
    Answer::data(&topic_metrics(admin).await?.get(&topic).map(TopicMetrics::json).unwrap_or_default())
}

#[derive(Deserialize, JsonSchema)]
struct TopicJson {
    topic: Option<String>,
}

async fn add_topic(admin: &Admin, request: Request) -> Result<Answer> {
    let Some(topic) = request.body::<TopicJson>()?.topic else {
        return Err(Refusal::new(Code::Unknown, "missing_required_params", "the topic is missing"));
    };
    let topic = valid(topic)?;
    if !measures_topics(admin) {
        return Err(Refusal::new(Code::Unknown, "module_not_loaded", "emqx_mod_topic_metrics is unloaded"));
    }
    let (is_known, count) = {
        let lists = admin.node.shared.access_control.lists();
        (lists.watched_topics().contains(&topic), lists.watched_topics().len())
    };
    if is_known {
        return Answer::ok();
    }
    if count >= TOPICS_MAX {
        let message = format!("{TOPICS_MAX} topics are measured, and no more at a time");
        return Err(Refusal::new(Code::Unknown, "quota_exceeded", message));
    }
    change_topics(admin, vec![(watched_topic_key(&topic), Some(json!(true)))]).await
}

async fn remove_topics(admin: &Admin, request: Request) -> Result<Answer> {
    let topic = request.optional_path_part("topic").map(valid).transpose()?;
    let known = admin.node.shared.access_control.lists().watched_topics().clone();
    let gone = known.iter().filter(|known| topic.as_ref().is_none_or(|topic| topic == *known));
    let records: Vec<_> = gone.map(|topic| (watched_topic_key(topic), None)).collect();
    if records.is_empty() { Answer::ok() } else { change_topics(admin, records).await }
}

/// The measured topics, with the sums over all running nodes.
async fn topic_metrics(admin: &Admin) -> Result<BTreeMap<String, TopicMetrics>> {
    let mut sums: BTreeMap<String, TopicMetrics> = BTreeMap::new();
    for (topic, metrics) in query::cluster(admin, ListTopics).await?.into_iter().flatten() {
        sums.entry(topic).or_default().add(&metrics);
    }
    Ok(sums)
}

fn valid(topic: String) -> Result<String> {
    if topic.len() <= usize::from(u16::MAX) && mqtt::topic::valid_name(&topic, None) {
        return Ok(topic);
    }
    Err(Refusal::new(Code::Unknown, "invalid_topic_name", "a topic without wildcards is needed"))
}

fn not_loaded() -> Refusal {
    let message = "no node looks for slow subscriptions: emqx_ctl modules load emqx_mod_slow_subs";
    Refusal::new(Code::Unknown, "module_not_loaded", message)
}

async fn slow(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&slowest(query::cluster(admin, ListSlow).await?).ok_or_else(not_loaded)?)
}

/// Merges the lists of the nodes, the slowest first. `None` if no node looks for slow subscriptions.
fn slowest(lists: Vec<Option<Vec<SlowSubscription>>>) -> Option<Vec<SlowSubscription>> {
    let lists: Vec<_> = lists.into_iter().flatten().collect();
    let mut all = lists.concat();
    all.sort_by_key(|one| std::cmp::Reverse(one.timespan));
    all.truncate(SLOW_MAX);
    (!lists.is_empty()).then_some(all)
}

async fn forget_slow(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::ok_if(query::cluster(admin, ForgetSlow).await?.contains(&true), not_loaded())
}

/// Keeps the rates of the measured topics, and applies changes by other nodes.
pub(crate) async fn keep_applied(admin: Arc<Admin>) {
    loop {
        apply(&admin).await;
        end_measured_step(&admin).await;
        tokio::time::sleep(STEP).await;
    }
}

/// Tells the shards what to measure, if that has changed.
pub(crate) async fn apply(admin: &Admin) {
    let mut traces = admin.traces.lock().await;
    let topics =
        measures_topics(admin).then(|| admin.node.shared.access_control.lists().watched_topics().clone());
    let wanted = (topics.unwrap_or_default(), slow_rules(admin));
    if traces.measuring != wanted {
        traces.measuring = wanted.clone();
        let (topics, rules) = wanted;
        admin.topic_counter.update(|counter| counter.set_topics(topics));
        admin.slow_ranking.update(|ranking| ranking.set_rules(rules));
    }
}

fn measures_topics(admin: &Admin) -> bool {
    admin.node.settings().modules.loaded.is_on("emqx_mod_topic_metrics")
}

/// The rules for slow subscriptions; `None` while their module is off.
fn slow_rules(admin: &Admin) -> Option<SlowSubscriptions> {
    let modules = &admin.node.settings().modules;
    modules.loaded.is_on("emqx_mod_slow_subs").then(|| modules.slow_subscriptions.clone())
}

async fn change_topics(admin: &Admin, records: Vec<(Vec<u8>, Option<Value>)>) -> Result<Answer> {
    records::write(&admin.node, records).await?;
    query::cluster(admin, Apply).await?;
    Answer::ok()
}

async fn end_measured_step(admin: &Admin) {
    let has_topics = !admin.node.shared.access_control.lists().watched_topics().is_empty();
    let counts = if has_topics { topic_counts(admin).await } else { BTreeMap::new() };
    let now = Instant::now();
    let mut last = admin.topic_rates.lock();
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
async fn local_topic_metrics(admin: &Admin) -> BTreeMap<String, TopicMetrics> {
    let counts = topic_counts(admin).await;
    let last = admin.topic_rates.lock();
    let rates = |topic: &str| last.1.get(topic).map_or([0.0; 9], |before| before.rates);
    counts
        .into_iter()
        .map(|(topic, counts)| {
            let rates = rates(&topic);
            (topic, TopicMetrics { counts, rates })
        })
        .collect()
}

async fn topic_counts(admin: &Admin) -> BTreeMap<String, [u64; 9]> {
    let mut all: BTreeMap<String, TopicCounts> = BTreeMap::new();
    for (topic, counts) in admin.topic_counter.ask(TopicCounter::counts).await.into_iter().flatten() {
        let sums = all.entry(topic).or_default();
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    all.into_iter().map(|(topic, counts)| (topic, with_sums(counts))).collect()
}

/// The slow subscriptions of this node; `None` if it does not look for them.
async fn local_slow_subscriptions(admin: &Admin) -> Option<Vec<SlowSubscription>> {
    let rules = slow_rules(admin)?;
    let mut all: Vec<Slow> = admin.slow_ranking.ask(|ranking| ranking.slow(Clock::epoch())).await.concat();
    all.sort_by_key(|slow| std::cmp::Reverse(slow.rank()));
    let json = |slow: Slow| SlowSubscription {
        clientid: slow.client.into(),
        node: admin.node.name.clone(),
        topic: slow.topic.into(),
        timespan: slow.timespan,
        last_update_time: slow.at,
    };
    Some(all.into_iter().take(rules.top_k_num).map(json).collect())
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

    #[test]
    fn the_slowest_subscription_comes_first() {
        let slow = |timespan| SlowSubscription {
            clientid: "c".into(),
            node: "e@h".into(),
            topic: "t".into(),
            timespan,
            last_update_time: 0,
        };
        let lists = vec![Some(vec![slow(1), slow(3)]), None, Some(vec![slow(2)])];
        assert_eq!(slowest(lists), Some([3, 2, 1].map(slow).into()));
    }
}
