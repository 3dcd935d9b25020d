//! Telemetry: the usage reports that EMQ X 4.4 sends to its vendor. FlockMQ sends none, but the API still returns the data.

use management::Admin;
use management::plugins::handle::ModuleList;
use node::Node;
use observe::metrics::Values;
use platform::product::VERSION;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::modules::local_modules;
use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/telemetry/status" status, "Returns that no usage data is sent." -> Status;
    PUT "/api/v4/telemetry/status" change, "Refuses to send usage data. Fields: enabled." (StatusJson) -> Done;
    GET "/api/v4/telemetry/data" data, "Returns the usage data that EMQ X 4.4 would send. FlockMQ sends none." -> Report;
};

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

async fn status(_: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&Status { enabled: false })
}

async fn change(_: &Admin, request: Request) -> Result<Answer> {
    let refusal = |code, error, message| Err(Refusal::new(code, error, message));
    match request.body::<StatusJson>()?.enabled {
        Some(false) => Answer::ok(),
        Some(true) => refusal(Code::Unknown, "not_supported", "FlockMQ never sends usage data"),
        None => refusal(Code::Unknown, "missing_required_params", "the field enabled is missing"),
    }
}

async fn data(admin: &Admin, _: Request) -> Result<Answer> {
    let metrics = admin.metrics.all().await;
    let number = |name: &str| {
        let found = metrics.iter().find(|metric| metric.name == name).map(|metric| &metric.values);
        if let Some(Values::One(value)) = found { *value } else { 0.0 }
    };
    let (os_name, os_version) = os_name_and_version();
    Answer::data(&Report {
        emqx_version: Some(VERSION.into()),
        license: License { edition: "community".to_owned() },
        os_name,
        os_version,
        otp_version: String::new(),
        up_time: (number("uptime_seconds") * 1000.0) as u64,
        uuid: String::new(),
        nodes_uuid: Vec::new(),
        active_plugins: active_module_names(&admin.node, ModuleList::Plugins),
        active_modules: active_module_names(&admin.node, ModuleList::Modules),
        num_clients: number("live_connections.count") as u64,
        messages_received: number("messages.received") as u64,
        messages_sent: number("messages.sent") as u64,
    })
}

fn active_module_names(node: &Node, list: ModuleList) -> Vec<String> {
    local_modules(node, list).into_iter().filter(|module| module.active).map(|module| module.name).collect()
}

/// Name and version of the operating system.
fn os_name_and_version() -> (String, String) {
    let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let field = |name: &str| {
        let value = release.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().trim_matches('"').to_owned()
    };
    (field("NAME"), field("VERSION_ID"))
}
