//! Commands about the cluster: `cluster`. 4.4 has `join`, `leave`, `force-leave` and `status`.

use std::fmt::Write;
use std::time::Duration;

use hyper::Method;
use node::doctor::{Finding, Verdict};
use node::status::ClusterStatus;
use platform::format;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api_client::{ApiClient, percent_encode};
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, FailureMessage, Outcome, Refused};
use super::term::{cluster_status, erlang_atom, escape_control_characters};
use crate::api::cluster::{ClusterChange, ClusterReport, Discovery, JoinPlan, JoinProgress};
use crate::api::durable::NodeDurable;

pub(super) const COMMANDS: &[Command] = command_table! {
    "cluster join <Node>" => |call| join(call, cluster_status), "Join the cluster";
    "cluster leave" => |call| leave(call, cluster_status), "Leave the cluster";
    "cluster force-leave <Node>" => |call| force_leave(call, cluster_status), "Force the node leave from cluster";
    "cluster status" => status, "Cluster status";
    "cluster join <Node> --dry-run" => show_join_plan, "Show what a join would do, and do nothing";
    "cluster join --dry-run <Node>" => show_join_plan, "";
    "cluster invite <Node>" => invite, "Let a new node join a cluster that has logins";
    "cluster doctor" => run_doctor, "Check the connections to all members, and list their problems";
    "cluster doctor <Node>" => run_doctor, "Check the connection to a node, member or not";
    "cluster discovery" => show_discovery, "Show whether automatic discovery acts";
    "cluster discovery on" => enable_discovery, "Let automatic discovery act (again)";
    "cluster discovery off" => disable_discovery, "Let automatic discovery rest";
    "cluster heal" => heal, "Merge the sides of a partition when autoheal is off";
};

/// A function that formats the members of the cluster.
pub(crate) type StatusText = fn(&ClusterStatus) -> String;

fn status(call: &mut CommandCall<'_>) -> Outcome {
    // Only the JSON output includes problems. The text output therefore need not wait for other nodes.
    let report: ClusterReport =
        call.api.get(&format!("/api/v4/cluster?problems={}", call.json || call.view.is_some()))?;
    call.print(&report, cluster_status(&report.status))
}

pub(crate) fn join(call: &mut CommandCall<'_>, status_text: StatusText) -> Outcome {
    let target = json!({"node": call.arg(0)});
    // The limit is long, because the node itself aborts a join that makes no progress.
    let limit = Duration::from_secs(24 * 3_600);
    let progress = |api: &mut ApiClient| join_progress(&api.get("/api/v4/cluster/join").ok()?);
    let answer = call.post_with_progress("/api/v4/cluster/join", Some(target), limit, progress);
    print_change(call, answer, status_text, "Join the cluster successfully.", "Failed to join the cluster")
}

/// Formats the progress of a join; `None` while the node has received no data.
fn join_progress(&JoinProgress { retained, session_bytes, session_bytes_total }: &JoinProgress) -> Option<String> {
    let total = session_bytes_total.map(|bytes| format!(" of {}", format::size(bytes))).unwrap_or_default();
    let sessions =
        session_bytes.map(|bytes| format!(", and {}{total} of the replicated sessions", format::size(bytes)));
    (retained > 0 || sessions.is_some())
        .then(|| format!("joining: this node has {retained} retained messages{}", sessions.unwrap_or_default()))
}

pub(crate) fn leave(call: &mut CommandCall<'_>, status_text: StatusText) -> Outcome {
    // The limit is long, because the node itself gives up if its replicas stop moving.
    let limit = Duration::from_secs(24 * 3_600);
    let progress = |api: &mut ApiClient| {
        let (nodes, _) = api.get_from_all_nodes::<NodeDurable>("/api/v4/durable_sessions").ok()?;
        leave_progress(&nodes.into_iter().find(|it| it.node == api.node_name())?)
    };
    let answer = call.post_with_progress("/api/v4/cluster/leave", None, limit, progress);
    print_change(call, answer, status_text, "Leave the cluster successfully.", "Failed to leave the cluster")
}

/// Formats the progress of a leave; `None` unless the node votes in some of twelve session groups.
fn leave_progress(own: &NodeDurable) -> Option<String> {
    let groups = &own.sessions.replica.as_ref()?.groups;
    let left = groups.iter().filter(|group| group.voters.contains(&own.node)).count();
    let moves = groups.iter().flat_map(|group| &group.moves);
    let (bytes, total) = moves.fold((0, 0), |(bytes, total), it| (bytes + it.bytes, total + it.total_bytes));
    let copied = format!("; the running moves have copied {} of {}", format::size(bytes), format::size(total));
    let copied = if total > 0 { &copied } else { "" };
    (left > 0).then(|| format!("leaving: this node still has {left} of the session groups{copied}"))
}

pub(crate) fn force_leave(call: &mut CommandCall<'_>, status_text: StatusText) -> Outcome {
    let target = json!({"node": call.arg(0)});
    let done = "Remove the node from cluster successfully.";
    let done = format!("{done}{}", super::durable::force_leave_loss_warning(call).unwrap_or_default());
    request_membership_change(
        call,
        "force-leave",
        Some(target),
        status_text,
        &done,
        "Failed to remove the node from cluster",
    )
}

fn invite(call: &mut CommandCall<'_>) -> Outcome {
    let target = json!({"node": call.arg(0)});
    let done = "Invite the node successfully. It may join once, within a day.";
    request_membership_change(call, "invite", Some(target), cluster_status, done, "Failed to invite the node")
}

fn heal(call: &mut CommandCall<'_>) -> Outcome {
    request_membership_change(
        call,
        "heal",
        None,
        cluster_status,
        "Heal the cluster successfully.",
        "Failed to heal the cluster",
    )
}

fn request_membership_change(
    call: &mut CommandCall<'_>,
    verb: &str,
    body: Option<Value>,
    status_text: StatusText,
    done: &str,
    failed: &str,
) -> Outcome {
    let path = format!("/api/v4/cluster/{verb}");
    let answer = call.api.send(Method::POST, &path, body);
    print_change(call, answer, status_text, done, failed)
}

fn print_change(
    call: &mut CommandCall<'_>,
    answer: Result<ClusterChange, Failure>,
    status_text: StatusText,
    done: &str,
    failed: &str,
) -> Outcome {
    let change = answer.map_err(|failure| format_membership_failure(failed, failure))?;
    match &change.status {
        Some(status) => {
            let mut text =
                format!("{done}\n{}{}", status_text(status), unconfirmed_leave_warning(&change.untold_nodes));
            if let Some(count) = change.dropped_records {
                let _ =
                    writeln!(text, "Records of rules that were dropped, as their receivers did not take them: {count}");
            }
            call.print(&change, text)
        }
        None => call.print(&change, "Ignore.\n"),
    }
}

/// Returns a warning if no member of the former cluster has confirmed that this node left.
fn unconfirmed_leave_warning(nodes: &[String]) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let names: Vec<String> = nodes.iter().map(|name| erlang_atom(name)).collect();
    format!(
        "The former cluster could not be told that this node has left it: no answer from {}.\nThis node goes on trying while it \
         runs. Until then they list it as stopped; `emqx_ctl cluster force-leave` on one of them ends that.\n",
        names.join(", ")
    )
}

/// Formats a refusal as 4.4 does: `Failed to join the cluster: {node_down,'emqx@s9.emqx.io'}`.
fn format_membership_failure(failed: &str, failure: Failure) -> Failure {
    let Failure::Refused(refused) = failure else { return failure };
    let cause = match &refused.node {
        Some(node) => format!("{{{},{}}}", erlang_atom(&refused.error), erlang_atom(node)),
        None if refused.error == "node_not_in_cluster" => refused.error.clone(),
        None => {
            format!(
                "{{{},\"{}\"}}",
                erlang_atom(&refused.error),
                escape_control_characters(&refused.message).replace('"', "\\\"")
            )
        }
    };
    let Refused { error, message, node, .. } = refused;
    let advice = if error == "incompatible_version" || error == "not_invited" {
        format!("{}.\n", escape_control_characters(&message))
    } else {
        String::new()
    };
    let text = format!("{failed}: {cause}\n{advice}");
    Failure::Message(Box::new(FailureMessage { error, message, text, node, details: None }))
}

/// The answer to a dry run.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum DryRun {
    Plan(JoinPlan),
    /// The join is ignored, because the target is the node itself.
    Ignored(ClusterChange),
}

fn show_join_plan(call: &mut CommandCall<'_>) -> Outcome {
    let target = json!({"node": call.arg(0), "dry_run": true});
    let failed = "Failed to join the cluster";
    let answer: DryRun = call
        .api
        .send(Method::POST, "/api/v4/cluster/join", Some(target))
        .map_err(|failure| format_membership_failure(failed, failure))?;
    let text = match &answer {
        DryRun::Ignored(_) => "Ignore.\n".to_owned(),
        DryRun::Plan(plan) => plan_text(plan),
    };
    call.print(&answer, text)
}

fn plan_text(plan: &JoinPlan) -> String {
    let mut text = format!("Nothing has been changed. Joining {} would\n", erlang_atom(&plan.node));
    if !plan.leaves.is_empty() {
        let others: Vec<String> = plan.leaves.iter().map(|name| erlang_atom(name)).collect();
        let _ = writeln!(text, "  leave the cluster with {}", others.join(", "));
    }
    let _ = writeln!(text, "  disconnect {} clients of this node", plan.clients);
    let _ = writeln!(
        text,
        "  remove {} sessions, {} retained and {} delayed messages from this node",
        plan.sessions, plan.retained, plan.delayed
    );
    if plan.records > 0 {
        let _ = writeln!(text, "  drop {} records of rules, unless their receivers take them in 5 s", plan.records);
    }
    let _ = writeln!(text, "  keep a copy of what is removed under {}", plan.backup);
    text
}

fn run_doctor(call: &mut CommandCall<'_>) -> Outcome {
    let path = match call.args.first() {
        Some(node) => format!("/api/v4/cluster/doctor?node={}", percent_encode(node)),
        None => "/api/v4/cluster/doctor".to_owned(),
    };
    let findings: Vec<Finding> = call.api.get(&path)?;
    let wrong = findings.iter().filter(|finding| finding.result == Verdict::Wrong).count();
    let text = doctor_text(&findings);
    if wrong == 0 {
        let has_warnings = findings.iter().any(|finding| finding.result == Verdict::Warning);
        let verdict = if has_warnings {
            "Nothing is wrong with the cluster, but strangers may get in: see the warnings above.\n"
        } else {
            "Nothing is wrong.\n"
        };
        return call.print(&json!({"checks": findings}), text + verdict);
    }
    let message = format!("{wrong} of {} checks found something wrong.", findings.len());
    Err(Failure::Message(Box::new(FailureMessage {
        error: "something_is_wrong".into(),
        text: format!("{text}{message}\n"),
        message,
        node: None,
        details: Some(("checks", json!(findings))),
    })))
}

fn doctor_text(findings: &[Finding]) -> String {
    let (mut text, mut node) = (String::new(), "");
    for finding in findings {
        if finding.node != node {
            node = &finding.node;
            let _ = writeln!(text, "{}", escape_control_characters(node));
        }
        let mark = match finding.result {
            Verdict::Advice => "HINT",
            Verdict::Ok => "ok",
            Verdict::Wrong => "WRONG",
            Verdict::Warning => "WARN",
            Verdict::Skipped => "-",
        };
        let _ = writeln!(text, "  {mark:<6} {:<16}: {}", finding.check, escape_control_characters(&finding.found));
        if !finding.advice.is_empty() {
            let _ = writeln!(text, "         what to do      : {}", escape_control_characters(&finding.advice));
        }
    }
    text
}

fn show_discovery(call: &mut CommandCall<'_>) -> Outcome {
    let discovery: Discovery = call.api.get("/api/v4/cluster/discovery")?;
    print_discovery(call, &discovery)
}

pub(crate) fn enable_discovery(call: &mut CommandCall<'_>) -> Outcome {
    set_discovery(call, json!({"enabled": true}))
}

fn disable_discovery(call: &mut CommandCall<'_>) -> Outcome {
    set_discovery(call, json!({"enabled": false}))
}

fn set_discovery(call: &mut CommandCall<'_>, body: Value) -> Outcome {
    let discovery: Discovery = call
        .api
        .send(Method::PUT, "/api/v4/cluster/discovery", Some(body))
        .map_err(|failure| format_membership_failure("Failed to switch automatic discovery", failure))?;
    print_discovery(call, &discovery)
}

fn print_discovery(call: &mut CommandCall<'_>, discovery: &Discovery) -> Outcome {
    let state = if discovery.enabled { "on" } else { "off" };
    let mut text =
        format!("Automatic cluster discovery ({}) is {state}.\n", escape_control_characters(&discovery.strategy));
    if let Some(answer) = &discovery.answer {
        let age = format::uptime(Duration::from_millis(answer.age_ms));
        let _ = writeln!(text, "Asked {age} ago: {}", escape_control_characters(&answer.asked));
        for candidate in &answer.candidates {
            let _ =
                writeln!(text, "  {}: {}", erlang_atom(&candidate.node), escape_control_characters(&candidate.outcome));
        }
        for remark in &answer.remarks {
            let _ = writeln!(text, "  {}", escape_control_characters(remark));
        }
    }
    call.print(discovery, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_shows_its_progress_once_something_has_come() {
        let line = |retained, session_bytes| {
            join_progress(&JoinProgress { retained, session_bytes, session_bytes_total: Some(3 << 20) })
        };
        assert_eq!(line(0, None), None);
        assert_eq!(line(7, None).unwrap(), "joining: this node has 7 retained messages");
        assert!(line(0, Some(1 << 20)).unwrap().ends_with(", and 1.00M of 3.00M of the replicated sessions"));
    }
}
