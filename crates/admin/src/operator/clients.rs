//! Clients: the list, and ending a client's session.

use std::sync::Arc;

use crate::api::clients::{Client, ClientCounts, ClientFilter, Clients, Denials};
use crate::api::{ClientQuery, FilteredClient, Listing, Page, Result, Scope};
use broker::ClientFacts;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::{Chosen, Items, Part, STEP, Slice};
use net::socket::SocketTraffic;
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ClientsQuestion {
    /// The clients of one client id, of one user name, or all.
    Clients(Option<String>, Option<String>, Part),
    Kick(String),
    /// The clients that fulfil conditions.
    Matching(Box<ClientQuery>, Part),
}

impl Question for ClientsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            ClientsQuestion::Clients(id, username, part) => {
                let chosen = match (id, username) {
                    (Some(id), _) => Chosen::ClientId(id),
                    (None, Some(name)) => {
                        Chosen::Matching(Arc::new(move |client| client.identity.username == Some(&name)))
                    }
                    (None, None) => Chosen::All,
                };
                json!(node.local_clients(chosen, part).await)
            }
            ClientsQuestion::Kick(id) => json!(node.local_kick(id).await),
            ClientsQuestion::Matching(query, part) => {
                let chosen = Chosen::Matching(Arc::new(move |client| query.matches(&filtered(client))));
                json!(node.local_clients(chosen, part).await)
            }
        }
    }
}

impl Clients for Operator {
    async fn clients(&self, scope: Scope, filter: ClientFilter, page: Page) -> Result<Listing<Client>> {
        let (id, username) = match filter {
            ClientFilter::All => (None, None),
            ClientFilter::ClientId(id) => (Some(id), None),
            ClientFilter::Username(name) => (None, Some(name)),
            ClientFilter::Query(query) => {
                return self.page(scope, page, |part| ClientsQuestion::Matching(query.clone(), part)).await;
            }
        };
        self.page(scope, page, |part| ClientsQuestion::Clients(id.clone(), username.clone(), part)).await
    }

    async fn kick(&self, scope: Scope, clientid: String) -> Result<bool> {
        self.change_client(scope, ClientsQuestion::Kick(clientid)).await
    }
}

impl Operator {
    async fn local_clients(&self, chosen: Chosen, part: Part) -> Slice<Client> {
        let selected = self.select_clients(chosen, Items::Clients, part).await;
        let mut clients = Vec::with_capacity(selected.ids.len());
        for ids in selected.ids.chunks(STEP) {
            clients.extend(self.clients_of(ids.into()).await);
        }
        Slice::new(clients, selected.count, part)
    }

    /// Returns the clients with these ids, sorted by id.
    async fn clients_of(&self, ids: Arc<[Arc<str>]>) -> Vec<Client> {
        let infos = self.ask_all(|reply| ShardCommand::Clients { ids: ids.clone(), reply });
        let mut clients: Vec<Client> = infos
            .await
            .into_iter()
            .flatten()
            .map(|(info, traffic, denials)| client(&self.name, info, traffic, denials))
            .collect();
        clients.sort_by(|a, b| a.clientid.cmp(&b.clientid));
        clients
    }

    async fn local_kick(&self, id: String) -> bool {
        self.change_session(&id, |reply| ShardCommand::Kick { client: id.clone(), reply }).await
    }
}

/// Returns the facts that the conditions of a list are about.
fn filtered<'a>(client: &ClientFacts<'a>) -> FilteredClient<'a> {
    FilteredClient {
        clientid: client.identity.client_id,
        username: client.identity.username.unwrap_or_default(),
        ip_address: client.identity.peer.ip(),
        proto_name: client.proto_name,
        proto_ver: client.proto_ver,
        zone: client.zone,
        connected: client.connected,
        clean_start: client.clean_start,
        created_at_ms: client.created_at,
        connected_at_ms: client.connected_at,
        mqueue_len: client.mqueue_len as u64,
        mqueue_dropped: client.mqueue_dropped,
    }
}

fn client(node: &str, info: broker::ClientInfo, traffic: SocketTraffic, denials: Option<Denials>) -> Client {
    let (received, sent) = (info.messages_in, info.messages_out);
    let ([recv_qos0, recv_qos1, recv_qos2], [send_qos0, send_qos1, send_qos2]) =
        (received.by_qos, sent.by_qos);
    Client {
        node: node.to_owned(),
        clientid: info.client_id,
        username: info.username,
        proto_name: info.proto_name.to_owned(),
        proto_ver: info.proto_ver,
        ip_address: info.peer.ip().to_string(),
        port: info.peer.port(),
        is_bridge: info.is_bridge,
        connected: info.connected,
        created_at_ms: info.created_at,
        connected_at_ms: info.connected_at,
        disconnected_at_ms: info.disconnected_at,
        clean_start: info.clean_start,
        keepalive: info.keepalive,
        expiry_interval: info.expiry_interval,
        zone: info.zone,
        mountpoint: info.mountpoint,
        counts: ClientCounts {
            subscriptions_cnt: info.subscriptions as u64,
            max_subscriptions: info.subscriptions_max as u64,
            inflight: info.inflight as u64,
            max_inflight: info.inflight_max as u64,
            mqueue_len: info.mqueue_len as u64,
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
            recv_dropped: received.dropped,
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
