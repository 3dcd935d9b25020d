//! Subscriptions, and the topics that they route.

use axum::http::StatusCode;
use management::Admin;
use mqtt::topic::ParsedFilter;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::clients;
use crate::api::subscriptions::filter::SubscriptionFilter;
use crate::api::subscriptions::{self, Subscription, WantedOptions};
use crate::rest::{Page, Scope};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "subscriptions" [Tenants] Viewer list, "Lists the subscriptions. Filters: node, clientid, topic, qos, share_group, match_topic.";
    GET "clients/{clientid}/subscriptions" [Tenants] Viewer of_client, "Lists the subscriptions of a client.";
    POST "clients/{clientid}/subscribe" [Tenants] Operator subscribe, "Subscribes a client. Fields: topic, qos, nl, rap, rh.";
    POST "clients/{clientid}/subscribe/bulk" [Tenants] Operator subscribe_all, "Does the same for a list.";
    POST "clients/{clientid}/unsubscribe" [Tenants] Operator unsubscribe, "Unsubscribes a client. Field: topic.";
    POST "clients/{clientid}/unsubscribe/bulk" [Tenants] Operator unsubscribe_all, "Does the same for a list.";
    GET "topics" [Tenants] Viewer topics, "Lists the topic filters and the nodes that have subscribers for them. Filters: topic, node.";
    GET "topics/{*topic}" [Tenants] Viewer topic, "Lists the nodes that have subscribers for one topic filter.";
};

/// A page that has a whole list.
const EVERYTHING: Page = Page { page: 1, limit: u32::MAX as usize };

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubscribeBody {
    topic: String,
    #[serde(default)]
    qos: u8,
    #[serde(default)]
    nl: u8,
    #[serde(default)]
    rap: u8,
    #[serde(default)]
    rh: u8,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UnsubscribeBody {
    topic: String,
}

impl SubscribeBody {
    fn options(&self) -> Result<WantedOptions> {
        let is_shared = self.topic.starts_with("$share/") || self.topic.starts_with("$queue/");
        if self.qos > 2 || self.nl > 1 || self.rap > 1 || self.rh > 2 {
            return Err(Error::bad_request("qos and rh must be 0, 1 or 2, and nl and rap 0 or 1"));
        }
        // [MQTT-3.8.3-4]
        if is_shared && self.nl == 1 {
            return Err(Error::bad_request("a shared subscription cannot have nl"));
        }
        check_filter(&self.topic)?;
        let (no_local, retain_as_published) = (self.nl == 1, self.rap == 1);
        Ok(WantedOptions { qos: self.qos, no_local, retain_as_published, skips_retained: self.rh == 2 })
    }
}

fn check_filter(topic: &str) -> Result<()> {
    ParsedFilter::parse(topic, None).map(drop).ok_or_else(|| Error::bad_request("topic is not a topic filter"))
}

fn subscription_json(subscription: Subscription) -> Value {
    json!({
        "node": subscription.node,
        "clientid": subscription.clientid,
        "topic": subscription.topic,
        "qos": subscription.qos,
        "nl": u8::from(subscription.no_local),
        "rap": u8::from(subscription.retain_as_published),
        // Retain handling counts only at the SUBSCRIBE, so a session does not keep it.
        "rh": 0,
        "durable": false,
    })
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let (page, text) = (request.page()?, |name: &str| request.query(name).map(str::to_owned));
    let filter = SubscriptionFilter {
        namespace: request.namespace.clone(),
        clientid: text("clientid"),
        topic: text("topic"),
        share: text("share_group"),
        qos: request.query_as("qos")?,
        match_topic: text("match_topic"),
    };
    let is_counted = filter.match_topic.is_none();
    let listing = subscriptions::list(admin, request.scope(), page, filter).await?.map(subscription_json);
    let reply = if is_counted { Reply::page(&listing, page) } else { Reply::uncounted_page(&listing, page) };
    reply.map(|reply| reply.with_placeholder("rh"))
}

async fn of_client(admin: &Admin, request: Request) -> Result<Reply> {
    let client = clients::find(admin, &request.namespace, &request.path_part("clientid")).await?;
    let filter = SubscriptionFilter {
        namespace: request.namespace,
        clientid: Some(client.clientid),
        ..SubscriptionFilter::default()
    };
    let found = subscriptions::list(admin, Scope::Node(client.node), EVERYTHING, filter).await?;
    Reply::ok(&found.map(subscription_json).items).map(|reply| reply.with_placeholder("rh"))
}

/// Checks all subscriptions, then makes them, and returns them.
async fn make_subscriptions(admin: &Admin, request: &Request, wanted: &[SubscribeBody]) -> Result<Vec<Value>> {
    let all_options = wanted.iter().map(SubscribeBody::options).collect::<Result<Vec<_>>>()?;
    let client = clients::find(admin, &request.namespace, &request.path_part("clientid")).await?;
    let mut made = Vec::new();
    for (SubscribeBody { topic, qos, nl, rap, rh }, options) in wanted.iter().zip(all_options) {
        subscriptions::change_one(admin, &request.namespace, (&client.clientid, topic), false, Some(options)).await?;
        let (node, id) = (&client.node, &client.clientid);
        made.push(json!({"node": node, "clientid": id, "topic": topic, "qos": qos, "nl": nl, "rap": rap, "rh": rh}));
    }
    Ok(made)
}

async fn subscribe(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&make_subscriptions(admin, &request, &[request.body()?]).await?.pop())
}

async fn subscribe_all(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&make_subscriptions(admin, &request, &request.body::<Vec<_>>()?).await?)
}

async fn end_subscriptions(admin: &Admin, request: &Request, unwanted: &[UnsubscribeBody]) -> Result<Reply> {
    unwanted.iter().try_for_each(|body| check_filter(&body.topic))?;
    let id = request.path_part("clientid");
    for body in unwanted {
        subscriptions::change_one(admin, &request.namespace, (&id, &body.topic), false, None).await?;
    }
    Reply::no_content()
}

async fn unsubscribe(admin: &Admin, request: Request) -> Result<Reply> {
    end_subscriptions(admin, &request, &[request.body()?]).await
}

async fn unsubscribe_all(admin: &Admin, request: Request) -> Result<Reply> {
    end_subscriptions(admin, &request, &request.body::<Vec<_>>()?).await
}

async fn topics(admin: &Admin, request: Request) -> Result<Reply> {
    let page = request.page()?;
    let [topic, node] = ["topic", "node"].map(|name| request.query(name).map(str::to_owned));
    Reply::page(&subscriptions::list_routes(admin, &request.namespace, page, topic, node, |filter| filter).await?, page)
}

async fn topic(admin: &Admin, request: Request) -> Result<Reply> {
    let topic = request.optional_path_part("topic");
    let found = subscriptions::list_routes(admin, &request.namespace, EVERYTHING, topic, None, |filter| filter).await?;
    if found.items.is_empty() {
        return Err(Error::new(StatusCode::NOT_FOUND, "TOPIC_NOT_FOUND", "Topic not found"));
    }
    Reply::ok(&found.items)
}
