//! Telemetry: the reports that EMQ X 4.4 sends to its makers. FlockMQ sends none. Programs that ask get the data all the same.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Node;
use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::modules::ModuleList;
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, Scope};
use observe::metrics::Values;

pub(super) fn endpoints<N: Node>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/telemetry/status" status, "Returns that no usage data is sent." -> Status;
        PUT "/api/v4/telemetry/status" change, "Refuses to send usage data. Fields: enabled." (StatusJson) -> Done;
        GET "/api/v4/telemetry/data" data, "Returns the usage data that EMQ X 4.4 would send. FlockMQ sends none." -> Report;
    }
}

/// `GET /telemetry/status`.
#[derive(Serialize, JsonSchema)]
struct Status {
    enabled: bool,
}

/// `GET /telemetry/data`.
#[derive(Serialize, JsonSchema)]
struct Report {
    emqx_version: Option<String>,
    license: License,
    os_name: String,
    os_version: String,
    otp_version: String,
    /// Milliseconds.
    up_time: u64,
    /// Empty, like the list below: nobody counts installations.
    uuid: String,
    nodes_uuid: Vec<String>,
    active_plugins: Vec<String>,
    active_modules: Vec<String>,
    num_clients: u64,
    messages_received: u64,
    messages_sent: u64,
}

#[derive(Serialize, JsonSchema)]
struct License {
    edition: String,
}

#[derive(Deserialize, JsonSchema)]
struct StatusJson {
    enabled: Option<bool>,
}

async fn status<N: Node>(_: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&Status { enabled: false })
}

async fn change<N: Node>(_: Arc<N>, request: Request) -> Result<Answer> {
    let refusal = |code, error, message| Err(Refusal::new(code, error, message));
    match request.body::<StatusJson>()?.enabled {
        Some(false) => Answer::ok(),
        Some(true) => refusal(Code::Unknown, "not_supported", "FlockMQ never sends usage data"),
        None => refusal(Code::Unknown, "missing_required_params", "the field enabled is missing"),
    }
}

async fn data<N: Node>(node: Arc<N>, _: Request) -> Result<Answer> {
    let metrics = node.all_metrics().await;
    let number = |name: &str| {
        let found = metrics.iter().find(|metric| metric.name == name).map(|metric| &metric.values);
        if let Some(Values::One(value)) = found { *value } else { 0.0 }
    };
    let version = node.brokers(Scope::ThisNode).await?.pop().map(|broker| broker.version);
    let [plugins, modules] = [ModuleList::Plugins, ModuleList::Modules].map(|list| active(&*node, list));
    let (os_name, os_version) = system();
    Answer::data(&Report {
        emqx_version: version,
        license: License { edition: "community".to_owned() },
        os_name,
        os_version,
        otp_version: String::new(),
        up_time: (number("uptime_seconds") * 1000.0) as u64,
        uuid: String::new(),
        nodes_uuid: Vec::new(),
        active_plugins: plugins.await?,
        active_modules: modules.await?,
        num_clients: number("live_connections.count") as u64,
        messages_received: number("messages.received") as u64,
        messages_sent: number("messages.sent") as u64,
    })
}

async fn active<N: Node>(node: &N, list: ModuleList) -> Result<Vec<String>> {
    let all = node.modules(Scope::ThisNode, list).await?;
    let modules = all.into_iter().flat_map(|(_, modules)| modules);
    Ok(modules.filter(|module| module.active).map(|module| module.name).collect())
}

/// Name and version of the operating system.
fn system() -> (String, String) {
    let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let field = |name: &str| {
        let value = release.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().trim_matches('"').to_owned()
    };
    (field("NAME"), field("VERSION_ID"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"enabled": false}));
    }

    #[test]
    fn nothing_can_be_switched_on() {
        let server = Server::start(FakeNode::default());
        let put = |body| server.send("PUT", "/api/v4/telemetry/status", body).1["error"].clone();
        assert_eq!(put(r#"{"enabled":true}"#), "not_supported");
        assert_eq!(put("{}"), "missing_required_params");
        let data = server.get("/api/v4/telemetry/data")["data"].clone();
        assert_eq!(data["active_modules"], json!(["emqx_mod_acl_internal"]));
        assert!(data["up_time"].is_u64() && data["nodes_uuid"] == json!([]), "{data}");
    }
}
