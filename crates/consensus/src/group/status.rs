//! The statuses that the nodes of a group send each other regularly and after each change.

use super::Group;
use crate::capacity::Fit;
use crate::engine::RaftEngine;
use crate::frame::{Frame, PlacedStatus, ReceiverInfo, RoomStatus, Status, StatusTail};
use crate::id::ReplicaId;
use crate::log::Replicas;
use crate::placed::Roster;
use crate::timing::{SPARSE_MS, STATUS_MS, TICK_MS};
use crate::{Effect, Machine, MemberState, NodeKey, Now, codec};

/// Maximum number of replicas that a status may name.
const REPLICAS_MAX: usize = 1_024;

impl<M: Machine, T> Group<M, T> {
    /// Handles a frame, and returns true, if it is a status that needs no turn before the next tick. Any other frame is left
    /// to [`Group::receive`]. No earlier frame of that node may be waiting.
    pub fn receive_if_routine(&mut self, from: NodeKey, bytes: &[u8], now: Now) -> bool {
        let Some(Frame::PlacedStatus(status, placed, replicas, tail)) = codec::decode(bytes) else { return false };
        let status = Status { placed, tail, ..status };
        let is_routine = self.peers.status(from, now.at).is_some_and(|earlier| earlier.is_like(&status))
            && self.setup.is_placed
            && !(self.is_stopping || status.is_stopping || placed.lacks_origin);
        if is_routine {
            self.receive_placed_status(status, replicas, now);
        }
        is_routine
    }

    pub(super) fn receive_status(&mut self, status: Status, now: Now) {
        let from = status.replica.node();
        // A leader that was silent has probably missed proposals.
        if self.peers.silence_ms(from, now.at) > 2 * STATUS_MS && self.leader(now) == Some(from) {
            self.proposals.resend();
        }
        if let Some(settled @ 1..) = status.settled
            && status.followed_history() == self.id()
        {
            self.peers.set_proposals_applied_until(from, settled, now.at);
        }
        if self.peers.record_status(from, status, now.at) && self.peers.member_state(from) == MemberState::Running {
            self.told = None;
        }
        let is_downgraded =
            self.heard.progress_of(from).is_some_and(|heard| heard.machine_version > status.machine_version);
        if let Some(engine) = self.engine.as_mut().filter(|_| is_downgraded) {
            // Drop the archived entries, so that the node gets a snapshot instead of entries whose state machine version it
            // does not know.
            engine.trim_archive(u64::MAX, 0);
        }
        self.heard.record_status(&status);
        if self.is_over() {
            return;
        }
        self.check_for_lost_entries(&status, now);
        if let Some(engine) = self.engine.as_mut().filter(|engine| Some(engine.group) == status.group) {
            engine.learn_commit(status.applied);
            self.mark_history_used();
        }
    }

    pub(super) fn receive_placed_status(&mut self, status: Status, replicas: Replicas, now: Now) {
        let from = status.replica.node();
        if !self.is_running(from, now) {
            self.placed.unsettle(now);
            // The voters open a new subgroup at different times, and its founder has asked this one in vain.
            let is_founder = |engine: &&mut RaftEngine| engine.group.founder == self.setup.node;
            if let Some(engine) = self.engine.as_mut().filter(is_founder).filter(|engine| engine.leader().is_none()) {
                engine.set_patience(0);
            }
        }
        // The first statuses after a silence may be old ones, and the group goes on while this replica catches up.
        let may_lag = now.at < self.placed.calm_at || self.is_disk_stuck(now) || self.placed.catch_up.is_some();
        if may_lag && self.has_replica() && status.group == self.id() {
            let catch_up = self.placed.catch_up.get_or_insert_default();
            catch_up.index = catch_up.index.max(status.applied.1);
        }
        // A busy node has few ticks, and would take long to notice that its leader has stepped down.
        if let Some(engine) = &mut self.engine
            && engine.leader() == Some(status.replica)
            && status.placed.leads == 0
        {
            engine.forget_leader();
        }
        if let Some(group) =
            status.group.filter(|_| !status.placed.is_tentative && replicas.all().count() <= REPLICAS_MAX)
        {
            // A node never returns to a replaced history while a replica of the later one may exist: its proposals have
            // other numbers there, and could be confirmed in error.
            let is_gone = |roster: &Roster| {
                let lacks_it =
                    |node| self.peers.status(node, now.at).is_some_and(|it| it.group < Some(roster.applied.0));
                roster.replicas.all().all(|id| self.peers.is_gone(id, now.at) || lacks_it(id.node()))
            };
            let is_later = |roster: &Roster| {
                (group, status.applied) > roster.applied || (status.placed.leads > 0 && is_gone(roster))
            };
            if self.placed.roster.as_ref().is_none_or(is_later) {
                self.placed.roster = Some(Roster { applied: (group, status.applied), replicas });
            }
        }
        if status.placed.lacks_origin {
            self.out.extend(self.end_frame().map(|frame| Effect::Send(from, frame)));
        }
        self.receive_status(status, now);
    }

    pub(super) fn broadcast_status(&mut self, now: Now) {
        let status = self.own_status(now);
        let unchanged_since = self.told.filter(|(told, _)| told.is_like(&status)).map(|(_, at)| at);
        // The statuses of all placed groups leave in the same turn.
        let is_within = |at: u64, ms: u64| if self.setup.is_placed { now.at / ms == at / ms } else { now.at < at + ms };
        // Send statuses more often while a node stops, because each step of a stop waits for them.
        let is_awaited = || status.is_stopping || self.peers.recent_statuses(now.at).any(|status| status.is_stopping);
        let is_recent = |at| is_within(at, TICK_MS) || (is_within(at, STATUS_MS) && (self.is_guest() || !is_awaited()));
        if unchanged_since.is_some_and(is_recent) {
            return;
        }
        let skips_guests = unchanged_since.is_some_and(|at| is_within(at, SPARSE_MS));
        let end = if self.has_ended() { self.end_frame() } else { None };
        let replicas = self.engine.as_ref().filter(|_| self.setup.is_placed).map(|engine| &engine.log().replicas);
        self.told = Some((status, now.at));
        for node in self.peers.members() {
            let is_sparse = self.is_guest() && self.peers.last_status(node).is_some_and(|it| it.group.is_none());
            if is_sparse && skips_guests {
                continue;
            }
            let mut status = Status { regard: (!self.is_guest()).then(|| self.receiver_info(node, now)), ..status };
            if status.placed.leads > 0 && replicas.is_some_and(|replicas| replicas.has_node(node)) {
                status.tail.room.applied_by_others = self.applied_by_quorum(Some(&status), node, now);
            }
            let frame = if self.setup.is_placed {
                let placed = PlacedStatus { is_sparse, ..status.placed };
                Frame::PlacedStatus(status, placed, replicas.cloned().unwrap_or_default(), status.tail)
            } else {
                Frame::Status(status, status.tail)
            };
            self.out.extend(self.sent_parts(node).map(|sent| Effect::Send(node, codec::encode(&Frame::Sent(sent)))));
            self.out.push(Effect::Send(node, codec::encode(&frame)));
            self.out.extend(end.clone().map(|frame| Effect::Send(node, frame)));
        }
    }

    fn own_status(&mut self, now: Now) -> Status {
        Status {
            group: self.id(),
            replica: self.replica,
            is_wanted: self.setup.is_wanted,
            has_leader: self.leader(now).is_some(),
            is_stopping: self.announces_stop(),
            is_stuck: self.is_disk_stuck(now),
            marks: self.marks,
            last: self.engine.as_ref().map_or((0, 0), RaftEngine::last_entry_id),
            applied: self.engine.as_ref().map_or((0, 0), RaftEngine::last_applied),
            machine_version: self.setup.machine_version,
            lacks_disk: self.lacks_disk(),
            overflows_memory: self.overflows_memory(),
            regard: None,
            sync_ms: self.journal.sync_times(now.at).map(|(_, longest)| longest),
            rack: self.setup.rack,
            memory_free: self.own_memory_free(),
            has_reserve: self.has_reserve_capacity(),
            overflows_disk: self.overflows_disk(),
            usage: self.lineage.usage,
            parent: self.lineage.parent_if_unused(),
            is_failing: self.is_disk_stuck(now) && !self.capacity.is_writable,
            settled: Some(self.proposals.settled_time(now.unix)),
            placed: if self.setup.is_placed { self.placed_status(now) } else { PlacedStatus::default() },
            tail: StatusTail {
                lacks_memory: self.lacks_memory(),
                room: self.room_status(now),
                is_replicant: self.setup.is_replicant,
                disk_above_reserve: self.own_disk_above_reserve(),
                disk_size: Some(self.capacity.disk_size),
            },
        }
    }

    fn room_status(&self, now: Now) -> RoomStatus {
        RoomStatus {
            is_disk_nearly_full: self.is_disk_nearly_full(),
            is_unfit: self.fit != Fit::Fits || self.declines_replica(now),
            applied_by_others: None,
        }
    }

    fn placed_status(&self, now: Now) -> PlacedStatus {
        let leading = self.engine.as_ref().filter(|engine| engine.is_leader());
        let size = leading.map(|_| self.machine.size()).unwrap_or_default();
        PlacedStatus {
            is_served: self.placed.is_served,
            follows: self.followed_history().filter(|_| self.placed.is_served),
            leads: leading.map_or(0, RaftEngine::term),
            is_leaving: self.placed.is_leaving,
            copies: self.setup.voters.try_into().unwrap_or(u8::MAX),
            is_occupied: (self.placed.others.is_receiving || now.at < self.placed.declines_until) && self.is_listed(),
            size: (size.memory, size.backlog),
            received: self.incoming.as_ref().map(|incoming| (incoming.bytes, incoming.total)),
            is_tentative: self.checkpoints.is_required(),
            lacks_origin: self.log_end.is_none(),
            is_sparse: false,
            lacks_room: self.lacks_room_for_snapshot(),
        }
    }

    fn receiver_info(&self, node: NodeKey, now: Now) -> ReceiverInfo {
        let heard = self.heard.progress_of(node).filter(|heard| heard.group == self.id());
        let (replica, applied) = heard.map_or((ReplicaId(0), 0), |heard| (heard.replica, heard.applied));
        ReceiverInfo { replica, applied, consent: self.stop_consent(node, now) }
    }
}
