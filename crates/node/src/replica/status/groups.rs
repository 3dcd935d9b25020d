//! The status and the alarm messages of a node with twelve session groups (decisions/replication.md#twelve-session-groups).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::alarms::AlarmKind;
use crate::status::{GroupStatus, MoveStage, ReplicaStatus};

/// Maximum number of queues in [`ReplicaStatus::largest_queues`].
const LARGEST_MAX: usize = 10;

/// The fields that the status of one group has in common with that of the undivided group.
pub(super) fn shared_fields(own: &ReplicaStatus) -> GroupStatus {
    GroupStatus {
        role: own.role,
        has_quorum: own.has_quorum,
        is_waiting: own.is_waiting,
        leader: own.leader.clone(),
        voters: own.voters.clone(),
        copies: own.copies.clone(),
        copies_wanted: own.copies_wanted,
        unheard: own.unheard.clone(),
        vital_rack: own.vital_rack.clone(),
        generation: own.generation,
        term: own.term,
        applied: own.applied,
        lag: own.lag,
        sessions: own.sessions,
        queued: own.queued,
        queued_bytes: own.queued_bytes,
        journal_bytes: own.journal_bytes,
        ..GroupStatus::default()
    }
}

/// One status for all groups, so that an alert for a single group fires if any of the twelve is affected.
pub(super) fn combine(all: &[ReplicaStatus]) -> Option<ReplicaStatus> {
    let worst = all.iter().min_by_key(|it| (it.has_quorum, it.copies.len()))?;
    let sum = |field: fn(&ReplicaStatus) -> u64| all.iter().map(field).sum();
    let known_sum = |field: fn(&ReplicaStatus) -> Option<u64>| all.iter().filter_map(field).reduce(|a, b| a + b);
    let mut largest_queues: Vec<_> = all.iter().flat_map(|it| it.largest_queues.iter().cloned()).collect();
    largest_queues.sort_by_key(|queue| Reverse(queue.bytes));
    largest_queues.truncate(LARGEST_MAX);
    Some(ReplicaStatus {
        role: all.iter().map(|it| it.role).min()?,
        is_waiting: all.iter().any(|it| it.is_waiting),
        unheard: sorted_names(all.iter().flat_map(|it| &it.unheard)),
        vital_rack: all.iter().map(|it| &it.vital_rack).find(|voters| !voters.is_empty()).cloned().unwrap_or_default(),
        generation: all.iter().map(|it| it.generation).max()?,
        term: sum(|it| it.term),
        applied: sum(|it| it.applied),
        lag: sum(|it| it.lag),
        snapshot_bytes: known_sum(|it| it.snapshot_bytes),
        snapshot_total_bytes: known_sum(|it| it.snapshot_total_bytes),
        unfit_snapshot_bytes: all.iter().filter_map(|it| it.unfit_snapshot_bytes).max(),
        is_disk_stuck: all.iter().any(|it| it.is_disk_stuck),
        sessions: sum(|it| it.sessions),
        queued: sum(|it| it.queued),
        dropped: sum(|it| it.dropped),
        queued_bytes: sum(|it| it.queued_bytes),
        largest_queues,
        oldest_queue: all.iter().filter_map(|it| it.oldest_queue.clone()).max_by_key(|queue| queue.age_ms),
        queues_high: sum(|it| it.queues_high),
        ..worst.clone()
    })
}

/// The message for a node on which some groups have a quorum, and others have none.
pub(super) fn no_quorum_message(status: &ReplicaStatus) -> Option<String> {
    let lacking = || status.groups.iter().filter(|group| !group.has_quorum);
    if status.is_disk_stuck || [0, status.groups.len()].contains(&lacking().count()) {
        return None;
    }
    let cause = match sorted_names(lacking().flat_map(|group| &group.unheard)).join(", ") {
        nobody if nobody.is_empty() => {
            "the nodes find no leader. `flockmq durable status` shows whose disk is stuck".to_owned()
        }
        unheard => format!(
            "it has no quorum without {unheard}. Keep their data. Start these nodes or mend the network. If they are lost for good, \
             `flockmq cluster force-leave` lets the others go on without the messages that only they had"
        ),
    };
    let groups = numbers(lacking().map(|group| group.group));
    Some(format!(
        "This node refuses the persistent sessions of the session groups {groups}, and messages for them: {cause}"
    ))
}

/// The message for a node that cannot use groups which other nodes can. `unrouted` are those whose routes it has never had.
pub(super) fn unserved_message(status: &ReplicaStatus, unrouted: &[u8]) -> Option<String> {
    if !unrouted.is_empty() {
        return Some(format!(
            "This node refuses all messages of QoS 1 and 2: it has not reached a replica of the session groups {} since it started",
            numbers(unrouted.iter().copied())
        ));
    }
    let groups = numbers(status.groups.iter().filter(|it| it.is_waiting && it.has_quorum).map(|it| it.group));
    (!groups.is_empty()).then(|| {
        format!("This node refuses the persistent sessions of the session groups {groups}, and messages for them: it has no current copy, and no other node serves it")
    })
}

/// Names the groups that lack a copy, with their counts and causes. `message` is for a cluster that is not divided.
pub(super) fn with_groups_lacking_copies(status: &ReplicaStatus, message: String) -> String {
    let mut by_count: BTreeMap<(u64, u64), Vec<&GroupStatus>> = BTreeMap::new();
    for group in status.groups.iter().filter(|it| (it.copies.len() as u64) < it.copies_wanted) {
        by_count.entry((group.copies.len() as u64, group.copies_wanted)).or_default().push(group);
    }
    if by_count.is_empty() {
        return message;
    }
    let sentences = by_count.into_iter().map(|((count, wanted), groups)| {
        let causes: BTreeSet<String> = groups.iter().copied().flat_map(causes_of_missing_copies).collect();
        let causes = Vec::from_iter(causes).join(", ");
        let causes = if causes.is_empty() { "a member has no vote yet" } else { &causes };
        let groups = numbers(groups.iter().map(|it| it.group));
        format!("The session groups {groups} have {count} of {wanted} copies: {causes}")
    });
    format!("{}. A further failure may stop them or lose messages", sentences.collect::<Vec<_>>().join(". "))
}

fn causes_of_missing_copies(group: &GroupStatus) -> Vec<String> {
    let silent = group.unheard.iter().map(|node| format!("{node} does not answer"));
    let late = group.voters.iter().filter(|node| !group.copies.contains(node) && !group.unheard.contains(node));
    let full = group.moves.iter().filter(|it| it.stage == MoveStage::NoRoom);
    silent
        .chain(late.map(|node| format!("{node} is behind or its disk is stuck")))
        .chain(full.map(|it| format!("{} lacks the disk space or memory for a copy", it.to)))
        .collect()
}

/// The groups that this process has continued without their quorum. One alarm names them all.
#[derive(Default)]
pub(super) struct RecoveredGroups {
    continued: BTreeSet<u8>,
    emptied: BTreeSet<u8>,
    gone: BTreeSet<String>,
}

impl RecoveredGroups {
    /// Adds a group, and returns the details and the message of the alarm.
    pub fn add(&mut self, group: u8, gone: Vec<String>, is_empty: bool) -> (Value, String) {
        if is_empty { &mut self.emptied } else { &mut self.continued }.insert(group);
        self.gone.extend(gone);
        let fates = [
            (&self.emptied, "had no copy left and have begun empty: ALL their sessions and messages are lost"),
            (&self.continued, "go on with the longest copy that is left: what only the other copies had is lost"),
        ];
        let fates = fates.into_iter().filter(|(groups, _)| !groups.is_empty());
        let fates =
            fates.map(|(groups, fate)| format!("The session groups {} {fate}", numbers(groups.iter().copied())));
        let message = format!(
            "Copies of the sessions are removed, damaged or restored from a backup, and the others were no quorum. {}. Other nodes \
             may name further groups. This alarm stays until it is cleared: flockmq alarms deactivate {}",
            fates.collect::<Vec<_>>().join(". "),
            AlarmKind::SessionsRecovered
        );
        (json!({ "gone": self.gone, "groups": self.continued, "empty_groups": self.emptied }), message)
    }
}

fn sorted_names<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.collect::<BTreeSet<_>>().into_iter().cloned().collect()
}

fn numbers(groups: impl Iterator<Item = u8>) -> String {
    groups.map(|group| group.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{MoveStatus, Role};

    #[test]
    fn the_status_of_a_node_has_the_sums_and_the_worst_of_its_groups() {
        let names = |all: &str| all.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let fine = ReplicaStatus {
            role: Role::Voter,
            has_quorum: true,
            copies: names("a b c"),
            copies_wanted: 3,
            sessions: 2,
            ..Default::default()
        };
        let lost = ReplicaStatus {
            role: Role::Guest,
            has_quorum: false,
            copies: names("d"),
            unheard: names("e f"),
            ..fine.clone()
        };
        let status_of = |all: &[ReplicaStatus]| {
            let groups = (1..).zip(all).map(|(group, own)| GroupStatus { group, ..shared_fields(own) }).collect();
            ReplicaStatus { groups, ..combine(all).unwrap() }
        };
        let status = status_of(&[fine.clone(), lost.clone(), lost.clone()]);
        assert_eq!(
            (status.role, status.has_quorum, status.sessions, &status.copies),
            (Role::Voter, false, 6, &names("d"))
        );
        let message = no_quorum_message(&status).unwrap();
        assert!(message.contains("groups 2, 3, and") && message.contains("without e, f."), "{message}");
        let thin = ReplicaStatus { voters: names("a b c"), copies: names("a b"), ..fine.clone() };
        assert_eq!(
            with_groups_lacking_copies(&status_of(&[thin, lost.clone(), lost.clone(), fine.clone()]), String::new()),
            "The session groups 2, 3 have 1 of 3 copies: e does not answer, f does not answer. The session groups 1 have \
             2 of 3 copies: c is behind or its disk is stuck. A further failure may stop them or lose messages"
        );
        assert_eq!([fine, lost].map(|only| no_quorum_message(&status_of(&[only]))), [None, None]);
    }

    #[test]
    fn the_alarm_for_missing_copies_names_a_node_without_room() {
        let moves = vec![MoveStatus { from: None, to: "c".into(), stage: MoveStage::NoRoom, bytes: 0, total_bytes: 0 }];
        let copies = vec!["a".into(), "b".into()];
        let groups = vec![GroupStatus { group: 4, copies, copies_wanted: 3, moves, ..Default::default() }];
        let message = with_groups_lacking_copies(&ReplicaStatus { groups, ..Default::default() }, String::new());
        assert!(message.contains("4 have 2 of 3 copies: c lacks the disk space or memory for a copy."), "{message}");
    }
}
