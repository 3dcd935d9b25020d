//! Commands about the node itself: `status`, `broker`.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::json;

use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use super::term::erlang_atom;
use crate::api::nodes::Broker;

pub(super) const COMMANDS: &[Command] = command_table! {
    "status" => status, "Show broker status";
    "broker" => show_broker_info, "Show broker version, uptime and description";
    "broker stats" => stats, "Show broker statistics of clients, topics, subscribers";
    "broker metrics" => metrics, "Show broker metrics";
};

fn status(call: &mut CommandCall<'_>) -> Outcome {
    let broker: Broker = call.api.get("/api/v4/brokers/self")?;
    let status = match broker.node_status.as_str() {
        "Running" => "started".to_owned(),
        other => other.to_lowercase(),
    };
    let text = format!("Node {} {} is {status}\n", erlang_atom(&broker.node), broker.version);
    let Broker { node, node_status, version, .. } = broker;
    call.print(&json!({"node": node, "node_status": node_status, "version": version}), text)
}

fn show_broker_info(call: &mut CommandCall<'_>) -> Outcome {
    let broker: Broker = call.api.get("/api/v4/brokers/self")?;
    let mut text = String::new();
    for (key, value) in [
        ("sysdescr", &broker.sysdescr),
        ("version", &broker.version),
        ("uptime", &broker.uptime),
        ("datetime", &broker.datetime),
    ] {
        let _ = writeln!(text, "{key:<10}: {value}");
    }
    call.print(&broker, text)
}

fn stats(call: &mut CommandCall<'_>) -> Outcome {
    print_metrics(call, "/api/v4/nodes/self/stats")
}

fn metrics(call: &mut CommandCall<'_>) -> Outcome {
    print_metrics(call, "/api/v4/nodes/self/metrics")
}

fn print_metrics(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    let metrics: BTreeMap<String, u64> = call.api.get(path)?;
    let text: String = metrics.iter().map(|(name, value)| format!("{name:<30}: {value}\n")).collect();
    call.print(&metrics, text)
}
