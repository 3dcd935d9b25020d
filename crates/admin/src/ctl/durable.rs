//! Commands about sessions on disk: `durable`.

mod division;
mod groups;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use node::status::{QueueStatus, ReplicaStatus, Role};
use platform::format::{size, uptime};
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use crate::api::durable::{Adoption, NodeDurable};

pub(super) const COMMANDS: &[Command] = &[
    command("durable status", "Show the sessions on the disk of each node, their leader and quorum")
        .get("durable_sessions")
        .run(status),
    command("durable adopt", "Replicate all persistent sessions now, before the restarts that switch to quorum")
        .post("durable_sessions/adopt")
        .run(replicate_sessions_now),
    command("durable found", "Begin the replicated sessions of a new cluster although seeds are silent")
        .post("durable_sessions/found")
        .lines(founding_line),
    command(
        "durable divide",
        "Divide the replicated sessions into twelve groups, so that more nodes carry more. Without --yes it asks first",
    )
    .post("durable_sessions/divide")
    .refusal("Nothing has been changed: {cause}")
    .run(division::divide),
];

/// Polling interval of `durable adopt`, and the time without progress after which the command fails.
const ADOPT_PAUSE: Duration = Duration::from_millis(250);
const ADOPT_PATIENCE: Duration = Duration::from_secs(20);

const QUEUES_MAX: usize = 10;

const ALONE: &str = "ALONE: new messages are on one disk, and may come twice when the other node is back\n";

fn status(call: &mut CommandCall<'_>) -> Outcome {
    let (nodes, silent) = call.api.get_from_all_nodes::<NodeDurable>("/api/v4/durable_sessions")?;

    let (groups, best) = (groups::best_views(&nodes), most_current_replica(&nodes));
    let summary = if groups.is_empty() { best.map(quorum_summary) } else { Some(groups::summary(&groups)) };
    let mut text: String = summary.into_iter().chain(nodes.iter().map(node_line)).collect();
    text.extend(silent.iter().map(|node| format!("{node}: does not answer\n")));
    let mut document = json!({"nodes": nodes, "silent": silent});
    if groups.is_empty() {
        text.extend(best.map(queues_text));
    } else {
        text += &groups::table(&groups);
        text += &queues_text(&ReplicaStatus {
            queued_bytes: groups.iter().map(|it| it.queued_bytes).sum(),
            ..queues_of_all(&nodes)
        });
        document["groups"] = json!(groups);
    }
    call.print(&document, text)
}

/// The largest and oldest queues of a divided cluster. Each node knows those of its own replicas.
fn queues_of_all(nodes: &[NodeDurable]) -> ReplicaStatus {
    let mut largest_queues: Vec<_> = replicas(nodes).flat_map(|it| it.largest_queues.iter().cloned()).collect();
    largest_queues.sort_by(|a, b| (&a.name, b.bytes).cmp(&(&b.name, a.bytes)));
    largest_queues.dedup_by(|a, b| a.name == b.name);
    largest_queues.sort_by_key(|queue| Reverse(queue.bytes));
    largest_queues.truncate(QUEUES_MAX);
    let oldest_queue = replicas(nodes).filter_map(|it| it.oldest_queue.clone()).max_by_key(|queue| queue.age_ms);
    ReplicaStatus { largest_queues, oldest_queue, ..ReplicaStatus::default() }
}

fn replicate_sessions_now(call: &mut CommandCall<'_>) -> Outcome {
    let (mut fewest, mut progress_at) = (u64::MAX, Instant::now());
    loop {
        let state: Adoption = call.send()?;
        let fault = match &state {
            Adoption { silent, .. } if !silent.is_empty() => format!(
                "Start, upgrade or remove {}, and try again: the sessions of these nodes are not replicated.",
                silent.join(", ")
            ),
            Adoption { left: 0, has_quorum: true, .. } => {
                return call.print(&state, "All persistent sessions are replicated. The nodes may restart.\n");
            }
            _ if progress_at.elapsed() < ADOPT_PATIENCE => {
                if state.left < fewest {
                    (fewest, progress_at) = (state.left, Instant::now());
                    if !call.json {
                        writeln!(call.out, "{} to go", count_with_noun(fewest, "session"))?;
                        call.out.flush()?;
                    }
                }
                std::thread::sleep(ADOPT_PAUSE);
                continue;
            }
            Adoption { has_quorum: false, .. } => {
                format!("The nodes have no quorum: see `{} durable status`.", call.program.name())
            }
            Adoption { left, .. } => format!(
                "Not replicated: {}. A session moves only if its unacknowledged messages and its largest queued one have at most 12 MB.",
                count_with_noun(*left, "session")
            ),
        };
        return Err(Failure::new("not_adopted", fault));
    }
}

fn founding_line(answer: &Value) -> String {
    match answer["founded"] == true {
        true => "This node begins the replicated sessions of a new cluster.\n".to_owned(),
        false => "Ignore. This node does not wait for its seeds.\n".to_owned(),
    }
}

/// Returns a data loss warning for `cluster force-leave` if the replicated sessions have no quorum.
pub(super) fn force_leave_loss_warning(call: &mut CommandCall<'_>) -> Option<String> {
    let (nodes, _) = call.api.get_from_all_nodes::<NodeDurable>("/api/v4/durable_sessions").ok()?;
    let groups = groups::best_views(&nodes);
    let lacking: Vec<_> = groups.iter().filter(|group| !group.has_quorum).collect();
    let undivided =
        most_current_replica(&nodes).filter(|best| groups.is_empty() && !best.has_quorum && best.generation > 0);
    let unheard =
        lacking.iter().flat_map(|group| &group.unheard).chain(undivided.iter().flat_map(|best| &best.unheard));
    let unheard = Some(BTreeSet::from_iter(unheard.map(String::as_str))).filter(|unheard| !unheard.is_empty())?;
    let others: Vec<&str> = unheard.into_iter().filter(|node| *node != call.arg("Node")).collect();
    let subject =
        if lacking.is_empty() { String::new() } else { format!(" of the groups {}", groups::numbers(&lacking)) };
    let next = match others.join(", ") {
        none if none.is_empty() => "had no quorum, and go on now".to_owned(),
        others => format!("have no quorum. They go on when each of these nodes is back or removed: {others}"),
    };
    let is_held = |group| replicas(&nodes).flat_map(|it| &it.groups).any(|view| view.group == group && view.is_local());
    let vacant: Vec<_> = lacking.into_iter().filter(|it| !is_held(it.group)).collect();
    let vacant = match groups::numbers(&vacant) {
        none if none.is_empty() => none,
        all => format!(
            "\nNo running node has a copy of the groups {all}. Without one of their nodes, ALL their sessions are lost."
        ),
    };
    Some(format!(
        "\nPersistent sessions{subject} {next}.\nAcknowledged messages and subscriptions that only removed nodes had are lost.{vacant}"
    ))
}

fn replicas(nodes: &[NodeDurable]) -> impl Iterator<Item = &ReplicaStatus> {
    nodes.iter().filter_map(|node| node.sessions.replica.as_ref())
}

fn most_current_replica(nodes: &[NodeDurable]) -> Option<&ReplicaStatus> {
    replicas(nodes).max_by_key(|one| (one.has_quorum, one.generation, one.applied))
}

fn node_line(NodeDurable { node, sessions: stored }: &NodeDurable) -> String {
    if !stored.enabled && stored.sessions == 0 {
        return format!("{node}: sessions are in memory only (mqtt.session_durability)\n");
    }
    let waiting = match stored.waiting {
        0 => "no client waits for the disk".to_owned(),
        1 => format!("1 client has waited {} ms for the disk", stored.waiting_ms),
        many => format!("{many} clients wait for the disk, the first for {} ms", stored.waiting_ms),
    };
    let has_local = stored.replica.is_none() || stored.sessions > 0;
    let local = has_local
        .then(|| format!("{} on disk ({})", count_with_noun(stored.sessions, "session"), size(stored.log_bytes)));
    let parts: Vec<String> = stored
        .replica
        .iter()
        .map(replica_text)
        .chain(local)
        .chain([waiting])
        .chain(stored.replica.iter().flat_map(disk_and_import_texts))
        .collect();
    format!("{node}: {}\n", parts.join(", "))
}

fn quorum_summary(replica: &ReplicaStatus) -> String {
    let ReplicaStatus { generation, term, .. } = replica;
    let (voters, unheard) = (replica.voters.join(", "), replica.unheard.join(", "));
    let waits = if unheard.is_empty() { String::new() } else { format!("; waiting for {unheard}") };
    let contents = contents_text(replica.sessions, replica.queued);
    match &replica.leader {
        _ if *generation == 0 => format!("No sessions are replicated yet{waits}\n"),
        Some(leader) if replica.has_quorum => {
            let alone = if replica.is_alone { ALONE } else { "" };
            format!("{contents}\nLeader: {leader} (generation {generation}, term {term})\nVoters: {voters}\n{alone}")
        }
        _ => {
            format!("{contents}\nNO QUORUM: they are refused, and so are messages for them{waits}\nVoters: {voters}\n")
        }
    }
}

fn contents_text(sessions: u64, messages: u64) -> String {
    format!("{} with {}", count_with_noun(sessions, "replicated session"), count_with_noun(messages, "message"))
}

fn replica_text(replica: &ReplicaStatus) -> String {
    let role = match replica.role {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Guest => "guest",
        Role::Waiting => "waiting",
    };
    let held = replica.groups.iter().filter(|group| group.is_local()).count();
    let led = replica.groups.iter().filter(|group| group.role == Role::Leader).count();
    let role = match &replica.division {
        Some(stage) => format!("{role}, divides its sessions ({stage})"),
        None if replica.groups.is_empty() => role.to_owned(),
        None => format!("{role}, {}, leads {led}", count_with_noun(held as u64, "replica")),
    };
    let lacking: Vec<_> = replica.groups.iter().filter(|group| !group.has_quorum).collect();
    let state = match replica {
        ReplicaStatus { unfit_snapshot_bytes: Some(bytes), .. } => {
            format!("has no room for a new copy of {}", size(*bytes))
        }
        ReplicaStatus { snapshot_bytes: Some(bytes), snapshot_total_bytes: Some(total @ 1..), .. } => {
            format!("has got {} of a new copy of {} ({} %)", size(*bytes), size(*total), (bytes * 100 / total).min(100))
        }
        ReplicaStatus { snapshot_bytes: Some(bytes), .. } => {
            format!("has got {} of a new copy", size(*bytes))
        }
        ReplicaStatus { is_disk_stuck: true, .. } => "its disk is stuck".to_owned(),
        _ if !lacking.is_empty() => format!("no quorum in groups {}", groups::numbers(&lacking)),
        ReplicaStatus { has_quorum: false, .. } => "no quorum".to_owned(),
        ReplicaStatus { lag, .. } => format!("lag {lag}"),
    };
    format!("{role}, {state}, journal {}", size(replica.journal_bytes))
}

fn disk_and_import_texts(replica: &ReplicaStatus) -> impl Iterator<Item = String> {
    let import = replica.import.map(|import| match import.total {
        0 => "imports its earlier sessions".to_owned(),
        total => format!("has imported {} of {}", import.done, count_with_noun(total, "message")),
    });
    replica.disk_free_bytes.map(|bytes| format!("{} free", size(bytes))).into_iter().chain(import)
}

fn queues_text(replica: &ReplicaStatus) -> String {
    if replica.queued_bytes == 0 {
        return String::new();
    }
    let mut text = format!("Queued: {}\n", size(replica.queued_bytes));
    if let Some(QueueStatus { name, age_ms, .. }) = &replica.oldest_queue {
        let age = uptime(Duration::from_millis(*age_ms));
        text += &format!("Oldest message: {age}, for {}\nLargest queues:\n", escape_control_characters(name));
    }
    text.extend(replica.largest_queues.iter().map(queue_line));
    text
}

fn queue_line(QueueStatus { name, messages, bytes, bytes_max, refuses, .. }: &QueueStatus) -> String {
    let overflow = if *refuses { "refuses publishers" } else { "drops the oldest" };
    let limit = (bytes * 100)
        .checked_div(*bytes_max)
        .map(|percent| format!(" of {} ({percent} %), {overflow} when full", size(*bytes_max)));
    format!(
        "  {}: {}, {}{}\n",
        escape_control_characters(name),
        count_with_noun(*messages, "message"),
        size(*bytes),
        limit.unwrap_or_default()
    )
}

fn count_with_noun(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::status::ImportProgress;

    #[test]
    fn queues_show_their_limits_and_no_control_characters() {
        let name = "a\nb".to_owned();
        let one = QueueStatus { name, messages: 2, bytes: 3072, bytes_max: 4096, refuses: true, age_ms: 61_000 };
        let largest_queues = vec![one.clone(), QueueStatus { bytes_max: 0, ..one.clone() }];
        let replica =
            ReplicaStatus { queued_bytes: 6144, largest_queues, oldest_queue: Some(one), ..Default::default() };
        let lines = [
            "Queued: 6.00K",
            r"Oldest message: 1 minutes, 1 seconds, for a\nb",
            "Largest queues:",
            r"  a\nb: 2 messages, 3.00K of 4.00K (75 %), refuses publishers when full",
            r"  a\nb: 2 messages, 3.00K",
        ];
        assert_eq!(Vec::from_iter(queues_text(&replica).lines()), lines);
    }

    #[test]
    fn progress_is_shown_as_far_as_a_node_reports_it() {
        let old = json!({
            "role": "learner", "has_quorum": true, "voters": [], "unheard": [], "generation": 1, "term": 1, "applied": 0, "lag": 9,
            "snapshot_bytes": 1024, "journal_bytes": 0, "is_disk_stuck": false, "sessions": 0, "queued": 0, "dropped": 0,
            "copies": [], "copies_wanted": 0, "is_waiting": false, "queued_bytes": 0, "largest_queues": [], "queues_high": 0,
            "is_alone": false,
        });
        let old: ReplicaStatus = serde_json::from_value(old).unwrap();
        assert_eq!(replica_text(&old), "learner, has got 1.00K of a new copy, journal 0.00K");
        let import = Some(ImportProgress { done: 1, total: 5 });
        let new = ReplicaStatus { snapshot_total_bytes: Some(4096), disk_free_bytes: Some(2048), import, ..old };
        assert_eq!(replica_text(&new), "learner, has got 1.00K of a new copy of 4.00K (25 %), journal 0.00K");
        assert_eq!(Vec::from_iter(disk_and_import_texts(&new)), ["2.00K free", "has imported 1 of 5 messages"]);
    }
}
