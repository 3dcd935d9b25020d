//! Listeners and their certificates.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use crate::api::listeners::{ListenerChange, ListenerJson, Listeners, NodeListeners};
use crate::api::{Code, Refusal, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use crate::http_ports::HttpPort;
use node::control::message::AlarmCommand;
use node::listener::Listener;
use node::listeners::NotChanged;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ListenersQuestion {
    Listeners,
    ChangeListener(String, ListenerChange),
    #[serde(rename = "RereadCertificates")]
    ReloadCertificates,
}

impl Question for ListenersQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            ListenersQuestion::Listeners => json!(node.local_listeners()),
            ListenersQuestion::ChangeListener(identifier, change) => {
                json!(node.change_local_listener(&identifier, change).await)
            }
            ListenersQuestion::ReloadCertificates => json!(node.listeners.reload_certificates().await),
        }
    }
}

impl Listeners for Operator {
    async fn listeners(&self, scope: Scope) -> Result<Vec<NodeListeners>, Refusal> {
        let all = self.ask_nodes(scope, ListenersQuestion::Listeners).await?;
        Ok(all.into_iter().map(|(node, listeners)| NodeListeners { node, listeners }).collect())
    }

    async fn change_listener(
        &self,
        scope: Scope,
        identifier: String,
        change: ListenerChange,
    ) -> Result<ListenerJson, Refusal> {
        let question = ListenersQuestion::ChangeListener(identifier.clone(), change);
        let mut answers = self.ask_nodes::<Result<ListenerJson, NotChanged>>(scope, question).await?;
        let Some((node, answer)) = answers.pop() else { return Err(Refusal::node_down(&self.name)) };
        answer.map_err(|error| Refusal { node: Some(node), ..refusal(&identifier, change, error) })
    }

    async fn reload_certificates(&self, scope: Scope) -> Result<(), Refusal> {
        let question = ListenersQuestion::ReloadCertificates;
        for (node, answer) in self.try_ask_nodes::<Vec<String>>(scope, question).await? {
            let faults = answer.map_err(|_| Refusal::node_down(&node))?;
            if !faults.is_empty() {
                let message = format!(
                    "{node}: {}. What was in use stays in use; correct that and try again",
                    faults.join("; ")
                );
                return Err(Refusal { node: Some(node), ..Refusal::new(Code::Unknown, "failed", message) });
            }
        }
        Ok(())
    }
}

fn refusal(identifier: &str, change: ListenerChange, error: NotChanged) -> Refusal {
    let verb = change.word();
    match error {
        NotChanged::Unknown => Refusal::not_found(format!("No such listener {identifier}")),
        NotChanged::Already => {
            let state =
                if change == ListenerChange::Stop { "it is stopped already" } else { "it runs already" };
            let message = format!("Failed to {verb} {identifier} listener: {state}");
            Refusal::new(Code::Unknown, "already", message)
        }
        NotChanged::Failed(reason) => {
            let message = format!(
                "Failed to {verb} {identifier} listener: {reason}. Nothing has changed; correct that and try again"
            );
            Refusal::new(Code::Unknown, "failed", message)
        }
    }
}

impl Operator {
    fn local_listeners(&self) -> Vec<ListenerJson> {
        let of_clients = self.listeners.each().map(|(listener, runs)| listener_json(listener, runs));
        of_clients.chain(self.http_ports.read().iter().map(|port| http_port_json(port))).collect()
    }

    async fn change_local_listener(
        &self,
        identifier: &str,
        change: ListenerChange,
    ) -> Result<ListenerJson, NotChanged> {
        let before = self.listeners.faults();
        let changed = match change {
            ListenerChange::Start => self.listeners.start(identifier, &self.shards).await,
            ListenerChange::Stop => self.listeners.stop(identifier, &self.shards).await,
            ListenerChange::Restart => self.listeners.restart(identifier, &self.shards).await,
        };
        let faults = self.listeners.faults();
        if faults != before {
            self.control.tell(AlarmCommand::ListenerFaults(faults));
        }
        if let Ok(listener) = &changed {
            let alarm = format!("listener_stopped/{identifier}");
            // No load balancer sends clients to the internal listener.
            if change == ListenerChange::Stop && !listener.id.ends_with(":internal") {
                let message = format!(
                    "An operator has stopped {identifier}: `emqx_ctl listeners start {identifier}` opens it"
                );
                self.control.activate(&alarm, json!({ "listener": identifier }), message);
            } else {
                self.control.deactivate(&alarm);
            }
        }
        changed.map(|listener| listener_json(&listener, change != ListenerChange::Stop))
    }
}

fn http_port_json(HttpPort { listener, connections, is_open }: &HttpPort) -> ListenerJson {
    let (name, address) = (&listener.name, listener.address);
    ListenerJson {
        identifier: name.clone(),
        protocol: name.clone(),
        listen_on: if address.ip().is_unspecified() {
            address.port().to_string()
        } else {
            address.to_string()
        },
        running: is_open.load(Ordering::Relaxed),
        acceptors: 1,
        max_conns: listener.connections_max as u64,
        current_conns: connections.load(Ordering::Relaxed),
        shutdown_count: BTreeMap::new(),
    }
}

fn listener_json(listener: &Listener, running: bool) -> ListenerJson {
    ListenerJson {
        identifier: listener.id.to_string(),
        protocol: format!("mqtt:{}", listener.protocol.word()),
        listen_on: listener.address.to_string(),
        running,
        acceptors: listener.acceptors,
        max_conns: listener.connections_max,
        current_conns: listener.current(),
        shutdown_count: listener.ended().into_iter().map(|(k, v)| (k.to_owned(), v)).collect(),
    }
}
