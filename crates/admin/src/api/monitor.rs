//! The load of the nodes in the last hour, for charts.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, Gathered};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::Result;
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Monitor>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/monitor" monitor, "Returns the load of all running nodes in the last hour, in steps of 10 s. `since` (milliseconds since 1970) leaves out older steps." -> Gathered<NodeMonitor> where ["since"];
        GET "/api/v4/nodes/{node}/monitor" monitor, "Returns the same for one node." -> Gathered<NodeMonitor> where ["since"];
        GET "/api/v4/monitor/history" history, "Returns the same with the steps that this node has kept of members that are down, removed or restarted." -> Gathered<NodeMonitor> where ["since"];
    }
}

pub trait Monitor: Send + Sync + 'static {
    /// The steps of each node that ended after `since`, in milliseconds since 1970.
    fn monitor(&self, scope: Scope, since: u64)
    -> impl Future<Output = Result<Gathered<NodeMonitor>>> + Send;

    /// The same for all nodes that were members in the last hour.
    fn load_history(&self, since: u64) -> impl Future<Output = Result<Gathered<NodeMonitor>>> + Send;
}

/// The load of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMonitor {
    pub node: String,
    /// Length of a step in milliseconds.
    pub step: u64,
    /// End of the last step, in milliseconds since 1970.
    pub end: u64,
    /// The values of each figure, the oldest first; `null` where there is none. All have the same length. Messages and bytes are per
    /// second.
    pub series: BTreeMap<String, Vec<Option<f64>>>,
}

async fn monitor<N: Monitor>(node: Arc<N>, request: Request) -> Result<Answer> {
    let since = request.number("since")?.unwrap_or(0);
    Answer::gathered(&node.monitor(request.scope(), since).await?)
}

async fn history<N: Monitor>(node: Arc<N>, request: Request) -> Result<Answer> {
    Answer::gathered(&node.load_history(request.number("since")?.unwrap_or(0)).await?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Monitor for FakeNode {
        async fn load_history(&self, since: u64) -> Result<Gathered<NodeMonitor>> {
            self.monitor(Scope::Cluster, since).await
        }

        async fn monitor(&self, scope: Scope, since: u64) -> Result<Gathered<NodeMonitor>> {
            let series = [("cpu".into(), vec![None, Some(1.5)])].into();
            let node = NodeMonitor { node: self.own_name(), step: 10_000, end: since + 20_000, series };
            let silent = if scope == Scope::Cluster { vec!["emqx@s2.emqx.io".into()] } else { Vec::new() };
            Ok(Gathered { items: vec![node], silent })
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self"}));
    }

    #[test]
    fn missing_values_are_null_and_silent_nodes_are_named() {
        let server = Server::start(FakeNode::default());
        let answer = server.get("/api/v4/monitor?since=1582249657000");
        assert_eq!(answer["data"][0]["series"], json!({"cpu": [null, 1.5]}));
        assert_eq!(answer["data"][0]["end"], 1_582_249_677_000_u64);
        assert_eq!(answer["meta"], json!({"silent": ["emqx@s2.emqx.io"]}));
        assert_eq!(server.get("/api/v4/monitor?since=x")["code"], 108);
    }
}
