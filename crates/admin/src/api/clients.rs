//! Clients: the list, and ending a client's session.

pub mod filter;
mod order;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker::ProtocolVersion;
use broker::list_index::{ListItem, Sieve};
use management::{Admin, losses};
use node::status::Denials;
use node::{Node, TransportDetails};
use platform::format::local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::client_index::{ClientSelector, STEP, select_clients, sort_like};
use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{
    Answer, Done, Endpoint, Listing, Namespace, Page, Refusal, Request, Result, Scope, endpoint_table, query,
    query_table, silent,
};
use filter::{ClientFilter, FILTERS, TEXT_VERSION};
use order::{DEPTH_MAX, SortKey, SortOrder, local_sort_keys};

/// The placeholder of EMQ X 4.4 for a missing user name, mount point or zone.
const NONE: &str = "undefined";
/// Maximum total length of the client ids in one query, in bytes. A single id may be longer.
const ID_BYTES_MAX: usize = 16 << 10;
/// The query parameter that asks for [`BriefClient`].
pub(crate) const BRIEF: &str = "_brief";

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/clients" [Tenants] clients, "Lists the clients of the cluster. Filters: clientid, username, conn_state, ip_address, proto_name, proto_ver, clean_start, zone; parts of names (_like_clientid, _like_username); ranges (_gte_… and _lte_… with created_at, connected_at, disconnected_at, mqueue_len, mqueue_bytes, mqueue_dropped). _sort names a field to sort by, and _order is asc or desc. _brief=true leaves only the columns of `clients list`." -> Listing<Client> where FILTERS;
    GET "/api/v4/clients/{clientid}" [Tenants] clients, "Finds a client on any node." -> Listing<Client>;
    GET "/api/v4/clients/username/{username}" [Tenants] clients, "Lists the clients of one user name." -> Listing<Client>;
    GET "/api/v4/nodes/{node}/clients" [Tenants] clients, "Lists the clients of one node, with the same filters." -> Listing<Client> where FILTERS;
    GET "/api/v4/nodes/{node}/clients/{clientid}" [Tenants] clients, "Finds a client on one node." -> Listing<Client>;
    GET "/api/v4/nodes/{node}/clients/username/{username}" [Tenants] clients, "Lists the clients of one user name on one node." -> Listing<Client>;
    DELETE "/api/v4/clients/{clientid}" [Tenants] kick, "Disconnects a client and deletes its session, on any node." -> Done;
    DELETE "/api/v4/nodes/{node}/clients/{clientid}" [Tenants] kick, "Disconnects a client and deletes its session, on one node." -> Done;
};

query_table! {
    /// The clients of one client id, of one user name, or all.
    "Clients" ListClients(id: Option<String>, username: Option<String>, part: ListRange) -> ListSlice<Client> = |admin| local_clients(&admin.node, select_by_id_or_username(id, username), part).await;
    "Matching" FilterClients(filter: ClientFilter, part: ListRange) -> ListSlice<Client> = |admin| local_clients(&admin.node, ClientSelector::Matching(filter.sieve(), Arc::new(move |it| filter.matches(it))), part).await;
    "RankClients" RankClients(filter: ClientFilter, order: SortOrder, part: ListRange) -> ListSlice<SortKey> = |admin| local_sort_keys(&admin.node, filter, order, part).await;
    "ClientsById" ClientsById(ids: Vec<String>, part: ListRange) -> ListSlice<Client> = |admin| ListSlice::cut(read_clients(&admin.node, ids.into_iter().take(STEP).map(Arc::from).collect()).await, part);
    "Kick" Kick(id: String) -> bool = |admin| admin.node.kick_client(&id).await;
}

/// `GET /clients`: a client id with a connection, a stored session, or both.
// Each instant appears twice: as local time, like in 4.4, and in milliseconds since 1970.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Client {
    pub node: String,
    pub clientid: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// `undefined` if there is none, like the mount point.
    #[schemars(with = "String")]
    pub username: Option<String>,
    pub proto_name: String,
    pub proto_ver: ProtoVer,
    /// Between nodes a text travels here, and `proto_ver` is a number.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    #[schemars(skip)]
    proto_ver_text: Option<String>,
    pub ip_address: String,
    pub port: u16,
    pub is_bridge: bool,
    pub connected: bool,
    pub created_at: String,
    pub created_at_ms: u64,
    pub connected_at: String,
    pub connected_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub disconnected_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub disconnected_at_ms: Option<u64>,
    pub clean_start: bool,
    pub keepalive: u16,
    pub expiry_interval: u32,
    pub zone: String,
    pub mountpoint: String,
    /// `mqtt:tcp:external`.
    #[serde(default)]
    pub listener: String,
    /// Missing if the client has no attributes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub client_attrs: BTreeMap<String, String>,
    /// The end of its login, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub auth_expire_at: Option<u64>,
    /// The common name and the subject of its certificate.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cn: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub dn: Option<String>,
    /// The host name of its TLS handshake (SNI).
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub peersni: Option<String>,
    #[serde(flatten)]
    pub counts: ClientCounts,
}

impl Client {
    /// Converts the form that travels between nodes into that of an answer.
    fn shown_in(mut self, namespace: &Namespace) -> Client {
        if let Some(text) = self.proto_ver_text.take() {
            self.proto_ver = ProtoVer::Text(text);
        }
        Client { clientid: namespace.show(&self.clientid), mountpoint: namespace.show(&self.mountpoint), ..self }
    }
}

/// A sixth of the bytes of a [`Client`].
#[derive(Serialize)]
struct BriefClient {
    clientid: String,
    username: Option<String>,
    connected: bool,
    node: String,
    ip_address: String,
    subscriptions_cnt: u64,
    mqueue_len: u64,
    inflight: u64,
    connected_at: String,
}

impl From<Client> for BriefClient {
    fn from(Client { clientid, username, connected, node, ip_address, counts, connected_at_ms, .. }: Client) -> Self {
        let (ClientCounts { subscriptions_cnt, mqueue_len, inflight, .. }, connected_at) =
            (counts, local_time(connected_at_ms));
        BriefClient {
            clientid,
            username,
            connected,
            node,
            ip_address,
            subscriptions_cnt,
            mqueue_len,
            inflight,
            connected_at,
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum ProtoVer {
    Number(u8),
    Text(String),
}

/// The metrics of a client.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientCounts {
    pub subscriptions_cnt: u64,
    pub max_subscriptions: u64,
    pub inflight: u64,
    pub max_inflight: u64,
    pub mqueue_len: u64,
    /// Of a connected client, only the messages in memory count.
    pub mqueue_bytes: u64,
    pub max_mqueue: u64,
    pub mqueue_dropped: u64,
    pub awaiting_rel: u64,
    pub max_awaiting_rel: u64,
    /// Bytes of its TCP connection, and segments with data; 0 for other connections.
    pub recv_oct: u64,
    pub recv_cnt: u64,
    /// Packets and messages since it has connected.
    pub recv_pkt: u64,
    pub recv_msg: u64,
    #[serde(rename = "recv_msg.qos0")]
    pub recv_qos0: u64,
    #[serde(rename = "recv_msg.qos1")]
    pub recv_qos1: u64,
    #[serde(rename = "recv_msg.qos2")]
    pub recv_qos2: u64,
    #[serde(rename = "recv_msg.dropped")]
    pub recv_dropped: u64,
    #[serde(rename = "recv_msg.dropped.await_pubrel_timeout")]
    pub recv_not_released: u64,
    pub send_oct: u64,
    pub send_cnt: u64,
    pub send_pkt: u64,
    pub send_msg: u64,
    #[serde(rename = "send_msg.qos0")]
    pub send_qos0: u64,
    #[serde(rename = "send_msg.qos1")]
    pub send_qos1: u64,
    #[serde(rename = "send_msg.qos2")]
    pub send_qos2: u64,
    #[serde(rename = "send_msg.dropped")]
    pub send_dropped: u64,
    #[serde(rename = "send_msg.dropped.expired")]
    pub send_dropped_expired: u64,
    #[serde(rename = "send_msg.dropped.queue_full")]
    pub send_dropped_queue_full: u64,
    #[serde(rename = "send_msg.dropped.too_large")]
    pub send_dropped_too_large: u64,
    /// Of an Erlang process: always 0, like the two below.
    pub mailbox_len: u64,
    pub heap_size: u64,
    pub reductions: u64,
    /// Missing if nothing was denied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl_denied: Option<Denials>,
}

/// Returns the nodes to ask about one client. In a divided cluster an offline session is only on the nodes of its group, so a
/// request to any single node finds it there.
pub(super) async fn scope_of_client(admin: &Admin, scope: Scope, id: Option<String>) -> Scope {
    let Some(id) = id.filter(|_| scope != Scope::Cluster && admin.node.is_divided()) else { return scope };
    let is_offline = find(admin, &Namespace::PLATFORM, &id).await.is_ok_and(|client| !client.connected);
    if is_offline { Scope::Cluster } else { scope }
}

async fn clients(admin: &Admin, request: Request) -> Result<Answer> {
    let (scope, page) = (request.scope(), request.page()?);
    let (id, username) = (request.optional_path_part("clientid"), request.optional_path_part("username"));
    let namespace = &request.namespace;
    let stored_id = id.as_deref().map(|id| namespace.qualify(id));
    let scope = scope_of_client(admin, scope, stored_id.clone()).await;
    let filter = if id.is_none() && username.is_none() { ClientFilter::from_request(&request)? } else { None };
    let mut wanted = filter.clone().unwrap_or_default().within(namespace);
    (wanted.clientid, wanted.username) = (id.or(wanted.clientid), username.clone().or(wanted.username));
    let listing = match SortOrder::from_request(&request)? {
        Some(order) => collect_sorted_page(admin, scope, page, wanted, order).await?,
        None if stored_id.is_some() || (filter.is_none() && namespace.is_platform()) => {
            paging::collect_page(admin, scope, page, |part| ListClients(stored_id.clone(), username.clone(), part))
                .await?
        }
        None => paging::collect_page(admin, scope, page, |part| FilterClients(wanted.clone(), part)).await?,
    };
    let mut listing = listing.map(|client| client.shown_in(namespace));
    if request.query(BRIEF) == Some("true") {
        return Answer::list(&listing.map(BriefClient::from), page);
    }
    for client in &mut listing.items {
        // Times are formatted in the time zone of the node that answers the request.
        client.created_at = local_time(client.created_at_ms);
        client.connected_at = local_time(client.connected_at_ms);
        client.disconnected_at = client.disconnected_at_ms.map(local_time);
        if request.needs_emqx4_format() {
            client.username.get_or_insert_with(|| NONE.to_owned());
            for text in [&mut client.mountpoint, &mut client.zone] {
                if text.is_empty() {
                    text.push_str(NONE);
                }
            }
        }
    }
    Answer::filtered_list(&listing, page, filter.is_some() && request.needs_emqx4_format())
}

/// Returns a page of the clients that pass a filter.
pub async fn list(admin: &Admin, scope: Scope, page: Page, filter: ClientFilter) -> Result<Listing<Client>> {
    let listing = if filter == ClientFilter::default() {
        paging::collect_page(admin, scope, page, |part| ListClients(None, None, part)).await?
    } else {
        paging::collect_page(admin, scope, page, |part| FilterClients(filter.clone(), part)).await?
    };
    Ok(listing.map(|client| client.shown_in(&filter.namespace)))
}

/// Finds a client on any node. While it moves, the node of its connection counts.
pub async fn find(admin: &Admin, namespace: &Namespace, id: &str) -> Result<Client> {
    let query = |part| ListClients(Some(namespace.qualify(id)), None, part);
    let found = paging::collect_page(admin, Scope::Cluster, Page { page: 1, limit: STEP }, query).await?;
    let client = found.items.into_iter().max_by_key(|it| it.connected).ok_or_else(|| Refusal::no_client(id))?;
    Ok(client.shown_in(namespace))
}

/// Collects a page of a sorted list. Each node first sends its sort keys, and then only the clients that are on the page.
async fn collect_sorted_page(
    admin: &Admin,
    scope: Scope,
    page: Page,
    filter: ClientFilter,
    order: SortOrder,
) -> Result<Listing<Client>> {
    let depth = page.skip().saturating_add(page.limit);
    if depth > DEPTH_MAX {
        let text =
            format!("with _sort, _page times _limit must be at most {DEPTH_MAX}; use a filter or the other _order");
        return Err(Refusal::bad_parameter(text));
    }
    let is_cluster = scope == Scope::Cluster;
    let nodes = query::nodes_in(&admin.node, scope).await;
    let (mut ranks, mut count) = (Vec::new(), 0);
    for node in &nodes {
        let query = |part| RankClients(filter.clone(), order, part);
        match paging::collect_page(admin, Scope::Node(node.clone()), Page { page: 1, limit: depth }, query).await {
            Ok(first) => {
                count += first.count;
                ranks.extend(first.items.into_iter().map(|rank| (rank, node)));
                // The sort merges two sorted runs, so it takes linear time.
                ranks.sort_by(|a, b| if order.is_descending { b.cmp(a) } else { a.cmp(b) });
                ranks.truncate(depth);
            }
            Err(_) if is_cluster => silent::record_missing_nodes([node.clone()]),
            Err(refusal) => return Err(refusal),
        }
    }
    let wanted: Vec<_> = ranks.into_iter().skip(page.skip()).map(|(rank, node)| (node, rank.id)).collect();
    let mut found = HashMap::new();
    for node in &nodes {
        let ids: Vec<_> = wanted.iter().filter(|(owner, _)| *owner == node).map(|(_, id)| id.clone()).collect();
        match clients_by_id(admin, node, &ids).await {
            Ok(clients) => found.extend(clients.into_iter().map(|one| ((node, one.clientid.clone()), one))),
            Err(_) if is_cluster => silent::record_missing_nodes([node.clone()]),
            Err(refusal) => return Err(refusal),
        }
    }
    let items: Vec<_> = wanted.iter().filter_map(|key| found.remove(key)).collect();
    // The count leaves out clients that have gone since their sort keys were read.
    Ok(Listing { count: count.saturating_sub(wanted.len() - items.len()), items })
}

async fn clients_by_id(admin: &Admin, node: &str, ids: &[String]) -> Result<Vec<Client>> {
    let longest = ids.iter().map(String::len).fold(1, usize::max);
    let mut clients = Vec::new();
    for ids in ids.chunks((ID_BYTES_MAX / longest).clamp(1, STEP)) {
        let (all, query) = (Page { page: 1, limit: ids.len() }, |part| ClientsById(ids.to_vec(), part));
        clients.extend(paging::collect_page(admin, Scope::Node(node.to_owned()), all, query).await?.items);
    }
    Ok(clients)
}

async fn kick(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("clientid");
    losses::of_clients(admin, [request.client_id()].into()).await?.allow(request.consent)?;
    let is_kicked = query::change_client(admin, request.scope(), Kick(request.client_id())).await?;
    Answer::ok_if(is_kicked, Refusal::no_client(&id))
}

fn select_by_id_or_username(id: Option<String>, username: Option<String>) -> ClientSelector {
    match (id, username) {
        (Some(id), _) => ClientSelector::ClientId(id),
        (None, Some(name)) => ClientSelector::Matching(
            Some(Sieve::username(&name)),
            Arc::new(move |client| client.identity.username == Some(&name)),
        ),
        (None, None) => ClientSelector::All,
    }
}

async fn local_clients(node: &Node, chosen: ClientSelector, part: ListRange) -> ListSlice<Client> {
    let selected = select_clients(node, chosen, ListItem::Clients, part).await;
    let mut clients = Vec::with_capacity(selected.ids.len());
    for ids in selected.ids.chunks(STEP) {
        clients.extend(read_clients(node, ids.into()).await);
    }
    ListSlice::new(clients, selected.count, part)
}

/// Returns the clients with these ids, in that order.
async fn read_clients(node: &Node, ids: Arc<[Arc<str>]>) -> Vec<Client> {
    let (infos, settings) = (node.client_details(ids.clone()).await, node.settings());
    let client = |(info, transport, denials)| {
        client_json(node.name(), with_zone_limits(info, &settings.zones), transport, denials)
    };
    let mut clients = Vec::from_iter(infos.into_iter().map(client));
    sort_like(&ids, &mut clients, |client| &client.clientid);
    clients
}

/// Fills in the limits of an offline client from its zone, because a replicated session does not store them.
fn with_zone_limits(mut info: broker::ClientInfo, zones: &config::Zones) -> broker::ClientInfo {
    if let Some(zone) = zones.get(&info.zone).filter(|_| !info.connected) {
        info.inflight_max = zone.max_inflight.unwrap_or(0).into();
        info.awaiting_rel_max = zone.max_awaiting_rel.unwrap_or(0).into();
        info.subscriptions_max = zone.max_subscriptions.unwrap_or(0);
    }
    info
}

fn client_json(node: &str, info: broker::ClientInfo, transport: TransportDetails, denials: Option<Denials>) -> Client {
    let TransportDetails { traffic, server_name: peersni } = transport;
    let (received, sent) = (info.messages_in, info.messages_out);
    let ([recv_qos0, recv_qos1, recv_qos2], [send_qos0, send_qos1, send_qos2]) = (received.by_qos, sent.by_qos);
    let (number, proto_ver_text) = match info.protocol.version {
        ProtocolVersion::Number(number) => (number, None),
        ProtocolVersion::Text(text) => (TEXT_VERSION, Some(text.as_str().to_owned())),
    };
    let client_attrs = info.attributes().iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let auth_expire_at = info.login_expires_at();
    let names = info.grant.as_ref().and_then(|grant| grant.certificate.as_deref()).cloned().unwrap_or_default();
    let [cn, dn] = names.map(|name| Some(name).filter(|name| !name.is_empty()));
    Client {
        node: node.to_owned(),
        tenant: mqtt::tenant::of(&info.client_id).map(str::to_owned),
        clientid: info.client_id,
        username: info.username,
        proto_name: info.protocol.name().to_owned(),
        proto_ver: ProtoVer::Number(number),
        proto_ver_text,
        ip_address: info.peer.ip().to_string(),
        port: info.peer.port(),
        is_bridge: info.is_bridge,
        connected: info.connected,
        // The node that answers the request makes the texts.
        created_at: String::new(),
        connected_at: String::new(),
        disconnected_at: None,
        created_at_ms: info.created_at,
        connected_at_ms: info.connected_at,
        disconnected_at_ms: info.disconnected_at,
        clean_start: info.clean_start,
        keepalive: info.keepalive,
        expiry_interval: info.expiry_interval,
        zone: info.zone,
        mountpoint: info.mountpoint,
        listener: info.listener,
        client_attrs,
        auth_expire_at,
        cn,
        dn,
        peersni,
        counts: ClientCounts {
            subscriptions_cnt: info.subscriptions as u64,
            max_subscriptions: info.subscriptions_max as u64,
            inflight: info.inflight as u64,
            max_inflight: info.inflight_max as u64,
            mqueue_len: info.mqueue_len as u64,
            mqueue_bytes: info.mqueue_bytes,
            max_mqueue: info.mqueue_max as u64,
            mqueue_dropped: info.mqueue_dropped,
            awaiting_rel: info.awaiting_rel as u64,
            max_awaiting_rel: info.awaiting_rel_max as u64,
            recv_oct: traffic.bytes_in,
            recv_cnt: traffic.segments_in.into(),
            recv_pkt: info.packets_in,
            recv_msg: received.total(),
            recv_qos0,
            recv_qos1,
            recv_qos2,
            recv_dropped: received.dropped.refused,
            recv_not_released: received.dropped.not_released,
            send_oct: traffic.bytes_out,
            send_cnt: traffic.segments_out.into(),
            send_pkt: info.packets_out,
            send_msg: sent.total(),
            send_qos0,
            send_qos1,
            send_qos2,
            send_dropped: sent.dropped.total,
            send_dropped_expired: sent.dropped.expired,
            send_dropped_queue_full: sent.dropped.queue_full,
            send_dropped_too_large: sent.dropped.too_large,
            acl_denied: denials,
            ..ClientCounts::default()
        },
    }
}
