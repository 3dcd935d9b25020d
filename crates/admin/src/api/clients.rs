//! Clients: the list, and ending a client's session.

use std::future::Future;
use std::sync::Arc;

pub use node::status::{Denials, DeniedAction};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, Done};
use super::client_query::{ClientQuery, FILTERS};
use super::endpoint::{Endpoint, endpoint_table};
use super::page::{Listing, Page};
use super::refusal::{Refusal, Result};
use super::request::{Request, Scope};
use platform::format::local_time;

pub(super) fn endpoints<N: Clients>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/clients" clients, "Lists the clients of the cluster. Filters: clientid, username, conn_state, ip_address, proto_name, proto_ver, clean_start, zone; parts of names (_like_clientid, _like_username); ranges (_gte_… and _lte_… with created_at, connected_at, mqueue_len, mqueue_dropped)." -> Listing<Client> where FILTERS;
        GET "/api/v4/clients/{clientid}" clients, "Finds a client on any node." -> Listing<Client>;
        GET "/api/v4/clients/username/{username}" clients, "Lists the clients of one user name." -> Listing<Client>;
        GET "/api/v4/nodes/{node}/clients" clients, "Lists the clients of one node, with the same filters." -> Listing<Client> where FILTERS;
        GET "/api/v4/nodes/{node}/clients/{clientid}" clients, "Finds a client on one node." -> Listing<Client>;
        GET "/api/v4/nodes/{node}/clients/username/{username}" clients, "Lists the clients of one user name on one node." -> Listing<Client>;
        DELETE "/api/v4/clients/{clientid}" kick, "Disconnects a client and deletes its session, on any node." -> Done;
        DELETE "/api/v4/nodes/{node}/clients/{clientid}" kick, "Disconnects a client and deletes its session, on one node." -> Done;
    }
}

pub trait Clients: Send + Sync + 'static {
    /// Connected clients, and stored sessions without a connection.
    fn clients(
        &self,
        scope: Scope,
        filter: ClientFilter,
        page: Page,
    ) -> impl Future<Output = Result<Listing<Client>>> + Send;

    /// Disconnects a client and deletes its session. Returns false if there was none.
    fn kick(&self, scope: Scope, clientid: String) -> impl Future<Output = Result<bool>> + Send;
}

/// The word of 4.4 for a text that a client does not have.
const NONE: &str = "undefined";

/// The clients that a request is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientFilter {
    All,
    ClientId(String),
    Username(String),
    Query(Box<ClientQuery>),
}

/// `GET /clients`: a client id with a connection, a stored session, or both.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(into = "ClientJson", from = "ClientJson")]
pub struct Client {
    pub node: String,
    pub clientid: String,
    pub username: Option<String>,
    /// `MQTT`, `MQIsdp`.
    pub proto_name: String,
    /// 3, 4, 5.
    pub proto_ver: u8,
    pub ip_address: String,
    pub port: u16,
    pub is_bridge: bool,
    pub connected: bool,
    /// Milliseconds since 1970, like the two below.
    pub created_at_ms: u64,
    pub connected_at_ms: u64,
    /// `None` if the client is connected.
    pub disconnected_at_ms: Option<u64>,
    pub clean_start: bool,
    /// Seconds. 0 switches the keep-alive off.
    pub keepalive: u16,
    /// Seconds.
    pub expiry_interval: u32,
    pub zone: String,
    pub mountpoint: String,
    pub counts: ClientCounts,
}

/// The figures of a client. An older node sends fewer.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClientCounts {
    pub subscriptions_cnt: u64,
    pub max_subscriptions: u64,
    pub inflight: u64,
    pub max_inflight: u64,
    pub mqueue_len: u64,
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

/// A client as JSON. Each instant appears twice: as text, like in 4.4, and exactly.
#[derive(Serialize, Deserialize, JsonSchema)]
struct ClientJson {
    node: String,
    clientid: String,
    /// `undefined` if there is none, like the mount point.
    #[schemars(with = "String")]
    username: Option<String>,
    proto_name: String,
    proto_ver: u8,
    ip_address: String,
    port: u16,
    is_bridge: bool,
    connected: bool,
    created_at: String,
    created_at_ms: u64,
    connected_at: String,
    connected_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    disconnected_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    disconnected_at_ms: Option<u64>,
    clean_start: bool,
    keepalive: u16,
    expiry_interval: u32,
    zone: String,
    mountpoint: String,
    #[serde(flatten)]
    counts: ClientCounts,
}

impl From<Client> for ClientJson {
    fn from(client: Client) -> ClientJson {
        ClientJson {
            created_at: local_time(client.created_at_ms),
            connected_at: local_time(client.connected_at_ms),
            disconnected_at: client.disconnected_at_ms.map(local_time),
            node: client.node,
            clientid: client.clientid,
            username: client.username,
            proto_name: client.proto_name,
            proto_ver: client.proto_ver,
            ip_address: client.ip_address,
            port: client.port,
            is_bridge: client.is_bridge,
            connected: client.connected,
            created_at_ms: client.created_at_ms,
            connected_at_ms: client.connected_at_ms,
            disconnected_at_ms: client.disconnected_at_ms,
            clean_start: client.clean_start,
            keepalive: client.keepalive,
            expiry_interval: client.expiry_interval,
            zone: client.zone,
            mountpoint: client.mountpoint,
            counts: client.counts,
        }
    }
}

impl From<ClientJson> for Client {
    fn from(json: ClientJson) -> Client {
        Client {
            node: json.node,
            clientid: json.clientid,
            username: json.username,
            proto_name: json.proto_name,
            proto_ver: json.proto_ver,
            ip_address: json.ip_address,
            port: json.port,
            is_bridge: json.is_bridge,
            connected: json.connected,
            created_at_ms: json.created_at_ms,
            connected_at_ms: json.connected_at_ms,
            disconnected_at_ms: json.disconnected_at_ms,
            clean_start: json.clean_start,
            keepalive: json.keepalive,
            expiry_interval: json.expiry_interval,
            zone: json.zone,
            mountpoint: json.mountpoint,
            counts: json.counts,
        }
    }
}

async fn clients<N: Clients>(node: Arc<N>, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let filter = match (request.optional_path_part("clientid"), request.optional_path_part("username")) {
        (Some(id), _) => ClientFilter::ClientId(id),
        (None, Some(name)) => ClientFilter::Username(name),
        (None, None) => {
            ClientQuery::of(&request)?.map_or(ClientFilter::All, |query| ClientFilter::Query(Box::new(query)))
        }
    };
    let is_query = matches!(filter, ClientFilter::Query(_));
    let mut listing = node.clients(request.scope(), filter, page).await?;
    if request.is_classic() {
        for client in &mut listing.items {
            client.username.get_or_insert_with(|| NONE.to_owned());
            if client.mountpoint.is_empty() {
                client.mountpoint = NONE.to_owned();
            }
        }
    }
    if is_query && request.is_classic() {
        Answer::filtered_list(&listing, page)
    } else {
        Answer::list(&listing, page)
    }
}

async fn kick<N: Clients>(node: Arc<N>, request: Request) -> Result<Answer> {
    let id = request.path_part("clientid");
    match node.kick(request.scope(), id.clone()).await? {
        true => Answer::ok(),
        false => Err(Refusal::no_client(&id)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::FilteredClient;
    use crate::api::fake::{FakeNode, Server, check_endpoints, client};

    fn filtered(client: &Client) -> FilteredClient<'_> {
        FilteredClient {
            clientid: &client.clientid,
            username: client.username.as_deref().unwrap_or_default(),
            ip_address: client.ip_address.parse().expect("an address"),
            proto_name: &client.proto_name,
            proto_ver: client.proto_ver,
            zone: &client.zone,
            connected: client.connected,
            clean_start: client.clean_start,
            created_at_ms: client.created_at_ms,
            connected_at_ms: client.connected_at_ms,
            mqueue_len: client.counts.mqueue_len,
            mqueue_dropped: client.counts.mqueue_dropped,
        }
    }

    impl Clients for FakeNode {
        async fn clients(&self, scope: Scope, filter: ClientFilter, page: Page) -> Result<Listing<Client>> {
            self.record(format!("clients {scope:?} {filter:?} {} {}", page.page, page.limit));
            let matches = |client: &&Client| match &filter {
                ClientFilter::All => true,
                ClientFilter::ClientId(id) => client.clientid == *id,
                ClientFilter::Username(name) => client.username.as_ref() == Some(name),
                ClientFilter::Query(query) => query.matches(&filtered(client)),
            };
            let found: Vec<Client> = self.clients.iter().filter(matches).cloned().collect();
            Ok(page.of(found.into_iter()))
        }

        async fn kick(&self, scope: Scope, clientid: String) -> Result<bool> {
            self.record(format!("kick {scope:?} {clientid}"));
            Ok(self.clients.iter().any(|client| client.clientid == clientid))
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self", "clientid": "c1", "username": "joe"}));
    }

    #[test]
    fn lists_have_pages_and_clients_have_the_fields_of_4_4() {
        let server = Server::start(FakeNode::with_clients(vec![client("a/b c"), client("z")]));
        let get = |path: &str| server.get(path);
        let page = get("/api/v4/clients?_page=2&_limit=1");
        assert_eq!(page["meta"], json!({"page": 2, "limit": 1, "count": 2, "hasnext": false}));
        assert_eq!(page["data"][0]["clientid"], "z");
        assert_eq!(get("/api/v4/clients?_limit=1")["meta"]["hasnext"], true);
        assert_eq!(get("/api/v4/clients?_page=9")["data"], json!([]));
        let one = &get("/api/v4/clients/a%2Fb%20c")["data"][0];
        assert_eq!(one["subscriptions_cnt"], 1);
        assert_eq!(one["connected_at_ms"], 1_582_249_657_002_u64);
        assert_eq!(one["connected_at"].as_str().map(str::len), Some(19));
        assert_eq!(one.get("disconnected_at"), None);
        assert_eq!(get("/api/v4/clients/none")["data"], json!([]));
        for (query, expected) in [
            ("_like_clientid=b", 1),
            ("_like_clientid=B", 0),
            ("username=joe&conn_state=connected&proto_ver=5&clean_start=true&ip_address=127.0.0.1", 2),
            ("conn_state=idle", 0),
            ("_gte_connected_at=1582249657&_lte_connected_at=1582249658", 2),
            ("_gte_connected_at=1582249658", 0),
            ("_lte_mqueue_len=4", 0),
            ("_=1", 2),
        ] {
            assert_eq!(get(&format!("/api/v4/clients?{query}"))["meta"]["count"], expected, "{query}");
        }
        assert_eq!(get("/api/v4/clients?unknown=1")["code"], 108);
        let wrong = get("/api/v4/clients?proto_ver=x");
        assert_eq!(
            (&wrong["code"], &wrong["message"]),
            (&json!(108), &json!("Can't convert <<\"x\">> to integer type"))
        );
        assert_eq!(server.send("DELETE", "/api/v4/clients/none", "").1["code"], 112);
        assert_eq!(server.node.requests().last().map(String::as_str), Some("kick Cluster none"));
    }
}
