//! Modules and plugins: parts of the broker that the files `data/loaded_modules` and `data/loaded_plugins` switch on.

use std::collections::BTreeSet;
use std::time::Duration;

use config::EnabledState;
use config::gateways::Kind;
use management::Admin;
use management::exposures::Snapshot;
use management::plugins::enabled_states;
use management::plugins::handle::ModuleList::{self, Modules, Plugins};
use management::plugins::handle::{ApplyMode, ModuleChange, ModuleChangeResult};
use management::plugins::table::{Plugin, ROWS};
use management::refusal::run_blocking;
use management::settings::{changes, rollout};
use node::Node;
use schemars::JsonSchema;
use security::Finding;
use serde::{Deserialize, Serialize};

use crate::rest::schema::OptionalData;
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

/// Time limit for a module change on another node, which waits for its disk and may hash passwords.
const CHANGE_LIMIT: Duration = Duration::from_secs(15);
/// Time limit for the warnings of another node.
const WARNINGS_LIMIT: Duration = Duration::from_secs(2);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/modules" list(Modules), "Lists the modules of all running nodes; on the Unix socket those of this node." -> Vec<NodeModules>;
    GET "/api/v4/nodes/{node}/modules" list(Modules), "Lists the modules of one node." -> Vec<Module>;
    PUT "/api/v4/modules/{name}/{change}" change(Modules), "Switches a module on all running nodes; on the Unix socket on this node. `change` is load, unload, or reload, which reads its files again." -> OptionalData<Later>;
    PUT "/api/v4/nodes/{node}/modules/{name}/{change}" change(Modules), "Switches a module on one node." -> OptionalData<Later>;
    GET "/api/v4/plugins" list(Plugins), "Lists the plugins of all running nodes; on the Unix socket those of this node." -> Vec<NodeModules>;
    GET "/api/v4/nodes/{node}/plugins" list(Plugins), "Lists the plugins of one node." -> Vec<Module>;
    PUT "/api/v4/plugins/{name}/{change}" change(Plugins), "Switches a plugin on all running nodes; on the Unix socket on this node. `change` is load, unload or reload. It counts at once; load and reload read the file of the plugin." -> OptionalData<Later>;
    PUT "/api/v4/nodes/{node}/plugins/{name}/{change}" change(Plugins), "Switches a plugin on one node." -> OptionalData<Later>;
    GET "/api/v4/nodes/{node}/plugins/{name}/warnings" show_warnings, "Lists the ways in which strangers would get in if the node loaded this plugin now." -> Vec<String>;
};

query_table! {
    "Modules" ListModules(list: ModuleList) -> Vec<Module> = |admin| local_modules(&admin.node, list);
    "ChangeModule" ChangeModule(list: ModuleList, name: String, change: ModuleChange) -> ModuleChangeResult = |admin| change_local_module(admin, list, &name, change).await;
    "PluginWarnings" PluginWarnings(name: String) -> Vec<String> = |admin| local_warnings(&admin.node, name).await;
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

/// Returns the nodes that a request is for. The default is all nodes on HTTP ports, and this node on the Unix socket.
fn scope(request: &Request) -> Scope {
    match request.scope() {
        Scope::Cluster if !request.needs_emqx4_format() => Scope::ThisNode,
        scope => scope,
    }
}

async fn list(admin: &Admin, list: ModuleList, request: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, scope(&request), ListModules(list)).await?;
    Answer::per_node(&scope(&request), all, |(node, all)| match list {
        Modules => NodeModules { node, modules: Some(all), plugins: None },
        Plugins => NodeModules { node, modules: None, plugins: Some(all) },
    })
}

pub(super) fn local_modules(node: &Node, list: ModuleList) -> Vec<Module> {
    let settings = node.settings();
    let json = |row: &Plugin| Module {
        name: row.name.to_owned(),
        description: row.description.to_owned(),
        active: enabled_states(list, &settings).is_on(row.name),
        kind: row.kind.map(str::to_owned),
    };
    ROWS.iter().filter(|row| row.list() == list).map(json).collect()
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

/// The answer to a reload of a plugin, and to a change with warnings.
#[derive(Serialize, JsonSchema)]
struct Later {
    /// Always `ok`.
    result: &'static str,
}

async fn change(admin: &Admin, list: ModuleList, request: Request) -> Result<Answer> {
    let word = request.path_part("change");
    let Some(change) = ModuleChange::parse(&word) else {
        return Err(Refusal::not_found(format!("{word} is none of load, unload, reload")));
    };
    let name = request.path_part("name");
    // The files of these plugins have limits for stored messages. The reload itself reports a mistake in them.
    if change == ModuleChange::Reload
        && ["emqx_retainer", "emqx_web_hook", "emqx_bridge_mqtt"].contains(&name.as_str())
        && let Ok(checked) = rollout::reload(admin, scope(&request), ApplyMode::DryRun).await
    {
        changes::losses(admin, &checked).await?.allow(request.consent)?;
    }
    let query = ChangeModule(list, name, change);
    combine_change_results(query::query_scope_outcomes(admin, scope(&request), CHANGE_LIMIT, query).await?, &request)?;
    let warnings = match change {
        ModuleChange::Unload => Vec::new(),
        // An error is ignored, because the change has already been made, even if the node has stopped since then.
        _ => warnings(admin, &request).await.unwrap_or_default(),
    };
    // The answer to a reload always has the field `result`.
    if !warnings.is_empty() || (list, change) == (Plugins, ModuleChange::Reload) {
        return Ok(Answer::data(&Later { result: "ok" })?.with_warnings(&warnings));
    }
    Answer::ok()
}

async fn show_warnings(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&warnings(admin, &request).await?)
}

/// Collects the warnings about the request's plugin or module from the request's nodes, without duplicates.
async fn warnings(admin: &Admin, request: &Request) -> Result<Vec<String>> {
    let name = request.path_part("name");
    let is_source = [auth::FILE_MODULE, "emqx_exhook"].contains(&name.as_str()) || name.starts_with("emqx_auth_");
    if !is_source && Kind::from_plugin_name(&name).is_none() {
        return Ok(Vec::new());
    }
    let all = query::query_scope_outcomes(admin, scope(request), WARNINGS_LIMIT, PluginWarnings(name)).await?;
    let lines: BTreeSet<String> = all.into_iter().flat_map(|(_, lines)| lines.unwrap_or_default()).collect();
    Ok(Vec::from_iter(lines))
}

/// Returns the warnings that loading a plugin would cause. Reads its file as a load does, but changes nothing.
async fn local_warnings(node: &Node, name: String) -> Vec<String> {
    let (running, plugin) = (node.settings(), name.clone());
    let read = move || {
        if plugin == auth::FILE_MODULE {
            return Some((auth::read_rules(&auth::acl_file(&running)?).ok()?.warnings, running));
        }
        let section = ROWS.iter().find(|row| row.name == plugin)?.section;
        let mut modules = running.modules.clone();
        modules.plugins.set_and_move_to_end(&plugin, EnabledState::On);
        let loaded = config::reload(&running, &modules, section, running.layers.cluster.clone()).ok()?;
        Some((Vec::new(), loaded.into()))
    };
    let Ok(Some((mut warnings, settings))) = run_blocking(read).await else { return Vec::new() };
    if name == "emqx_auth_mnesia" {
        let hidden = management::access::users::configured::with_hidden_passwords(node, &settings, &[]).await;
        warnings.extend(security::hidden_passwords(&hidden).map(|finding| finding.to_string()));
    }
    let findings = Snapshot { settings, ..Snapshot::of(node) }.findings().await;
    warnings.extend(findings.iter().filter(|finding| is_caused_by(finding, &name)).map(Finding::to_string));
    warnings
}

fn is_caused_by(finding: &Finding, plugin: &str) -> bool {
    let is_of_gateway = |kind: Kind| finding.ports.iter().any(|port| port.starts_with(kind.listener_prefix()));
    match finding.id.as_str() {
        "hidden_file" => plugin == auth::FILE_MODULE,
        "default_password" => plugin == "emqx_auth_jwt" && finding.ports.is_empty(),
        "unused_source" => finding.text.split(' ').next() == plugin.rsplit('_').next(),
        id => {
            (finding.alarm.is_some() || id == "shared_login")
                && Kind::from_plugin_name(plugin).is_some_and(is_of_gateway)
        }
    }
}

/// Combines the results of a change on several nodes.
fn combine_change_results(results: Vec<(String, query::Outcome<ChangeModule>)>, request: &Request) -> Result<()> {
    let (mut is_changed, mut refusal) = (false, None);
    for (name, changed) in results {
        // A missing answer counts as a failure, because that node may still use old settings, such as a secret.
        let silent = |_| ModuleChangeResult::refused("nodedown", format!("{name} has not confirmed the change"));
        match changed.unwrap_or_else(silent) {
            ModuleChangeResult::Now => is_changed = true,
            // An `already_started` or `not_started` error must not replace the real failure of another node.
            ModuleChangeResult::Refused { error, .. } if refusal.is_some() && error.ends_with("_started") => {}
            ModuleChangeResult::Refused { error, message } => {
                // On the HTTP ports an answer has only the `error` text, and a single word does not tell what to fix.
                let needs_reason = request.needs_emqx4_format() && (error.ends_with("failed") || error == "bad_rules");
                let error = if needs_reason { format!("{error} on {name}: {message}") } else { error };
                refusal = Some(Refusal { node: Some(name), ..Refusal::new(Code::Unknown, error, message) });
            }
        }
    }
    match refusal {
        // `already_started` or `not_started` is no error if other nodes have changed: all are now in the wanted state.
        Some(Refusal { error, .. }) if is_changed && error.ends_with("_started") => Ok(()),
        Some(refusal) => Err(refusal),
        None => Ok(()),
    }
}

async fn change_local_module(admin: &Admin, list: ModuleList, name: &str, change: ModuleChange) -> ModuleChangeResult {
    match ROWS.iter().position(|row| row.list() == list && row.name == name) {
        Some(row) => admin.plugins.change(row, change).await,
        None if name == auth::LUA_PLUGIN => {
            ModuleChangeResult::refused("not_supported", format!("FlockMQ has no {name}. {}", auth::LUA_REPLACEMENT))
        }
        None if name == "emqx_exproto" => ModuleChangeResult::refused("not_supported", config::EXPROTO_REFUSAL),
        None => ModuleChangeResult::refused("not_found", format!("FlockMQ has no {name}")),
    }
}
