//! Questions to the nodes of the cluster, for requests that are not about this node alone.

use std::future::Future;
use std::time::Duration;

use crate::api::{Gathered, Refusal, Scope, note_silent};
use cluster::{Cause, NodeName};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Operator;
use node::control::message::ControlCommand;

/// Time limit for the answer of another node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// A question to one node. Each topic has an enum of its own, and [`super::peers`] lists them.
///
/// Nodes send questions and answers as JSON. Versions that run in one cluster must agree on it.
pub(super) trait Question: Serialize + Clone + Send + Sync {
    /// This node's answer.
    fn answer(self, node: &Operator) -> impl Future<Output = Value> + Send;
}

impl Operator {
    /// Names of the running nodes in a scope. The answer to the present request names the other members as silent.
    pub(super) async fn nodes_in(&self, scope: Scope) -> Vec<String> {
        match scope {
            Scope::ThisNode => vec![self.name.clone()],
            Scope::Node(node) => vec![node],
            Scope::Cluster => {
                let status = self.status().await;
                note_silent(status.stopped_nodes);
                status.running_nodes
            }
        }
    }

    /// Asks the nodes in a scope. Returns the name of each with its answer, or the cause if it did not answer.
    pub(super) async fn try_ask_nodes<T: for<'de> Deserialize<'de>>(
        &self,
        scope: Scope,
        question: impl Question,
    ) -> Result<Vec<(String, Result<T, Cause>)>, Refusal> {
        self.ask_within(ANSWER_TIMEOUT, scope, question).await
    }

    /// The same with another time limit.
    pub(super) async fn ask_within<T: for<'de> Deserialize<'de>>(
        &self,
        limit: Duration,
        scope: Scope,
        question: impl Question,
    ) -> Result<Vec<(String, Result<T, Cause>)>, Refusal> {
        let body = serde_json::to_vec(&question).unwrap_or_default();
        let is_cluster = scope == Scope::Cluster;
        let mut pending = Vec::new();
        for node in self.nodes_in(scope).await {
            if node == self.name {
                pending.push((node, None));
                continue;
            }
            let Ok(name) = NodeName::parse(&node) else { return Err(Refusal::node_down(&node)) };
            let body = body.clone();
            let answer = self.control.ask(|reply| ControlCommand::AskMember { name, body, limit, reply });
            pending.push((node, Some(answer)));
        }
        let mut answers = Vec::new();
        for (node, answer) in pending {
            let answer = match answer {
                None => serde_json::from_value(question.clone().answer(self).await)
                    .map_err(|_| Cause::NotSupported),
                Some(answer) => match answer.await {
                    Ok(Ok(body)) => serde_json::from_slice(&body).map_err(|_| Cause::NotSupported),
                    // A member may leave while it is asked.
                    Ok(Err(Cause::NodeNotInCluster)) if !is_cluster => return Err(Refusal::node_down(&node)),
                    Ok(Err(cause)) => Err(cause),
                    Err(_) => return Err(Refusal::node_down(&node)),
                },
            };
            if answer.is_err() {
                note_silent([node.clone()]);
            }
            answers.push((node, answer));
        }
        Ok(answers)
    }

    /// Asks the nodes in a scope, and returns the answers with the names of the nodes. If the scope is a single node, its silence
    /// is an error.
    pub(super) async fn gather<T: for<'de> Deserialize<'de>>(
        &self,
        scope: Scope,
        question: impl Question,
    ) -> Result<Gathered<(String, T)>, Refusal> {
        let is_single = matches!(scope, Scope::Node(_));
        let mut all = Gathered { items: Vec::new(), silent: Vec::new() };
        for (node, answer) in self.try_ask_nodes(scope, question).await? {
            match answer {
                Ok(answer) => all.items.push((node, answer)),
                Err(_) if is_single => return Err(Refusal::node_down(&node)),
                Err(cause) => {
                    tracing::warn!(%node, %cause, "a member did not answer");
                    all.silent.push(node);
                }
            }
        }
        Ok(all)
    }

    /// Like [`Self::gather`], without the names of the silent members.
    pub(super) async fn ask_nodes<T: for<'de> Deserialize<'de>>(
        &self,
        scope: Scope,
        question: impl Question,
    ) -> Result<Vec<(String, T)>, Refusal> {
        self.gather(scope, question).await.map(|all| all.items)
    }

    /// Requests a change of one client. Returns true if a node has made it, and false if no node has the client.
    pub(super) async fn change_client(&self, scope: Scope, question: impl Question) -> Result<bool, Refusal> {
        Ok(self.ask_about_client(scope, question, |is_done: &bool| *is_done).await?.is_some())
    }

    /// Returns the answer of the node that has a client; `None` if no node has it. If a member is down or does not answer this is
    /// unknown, which is an error.
    pub(super) async fn ask_about_client<T: for<'de> Deserialize<'de>>(
        &self,
        scope: Scope,
        question: impl Question,
        has_client: impl Fn(&T) -> bool,
    ) -> Result<Option<T>, Refusal> {
        let mut silent = if scope == Scope::Cluster { self.status().await.stopped_nodes } else { Vec::new() };
        for (node, answer) in self.try_ask_nodes::<T>(scope, question).await? {
            match answer {
                Ok(answer) if has_client(&answer) => return Ok(Some(answer)),
                Ok(_) => {}
                Err(_) => silent.push(node),
            }
        }
        let Some(node) = silent.first() else { return Ok(None) };
        let verb = if silent.len() == 1 { "does" } else { "do" };
        let message = format!("{} {verb} not answer, and the client may be there", silent.join(", "));
        Err(Refusal { message, ..Refusal::node_down(node) })
    }
}
