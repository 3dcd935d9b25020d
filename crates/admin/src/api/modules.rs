//! Modules and plugins: parts of the broker that the files `data/loaded_modules` and `data/loaded_plugins` switch on.

use std::future::Future;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::OrDone;
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Modules>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/modules" modules, "Lists the modules of all running nodes; on the Unix socket those of this node." -> Vec<NodeModules>;
        GET "/api/v4/nodes/{node}/modules" modules, "Lists the modules of one node." -> Vec<Module>;
        PUT "/api/v4/modules/{name}/{change}" change_module, "Switches a module on all running nodes; on the Unix socket on this node. `change` is load, unload, or reload, which reads its files again." -> OrDone<Later>;
        PUT "/api/v4/nodes/{node}/modules/{name}/{change}" change_module, "Switches a module on one node." -> OrDone<Later>;
        GET "/api/v4/plugins" plugins, "Lists the plugins of all running nodes; on the Unix socket those of this node." -> Vec<NodeModules>;
        GET "/api/v4/nodes/{node}/plugins" plugins, "Lists the plugins of one node." -> Vec<Module>;
        PUT "/api/v4/plugins/{name}/{change}" change_plugin, "Switches a plugin on all running nodes; on the Unix socket on this node. `change` is load, unload or reload. It counts at once; load and reload read the file of the plugin." -> OrDone<Later>;
        PUT "/api/v4/nodes/{node}/plugins/{name}/{change}" change_plugin, "Switches a plugin on one node." -> OrDone<Later>;
    }
}

pub trait Modules: Send + Sync + 'static {
    /// The modules or plugins of each node, by the name of the node.
    fn modules(
        &self,
        scope: Scope,
        list: ModuleList,
    ) -> impl Future<Output = Result<Vec<(String, Vec<Module>)>>> + Send;

    /// Switches a module or plugin. Returns the result on each node.
    fn change_module(
        &self,
        scope: Scope,
        list: ModuleList,
        name: String,
        change: ModuleChange,
    ) -> impl Future<Output = Result<Vec<(String, ModuleChanged)>>> + Send;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleList {
    Modules,
    Plugins,
}

impl ModuleList {
    /// The word in paths.
    pub fn word(self) -> &'static str {
        match self {
            ModuleList::Modules => "modules",
            ModuleList::Plugins => "plugins",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChange {
    Load,
    Unload,
    /// Reads its files again.
    Reload,
}

impl ModuleChange {
    fn parse(word: &str) -> Option<ModuleChange> {
        [ModuleChange::Load, ModuleChange::Unload, ModuleChange::Reload]
            .into_iter()
            .find(|c| c.word() == word)
    }

    /// The verb in paths and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            ModuleChange::Load => "load",
            ModuleChange::Unload => "unload",
            ModuleChange::Reload => "reload",
        }
    }
}

/// The result of a change on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChanged {
    Now,
    /// From nodes of earlier releases only: the change counts from their next start.
    AtNextStart,
    /// Nothing has changed. `error` is `not_found`, `already_started`, `not_started` or another word.
    Refused {
        error: String,
        message: String,
    },
}

impl ModuleChanged {
    pub fn refused(error: &str, message: impl Into<String>) -> ModuleChanged {
        ModuleChanged::Refused { error: error.to_owned(), message: message.into() }
    }
}

/// `GET /modules`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Module {
    pub name: String,
    pub description: String,
    pub active: bool,
    /// `auth`, `feature`: of plugins only.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none", default)]
    pub kind: Option<String>,
}

/// The `result` of a change that counts from the next start.
pub const NEXT_START: &str = "next_start";

/// Requests without a node are about all nodes on the ports, and about this one on the Unix socket.
fn scope(request: &Request) -> Scope {
    match request.scope() {
        Scope::Cluster if !request.is_classic() => Scope::ThisNode,
        scope => scope,
    }
}

async fn modules<N: Modules>(node: Arc<N>, request: Request) -> Result<Answer> {
    list(node, request, ModuleList::Modules).await
}

async fn plugins<N: Modules>(node: Arc<N>, request: Request) -> Result<Answer> {
    list(node, request, ModuleList::Plugins).await
}

async fn list<N: Modules>(node: Arc<N>, request: Request, list: ModuleList) -> Result<Answer> {
    let scope = scope(&request);
    let all = node.modules(scope.clone(), list).await?;
    match scope {
        Scope::Cluster => {
            let rows = all.into_iter().map(|(node, all)| match list {
                ModuleList::Modules => NodeModules { node, modules: Some(all), plugins: None },
                ModuleList::Plugins => NodeModules { node, modules: None, plugins: Some(all) },
            });
            Answer::data(&rows.collect::<Vec<_>>())
        }
        one => Answer::by_node(&one, all.into_iter().map(|(_, modules)| modules).collect()),
    }
}

/// The modules or the plugins of one node.
#[derive(Serialize, JsonSchema)]
struct NodeModules {
    node: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    modules: Option<Vec<Module>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plugins: Option<Vec<Module>>,
}

/// The answer if a change counts from the next start.
#[derive(Serialize, JsonSchema)]
struct Later {
    /// `next_start`.
    result: &'static str,
}

async fn change_module<N: Modules>(node: Arc<N>, request: Request) -> Result<Answer> {
    change(node, request, ModuleList::Modules).await
}

async fn change_plugin<N: Modules>(node: Arc<N>, request: Request) -> Result<Answer> {
    change(node, request, ModuleList::Plugins).await
}

async fn change<N: Modules>(node: Arc<N>, request: Request, list: ModuleList) -> Result<Answer> {
    let word = request.path_part("change");
    let Some(change) = ModuleChange::parse(&word) else {
        return Err(Refusal::not_found(format!("{word} is none of load, unload, reload")));
    };
    let (mut is_changed, mut is_later, mut refusal) = (false, false, None);
    for (name, changed) in
        node.change_module(scope(&request), list, request.path_part("name"), change).await?
    {
        match changed {
            ModuleChanged::Now => is_changed = true,
            ModuleChanged::AtNextStart => (is_changed, is_later) = (true, true),
            // A node that was in the wanted state must not hide the failure of another one.
            ModuleChanged::Refused { error, .. } if refusal.is_some() && error.ends_with("_started") => {}
            ModuleChanged::Refused { error, message } => {
                // An answer on the ports has only this field, and a word alone does not say what to mend.
                let needs_reason =
                    request.is_classic() && (error.ends_with("failed") || error == "bad_rules");
                let error = if needs_reason { format!("{error} on {name}: {message}") } else { error };
                refusal = Some(Refusal { node: Some(name), ..Refusal::new(Code::Unknown, error, message) });
            }
        }
    }
    match refusal {
        // Some nodes were in the wanted state before, and now all are.
        Some(Refusal { error, .. }) if is_changed && error.ends_with("_started") => {}
        Some(refusal) => return Err(refusal),
        None => {}
    }
    if is_later { Answer::data(&Later { result: NEXT_START }) } else { Answer::ok() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Modules for FakeNode {
        async fn modules(&self, _: Scope, list: ModuleList) -> Result<Vec<(String, Vec<Module>)>> {
            let (name, description, kind) = match list {
                ModuleList::Modules => ("emqx_mod_acl_internal", "EMQ X Internal ACL Module", None),
                ModuleList::Plugins => ("emqx_retainer", "EMQ X Retainer", Some("feature".to_owned())),
            };
            let module = Module { name: name.into(), description: description.into(), active: true, kind };
            Ok(vec![(self.own_name(), vec![module])])
        }

        async fn change_module(
            &self,
            _: Scope,
            list: ModuleList,
            name: String,
            change: ModuleChange,
        ) -> Result<Vec<(String, ModuleChanged)>> {
            let changed = match (&*name, change) {
                ("emqx_mod_slow_subs", _) | ("emqx_mod_acl_internal", ModuleChange::Reload) => {
                    ModuleChanged::Now
                }
                ("emqx_retainer" | "emqx_mod_acl_internal", ModuleChange::Load) => {
                    ModuleChanged::refused("already_started", format!("{name} is on already"))
                }
                ("emqx_retainer" | "emqx_mod_delayed", _) => ModuleChanged::AtNextStart,
                _ => {
                    ModuleChanged::refused("not_found", format!("there is no {name} in the {}", list.word()))
                }
            };
            Ok(vec![(self.own_name(), changed)])
        }
    }

    #[test]
    fn every_endpoint_answers() {
        let (modules, plugins): (Vec<_>, Vec<_>) =
            endpoints().into_iter().partition(|endpoint| endpoint.path.contains("modules"));
        check_endpoints(
            &modules,
            json!({"node": "self", "name": "emqx_mod_acl_internal", "change": "reload"}),
        );
        check_endpoints(&plugins, json!({"node": "self", "name": "emqx_retainer", "change": "unload"}));
    }

    #[test]
    fn the_answer_says_when_a_change_counts() {
        let server = Server::start(FakeNode::default());
        let put = |path: &str| server.send("PUT", &format!("/api/v4/{path}"), "").1;
        assert_eq!(put("plugins/emqx_retainer/unload")["data"]["result"], NEXT_START);
        assert_eq!(put("modules/emqx_mod_slow_subs/load")["data"]["result"], "ok");
        assert_eq!(put("plugins/emqx_retainer/load")["error"], "already_started");
        assert_eq!(put("plugins/emqx_lwm2m/load")["error"], "not_found");
        assert_eq!(put("plugins/emqx_retainer/paint")["error"], "not_found");
    }
}
