//! Listeners: the list, start and stop, and their certificates.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::{Refusal, Result};
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Listeners>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/listeners" listeners, "Lists the listeners of all running nodes." -> Vec<NodeListeners>;
        GET "/api/v4/nodes/{node}/listeners" listeners, "Lists the listeners of one node." -> Vec<ListenerJson>;
        PUT "/api/v4/listeners/{identifier}/restart" restart_everywhere, "Restarts a listener on all running nodes." -> Done;
        PUT "/api/v4/nodes/{node}/listeners/{identifier}/start" start, "Opens a stopped listener." -> ListenerJson;
        PUT "/api/v4/nodes/{node}/listeners/{identifier}/stop" stop, "Closes a listener. Its clients stay connected." -> ListenerJson;
        PUT "/api/v4/nodes/{node}/listeners/{identifier}/restart" restart, "Reloads the certificates of a listener and reopens it. Its clients stay connected." -> Vec<u8>;
        DELETE "/api/v4/pem-cache" reload_certificates, "Reloads the certificates of the listeners on all nodes. Clients stay connected." -> Done;
        DELETE "/api/v4/nodes/{node}/pem-cache" reload_certificates, "Reloads the certificates of the listeners on one node. Clients stay connected." -> Done;
    }
}

pub trait Listeners: Send + Sync + 'static {
    fn listeners(&self, scope: Scope) -> impl Future<Output = Result<Vec<NodeListeners>>> + Send;

    /// Starts, stops or restarts a listener on one node; `scope` is never the cluster.
    ///
    /// Errors: `not_found` if no listener has that identifier, `already` if there is nothing to do, `failed` if the
    /// change is impossible. After an error nothing has changed.
    fn change_listener(
        &self,
        scope: Scope,
        identifier: String,
        change: ListenerChange,
    ) -> impl Future<Output = Result<ListenerJson>> + Send;

    /// Reloads the certificates of the listeners. Error `failed` if a file is unusable; the former certificates then stay
    /// in use.
    fn reload_certificates(&self, scope: Scope) -> impl Future<Output = Result<()>> + Send;
}

/// A change of a listener. Its clients stay connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListenerChange {
    /// Opens a stopped listener.
    Start,
    /// Closes the listening socket, which frees the address.
    Stop,
    /// Reloads the certificates and reopens the listening socket.
    Restart,
}

impl ListenerChange {
    /// The verb in paths and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            ListenerChange::Start => "start",
            ListenerChange::Stop => "stop",
            ListenerChange::Restart => "restart",
        }
    }
}

/// `GET /listeners`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeListeners {
    pub node: String,
    pub listeners: Vec<ListenerJson>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListenerJson {
    /// `mqtt:tcp:external`.
    pub identifier: String,
    /// `mqtt:tcp`.
    pub protocol: String,
    /// `0.0.0.0:1883`.
    pub listen_on: String,
    /// False if an operator has stopped it.
    pub running: bool,
    pub acceptors: u64,
    pub max_conns: u64,
    pub current_conns: u64,
    /// Number of ended connections by reason. An empty list if there are none.
    #[schemars(extend("type" = ["object", "array"]))]
    pub shutdown_count: BTreeMap<String, u64>,
}

async fn listeners<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    let scope = request.scope();
    let mut all = node.listeners(scope.clone()).await?;
    if !request.is_classic() {
        // `emqx_ctl listeners` is about the ports of clients.
        all.iter_mut().for_each(|node| node.listeners.retain(|one| !one.protocol.starts_with("http")));
    }
    match scope {
        scope if request.is_classic() => {
            let list = |node: &NodeListeners| node.listeners.iter().map(classic).collect::<Vec<_>>();
            match scope {
                Scope::Cluster => {
                    let rows = all.iter().map(|node| json!({"node": node.node, "listeners": list(node)}));
                    Answer::data(&rows.collect::<Vec<_>>())
                }
                one => Answer::by_node(&one, all.iter().map(list).collect()),
            }
        }
        Scope::Cluster => Answer::data(&all),
        one => Answer::by_node(&one, all.into_iter().map(|node| node.listeners).collect()),
    }
}

/// A listener as 4.4 shows it: WebSocket listeners have their port in the protocol, and no reason at all is a list.
fn classic(listener: &ListenerJson) -> Value {
    let mut json = json!(listener);
    if matches!(listener.protocol.as_str(), "mqtt:ws" | "mqtt:wss") {
        let port = listener.listen_on.rsplit_once(':').map_or(&*listener.listen_on, |(_, port)| port);
        json["protocol"] = format!("{}:{port}", listener.protocol).into();
    }
    if listener.shutdown_count.is_empty() {
        json["shutdown_count"] = json!([]);
    }
    json
}

async fn start<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    change(node, request, ListenerChange::Start).await
}

async fn stop<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    change(node, request, ListenerChange::Stop).await
}

async fn restart<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    let (is_classic, identifier) = (request.is_classic(), request.path_part("identifier"));
    match change(node, request, ListenerChange::Restart).await {
        // 4.4 sends this text as the list of its characters.
        Ok(_) if is_classic => Answer::data(&"Listener restarted.".as_bytes()),
        Err(refusal) if is_classic && refusal.error == "not_found" => {
            Err(Refusal::classic(no_such_listener(&identifier)))
        }
        outcome => outcome,
    }
}

/// The error of 4.4.
fn no_such_listener(identifier: &str) -> String {
    format!("{{no_such_listener,<<{identifier:?}>>}}")
}

async fn restart_everywhere<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    let identifier = request.path_part("identifier");
    if identifier.starts_with("http") {
        let text = "\"http_listener_restart_unsupported\"".to_owned();
        return Ok(Answer::Text(StatusCode::FORBIDDEN, text));
    }
    let has_it = |one: &NodeListeners| one.listeners.iter().any(|listener| listener.identifier == identifier);
    let (with, without): (Vec<_>, Vec<_>) =
        node.listeners(Scope::Cluster).await?.into_iter().partition(has_it);
    if with.is_empty() {
        let error =
            |one: &NodeListeners| format!("{{'{}',{{error,{}}}}}", one.node, no_such_listener(&identifier));
        let errors = without.iter().map(error).collect::<Vec<_>>().join(",");
        return Err(Refusal::classic(format!("{{restart,[{errors}]}}")));
    }
    for NodeListeners { node: name, .. } in with {
        let scope = if name == request.own_name { Scope::ThisNode } else { Scope::Node(name) };
        node.change_listener(scope, identifier.clone(), ListenerChange::Restart).await?;
    }
    Answer::ok()
}

async fn change<N: Listeners>(node: Arc<N>, request: Request, change: ListenerChange) -> Result<Answer> {
    Answer::data(&node.change_listener(request.scope(), request.path_part("identifier"), change).await?)
}

async fn reload_certificates<N: Listeners>(node: Arc<N>, request: Request) -> Result<Answer> {
    node.reload_certificates(request.scope()).await?;
    Answer::ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Code;
    use crate::api::fake::{FakeNode, check_endpoints};

    impl Listeners for FakeNode {
        async fn listeners(&self, _: Scope) -> Result<Vec<NodeListeners>> {
            let listener = |identifier: &str, listen_on: &str, shutdown_count| ListenerJson {
                identifier: identifier.into(),
                protocol: "mqtt:tcp".into(),
                listen_on: listen_on.into(),
                running: true,
                acceptors: 8,
                max_conns: 1_024_000,
                current_conns: 2,
                shutdown_count,
            };
            let ended = BTreeMap::from([("kicked".into(), 1), ("tcp closed".into(), 2)]);
            Ok(vec![NodeListeners {
                node: "emqx@s1.emqx.io".into(),
                listeners: vec![
                    listener("mqtt:tcp:external", "0.0.0.0:1883", ended),
                    listener("mqtt:tcp:internal", "127.0.0.1:11883", BTreeMap::new()),
                ],
            }])
        }

        async fn change_listener(
            &self,
            scope: Scope,
            identifier: String,
            change: ListenerChange,
        ) -> Result<ListenerJson> {
            self.record(format!("{} {identifier}", change.word()));
            let nodes = self.listeners(scope).await?;
            let mut listeners = nodes.into_iter().flat_map(|node| node.listeners);
            let found = listeners.find(|listener| listener.identifier == identifier);
            found.ok_or_else(|| Refusal::not_found(format!("No such listener {identifier}")))
        }

        async fn reload_certificates(&self, scope: Scope) -> Result<()> {
            match scope {
                Scope::Node(node) => {
                    Err(Refusal::new(Code::Unknown, "failed", format!("{node}: cannot use cert.pem")))
                }
                _ => Ok(()),
            }
        }
    }

    #[test]
    fn web_socket_listeners_have_their_port_as_in_4_4() {
        let listener = ListenerJson {
            identifier: "mqtt:ws:external".into(),
            protocol: "mqtt:ws".into(),
            listen_on: "0.0.0.0:8083".into(),
            running: true,
            acceptors: 4,
            max_conns: 102_400,
            current_conns: 0,
            shutdown_count: BTreeMap::new(),
        };
        let json = classic(&listener);
        assert_eq!((&json["protocol"], &json["shutdown_count"]), (&json!("mqtt:ws:8083"), &json!([])));
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self", "identifier": "mqtt:tcp:external"}));
    }
}
