//! `cluster doctor`: the diagnosis of connections between nodes, and the checks that need a running node.

use std::collections::{BTreeMap, BTreeSet};

use management::{Admin, exposures};
use node::doctor::{Finding, Verdict};
use node::status::{GroupStatus, ReplicaStatus};
use node::{AlarmKind, Node};
use platform::format::size;

use super::health::{ALARMS_LIMIT, NO_ANSWER, active_alarms, problems};

/// Number of members from which twelve session groups cost less than one.
const DIVIDE_FROM: usize = 5;
/// Assumptions about a hand-over: the speed of a modest disk, the size of a session, and the time for elections and the last steps.
const COPY_BYTES_A_SECOND: u64 = 50 << 20;
const SESSION_BYTES: u64 = 200;
const HAND_OVER_SECS: u64 = 6;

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
    for node in admin.node.members_without_lane().await.into_iter().filter(|node| targets.contains(node)) {
        let found = "messages for it wait: neither node can connect to the other";
        let advice = "mend what is wrong above, or run the doctor over there: one direction is enough";
        findings.push(finding(&node, "messages", Verdict::Wrong, found, advice));
    }
    for node in admin.node.duplicate_members(targets).await {
        let found = "two processes run as this member, and the one that was started first is refused";
        let advice = "was its data directory copied? Stop one of them";
        findings.push(finding(&node, "process", Verdict::Wrong, found, advice));
    }
    findings.extend(discovery_finding(admin).await);
    if let Some(replica) = admin.node.stored_sessions().await.and_then(|stored| stored.replica) {
        let members = admin.node.cluster_status().await;
        let limit = admin.node.settings().node.stop_timeout.as_secs();
        findings.extend(stop_time_finding(admin.node.name(), &replica.groups, &members.running_nodes, limit));
        let running = super::nodes::details_of_all(admin).await.unwrap_or_default();
        let cores = running.iter().filter(|details| !details.is_replicant).count();
        let wanted = admin.node.settings().broker.session_replicas;
        findings.extend(role_finding(admin.node.name(), cores, running.len(), wanted));
        let size = members.running_nodes.len() + members.stopped_nodes.len();
        findings.extend(session_findings(admin.node.name(), &replica, size));
    }
    let (problems, warnings, keys) = tokio::join!(
        problem_findings(admin),
        open_access_findings(admin),
        management::access::login_keys::findings(admin)
    );
    findings.extend(problems.into_iter().chain(warnings).chain(keys));
    findings
}

fn finding(node: &str, check: &str, result: Verdict, found: &str, advice: &str) -> Finding {
    Finding { node: node.into(), check: check.into(), result, found: found.into(), advice: advice.into() }
}

/// Returns the security findings of this node, even if an operator has cleared their alarms, and the alarms of the other members.
async fn open_access_findings(admin: &Admin) -> Vec<Finding> {
    let own = exposures::report(admin).await.into_iter().flat_map(|report| report.findings);
    let row = |it: security::Finding| (admin.node.name().to_owned(), it.alarm.unwrap_or(it.id), it.text, it.remedy);
    let mut all: BTreeSet<_> = own.map(row).collect();
    for (node, alarms) in active_alarms(admin, ALARMS_LIMIT).await {
        let is_warning = |name: &str| {
            name == AlarmKind::AccessSettingsIgnored.name()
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
    problems.iter().map(|it| finding(&it.node, &it.name, Verdict::Wrong, &it.message, "")).collect()
}

/// Returns the findings about the placement of the replicated sessions.
fn session_findings(node: &str, replica: &ReplicaStatus, members: usize) -> Vec<Finding> {
    let rack = |groups: &str, voters: &[String]| {
        let found =
            format!("the loss of one zone would cost the quorum: {} have the same node.rack", voters.join(", "));
        let found = if groups.is_empty() { found } else { format!("Session groups {groups}: {found}") };
        finding(node, "zones", Verdict::Wrong, &found, "run nodes in at least three zones")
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
        let advice = "`flockmq durable divide` spreads them over the nodes, and cannot be undone";
        findings.push(finding(node, "session groups", Verdict::Advice, &found, advice));
    }
    findings
}

/// Returns a warning if replicants leave the cluster with fewer than the `wanted` voters.
fn role_finding(node: &str, cores: usize, running: usize, wanted: usize) -> Option<Finding> {
    let found = format!(
        "only {cores} of the {running} running nodes may vote, but persistent sessions should have {wanted} copies"
    );
    let advice = "run more nodes with node.role = core: replicants do not vote";
    (cores < wanted.min(running)).then(|| finding(node, "node roles", Verdict::Warning, &found, advice))
}

/// Returns a warning if `limit` seconds are too few for one of the `running` nodes to get all groups that it lacks.
fn stop_time_finding(node: &str, groups: &[GroupStatus], running: &[String], limit: u64) -> Option<Finding> {
    let lacking = |name: &String| {
        let others = groups.iter().filter(|group| !group.copies.contains(name));
        others.map(|group| group.queued_bytes + group.sessions * SESSION_BYTES).sum::<u64>()
    };
    let bytes = running.iter().map(lacking).max().filter(|bytes| *bytes > 0)?;
    let needed = HAND_OVER_SECS + bytes / COPY_BYTES_A_SECOND;
    let found = format!(
        "a scale-down may have to copy {} to one node, which takes about {needed} s, but node.stop_timeout is {limit} s",
        size(bytes)
    );
    let advice = "raise node.stop_timeout (in the Helm chart: terminationGracePeriodSeconds), or remove nodes with `flockmq cluster leave`";
    (needed > limit).then(|| finding(node, "session groups", Verdict::Warning, &found, advice))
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
            "`flockmq cluster discovery on`, or a join, ends that at once",
        ),
        None if !is_on => (
            Verdict::Skipped,
            format!("{strategy} is switched off by `flockmq cluster discovery off`"),
            "`flockmq cluster discovery on`, or a join, ends that",
        ),
        None => (Verdict::Skipped, format!("{strategy}: the first round goes on"), ""),
        Some(answer) => {
            let outcomes = answer.candidates.iter().map(|c| format!("{} ({})", c.node, c.outcome));
            let all: Vec<String> = outcomes.chain(answer.remarks.iter().cloned()).collect();
            let found = format!("asked {}: {}", answer.asked, all.join(", "));
            let names_only_itself =
                strategy == "static" && matches!(&answer.candidates[..], [only] if only.node == admin.node.name());
            if is_alone && !names_only_itself {
                let advice = "it found nobody to be in a cluster with: check what was asked, and that the names it gave are node names that answer";
                (Verdict::Wrong, found, advice)
            } else {
                (Verdict::Ok, found, "")
            }
        }
    };
    Some(finding(admin.node.name(), "discovery", result, &found, advice))
}

/// The setting `cluster.discovery`.
pub(super) fn discovery_strategy(node: &Node) -> String {
    node.settings().values.entry("cluster.discovery").map_or("manual", |(word, _)| word).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_cores_are_a_warning_only_beside_replicants() {
        let warns = |(cores, running)| role_finding("a", cores, running, 3).is_some();
        assert_eq!([(0, 1), (1, 3), (2, 3), (2, 2), (3, 9)].map(warns), [true, true, true, false, false]);
    }

    #[test]
    fn a_stop_needs_the_time_to_copy_the_groups_that_a_node_lacks() {
        let nodes = ["a", "b"].map(str::to_owned);
        let groups = [GroupStatus { copies: nodes[..1].into(), queued_bytes: 2_000 << 20, ..GroupStatus::default() }];
        let found = |running, limit| stop_time_finding("a", &groups, running, limit).map(|it| it.found);
        assert!(found(&nodes[..], 30).unwrap().contains("about 46 s"));
        assert_eq!([found(&nodes[..], 55), found(&nodes[..1], 1)], [None, None]);
    }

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
