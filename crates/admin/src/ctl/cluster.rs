//! Commands about the cluster: `cluster`. 4.4 has `join`, `leave`, `force-leave` and `status`.

use std::fmt::Write;
use std::time::Duration;

use node::doctor::{Finding, Verdict};
use node::status::ClusterStatus;
use platform::format;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api_client::ApiClient;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome, Refused};
use super::table;
use super::term::{Program, cluster_status, erlang_atom, escape_control_characters};
use crate::api::cluster::{ClusterChange, ClusterReport, Discovery, JoinPlan, JoinProgress};
use crate::api::durable::NodeDurable;

pub(crate) const JOIN: Command = command("cluster join <Node>", "Join the cluster")
    .post("cluster/join")
    .refusal("Failed to join the cluster: {cause}")
    .cause(membership_cause);
pub(crate) const LEAVE: Command = command("cluster leave", "Leave the cluster")
    .post("cluster/leave")
    .refusal("Failed to leave the cluster: {cause}")
    .cause(membership_cause);
pub(crate) const FORCE_LEAVE: Command = command("cluster force-leave <Node>", "Force the node leave from cluster")
    .post("cluster/force-leave")
    .refusal("Failed to remove the node from cluster: {cause}")
    .cause(membership_cause);
pub(crate) const STATUS: Command =
    command("cluster status", "Cluster status").get("cluster").columns("running_nodes stopped_nodes healthy problems");
pub(crate) const DISCOVERY_ON: Command = command("cluster discovery on", "Let automatic discovery act (again)")
    .put("cluster/discovery")
    .fields(r#"{"enabled":true}"#)
    .run(print_discovery);

pub(super) const COMMANDS: &[Command] = &[
    JOIN.run(|call| join(call, cluster_status)),
    LEAVE.run(|call| leave(call, cluster_status)),
    FORCE_LEAVE.run(|call| force_leave(call, cluster_status)),
    STATUS.run(status),
    Command {
        words: "cluster join <Node> --dry-run",
        description: "Show what a join would do, and do nothing",
        ..JOIN
    }
    .fields(r#"{"dry_run":true}"#)
    .run(show_join_plan),
    command("cluster invite <Node>", "Let a new node join a cluster that has logins")
        .post("cluster/invite")
        .run(|call| change(call, members_table, "Invite the node successfully. It may join once, within a day.")),
    command("cluster doctor", "Check the connections to all members, and list their problems")
        .get("cluster/doctor")
        .run(run_doctor),
    command("cluster doctor <Node>", "Check the connection to a node, member or not")
        .get("cluster/doctor")
        .run(run_doctor),
    command("cluster discovery", "Show whether automatic discovery acts").get("cluster/discovery").run(print_discovery),
    DISCOVERY_ON,
    Command { words: "cluster discovery off", description: "Let automatic discovery rest", ..DISCOVERY_ON }
        .fields(r#"{"enabled":false}"#),
    command("cluster heal", "Merge the sides of a partition when autoheal is off")
        .post("cluster/heal")
        .run(|call| change(call, members_table, "Heal the cluster successfully.")),
];

/// The limit is long, because the node itself ends a join or a leave that makes no progress.
const CHANGE_LIMIT: Duration = Duration::from_secs(24 * 3_600);

/// A function that formats the members of the cluster.
pub(crate) type StatusText = fn(&ClusterStatus) -> String;

fn members_table(status: &ClusterStatus) -> String {
    table::render(&json!(status), "running_nodes stopped_nodes")
}

fn status(call: &mut CommandCall<'_>) -> Outcome {
    // The text of 4.4 has no problems, so it need not wait for other nodes.
    let shows_problems = call.json || call.program == Program::Flockmq;
    let report: ClusterReport = call.api.get(&format!("/api/v4/cluster?problems={shows_problems}"))?;
    call.print(&report, cluster_status(&report.status))
}

pub(crate) fn join(call: &mut CommandCall<'_>, status_text: StatusText) -> Outcome {
    let (path, target) = call.request()?;
    let progress = |api: &mut ApiClient| join_progress(&api.get(&path).ok()?);
    let change = call.post_with_progress(&path, target, CHANGE_LIMIT, progress)?;
    print_change(call, &change, status_text, "Join the cluster successfully.")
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
    let progress = |api: &mut ApiClient| {
        let (nodes, _) = api.get_from_all_nodes::<NodeDurable>("/api/v4/durable_sessions").ok()?;
        leave_progress(&nodes.into_iter().find(|it| it.node == api.node.name)?)
    };
    let change = call.post_with_progress(&call.request()?.0, None, CHANGE_LIMIT, progress)?;
    print_change(call, &change, status_text, "Leave the cluster successfully.")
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
    let warning = super::durable::force_leave_loss_warning(call).unwrap_or_default();
    change(call, status_text, &format!("Remove the node from cluster successfully.{warning}"))
}

fn change(call: &mut CommandCall<'_>, status_text: StatusText, done: &str) -> Outcome {
    let change = call.send()?;
    print_change(call, &change, status_text, done)
}

fn print_change(call: &mut CommandCall<'_>, change: &ClusterChange, status_text: StatusText, done: &str) -> Outcome {
    let Some(status) = &change.status else { return call.print(change, "Ignore.\n") };
    let members = if call.program == Program::Flockmq { members_table(status) } else { status_text(status) };
    let mut text = format!("{done}\n{members}{}", unconfirmed_leave_warning(&change.untold_nodes, call.program));
    // Warnings go to stderr, so the output stays that of EMQ X.
    call.api.warnings.extend(change.lost.iter().map(|loss| format!("{loss}.")));
    if let Some(count) = change.dropped_records {
        let _ = writeln!(text, "Records of rules that were dropped, as their receivers did not take them: {count}");
    }
    call.print(change, text)
}

/// Returns a warning if no member of the former cluster has confirmed that this node left.
fn unconfirmed_leave_warning(nodes: &[String], program: Program) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let names: Vec<String> = nodes.iter().map(|name| erlang_atom(name)).collect();
    format!(
        "The former cluster could not be told that this node has left it: no answer from {}.\nThis node goes on trying while it \
         runs. Until then they list it as stopped; `{} cluster force-leave` on one of them ends that.\n",
        names.join(", "),
        program.name()
    )
}

/// Formats a refusal as the term of 4.4, such as `{node_down,'emqx@s9.emqx.io'}`.
fn membership_cause(Refused { error, message, node, .. }: &Refused) -> String {
    let message = escape_control_characters(message);
    let term = match node {
        Some(node) => format!("{{{},{}}}", erlang_atom(error), erlang_atom(node)),
        None if error == "node_not_in_cluster" => error.clone(),
        None => format!("{{{},\"{}\"}}", erlang_atom(error), message.replace('"', "\\\"")),
    };
    if ["incompatible_version", "not_invited"].contains(&error.as_str()) { format!("{term}\n{message}.") } else { term }
}

fn show_join_plan(call: &mut CommandCall<'_>) -> Outcome {
    let answer: Value = call.send()?;
    // The join is ignored if the target is the node itself.
    if answer["result"] == "ignored" {
        return call.print(&answer, "Ignore.\n");
    }
    call.print(&answer, plan_text(&JoinPlan::deserialize(&answer).map_err(Failure::invalid_answer)?))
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
    if plan.messages > 0 {
        let _ = writeln!(text, "  drop {} waiting messages with these sessions", plan.messages);
    }
    if plan.records > 0 {
        let _ = writeln!(text, "  drop {} records of rules, unless their receivers take them in 5 s", plan.records);
    }
    let _ = writeln!(text, "  keep a copy of what is removed under {}", plan.backup);
    plan.unsent.iter().for_each(|line| _ = writeln!(text, "{line}."));
    text
}

fn run_doctor(call: &mut CommandCall<'_>) -> Outcome {
    let findings: Vec<Finding> = call.send()?;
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
    Err(Failure::new("something_is_wrong", message).with_report(text).with_field("checks", json!(findings)))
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

fn print_discovery(call: &mut CommandCall<'_>) -> Outcome {
    let discovery: Discovery = call.send()?;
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
    call.print(&discovery, text)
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
