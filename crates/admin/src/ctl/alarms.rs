//! Commands about alarms: `alarms`.

use std::fmt::Write;

use hyper::Method;
use platform::format::local_time;
use serde_json::json;

use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use super::term::escape_control_characters;
use crate::api::alarms::{AlarmJson, NodeAlarms};
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "alarms list" => list, "List the alarms that go on: of this node, or with flockmq of all nodes";
    "alarms history" => history, "List the past alarms of this node";
    "alarms history clear" => clear_history, "Delete the past alarms of this node";
    "alarms deactivate <Name>" => deactivate, "Clear an alarm of this node";
};

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let nodes: Vec<NodeAlarms> = call.api.get("/api/v4/alarms")?;
    call.api.silent.extend(nodes.iter().filter(|it| it.error.is_some()).map(|it| it.node.clone()));
    let mut text = String::new();
    for alarm in nodes.iter().flat_map(|node| &node.alarms) {
        let since = local_time(alarm.activate_at / 1000);
        let _ = writeln!(
            text,
            "{} since {since}\n  {}",
            escape_control_characters(&alarm.name),
            escape_control_characters(&alarm.message)
        );
    }
    call.print(&nodes, text)
}

fn history(call: &mut CommandCall<'_>) -> Outcome {
    let alarms: Vec<AlarmJson> = call.api.get("/api/v4/nodes/self/alarms/deactivated")?;
    let mut text = String::new();
    for alarm in &alarms {
        let [since, until] = [0, alarm.duration].map(|more| local_time((alarm.activate_at + more) / 1000));
        let (name, message) = (escape_control_characters(&alarm.name), escape_control_characters(&alarm.message));
        let _ = writeln!(text, "{name} from {since} to {until}\n  {message}");
    }
    call.print(&alarms, text)
}

fn clear_history(call: &mut CommandCall<'_>) -> Outcome {
    let done: Done = call.api.send(Method::DELETE, "/api/v4/nodes/self/alarms/deactivated", None)?;
    call.print(&done, "the past alarms are deleted\n")
}

fn deactivate(call: &mut CommandCall<'_>) -> Outcome {
    let name = call.arg(0);
    let done: Done = call
        .api
        .send(Method::POST, "/api/v4/alarms/deactivated", Some(json!({"name": name})))
        .map_err(|failure| failure.with_error_prefix(""))?;
    call.print(&done, format!("alarm {} is cleared\n", escape_control_characters(&name)))
}
