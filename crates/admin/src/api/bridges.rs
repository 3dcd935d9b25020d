//! The bridges of the plugin `emqx_bridge_mqtt`. Each node runs its own bridges.

use std::time::Duration;

use integration::bridge::{BridgeChange, BridgeRole, BridgeStatus, BridgeSubscription, ChangeError};
use integration::delivery::{RelayAnswer, RelayPart};
use integration::link::echoes::EchoQuery;
use management::Admin;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};

/// Time limit for a change of a bridge, which may have to wait for the remote broker.
const CHANGE_LIMIT: Duration = Duration::from_secs(25);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/bridges" list, "Lists the bridges of all running nodes, with their backlogs and errors." -> Vec<BridgeStatus>;
    GET "/api/v4/nodes/{node}/bridges" list, "Lists the bridges of a node." -> Vec<BridgeStatus>;
    GET "/api/v4/nodes/{node}/bridges/{name}" show, "Returns one bridge of a node." -> BridgeStatus;
    PUT "/api/v4/nodes/{node}/bridges/{name}/start" change(BridgeChange::Start), "Starts a bridge. If it cannot connect, the answer says why, and it keeps trying." -> Done;
    PUT "/api/v4/nodes/{node}/bridges/{name}/stop" change(BridgeChange::Stop), "Disconnects a bridge. It still queues messages." -> Done;
    POST "/api/v4/nodes/{node}/bridges/{name}/forwards" add_forward, "Forwards one more filter, until the plugin is reloaded." (BridgeForward) -> Done;
    DELETE "/api/v4/nodes/{node}/bridges/{name}/forwards/{topic}" delete(BridgeChange::DeleteForward), "Ends the forwarding of a filter." -> Done;
    POST "/api/v4/nodes/{node}/bridges/{name}/subscriptions" add_subscription, "Subscribes at the other broker, until the plugin is reloaded." (BridgeSubscription) -> Done;
    DELETE "/api/v4/nodes/{node}/bridges/{name}/subscriptions/{topic}" delete(BridgeChange::DeleteSubscription), "Unsubscribes at the other broker." -> Done;
};

query_table! {
    "Bridges" ListBridges -> Vec<BridgeStatus> = |admin| admin.integration.bridges.list().await;
    "ChangeBridge" ChangeBridge(name: String, change: BridgeChange) -> std::result::Result<bool, ChangeError> =
        |admin| admin.integration.bridges.apply_change(&name, change).await;
    /// The bridges of other nodes send this query and the next two.
    "BridgeEchoes" ClaimEchoes(claim: EchoQuery) -> Option<Vec<bool>> = |_| claim.answer();
    "BridgeRole" PollBridgeRole(name: String) -> BridgeRole = |admin| admin.integration.bridges.role(&name);
    "BridgeRelay" Relay(part: RelayPart) -> RelayAnswer = |admin| admin.integration.bridges.relay(part).await;
}

#[derive(Deserialize, JsonSchema)]
struct BridgeForward {
    /// A topic filter, which may be shared.
    topic: String,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let nodes = query::ask_scope(admin, request.scope(), ListBridges).await?;
    Answer::items(nodes.into_iter().flat_map(|(_, bridges)| bridges))
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&find_bridge(admin, &request).await?)
}

pub(super) async fn find_bridge(admin: &Admin, request: &Request) -> Result<BridgeStatus> {
    let (name, all) =
        (request.path_part("name"), query::ask_one(admin, request.single_node_scope(), ListBridges).await?);
    all.into_iter().find(|bridge| bridge.name == name).ok_or_else(|| not_found(&name))
}

fn not_found(name: &str) -> Refusal {
    Refusal::not_found(format!("there is no bridge {name}, or emqx_bridge_mqtt is not loaded"))
}

async fn add_forward(admin: &Admin, request: Request) -> Result<Answer> {
    change(admin, BridgeChange::AddForward(request.body::<BridgeForward>()?.topic), request).await
}

async fn add_subscription(admin: &Admin, request: Request) -> Result<Answer> {
    change(admin, BridgeChange::AddSubscription(request.body()?), request).await
}

async fn delete(admin: &Admin, of_topic: fn(String) -> BridgeChange, request: Request) -> Result<Answer> {
    change(admin, of_topic(request.path_part("topic")), request).await
}

async fn change(admin: &Admin, change: BridgeChange, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    let (node, query) = (request.single_node_scope(), ChangeBridge(name.clone(), change));
    match query::ask_one_within(admin, node, CHANGE_LIMIT, query).await? {
        Ok(true) => Answer::ok(),
        Ok(false) => Err(Refusal::new(Code::Unknown, "already_started", format!("{name} is connected already"))),
        Err(ChangeError::NotFound) => Err(not_found(&name)),
        Err(ChangeError::Failed(why)) => Err(Refusal::failed(why)),
    }
}
