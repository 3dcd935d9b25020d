//! Connections between the nodes of the cluster, and its latest events.

use std::time::{Duration, Instant};

use crate::api::links::{ClusterEvent, Link, LinkWord, Links, NodeLinks};
use crate::api::{Gathered, Result, Scope};
use cluster::NodeName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::control::message::ControlCommand;
use node::shard::message::ShardCommand;

/// Time limit for the answer of a node whose round trip is measured. It is shorter than that of the question for the links.
const ECHO_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum LinksQuestion {
    /// The connections of the node that is asked.
    Links,
    /// Is answered at once.
    Echo,
}

impl Question for LinksQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            LinksQuestion::Links => json!(node.local_links().await),
            LinksQuestion::Echo => json!(true),
        }
    }
}

impl Links for Operator {
    async fn links(&self) -> Result<Gathered<NodeLinks>> {
        let Gathered { items, silent } = self.gather(Scope::Cluster, LinksQuestion::Links).await?;
        let items = items.into_iter().map(|(node, links)| NodeLinks { node, links }).collect();
        Ok(Gathered { items, silent })
    }

    async fn cluster_events(&self) -> Vec<ClusterEvent> {
        self.control.ask(ControlCommand::Events).await.unwrap_or_default()
    }
}

impl Operator {
    async fn local_links(&self) -> Vec<Link> {
        let backlogs = self.ask_all(ShardCommand::LaneBacklogs).await.into_iter().flatten().collect();
        let links = self.control.ask(|reply| ControlCommand::Links { backlogs, reply });
        let mut links = links.await.unwrap_or_default();
        // All nodes are asked at the same time.
        let round_trips: Vec<_> = links.iter().map(|link| self.start_echo(link)).collect();
        for (link, round_trip) in links.iter_mut().zip(round_trips) {
            if let Some(measuring) = round_trip {
                link.round_trip_ms = measuring.await.ok().flatten();
            }
        }
        links
    }

    /// Measures the time of a question to a connected node and its answer, in milliseconds.
    fn start_echo(&self, link: &Link) -> Option<tokio::task::JoinHandle<Option<f64>>> {
        let name = NodeName::parse(&link.node).ok().filter(|_| link.state == LinkWord::Connected)?;
        let body = json!(LinksQuestion::Echo).to_string().into_bytes();
        let began = Instant::now();
        let answer =
            self.control.ask(|reply| ControlCommand::AskMember { name, body, limit: ECHO_LIMIT, reply });
        Some(tokio::spawn(async move {
            let is_answered = matches!(answer.await, Ok(Ok(_)));
            is_answered.then(|| (began.elapsed().as_secs_f64() * 100_000.0).round() / 100.0)
        }))
    }
}
