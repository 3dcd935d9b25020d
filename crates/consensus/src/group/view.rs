//! Basic facts about the group as this node knows them: from its own replica, or from the statuses of others.

use super::Group;
use super::checkpoints::Checkpoints;
use crate::capacity::Fit;
use crate::id::{GroupId, Rack};
use crate::log::Replicas;
use crate::notes::{ClockReadings, JournalNotes};
use crate::timing::{HEARTBEAT_TICKS, PLACED_HEARTBEAT_TICKS};
use crate::{Effect, Machine, MemberState, NodeKey, Now, Position, Uptime};

impl<M: Machine, T> Group<M, T> {
    /// See [`crate::Setup::is_placed`].
    pub fn is_placed(&self) -> bool {
        self.setup.is_placed
    }

    pub fn has_replica(&self) -> bool {
        self.engine.is_some()
    }

    /// True in a placed group of which this node has no replica.
    pub fn is_guest(&self) -> bool {
        self.setup.is_placed && self.engine.is_none()
    }

    /// True while another replica feeds this node: on a guest, and on a new replica until [`Group::follow_own_replica`].
    pub fn is_served(&self) -> bool {
        self.placed.is_served
    }

    /// The last entry that the replica of this node has applied.
    pub fn applied_index(&self) -> u64 {
        self.engine.as_ref().map_or(0, |engine| engine.applied)
    }

    /// The last entry of which this node has got the output, from its own replica or from another one.
    pub fn seen_index(&self) -> u64 {
        if self.placed.is_served {
            self.placed.followed.map_or(0, |position| position.index)
        } else {
            self.applied_index()
        }
    }

    pub fn leader(&self, now: Now) -> Option<NodeKey> {
        self.leader_in_term(now).map(|(.., node)| node)
    }

    /// The present by the clock of the log, and by the wall clock of the leader. A follower counts on from the latest entry.
    pub fn leader_clocks(&self, now: Now) -> (u64, u64) {
        let (time, latest) = (self.clock.read(now), self.ledger.time);
        let leads = self.leader(now).is_none() || self.engine.as_ref().is_some_and(|engine| engine.is_leader());
        (time, if leads { now.unix } else { latest.unix + time.saturating_sub(latest.time) })
    }

    /// The milliseconds by which the wall clock of a node is behind the own one; 0 if this process has never heard that node.
    pub fn clock_lag_of(&self, node: NodeKey, now: Now) -> u64 {
        self.peers.clock_offset(node).map_or(0, |offset| now.unix.saturating_sub(now.at.saturating_add(offset)))
    }

    /// The nodes of the voters.
    pub fn voter_nodes(&self) -> impl Iterator<Item = NodeKey> {
        self.known_replicas().into_iter().flat_map(|replicas| &replicas.voters).map(|id| id.node())
    }

    /// True if another node has recently sent its status.
    pub fn is_running(&self, node: NodeKey, now: Now) -> bool {
        self.peers.status(node, now.at).is_some()
    }

    /// The history, the term and the node of the leader.
    pub(super) fn leader_in_term(&self, now: Now) -> Option<(GroupId, u64, NodeKey)> {
        let own = self.engine.as_ref().and_then(|engine| Some((engine.group, engine.term(), engine.leader()?.node())));
        let heard = || {
            let latest = self.latest_history().filter(|_| self.placed.is_served)?;
            let leaders =
                self.peers.recent_statuses(now.at).filter(|it| it.placed.leads > 0 && it.group == Some(latest));
            leaders.map(|status| (latest, status.placed.leads, status.replica.node())).max()
        };
        own.filter(|_| !self.is_superseded(now)).or_else(heard)
    }

    /// The greatest history that this node has, or has heard of in a placed group.
    pub(super) fn latest_history(&self) -> Option<GroupId> {
        self.id().max(self.placed.roster.as_ref().map(|roster| roster.applied.0))
    }

    /// The history to which this node's marks and proposals belong.
    pub(super) fn followed_history(&self) -> Option<GroupId> {
        if self.placed.is_served { self.placed.followed.map(|position| position.history) } else { self.id() }
    }

    /// The latest membership that this node knows of.
    pub(super) fn known_replicas(&self) -> Option<&Replicas> {
        let own = self.engine.as_ref();
        let heard = self.placed.roster.as_ref().filter(|roster| {
            own.is_none_or(|engine| (roster.applied.0, roster.applied.1) > (engine.group, engine.last_applied()))
        });
        heard.map(|roster| &roster.replicas).or(own.map(|engine| &engine.log().replicas))
    }

    /// True if the group has this node as a voter or a learner.
    pub(super) fn is_listed(&self) -> bool {
        self.known_replicas().is_some_and(|replicas| replicas.has_node(self.setup.node))
    }

    /// True if the last snapshot did not fit. A node that receives one of another group may have found room since.
    pub(super) fn lacks_room_for_snapshot(&self) -> bool {
        self.unfit_snapshot.is_some() && self.is_listed() && !self.placed.others.is_receiving
    }

    /// True while the replica takes and applies no further entries, as it is about to be dropped.
    pub(super) fn is_paused(&self) -> bool {
        self.fit == Fit::Outgrown && self.engine.as_ref().is_some_and(|engine| !engine.is_leader())
    }

    /// True if the replica has applied the last entry of its log, see [`Machine::has_ended`].
    pub(super) fn has_ended(&self) -> bool {
        self.machine.has_ended() && self.progress.is_none() && self.engine.is_some()
    }

    /// True if this node takes no further part in Raft, because the log has ended.
    pub(super) fn is_over(&self) -> bool {
        self.has_missed_end || self.has_ended()
    }

    /// True if the other nodes have to do without this one soon. A node that leaves stays until its replica has moved.
    pub(super) fn announces_stop(&self) -> bool {
        self.is_stopping && !self.placed.is_leaving
    }

    pub(super) fn has_announced_stop(&self, node: NodeKey) -> bool {
        (node == self.setup.node && self.announces_stop())
            || self.peers.last_status(node).is_some_and(|it| it.is_stopping)
    }

    /// True for this node, and for a member that the cluster counts as running.
    pub(super) fn is_up(&self, node: NodeKey) -> bool {
        node == self.setup.node || self.peers.member_state(node) == MemberState::Running
    }

    /// The position of the own replica, with the proposals of `node`. The replica must be between two entries.
    pub(super) fn own_position(&self, node: NodeKey) -> Option<Position> {
        let (run, admitted) = self.ledger.last_of(node);
        self.engine.as_ref().map(|engine| Position { history: engine.group, index: engine.applied, run, admitted })
    }

    pub(super) fn heartbeat_ticks(&self) -> usize {
        if self.setup.is_placed { PLACED_HEARTBEAT_TICKS } else { HEARTBEAT_TICKS }
    }

    pub(super) fn journal_notes(&self, now: Now) -> JournalNotes {
        let written = ClockReadings { time: self.clock.read(now), unix: now.unix, uptime: self.uptime(now) };
        JournalNotes { written, heard: self.heard.clone() }
    }

    pub(super) fn uptime(&self, now: Now) -> Uptime {
        Uptime { ms: self.setup.uptime.ms + now.at, ..self.setup.uptime }
    }

    pub(super) fn rack_of(&self, node: NodeKey) -> Option<Rack> {
        if node == self.setup.node { self.setup.rack } else { self.peers.last_status(node)?.rack }
    }

    pub(super) fn is_disk_stuck(&self, now: Now) -> bool {
        self.journal.is_stuck(now.at) || self.checkpoints.is_overdue(now)
    }

    pub(super) fn clear_journal(&mut self) {
        (self.checkpoints, self.incoming) = (Checkpoints::new(self.journal.end, 0), None);
        self.journal.is_used &= !self.setup.is_placed;
        self.out.push(Effect::Clear);
    }

    pub(super) fn id(&self) -> Option<GroupId> {
        self.engine.as_ref().map(|engine| engine.group)
    }

    pub(super) fn is_part_of(&self, group: GroupId, now: Now) -> bool {
        self.id() == Some(group) && !self.is_superseded(now)
    }

    /// True if another node has a Raft history that replaces the history of this node.
    pub(super) fn is_superseded(&self, now: Now) -> bool {
        !self.is_guest() && self.peers.recent_statuses(now.at).any(|status| status.group > self.id())
    }
}
