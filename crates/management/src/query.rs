//! Queries to the nodes of the cluster, for requests that are not about this node alone.
//!
//! Nodes exchange JSON: a query is `"Name"`, `{"Name":field}` or `{"Name":[fields]}`. Versions that run in one cluster must agree on
//! it. A node does not reply to a query that it does not know.
//!
//! There are over a hundred types of query. The functions that are generic over them are therefore thin, and leave the work to
//! functions that take an [`AnyQuery`]. That keeps the program small and its build short.

use std::any::Any;
use std::pin::Pin;
use std::time::Duration;

use cluster::{Cause, NodeName};
use node::Node;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::refusal::{Refusal, Result};
use crate::{Admin, silent};

/// Usual time limit for the reply of another node.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a reply to another node, in bytes.
pub const REPLY_BYTES_MAX: usize = 1 << 20;

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The nodes that a request is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The node that answers the request.
    ThisNode,
    /// A member of the cluster, by name. If it does not answer, the request fails with [`Refusal::node_down`].
    Node(String),
    /// All running nodes.
    Cluster,
}

/// A query to one node. [`query_table`] implements it.
pub trait Query: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// The name of the query in JSON. It is unique among all queries.
    const NAME: &str;
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// Computes this node's reply to the query.
    fn reply(self, admin: &Admin) -> impl Future<Output = Self::Reply> + Send;
}

/// A [`Query`] of any type.
trait AnyQuery: Send + Sync {
    fn encode(&self) -> Vec<u8>;
    fn reply_here<'a>(&self, admin: &'a Admin) -> BoxFuture<'a, AnyReply>;
    fn encode_reply(&self, reply: AnyReply) -> Option<Vec<u8>>;
    fn decode_reply(&self, body: &[u8]) -> AnyOutcome;
}

/// The [`Query::Reply`] of an [`AnyQuery`].
type AnyReply = Box<dyn Any + Send>;
type AnyOutcome = std::result::Result<AnyReply, Cause>;

impl<Q: Query> AnyQuery for Q {
    fn encode(&self) -> Vec<u8> {
        let has_fields = size_of::<Q>() > 0;
        encode(Q::NAME, has_fields.then(|| json!(self)))
    }

    fn reply_here<'a>(&self, admin: &'a Admin) -> BoxFuture<'a, AnyReply> {
        let query = self.clone();
        Box::pin(async move { Box::new(query.reply(admin).await) as AnyReply })
    }

    fn encode_reply(&self, reply: AnyReply) -> Option<Vec<u8>> {
        serde_json::to_vec(&typed::<Q::Reply>(reply)).ok()
    }

    fn decode_reply(&self, body: &[u8]) -> AnyOutcome {
        Ok(Box::new(serde_json::from_slice::<Q::Reply>(body).map_err(|_| Cause::NotSupported)?))
    }
}

fn typed<R: Any>(reply: AnyReply) -> R {
    *reply.downcast().expect("a query gets a reply of its own type")
}

/// Declares the queries of a topic, and their list `QUERIES`. Each row is `"Name" Type(field: Type) -> Reply = |admin| reply;`.
#[macro_export]
macro_rules! query_table {
    ($($(#[$doc:meta])* $name:literal $query:ident $(($($field:ident: $type:ty),+))? -> $reply:ty = |$admin:pat_param| $body:expr;)*) => {
        pub const QUERIES: &[$crate::query::Responder] = &[$($crate::query::Responder::for_query::<$query>()),*];
        $(
            $(#[$doc])*
            #[derive(Clone, serde::Serialize, serde::Deserialize)]
            pub(crate) struct $query $(($(pub $type),+))?;

            impl $crate::query::Query for $query {
                const NAME: &str = $name;
                type Reply = $reply;

                async fn reply(self, $admin: &$crate::Admin) -> $reply {
                    $(let $query($($field),+) = self;)?
                    $body
                }
            }
        )*
    };
}

/// Replies to one kind of query from other nodes.
pub struct Responder {
    pub name: &'static str,
    /// Reads the fields of a query. `None` if they are invalid.
    read: fn(Value) -> Option<Box<dyn AnyQuery>>,
}

impl Responder {
    pub const fn for_query<Q: Query>() -> Responder {
        Responder { name: Q::NAME, read: |fields| Some(Box::new(Q::deserialize(fields).ok()?)) }
    }

    /// Computes the encoded reply from the fields of a query. `None` if the fields are invalid.
    pub async fn reply(&self, admin: &Admin, fields: Value) -> Option<Vec<u8>> {
        let query = (self.read)(fields)?;
        query.encode_reply(query.reply_here(admin).await)
    }

    /// Reads the fields of a query, and encodes the query again. Tests compare the result with the released format.
    pub fn round_trip(&self, fields: Value) -> Vec<u8> {
        (self.read)(fields).expect(self.name).encode()
    }
}

fn encode(name: &str, fields: Option<Value>) -> Vec<u8> {
    fields.map_or_else(|| json!(name), |fields| json!({name: fields})).to_string().into_bytes()
}

/// Returns the name and the fields of a query.
pub fn decode(body: &[u8]) -> Option<(String, Value)> {
    match serde_json::from_slice(body).ok()? {
        Value::String(name) => Some((name, Value::Null)),
        Value::Object(query) if query.len() == 1 => query.into_iter().next(),
        _ => None,
    }
}

/// The reply of a node, or the reason why there is none.
pub type Outcome<Q> = std::result::Result<<Q as Query>::Reply, Cause>;

/// Sends a query to another node at once. The result is `None` if the name is invalid or this node stops.
pub fn send<Q: Query>(
    node: &Node,
    to: &str,
    limit: Duration,
    query: &Q,
) -> impl Future<Output = Option<Outcome<Q>>> + use<Q> {
    let sent = send_any(node, to, limit, query);
    async move { Some(sent.await?.and_then(|body| serde_json::from_slice(&body).map_err(|_| Cause::NotSupported))) }
}

fn send_any(
    node: &Node,
    to: &str,
    limit: Duration,
    query: &dyn AnyQuery,
) -> impl Future<Output = Option<std::result::Result<Vec<u8>, Cause>>> + use<> {
    let sent = NodeName::parse(to).ok().map(|name| node.ask_member(name, query.encode(), limit));
    async move { sent?.await.ok() }
}

/// Returns the names of the running nodes in a scope. Records stopped members as missing from the current answer.
pub async fn nodes_in(node: &Node, scope: Scope) -> Vec<String> {
    match scope {
        Scope::ThisNode => vec![node.name().to_owned()],
        Scope::Node(name) => vec![name],
        Scope::Cluster => {
            let status = node.cluster_status().await;
            silent::record_missing_nodes(status.stopped_nodes);
            status.running_nodes
        }
    }
}

/// Returns the names of the other running nodes, and records the stopped ones like [`nodes_in`].
pub async fn running_peers(node: &Node) -> Vec<String> {
    nodes_in(node, Scope::Cluster).await.into_iter().filter(|name| name != node.name()).collect()
}

/// Queries the nodes in a scope at the same time. Returns the name and the outcome of each.
pub async fn query_scope_outcomes<Q: Query>(
    admin: &Admin,
    scope: Scope,
    limit: Duration,
    query: Q,
) -> Result<Vec<(String, Outcome<Q>)>> {
    let mut all = Vec::new();
    for (name, outcome) in query_scope_any(admin, scope, limit, &query).await? {
        all.push((name, outcome.map(typed)));
    }
    Ok(all)
}

async fn query_scope_any(
    admin: &Admin,
    scope: Scope,
    limit: Duration,
    query: &dyn AnyQuery,
) -> Result<Vec<(String, AnyOutcome)>> {
    let is_cluster = scope == Scope::Cluster;
    let outcomes = query_nodes_any(admin, nodes_in(&admin.node, scope).await, limit, query).await;
    let checked = outcomes.into_iter().map(|(name, outcome)| match outcome {
        // A node that has left is an error only if it alone was queried. In a cluster-wide query it may have just left.
        Some(Err(Cause::NodeNotInCluster)) if !is_cluster => Err(Refusal::node_down(&name)),
        Some(outcome) => Ok((name, outcome)),
        None => Err(Refusal::node_down(&name)),
    });
    checked.collect()
}

/// Queries `nodes` at the same time. The reply is `None` for a node that does not answer in time.
pub async fn query_nodes<Q: Query>(
    admin: &Admin,
    nodes: &[String],
    limit: Duration,
    query: Q,
) -> Vec<(String, Option<Q::Reply>)> {
    let outcomes = query_nodes_any(admin, nodes.to_vec(), limit, &query).await;
    outcomes.into_iter().map(|(name, outcome)| (name, outcome.and_then(|it| it.ok()).map(typed))).collect()
}

/// An outcome is `None` if the node name is invalid or this node stops, as for [`send`].
/// The future is boxed, so that those of its many callers stay small.
fn query_nodes_any<'a>(
    admin: &'a Admin,
    nodes: Vec<String>,
    limit: Duration,
    query: &'a dyn AnyQuery,
) -> BoxFuture<'a, Vec<(String, Option<AnyOutcome>)>> {
    Box::pin(async move {
        let node = &admin.node;
        let start = |name: String| ((name != node.name()).then(|| send_any(node, &name, limit, query)), name);
        let pending: Vec<_> = nodes.into_iter().map(start).collect();
        let mut outcomes = Vec::new();
        for (sent, name) in pending {
            let outcome = match sent {
                None => Some(Ok(query.reply_here(admin).await)),
                Some(sent) => sent.await.map(|body| query.decode_reply(&body?)),
            };
            if matches!(&outcome, Some(Err(cause)) if *cause != Cause::NodeNotInCluster) {
                silent::record_missing_nodes([name.clone()]);
            }
            outcomes.push((name, outcome));
        }
        outcomes
    })
}

/// Returns the names and replies of the nodes in a scope. If the scope is a single node, a missing reply is an error.
pub async fn ask_scope<Q: Query>(admin: &Admin, scope: Scope, query: Q) -> Result<Vec<(String, Q::Reply)>> {
    // This is compiled for each query, and a loop is far less code than `collect`.
    let mut all = Vec::new();
    for (name, reply) in ask_scope_any(admin, scope, &query).await? {
        all.push((name, typed(reply)));
    }
    Ok(all)
}

async fn ask_scope_any(admin: &Admin, scope: Scope, query: &dyn AnyQuery) -> Result<Vec<(String, AnyReply)>> {
    let is_cluster = scope == Scope::Cluster;
    let mut replies = Vec::new();
    for (node, outcome) in query_scope_any(admin, scope, TIMEOUT, query).await? {
        match outcome {
            Ok(reply) => replies.push((node, reply)),
            Err(cause) if is_cluster => tracing::warn!(%node, %cause, "a member did not answer"),
            Err(_) => return Err(Refusal::node_down(&node)),
        }
    }
    Ok(replies)
}

/// Returns the replies of all running nodes.
pub async fn ask_cluster<Q: Query>(admin: &Admin, query: Q) -> Result<Vec<Q::Reply>> {
    let mut all = Vec::new();
    for (_, reply) in ask_scope_any(admin, Scope::Cluster, &query).await? {
        all.push(typed(reply));
    }
    Ok(all)
}

/// Returns the replies of those of `nodes` that answer in time.
pub async fn ask_nodes<Q: Query>(
    admin: &Admin,
    nodes: Vec<String>,
    limit: Duration,
    query: Q,
) -> Vec<(String, Q::Reply)> {
    let outcomes = query_nodes_any(admin, nodes, limit, &query).await;
    outcomes.into_iter().filter_map(|(name, outcome)| Some((name, typed(outcome?.ok()?)))).collect()
}

/// Returns the reply of a single node.
pub async fn ask_one<Q: Query>(admin: &Admin, node: Scope, query: Q) -> Result<Q::Reply> {
    ask_one_any(admin, node, TIMEOUT, &query).await.map(typed)
}

/// Like [`ask_one`], with another time limit.
pub async fn ask_one_within<Q: Query>(admin: &Admin, node: Scope, limit: Duration, query: Q) -> Result<Q::Reply> {
    ask_one_any(admin, node, limit, &query).await.map(typed)
}

async fn ask_one_any(admin: &Admin, node: Scope, limit: Duration, query: &dyn AnyQuery) -> Result<AnyReply> {
    let (name, outcome) = query_scope_any(admin, node, limit, query).await?.pop().ok_or_else(Refusal::stopping)?;
    outcome.map_err(|_| Refusal::node_down(&name))
}

/// Requests a change of one client. Returns true if a node has made it, and false if no node has the client.
pub async fn change_client(admin: &Admin, scope: Scope, query: impl Query<Reply = bool>) -> Result<bool> {
    Ok(find_client(admin, scope, query, |is_done| *is_done).await?.is_some())
}

/// Returns the reply of the node that has a client; `None` if no node has it. If the client is not found and a member is
/// down or does not reply, the result is an error, because the client may be on that member.
pub async fn find_client<Q: Query>(
    admin: &Admin,
    scope: Scope,
    query: Q,
    has_client: fn(&Q::Reply) -> bool,
) -> Result<Option<Q::Reply>> {
    let has_client = |reply: &AnyReply| reply.downcast_ref().is_some_and(has_client);
    Ok(find_client_any(admin, scope, &query, &has_client).await?.map(typed))
}

async fn find_client_any(
    admin: &Admin,
    scope: Scope,
    query: &dyn AnyQuery,
    has_client: &(dyn Fn(&AnyReply) -> bool + Sync),
) -> Result<Option<AnyReply>> {
    let mut silent = if scope == Scope::Cluster { admin.node.cluster_status().await.stopped_nodes } else { Vec::new() };
    for (node, outcome) in query_scope_any(admin, scope, TIMEOUT, query).await? {
        match outcome {
            Ok(reply) if has_client(&reply) => return Ok(Some(reply)),
            Ok(_) => {}
            Err(_) => silent.push(node),
        }
    }
    let Some(node) = silent.first() else { return Ok(None) };
    let verb = if silent.len() == 1 { "does" } else { "do" };
    let message = format!("{} {verb} not answer, and the client may be there", silent.join(", "));
    Err(Refusal { message, ..Refusal::node_down(node) })
}

/// Returns the first items, as long as their sizes add up to at most `bytes_max`.
pub fn fitting<T>(
    items: impl IntoIterator<Item = T>,
    mut bytes_max: usize,
    size: impl Fn(&T) -> usize,
) -> impl Iterator<Item = T> {
    items.into_iter().take_while(move |item| bytes_max.checked_sub(size(item)).map(|left| bytes_max = left).is_some())
}
