//! The twelve session groups in `durable status`.

use std::collections::{BTreeMap, BTreeSet};

use node::status::{GroupStatus, MoveStage, MoveStatus, Role};
use platform::format::size;

use super::{contents_text, replicas};
use crate::api::durable::NodeDurable;

/// Each group as the best informed node sees it, which is its leader if it has one. Empty if the cluster is not divided.
pub(super) fn best_views(nodes: &[NodeDurable]) -> Vec<GroupStatus> {
    let mut views: Vec<_> = replicas(nodes).flat_map(|it| &it.groups).collect();
    views.sort_by_key(|it| (it.has_quorum, it.generation, it.term, it.role == Role::Leader, it.is_local(), it.applied));
    let best: BTreeMap<u8, &GroupStatus> = views.into_iter().map(|view| (view.group, view)).collect();
    best.into_values().cloned().collect()
}

pub(super) fn numbers(groups: &[&GroupStatus]) -> String {
    groups.iter().map(|it| it.group.to_string()).collect::<Vec<_>>().join(", ")
}

/// The first lines of the status. They begin with the same words as those for one group, for the sake of scripts.
pub(super) fn summary(groups: &[GroupStatus]) -> String {
    let names = |all: Vec<&String>| Vec::from_iter(BTreeSet::from_iter(all).into_iter().cloned()).join(", ");
    let (sessions, queued) = (groups.iter().map(|it| it.sessions).sum(), groups.iter().map(|it| it.queued).sum());
    let mut text = contents_text(sessions, queued) + "\n";
    let lacking: Vec<_> = groups.iter().filter(|it| !it.has_quorum).collect();
    if lacking.is_empty() {
        let leaders = names(groups.iter().filter_map(|it| it.leader.as_ref()).collect());
        text += &format!("Leader: {leaders} ({} groups)\n", groups.len());
    } else {
        let unheard = names(lacking.iter().flat_map(|it| &it.unheard).collect());
        let waits = if unheard.is_empty() { String::new() } else { format!("; waiting for {unheard}") };
        text += &format!(
            "NO QUORUM: those of the groups {} are refused, and so are messages for them{waits}\n",
            numbers(&lacking)
        );
    }
    text + &format!("Voters: {}\n", names(groups.iter().flat_map(|it| &it.voters).collect()))
}

/// A line for each group, and one for each move.
pub(super) fn table(groups: &[GroupStatus]) -> String {
    let mut text =
        format!("GROUP {:>9} {:>9} {:>9}  REPLICAS (* leads, ! is down or behind)\n", "SESSIONS", "MESSAGES", "QUEUED");
    for it in groups {
        let mark = |node: &String| match node {
            _ if it.has_quorum && it.leader.as_ref() == Some(node) => format!("{node}*"),
            _ if !it.copies.contains(node) => format!("{node}!"),
            _ => node.clone(),
        };
        let replicas = it.voters.iter().map(mark).collect::<Vec<_>>().join(", ");
        let state = if it.has_quorum { "" } else { " NO QUORUM" };
        text += &format!(
            "{:>5} {:>9} {:>9} {:>9}  {replicas}{state}\n",
            it.group,
            it.sessions,
            it.queued,
            size(it.queued_bytes)
        );
    }
    text.extend(groups.iter().flat_map(|it| it.moves.iter().map(|one| move_line(it.group, one))));
    text
}

fn move_line(group: u8, MoveStatus { from, to, stage, bytes, total_bytes }: &MoveStatus) -> String {
    let progress = match (stage, bytes.saturating_mul(100).checked_div(*total_bytes)) {
        (MoveStage::Waiting, _) => "waits for its turn".to_owned(),
        (MoveStage::NoRoom, _) => "lacks disk space or memory".to_owned(),
        (MoveStage::Copying, Some(percent)) => {
            format!("{} of {} ({} %)", size(*bytes), size(*total_bytes), percent.min(100))
        }
        (MoveStage::Copying, None) => "begins the copy".to_owned(),
        (MoveStage::CatchingUp, _) => "catches up".to_owned(),
    };
    match from {
        Some(from) => format!("Group {group} moves from {from} to {to}: {progress}\n"),
        None => format!("Group {group} gets a replica on {to}: {progress}\n"),
    }
}
