//! Commands about alarms: `alarms`.

use serde_json::Value;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::Outcome;
use super::term::{items, printable};

pub(super) const COMMANDS: &[Command] = &[
    command("alarms list", "List the alarms that go on: of this node, or with flockmq of all nodes")
        .get("alarms")
        .cluster_path("alarms/activated")
        .columns("| alarms: node name activate_at message")
        .run(list),
    command("alarms history", "List the past alarms of this node")
        .get("nodes/self/alarms/deactivated")
        .columns("name activate_at deactivate_at message"),
    command("alarms history clear", "Delete the past alarms of this node")
        .delete("nodes/self/alarms/deactivated")
        .text("the past alarms are deleted"),
    command("alarms deactivate <Name>", "Clear an alarm of this node")
        .post("alarms/deactivated")
        .text("alarm {Name} is cleared")
        .refusal("[error] {cause}"),
];

/// This list has a row with an error for a node that does not answer.
fn list(call: &mut CommandCall<'_>) -> Outcome {
    let nodes: Value = call.send()?;
    call.api.silent.extend(items(&nodes).filter(|it| !it["error"].is_null()).map(|it| printable(&it["node"])));
    call.show(&nodes)
}
