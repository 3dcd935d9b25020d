//! Commands about the resources of the node's process: `vm`.

use serde_json::{Map, Value};

use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use crate::api::nodes::Vm;

pub(super) const COMMANDS: &[Command] = command_table! {
    "vm" => print_all_groups, "";
    "vm all" => print_all_groups, "Show info of Erlang VM";
    "vm load" => |call| print_group(call, "cpu", |vm| vm.load), "Show load of Erlang VM";
    "vm memory" => |call| print_group(call, "memory", |vm| vm.memory), "Show memory of Erlang VM";
    "vm process" => |call| print_group(call, "process", |vm| vm.process), "Show process of Erlang VM";
    "vm io" => |call| print_group(call, "io", |vm| vm.io), "Show IO of Erlang VM";
    "vm ports" => |call| print_group(call, "ports", |vm| vm.ports), "Show Ports of Erlang VM";
};

fn print_all_groups(call: &mut CommandCall<'_>) -> Outcome {
    let vm: Vm = call.api.get("/api/v4/vm")?;
    let text = [
        group_text("cpu", &vm.load),
        group_text("memory", &vm.memory),
        group_text("process", &vm.process),
        group_text("io", &vm.io),
        group_text("ports", &vm.ports),
    ];
    call.print(&vm, text.concat())
}

fn print_group(call: &mut CommandCall<'_>, prefix: &str, group: fn(Vm) -> Map<String, Value>) -> Outcome {
    let metrics = group(call.api.get("/api/v4/vm")?);
    call.print(&metrics, group_text(prefix, &metrics))
}

/// A line `prefix/name: value` for each metric, with the colons in one column.
fn group_text(prefix: &str, metrics: &Map<String, Value>) -> String {
    let width = 23 - prefix.len();
    let value = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    metrics.iter().map(|(name, metric)| format!("{prefix}/{name:<width$}: {}\n", value(metric))).collect()
}
