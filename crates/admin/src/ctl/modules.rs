//! Commands about modules and plugins: `modules`, `plugins`, and `telemetry`, which is a plugin in EMQ X 4.4.

use super::command::{Command, command};
use super::failure::Refused;
use super::term::escape_control_characters;

pub(super) const COMMANDS: &[Command] = &[
    command("modules list", "Show loaded modules")
        .get("modules")
        .columns("name active description")
        .text("Module({name}, description={description}, active={active})"),
    command("modules load <Module>", "Load module")
        .put("modules/{Module}/load")
        .text("Module {Module} loaded successfully.")
        .refusal("Load module {Module} error: {cause}.")
        .cause(short_cause),
    command("modules unload <Module>", "Unload module")
        .put("modules/{Module}/unload")
        .text("Module {Module} unloaded successfully.")
        .refusal("Unload module {Module} error: {cause}.")
        .cause(short_cause),
    command("modules reload <Module>", "Reload module")
        .put("modules/{Module}/reload")
        .text("Module {Module} reloaded successfully.")
        .refusal("Reload module {Module} error: {cause}."),
    command("plugins list", "Show loaded plugins")
        .get("plugins")
        .columns("name active description")
        .text("Plugin({name}, description={description}, active={active})"),
    command("plugins load <Plugin>", "Load plugin")
        .put("plugins/{Plugin}/load")
        .text("Plugin {Plugin} loaded successfully.")
        .refusal("Load plugin {Plugin} error: {cause}.")
        .cause(short_cause),
    command("plugins unload <Plugin>", "Unload plugin")
        .put("plugins/{Plugin}/unload")
        .text("Plugin {Plugin} unloaded successfully.")
        .refusal("Unload plugin {Plugin} error: {cause}.")
        .cause(short_cause),
    command("plugins reload <Plugin>", "Reload plugin")
        .put("plugins/{Plugin}/reload")
        .text("Plugin {Plugin} reloaded successfully.")
        .refusal("Reload plugin {Plugin} error: {cause}."),
    command("telemetry enable", "").put("telemetry/status").fields(r#"{"enabled":true}"#).refusal("{cause}"),
    command("telemetry disable", "Disable telemetry, which FlockMQ does not have")
        .put("telemetry/status")
        .fields(r#"{"enabled":false}"#)
        .text("Disable telemetry successfully"),
    command("telemetry get status", "Get telemetry status").get("telemetry/status").text("Telemetry is disabled"),
    command("telemetry get data", "Get the data that EMQ X 4.4 would send")
        .get("telemetry/data")
        .columns("*")
        .lines(|data| format!("{data:#}\n")),
];

/// These errors are one word, as in EMQ X 4.4. Other errors need their full message.
fn short_cause(Refused { error, message, .. }: &Refused) -> String {
    let is_word = ["already_started", "not_started", "not_found"].contains(&error.as_str());
    escape_control_characters(if is_word { error } else { message })
}
