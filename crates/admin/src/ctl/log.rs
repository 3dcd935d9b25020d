//! Commands about the levels of the log: `log`.

use serde_json::Value;

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::Outcome;
use super::term::{items, printable};

pub(super) const COMMANDS: &[Command] = &[
    command("log set-level <Level>", "Set the overall log level")
        .put("log/level")
        .text("{primary_level}")
        .refusal("[error] set overall log level failed: {cause}"),
    command("log primary-level", "Show the primary log level now").get("log").text("{primary_level}"),
    command("log primary-level <Level>", "Set the primary log level")
        .put("log/primary_level")
        .text("{primary_level}")
        .refusal("[error] {cause}"),
    command("log handlers list", "Show log handlers")
        .get("log")
        .part("/handlers")
        .columns("id level status destination")
        .text("LogHandler(id={id}, level={level}, destination={destination}, status={status})"),
    command("log handlers start <HandlerId>", "Start a log handler")
        .put("log/handlers/{HandlerId}")
        .fields(r#"{"status":"started"}"#)
        .text("log handler {HandlerId} started")
        .refusal("[error] failed to start log handler {HandlerId}: {cause}"),
    command("log handlers stop  <HandlerId>", "Not possible while the node runs: set log.to")
        .put("log/handlers/{HandlerId}")
        .fields(r#"{"status":"stopped"}"#)
        .text("log handler {HandlerId} stopped")
        .refusal("[error] failed to stop log handler {HandlerId}: {cause}"),
    command("log handlers set-level <HandlerId> <Level>", "Set log level of a log handler")
        .put("log/handlers/{HandlerId}")
        .refusal("[error] {cause}")
        .run(set_handler_level),
];

/// Prints the level as the node spells it.
fn set_handler_level(call: &mut CommandCall<'_>) -> Outcome {
    let state: Value = call.send()?;
    let handler = items(&state["handlers"]).find(|handler| handler["id"] == call.given["HandlerId"]);
    call.print(&state, printable(handler.map_or(&call.given["Level"], |handler| &handler["level"])) + "\n")
}
