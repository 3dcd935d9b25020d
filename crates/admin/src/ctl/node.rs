//! Commands about the node itself: `status`, `broker`.

use std::collections::BTreeMap;

use serde_json::json;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::Outcome;
use super::term::erlang_atom;
use crate::api::nodes::Broker;

pub(crate) const STATUS: Command = command("status", "Show broker status").get("brokers/self").columns("*");
pub(crate) const BROKER: Command = command("broker", "Show broker version, uptime and description")
    .get("brokers/self")
    .columns("node node_status version uptime datetime");

pub(super) const COMMANDS: &[Command] = &[
    STATUS.run(|call| status(call, None)),
    BROKER.text("sysdescr  : {sysdescr}\nversion   : {version}\nuptime    : {uptime}\ndatetime  : {datetime}"),
    command("broker stats", "Show broker statistics of clients, topics, subscribers")
        .get("nodes/self/stats")
        .columns("*")
        .run(metrics),
    command("broker metrics", "Show broker metrics").get("nodes/self/metrics").columns("*").run(metrics),
];

/// Prints the state of the node, with `version` in place of its own.
pub(crate) fn status(call: &mut CommandCall<'_>, version: Option<&str>) -> Outcome {
    let Broker { node, node_status, version: own, .. } = call.send()?;
    let (version, state) = (version.unwrap_or(&own), node_status.replace("Running", "started").to_lowercase());
    let text = format!("Node {} {version} is {state}\n", erlang_atom(&node));
    call.print(&json!({"node": node, "node_status": node_status, "version": version}), text)
}

/// As in 4.4, the names are sorted.
fn metrics(call: &mut CommandCall<'_>) -> Outcome {
    let metrics: BTreeMap<String, u64> = call.send()?;
    call.print(&metrics, String::from_iter(metrics.iter().map(|(name, value)| format!("{name:<30}: {value}\n"))))
}
