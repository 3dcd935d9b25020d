//! Commands about the levels of the log: `log`.

use hyper::Method;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use crate::api::log::{LogHandler, LogState};

pub(super) const COMMANDS: &[Command] = command_table! {
    "log set-level <Level>" => set_level, "Set the overall log level";
    "log primary-level" => show_primary_level, "Show the primary log level now";
    "log primary-level <Level>" => set_primary_level, "Set the primary log level";
    "log handlers list" => list_handlers, "Show log handlers";
    "log handlers start <HandlerId>" => start_handler, "Start a log handler";
    "log handlers stop  <HandlerId>" => stop_handler, "Not possible while the node runs: set log.to";
    "log handlers set-level <HandlerId> <Level>" => set_handler_level, "Set log level of a log handler";
};

fn set_level(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"level": call.arg(0)});
    let state = change(call, "/api/v4/log/level", body, "set overall log level failed: ")?;
    call.print(&state, format!("{}\n", state.primary_level))
}

fn show_primary_level(call: &mut CommandCall<'_>) -> Outcome {
    let state: LogState = call.api.get("/api/v4/log")?;
    call.print(&state, format!("{}\n", state.primary_level))
}

fn set_primary_level(call: &mut CommandCall<'_>) -> Outcome {
    let state = change(call, "/api/v4/log/primary_level", json!({"level": call.arg(0)}), "")?;
    call.print(&state, format!("{}\n", state.primary_level))
}

fn list_handlers(call: &mut CommandCall<'_>) -> Outcome {
    let state: LogState = call.api.get("/api/v4/log")?;
    let line = |handler: &LogHandler| {
        let LogHandler { id, level, destination, status } = handler;
        let destination = escape_control_characters(destination);
        format!("LogHandler(id={id}, level={level}, destination={destination}, status={status})\n")
    };
    call.print(&state.handlers, state.handlers.iter().map(line).collect::<String>())
}

fn start_handler(call: &mut CommandCall<'_>) -> Outcome {
    let id = call.arg(0);
    let context = format!("failed to start log handler {id}: ");
    let state = change(call, &handler_path(&id), json!({"status": "started"}), &context)?;
    call.print(&state, format!("log handler {id} started\n"))
}

fn stop_handler(call: &mut CommandCall<'_>) -> Outcome {
    let id = call.arg(0);
    let context = format!("failed to stop log handler {id}: ");
    let state = change(call, &handler_path(&id), json!({"status": "stopped"}), &context)?;
    call.print(&state, format!("log handler {id} stopped\n"))
}

fn set_handler_level(call: &mut CommandCall<'_>) -> Outcome {
    let (id, level) = (call.arg(0), call.arg(1));
    let state = change(call, &handler_path(&id), json!({"level": level}), "")?;
    let handler = state.handlers.iter().find(|handler| handler.id == id);
    let level = handler.map_or(level, |handler| handler.level.clone());
    call.print(&state, format!("{level}\n"))
}

fn handler_path(id: &str) -> String {
    format!("/api/v4/log/handlers/{}", percent_encode(id))
}

/// Requests a change of the log settings. `context` is the prefix of an error message.
fn change(call: &mut CommandCall<'_>, path: &str, body: Value, context: &str) -> Result<LogState, Failure> {
    call.api.send(Method::PUT, path, Some(body)).map_err(|failure| failure.with_error_prefix(context))
}
