//! Alarms of the nodes, active and past.

use std::future::Future;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, SELF, Scope};

pub(super) fn endpoints<N: Alarms>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/alarms" alarms, "Lists the alarms of all running nodes; on the Unix socket the active ones of this node." -> Vec<NodeAlarms>;
        GET "/api/v4/alarms/activated" active, "Lists the active alarms of all running nodes." -> Vec<NodeAlarms>;
        GET "/api/v4/alarms/deactivated" past, "Lists the past alarms of all running nodes, the latest first." -> Vec<NodeAlarms>;
        GET "/api/v4/nodes/{node}/alarms" all, "Lists the alarms of one node, first the active ones." -> Vec<AlarmJson>;
        GET "/api/v4/nodes/{node}/alarms/activated" active, "Lists the active alarms of one node." -> Vec<AlarmJson>;
        GET "/api/v4/nodes/{node}/alarms/deactivated" past, "Lists the past alarms of one node, the latest first." -> Vec<AlarmJson>;
        POST "/api/v4/alarms/deactivated" deactivate, "Deactivates an alarm. Fields: name, node (this one if it is missing)." (DeactivateBody) -> Done;
        DELETE "/api/v4/alarms/deactivated" clear_past, "Deletes the past alarms of all running nodes." -> Done;
        DELETE "/api/v4/nodes/{node}/alarms/deactivated" clear_past, "Deletes the past alarms of one node." -> Done;
    }
}

pub trait Alarms: Send + Sync + 'static {
    /// The alarms of each node in a scope.
    fn alarms(&self, scope: Scope, which: Which) -> impl Future<Output = Result<Vec<NodeAlarms>>> + Send;

    /// Deactivates an alarm. Returns false if no node in the scope has an active one of that name.
    fn deactivate_alarm(&self, scope: Scope, name: String) -> impl Future<Output = Result<bool>> + Send;

    /// Deletes the past alarms.
    fn clear_past_alarms(&self, scope: Scope) -> impl Future<Output = Result<()>> + Send;
}

/// A choice of alarms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Which {
    Active,
    Past,
    All,
}

/// The alarms of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeAlarms {
    pub node: String,
    pub alarms: Vec<AlarmJson>,
    /// One word if the node has not answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// One alarm. Its times are microseconds, as in 4.4.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmJson {
    pub name: String,
    pub message: String,
    pub details: Value,
    pub activated: bool,
    /// Since 1970.
    pub activate_at: u64,
    /// Since 1970; the text `infinity` while the alarm is active.
    #[schemars(extend("type" = ["integer", "string"]))]
    pub deactivate_at: Value,
    /// Until the end of the alarm, or until now.
    pub duration: u64,
}

#[derive(Deserialize, JsonSchema)]
struct DeactivateBody {
    name: String,
    node: Option<String>,
}

async fn alarms<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    if request.is_classic() {
        return list(&*node, &request, Which::All).await;
    }
    Answer::data(&node.alarms(Scope::ThisNode, Which::Active).await?)
}

async fn active<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    list(&*node, &request, Which::Active).await
}

async fn past<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    list(&*node, &request, Which::Past).await
}

async fn all<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    list(&*node, &request, Which::All).await
}

async fn list<N: Alarms>(node: &N, request: &Request, which: Which) -> Result<Answer> {
    let scope = request.scope();
    let mut all = node.alarms(scope.clone(), which).await?;
    if request.is_classic() {
        // The word of 4.4, whatever the cause is.
        all.iter_mut()
            .filter_map(|node| node.error.as_mut())
            .for_each(|error| *error = "nodedown".to_owned());
    }
    match scope {
        Scope::Cluster => Answer::data(&all),
        one => Answer::by_node(&one, all.into_iter().map(|node| node.alarms).collect()),
    }
}

async fn deactivate<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    let DeactivateBody { name, node: on } = request.body()?;
    let scope = match on {
        Some(on) if on != SELF && on != request.own_name => Scope::Node(on),
        _ => Scope::ThisNode,
    };
    if node.deactivate_alarm(scope, name.clone()).await? {
        return Answer::ok();
    }
    Err(Refusal { code: Code::Unnumbered, ..Refusal::not_found(format!("there is no alarm {name}")) })
}

async fn clear_past<N: Alarms>(node: Arc<N>, request: Request) -> Result<Answer> {
    node.clear_past_alarms(request.scope()).await?;
    Answer::ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Alarms for FakeNode {
        async fn alarms(&self, scope: Scope, which: Which) -> Result<Vec<NodeAlarms>> {
            let alarm = |name: &str, message: &str, end: Option<u64>| AlarmJson {
                name: name.into(),
                message: message.into(),
                details: json!({}),
                activated: end.is_none(),
                activate_at: 1_582_249_657_000_000,
                deactivate_at: end.map_or_else(|| json!("infinity"), |at| json!(at)),
                duration: 61_000_000,
            };
            let active = alarm("disk_sync_failed", "The disk has failed.", None);
            let past = alarm("partition", "Partition occurs at node e@h", Some(1_582_249_718_000_000));
            let alarms = match which {
                Which::Active => vec![active],
                Which::Past => vec![past],
                Which::All => vec![active, past],
            };
            let mut nodes = vec![NodeAlarms { node: "emqx@s1.emqx.io".into(), alarms, error: None }];
            if scope == Scope::Cluster {
                let error = Some("node_down".into());
                nodes.push(NodeAlarms { node: "emqx@s2.emqx.io".into(), alarms: Vec::new(), error });
            }
            Ok(nodes)
        }

        async fn deactivate_alarm(&self, scope: Scope, name: String) -> Result<bool> {
            Ok(scope == Scope::ThisNode && name == "disk_sync_failed")
        }

        async fn clear_past_alarms(&self, scope: Scope) -> Result<()> {
            self.record(format!("clear the past alarms of {scope:?}"));
            Ok(())
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"name": "disk_sync_failed", "node": "self"}));
    }

    #[test]
    fn a_silent_node_is_named_beside_the_alarms_of_the_others() {
        let server = Server::start(FakeNode::default());
        let nodes = &server.get("/api/v4/alarms/activated")["data"];
        assert_eq!(nodes[0]["alarms"][0]["deactivate_at"], "infinity");
        assert_eq!(nodes[1], json!({"node": "emqx@s2.emqx.io", "alarms": [], "error": "node_down"}));
        let past = &server.get("/api/v4/nodes/self/alarms/deactivated")["data"];
        assert_eq!((&past[0]["name"], &past[0]["duration"]), (&json!("partition"), &json!(61_000_000)));
        assert_eq!(server.get("/api/v4/alarms")["data"][0]["alarms"].as_array().map(Vec::len), Some(1));
        let elsewhere = json!({"name": "disk_sync_failed", "node": "emqx@s2.emqx.io"}).to_string();
        let (_, refused) = server.send("POST", "/api/v4/alarms/deactivated", &elsewhere);
        assert_eq!(refused["error"], "not_found");
    }
}
