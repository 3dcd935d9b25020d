//! Nodes: state, version, load, gauges and counters.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use management::Admin;
use node::{Availability, LifecyclePhase, Node};
use platform::product::{PRODUCT, VERSION};
use platform::{Clock, format, host};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::schema::Text;
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/status" status, "Returns whether the node runs, as text: 200 once its listeners are open and it can acknowledge messages, otherwise 503." -> Text;
    GET "/api/v4/brokers" brokers, "Lists version and uptime of all running nodes." -> Vec<Broker>;
    GET "/api/v4/brokers/{node}" brokers, "Returns version and uptime of one node." -> Broker;
    GET "/api/v4/nodes" nodes, "Lists load, memory and connections of all members. Stopped members have only a name." -> Vec<NodeInfo>;
    GET "/api/v4/nodes/{node}" nodes, "Returns load, memory and connections of one node." -> NodeInfo;
    GET "/api/v4/stats" stats, "Lists the gauges of all running nodes." -> Vec<NodeStats>;
    GET "/api/v4/nodes/{node}/stats" stats, "Returns the gauges of one node." -> BTreeMap<String, u64>;
    GET "/api/v4/metrics" metrics, "Lists the counters of all running nodes." -> Vec<NodeMetrics>;
    GET "/api/v4/nodes/{node}/metrics" metrics, "Returns the counters of one node." -> BTreeMap<String, u64>;
    GET "/api/v4/vm" vm, "Returns the resources that the node's process uses." -> Vm;
};

query_table! {
    "Broker" ReadBroker -> BrokerReply = |admin| BrokerReply { broker: local_broker(admin).await, is_closed: unavailable_reason(&admin.node).is_some() };
    "Node" ReadInfo -> RunningNode = |admin| local_info(admin).await;
    "NodeDetails" ReadDetails -> NodeDetails = |admin| local_details(admin).await;
    "Stats" ReadStats -> BTreeMap<String, u64> = |admin| admin.metrics.stats().await;
    "Metrics" ReadCounters -> BTreeMap<String, u64> = |admin| admin.metrics.counters().await;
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

/// A running member with further facts.
#[derive(Serialize, Deserialize)]
pub struct NodeDetails {
    pub info: RunningNode,
    pub uptime_ms: u64,
    pub sessions: u64,
    /// The directory of the installation.
    pub root: String,
    /// `None` if the node writes no log file.
    pub log_dir: Option<String>,
    pub is_replicant: bool,
}

/// The values of some metrics for each node.
pub type ValuesByNode = Vec<(String, BTreeMap<String, u64>)>;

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

async fn status(admin: &Admin, request: Request) -> Result<Answer> {
    // Queries the control thread, so that the health check fails if that thread hangs.
    let (status, node, app) = match local_broker(admin).await.node_status == "Running" {
        false => (StatusCode::SERVICE_UNAVAILABLE, "starting", "not_running"),
        true if outage(&admin.node).is_some() && request.port.is_some() && !request.is_probe => {
            (StatusCode::SERVICE_UNAVAILABLE, "started", "not_running")
        }
        true => (StatusCode::OK, "started", "running"),
    };
    Ok(Answer::Text(status, format!("Node {} is {node}\nemqx is {app}", admin.node.name())))
}

#[derive(Serialize, Deserialize)]
pub struct BrokerReply {
    #[serde(flatten)]
    pub broker: Broker,
    /// True if the node accepts no clients.
    pub is_closed: bool,
}

async fn brokers(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadBroker).await?;
    let all = all.into_iter().map(|(node, reply)| (node, reply.broker)).collect();
    Answer::per_node(&request.scope(), all, |(_, broker)| broker)
}

async fn nodes(admin: &Admin, request: Request) -> Result<Answer> {
    let replies = match query::query_scope_outcomes(admin, request.scope(), query::TIMEOUT, ReadInfo).await {
        // As in EMQ X 4.4, a node that is down is reported in the data, and the request succeeds.
        Err(Refusal { error, node: Some(node), .. }) if request.needs_emqx4_format() => {
            return Answer::data(&NodeInfo::Silent { node, error });
        }
        replies => replies?,
    };
    let mut running = replies.into_iter().map(|(node, reply)| match reply {
        Ok(running) => NodeInfo::Running(Box::new(running)),
        Err(cause) => NodeInfo::Silent { node, error: cause.name().into() },
    });
    if request.scope() != Scope::Cluster {
        return Answer::data(&running.next());
    }
    let stopped = admin.node.cluster_status().await.stopped_nodes.into_iter();
    let stopped = stopped.map(|node| NodeInfo::Stopped { name: node.clone(), node, node_status: "Stopped".into() });
    Answer::items(running.chain(stopped))
}

/// Removes the error code from a `nodedown` error, because 4.4 has none for the metrics of a node that is down.
fn without_nodedown_code(refusal: Refusal) -> Refusal {
    if refusal.error == "nodedown" { Refusal { code: Code::Unnumbered, ..refusal } } else { refusal }
}

async fn stats(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadStats).await.map_err(without_nodedown_code)?;
    Answer::per_node(&request.scope(), all, |(node, stats)| NodeStats { node, stats })
}

async fn metrics(admin: &Admin, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, request.scope(), ReadCounters).await.map_err(without_nodedown_code)?;
    Answer::per_node(&request.scope(), all, |(node, metrics)| NodeMetrics { node, metrics })
}

/// Returns the details of the running members that answer.
pub async fn details_of_all(admin: &Admin) -> Result<Vec<NodeDetails>> {
    query::ask_cluster(admin, ReadDetails).await
}

async fn vm(admin: &Admin, _: Request) -> Result<Answer> {
    let map = |entries: &[(&str, Value)]| -> Map<String, Value> {
        entries.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect()
    };
    let load = host::load_averages();
    let (used, virtual_size) = host::resident_and_virtual_bytes();
    let (open, max) = host::open_descriptors_and_limit();
    let threads = admin.node.shard_count() as u64 + 2;
    Answer::data(&Vm {
        load: map(&[("load1", json!(load[0])), ("load5", json!(load[1])), ("load15", json!(load[2]))]),
        memory: map(&[("total", json!(used)), ("virtual", json!(virtual_size)), ("host", json!(host::total_memory()))]),
        process: map(&[("limit", json!(threads)), ("count", json!(threads))]),
        io: map(&[("max_fds", json!(max)), ("active_fds", json!(open))]),
        ports: map(&[("count", json!(open)), ("limit", json!(max))]),
    })
}

async fn local_broker(admin: &Admin) -> Broker {
    Broker {
        node: admin.node.name().to_owned(),
        node_status: format!("{:?}", admin.node.phase()),
        version: VERSION.into(),
        uptime: format::uptime(admin.node.uptime().await),
        sysdescr: PRODUCT.into(),
        otp_release: String::new(),
        datetime: format::local_time(Clock::epoch().0),
    }
}

async fn local_details(admin: &Admin) -> NodeDetails {
    let settings = admin.node.settings();
    NodeDetails {
        info: local_info(admin).await,
        uptime_ms: u64::try_from(admin.node.uptime().await.as_millis()).unwrap_or(u64::MAX),
        sessions: admin.metrics.stats().await.get("sessions.count").copied().unwrap_or(0),
        is_replicant: settings.node.is_replicant,
        root: settings.root.display().to_string(),
        log_dir: (settings.log.to != config::LogTo::Console).then(|| settings.log.dir.display().to_string()),
    }
}

async fn local_info(admin: &Admin) -> RunningNode {
    let stats = admin.metrics.stats().await;
    let count = |name: &str| stats.get(name).copied().unwrap_or(0);
    let load = host::load_averages();
    let (used, _) = host::resident_and_virtual_bytes();
    let (open, max) = host::open_descriptors_and_limit();
    RunningNode {
        name: admin.node.name().to_owned(),
        node: admin.node.name().to_owned(),
        node_status: format!("{:?}", admin.node.phase()),
        version: VERSION.into(),
        uptime: format::uptime(admin.node.uptime().await),
        otp_release: String::new(),
        load1: load[0].clone(),
        load5: load[1].clone(),
        load15: load[2].clone(),
        memory_total: format::size(host::total_memory()),
        memory_used: format::size(used),
        process_available: max,
        process_used: open,
        max_fds: max,
        connections: count("connections.count"),
        live_connections: count("live_connections.count"),
    }
}

/// Returns the problem for which this running node cannot acknowledge messages, if there is one.
pub(crate) fn outage(node: &Node) -> Option<&'static str> {
    node.problems().first().filter(|row| row.impact == node::status::Impact::Unavailable).map(|row| row.summary)
}

/// Returns the reason why this node should get no new clients, if there is one. Alarms are not considered.
pub(crate) fn unavailable_reason(node: &Node) -> Option<&'static str> {
    match node.phase() {
        LifecyclePhase::Starting => Some("the node starts, and its listeners are not open yet"),
        LifecyclePhase::Stopping => Some("the node stops"),
        LifecyclePhase::Running if node.availability() != Availability::Serving => {
            Some("the node gives its clients to other nodes")
        }
        LifecyclePhase::Running if node.is_joining() => Some("the node has not finished joining its cluster"),
        LifecyclePhase::Running
            if !node.listeners().all_with_status().any(|(it, is_open)| is_open && it.endpoint.gateway.is_none()) =>
        {
            Some("all listeners are closed")
        }
        LifecyclePhase::Running => None,
    }
}
