//! Retained messages.

use base64::Engine;
use broker::device_records::is_record_topic;
use broker::retained::RetainedSearch;
use management::access::majority::await_earlier_changes;
use management::queue_view::message::properties_json;
use management::schemas::Decoded;
use management::{Admin, Losses, losses};
use node::Node;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::rest::{Answer, Endpoint, Listing, Namespace, Page, Refusal, Request, Result, endpoint_table};

/// Number of topics that are scanned under one lock. Publishers of retained messages wait meanwhile.
const STEP: usize = 1_000;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/retainer" [Tenants] retainer, "Returns the number of retained messages." -> RetainerInfo;
    GET "/api/v4/retainer/topics" [Tenants] topics, "Lists the topics of the retained messages. `_match_topic` is a filter that they match." -> Listing<String> where ["_match_topic", "topic"];
    GET "/api/v4/retainer/messages/{topic}" [Tenants] message, "Returns a retained message, with its payload as base64." -> RetainedMessage where ["bytes"];
    GET "/api/v4/retainer/message" [Tenants] message, "Returns the retained message of `topic`, which may be too long for a path." -> RetainedMessage where ["topic", "bytes"];
    DELETE "/api/v4/retainer" [Tenants] delete, "Deletes all retained messages." -> Deleted;
    DELETE "/api/v4/retainer/topics/{topic}" [Tenants] delete, "Deletes the retained messages that match a topic filter." -> Deleted;
};

/// `GET /retainer`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RetainerInfo {
    /// Number of retained messages.
    pub retained: u64,
}

/// `GET /retainer/messages/{topic}`. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RetainedMessage {
    pub topic: String,
    pub qos: u8,
    /// In base64. The parameter `bytes` limits it to its beginning.
    pub payload: String,
    /// Length of the payload in bytes.
    pub size: usize,
    /// The client id; empty if the node has published it.
    pub publisher: String,
    pub at: u64,
    pub expires_at: Option<u64>,
    /// With the names of `POST /mqtt/publish`.
    pub properties: Map<String, Value>,
    #[serde(flatten)]
    pub decoded: Decoded,
}

/// `DELETE /retainer`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Deleted {
    /// Number of deleted messages.
    pub cleaned: u64,
}

async fn retainer(admin: &Admin, request: Request) -> Result<Answer> {
    let all = list_topics(&admin.node, &request.namespace, None, Page { page: 1, limit: 0 }).await?;
    Answer::data(&RetainerInfo { retained: all.count as u64 })
}

async fn topics(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let filter = request.query("_match_topic").or(request.filled_query("topic"));
    let listing = list_topics(&admin.node, &request.namespace, filter, page).await?;
    Answer::filtered_list(&listing, page, filter.is_some())
}

/// Returns a page of the retained topics. With a filter, the count only tells whether there is another page.
pub async fn list_topics(
    node: &Node,
    namespace: &Namespace,
    filter: Option<&str>,
    page: Page,
) -> Result<Listing<String>> {
    let shown = |found: Vec<String>| page.select_from(found.into_iter()).map(|topic| namespace.show(&topic));
    let Some(filter) = filter else {
        if !namespace.is_platform() {
            return Ok(shown(matching_topics(node, namespace, "#", usize::MAX).await));
        }
        let items = topics_from(node, page.skip(), page.limit).await;
        let count = node.retained().len();
        return Ok(Listing { items, count });
    };
    if !mqtt::topic::valid_filter(filter, None) {
        return Err(Refusal::bad_topic("that is not a topic filter"));
    }
    // Fetch one extra topic, to learn whether there is another page.
    let found = matching_topics(node, namespace, filter, page.skip().saturating_add(page.limit + 1)).await;
    Ok(shown(found))
}

async fn message(admin: &Admin, request: Request) -> Result<Answer> {
    let topic =
        request.optional_path_part("topic").unwrap_or_else(|| request.query("topic").unwrap_or_default().into());
    let missing = || Refusal::not_found(format!("there is no retained message for {topic}"));
    let (message, expires_at) = admin.node.retained().find(&request.namespace.qualify(&topic)).ok_or_else(missing)?;
    let view = message.view();
    let bytes_max = request.query_number("bytes")?.map_or(usize::MAX, |bytes| bytes as usize);
    let shown = bytes_max.min(view.payload.len());
    Answer::data(&RetainedMessage {
        topic,
        qos: view.qos as u8,
        payload: base64::engine::general_purpose::STANDARD.encode(&view.payload[..shown]),
        size: view.payload.len(),
        publisher: request.namespace.show(&String::from_utf8_lossy(view.publisher_id())),
        at: view.created.0,
        expires_at,
        properties: properties_json(view.properties),
        decoded: Decoded::new(&admin.integration.schemas, view.topic, view.payload, view.created, bytes_max),
    })
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let node = &admin.node;
    let filter = request.optional_path_part("topic");
    // A request that names its one message needs no consent.
    let is_by_filter = filter.as_ref().is_none_or(|filter| filter.contains(['+', '#']));
    if is_by_filter {
        losses::require_quorum(node).await?;
    }
    let names_records = filter.as_ref().is_some_and(|filter| filter.contains("$SYS/"));
    let mut topics = match filter {
        None if request.namespace.is_platform() => topics_from(node, 0, usize::MAX).await,
        None => matching_topics(node, &request.namespace, "#", usize::MAX).await,
        Some(filter) if !mqtt::topic::valid_filter(&filter, None) => {
            return Err(Refusal::bad_topic("that is not a topic filter"));
        }
        Some(filter) => matching_topics(node, &request.namespace, &filter, usize::MAX).await,
    };
    topics.retain(|topic| names_records || !is_record_topic(topic));
    if is_by_filter {
        let count = topics.iter().filter(|topic| losses::is_user_topic(topic)).count();
        Losses::default().and_retained(count as u64).allow(request.consent)?;
    }
    let cleaned = node.delete_retained(topics).await;
    await_earlier_changes(node).await?;
    Answer::data(&Deleted { cleaned })
}

/// Returns at most `limit` retained topics in sorted order, after skipping the first `skip`.
async fn topics_from(node: &Node, skip: usize, limit: usize) -> Vec<String> {
    let mut topics: Vec<String> = Vec::new();
    loop {
        let step = STEP.min(limit - topics.len());
        let before = topics.len();
        topics.extend(node.retained().topics_from(skip + before).take(step).map(str::to_owned));
        if topics.len() - before < step || topics.len() == limit {
            return topics;
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the first `limit` topics of a namespace that match a filter, in their stored form.
async fn matching_topics(node: &Node, namespace: &Namespace, filter: &str, limit: usize) -> Vec<String> {
    let filter = namespace.qualify(filter);
    let mut search = RetainedSearch { filter: &filter, after: None, messages_left: STEP, looks_left: STEP };
    let (mut topics, mut found): (Vec<String>, _) = (Vec::new(), Vec::new());
    loop {
        let is_more = node.retained().matches(&mut search, Clock::epoch(), &mut found);
        // `#` also matches its parent level, which is outside the tenant.
        found.retain(|message| namespace.strip(message.view().topic).is_some());
        topics.extend(found.drain(..).map(|message| message.view().topic.to_owned()));
        if !is_more || topics.len() >= limit {
            topics.truncate(limit);
            return topics;
        }
        (search.messages_left, search.looks_left) = (STEP, STEP);
        tokio::task::yield_now().await;
    }
}
