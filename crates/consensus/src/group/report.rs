//! The state of the group as this node sees it, for its user and for operators.

use super::Group;
use crate::capacity::Fit;
use crate::frame::Status;
use crate::id::ReplicaId;
use crate::log::Replicas;
use crate::{Machine, MarkedEntryProgress, MemberState, NodeKey, Now, Shortage, SlowDiskSyncTimes};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    Voter,
    Learner,
    /// The node has no replica in the group yet.
    #[default]
    Waiting,
    /// The group is placed, and this node has no replica.
    Guest,
}

/// A replica that a placed group is about to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveReport {
    /// The voter that the new replica replaces, if there is one.
    pub from: Option<NodeKey>,
    pub to: NodeKey,
    pub stage: MoveStage,
    /// Bytes received of the snapshot and its total size, while it is copied.
    pub bytes: u64,
    pub total: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveStage {
    /// The snapshot has not begun.
    Waiting,
    /// The node lacks the disk space or the memory for the snapshot.
    NoRoom,
    Copying,
    /// The node has the state, and gets the entries that it lacks.
    CatchingUp,
}

#[derive(Clone, Debug, Default)]
pub struct GroupReport {
    pub role: Role,
    pub leader: Option<NodeKey>,
    pub voters: Vec<NodeKey>,
    pub learners: Vec<NodeKey>,
    /// The nodes that should be the voters of a placed group, in the order of `voters`.
    pub wanted: Vec<NodeKey>,
    /// The number of members that are not meant to vote: surplus replicants.
    pub non_voters: usize,
    pub moves: Vec<MoveReport>,
    /// The voters that answer, whose disks work and whose replicas fit, with the index of the last entry of each.
    pub copies: Vec<(NodeKey, u64)>,
    /// Nodes that may have a log and do not answer, see [`Group::silent_nodes`].
    pub unheard: Vec<NodeKey>,
    /// The voters that have stopped without a complete hand-over, so that the group has no quorum.
    pub needed: Vec<NodeKey>,
    /// The generation of the Raft log, or 0 if the node has no state.
    pub generation: u32,
    pub term: u64,
    pub applied: u64,
    /// Number of entries of the leader that are not applied here.
    pub lag: u64,
    pub journal_bytes: u64,
    /// Bytes received of an incoming snapshot, and its total size.
    pub snapshot_bytes: Option<u64>,
    pub snapshot_total: Option<u64>,
    /// The bytes of a snapshot for which the disk or the memory has no space.
    pub unfit_snapshot: Option<u64>,
    /// True while this node continues without its peer, see [`Group::is_alone`].
    pub is_alone: bool,
    /// That peer.
    pub missed_peer: Option<NodeKey>,
    /// True if the disk does not complete journal writes.
    pub is_stuck: bool,
    /// True while this node may not create a Raft log, because its cluster may only be unreachable.
    pub is_held_back: bool,
    pub shortage: Option<Shortage>,
    pub slow_disk: Option<SlowDiskSyncTimes>,
    /// The voters of an availability zone whose failure would break the quorum. Empty if the failure of any single voter
    /// would also break the quorum.
    pub vital_rack: Vec<NodeKey>,
}

impl<M: Machine, T> Group<M, T> {
    /// False while no node asks for a Raft group or has one. An inactive group sends no frames and needs no turns.
    pub fn is_active(&self, now: Now) -> bool {
        self.setup.is_wanted || self.exists(now) || self.is_wanted_by_others(now)
    }

    /// True if this node or another one has a replica.
    pub fn exists(&self, now: Now) -> bool {
        self.engine.is_some() || self.setup.is_placed || self.log_end.is_some() || self.is_superseded(now)
    }

    /// True if this node has or had a replica.
    pub fn has_journal(&self) -> bool {
        self.journal.is_used
    }

    /// True while this node continues without its peer in a two-node cluster. The peer may do the same.
    pub fn is_alone(&self) -> bool {
        self.lineage.founding.is_some_and(|founding| founding.without.is_some())
    }

    /// True until the proposals that [`Machine::salvage`] has saved from a replaced Raft history are applied.
    pub fn has_unapplied_salvage(&self) -> bool {
        self.proposals.has_unapplied_salvage()
    }

    /// True if most nodes say that they have no replica, and none says otherwise.
    pub fn is_known_not_to_exist(&self, now: Now) -> bool {
        !self.exists(now)
            && self.may_found
            && self.peers.recent_statuses(now.at).count() >= self.silent_nodes(now).len()
    }

    /// True once this node has applied everything that was committed before its start.
    pub fn has_caught_up_since_start(&self) -> bool {
        self.proposals.is_first_proposal_applied()
    }

    /// True from a start with a damaged or restored journal until this node has caught up.
    pub fn lacks_lost_entries(&self) -> bool {
        self.has_lost_entries && !self.has_caught_up_since_start()
    }

    /// True if the group has too few voters, and this node is not a voter yet.
    pub fn awaits_promotion(&self) -> bool {
        let voters = self.engine.as_ref().map(|engine| &engine.log().replicas.voters);
        !self.setup.is_replicant
            && voters.is_some_and(|voters| voters.len() < self.setup.voters && !voters.contains(&self.replica))
    }

    /// True if the group has a leader, and fewer voters that answer than it should have.
    pub fn lacks_copy(&self, now: Now) -> bool {
        let answers = |id: &&ReplicaId| {
            **id == self.replica || self.peers.status(id.node(), now.at).is_some_and(|status| status.replica == **id)
        };
        let copies = self.known_replicas().map_or(0, |replicas| replicas.voters.iter().filter(answers).count());
        let eligible = 1 + self.peers.members().count() - self.surplus_replicants(now).len();
        self.leader(now).is_some() && copies < self.setup.voters.min(eligible)
    }

    /// True if the placement wants this node as a voter, and it is none yet.
    pub fn is_next_voter(&self) -> bool {
        self.placed.target.nodes.contains(&self.setup.node)
            && self.known_replicas().is_none_or(|replicas| !replicas.voters.contains(&self.replica))
    }

    /// True if the settings of another running node ask for a group.
    pub fn is_wanted_by_others(&self, now: Now) -> bool {
        self.peers.recent_statuses(now.at).any(|status| status.is_wanted)
    }

    /// True if all members have sent their status, and none of them is configured to use a Raft group.
    pub fn is_disabled_on_all_nodes(&self, now: Now) -> bool {
        let declines = |node| self.peers.status(node, now.at).is_some_and(|status| !status.is_wanted);
        !self.setup.is_wanted && self.peers.members().all(declines)
    }

    /// True while a snapshot is being received.
    pub fn is_receiving_snapshot(&self) -> bool {
        self.incoming.is_some()
    }

    /// True while a snapshot is being received, or committed entries wait to be applied.
    pub fn is_applying(&self) -> bool {
        self.incoming.is_some() || self.engine.as_ref().is_some_and(|engine| engine.has_work() && !self.has_ended())
    }

    /// The index of the entry that is only partly applied, if there is one.
    pub fn partly_applied_index(&self) -> Option<u64> {
        self.progress.is_some().then(|| self.applied_index() + 1)
    }

    /// True if other nodes have a leader that this node cannot follow.
    pub fn cannot_follow_leader(&self, now: Now) -> bool {
        let is_following = self.leader(now).is_some() && (self.placed.is_served || !self.journal.is_stuck(now.at));
        !is_following
            && self.peers.recent_statuses(now.at).any(|status| status.has_leader && status.group.is_some())
            && self.less_used_peer_generation(now).is_none()
    }

    /// The progress with marked entries that each other running node has reported.
    pub fn marked_progress_of_peers(&self) -> impl Iterator<Item = MarkedEntryProgress> {
        let own = self.followed_history();
        let marks = move |status: &Status| {
            if status.followed_history() < own { MarkedEntryProgress::default() } else { status.marks }
        };
        // A node that has not opened its subgroups yet still serves its clients, by the routes of the undivided log.
        let has_late_node =
            self.setup.is_placed && self.peers.running().any(|node| self.peers.last_status(node).is_none());
        self.peers.statuses_of_running().map(marks).chain(has_late_node.then(MarkedEntryProgress::default))
    }

    pub fn report(&self, now: Now) -> GroupReport {
        let leader = self.leader_in_term(now);
        let mut unheard = if leader.is_some() { self.silent_nodes(now) } else { self.awaited_nodes(now) };
        if let Some(replicas) = self.known_replicas().filter(|_| self.setup.is_placed && leader.is_some()) {
            unheard.retain(|node| replicas.has_node(*node));
        }
        let bare = GroupReport {
            role: if self.is_guest() { Role::Guest } else { Role::Waiting },
            unheard,
            non_voters: self.surplus_replicants(now).len(),
            needed: self.needed_nodes(now),
            snapshot_bytes: self.incoming.as_ref().map(|incoming| incoming.bytes),
            snapshot_total: self.incoming.as_ref().map(|incoming| incoming.total),
            unfit_snapshot: self.unfit_snapshot.filter(|_| !self.is_guest() || self.is_listed()),
            is_alone: self.is_alone(),
            missed_peer: self.lineage.founding.and_then(|founding| founding.without),
            is_stuck: self.is_disk_stuck(now),
            journal_bytes: self.capacity.journal_bytes,
            is_held_back: self.is_bootstrap_blocked(now),
            shortage: self.shortage(now),
            slow_disk: self.detect_slow_disk(now),
            ..GroupReport::default()
        };
        let known = self.known_replicas().zip(self.latest_history());
        let Some((replicas, group)) = known.filter(|_| !self.is_superseded(now)) else { return bare };
        let engine = self.engine.as_ref();
        let roles = [
            (engine.is_none(), Role::Guest),
            (engine.is_some_and(|engine| engine.is_leader()), Role::Leader),
            (replicas.voters.contains(&self.replica), Role::Voter),
            (replicas.learners.contains(&self.replica), Role::Learner),
        ];
        let led = self.peers.recent_statuses(now.at).filter(|s| s.has_leader && s.group == Some(group));
        let applied = engine.map_or(self.seen_index(), |engine| engine.applied);
        let copy = |id: &ReplicaId| {
            if *id == self.replica {
                return engine
                    .filter(|_| !bare.is_stuck && self.fit == Fit::Fits)
                    .map(|engine| (id.node(), engine.last_entry_id().1));
            }
            let status = self.peers.status(id.node(), now.at)?;
            let works = status.replica == *id && status.group == Some(group) && !status.is_stuck;
            (works && !status.tail.room.is_unfit).then(|| (id.node(), status.last.1))
        };
        let rack = |id: &ReplicaId| -> Vec<NodeKey> {
            let (own, all) = (self.rack_of(id.node()), replicas.voters.iter().map(|id| id.node()));
            all.filter(|node| own.is_some() && self.rack_of(*node) == own).collect()
        };
        let is_vital = |rack: &Vec<NodeKey>| rack.len() > 1 && 2 * rack.len() >= replicas.voters.len();
        GroupReport {
            vital_rack: replicas
                .voters
                .iter()
                .map(rack)
                .find(is_vital)
                .filter(|_| replicas.voters.len() > 2)
                .unwrap_or_default(),
            copies: replicas.voters.iter().filter_map(copy).collect(),
            role: roles.into_iter().find(|(is, _)| *is).map_or(Role::Waiting, |(_, role)| role),
            leader: leader.map(|(.., node)| node),
            learners: replicas.learners.iter().map(|id| id.node()).collect(),
            wanted: self.placed.target.nodes.clone(),
            moves: self.report_moves(replicas, now),
            voters: replicas.voters.iter().map(|id| id.node()).collect(),
            generation: group.generation,
            term: engine.map(|engine| engine.term()).or(leader.map(|(_, term, _)| term)).unwrap_or(0),
            applied,
            lag: led.map(|status| status.last.1).max().unwrap_or(0).saturating_sub(applied),
            ..bare
        }
    }

    /// The voters that have exited before their hand-over was complete. The group has no quorum without their data.
    fn needed_nodes(&self, now: Now) -> Vec<NodeKey> {
        let has_exited = |node: &NodeKey| {
            self.has_announced_stop(*node) && !self.is_up(*node) && self.peers.member_state(*node) != MemberState::Gone
        };
        let exited: Vec<NodeKey> = self.voter_nodes().filter(has_exited).collect();
        if 2 * exited.len() >= self.voter_nodes().count() && self.leader(now).is_none() { exited } else { Vec::new() }
    }

    fn report_moves(&self, replicas: &Replicas, now: Now) -> Vec<MoveReport> {
        let (wanted, voters) = (&self.placed.target.nodes, || replicas.voters.iter().map(|id| id.node()));
        let mut replaced = voters().filter(|node| !wanted.contains(node));
        let report = |&to: &NodeKey| {
            let (received, lacks_room, history) = match self.peers.status(to, now.at) {
                Some(status) => (status.placed.received, status.placed.lacks_room, status.group),
                None if to == self.setup.node => {
                    (self.incoming.as_ref().map(|it| (it.bytes, it.total)), self.lacks_room_for_snapshot(), self.id())
                }
                None => (None, false, None),
            };
            let stage = match received {
                Some(_) => MoveStage::Copying,
                None if lacks_room => MoveStage::NoRoom,
                None if history == self.latest_history() => MoveStage::CatchingUp,
                None => MoveStage::Waiting,
            };
            let (bytes, total) = received.unwrap_or_default();
            MoveReport { from: replaced.next(), to, stage, bytes, total }
        };
        wanted.iter().filter(|node| voters().all(|voter| voter != **node)).map(report).collect()
    }
}
