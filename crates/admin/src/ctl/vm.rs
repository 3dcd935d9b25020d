//! Commands about the resources of the node's process: `vm`.

use serde_json::Value;

use super::command::{Command, command};
use super::term::{pairs, printable};

pub(super) const COMMANDS: &[Command] = &[
    vm("vm", "").lines(all_lines),
    vm("vm all", "Show info of Erlang VM").lines(all_lines),
    vm("vm load", "Show load of Erlang VM").part("/load").lines(|it| lines("cpu", it)),
    vm("vm memory", "Show memory of Erlang VM").part("/memory").lines(|it| lines("memory", it)),
    vm("vm process", "Show process of Erlang VM").part("/process").lines(|it| lines("process", it)),
    vm("vm io", "Show IO of Erlang VM").part("/io").lines(|it| lines("io", it)),
    vm("vm ports", "Show Ports of Erlang VM").part("/ports").lines(|it| lines("ports", it)),
];

const fn vm(words: &'static str, description: &'static str) -> Command {
    command(words, description).get("vm").columns("*")
}

fn all_lines(vm: &Value) -> String {
    lines("cpu", &vm["load"]) + &["memory", "process", "io", "ports"].map(|name| lines(name, &vm[name])).concat()
}

/// A line `prefix/name: value` for each metric, with the colons in one column.
fn lines(prefix: &str, metrics: &Value) -> String {
    let width = 23 - prefix.len();
    pairs(metrics).map(|(name, metric)| format!("{prefix}/{name:<width$}: {}\n", printable(metric))).collect()
}
