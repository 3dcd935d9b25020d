//! Nodes: state, version, load, gauges and counters.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::Text;
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Nodes>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/status" status, "Returns whether the node runs, as text: 200 once its listeners are open, otherwise 503." -> Text;
        GET "/api/v4/brokers" brokers, "Lists version and uptime of all running nodes." -> Vec<Broker>;
        GET "/api/v4/brokers/{node}" brokers, "Returns version and uptime of one node." -> Broker;
        GET "/api/v4/nodes" nodes, "Lists load, memory and connections of all members. Stopped members have only a name." -> Vec<NodeInfo>;
        GET "/api/v4/nodes/{node}" nodes, "Returns load, memory and connections of one node." -> NodeInfo;
        GET "/api/v4/stats" stats, "Lists the gauges of all running nodes." -> Vec<NodeStats>;
        GET "/api/v4/nodes/{node}/stats" stats, "Returns the gauges of one node." -> BTreeMap<String, u64>;
        GET "/api/v4/metrics" metrics, "Lists the counters of all running nodes." -> Vec<NodeMetrics>;
        GET "/api/v4/nodes/{node}/metrics" metrics, "Returns the counters of one node." -> BTreeMap<String, u64>;
        GET "/api/v4/vm" vm, "Returns the resources that the node's process uses." -> Vm;
    }
}

pub trait Nodes: Send + Sync + 'static {
    /// Version, uptime and the like. [`Scope::ThisNode`] always returns exactly one item.
    fn brokers(&self, scope: Scope) -> impl Future<Output = Result<Vec<Broker>>> + Send;

    /// Load, memory and connections. [`Scope::Cluster`] includes stopped members.
    fn nodes(&self, scope: Scope) -> impl Future<Output = Result<Vec<NodeInfo>>> + Send;

    /// Gauges such as `connections.count`.
    fn stats(&self, scope: Scope) -> impl Future<Output = Result<Vec<NodeStats>>> + Send;

    /// Counters such as `messages.received`.
    fn metrics(&self, scope: Scope) -> impl Future<Output = Result<Vec<NodeMetrics>>> + Send;

    /// Resources that this process uses.
    fn vm(&self) -> impl Future<Output = Result<Vm>> + Send;
}

/// `GET /brokers`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Broker {
    pub node: String,
    /// `Running`, `Starting` or `Stopping`.
    pub node_status: String,
    pub version: String,
    /// `4 minutes, 52 seconds`.
    pub uptime: String,
    pub sysdescr: String,
    /// Exists for programs that read it. FlockMQ does not use Erlang.
    pub otp_release: String,
    /// Local time, `2020-02-21 09:39:58`.
    pub datetime: String,
}

/// `GET /nodes`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum NodeInfo {
    Running(Box<RunningNode>),
    /// A running member that did not answer.
    Silent {
        node: String,
        error: String,
    },
    Stopped {
        name: String,
        node: String,
        /// `Stopped`.
        node_status: String,
    },
}

/// A running member in `GET /nodes`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunningNode {
    pub name: String,
    pub node: String,
    pub node_status: String,
    pub version: String,
    pub uptime: String,
    pub otp_release: String,
    pub load1: String,
    pub load5: String,
    pub load15: String,
    /// `96.75M`.
    pub memory_total: String,
    pub memory_used: String,
    pub process_available: u64,
    pub process_used: u64,
    pub max_fds: u64,
    pub connections: u64,
    pub live_connections: u64,
}

/// `GET /stats`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStats {
    pub node: String,
    pub stats: BTreeMap<String, u64>,
}

/// `GET /metrics`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMetrics {
    pub node: String,
    pub metrics: BTreeMap<String, u64>,
}

/// `GET /vm`: the five groups of `emqx_ctl vm`, in the order of its output.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Vm {
    /// `load1`, `load5`, `load15`: numbers as text, `0.25`.
    pub load: Map<String, Value>,
    /// `total` and its parts, in bytes.
    pub memory: Map<String, Value>,
    /// `limit`, `count`.
    pub process: Map<String, Value>,
    /// `max_fds`, `active_fds`.
    pub io: Map<String, Value>,
    /// `count`, `limit`.
    pub ports: Map<String, Value>,
}

async fn status<N: Nodes>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.own_name;
    let brokers = node.brokers(Scope::ThisNode).await?;
    Ok(if brokers.first().is_some_and(|broker| broker.node_status == "Running") {
        Answer::Text(StatusCode::OK, format!("Node {name} is started\nemqx is running"))
    } else {
        Answer::Text(StatusCode::SERVICE_UNAVAILABLE, format!("Node {name} is starting\nemqx is not_running"))
    })
}

async fn brokers<N: Nodes>(node: Arc<N>, request: Request) -> Result<Answer> {
    let scope = request.scope();
    Answer::by_node(&scope, node.brokers(scope.clone()).await?)
}

async fn nodes<N: Nodes>(node: Arc<N>, request: Request) -> Result<Answer> {
    let scope = request.scope();
    match node.nodes(scope.clone()).await {
        // For 4.4 this is no failure.
        Err(Refusal { error, node: Some(node), .. }) if request.is_classic() && error == "nodedown" => {
            Answer::data(&NodeInfo::Silent { node, error })
        }
        all => Answer::by_node(&scope, all?),
    }
}

/// The refusal of 4.4 for the figures of a node that is down has no number.
fn unnumbered(refusal: Refusal) -> Refusal {
    if refusal.error == "nodedown" { Refusal { code: Code::Unnumbered, ..refusal } } else { refusal }
}

async fn stats<N: Nodes>(node: Arc<N>, request: Request) -> Result<Answer> {
    let scope = request.scope();
    let all = node.stats(scope.clone()).await.map_err(unnumbered)?;
    match scope {
        Scope::Cluster => Answer::data(&all),
        one => Answer::by_node(&one, all.into_iter().map(|node| node.stats).collect()),
    }
}

async fn metrics<N: Nodes>(node: Arc<N>, request: Request) -> Result<Answer> {
    let scope = request.scope();
    let all = node.metrics(scope.clone()).await.map_err(unnumbered)?;
    match scope {
        Scope::Cluster => Answer::data(&all),
        one => Answer::by_node(&one, all.into_iter().map(|node| node.metrics).collect()),
    }
}

async fn vm<N: Nodes>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&node.vm().await?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    fn object(value: Value) -> Map<String, Value> {
        value.as_object().cloned().unwrap_or_default()
    }

    impl Nodes for FakeNode {
        async fn brokers(&self, scope: Scope) -> Result<Vec<Broker>> {
            match scope {
                Scope::Node(name) => Err(Refusal::node_down(&name)),
                Scope::ThisNode | Scope::Cluster => Ok(vec![Broker {
                    node: "emqx@s1.emqx.io".into(),
                    node_status: "Running".into(),
                    version: "4.4.19".into(),
                    uptime: "4 minutes, 52 seconds".into(),
                    sysdescr: "FlockMQ".into(),
                    otp_release: "none".into(),
                    datetime: "2020-02-21 09:39:58".into(),
                }]),
            }
        }

        async fn nodes(&self, _: Scope) -> Result<Vec<NodeInfo>> {
            let (name, node, node_status) = ("e@h".to_owned(), "e@h".to_owned(), "Stopped".to_owned());
            Ok(vec![NodeInfo::Stopped { name, node, node_status }])
        }

        async fn stats(&self, _: Scope) -> Result<Vec<NodeStats>> {
            let stats = [("connections.count".into(), 1), ("a.long.name.of.thirty.letters".into(), 12)];
            Ok(vec![NodeStats { node: "emqx@s1.emqx.io".into(), stats: stats.into() }])
        }

        async fn metrics(&self, _: Scope) -> Result<Vec<NodeMetrics>> {
            let metrics = [("messages.forward".into(), 7)].into();
            Ok(vec![NodeMetrics { node: "emqx@s1.emqx.io".into(), metrics }])
        }

        async fn vm(&self) -> Result<Vm> {
            Ok(Vm {
                load: object(json!({"load1": "0.25", "load5": "0.10", "load15": "0.01"})),
                memory: object(json!({"total": 19_000_000, "used": 18_000_000})),
                process: object(json!({"limit": 63_000, "count": 5})),
                io: object(json!({"max_fds": 1_048_576, "active_fds": 12})),
                ports: object(json!({"count": 3, "limit": 1_048_576})),
            })
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self"}));
    }

    #[test]
    fn the_cluster_is_a_list_and_one_node_is_a_single_item() {
        let server = Server::start(FakeNode::default());
        let get = |path: &str| server.get(path);
        assert_eq!(get("/status"), json!("Node emqx@s1.emqx.io is started\nemqx is running"));
        assert_eq!(get("/api/v4/brokers")["data"][0]["node_status"], "Running");
        assert_eq!(get("/api/v4/brokers/emqx@s1.emqx.io")["data"]["version"], "4.4.19");
        let missing = get("/api/v4/brokers/emqx@s9.emqx.io");
        assert_eq!((&missing["code"], &missing["error"]), (&json!(102), &json!("nodedown")));
        assert_eq!(get("/api/v4/stats")["data"][0]["stats"]["connections.count"], 1);
        assert_eq!(get("/api/v4/nodes/self/stats")["data"]["connections.count"], 1);
        let stopped = json!({"name": "e@h", "node": "e@h", "node_status": "Stopped"});
        assert_eq!(get("/api/v4/nodes")["data"][0], stopped);
    }
}
