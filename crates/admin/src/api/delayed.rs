//! Delayed messages, which wait for their publish time.

use management::Admin;
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{
    Answer, Done, Endpoint, Listing, Namespace, Page, Refusal, Request, Result, Scope, endpoint_table, query,
    query_table,
};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/delayed" [Tenants] list, "Lists the delayed messages of all running nodes, on each node the next one first." -> Listing<DelayedMessage>;
    DELETE "/api/v4/delayed/{id}" [Tenants] delete, "Deletes a delayed message before it is published." -> Done;
};

query_table! {
    "DelayedOfTenant1" ListWithin(namespace: Namespace, part: ListRange) -> ListSlice<DelayedMessage> = |admin| local_delayed(&admin.node, &namespace, part).await;
    "DeleteDelayedOfTenant1" DeleteWithin(namespace: Namespace, key: String) -> bool = |admin| delete_local_delayed(&admin.node, &namespace, &key).await;
    /// Only a node of 0.6 sends this query and the next one.
    "Delayed" ListDelayed(part: ListRange) -> ListSlice<DelayedMessage> = |admin| local_delayed(&admin.node, &Namespace::PLATFORM, part).await;
    "DeleteDelayed" DeleteDelayed(key: String) -> bool = |admin| delete_local_delayed(&admin.node, &Namespace::PLATFORM, &key).await;
}

/// `GET /delayed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DelayedMessage {
    /// Contains the name of the node that keeps the message.
    pub id: String,
    /// The topic under which it will be published.
    pub topic: String,
    pub qos: u8,
    /// Length of the payload in bytes.
    pub size: usize,
    /// The client id.
    pub publisher: String,
    /// Time of its publication, in milliseconds since 1970.
    pub at: u64,
    /// Time at which it has arrived.
    #[serde(default)]
    pub received_at: u64,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::cluster_list(&collect(admin, &request.namespace, page).await?, page)
}

/// Returns a page of the delayed messages of all running nodes.
pub async fn collect(admin: &Admin, namespace: &Namespace, page: Page) -> Result<Listing<DelayedMessage>> {
    paging::collect_page(admin, Scope::Cluster, page, |part| ListWithin(namespace.clone(), part)).await
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("id");
    let unknown = Refusal::not_found(format!("there is no delayed message {id}"));
    let Some((key, node)) = id.split_once('@') else { return Err(unknown) };
    let query = DeleteWithin(request.namespace, key.into());
    let is_deleted = query::change_client(admin, Scope::Node(node.into()), query).await?;
    Answer::ok_if(is_deleted, unknown)
}

async fn local_delayed(node: &Node, namespace: &Namespace, part: ListRange) -> ListSlice<DelayedMessage> {
    let (found, count) = match namespace.tenant() {
        Some(tenant) => node.page_of_delayed(tenant.to_owned(), part.skip, part.limit).await,
        None => (node.list_delayed(part.skip, part.limit).await, node.delayed_count() as usize),
    };
    let message = |(key, message): (u128, mqtt::Message)| {
        let view = message.view();
        DelayedMessage {
            id: format!("{key:032x}@{}", node.name()),
            topic: namespace.show(view.topic),
            qos: view.qos as u8,
            size: view.payload.len(),
            publisher: namespace.show(&String::from_utf8_lossy(view.publisher_id())),
            at: node::delayed::due_time(key).0,
            received_at: view.created.0,
        }
    };
    ListSlice::new(found.into_iter().map(message).collect(), count, part)
}

async fn delete_local_delayed(node: &Node, namespace: &Namespace, key: &str) -> bool {
    let Ok(key) = u128::from_str_radix(key, 16) else { return false };
    let is_reachable = node.find_delayed(key).await.is_some_and(|it| namespace.strip(it.view().topic).is_some());
    (is_reachable || namespace.is_platform()) && node.delete_delayed(key).await
}
