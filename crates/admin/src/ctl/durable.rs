//! Commands about sessions on disk: `durable`.

use std::time::{Duration, Instant};

use hyper::Method;
use serde_json::json;

use super::command::{Call, Command, command_table};
use super::failure::{Failure, Outcome};
use crate::api::Gathered;
use crate::api::durable::{Adoption, Founding, NodeDurable, ReplicaStatus, Role};
use crate::format::size;

pub(super) const COMMANDS: &[Command] = command_table! {
    "durable status" => status, "Show the sessions on the disk of each node, their leader and quorum";
    "durable adopt" => adopt, "Replicate all persistent sessions now, before the restarts that switch to quorum";
    "durable found" => found, "Begin the replicated sessions of a new cluster although seeds are silent";
};

/// Pause between two looks at the sessions that move, and the time without progress after which `durable adopt` fails.
const ADOPT_PAUSE: Duration = Duration::from_millis(250);
const ADOPT_PATIENCE: Duration = Duration::from_secs(20);

fn status(call: &mut Call<'_>) -> Outcome {
    let Gathered { items: nodes, silent }: Gathered<NodeDurable> =
        call.api.gather("/api/v4/durable_sessions")?;

    let mut text: String =
        most_informed(&nodes).map(summary).into_iter().chain(nodes.iter().map(line)).collect();
    text.extend(silent.iter().map(|node| format!("{node}: does not answer\n")));
    call.print(&json!({"nodes": nodes, "silent": silent}), text)
}

fn adopt(call: &mut Call<'_>) -> Outcome {
    let (mut fewest, mut progress_at) = (u64::MAX, Instant::now());
    loop {
        let state: Adoption = call.api.send(Method::POST, "/api/v4/durable_sessions/adopt", None)?;
        let fault = match &state {
            Adoption { silent, .. } if !silent.is_empty() => format!(
                "Start, upgrade or remove {}, and try again: the sessions of these nodes are not replicated.",
                silent.join(", ")
            ),
            Adoption { left: 0, has_quorum: true, .. } => {
                return call
                    .print(&state, "All persistent sessions are replicated. The nodes may restart.\n");
            }
            _ if progress_at.elapsed() < ADOPT_PATIENCE => {
                if state.left < fewest {
                    (fewest, progress_at) = (state.left, Instant::now());
                    if !call.json {
                        writeln!(call.out, "{} to go", counted(fewest, "session"))?;
                        call.out.flush()?;
                    }
                }
                std::thread::sleep(ADOPT_PAUSE);
                continue;
            }
            Adoption { has_quorum: false, .. } => {
                "The nodes have no quorum: see `emqx_ctl durable status`.".into()
            }
            Adoption { left, .. } => format!(
                "Not replicated: {}. A session moves only if its unacknowledged messages and its largest queued one have at most 12 MB.",
                counted(*left, "session")
            ),
        };
        return Err(Failure::message("not_adopted", &fault, format!("{fault}\n")));
    }
}

fn found(call: &mut Call<'_>) -> Outcome {
    let answer: Founding = call.api.send(Method::POST, "/api/v4/durable_sessions/found", None)?;
    let text = match answer.founded {
        true => "This node begins the replicated sessions of a new cluster.\n",
        false => "Ignore. This node does not wait for its seeds.\n",
    };
    call.print(&answer, text)
}

/// A warning for `cluster force-leave` if the replicated sessions have no quorum.
pub(super) fn loss_by_removal(call: &mut Call<'_>) -> Option<String> {
    let nodes: Gathered<NodeDurable> = call.api.gather("/api/v4/durable_sessions").ok()?;
    let best = most_informed(&nodes.items)
        .filter(|best| !best.has_quorum && best.generation > 0 && !best.unheard.is_empty())?;
    let others: Vec<&str> =
        best.unheard.iter().map(String::as_str).filter(|node| *node != call.arg(0)).collect();
    let next = match others.join(", ") {
        none if none.is_empty() => "had no quorum, and go on now".to_owned(),
        others => format!("have no quorum. They go on when each of these nodes is back or removed: {others}"),
    };
    Some(format!(
        "\nPersistent sessions {next}.\nAcknowledged messages and subscriptions that only removed nodes had are lost."
    ))
}

fn most_informed(nodes: &[NodeDurable]) -> Option<&ReplicaStatus> {
    let replicas = nodes.iter().filter_map(|node| node.sessions.replica.as_ref());
    replicas.max_by_key(|replica| (replica.has_quorum, replica.generation, replica.applied))
}

fn line(NodeDurable { node, sessions: stored }: &NodeDurable) -> String {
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
        .then(|| format!("{} on disk ({})", counted(stored.sessions, "session"), size(stored.log_bytes)));
    let parts: Vec<String> = stored.replica.iter().map(copy).chain(local).chain([waiting]).collect();
    format!("{node}: {}\n", parts.join(", "))
}

fn summary(replica: &ReplicaStatus) -> String {
    let ReplicaStatus { generation, term, .. } = replica;
    let (voters, unheard) = (replica.voters.join(", "), replica.unheard.join(", "));
    let waits = if unheard.is_empty() { String::new() } else { format!("; waiting for {unheard}") };
    let contents = format!(
        "{} with {}",
        counted(replica.sessions, "replicated session"),
        counted(replica.queued, "message")
    );
    match &replica.leader {
        _ if *generation == 0 => format!("No sessions are replicated yet{waits}\n"),
        Some(leader) if replica.has_quorum => {
            format!("{contents}\nLeader: {leader} (generation {generation}, term {term})\nVoters: {voters}\n")
        }
        _ => format!(
            "{contents}\nNO QUORUM: they are refused, and so are messages for them{waits}\nVoters: {voters}\n"
        ),
    }
}

fn copy(replica: &ReplicaStatus) -> String {
    let role = match replica.role {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Waiting => "waiting",
    };
    let state = match replica {
        ReplicaStatus { snapshot_bytes: Some(bytes), .. } => {
            format!("has got {} of a new copy", size(*bytes))
        }
        ReplicaStatus { is_disk_stuck: true, .. } => "its disk is stuck".to_owned(),
        ReplicaStatus { has_quorum: false, .. } => "no quorum".to_owned(),
        ReplicaStatus { lag, .. } => format!("lag {lag}"),
    };
    format!("{role}, {state}, journal {}", size(replica.journal_bytes))
}

fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}
