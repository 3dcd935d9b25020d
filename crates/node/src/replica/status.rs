//! The replica for operators: its status, its alarms and its lines in the log file.

mod groups;

use std::collections::BTreeMap;

use broker::replica::{DivisionStage, QueueMetrics, ReplicaMetrics, SessionGroup};
use consensus::{Event, Now, Shortage, SlowDiskSyncTimes};
use platform::format::size;
use serde_json::json;

use super::{ClusterView, ReplicaHost};
use crate::alarms::AlarmKind;
use crate::control::message::ControlHandle;
use crate::status::{GroupStatus, ImportProgress, MoveStage, MoveStatus, QueueStatus, ReplicaStatus, Role};

/// Maximum number of queues that an alarm message names. `NAME_BYTES_MAX` limits the length of each name.
const NAMED_MAX: usize = 3;
const NAME_BYTES_MAX: usize = 128;
/// Milliseconds between two checks of the replica's status.
const LOOK_MS: u64 = 250;
/// Milliseconds that a fault must last before its alarm is raised. A leader election takes less time.
const LASTING_MS: u64 = 1_000;
const REFUSED: &str = "This node refuses persistent sessions and messages for them";
const FIRST_COPIES: &str = "This new node is getting its replicas of the session groups that lack a copy. Stop no other node until \
                            it is ready. `flockmq durable status` shows the progress";

#[derive(Default)]
pub struct ReplicaAlarmState {
    look_at: u64,
    /// The current faults by their alarm, each with the time at which it was first seen.
    faults: BTreeMap<AlarmKind, u64>,
    /// For each session group, the last Raft log index at each of the recent checks, oldest first. A replica counts as lagging if it has not reached
    /// the oldest of these indexes.
    ends: [[u64; (LASTING_MS / LOOK_MS) as usize]; SessionGroup::SUBGROUPS + 1],
    recovered: groups::RecoveredGroups,
}

fn group_status(view: &ClusterView, group: SessionGroup, metrics: &ReplicaMetrics, own: &ReplicaStatus) -> GroupStatus {
    let moves = metrics.group.moves.iter().map(|it| MoveStatus {
        from: it.from.map(|node| view.node_name(node)),
        to: view.node_name(it.to),
        stage: match it.stage {
            consensus::MoveStage::Waiting => MoveStage::Waiting,
            consensus::MoveStage::NoRoom => MoveStage::NoRoom,
            consensus::MoveStage::Copying => MoveStage::Copying,
            consensus::MoveStage::CatchingUp => MoveStage::CatchingUp,
        },
        bytes: it.bytes,
        total_bytes: it.total,
    });
    GroupStatus {
        group: group.index() as u8,
        learners: view.sorted_node_names(&metrics.group.learners),
        wanted: view.sorted_node_names(&metrics.group.wanted),
        moves: moves.collect(),
        server: metrics.upstream.map(|node| view.node_name(node)),
        ..groups::shared_fields(own)
    }
}

impl ReplicaHost {
    /// Returns the status of the replica; `None` if the cluster has no replicated sessions and none are configured.
    pub fn status(&self, now: Now) -> Option<ReplicaStatus> {
        self.status_from(&self.driver.replicas()?.metrics(now), now)
    }

    fn status_from(&self, all: &[(SessionGroup, ReplicaMetrics)], now: Now) -> Option<ReplicaStatus> {
        let (replicas, view) = self.driver.replicas().zip(self.driver.view())?;
        let each: Vec<_> =
            all.iter().map(|(group, metrics)| self.participant_status(*group, metrics, view, now)).collect();
        let status = if replicas.is_divided() {
            let groups = all.iter().zip(&each).map(|((group, metrics), own)| group_status(view, *group, metrics, own));
            // The groups share the files from before the division, so the sum of their journals would be too large.
            let journal_bytes = self.journal.state().capacity.journal_bytes;
            ReplicaStatus { groups: groups.collect(), journal_bytes, ..groups::combine(&each)? }
        } else {
            each.into_iter().next()?
        };
        let stage = Some(replicas.division_stage())
            .filter(|it| ![DivisionStage::Undivided, DivisionStage::Divided].contains(it));
        Some(ReplicaStatus { division: stage.map(|stage| stage.as_str().to_owned()), ..status })
    }

    /// The status of this node in one session group.
    fn participant_status(
        &self,
        number: SessionGroup,
        metrics: &ReplicaMetrics,
        view: &ClusterView,
        now: Now,
    ) -> ReplicaStatus {
        let ReplicaMetrics { group, is_waiting, sessions, queued, queued_bytes, survey, crowded, dropped, .. } =
            metrics;
        // Limit the index to the current end of the log, because a new generation of the Raft log may be shorter.
        let due = self.alarms.ends[number.index()][0].min(group.applied + group.lag);
        let current = group.copies.iter().filter(|(_, last)| *last >= due).map(|(node, _)| *node);
        let others = view.others.iter().filter(|o| o.standing.is_member());
        // A Raft voter that `cluster.autoclean` has removed from the cluster counts as a member while it is still a voter.
        let members = group.voters.len().max((1 + others.count()).saturating_sub(group.non_voters));
        ReplicaStatus {
            role: match group.role {
                consensus::Role::Leader => Role::Leader,
                consensus::Role::Voter => Role::Voter,
                consensus::Role::Learner => Role::Learner,
                consensus::Role::Guest => Role::Guest,
                consensus::Role::Waiting => Role::Waiting,
            },
            has_quorum: group.leader.is_some() && !group.is_stuck,
            leader: group.leader.map(|leader| view.node_name(leader)),
            voters: view.sorted_node_names(&group.voters),
            vital_rack: view.sorted_node_names(&group.vital_rack),
            copies: view.sorted_node_names(&current.collect::<Vec<_>>()),
            copies_wanted: members.min(self.driver.settings.voters) as u64,
            is_waiting: *is_waiting,
            unheard: view.sorted_node_names(&group.unheard),
            generation: group.generation,
            term: group.term,
            applied: group.applied,
            lag: group.lag,
            snapshot_bytes: group.snapshot_bytes,
            journal_bytes: group.journal_bytes,
            is_disk_stuck: group.is_stuck,
            sessions: *sessions,
            queued: *queued,
            dropped: *dropped,
            queued_bytes: *queued_bytes,
            largest_queues: survey.largest.iter().cloned().map(|queue| queue_status(queue, now)).collect(),
            oldest_queue: survey.oldest.clone().map(|queue| queue_status(queue, now)),
            queues_high: crowded.0 as u64,
            disk_free_bytes: Some(self.journal.state().capacity.disk_free).filter(|bytes| *bytes < u64::MAX),
            snapshot_total_bytes: group.snapshot_total,
            unfit_snapshot_bytes: group.unfit_snapshot.filter(|_| {
                *is_waiting || group.role == consensus::Role::Guest || (group.lag > 0 && !number.is_subgroup())
            }),
            import: self.driver.import().map(|import| ImportProgress { done: import.done, total: import.total }),
            // A peer that `cluster.autoclean` has removed may still go on alone too.
            is_alone: view.others.iter().any(|other| Some(other.key) == group.missed_peer),
            has_old_rules: false,
            groups: Vec::new(),
            division: None,
        }
    }

    pub fn update_alarms(&mut self, control: &ControlHandle, now: Now) {
        if now.at < self.alarms.look_at && self.driver.wake_at.is_some() {
            return;
        }
        self.alarms.look_at = now.at + LOOK_MS;
        let all = self.driver.replicas().map(|replicas| replicas.metrics(now)).unwrap_or_default();
        let status = self.status_from(&all, now);
        let faults = status.as_ref().map(|status| self.faults(status, &all)).unwrap_or_default();
        self.alarms.faults.retain(|name, _| {
            let lasts = faults.iter().any(|(fault, _)| fault == name);
            if !lasts {
                control.deactivate_alarm(*name);
            }
            lasts
        });
        let Some(ReplicaStatus { unheard, copies, copies_wanted, queues_high, groups, .. }) = status else {
            return;
        };
        for (group, metrics) in &all {
            let ends = &mut self.alarms.ends[group.index()];
            ends[0] = metrics.group.applied + metrics.group.lag;
            ends.rotate_left(1);
        }
        for (name, message) in faults {
            let since = *self.alarms.faults.entry(name).or_insert(now.at);
            if name == AlarmKind::SessionsQueueHigh {
                // Raise this alarm without delay, so that it comes before messages are dropped.
                control.update_alarm(name, json!({ "queues": queues_high }), message);
            } else if now.at >= since + LASTING_MS {
                let mut details = json!({ "unheard": unheard, "copies": copies, "copies_wanted": copies_wanted });
                if name == AlarmKind::SessionsGroupNoQuorum {
                    details["groups"] = groups.iter().filter(|it| !it.has_quorum).map(|it| it.group).collect();
                }
                control.update_alarm(name, details, message);
            }
        }
    }

    /// Returns the current alarms with their messages.
    fn faults(&self, status: &ReplicaStatus, all: &[(SessionGroup, ReplicaMetrics)]) -> Vec<(AlarmKind, String)> {
        let Some((replicas, view)) = self.driver.replicas().zip(self.driver.view()) else { return Vec::new() };
        let reports = || all.iter().map(|(_, metrics)| &metrics.group);
        let crowded = all.iter().flat_map(|(_, metrics)| metrics.crowded.1.iter().cloned()).collect();
        let unrouted = all.iter().filter(|(group, metrics)| group.is_subgroup() && !metrics.has_routes);
        let unrouted: Vec<u8> = unrouted.map(|(group, _)| group.index() as u8).collect();
        if reports().any(|report| report.is_held_back) {
            let message = "This node refuses persistent sessions and all messages of QoS 1 and 2: it has no data or no list of members, and its cluster may be \
                           out of reach. `flockmq cluster discovery` shows who is silent. If this is a new cluster, start \
                           these nodes or run `flockmq durable found`";
            return vec![(AlarmKind::SessionsNotFounded, message.to_owned())];
        }
        let shortage = reports().find_map(|report| report.shortage);
        let shortage = shortage.map_or((AlarmKind::SessionsDiskFull, None), |shortage| {
            let (name, node, what) = match shortage {
                Shortage::Disk(node) => (AlarmKind::SessionsDiskFull, node, "disk"),
                Shortage::Memory(node) => (AlarmKind::SessionsMemoryFull, node, "memory (node.max_memory)"),
            };
            let message = format!(
                "The {what} of {} is nearly full. So the largest queues lose their oldest messages or refuse new ones (mqueue_overflow), \
                 and if that is not enough, this node refuses all messages for persistent sessions. Clients can still take theirs. \
                 Make room there, or end the sessions with the longest queues: `flockmq sessions end --bytes SIZE --yes`",
                view.node_name(node)
            );
            (name, Some(message))
        });
        let missed_peer = reports().find_map(|report| report.missed_peer).filter(|_| status.is_alone);
        let faults = [
            (AlarmKind::SessionsNoQuorum, self.no_quorum_message(status)),
            (AlarmKind::SessionsGroupNoQuorum, groups::no_quorum_message(status)),
            (AlarmKind::SessionsDataNeeded, data_needed_message(view, all)),
            (
                AlarmKind::SessionsNoCopy,
                if status.groups.is_empty() {
                    no_local_replica_message(status)
                } else {
                    groups::unserved_message(status, &unrouted)
                        .or_else(|| replicas.awaits_first_copies().then(|| FIRST_COPIES.to_owned()))
                },
            ),
            (
                AlarmKind::SessionsCopyMissing,
                missing_replica_message(status).map(|message| groups::with_groups_lacking_copies(status, message)),
            ),
            shortage,
            (AlarmKind::SessionsDiskSlow, reports().find_map(|report| report.slow_disk).map(disk_slow_message)),
            (AlarmKind::SessionsQueueHigh, queue_high_message((status.queues_high as usize, crowded))),
            (AlarmKind::SessionsQueueGap, queue_gap_message(all)),
            (AlarmKind::SessionsAlone, missed_peer.map(|peer| running_alone_message(&view.node_name(peer)))),
            (AlarmKind::SessionsNotReplicated, self.not_replicated_message(status)),
        ];
        faults.into_iter().filter_map(|(name, message)| Some((name, message?))).collect()
    }

    fn no_quorum_message(&self, status: &ReplicaStatus) -> Option<String> {
        if status.is_disk_stuck {
            let error = self.journal.state().error.unwrap_or_else(|| "it takes too long".into());
            return Some(format!(
                "{REFUSED}: its disk does not take them ({error}). Make room there, or look for its errors (dmesg)"
            ));
        }
        let is_divided = !status.groups.is_empty();
        let has_no_copy = !is_divided && (status.generation == 0 || status.snapshot_bytes.is_some());
        if status.has_quorum || has_no_copy || status.groups.iter().any(|group| group.has_quorum) {
            return None;
        }
        let hint = match (status.voters.len(), self.driver.settings.alone_after) {
            (2, None) if !is_divided => ". With mqtt.session_alone_after, one of two nodes goes on by itself",
            _ => "",
        };
        Some(match &*status.unheard {
            [] => format!("{REFUSED}: the nodes find no leader. `flockmq durable status` shows whose disk is stuck"),
            unheard => format!(
                "{REFUSED}: it has no quorum without {}. Keep their data. Start these nodes or mend the network. If they are lost for good, \
                 `flockmq cluster force-leave` lets the others go on without the messages that only they had{hint}",
                unheard.join(", ")
            ),
        })
    }

    fn not_replicated_message(&self, status: &ReplicaStatus) -> Option<String> {
        let is_waiting = status.generation == 0 && status.snapshot_bytes.is_none() && !status.unheard.is_empty();
        (is_waiting && status.groups.is_empty()).then(|| format!(
                "This node has no replica of the sessions yet. It waits for {}: start or upgrade these nodes, or remove them",
                status.unheard.join(", ")
            ))
    }

    pub fn report_event(&mut self, group: SessionGroup, event: Event, control: &ControlHandle) {
        let of_group =
            |message: String| if group.is_subgroup() { format!("Session group {group}: {message}") } else { message };
        let group = group.is_subgroup().then_some(group.index());
        match event {
            Event::Founded => tracing::info!(group, "this node has begun the log of replicated sessions"),
            Event::Elected { term } => tracing::info!(group, term, "this node leads the replicated sessions"),
            Event::Installed { bytes, .. } => {
                tracing::info!(group, bytes, "this node has got a copy of the replicated sessions")
            }
            Event::Removed => tracing::info!(group, "the replica of a session group has moved to another node"),
            Event::Damaged => tracing::warn!(
                group,
                "the journal of replicated sessions may lack records: this node votes again when it has got them from others"
            ),
            Event::OldCopy => tracing::warn!(
                group,
                "data/replica is a copy, and may lack messages that this node has confirmed: it votes again when it has caught up"
            ),
            Event::Diverged => {
                let message = format!(
                    "The other nodes went on without messages that this node has; one of them has started on an old copy of its disk. \
                     This node adds its queues to theirs, so messages may come twice and out of order, also with QoS 2. Changes of \
                     subscriptions may be lost. This alarm stays until it is cleared: flockmq \
                     alarms deactivate {}",
                    AlarmKind::SessionsDiverged
                );
                control.activate_alarm(AlarmKind::SessionsDiverged, json!({}), of_group(message));
            }
            Event::Alone { without } => {
                let without = self.driver.view().map(|view| view.node_name(without)).unwrap_or_default();
                tracing::warn!(without, "this node goes on with the replicated sessions alone");
            }
            Event::Merged => tracing::warn!(
                group,
                "another node has gone on with the replicated sessions too, and this one adds its messages there: they may come twice \
                 and out of order"
            ),
            Event::Outgrown => tracing::warn!(
                group,
                "this node drops its replica of a session group, which has outgrown its memory or disk: it gets a new one when that fits"
            ),
            Event::Discarded => tracing::warn!(
                group,
                "this node drops its outdated copy of the replicated sessions to make room for a new one"
            ),
            Event::BlobsDamaged(_) | Event::BlobsLost(_) => {
                let fate = if let Event::BlobsLost(_) = event {
                    "No node has an intact copy of some, and these are dropped"
                } else {
                    "It gets them from the other nodes"
                };
                let message = format!(
                    "Queued messages are damaged on the disk of this node. {fate}. Check the disk. This alarm stays until it is \
                     cleared: flockmq alarms deactivate {}",
                    AlarmKind::SessionsDamaged
                );
                control.update_alarm(AlarmKind::SessionsDamaged, json!({}), message);
            }
            Event::Recovered { gone, is_empty } => {
                let gone = self.driver.view().map(|view| view.sorted_node_names(&gone)).unwrap_or_default();
                if let Some(group) = group {
                    let (details, message) = self.alarms.recovered.add(group as u8, gone, is_empty);
                    tracing::warn!(group, is_empty, "a session group goes on without most of its copies");
                    return control.update_alarm(AlarmKind::SessionsRecovered, details, message);
                }
                // After a restore, no former member has a name.
                let mut names = gone.clone();
                names.dedup();
                let message = format!(
                    "The copies of the sessions on {} are removed, damaged or restored from a backup, and the others were no quorum. The cluster goes on with \
                     the longest copy that is left. Messages and subscriptions that only the former had are lost. This alarm stays \
                     until it is cleared: flockmq alarms deactivate {}",
                    names.join(", "),
                    AlarmKind::SessionsRecovered
                );
                control.activate_alarm(AlarmKind::SessionsRecovered, json!({ "gone": gone }), message);
            }
        }
    }
}

fn queue_status(queue: QueueMetrics, now: Now) -> QueueStatus {
    let QueueMetrics { name, messages, bytes, bytes_max, refuses, oldest, .. } = queue;
    QueueStatus { name, messages, bytes, bytes_max, refuses, age_ms: now.unix.saturating_sub(oldest) }
}

fn disk_slow_message(SlowDiskSyncTimes { own_ms, others_ms, .. }: SlowDiskSyncTimes) -> String {
    format!(
        "A sync of this node's disk takes {own_ms} ms, and {others_ms} ms on a quorum of the others. So this node leaves the lead to \
         them, and its own persistent clients wait longer. Check the disk"
    )
}

fn queue_high_message((count, mut queues): (usize, Vec<QueueMetrics>)) -> Option<String> {
    let next = match (queues.iter().any(|queue| !queue.refuses), queues.iter().any(|queue| queue.refuses)) {
        (false, false) => return None,
        (true, false) => "drops its oldest messages",
        (false, true) if queues.iter().any(|queue| queue.yields) => {
            "holds its publishers back, but drops its oldest messages for new ones that others take too"
        }
        (false, true) => "holds its publishers back",
        (true, true) => "drops its oldest messages or holds its publishers back (mqueue_overflow)",
    };
    queues.sort_by_key(|queue| std::cmp::Reverse(queue.bytes));
    let named =
        queues.iter().take(NAMED_MAX).map(|QueueMetrics { name, messages, messages_max, bytes, bytes_max, .. }| {
            let fill = match *bytes_max {
                _ if (1..=*messages).contains(messages_max) => format!("{messages}/{messages_max} messages"),
                0 => size(*bytes),
                max => format!("{}/{}", size(*bytes), size(max)),
            };
            format!("{:?} {fill}", &name[..name.floor_char_boundary(NAME_BYTES_MAX)])
        });
    // Name only a client id that is safe to paste into a shell. The names of shared groups and streams never are.
    let is_plain = |name: &&str| {
        name.len() <= NAME_BYTES_MAX
            && name.starts_with(char::is_alphanumeric)
            && name.chars().all(|it| it.is_alphanumeric() || "-_.:".contains(it))
    };
    let id = queues.first().map(|queue| &*queue.name).filter(is_plain).unwrap_or("CLIENTID");
    Some(format!(
        "Queues that are full or nearly full: {count} ({}). A full queue {next}. The limits are max_mqueue_bytes and max_mqueue_len, \
         or the options of a stream or declared queue. Let the clients take their messages, or free the publishers by ending a session \
         with its queue, or each member of a shared group: `flockmq clients kick {id}`",
        named.collect::<Vec<_>>().join(", ")
    ))
}

fn queue_gap_message(all: &[(SessionGroup, ReplicaMetrics)]) -> Option<String> {
    let gaps = || all.iter().map(|(_, metrics)| &metrics.survey.gaps);
    let named = gaps().flat_map(|(_, names)| names).take(NAMED_MAX);
    let named = Vec::from_iter(named.map(|name| format!("{:?}", &name[..name.floor_char_boundary(NAME_BYTES_MAX)])));
    let count: usize = gaps().map(|(count, _)| count).sum();
    (count > 0).then(|| {
        format!(
            "Queues that have dropped acknowledged messages: {count} ({}). This alarm stays until their consumers have taken the next \
             message, which has the user property queue-gap, or their sessions have ended",
            named.join(", ")
        )
    })
}

fn data_needed_message(view: &ClusterView, all: &[(SessionGroup, ReplicaMetrics)]) -> Option<String> {
    let mut names = view.sorted_node_names(&Vec::from_iter(all.iter().flat_map(|(_, it)| &it.group.needed).copied()));
    names.dedup();
    (!names.is_empty()).then(|| {
        format!(
            "Keep the data of {}, and start these nodes again. They have stopped before their hand-over was complete, \
             and may have the only copy of persistent sessions. Then raise node.stop_timeout, or remove them with `flockmq cluster leave`",
            names.join(", ")
        )
    })
}

fn running_alone_message(peer: &str) -> String {
    format!(
        "This node goes on with the replicated sessions without {peer} (mqtt.session_alone_after). New messages are on one disk only, and \
         messages may come twice when the nodes meet again. Start that node or mend the network"
    )
}

fn no_local_replica_message(status: &ReplicaStatus) -> Option<String> {
    if let Some(bytes) = status.unfit_snapshot_bytes {
        return Some(format!(
            "{REFUSED}: its disk has no room for a copy of {}. Make room there, or end the sessions with the longest queues. \
             Do not delete data/replica: it may have messages that no other node has",
            size(bytes)
        ));
    }
    let why = match status {
        ReplicaStatus { snapshot_bytes: Some(_), .. } => "it is getting a copy of them from the leader",
        ReplicaStatus { is_waiting: true, generation: 0, .. } => "it has no copy of them yet",
        ReplicaStatus { is_waiting: true, division: Some(_), voters, groups, .. }
            if voters.len() == 1 && groups.is_empty() =>
        {
            "their division waits for a second copy. Start another member, or remove those that are down"
        }
        ReplicaStatus { is_waiting: true, has_quorum: true, .. } => "its copy is catching up",
        _ => return None,
    };
    Some(format!("{REFUSED}: {why}. `flockmq durable status` shows the progress"))
}

fn missing_replica_message(status: &ReplicaStatus) -> Option<String> {
    let ReplicaStatus { voters, copies, copies_wanted, unheard, generation, .. } = status;
    if *generation == 0 || copies.len() as u64 >= *copies_wanted {
        return None;
    }
    let silent = unheard.iter().map(|node| format!("{node} does not answer"));
    let late = voters.iter().filter(|node| !copies.contains(node) && !unheard.contains(node));
    let causes: Vec<String> = silent.chain(late.map(|node| format!("{node} is behind or its disk is stuck"))).collect();
    let causes = if causes.is_empty() { "a member has no vote yet".into() } else { causes.join(", ") };
    Some(format!(
        "The replicated sessions have {} of {copies_wanted} copies: {causes}. A further failure may stop them or lose messages",
        copies.len()
    ))
}
