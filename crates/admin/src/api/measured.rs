//! Topic metrics and slow subscriptions. The list of measured topics is replicated to all nodes, so that a node that starts
//! or joins measures them too.

use std::collections::BTreeMap;

use management::Admin;
use management::access::records;
use management::measurements::{SlowSubscription, TopicMetrics, WATCHED_TOPICS};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};

/// Maximum number of topics that have topic metrics.
const TOPICS_MAX: usize = 512;

/// Maximum number of slow subscriptions in an answer.
const SLOW_MAX: usize = 1_000;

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
    "ApplyMeasuring" Apply -> bool = |admin| { admin.measurements.update_observers(); true };
    "TopicMetrics" ListTopics -> BTreeMap<String, TopicMetrics> = |admin| admin.measurements.topic_metrics().await;
    "SlowSubscriptions" ListSlow -> Option<Vec<SlowSubscription>> = |admin| admin.measurements.slow_subscriptions().await;
    /// The reply is false if the node does not look for slow subscriptions.
    "ForgetSlowSubscriptions" ForgetSlow -> bool = |admin| admin.measurements.clear_slow_subscriptions();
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
    Answer::items(rows)
}

async fn topic(admin: &Admin, request: Request) -> Result<Answer> {
    let topic = check_topic_name(request.path_part("topic"))?;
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
    let topic = check_topic_name(topic)?;
    if !admin.measurements.is_topic_metrics_enabled() {
        return Err(Refusal::new(Code::Unknown, "module_not_loaded", "emqx_mod_topic_metrics is unloaded"));
    }
    let known = admin.node.records(WATCHED_TOPICS).all();
    if known.contains_key(topic.as_str()) {
        return Answer::ok();
    }
    if known.len() >= TOPICS_MAX {
        let message = format!("{TOPICS_MAX} topics are measured, and no more at a time");
        return Err(Refusal::new(Code::Unknown, "quota_exceeded", message));
    }
    change_topics(admin, vec![(WATCHED_TOPICS.key(&topic), Some(json!(true)))]).await
}

async fn remove_topics(admin: &Admin, request: Request) -> Result<Answer> {
    let topic = request.optional_path_part("topic").map(check_topic_name).transpose()?;
    let known = admin.node.records(WATCHED_TOPICS).all();
    let gone = known.keys().filter(|known| topic.as_deref().is_none_or(|topic| *topic == ***known));
    let records: Vec<_> = gone.map(|topic| (WATCHED_TOPICS.key(topic), None)).collect();
    if records.is_empty() { Answer::ok() } else { change_topics(admin, records).await }
}

/// The measured topics, with the sums over all running nodes.
async fn topic_metrics(admin: &Admin) -> Result<BTreeMap<String, TopicMetrics>> {
    let mut sums: BTreeMap<String, TopicMetrics> = BTreeMap::new();
    for (topic, metrics) in query::ask_cluster(admin, ListTopics).await?.into_iter().flatten() {
        sums.entry(topic).or_default().add(&metrics);
    }
    Ok(sums)
}

fn check_topic_name(topic: String) -> Result<String> {
    if topic.len() <= usize::from(u16::MAX) && mqtt::topic::valid_name(&topic, None) {
        return Ok(topic);
    }
    Err(Refusal::new(Code::Unknown, "invalid_topic_name", "a topic without wildcards is needed"))
}

fn not_loaded_refusal() -> Refusal {
    let message = "no node looks for slow subscriptions: flockmq modules load emqx_mod_slow_subs";
    Refusal::new(Code::Unknown, "module_not_loaded", message)
}

async fn slow(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&merge_slowest(query::ask_cluster(admin, ListSlow).await?).ok_or_else(not_loaded_refusal)?)
}

/// Merges the slow subscriptions of the nodes, the slowest first. `None` if the module is off on all nodes.
fn merge_slowest(lists: Vec<Option<Vec<SlowSubscription>>>) -> Option<Vec<SlowSubscription>> {
    let lists: Vec<_> = lists.into_iter().flatten().collect();
    let mut all = lists.concat();
    all.sort_by_key(|one| std::cmp::Reverse(one.timespan));
    all.truncate(SLOW_MAX);
    (!lists.is_empty()).then_some(all)
}

async fn forget_slow(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::ok_if(query::ask_cluster(admin, ForgetSlow).await?.contains(&true), not_loaded_refusal())
}

async fn change_topics(admin: &Admin, records: Vec<(Vec<u8>, Option<Value>)>) -> Result<Answer> {
    records::write(&admin.node, records).await?;
    query::ask_cluster(admin, Apply).await?;
    Answer::ok()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(merge_slowest(lists), Some([3, 2, 1].map(slow).into()));
    }
}
