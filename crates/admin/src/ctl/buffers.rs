//! Commands about the buffers of all nodes: `buffers`.

use hyper::Method;
use integration::delivery::QueueMetrics;
use management::rule_engine::buffers::NodeBuffer;
use platform::format::local_time;
use serde_json::Value;

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::Outcome;
use super::rules::dead_letter_line;
use super::term::escape_control_characters;

pub(super) const COMMANDS: &[Command] = command_table! {
    "buffers list" => |call| call.print_list("/api/v4/buffers", buffer_line), "Show backlog, delay and last error of each action, the web hook and each bridge";
    "buffers dead-letters <Name>" => |call| call.print_list(&dead_letters_path(call), dead_letter_line), "List the records that a receiver has refused";
    "buffers dead-letters <Name> resend" => |call| change_dead_letters(call, Method::POST, dead_letters_path(call) + "/resend", "resent"), "Send all of them again";
    "buffers dead-letters <Name> delete" => |call| change_dead_letters(call, Method::DELETE, dead_letters_path(call), "deleted"), "Delete all of them";
    "buffers dead-letters <Name> skip" => |call| skip_oldest_record(call, dead_letters_path(call)), "Turn the oldest waiting record into one";
    "buffers delete <Name>" => delete_buffer, "Delete the replicated buffer of a removed bridge or web hook";
};

fn buffer_line(NodeBuffer { node, name, title, metrics }: &NodeBuffer) -> String {
    let QueueMetrics { queued, queued_bytes, oldest_ms, is_failing, success, dropped, dead_letters, delay, .. } =
        metrics;
    let error_at = metrics.errors.last_error_at.map(|at| format!(", last_error_at='{}'", local_time(at)));
    let title = title.as_deref().map(|title| format!(", title='{}'", escape_control_characters(title)));
    format!(
        "buffer(name='{}', node='{node}', queued={queued}, queued_bytes={queued_bytes}, oldest_ms={oldest_ms}, mean_delay_ms={}, \
         success={success}, dropped={dropped}, dead_letters={dead_letters}, is_failing={is_failing}, last_error='{}'{}{})\n",
        escape_control_characters(name),
        delay.sum_ms / success.max(&1),
        escape_control_characters(metrics.last_error.as_deref().unwrap_or_default()),
        error_at.unwrap_or_default(),
        title.unwrap_or_default()
    )
}

fn delete_buffer(call: &mut CommandCall<'_>) -> Outcome {
    let path = format!("/api/v4/buffers/{}", percent_encode(&call.arg(0)));
    let done: Value = call.api.send(Method::DELETE, &path, None)?;
    call.print(&done, format!("Records deleted: {}\n", done["count"]))
}

fn dead_letters_path(call: &CommandCall<'_>) -> String {
    format!("/api/v4/buffers/{}/dead_letters", percent_encode(&call.arg(0)))
}

/// Turns the oldest waiting record into a dead letter. `path` is the dead letter path of a buffer, a rule or a bridge.
pub(super) fn skip_oldest_record(call: &mut CommandCall<'_>, path: String) -> Outcome {
    change_dead_letters(call, Method::POST, path + "/skip", "made")
}

fn change_dead_letters(call: &mut CommandCall<'_>, method: Method, path: String, verb: &str) -> Outcome {
    let done: Value = call.api.send(method, &path, None)?;
    call.print(&done, format!("Dead letters {verb}: {}\n{}", done["count"], resend_warning(&done)))
}

pub(super) fn resend_warning(done: &Value) -> String {
    done["warning"].as_str().map(|why| format!("WARNING: for some or all of them, {why}.\n")).unwrap_or_default()
}
