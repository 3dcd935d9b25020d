//! Subscriptions of clients, and the routes that they make.

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::page::{Listing, Page};
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, Scope};
use super::subscription_query::{FILTERS, SubscriptionQuery};

pub(super) fn endpoints<N: Subscriptions>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/subscriptions" subscriptions, "Lists the subscriptions of the cluster. Filters: clientid, topic, share (name of a group), qos, _match_topic (a topic that the filter matches, or a filter that matches its text)." -> Listing<Subscription> where FILTERS;
        GET "/api/v4/subscriptions/{clientid}" subscriptions, "Lists the subscriptions of one client." -> Listing<Subscription>;
        GET "/api/v4/nodes/{node}/subscriptions" subscriptions, "Lists the subscriptions of one node, with the same filters." -> Listing<Subscription> where FILTERS;
        GET "/api/v4/nodes/{node}/subscriptions/{clientid}" subscriptions, "Lists the subscriptions of one client on one node." -> Listing<Subscription>;
        POST "/api/v4/mqtt/subscribe" |node, request| change(node, Change::Subscribe, request), "Subscribes a client. Fields: clientid, topic or topics (separated by commas), qos." (SubscribeBody) -> Done;
        POST "/api/v4/mqtt/unsubscribe" |node, request| change(node, Change::Unsubscribe, request), "Unsubscribes a client. Fields: clientid, topic or topics." (SubscribeBody) -> Done;
        POST "/api/v4/mqtt/subscribe_batch" |node, request| change_batch(node, Change::Subscribe, request), "Subscribes the clients of a list." (Vec<SubscribeBody>) -> Vec<BatchResult>;
        POST "/api/v4/mqtt/unsubscribe_batch" |node, request| change_batch(node, Change::Unsubscribe, request), "Unsubscribes the clients of a list." (Vec<SubscribeBody>) -> Vec<BatchResult>;
        GET "/api/v4/routes" routes, "Lists the topic filters and the nodes that have subscribers for them." -> Listing<Route>;
        GET "/api/v4/routes/{topic}" routes, "Lists the nodes that have subscribers for one topic filter." -> Listing<Route>;
    }
}

pub trait Subscriptions: Send + Sync + 'static {
    /// Subscriptions of all clients, of one, or those that fulfil conditions.
    fn subscriptions(
        &self,
        scope: Scope,
        filter: SubscriptionFilter,
        page: Page,
    ) -> impl Future<Output = Result<Listing<Subscription>>> + Send;

    /// Subscribes a client on any node. Returns false if there is no such client.
    fn subscribe(
        &self,
        clientid: String,
        topic: String,
        qos: u8,
    ) -> impl Future<Output = Result<bool>> + Send;

    /// Unsubscribes a client on any node. Returns false if there is no such client.
    fn unsubscribe(&self, clientid: String, topic: String) -> impl Future<Output = Result<bool>> + Send;

    /// The routes of the cluster, sorted by topic filter. With `topic` only those of exactly this filter.
    fn routes(
        &self,
        topic: Option<String>,
        page: Page,
    ) -> impl Future<Output = Result<Listing<Route>>> + Send;
}

/// The subscriptions that a request is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionFilter {
    All,
    ClientId(String),
    Query(SubscriptionQuery),
}

/// `GET /subscriptions`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Subscription {
    pub node: String,
    pub topic: String,
    pub clientid: String,
    pub qos: u8,
}

impl Subscription {
    /// Returns the name of the shared group, and the filter behind it.
    pub fn group_and_filter(&self) -> (Option<&str>, &str) {
        let shared = self.topic.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        match (shared, self.topic.strip_prefix("$queue/")) {
            (Some((group, filter)), _) => (Some(group), filter),
            (None, Some(filter)) => (Some("$queue"), filter),
            (None, None) => (None, &self.topic),
        }
    }

    /// The topic as 4.4 lists it: `$queue` is a group like any other.
    pub(super) fn classic_topic(&self) -> Cow<'_, str> {
        if self.topic.starts_with("$queue/") {
            format!("$share/{}", self.topic).into()
        } else {
            Cow::from(&self.topic)
        }
    }
}

/// `GET /routes`: a topic filter, and a node that has subscribers for it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    pub topic: String,
    pub node: String,
}

/// The body of `POST /mqtt/subscribe` and `POST /mqtt/unsubscribe`.
#[derive(Default, Deserialize, JsonSchema)]
struct SubscribeBody {
    #[schemars(with = "String")]
    clientid: Option<Value>,
    #[schemars(with = "Option<String>")]
    topic: Option<Value>,
    /// Several filters, separated by commas.
    #[schemars(with = "Option<String>")]
    topics: Option<Value>,
    #[serde(default, deserialize_with = "super::request::present")]
    #[schemars(with = "Option<u8>")]
    qos: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Subscribe,
    Unsubscribe,
}

impl SubscribeBody {
    fn topic_text(&self) -> &str {
        self.topic.as_ref().or(self.topics.as_ref()).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the valid filters. As in 4.4 the others are left out, and `topic` of a subscription may have several too.
    fn filters(&self, change: Change, request: &Request) -> Result<Vec<&str>> {
        let is_list = self.topic.is_none() || (change == Change::Subscribe && request.is_classic());
        let all = self.topic_text().split(|c| is_list && c == ',');
        let valid: Vec<_> =
            all.filter(|filter| mqtt::topic::ParsedFilter::parse(filter, None).is_some()).collect();
        if valid.is_empty() {
            return Err(Refusal::new(Code::BadTopic, "bad_topic", "that is not a topic filter"));
        }
        Ok(valid)
    }

    fn qos(&self) -> Result<u8> {
        let qos = self.qos.as_ref().map_or(Some(0), |qos| (0..=2_u8).find(|level| qos == level));
        qos.ok_or_else(|| Refusal::new(Code::BadQos, "bad_qos", "QoS should be 0, 1, 2"))
    }
}

async fn subscriptions<N: Subscriptions>(node: Arc<N>, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let query = SubscriptionQuery::of(&request)?;
    let is_counted = !request.is_classic() || query.as_ref().is_none_or(SubscriptionQuery::is_by_topic);
    let filter = match (request.optional_path_part("clientid"), query) {
        (Some(id), _) => SubscriptionFilter::ClientId(id),
        (None, Some(query)) => SubscriptionFilter::Query(query),
        (None, None) => SubscriptionFilter::All,
    };
    let mut listing = node.subscriptions(request.scope(), filter, page).await?;
    if request.is_classic() {
        listing.items.iter_mut().for_each(|one| one.topic = one.classic_topic().into_owned());
    }
    if is_counted { Answer::list(&listing, page) } else { Answer::filtered_list(&listing, page) }
}

async fn change<N: Subscriptions>(node: Arc<N>, change: Change, request: Request) -> Result<Answer> {
    change_one(&*node, change, &request.body()?, &request).await?;
    Answer::ok()
}

async fn change_one<N: Subscriptions>(
    node: &N,
    change: Change,
    body: &SubscribeBody,
    request: &Request,
) -> Result<()> {
    let Some(Value::String(id)) = &body.clientid else {
        return Err(Refusal::bad_parameter("bad clientid: must be string"));
    };
    for filter in body.filters(change, request)? {
        let has_client = match change {
            Change::Subscribe => node.subscribe(id.clone(), filter.to_owned(), body.qos()?).await?,
            Change::Unsubscribe => node.unsubscribe(id.clone(), filter.to_owned()).await?,
        };
        if !has_client {
            let error = if request.is_classic() { "channel_not_found" } else { "not_found" };
            return Err(Refusal { error: error.to_owned(), ..Refusal::no_client(id) });
        }
    }
    Ok(())
}

/// The result for one item of a list.
#[derive(Serialize, JsonSchema)]
struct BatchResult {
    clientid: Value,
    topic: String,
    code: u16,
}

async fn change_batch<N: Subscriptions>(node: Arc<N>, change: Change, request: Request) -> Result<Answer> {
    let mut results = Vec::new();
    for item in request.body::<Vec<Value>>()? {
        // An item that is no object lacks its client id.
        let body: SubscribeBody = serde_json::from_value(item).unwrap_or_default();
        let code = change_one(&*node, change, &body, &request)
            .await
            .map_or_else(|refusal| refusal.code as u16, |()| 0);
        let topic = body.topic_text().to_owned();
        results.push(BatchResult { clientid: body.clientid.unwrap_or("undefined".into()), topic, code });
    }
    Answer::data(&results)
}

async fn routes<N: Subscriptions>(node: Arc<N>, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::list(&node.routes(request.optional_path_part("topic"), page).await?, page)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Subscriptions for FakeNode {
        async fn subscriptions(
            &self,
            _: Scope,
            filter: SubscriptionFilter,
            page: Page,
        ) -> Result<Listing<Subscription>> {
            let all = [("c1", "t/1"), ("c1", "t/2"), ("c2", "$share/g/t")];
            let subscription = |(clientid, topic): (&str, &str)| Subscription {
                node: "emqx@s1.emqx.io".into(),
                topic: topic.into(),
                clientid: clientid.into(),
                qos: 1,
            };
            let matches = |subscription: &Subscription| match &filter {
                SubscriptionFilter::All => true,
                SubscriptionFilter::ClientId(id) => subscription.clientid == *id,
                SubscriptionFilter::Query(query) => query.matches(subscription),
            };
            Ok(page.of(all.into_iter().map(subscription).filter(matches).collect::<Vec<_>>().into_iter()))
        }

        async fn subscribe(&self, clientid: String, topic: String, qos: u8) -> Result<bool> {
            self.record(format!("subscribe {clientid} {topic} {qos}"));
            Ok(clientid == "c1")
        }

        async fn unsubscribe(&self, clientid: String, topic: String) -> Result<bool> {
            self.record(format!("unsubscribe {clientid} {topic}"));
            Ok(clientid == "c1")
        }

        async fn routes(&self, topic: Option<String>, page: Page) -> Result<Listing<Route>> {
            let all = [("t/#", "emqx@s1.emqx.io"), ("t/#", "emqx@s2.emqx.io"), ("u", "emqx@s1.emqx.io")];
            let found = all.into_iter().filter(|(filter, _)| topic.as_ref().is_none_or(|t| t == filter));
            let route = |(topic, node): (&str, &str)| Route { topic: topic.into(), node: node.into() };
            Ok(page.of(found.map(route).collect::<Vec<_>>().into_iter()))
        }
    }

    #[test]
    fn every_endpoint_answers() {
        let single: Vec<_> = endpoints().into_iter().filter(|row| !row.path.ends_with("_batch")).collect();
        check_endpoints(&single, json!({"node": "self", "clientid": "c1", "topic": "u", "qos": 1}));
    }

    #[test]
    fn a_list_has_a_result_for_each_item() {
        let server = Server::start(FakeNode::default());
        let list = r##"[{"clientid": "c1", "topic": "a"}, {"clientid": "c2", "topics": "a,b"}, {"clientid": "c1", "topic": "#/a"}]"##;
        let results = json!([
            {"clientid": "c1", "topic": "a", "code": 0},
            {"clientid": "c2", "topic": "a,b", "code": 112},
            {"clientid": "c1", "topic": "#/a", "code": 115},
        ]);
        for word in ["subscribe_batch", "unsubscribe_batch"] {
            let (_, answer) = server.send("POST", &format!("/api/v4/mqtt/{word}"), list);
            assert_eq!(answer["data"], results);
        }
    }

    #[test]
    fn subscriptions_are_found_by_the_filters_of_4_4() {
        let server = Server::start(FakeNode::default());
        for (query, expected) in [
            ("clientid=c1", 2),
            ("topic=t/1", 1),
            ("topic=t%252F1", 1),
            ("topic=t&share=g", 1),
            ("share=other", 0),
            ("_match_topic=t", 1),
            ("_match_topic=t&clientid=c1", 0),
            ("_match_topic=t&clientid=c2&qos=1", 1),
            ("qos=2", 0),
        ] {
            let answer = server.get(&format!("/api/v4/subscriptions?{query}"));
            assert_eq!(answer["meta"]["count"], expected, "{query}");
        }
        assert_eq!(server.get("/api/v4/subscriptions?qos=3")["code"], 108);
    }
}
