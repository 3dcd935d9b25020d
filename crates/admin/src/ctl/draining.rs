//! Commands that move clients to other nodes: `rebalance` and `eviction`, with the texts of EMQX Enterprise.

use std::time::Duration;

use hyper::Method;
use management::draining::progress::{Progress, Stats};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome, Refused};
use super::parameter::{Parameter, option};
use super::term::{atom_list, erlang_atom, escape_control_characters};
use crate::api::alarms::AlarmJson;
use crate::api::coordinator::{ALREADY_STARTED, NOT_STARTED};
use crate::api::draining::{EvictionStatus, GlobalStatus, Status};

const WAIT_HEALTH_CHECK: Parameter =
    option("wait-health-check", "SECS", "time for the load balancer to take the node out");
const CONN_EVICT_RATE: Parameter = option("conn-evict-rate", "PER_SEC", "clients that are disconnected in a second");
const WAIT_TAKEOVER: Parameter = option("wait-takeover", "SECS", "time for the clients to connect to other nodes");
const SESS_EVICT_RATE: Parameter =
    option("sess-evict-rate", "PER_SEC", "sessions without a client that move in a second");

pub(super) const COMMANDS: &[Command] = &[
    start("rebalance start --evacuation", "Move all clients and sessions of this node to others")
        .options(&[
            WAIT_HEALTH_CHECK,
            CONN_EVICT_RATE,
            WAIT_TAKEOVER,
            SESS_EVICT_RATE,
            option("redirect-to", "\"HOST:PORT ...\"", "the Server Reference for clients of MQTT 5"),
            option("migrate-to", "\"NODE ...\"", "the nodes that get the sessions"),
        ])
        .post("load_rebalance/self/evacuation/start")
        .text("Rebalance(evacuation) started"),
    start("rebalance start", "Move clients from fuller nodes to emptier ones")
        .options(&[
            WAIT_HEALTH_CHECK,
            CONN_EVICT_RATE,
            WAIT_TAKEOVER,
            SESS_EVICT_RATE,
            option("nodes", "\"NODE ...\"", "the nodes that take part"),
            option("abs-conn-threshold", "COUNT", "a difference of so many clients is balanced"),
            option("rel-conn-threshold", "FACTOR", "a difference by this factor is balanced"),
            option("abs-sess-threshold", "COUNT", "the same for sessions without a client"),
            option("rel-sess-threshold", "FACTOR", "the same for sessions without a client"),
        ])
        .post("load_rebalance/self/start")
        .text("Rebalance started"),
    command("rebalance wait", "Show the progress until this node is empty, or the rebalance has ended").run(wait),
    command("rebalance node-status", "Show the progress of this node")
        .get("load_rebalance/self/status")
        .columns("*")
        .run(node_status),
    command("rebalance node-status <Node>", "Show the progress of a node")
        .get("load_rebalance/{Node}/status")
        .columns("*")
        .run(node_status),
    command("rebalance status", "Show all evacuations and rebalances of the cluster").columns("*").run(status),
    command("rebalance stop", "Stop the evacuation or rebalance of this node")
        .post("load_rebalance/self/stop")
        .run(stop),
    command("eviction status", "Show whether this node gives clients away").columns("*").run(eviction_status),
];

const PATH: &str = "/api/v4/load_rebalance";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const fn start(words: &'static str, description: &'static str) -> Command {
    command(words, description)
        .refusal("Rebalance start error: {cause}")
        .misuse("Rebalance start error: ")
        .run(request_start)
}

fn request_start(call: &mut CommandCall<'_>) -> Outcome {
    match call.send::<Value>() {
        Ok(_) => call.show(&json!({"result": "ok"})),
        Err(Failure::Refused(it)) if it.error == ALREADY_STARTED && call.flag("evacuation") => {
            Err(Failure::bare(ALREADY_STARTED, "Rebalance is already enabled"))
        }
        Err(Failure::Refused(it)) => {
            // The node names the field of the request, and the user knows the option.
            let named = it.message.strip_prefix("invalid ").and_then(|rest| rest.split_once(':'));
            let message = named.map(|(field, why)| format!("invalid --{}:{why}", field.replace('_', "-")));
            Err(Failure::Refused(Refused { message: message.unwrap_or(it.message), ..it }))
        }
        Err(other) => Err(other),
    }
}

fn stop(call: &mut CommandCall<'_>) -> Outcome {
    for (path, text) in [("evacuation/stop", "Rebalance(evacuation) stopped\n"), ("stop", "Rebalance stopped\n")] {
        match call.api.send::<Value>(Method::POST, &format!("{PATH}/self/{path}"), None) {
            Err(Failure::Refused(refused)) if refused.error == NOT_STARTED => {}
            answer => return answer.and_then(|_| call.print(&json!({"result": "ok"}), text)),
        }
    }
    Err(Failure::bare(NOT_STARTED, "Rebalance is already disabled"))
}

fn node_status(call: &mut CommandCall<'_>) -> Outcome {
    let status = call.api.get_without_envelope(&call.request()?.0)?;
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
    lines.extend(stats.unmoved_records.map(|count| format!("  unmoved_records: {count}")));
    lines.join("\n") + "\n"
}

fn wait(call: &mut CommandCall<'_>) -> Outcome {
    if fetch_local_evacuation(call)?.is_some() {
        return wait_for_evacuation(call);
    }
    let coordinator = fetch_global_status(call)?.rebalances.pop().and_then(|progress| progress.node);
    wait_for_rebalance(call, &coordinator.ok_or_else(|| Failure::bare(NOT_STARTED, "Rebalance disabled"))?)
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
            (_, Stats { unmoved_records: Some(count), .. }) => {
                let message =
                    format!("{count} records could not move; `{} buffers list` has them", call.program.name());
                return Err(Failure::bare("records_not_moved", &message));
            }
            ("prohibiting", Stats { current_sessions: 0, .. }) => {
                return call.print(&progress, "The node is empty\n");
            }
            ("prohibiting", Stats { unmoved_sessions: count @ 1.., .. }) => {
                let message =
                    format!("{count} sessions could not move; `{} alarms list` has the cause", call.program.name());
                return Err(Failure::bare("sessions_not_moved", &message));
            }
            _ => print_progress_and_sleep(call, &progress, &mut shown)?,
        }
    }
    Err(Failure::bare("stopped", "The evacuation was stopped"))
}

fn wait_for_rebalance(call: &mut CommandCall<'_>, coordinator: &str) -> Outcome {
    let mut shown = String::new();
    let is_awaited = |progress: &Progress| progress.node.as_deref() == Some(coordinator);
    while let Some(progress) = fetch_global_status(call)?.rebalances.into_iter().find(is_awaited) {
        print_progress_and_sleep(call, &progress, &mut shown)?;
    }
    let alarms: Vec<AlarmJson> =
        call.api.get(&format!("/api/v4/nodes/{}/alarms/activated", percent_encode(coordinator)))?;
    let failed = node::AlarmKind::RebalanceFailed.name();
    match alarms.iter().find(|alarm| alarm.name == failed) {
        Some(alarm) => Err(Failure::bare(failed, &alarm.message)),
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
