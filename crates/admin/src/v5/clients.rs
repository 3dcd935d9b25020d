//! Clients, and their caches of the ACL.

use std::sync::Arc;

use config::Settings;
use management::{Admin, losses};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::listeners::short_id;
use super::time::{parse_ms, rfc3339_ms};
use super::v4::forward;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::acl::CachedDecision;
use crate::api::clients::filter::{ClientFilter, Range};
use crate::api::clients::{self, Client};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "clients" [Tenants] Viewer list, "Lists the clients. Filters: node, clientid and username (both may repeat), ip_address, conn_state, clean_start, proto_ver, like_clientid, like_username, and gte_ or lte_ with created_at or connected_at. `fields` selects fields.";
    GET "clients/{clientid}" [Tenants] Viewer show, "Returns a client.";
    DELETE "clients/{clientid}" [Tenants] Operator forward(KICK), "Disconnects a client and deletes its session.";
    POST "clients/kickout/bulk" [Tenants] Operator kick_all, "Does the same for a list of client ids. Unknown ones are no error.";
    PUT "clients/{clientid}/keepalive" [Tenants] Operator set_keepalive, "Changes the keep-alive of a connected client. Field: interval.";
    GET "clients/{clientid}/authorization/cache" [Tenants] Viewer acl_cache, "Lists the cached decisions about a client.";
    DELETE "clients/{clientid}/authorization/cache" [Tenants] Operator forward("DELETE clients/{clientid}/acl_cache"), "Clears the ACL cache of a client.";
    DELETE "authorization/cache" Operator forward("DELETE acl-cache"), "Clears the ACL caches on all nodes.";
};

const KICK: &str = "DELETE clients/{clientid}";
/// Maximum number of client ids and user names in the filters of one request.
const NAMES_MAX: usize = 1_000;
/// The unit of `heap_size`.
const WORD_BYTES: u64 = 8;

/// The names of version 5 for those of [`clients::ClientCounts`].
const RENAMED_COUNTS: [(&str, &str); 5] = [
    ("max_subscriptions", "subscriptions_max"),
    ("inflight", "inflight_cnt"),
    ("max_inflight", "inflight_max"),
    ("max_mqueue", "mqueue_max"),
    ("awaiting_rel", "awaiting_rel_cnt"),
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keepalive {
    interval: u16,
}

fn client_json(client: &Client, settings: &Settings) -> Map<String, Value> {
    let listener = short_id(&client.listener).unwrap_or(&client.listener);
    let authentication = settings.effective_value(&format!("listener.{}.enable_authn", listener.replacen(':', ".", 1)));
    let counts = &client.counts;
    let unless_zero = |limit: u64| if limit == 0 { json!("infinity") } else { json!(limit) };
    let described = json!({
        "clientid": client.clientid,
        "username": client.username,
        "node": client.node,
        "connected": client.connected,
        "created_at": rfc3339_ms(client.created_at_ms),
        "connected_at": rfc3339_ms(client.connected_at_ms),
        "ip_address": client.ip_address,
        "port": client.port,
        "listener": listener,
        "proto_name": client.proto_name,
        "proto_ver": client.proto_ver,
        "is_bridge": client.is_bridge,
        "clean_start": client.clean_start,
        "keepalive": client.keepalive,
        "expiry_interval": client.expiry_interval,
        "is_persistent": client.expiry_interval > 0,
        "is_expired": false,
        // The field means the `durable_sessions` of version 5, whose clients have other fields.
        "durable": false,
        "mountpoint": Some(&client.mountpoint).filter(|text| !text.is_empty()),
        "client_attrs": client.client_attrs,
        "auth_expire_at": client.auth_expire_at,
        "enable_authn": authentication != Some("false"),
        "peersni": client.peersni,
        "subscriptions_max": unless_zero(counts.max_subscriptions),
        "awaiting_rel_max": unless_zero(counts.max_awaiting_rel),
        // A client has no Erlang process. These are the nearest measures of its backlog, memory and work (decisions/migration.md#measured-fields-of-version-5).
        "mailbox_len": counts.mqueue_len,
        "heap_size": counts.mqueue_bytes.div_ceil(WORD_BYTES),
        "reductions": counts.recv_pkt + counts.send_pkt,
    });
    let (Value::Object(mut json), Value::Object(counts)) = (described, json!(counts)) else { return Map::new() };
    for (name, count) in counts {
        let name = RENAMED_COUNTS.iter().find(|(own, _)| *own == name).map_or(name.as_str(), |(_, other)| *other);
        if !["max_awaiting_rel", "mqueue_bytes", "acl_denied"].contains(&name) {
            json.entry(name).or_insert(count);
        }
    }
    for (field, name) in [("cn", &client.cn), ("dn", &client.dn), ("tenant", &client.tenant)] {
        json.extend(name.as_deref().map(|name| (field.to_owned(), name.into())));
    }
    json.extend(client.disconnected_at_ms.map(|at| ("disconnected_at".to_owned(), rfc3339_ms(at).into())));
    json
}

fn read_filter(request: &Request) -> Result<ClientFilter> {
    let text = |name: &str| request.query(name).map(str::to_owned);
    let time = |name: String| request.query(&name).map(|text| parse_ms(&name, text)).transpose();
    let range = |name: &str| -> Result<Range> { Ok((time(format!("gte_{name}"))?, time(format!("lte_{name}"))?)) };
    let mut filter = ClientFilter::default().within(&request.namespace);
    (filter.clientids, filter.usernames) = (request.query_values("clientid"), request.query_values("username"));
    (filter.like_clientid, filter.like_username) = (text("like_clientid"), text("like_username"));
    (filter.ip_address, filter.conn_state) = (text("ip_address"), text("conn_state"));
    (filter.clean_start, filter.proto_ver) = (request.query_as("clean_start")?, request.query_as("proto_ver")?);
    (filter.created_at, filter.connected_at) = (range("created_at")?, range("connected_at")?);
    if filter.conn_state.as_deref().is_some_and(|state| !["connected", "idle", "disconnected"].contains(&state)) {
        return Err(Error::bad_request("conn_state must be connected, idle or disconnected"));
    }
    if filter.clientids.len() + filter.usernames.len() > NAMES_MAX {
        return Err(Error::bad_request(format!("a request may name {NAMES_MAX} client ids and user names")));
    }
    Ok(filter)
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let (page, filter) = (request.page()?, read_filter(&request)?);
    let is_counted = filter.like_clientid.is_none() && filter.like_username.is_none();
    let fields = request.query("fields").filter(|fields| *fields != "all");
    let settings = admin.node.settings();
    let selected = |client: Client| {
        let mut json = client_json(&client, &settings);
        json.retain(|name, _| fields.is_none_or(|fields| fields.split(',').any(|field| field.trim() == name)));
        json
    };
    let listing = clients::list(admin, request.scope(), page, filter).await?.map(selected);
    if is_counted { Reply::page(&listing, page) } else { Reply::uncounted_page(&listing, page) }
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    let client = clients::find(admin, &request.namespace, &request.path_part("clientid")).await?;
    Reply::ok(&client_json(&client, &admin.node.settings()))
}

async fn kick_all(admin: &Arc<Admin>, mut request: Request) -> Result<Reply> {
    let ids: Vec<String> = request.body()?;
    let stored_ids = ids.iter().map(|id| request.namespace.qualify(id)).collect();
    losses::of_clients(admin, stored_ids).await?.allow(request.consent())?;
    // A member that is down fails each id that is not found. That must not spare the clients behind it in the list.
    let mut failure = None;
    for id in ids {
        request.path.insert("clientid", id);
        let error = request.call_v4(admin, KICK, Value::Null).await.err();
        failure = failure.or(error.filter(|error| error.code != "CLIENTID_NOT_FOUND"));
    }
    failure.map_or_else(Reply::no_content, Err)
}

async fn set_keepalive(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let Keepalive { interval } = request.body()?;
    request.call_v4(admin, "PUT clients/{clientid}/keepalive", json!({"interval": interval})).await?;
    show(admin, request).await
}

async fn acl_cache(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let all: Vec<CachedDecision> = request.read_v4(admin, "GET clients/{clientid}/acl_cache").await?;
    let json = |decision: CachedDecision| {
        let mut access = json!({"action_type": decision.access, "qos": decision.qos});
        if decision.access == "publish" {
            access["retain"] = decision.retain.into();
        }
        json!({"access": access, "topic": decision.topic, "result": decision.result, "updated_time": decision.updated_time})
    };
    Reply::ok(&all.into_iter().map(json).collect::<Vec<_>>())
}
