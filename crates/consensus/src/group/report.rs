//! The state of the group as this node sees it, for its user and for operators.

use super::Group;
use crate::id::ReplicaId;
use crate::{Machine, Marks, NodeKey, Now, Shortage, SlowDisk};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    Voter,
    Learner,
    /// The node has no replica in the group yet.
    #[default]
    Waiting,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub role: Role,
    pub leader: Option<NodeKey>,
    pub voters: Vec<NodeKey>,
    /// The voters that answer and whose disks work, with the index of the last entry of each.
    pub copies: Vec<(NodeKey, u64)>,
    /// See [`Group::unheard`].
    pub unheard: Vec<NodeKey>,
    /// 0: the node has no state.
    pub generation: u32,
    pub term: u64,
    pub applied: u64,
    /// Entries of the leader that are not applied here.
    pub lag: u64,
    pub journal_bytes: u64,
    /// Bytes that have come of a snapshot, and all its bytes if they are known.
    pub snapshot_bytes: Option<u64>,
    pub snapshot_total: Option<u64>,
    /// The bytes of a snapshot for which the disk has no space.
    pub unfit_snapshot: Option<u64>,
    /// See [`Group::is_alone`].
    pub is_alone: bool,
    /// The disk does not take the journal.
    pub is_stuck: bool,
    /// See [`Group::is_held_back`].
    pub is_held_back: bool,
    pub shortage: Option<Shortage>,
    pub slow_disk: Option<SlowDisk>,
    /// The voters of a rack without which the others are no quorum, if the loss of one voter would leave one.
    pub vital_rack: Vec<NodeKey>,
}

impl<M: Machine, T> Group<M, T> {
    /// False while no node asks for a group or has one. It then costs neither frames nor turns.
    pub fn is_active(&self, now: Now) -> bool {
        self.setup.is_wanted || self.exists(now) || self.is_wanted_by_others(now)
    }

    /// True if this node or another one has a replica.
    pub fn exists(&self, now: Now) -> bool {
        self.engine.is_some() || self.is_superseded(now)
    }

    /// True if this node has or had a replica.
    pub fn has_journal(&self) -> bool {
        self.journal.is_used
    }

    /// True while this node goes on without the other one of two, which may do the same.
    pub fn is_alone(&self) -> bool {
        self.lineage.founding.is_some_and(|founding| founding.without.is_some())
    }

    /// True until [`Machine::salvage`] of an earlier state is applied.
    pub fn is_salvaging(&self) -> bool {
        self.proposals.is_salvaging()
    }

    /// True if most nodes say that they have no replica, and none says otherwise.
    pub fn is_unfounded(&self, now: Now) -> bool {
        !self.exists(now) && self.may_found && self.peers.statuses(now.at).count() >= self.unheard(now).len()
    }

    /// True once this node has applied everything that was committed before its start.
    pub fn has_begun(&self) -> bool {
        self.proposals.has_begun()
    }

    /// True if the group has too few voters and this node is none.
    pub fn awaits_vote(&self) -> bool {
        let voters = self.engine.as_ref().map(|engine| &engine.log().replicas.voters);
        voters.is_some_and(|voters| voters.len() < self.setup.voters && !voters.contains(&self.replica))
    }

    /// True if the settings of another running node ask for a group.
    pub fn is_wanted_by_others(&self, now: Now) -> bool {
        self.peers.statuses(now.at).any(|status| status.is_wanted)
    }

    /// True if all members are heard, and none asks for a group.
    pub fn is_unwanted(&self, now: Now) -> bool {
        let declines = |node| self.peers.status(node, now.at).is_some_and(|status| !status.is_wanted);
        !self.setup.is_wanted && self.peers.members().all(declines)
    }

    /// True while a snapshot comes.
    pub fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    /// True while a snapshot comes, or committed entries wait to be applied.
    pub fn is_applying(&self) -> bool {
        self.incoming.is_some() || self.engine.as_ref().is_some_and(|engine| engine.has_work())
    }

    pub fn applied(&self) -> u64 {
        self.engine.as_ref().map_or(0, |engine| engine.applied)
    }

    /// The entry of which only a part is applied.
    pub fn unfinished(&self) -> Option<u64> {
        self.progress.is_some().then(|| self.applied() + 1)
    }

    pub fn leader(&self, now: Now) -> Option<NodeKey> {
        let leader = self.engine.as_ref()?.leader()?;
        (!self.is_superseded(now)).then(|| leader.node())
    }

    /// True if other nodes have a leader that this one cannot follow.
    pub fn is_left_out(&self, now: Now) -> bool {
        let is_following = self.leader(now).is_some() && !self.journal.is_stuck(now.at);
        !is_following
            && self.peers.statuses(now.at).any(|status| status.has_leader)
            && self.lesser_rival(now).is_none()
    }

    /// The marks of the other running nodes.
    pub fn marks_of_others(&self) -> impl Iterator<Item = Marks> {
        let own = self.id();
        self.peers
            .of_running()
            .map(move |status| if status.group < own { Marks::default() } else { status.marks })
    }

    pub fn report(&self, now: Now) -> Report {
        let bare = Report {
            unheard: self.unheard(now),
            snapshot_bytes: self.incoming.as_ref().map(|incoming| incoming.bytes),
            snapshot_total: self.incoming.as_ref().and_then(|incoming| incoming.total),
            unfit_snapshot: self.unfit_snapshot,
            is_alone: self.is_alone(),
            is_stuck: self.is_stuck(now),
            journal_bytes: self.capacity.journal_bytes,
            is_held_back: self.is_held_back(now),
            shortage: self.shortage(now),
            slow_disk: self.slow_disk(now),
            ..Report::default()
        };
        let Some(engine) = self.engine.as_ref().filter(|_| !self.is_superseded(now)) else { return bare };
        let (replicas, leader) = (&engine.log().replicas, self.leader(now));
        let roles = [
            (engine.is_leader(), Role::Leader),
            (replicas.voters.contains(&self.replica), Role::Voter),
            (replicas.learners.contains(&self.replica), Role::Learner),
        ];
        let led = self.peers.statuses(now.at).filter(|s| s.has_leader && s.group == Some(engine.group));
        let copy = |id: &ReplicaId| {
            if *id == self.replica {
                return (!bare.is_stuck).then(|| (id.node(), engine.last().1));
            }
            let status = self.peers.status(id.node(), now.at)?;
            let works = status.replica == *id && status.group == Some(engine.group) && !status.is_stuck;
            works.then(|| (id.node(), status.last.1))
        };
        let rack = |id: &ReplicaId| -> Vec<NodeKey> {
            let (own, all) = (self.rack_of(id.node()), replicas.voters.iter().map(|id| id.node()));
            all.filter(|node| own.is_some() && self.rack_of(*node) == own).collect()
        };
        let is_vital = |rack: &Vec<NodeKey>| rack.len() > 1 && 2 * rack.len() >= replicas.voters.len();
        Report {
            vital_rack: replicas
                .voters
                .iter()
                .map(rack)
                .find(is_vital)
                .filter(|_| replicas.voters.len() > 2)
                .unwrap_or_default(),
            copies: replicas.voters.iter().filter_map(copy).collect(),
            role: roles.into_iter().find(|(is, _)| *is).map_or(Role::Waiting, |(_, role)| role),
            leader,
            voters: replicas.voters.iter().map(|id| id.node()).collect(),
            generation: engine.group.generation,
            term: engine.term(),
            applied: engine.applied,
            lag: led.map(|status| status.last.1).max().unwrap_or(0).saturating_sub(engine.applied),
            ..bare
        }
    }
}
