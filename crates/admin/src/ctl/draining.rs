//! Commands that move clients to other nodes: `rebalance` and `eviction`, with the texts of EMQX Enterprise.

use std::time::Duration;

use hyper::Method;
use management::draining::options::OptionFields;
use management::draining::progress::{Progress, Stats};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome, Refused};
use super::term::{atom_list, erlang_atom, escape_control_characters};
use crate::api::alarms::AlarmJson;
use crate::api::coordinator::{ALREADY_STARTED, FAILED, NOT_STARTED};
use crate::api::draining::{EvictionStatus, GlobalStatus, Status};

pub(super) const COMMANDS: &[Command] = command_table! {
    "rebalance start --evacuation [Options]" => start_evacuation, "Move all clients and sessions of this node to others. Options: --wait-health-check Secs, --conn-evict-rate PerSec, --wait-takeover Secs, --sess-evict-rate PerSec, --redirect-to \"Host:Port ...\", --migrate-to \"Node ...\"";
    "rebalance start [Options]" => start, "Move clients from fuller nodes to emptier ones. Options: the same waits and rates, --nodes \"Node ...\", --abs-conn-threshold Count, --rel-conn-threshold Factor, --abs-sess-threshold Count, --rel-sess-threshold Factor";
    "rebalance wait" => wait, "Show the progress until this node is empty, or the rebalance has ended";
    "rebalance node-status" => node_status, "Show the progress of this node";
    "rebalance node-status <Node>" => node_status, "Show the progress of a node";
    "rebalance status" => status, "Show all evacuations and rebalances of the cluster";
    "rebalance stop" => stop, "Stop the evacuation or rebalance of this node";
    "eviction status" => eviction_status, "Show whether this node gives clients away";
};

const PATH: &str = "/api/v4/load_rebalance";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn start(call: &mut CommandCall<'_>) -> Outcome {
    if call.args.contains(&"--evacuation") {
        return start_evacuation(call);
    }
    let fields = parse_option_fields(&call.args)?;
    post(call, "start", Some(fields), "Rebalance started\n").map_err(with_option_name)
}

fn start_evacuation(call: &mut CommandCall<'_>) -> Outcome {
    call.args.retain(|word| *word != "--evacuation");
    let fields = parse_option_fields(&call.args)?;
    post(call, "evacuation/start", Some(fields), "Rebalance(evacuation) started\n").map_err(|failure| match failure {
        Failure::Refused(refused) if refused.error == ALREADY_STARTED => {
            failure_with_text(ALREADY_STARTED, "Rebalance is already enabled")
        }
        other => with_option_name(other),
    })
}

fn stop(call: &mut CommandCall<'_>) -> Outcome {
    for (path, text) in [("evacuation/stop", "Rebalance(evacuation) stopped\n"), ("stop", "Rebalance stopped\n")] {
        match post(call, path, None, text) {
            Err(Failure::Refused(refused)) if refused.error == NOT_STARTED => {}
            outcome => return outcome,
        }
    }
    Err(failure_with_text(NOT_STARTED, "Rebalance is already disabled"))
}

fn post(call: &mut CommandCall<'_>, path: &str, body: Option<OptionFields>, text: &str) -> Outcome {
    call.api.send::<Value>(Method::POST, &format!("{PATH}/self/{path}"), body.map(Value::Object))?;
    call.print(&json!({"result": "ok"}), text)
}

/// Turns `--a-b VALUE` and `--a-b=VALUE` into the field `a_b`. The node checks the names and values.
fn parse_option_fields(words: &[&str]) -> Result<OptionFields, Failure> {
    let invalid = |why: String| start_error("bad_parameter", &why);
    let (mut words, mut fields) = (words.iter().copied(), OptionFields::new());
    while let Some(word) = words.next() {
        let option = word.strip_prefix("--");
        let option = option.ok_or_else(|| invalid(format!("{word} is no option; a list with spaces needs quotes")))?;
        let with_next = || Some((option, words.next().filter(|value| !value.starts_with("--"))?));
        let pair = option.split_once('=').or_else(with_next);
        let (name, value) = pair.ok_or_else(|| invalid(format!("{word} is unknown, or needs a value")))?;
        if fields.insert(name.replace('-', "_"), value.into()).is_some() {
            return Err(invalid(format!("--{name} is given twice")));
        }
    }
    Ok(fields)
}

/// Rewrites an API error so that it names the command line option in place of the JSON field.
fn with_option_name(failure: Failure) -> Failure {
    let Failure::Refused(Refused { error, message, .. }) = failure else { return failure };
    match message.strip_prefix("invalid ").and_then(|rest| rest.split_once(':')) {
        Some((field, why)) => start_error(&error, &format!("invalid --{}:{why}", field.replace('_', "-"))),
        None => start_error(&error, &message),
    }
}

fn start_error(error: &str, message: &str) -> Failure {
    Failure::message(error, message, format!("Rebalance start error: {}\n", escape_control_characters(message)))
}

fn failure_with_text(error: &str, message: &str) -> Failure {
    Failure::message(error, message, format!("{}\n", escape_control_characters(message)))
}

fn node_status(call: &mut CommandCall<'_>) -> Outcome {
    let node = percent_encode(call.args.first().unwrap_or(&"self"));
    let status = call.api.get_without_envelope(&format!("{PATH}/{node}/status"))?;
    match &status {
        Status::Disabled => call.print(&status, "Rebalance disabled\n"),
        Status::Enabled { process, progress } => {
            call.print(&status, format!("Rebalance type: {process}\n{}", progress_text(progress)))
        }
    }
}

fn status(call: &mut CommandCall<'_>) -> Outcome {
    let all = fetch_global_status(call)?;
    call.api.silent.extend(all.silent.iter().cloned());
    let section = |progress: &Progress| {
        let role = if progress.rebalance.is_some() { "rebalance coordinator" } else { "evacuation" };
        let node = erlang_atom(progress.node.as_deref().unwrap_or_default());
        format!("{:-<68}\nNode {node}: {role}\n{}", "", progress_text(progress))
    };
    call.print(&all, all.evacuations.iter().chain(&all.rebalances).map(section).collect::<String>())
}

fn fetch_global_status(call: &mut CommandCall<'_>) -> Result<GlobalStatus, Failure> {
    call.api.get_without_envelope(&format!("{PATH}/global_status"))
}

fn eviction_status(call: &mut CommandCall<'_>) -> Outcome {
    let status = call.api.get_without_envelope("/api/v4/node_eviction/status")?;
    let word = if matches!(status, EvictionStatus::Disabled) { "disabled" } else { "enabled" };
    call.print(&status, format!("Eviction status: {word}\n"))
}

fn progress_text(progress: &Progress) -> String {
    let (stats, sides) = (progress.stats, progress.rebalance.as_ref());
    let mut lines = vec![format!("Rebalance state: {}", escape_control_characters(&progress.state))];
    if let Some(sides) = sides {
        lines.push(format!("Coordinator node: {}", erlang_atom(&sides.coordinator_node)));
        lines.push(format!("Donor nodes: {}", atom_list(&sides.donors)));
        lines.push(format!("Recipient nodes: {}", atom_list(&sides.recipients)));
    }
    lines.push(format!("Connection eviction rate: {} connections/second", progress.connection_eviction_rate));
    lines.push(format!("Session eviction rate: {} sessions/second", progress.session_eviction_rate));
    lines.push(format!("Connection goal: {}", progress.connection_goal));
    if let Some(sides) = sides {
        lines.push(format!("Disconnected session goal: {}", sides.disconnected_session_goal));
        lines.push(format!("Current average donor node connection count: {}", sides.donor_conn_avg));
        lines.push(format!("Current average donor node disconnected session count: {}", sides.donor_sess_avg));
    } else {
        lines.push(format!("Session goal: {}", progress.session_goal));
        lines.push(format!("Session recipient nodes: {}", atom_list(&progress.session_recipients)));
    }
    lines.push("Channel statistics:".into());
    lines.push(format!("  current_connected: {}", stats.current_connected));
    lines.push(format!("  current_sessions: {}", stats.current_sessions));
    lines.push(format!("  initial_connected: {}", stats.initial_connected));
    lines.push(format!("  initial_sessions: {}", stats.initial_sessions));
    if stats.unmoved_sessions > 0 {
        lines.push(format!("  unmoved_sessions: {}", stats.unmoved_sessions));
    }
    lines.join("\n") + "\n"
}

fn wait(call: &mut CommandCall<'_>) -> Outcome {
    if fetch_local_evacuation(call)?.is_some() {
        return wait_for_evacuation(call);
    }
    let coordinator = fetch_global_status(call)?.rebalances.pop().and_then(|progress| progress.node);
    wait_for_rebalance(call, &coordinator.ok_or_else(|| failure_with_text(NOT_STARTED, "Rebalance disabled"))?)
}

fn fetch_local_evacuation(call: &mut CommandCall<'_>) -> Result<Option<Progress>, Failure> {
    Ok(match call.api.get_without_envelope(&format!("{PATH}/self/status"))? {
        Status::Enabled { progress, .. } if progress.rebalance.is_none() => Some(*progress),
        _ => None,
    })
}

fn wait_for_evacuation(call: &mut CommandCall<'_>) -> Outcome {
    let mut shown = String::new();
    while let Some(progress) = fetch_local_evacuation(call)? {
        match (progress.state.as_str(), progress.stats) {
            ("prohibiting", Stats { current_sessions: 0, .. }) => {
                return call.print(&progress, "The node is empty\n");
            }
            ("prohibiting", Stats { unmoved_sessions: count @ 1.., .. }) => {
                let message = format!("{count} sessions could not move; `emqx_ctl alarms list` has the cause");
                return Err(failure_with_text("sessions_not_moved", &message));
            }
            _ => print_progress_and_sleep(call, &progress, &mut shown)?,
        }
    }
    Err(failure_with_text("stopped", "The evacuation was stopped"))
}

fn wait_for_rebalance(call: &mut CommandCall<'_>, coordinator: &str) -> Outcome {
    let mut shown = String::new();
    let is_awaited = |progress: &Progress| progress.node.as_deref() == Some(coordinator);
    while let Some(progress) = fetch_global_status(call)?.rebalances.into_iter().find(is_awaited) {
        print_progress_and_sleep(call, &progress, &mut shown)?;
    }
    let alarms: Vec<AlarmJson> =
        call.api.get(&format!("/api/v4/nodes/{}/alarms/activated", percent_encode(coordinator)))?;
    match alarms.iter().find(|alarm| alarm.name == FAILED) {
        Some(alarm) => Err(failure_with_text(FAILED, &alarm.message)),
        None => call.print(&json!({"result": "ok"}), "The rebalance has ended\n"),
    }
}

/// Prints a progress line on stderr if it differs from `shown`, the previous line. Then sleeps for the poll interval.
fn print_progress_and_sleep(call: &mut CommandCall<'_>, progress: &Progress, shown: &mut String) -> Outcome {
    let Stats { current_connected, current_disconnected_sessions, .. } = progress.stats;
    let state = escape_control_characters(&progress.state);
    let line =
        format!("{state}: {current_connected} clients, {current_disconnected_sessions} sessions without a client");
    if line != *shown && !call.json {
        let rest = progress.seconds_left.map(|seconds| format!(", {seconds} s left"));
        writeln!(call.err, "{line}{}", rest.unwrap_or_default())?;
    }
    *shown = line;
    std::thread::sleep(POLL_INTERVAL);
    Ok(())
}
