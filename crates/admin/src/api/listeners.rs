//! Listeners: the list, start and stop, and their certificates.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use axum::http::StatusCode;
use management::Admin;
use management::ports::HttpPort;
use node::AlarmKind;
use node::listener::Listener;
use node::listeners::ListenerControlError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/listeners" listeners, "Lists the listeners of all running nodes." -> Vec<NodeListeners>;
    GET "/api/v4/nodes/{node}/listeners" listeners, "Lists the listeners of one node." -> Vec<ListenerJson>;
    PUT "/api/v4/listeners/{identifier}/restart" restart_everywhere, "Restarts a listener on all running nodes." -> Done;
    PUT "/api/v4/nodes/{node}/listeners/{identifier}/start" change(ListenerChange::Start), "Opens a stopped listener." -> ListenerJson;
    PUT "/api/v4/nodes/{node}/listeners/{identifier}/stop" change(ListenerChange::Stop), "Closes a listener. Its clients stay connected." -> ListenerJson;
    PUT "/api/v4/nodes/{node}/listeners/{identifier}/restart" restart, "Reloads the certificates of a listener and reopens it. Its clients stay connected." -> Vec<u8>;
    DELETE "/api/v4/pem-cache" reload_certificates, "Reloads the certificates of the listeners on all nodes. Clients stay connected." -> Done;
    DELETE "/api/v4/nodes/{node}/pem-cache" reload_certificates, "Reloads the certificates of the listeners on one node. Clients stay connected." -> Done;
};

query_table! {
    "Listeners" ListListeners -> Vec<ListenerJson> = |admin| local_listeners(admin);
    "ChangeListener" ChangeListener(id: String, change: ListenerChange) -> ListenerChangeResult = |admin| change_local_listener(admin, &id, change).await;
    /// The reply has the faults. The former certificates then stay in use.
    "RereadCertificates" ReloadCertificates -> Vec<String> = |admin| admin.node.listeners().reload_certificates().await;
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
    fn verb(self) -> &'static str {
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
    /// `mqtt:tcp:external`. For a gateway it is `false`, as in 4.4.
    #[schemars(extend("type" = ["string", "boolean"]))]
    pub identifier: String,
    /// Only for a gateway: its name in paths, such as `coap:udp` or `coap:udp:2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `mqtt:tcp`.
    pub protocol: String,
    /// `0.0.0.0:1883`.
    pub listen_on: String,
    /// False if an operator has stopped it.
    pub running: bool,
    pub acceptors: u64,
    /// Missing unless the listener expects the PROXY protocol.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy_protocol: bool,
    pub max_conns: u64,
    pub current_conns: u64,
    /// Number of ended connections by reason. An empty list if there are none.
    #[schemars(extend("type" = ["object", "array"], "items" = {}))]
    pub shutdown_count: BTreeMap<String, u64>,
}

async fn listeners(admin: &Admin, request: Request) -> Result<Answer> {
    let scope = request.scope();
    let mut all = query::ask_scope(admin, scope.clone(), ListListeners).await?;
    if request.needs_emqx4_format() {
        let all = all.into_iter().map(|(node, list)| (node, list.iter().map(emqx4_listener_json).collect::<Value>()));
        return Answer::per_node(&scope, all.collect(), |(node, list)| json!({"node": node, "listeners": list}));
    }
    // The Unix socket leaves out the HTTP listeners, because `emqx_ctl listeners` shows only the ports for clients.
    all.iter_mut().for_each(|(_, list)| list.retain(|one| !one.protocol.starts_with("http")));
    Answer::per_node(&scope, all, |(node, listeners)| NodeListeners { node, listeners })
}

/// Formats a listener as 4.4 does: the protocol of WebSocket includes the port, and an empty `shutdown_count` is a list.
fn emqx4_listener_json(listener: &ListenerJson) -> Value {
    let mut json = json!(listener);
    if matches!(listener.protocol.as_str(), "mqtt:ws" | "mqtt:wss") {
        let port = listener.listen_on.rsplit_once(':').map_or(&*listener.listen_on, |(_, port)| port);
        json["protocol"] = format!("{}:{port}", listener.protocol).into();
    }
    if listener.name.is_some() {
        json["identifier"] = false.into();
    }
    if listener.shutdown_count.is_empty() {
        json["shutdown_count"] = json!([]);
    }
    json
}

async fn restart(admin: &Admin, request: Request) -> Result<Answer> {
    let (is_classic, identifier) = (request.needs_emqx4_format(), request.path_part("identifier"));
    match change(admin, ListenerChange::Restart, request).await {
        // EMQ X 4.4 sends this text as a JSON list of character codes.
        Ok(_) if is_classic => Answer::data(&"Listener restarted.".as_bytes()),
        Err(refusal) if is_classic && refusal.error == "not_found" => {
            Err(Refusal::emqx4_message(no_such_listener(&identifier)))
        }
        outcome => outcome,
    }
}

/// Returns the error text of EMQ X 4.4 for an unknown listener.
fn no_such_listener(identifier: &str) -> String {
    format!("{{no_such_listener,<<{identifier:?}>>}}")
}

async fn restart_everywhere(admin: &Admin, request: Request) -> Result<Answer> {
    let identifier = request.path_part("identifier");
    if identifier.starts_with("http") {
        let text = "\"http_listener_restart_unsupported\"".to_owned();
        return Ok(Answer::Text(StatusCode::FORBIDDEN, text));
    }
    let has_it = |(_, list): &(_, Vec<ListenerJson>)| list.iter().any(|listener| listener.identifier == identifier);
    let (with, without): (Vec<_>, Vec<_>) =
        query::ask_scope(admin, Scope::Cluster, ListListeners).await?.into_iter().partition(has_it);
    if with.is_empty() {
        let error = |(node, _): &(String, _)| format!("{{'{node}',{{error,{}}}}}", no_such_listener(&identifier));
        let errors = without.iter().map(error).collect::<Vec<_>>().join(",");
        return Err(Refusal::emqx4_message(format!("{{restart,[{errors}]}}")));
    }
    for (node, _) in with {
        change_on_node(admin, node, &identifier, ListenerChange::Restart).await?;
    }
    Answer::ok()
}

async fn change(admin: &Admin, change: ListenerChange, request: Request) -> Result<Answer> {
    let node = request.node_named(&request.path_part("node"));
    Answer::data(&change_on_node(admin, node, &request.path_part("identifier"), change).await?)
}

type ListenerChangeResult = std::result::Result<ListenerJson, ListenerControlError>;

/// Changes a listener of one node. After an error nothing has changed.
pub async fn change_on_node(admin: &Admin, node: String, id: &str, change: ListenerChange) -> Result<ListenerJson> {
    let changed = query::ask_one(admin, Scope::Node(node.clone()), ChangeListener(id.to_owned(), change)).await?;
    changed.map_err(|error| Refusal { node: Some(node), ..listener_refusal(id, change, error) })
}

async fn reload_certificates(admin: &Admin, request: Request) -> Result<Answer> {
    for (node, answer) in
        query::query_scope_outcomes(admin, request.scope(), query::TIMEOUT, ReloadCertificates).await?
    {
        let faults = answer.map_err(|_| Refusal::node_down(&node))?;
        if !faults.is_empty() {
            let message =
                format!("{node}: {}. What was in use stays in use; correct that and try again", faults.join("; "));
            return Err(Refusal { node: Some(node), ..Refusal::failed(message) });
        }
    }
    Answer::ok()
}

fn listener_refusal(identifier: &str, change: ListenerChange, error: ListenerControlError) -> Refusal {
    let verb = change.verb();
    match error {
        ListenerControlError::Unknown => Refusal::not_found(format!("No such listener {identifier}")),
        ListenerControlError::Already => {
            let state = if change == ListenerChange::Stop { "it is stopped already" } else { "it runs already" };
            let message = format!("Failed to {verb} {identifier} listener: {state}");
            Refusal::new(Code::Unknown, "already", message)
        }
        ListenerControlError::Failed(reason) => {
            let advice = "Nothing has changed; correct that and try again";
            Refusal::failed(format!("Failed to {verb} {identifier} listener: {reason}. {advice}"))
        }
    }
}

fn local_listeners(admin: &Admin) -> Vec<ListenerJson> {
    let of_clients = admin.node.listeners().all_with_status().map(|(listener, runs)| listener_json(&listener, runs));
    of_clients.chain(admin.http_ports.list().iter().map(|port| http_port_json(port))).collect()
}

async fn change_local_listener(admin: &Admin, identifier: &str, change: ListenerChange) -> ListenerChangeResult {
    let changed = match change {
        ListenerChange::Start => admin.node.start_listener(identifier).await,
        ListenerChange::Stop => admin.node.stop_listener(identifier).await,
        ListenerChange::Restart => admin.node.restart_listener(identifier).await,
    };
    if let Ok(listener) = &changed {
        let alarm = AlarmKind::ListenerStopped.of(identifier);
        // Stopping the internal listener raises no alarm, because no load balancer sends clients to it.
        if change == ListenerChange::Stop && !listener.id.ends_with(":internal") {
            let message =
                format!("An operator has stopped {identifier}: `flockmq listeners start {identifier}` opens it");
            admin.node.alarms().activate(&alarm, json!({ "listener": identifier }), message);
        } else {
            admin.node.alarms().deactivate(&alarm);
        }
    }
    changed.map(|listener| listener_json(&listener, change != ListenerChange::Stop))
}

fn http_port_json(HttpPort { listener, connections, is_open, .. }: &HttpPort) -> ListenerJson {
    let (name, address) = (&listener.name, listener.address);
    ListenerJson {
        identifier: name.clone(),
        name: None,
        protocol: name.clone(),
        listen_on: if address.ip().is_unspecified() { address.port().to_string() } else { address.to_string() },
        running: is_open.load(Ordering::Relaxed),
        acceptors: 1,
        proxy_protocol: false,
        max_conns: listener.connections_max as u64,
        current_conns: connections.load(Ordering::Relaxed),
        shutdown_count: BTreeMap::new(),
    }
}

fn listener_json(listener: &Listener, running: bool) -> ListenerJson {
    ListenerJson {
        identifier: listener.id.to_string(),
        name: listener.endpoint.gateway.is_some().then(|| listener.id.to_string()),
        protocol: listener.id.split(':').take(2).collect::<Vec<_>>().join(":"),
        listen_on: listener.address.to_string(),
        running,
        acceptors: listener.acceptors,
        proxy_protocol: listener.proxy_timeout.is_some(),
        max_conns: listener.connections_max,
        current_conns: listener.open_connection_count(),
        shutdown_count: listener.closed_counts_by_cause().into_iter().map(|(k, v)| (k.to_owned(), v)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_socket_listeners_have_their_port_as_in_4_4() {
        let listener = ListenerJson {
            identifier: "mqtt:ws:external".into(),
            name: None,
            protocol: "mqtt:ws".into(),
            listen_on: "0.0.0.0:8083".into(),
            running: true,
            acceptors: 4,
            proxy_protocol: false,
            max_conns: 102_400,
            current_conns: 0,
            shutdown_count: BTreeMap::new(),
        };
        let json = emqx4_listener_json(&listener);
        assert_eq!((&json["protocol"], &json["shutdown_count"]), (&json!("mqtt:ws:8083"), &json!([])));
    }
}
