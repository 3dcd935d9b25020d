//! Subscriptions of clients, and the routes that they make.

pub mod filter;

use std::borrow::Cow;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use broker::access::AclSubject;
use broker::list_index::{ListItem, Sieve};
use management::Admin;
use management::namespace::unmounted_filter;
use mqtt::QoS;
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::clients;
use super::routes::{RouteSelection, replicated_routes};
use crate::rest::client_index::{
    ClientSelector, SORTED_MAX, STEP, is_client_listed, select_clients, sort_like, sort_range,
};
use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{
    Answer, Code, Done, Endpoint, Listing, Namespace, Page, Refusal, Request, Result, Scope, endpoint_table, query,
    query_table, silent,
};
use filter::{FILTERS, SubscriptionFilter};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/subscriptions" [Tenants] subscriptions, "Lists the subscriptions of the cluster. Filters: clientid, topic, share (name of a group), qos, _match_topic (a topic that the filter matches, or a filter that matches its text)." -> Listing<Subscription> where FILTERS;
    GET "/api/v4/subscriptions/{clientid}" [Tenants] subscriptions, "Lists the subscriptions of one client." -> Listing<Subscription>;
    GET "/api/v4/nodes/{node}/subscriptions" [Tenants] subscriptions, "Lists the subscriptions of one node, with the same filters." -> Listing<Subscription> where FILTERS;
    GET "/api/v4/nodes/{node}/subscriptions/{clientid}" [Tenants] subscriptions, "Lists the subscriptions of one client on one node." -> Listing<Subscription>;
    POST "/api/v4/mqtt/subscribe" [Tenants] change(SubscriptionChange::Subscribe), "Subscribes a client. Fields: clientid, topic or topics (separated by commas), qos." (SubscribeBody) -> Done;
    POST "/api/v4/mqtt/unsubscribe" [Tenants] change(SubscriptionChange::Unsubscribe), "Unsubscribes a client. Fields: clientid, topic or topics." (SubscribeBody) -> Done;
    POST "/api/v4/mqtt/subscribe_batch" [Tenants] change_batch(SubscriptionChange::Subscribe), "Subscribes the clients of a list." (Vec<SubscribeBody>) -> Vec<BatchResult>;
    POST "/api/v4/mqtt/unsubscribe_batch" [Tenants] change_batch(SubscriptionChange::Unsubscribe), "Unsubscribes the clients of a list." (Vec<SubscribeBody>) -> Vec<BatchResult>;
    GET "/api/v4/routes" [Tenants] routes, "Lists the topic filters and the nodes that have subscribers for them." -> Listing<Route> where ["topic", "node"];
    GET "/api/v4/routes/{topic}" [Tenants] routes, "Lists the nodes that have subscribers for one topic filter." -> Listing<Route>;
};

query_table! {
    /// The subscriptions of one client id, or all.
    "Subscriptions" ListSubscriptions(id: Option<String>, part: ListRange) -> ListSlice<Subscription> = |admin| local_subscriptions(&admin.node, id, part).await;
    "MatchingSubscriptions" FilterSubscriptions(filter: SubscriptionFilter, part: ListRange) -> ListSlice<Subscription> = |admin| matching_subscriptions(&admin.node, &filter, part).await;
    /// Only a node of 0.6 sends this query.
    "Subscribe" Subscribe(id: String, filter: String, qos: u8) -> bool = |admin| local_subscribe(&admin.node, id, filter, WantedOptions { qos, ..WantedOptions::default() }).await;
    "SubscribeWithOptions" SubscribeWith(id: String, filter: String, options: WantedOptions) -> bool = |admin| local_subscribe(&admin.node, id, filter, options).await;
    "Unsubscribe" Unsubscribe(id: String, filter: String) -> bool = |admin| local_unsubscribe(&admin.node, id, filter).await;
}

/// `GET /subscriptions`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Subscription {
    pub node: String,
    pub topic: String,
    pub clientid: String,
    pub qos: u8,
    /// Missing unless it is true, like `retain_as_published`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_local: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retain_as_published: bool,
}

/// The options of a subscription that an operator makes for a client.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct WantedOptions {
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub skips_retained: bool,
}

impl Subscription {
    /// Returns the subscription under the names of a namespace; `None` if it is outside.
    fn shown_in(self, namespace: &Namespace) -> Option<Subscription> {
        let clientid = namespace.strip(&self.clientid)?.to_owned();
        let topic = namespace.strip_filter(&self.topic)?.into_owned();
        Some(Subscription { clientid, topic, ..self })
    }

    /// Splits the topic into the name of the shared group, if there is one, and the topic filter.
    pub fn group_and_filter(&self) -> (Option<&str>, &str) {
        let shared = self.topic.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        match (shared, self.topic.strip_prefix("$queue/")) {
            (Some((group, filter)), _) => (Some(group), filter),
            (None, Some(filter)) => (Some("$queue"), filter),
            (None, None) => (None, &self.topic),
        }
    }

    /// Returns the topic as EMQ X 4.4 lists it: `$queue/t` becomes `$share/$queue/t`.
    pub(super) fn emqx4_topic(&self) -> Cow<'_, str> {
        if self.topic.starts_with("$queue/") { format!("$share/{}", self.topic).into() } else { Cow::from(&self.topic) }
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
    #[serde(default, deserialize_with = "crate::rest::request::present")]
    #[schemars(with = "Option<u8>")]
    qos: Option<Value>,
    /// True if the filters include the mount point of the client, as in the list of subscriptions.
    #[schemars(with = "Option<bool>")]
    mounted: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SubscriptionChange {
    Subscribe,
    Unsubscribe,
}

impl SubscribeBody {
    fn topic_text(&self) -> &str {
        self.topic.as_ref().or(self.topics.as_ref()).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the valid topic filters, and skips invalid ones. As in 4.4, `topic` of a subscribe request may also be a
    /// list.
    fn filters(&self, change: SubscriptionChange, request: &Request) -> Result<Vec<&str>> {
        let is_list = self.topic.is_none() || (change == SubscriptionChange::Subscribe && request.needs_emqx4_format());
        let all = self.topic_text().split(|c| is_list && c == ',');
        let valid: Vec<_> = all.filter(|filter| mqtt::topic::ParsedFilter::parse(filter, None).is_some()).collect();
        if valid.is_empty() {
            return Err(Refusal::bad_topic("that is not a topic filter"));
        }
        Ok(valid)
    }

    fn qos(&self) -> Result<u8> {
        let qos = self.qos.as_ref().map_or(Some(0), |qos| (0..=2_u8).find(|level| qos == level));
        qos.ok_or_else(|| Refusal::new(Code::BadQos, "bad_qos", "QoS should be 0, 1, 2"))
    }
}

async fn subscriptions(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let query = SubscriptionFilter::from_request(&request)?;
    // With the filter `topic`, EMQ X 4.4 tells the count.
    let hides_count = request.needs_emqx4_format() && query.as_ref().is_some_and(|filter| filter.topic.is_none());
    let (id, namespace) = (request.optional_path_part("clientid"), request.namespace.clone());
    let scope = clients::scope_of_client(admin, request.scope(), id.as_deref().map(|id| namespace.qualify(id))).await;
    let filter = match id {
        None => query.unwrap_or_default(),
        clientid => SubscriptionFilter { clientid, ..SubscriptionFilter::default() },
    };
    let mut listing = list(admin, scope, page, SubscriptionFilter { namespace, ..filter }).await?;
    if request.needs_emqx4_format() {
        listing.items.iter_mut().for_each(|one| one.topic = one.emqx4_topic().into_owned());
    }
    Answer::filtered_list(&listing, page, hides_count)
}

/// Returns a page of the subscriptions that pass a filter.
pub async fn list(
    admin: &Admin,
    scope: Scope,
    page: Page,
    filter: SubscriptionFilter,
) -> Result<Listing<Subscription>> {
    if filter == SubscriptionFilter::default() {
        paging::collect_page(admin, scope, page, |part| ListSubscriptions(None, part)).await
    } else {
        paging::collect_page(admin, scope, page, |part| FilterSubscriptions(filter.clone(), part)).await
    }
}

/// Subscribes a client on any node, or without `options` unsubscribes it. If `is_mounted`, and for the client of a tenant, `filter`
/// may be in the form of the list of subscriptions, which includes the mount point.
pub async fn change_one(
    admin: &Admin,
    namespace: &Namespace,
    (id, filter): (&str, &str),
    is_mounted: bool,
    options: Option<WantedOptions>,
) -> Result<()> {
    let (stored_id, mut filter) = (namespace.qualify(id), filter.to_owned());
    if (is_mounted || mqtt::tenant::is_reserved(&stored_id))
        && let Ok(client) = clients::find(admin, namespace, id).await
    {
        filter = unmounted_filter(&filter, &client.mountpoint).unwrap_or(filter);
    }
    let has_client = match options {
        Some(options) => {
            check_limits(admin, namespace, id, &filter).await?;
            query::change_client(admin, Scope::Cluster, SubscribeWith(stored_id, filter, options)).await?
        }
        None => query::change_client(admin, Scope::Cluster, Unsubscribe(stored_id, filter)).await?,
    };
    if has_client { Ok(()) } else { Err(Refusal::no_client(id)) }
}

/// Refuses a further subscription inside a tenant if the client has reached the limit of its zone, and to the account of a tenant one
/// that passes a denial of the platform. Only the platform overrides these.
async fn check_limits(admin: &Admin, namespace: &Namespace, id: &str, filter: &str) -> Result<()> {
    let found = if namespace.is_platform() { None } else { clients::find(admin, namespace, id).await.ok() };
    let Some(clients::Client { counts, username, ip_address, zone, .. }) = found else { return Ok(()) };
    if (1..=counts.subscriptions_cnt).contains(&counts.max_subscriptions) {
        return Err(Refusal::bad_parameter(format!("{id} may have {} subscriptions", counts.max_subscriptions)));
    }
    let (stored_id, settings) = (namespace.qualify(id), admin.node.settings());
    let (grant, _) = admin.node.client_login(&stored_id).await;
    let zone = settings.zones.get(&zone).cloned().unwrap_or_default();
    let peer = (ip_address.parse().unwrap_or(IpAddr::from([0; 4])), 0).into();
    let who = AclSubject::new(&stored_id, username.as_deref(), peer).logged_in(&zone, grant.as_deref());
    let plain = broker::streams::catalog::plain_spelling(filter);
    let own = mqtt::topic::ParsedFilter::parse(&plain, None).map_or(filter, |parsed| parsed.filter());
    // The filter of a stream may not name its topics.
    let mut filters = [own].into_iter().chain(own.starts_with("$stream/").then_some("#"));
    let sources = admin.node.access_control().sources();
    if namespace.is_by_tenant() && zone.enable_acl && filters.any(|it| sources.platform_denies_part_of(&who, it)) {
        return Err(Refusal::bad_parameter(format!("the platform denies {id} a topic of {filter}")));
    }
    Ok(())
}

async fn change(admin: &Admin, change: SubscriptionChange, request: Request) -> Result<Answer> {
    change_subscription(admin, change, &request.body()?, &request).await?;
    Answer::ok()
}

async fn change_subscription(
    admin: &Admin,
    change: SubscriptionChange,
    body: &SubscribeBody,
    request: &Request,
) -> Result<()> {
    let Some(Value::String(id)) = &body.clientid else {
        return Err(Refusal::bad_parameter("bad clientid: must be string"));
    };
    let (filters, is_mounted) = (body.filters(change, request)?, body.mounted == Some(Value::Bool(true)));
    let qos = (change == SubscriptionChange::Subscribe).then(|| body.qos()).transpose()?;
    let options = qos.map(|qos| WantedOptions { qos, ..WantedOptions::default() });
    for filter in filters {
        match change_one(admin, &request.namespace, (id, filter), is_mounted, options).await {
            Err(refusal) if refusal.code == Code::ClientOffline && request.needs_emqx4_format() => {
                return Err(Refusal { error: "channel_not_found".to_owned(), ..refusal });
            }
            outcome => outcome?,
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

async fn change_batch(admin: &Admin, change: SubscriptionChange, request: Request) -> Result<Answer> {
    let mut results = Vec::new();
    for item in request.body::<Vec<Value>>()? {
        // An item that is not a JSON object gets the error for a missing client id.
        let body: SubscribeBody = serde_json::from_value(item).unwrap_or_default();
        let code = change_subscription(admin, change, &body, &request).await.err().map_or(0, |it| it.code as u16);
        let topic = body.topic_text().to_owned();
        results.push(BatchResult { clientid: body.clientid.unwrap_or("undefined".into()), topic, code });
    }
    Answer::data(&results)
}

async fn routes(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let topic = request.optional_path_part("topic").or_else(|| request.filled_query("topic").map(str::to_owned));
    let wanted_node = request.filled_query("node").map(|name| request.node_named(name));
    // As in 4.4, the route of a shared group is listed under the group's topic filter, without `$share`.
    let plain: fn(&str) -> &str =
        |filter| broker::routing::routes::split_shared_filter(filter).map_or(filter, |(_, plain)| plain);
    Answer::list(&list_routes(admin, &request.namespace, page, topic, wanted_node, plain).await?, page)
}

/// Returns a page of the routes, of all or of one topic and node. `shown` gives the topic under which a filter is listed.
pub async fn list_routes(
    admin: &Admin,
    namespace: &Namespace,
    page: Page,
    topic: Option<String>,
    wanted_node: Option<String>,
    shown: fn(&str) -> &str,
) -> Result<Listing<Route>> {
    let node = &admin.node;
    let (topic, namespace) = (topic.map(|topic| namespace.qualify_filter(&topic)), namespace.clone());
    // The routes of members that are down are hidden, so the answer reports these members as missing.
    let status = node.cluster_status().await;
    silent::record_missing_nodes(status.stopped_nodes);
    // The table does not know the last nodes of absent clients, so it is the whole answer only if one node runs.
    let wants_all = topic.is_none() && wanted_node.is_none() && namespace.is_platform();
    if wants_all && status.running_nodes.len() == 1 && node.route_table_len() > SORTED_MAX {
        let (filters, count) = node.route_table_part(page.range()).await;
        let items =
            filters.iter().map(|it| Route { topic: shown(it).to_owned(), node: node.name().to_owned() }).collect();
        return Ok(Listing { items, count });
    }
    let all = node.routes().await;
    let replicated = replicated_routes(admin, RouteSelection { topic: topic.clone(), only_shared: false }).await?;
    let own_name = node.name().to_owned();
    // There may be millions of routes, so another thread sorts them.
    let listing = platform::task::spawn_blocking(move || {
        let replicated = Vec::from_iter(replicated.filter(|(filter, _)| namespace.strip_filter(filter).is_some()));
        let routes: HashSet<(Cow<'_, str>, &str, &str)> = all
            .iter()
            .map(|(filter, node)| (&**filter, node.as_ref().map_or(&*own_name, |name| name.as_str())))
            .chain(replicated.iter().map(|(filter, node)| (&**filter, &**node)))
            .map(|(filter, node)| (shown(filter), node, filter))
            .filter(|(filter, ..)| topic.as_ref().is_none_or(|wanted| wanted == filter))
            .filter(|(_, node, _)| wanted_node.as_ref().is_none_or(|wanted| wanted == node))
            .filter_map(|(topic, node, filter)| Some((namespace.strip_filter(topic)?, node, filter)))
            .collect();
        let mut routes = Vec::from_iter(routes);
        sort_range(&mut routes, page.skip(), page.limit);
        page.select_from(routes.into_iter().map(|(topic, node, _)| Route { topic: topic.into(), node: node.into() }))
    });
    listing.await.map_err(|_| Refusal::node_down(node.name()))
}

async fn local_subscriptions(node: &Node, id: Option<String>, part: ListRange) -> ListSlice<Subscription> {
    let chosen = id.map_or(ClientSelector::All, ClientSelector::ClientId);
    let selected = select_clients(node, chosen, ListItem::Subscriptions, part).await;
    let mut all = Vec::new();
    for ids in selected.ids.chunks(STEP) {
        all.extend(subscriptions_of(node, ids.into()).await);
    }
    let subscriptions = all.into_iter().skip(selected.skip).take(part.limit);
    ListSlice::new(subscriptions.collect(), selected.count, part)
}

/// Filters the subscriptions of this node, one batch of clients at a time, so that no shard is blocked for long.
async fn matching_subscriptions(node: &Node, query: &SubscriptionFilter, part: ListRange) -> ListSlice<Subscription> {
    let all = ListRange { skip: 0, limit: usize::MAX, bytes: usize::MAX };
    let namespace = query.namespace.clone();
    let chosen = match &query.clientid {
        Some(id) => ClientSelector::ClientId(namespace.qualify(id)),
        None => ClientSelector::Matching(
            namespace.tenant().map(Sieve::tenant),
            Arc::new(move |client| namespace.strip(client.identity.client_id).is_some()),
        ),
    };
    let all = select_clients(node, chosen, ListItem::Subscriptions, all).await;
    let (mut found, mut count) = (Vec::new(), 0);
    for ids in all.ids.chunks(STEP) {
        for subscription in subscriptions_of(node, ids.into()).await {
            if let Some(subscription) = subscription.shown_in(&query.namespace).filter(|it| query.matches(it)) {
                if count >= part.skip && found.len() < part.limit {
                    found.push(subscription);
                }
                count += 1;
            }
        }
    }
    ListSlice::new(found, count, part)
}

/// Returns the subscriptions of these clients, in their order, and then sorted by filter.
async fn subscriptions_of(node: &Node, ids: Arc<[Arc<str>]>) -> Vec<Subscription> {
    let wanted = ids.clone();
    let infos = node.query_all_shards(move |view| view.subscriptions(&wanted));
    let mut all: Vec<broker::SubscriptionInfo> = infos.await.into_iter().flatten().collect();
    all.chunk_by_mut(|a, b| a.client_id == b.client_id).for_each(|own| own.sort_by(|a, b| a.filter.cmp(&b.filter)));
    sort_like(&ids, &mut all, |it| &it.client_id);
    let subscription = |info: broker::SubscriptionInfo| Subscription {
        node: node.name().to_owned(),
        topic: info.filter,
        clientid: info.client_id,
        qos: info.qos,
        no_local: info.no_local,
        retain_as_published: info.retain_as_published,
    };
    all.into_iter().map(subscription).collect()
}

async fn local_subscribe(node: &Node, id: String, filter: String, wanted: WantedOptions) -> bool {
    let WantedOptions { qos, no_local, retain_as_published, skips_retained } = wanted;
    let Some(qos) = QoS::from_bits(qos) else { return false };
    let retain_handling = if skips_retained { RetainHandling::Never } else { RetainHandling::IfNew };
    node.subscribe_client(&id, &filter, SubscriptionOptions { qos, no_local, retain_as_published, retain_handling })
        .await
}

async fn local_unsubscribe(node: &Node, id: String, filter: String) -> bool {
    if node.unsubscribe_client(&id, &filter).await {
        return true;
    }
    let ids: Arc<[Arc<str>]> = [id.as_str().into()].into();
    let is_listed = |one: &Subscription| one.topic == filter || one.emqx4_topic() == filter;
    if !subscriptions_of(node, ids.clone()).await.iter().any(is_listed) {
        // As in 4.4 it is no error if the client lacks the subscription.
        return is_client_listed(node, &id).await;
    }
    // The list shows a filter with the mount point of its client.
    let details = node.client_details(ids).await;
    let Some(own) = details.first().and_then(|(info, ..)| unmounted_filter(&filter, &info.mountpoint)) else {
        return false;
    };
    node.unsubscribe_client(&id, &own).await
}
