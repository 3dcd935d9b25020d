//! Commands about the bridges of this node: `bridges`.

use serde_json::{Value, json};

use super::buffers::{DEAD_LETTERS, SKIPPED};
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::argument;
use super::term::{fill, printable};

pub(super) const COMMANDS: &[Command] = &[
    command("bridges list", "List the bridges of this node")
        .get("nodes/self/bridges")
        .columns("name status address queue.queued error")
        .lines(bridge_line),
    command("bridges start <Name>", "Connect a bridge")
        .put("nodes/self/bridges/{Name}/start")
        .text("Start bridge successfully.")
        .refusal("Start bridge failed.\n{cause}")
        .missing("Start bridge failed.")
        .run(start),
    command("bridges stop <Name>", "Disconnect a bridge; it still queues messages")
        .put("nodes/self/bridges/{Name}/stop")
        .text("Stop bridge successfully.")
        .refusal("Stop bridge failed.\n{cause}")
        .missing("Stop bridge failed."),
    command("bridges forwards <Name>", "List the filters that go to the other broker")
        .get("nodes/self/bridges/{Name}")
        .part("/forwards")
        .lines(|filter| format!("topic:   {}\n", printable(filter))),
    command("bridges add-forward <Name> <Topic>", "Forward a filter, until the next reload")
        .post("nodes/self/bridges/{Name}/forwards")
        .text("Add-forward topic successfully.")
        .refusal("Add-forward failed reason: {cause}."),
    command("bridges del-forward <Name> <Topic>", "End the forwarding of a filter")
        .delete("nodes/self/bridges/{Name}/forwards/{Topic}")
        .text("Del-forward topic successfully.")
        .refusal("Del-forward failed reason: {cause}."),
    command("bridges subscriptions <Name>", "List the filters that come from the other broker")
        .get("nodes/self/bridges/{Name}")
        .part("/subscriptions")
        .columns("*")
        .text("topic: {topic}, qos: {qos}"),
    command("bridges add-subscription <Name> <Topic> <Qos>", "Subscribe there, until the next reload")
        // An invalid QoS is sent as 255, so that the node's error lists the valid values.
        .options(&[argument("Qos").read(|qos| Ok(qos.parse().unwrap_or(u8::MAX).into()))])
        .post("nodes/self/bridges/{Name}/subscriptions")
        .text("Add-subscription topic successfully.")
        .refusal("Add-subscription failed reason: {cause}."),
    command("bridges del-subscription <Name> <Topic>", "Unsubscribe there")
        .delete("nodes/self/bridges/{Name}/subscriptions/{Topic}")
        .text("Del-subscription topic successfully.")
        .refusal("Del-subscription failed reason: {cause}."),
    command("bridges show <Name>", "Show the backlog and the last error").get("nodes/self/bridges/{Name}").columns("*"),
    command("bridges dead-letters <Name>", "List the messages that were refused")
        .list("nodes/self/bridges/{Name}/dead_letters")
        .columns(DEAD_LETTERS),
    command("bridges dead-letters <Name> resend", "Queue them again")
        .post("nodes/self/bridges/{Name}/dead_letters/resend"),
    command("bridges dead-letters <Name> delete", "Delete them").delete("nodes/self/bridges/{Name}/dead_letters"),
    command("bridges dead-letters <Name> skip", "Turn the oldest waiting message into one")
        .post("nodes/self/bridges/{Name}/dead_letters/skip")
        .text(SKIPPED),
];

fn bridge_line(bridge: &Value) -> String {
    let status = if bridge["status"] == "connected" { "Running" } else { "Stopped" };
    fill("name: {name}     status: ", bridge) + status + "\n"
}

/// As in 4.4, it is no failure that the bridge runs already.
fn start(call: &mut CommandCall<'_>) -> Outcome {
    match call.run_request() {
        Err(Failure::Refused(it)) if it.error == "already_started" => {
            call.print(&json!({"result": it.error}), "Bridge already started.\n")
        }
        outcome => outcome,
    }
}
