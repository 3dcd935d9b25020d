//! `durable divide`: divides the replicated sessions into twelve groups, and waits for the end (decisions/replication.md#twelve-session-groups).

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use crate::api::durable::{Division, NodeDurable};
use crate::ctl::call::CommandCall;
use crate::ctl::failure::{Failure, Outcome};

const STATUS: &str = "/api/v4/durable_sessions";
const PAUSE: Duration = Duration::from_millis(100);
/// Time without progress after which the command fails. A node that writes its groups gets `WRITING_PATIENCE`.
const PATIENCE: Duration = Duration::from_millis(if cfg!(test) { 300 } else { 60_000 });
const WRITING_PATIENCE: Duration = Duration::from_secs(600);
const DIVIDED: &str = "divided";

const CONSEQUENCES: &str = "This divides the replicated sessions into twelve groups with three replicas each. Persistent clients wait meanwhile.
There is no way back: the groups cannot be united, and earlier releases can neither join this cluster nor open its data.
";

pub(super) fn divide(call: &mut CommandCall<'_>) -> Outcome {
    let (nodes, _) = call.api.get_from_all_nodes::<NodeDurable>(STATUS)?;
    let is_divided = super::replicas(&nodes).any(|it| !it.groups.is_empty());
    if !call.api.has_consent && !is_divided {
        ask(call)?;
    }
    let division: Division = call.send()?;
    wait_for_nodes(call, &division.nodes)?;
    let text = match division.had_begun {
        true => "The sessions are already divided into twelve groups.\n",
        false => &format!(
            "The sessions are divided into twelve groups. `{} durable status` shows how their replicas move.\n",
            call.program.name()
        ),
    };
    call.print(&division, text)
}

fn ask(call: &mut CommandCall<'_>) -> Outcome {
    let refusal = "Nothing has been changed. To divide the sessions, repeat the command with --yes.";
    if call.json || cfg!(test) || !io::stdin().is_terminal() {
        return Err(Failure::new("not_confirmed", refusal).with_report(CONSEQUENCES.to_owned()));
    }
    write!(call.out, "{CONSEQUENCES}Divide the sessions? Type yes: ")?;
    call.out.flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim() {
        "yes" => Ok(()),
        _ => Err(Failure::new("not_confirmed", "Nothing has been changed.")),
    }
}

/// Waits until each of these nodes has twelve groups with a quorum, and prints the changes of their stages.
fn wait_for_nodes(call: &mut CommandCall<'_>, names: &[String]) -> Outcome {
    let (mut shown, mut progress_at) = (String::new(), Instant::now());
    loop {
        let (nodes, _) =
            call.api.get_from_all_nodes::<NodeDurable>(STATUS).map_err(|_| unfinished("this node does not answer"))?;
        let stages = names.iter().map(|name| (name, stage(nodes.iter().find(|node| node.node == *name))));
        let open: Vec<_> = stages.filter(|(_, stage)| *stage != DIVIDED).collect();
        if open.is_empty() {
            return Ok(());
        }
        let patience = if open.iter().any(|(_, stage)| *stage == "writing") { WRITING_PATIENCE } else { PATIENCE };
        let line = open.iter().map(|(name, stage)| format!("{name} ({stage})")).collect::<Vec<_>>().join(", ");
        let line = format!("waiting for {line}");
        if line != shown {
            if !call.json {
                writeln!(call.out, "{} of {} nodes are done, {line}", names.len() - open.len(), names.len())?;
                call.out.flush()?;
            }
            (shown, progress_at) = (line, Instant::now());
        } else if progress_at.elapsed() >= patience {
            return Err(unfinished(&line));
        }
        std::thread::sleep(PAUSE);
    }
}

fn stage(node: Option<&NodeDurable>) -> &str {
    match node.and_then(|node| node.sessions.replica.as_ref()) {
        None if node.is_none() => "no answer",
        Some(replica) if replica.division.is_some() => replica.division.as_deref().unwrap_or_default(),
        Some(replica) if !replica.groups.is_empty() => {
            if replica.has_quorum && !replica.is_waiting {
                DIVIDED
            } else {
                "no quorum"
            }
        }
        _ => "not begun",
    }
}

fn unfinished(state: &str) -> Failure {
    let message = format!(
        "The division has not ended: {state}. Once begun, it goes on by itself, also after a restart. Repeat the command to wait for it."
    );
    Failure::new("not_finished", message)
}
