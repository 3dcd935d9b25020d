//! State, load, gauges and counters of the nodes.

use crate::api::nodes::{Broker, NodeInfo, NodeMetrics, NodeStats, Nodes, RunningNode, Vm};
use crate::api::{Result, Scope};
use platform::Clock;
use platform::format;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Operator;
use super::ask::Question;
use platform::host;
use platform::product::{PRODUCT, VERSION};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum NodesQuestion {
    Broker,
    Node,
    Stats,
    Metrics,
}

impl Question for NodesQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            NodesQuestion::Broker => {
                let mut broker = json!(node.local_broker().await);
                // For the readiness of other members.
                broker["is_closed"] = node.why_closed().is_some().into();
                broker
            }
            NodesQuestion::Node => json!(node.local_info().await),
            NodesQuestion::Stats => json!(node.metrics.stats().await),
            NodesQuestion::Metrics => json!(node.metrics.counters().await),
        }
    }
}

impl Nodes for Operator {
    async fn brokers(&self, scope: Scope) -> Result<Vec<Broker>> {
        let all = self.ask_nodes(scope, NodesQuestion::Broker).await?;
        Ok(all.into_iter().map(|(_, broker)| broker).collect())
    }

    async fn nodes(&self, scope: Scope) -> Result<Vec<NodeInfo>> {
        let is_cluster = scope == Scope::Cluster;
        let answers = self.try_ask_nodes::<RunningNode>(scope, NodesQuestion::Node).await?;
        let mut all: Vec<NodeInfo> = answers
            .into_iter()
            .map(|(node, answer)| match answer {
                Ok(running) => NodeInfo::Running(Box::new(running)),
                Err(cause) => NodeInfo::Silent { node, error: cause.word().into() },
            })
            .collect();
        if is_cluster {
            let stopped = self.status().await.stopped_nodes;
            all.extend(stopped.into_iter().map(|node| NodeInfo::Stopped {
                name: node.clone(),
                node,
                node_status: "Stopped".into(),
            }));
        }
        Ok(all)
    }

    async fn stats(&self, scope: Scope) -> Result<Vec<NodeStats>> {
        let all = self.ask_nodes(scope, NodesQuestion::Stats).await?;
        Ok(all.into_iter().map(|(node, stats)| NodeStats { node, stats }).collect())
    }

    async fn metrics(&self, scope: Scope) -> Result<Vec<NodeMetrics>> {
        let all = self.ask_nodes(scope, NodesQuestion::Metrics).await?;
        Ok(all.into_iter().map(|(node, metrics)| NodeMetrics { node, metrics }).collect())
    }

    async fn vm(&self) -> Result<Vm> {
        let map = |entries: &[(&str, Value)]| -> Map<String, Value> {
            entries.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect()
        };
        let load = host::load();
        let (used, virtual_size) = host::memory();
        let (open, max) = host::descriptors();
        let threads = self.shards.len() as u64 + 2;
        Ok(Vm {
            load: map(&[("load1", json!(load[0])), ("load5", json!(load[1])), ("load15", json!(load[2]))]),
            memory: map(&[
                ("total", json!(used)),
                ("virtual", json!(virtual_size)),
                ("host", json!(host::total_memory())),
            ]),
            process: map(&[("limit", json!(threads)), ("count", json!(threads))]),
            io: map(&[("max_fds", json!(max)), ("active_fds", json!(open))]),
            ports: map(&[("count", json!(open)), ("limit", json!(max))]),
        })
    }
}

impl Operator {
    async fn local_broker(&self) -> Broker {
        Broker {
            node: self.name.clone(),
            node_status: format!("{:?}", self.phase()),
            version: VERSION.into(),
            uptime: format::uptime(self.uptime().await),
            sysdescr: PRODUCT.into(),
            otp_release: String::new(),
            datetime: format::local_time(Clock::epoch().0),
        }
    }

    async fn local_info(&self) -> RunningNode {
        let stats = self.metrics.stats().await;
        let count = |name: &str| stats.get(name).copied().unwrap_or(0);
        let load = host::load();
        let (used, _) = host::memory();
        let (open, max) = host::descriptors();
        RunningNode {
            name: self.name.clone(),
            node: self.name.clone(),
            node_status: format!("{:?}", self.phase()),
            version: VERSION.into(),
            uptime: format::uptime(self.uptime().await),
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
}
