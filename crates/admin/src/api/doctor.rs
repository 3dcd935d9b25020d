//! `cluster doctor`: the diagnosis of connections between nodes, and the checks that need a running node.

use std::collections::{BTreeMap, BTreeSet};

use node::Node;
use node::doctor::{Finding, Verdict};
use node::status::ReplicaStatus;

use super::health::{ALARMS_LIMIT, NO_ANSWER, Problem, active_alarms, problems};
use crate::exposures;
use crate::state::Admin;

/// Number of members from which twelve session groups cost less than one.
const DIVIDE_FROM: usize = 5;

/// Examines the connection to a node, or to all members.
pub(super) async fn examine(admin: &Admin, target: Option<String>) -> Vec<Finding> {
    let targets = match target {
        Some(target) => vec![target],
        None => {
            let status = admin.node.cluster_status().await;
            let all = status.running_nodes.into_iter().chain(status.stopped_nodes);
            all.filter(|node| *node != admin.node.name()).collect()
        }
    };
    let mut findings = admin.node.diagnose_connections(targets.clone()).await;
    findings.extend(missing_lane_findings(admin, &targets).await);
    findings.extend(duplicate_node_findings(admin, targets).await);
    findings.extend(discovery_finding(admin).await);
    if let Some(replica) = admin.node.stored_sessions().await.and_then(|stored| stored.replica) {
        let members = admin.node.cluster_status().await;
        findings.extend(session_findings(
            admin.node.name(),
            &replica,
            members.running_nodes.len() + members.stopped_nodes.len(),
        ));
    }
    let (problems, warnings) = tokio::join!(problem_findings(admin), open_access_findings(admin));
    findings.extend(problems.into_iter().chain(warnings));
    findings
}

/// Returns the security findings of this node, even if an operator has cleared their alarms, and the alarms of the other members.
async fn open_access_findings(admin: &Admin) -> Vec<Finding> {
    let own = exposures::report(admin).await.into_iter().flat_map(|report| report.findings);
    let row = |it: security::Finding| (admin.node.name().to_owned(), it.alarm.unwrap_or(it.id), it.text, it.remedy);
    let mut all: BTreeSet<_> = own.map(row).collect();
    for (node, alarms) in active_alarms(admin, ALARMS_LIMIT).await {
        let is_warning = |name: &str| {
            ["access_settings_ignored", exposures::PUBLIC_PASSWORD_ALARM].contains(&name)
                || (name.starts_with(security::Finding::ALARM) && node != admin.node.name())
        };
        let alarms = alarms.into_iter().flatten().filter(|alarm| is_warning(&alarm.name));
        all.extend(alarms.map(|alarm| (node.clone(), alarm.name, alarm.message, String::new())));
    }
    let finding = |(node, check, found, advice)| Finding { node, check, result: Verdict::Warning, found, advice };
    all.into_iter().map(finding).collect()
}

/// Returns a finding for each problem of a member. Members that are down are left to the connection checks.
async fn problem_findings(admin: &Admin) -> Vec<Finding> {
    let stopped = admin.node.cluster_status().await.stopped_nodes;
    let mut problems = problems(admin).await;
    problems.retain(|problem| !(problem.name == NO_ANSWER && stopped.contains(&problem.node)));
    problems.sort_by(|a, b| a.node.cmp(&b.node));
    let finding = |Problem { node, name, message, .. }| Finding {
        node,
        check: name,
        result: Verdict::Wrong,
        found: message,
        advice: String::new(),
    };
    problems.into_iter().map(finding).collect()
}

/// Returns a finding for each of `nodes` that runs as two processes.
async fn duplicate_node_findings(admin: &Admin, nodes: Vec<String>) -> Vec<Finding> {
    let duplicates = admin.node.duplicate_members(nodes).await;
    let finding = |node| Finding {
        node,
        check: "process".into(),
        result: Verdict::Wrong,
        found: "two processes run as this member, and the one that was started first is refused".into(),
        advice: "was its data directory copied? Stop one of them".into(),
    };
    duplicates.into_iter().map(finding).collect()
}

/// Returns a finding for each of `nodes` to which this node has no data connection (lane).
async fn missing_lane_findings(admin: &Admin, nodes: &[String]) -> Vec<Finding> {
    let unreached = admin.node.members_without_lane().await;
    let finding = |node| Finding {
        node,
        check: "messages".into(),
        result: Verdict::Wrong,
        found: "messages for it wait: neither node can connect to the other".into(),
        advice: "mend what is wrong above, or run the doctor over there: one direction is enough".into(),
    };
    unreached.into_iter().filter(|node| nodes.contains(node)).map(finding).collect()
}

/// Returns the findings about the placement of the replicated sessions.
fn session_findings(node: &str, replica: &ReplicaStatus, members: usize) -> Vec<Finding> {
    let finding = |check: &str, result, found, advice: &str| Finding {
        node: node.to_owned(),
        check: check.into(),
        result,
        found,
        advice: advice.into(),
    };
    let rack = |groups: &str, voters: &[String]| {
        let found =
            format!("the loss of one zone would cost the quorum: {} have the same node.rack", voters.join(", "));
        let found = if groups.is_empty() { found } else { format!("Session groups {groups}: {found}") };
        finding("zones", Verdict::Wrong, found, "run nodes in at least three zones")
    };
    let mut by_voters: BTreeMap<&[String], Vec<String>> = BTreeMap::new();
    for group in replica.groups.iter().filter(|group| !group.vital_rack.is_empty()) {
        by_voters.entry(&group.vital_rack).or_default().push(group.group.to_string());
    }
    let mut findings: Vec<_> = by_voters.into_iter().map(|(voters, groups)| rack(&groups.join(", "), voters)).collect();
    if replica.groups.is_empty() && !replica.vital_rack.is_empty() {
        findings.push(rack("", &replica.vital_rack));
    }
    if replica.groups.is_empty() && replica.division.is_none() && members >= DIVIDE_FROM {
        let found = format!("each of the {members} nodes stores all persistent sessions, so more nodes carry no more");
        findings.push(finding(
            "session groups",
            Verdict::Advice,
            found,
            "`emqx_ctl durable divide` spreads them over the nodes, and cannot be undone",
        ));
    }
    findings
}

/// Returns a finding about the state of automatic discovery. `None` if nodes are joined manually.
async fn discovery_finding(admin: &Admin) -> Option<Finding> {
    let strategy = discovery_strategy(&admin.node);
    if strategy == "manual" {
        return None;
    }
    let switch = admin.node.discovery_mode().await;
    let is_on = switch == cluster::DiscoveryMode::On;
    let is_alone = admin.node.cluster_status().await.running_nodes.len() < 2;
    let (result, found, advice) = match admin.discovery.last_answer().filter(|_| is_on) {
        None if switch == cluster::DiscoveryMode::OffUntilStart => (
            Verdict::Skipped,
            format!("{strategy} rests until the next start, because this node left its cluster"),
            "`emqx_ctl cluster discovery on`, or a join, ends that at once",
        ),
        None if !is_on => (
            Verdict::Skipped,
            format!("{strategy} is switched off by `emqx_ctl cluster discovery off`"),
            "`emqx_ctl cluster discovery on`, or a join, ends that",
        ),
        None => (Verdict::Skipped, format!("{strategy}: the first round goes on"), ""),
        Some(answer) => {
            let outcomes = answer.candidates.iter().map(|c| format!("{} ({})", c.node, c.outcome));
            let all: Vec<String> = outcomes.chain(answer.remarks.iter().cloned()).collect();
            let found = format!("asked {}: {}", answer.asked, all.join(", "));
            if is_alone {
                let advice = "it found nobody to be in a cluster with: check what was asked, and that the names it gave are node names that answer";
                (Verdict::Wrong, found, advice)
            } else {
                (Verdict::Ok, found, "")
            }
        }
    };
    let (node, check, advice) = (admin.node.name().to_owned(), "discovery".into(), advice.into());
    Some(Finding { node, check, result, found, advice })
}

/// The setting `cluster.discovery`.
pub(super) fn discovery_strategy(node: &Node) -> String {
    node.settings().values.entry("cluster.discovery").map_or("manual", |(word, _)| word).to_owned()
}

#[cfg(test)]
mod tests {
    use node::status::GroupStatus;

    use super::*;

    #[test]
    fn the_division_is_advised_from_five_nodes_on_and_racks_are_judged_by_group() {
        let results = |replica: &ReplicaStatus, members| {
            Vec::from_iter(session_findings("a", replica, members).into_iter().map(|it| it.result))
        };
        let whole = ReplicaStatus::default();
        assert_eq!([4, 5].map(|members| results(&whole, members)), [vec![], vec![Verdict::Advice]]);
        let group = |(group, voters): (u8, &str)| GroupStatus {
            group,
            vital_rack: voters.split_whitespace().map(str::to_owned).collect(),
            ..GroupStatus::default()
        };
        let divided =
            ReplicaStatus { groups: [(1, "a b"), (2, ""), (3, "a b"), (4, "c d")].map(group).into(), ..whole };
        assert_eq!(results(&divided, 9), [Verdict::Wrong; 2]);
        let found = session_findings("a", &divided, 9).remove(0).found;
        assert!(found.starts_with("Session groups 1, 3: ") && found.contains("a, b have"), "{found}");
    }
}
