//! One node's part of the Raft group. Inputs are method calls, and [`Group::turn`] does the work that they have caused.

mod alone;
mod apply;
mod catch_up;
mod checkpoints;
mod divergence;
mod ending;
mod founding;
mod guest;
mod install;
mod lead;
mod loads;
mod moves;
mod outlook;
mod placing;
mod reads;
mod replicants;
mod report;
mod retiring;
mod room;
mod shortage;
mod slow_disk;
mod snapshots;
mod status;
mod stopping;
mod verify;
mod view;

use bytes::Bytes;

use crate::capacity::{Capacity, Fit};
use crate::clock::LogClock;
use crate::codec::{self, Raw};
use crate::engine::RaftEngine;
use crate::entry::ApplyProgress;
use crate::frame::{Frame, MarkedEntryProgress, RaftMessage, Status};
use crate::id::{Rack, ReplicaId, SeededRng};
use crate::journal::Journal;
use crate::ledger::{Proposal, ProposalLedger};
use crate::lineage::{Lineage, LogEnd, Usage};
use crate::notes::ReportedProgress;
use crate::peers::Peers;
use crate::placed::PlacedState;
use crate::proposals::{LeaderLink, ProposalTag, Proposals};
use crate::timing::{STATUS_MS, TICK_MS};
use crate::{Effect, Event, Fork, Machine, MemberState, NodeKey, Now, Recovery, Uptime};
use checkpoints::Checkpoints;
pub use guest::ReplicaView;
use install::IncomingSnapshot;
use lead::Leadership;
use loads::BlobLoads;
pub use outlook::CommitOutlook;
pub use placing::Placement;
use reads::JournalReads;
pub use report::{GroupReport, MoveReport, MoveStage, Role};
pub use room::ReplicaBudget;
pub use slow_disk::SlowDiskSyncTimes;

/// Maximum number of Raft `Ready` rounds in one turn. A long log is applied in many turns.
const ROUNDS_MAX: usize = 4;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub node: NodeKey,
    /// A number that identifies this process. It increases with each start of the node.
    pub run: u64,
    /// The random seed, which has to differ for each node and each start.
    pub seed: u64,
    /// True if the settings of this node ask for a Raft group. The node joins the group of other nodes in any case.
    pub is_wanted: bool,
    /// The target number of voters, which applies while this node is the leader.
    pub voters: usize,
    /// The availability zone (rack) of this node. The leader chooses voters from different zones; a node without one counts
    /// as its own zone.
    pub rack: Option<Rack>,
    /// True if the disk of this node is lost with its process. See `group/replicants.rs`.
    pub is_replicant: bool,
    /// Bytes of entries after which a checkpoint of a small state is written. The other limits of the log follow from it.
    pub log_bytes: u64,
    /// The work budget of the state machine for one turn, in its own units. A larger entry takes several turns.
    pub slice: u64,
    /// Maximum number of bytes per second that a leader sends from its disk.
    pub move_rate: Option<u64>,
    /// Milliseconds after which a node of a two-node cluster continues without its silent peer. See `group/alone.rs`.
    pub alone_after: Option<u64>,
    /// The latest state machine version that this node supports, counted from 0. Each Raft log entry names the latest
    /// version that all replicas support.
    pub machine_version: u8,
    /// The uptime of the host at the time 0 of [`Now::at`].
    pub uptime: Uptime,
    /// True for a subgroup of a divided log. Only the nodes that [`Placement`] chooses have a replica, and the others are guests.
    pub is_placed: bool,
    /// The leader of a placed group begins at most one entry in each interval of this many milliseconds, unless an entry is
    /// full. 0 sets no limit.
    pub pace_ms: u64,
}

/// The wait of a node for its silent peer in a two-node cluster, before it continues alone.
#[derive(Clone, Copy)]
struct AloneCountdown {
    since: u64,
    /// The deadline, which is never postponed. If the other node restarts, only a new status ends the countdown.
    until: u64,
}

/// One node's part of the Raft group, with its state machine `M`. `T` is the tag by which the caller identifies a proposal.
pub struct Group<M: Machine, T> {
    setup: Setup,
    dice: SeededRng,
    replica: ReplicaId,
    /// `None` until the group is founded here, or a snapshot has come.
    engine: Option<RaftEngine>,
    machine: M,
    /// `Some` while the machine is in the middle of an entry.
    progress: Option<ApplyProgress>,
    ledger: ProposalLedger,
    clock: LogClock,
    journal: Journal,
    lineage: Lineage,
    checkpoints: Checkpoints<M::Image>,
    reads: JournalReads,
    loads: BlobLoads,
    proposals: Proposals<T>,
    peers: Peers,
    heard: ReportedProgress,
    /// The progress of the other replicas (`heard`), as it was last written to the journal.
    noted: ReportedProgress,
    leadership: Option<Leadership<M::Image>>,
    /// The last term in which this process has led.
    own_term: u64,
    /// The time of the last message from another leader.
    followed_at: u64,
    incoming: Option<IncomingSnapshot<M::Loader>>,
    /// The sender and the attempt of a snapshot whose loss is not reported yet.
    lost_snapshot: Option<(NodeKey, u64)>,
    /// The time since which this node, the survivor with the longest log, is due to restart the Raft log without quorum.
    heir_since: Option<u64>,
    countdown: Option<AloneCountdown>,
    /// The previous replica id, if the node started with a torn last write. A power cut can tear a write even on a voter
    /// that has lost no confirmed entry.
    torn_id: Option<ReplicaId>,
    /// True from the start on an undamaged copy of the journal until the other nodes are known.
    is_restoring: bool,
    /// True if the journal was damaged or restored at the start, so that it may lack entries that this replica had confirmed.
    has_lost_entries: bool,
    /// True if the journal was intact at the start, and the group had no other replica.
    was_only_copy: bool,
    /// True if this process had no replica of any group at its start or its join.
    began_empty: bool,
    /// The term of a leader whose Raft log conflicts with the locally applied entries, and the time of the first conflict.
    contradicted: Option<(u64, u64)>,
    /// True if this node may create a new Raft log, see [`Group::set_may_bootstrap`].
    may_found: bool,
    capacity: Capacity,
    fit: Fit,
    /// True if the last replica was dropped for lack of room.
    was_outgrown: bool,
    /// The bytes of a snapshot for which the disk or the memory has no space.
    unfit_snapshot: Option<u64>,
    /// True if disk space was short at the last tick.
    lacked_disk: bool,
    marks: MarkedEntryProgress,
    is_stopping: bool,
    placed: PlacedState,
    /// The end of the undivided log: as another node has told it, or the origin of this placed group.
    log_end: Option<LogEnd>,
    /// The time until which this replica waits for the entry that has ended its log.
    awaits_end_until: u64,
    has_missed_end: bool,
    /// The last status that was sent, and when.
    told: Option<(Status, u64)>,
    tick_at: u64,
    out: Vec<Effect>,
}

impl<M: Machine, T> Group<M, T> {
    /// Starts with the contents of the journal. [`Group::set_nodes`] has to be called before the first turn.
    pub fn new(setup: Setup, recovery: Recovery<M>, now: Now) -> Group<M, T> {
        let Recovery { machine, journal, stored, is_damaged, is_torn, is_copy, notes, salvaged, out } = recovery;
        let mut dice = SeededRng(setup.seed);
        // The subgroups of a log never continue alone, because they could choose different winners.
        let setup = if setup.is_placed { Setup { alone_after: None, ..setup } } else { Setup { pace_ms: 0, ..setup } };
        let mut group = Group {
            setup,
            replica: ReplicaId::new(setup.node, &mut dice),
            dice,
            engine: None,
            machine,
            progress: None,
            ledger: ProposalLedger::default(),
            clock: LogClock::default(),
            lineage: Lineage::default(),
            checkpoints: Checkpoints::new(journal.end, 0),
            journal,
            reads: JournalReads::default(),
            loads: BlobLoads::default(),
            proposals: Proposals::new(salvaged),
            peers: Peers::default(),
            heard: notes.heard.clone(),
            noted: notes.heard,
            leadership: None,
            own_term: 0,
            followed_at: 0,
            incoming: None,
            lost_snapshot: None,
            heir_since: None,
            countdown: None,
            torn_id: None,
            is_restoring: is_copy && !is_damaged,
            has_lost_entries: is_damaged || (is_copy && stored.as_ref().is_some_and(|stored| stored.has_others)),
            was_only_copy: false,
            began_empty: stored.is_none(),
            contradicted: None,
            may_found: true,
            capacity: Capacity::default(),
            fit: Fit::Fits,
            was_outgrown: false,
            unfit_snapshot: None,
            lacked_disk: false,
            marks: MarkedEntryProgress::default(),
            is_stopping: false,
            placed: PlacedState { is_served: setup.is_placed && stored.is_none(), ..PlacedState::default() },
            log_end: None,
            awaits_end_until: 0,
            has_missed_end: false,
            told: None,
            tick_at: 0,
            out,
        };
        match stored {
            Some(stored) => {
                let has_others = stored.has_others || stored.log.has_membership_changes();
                group.resume_from_journal(stored, notes.written, now);
                group.proposals.push_salvaged();
                if is_damaged || (is_torn && has_others) {
                    let id = group.replica;
                    group.renew_replica_id(Event::Damaged, now);
                    group.torn_id = (!is_damaged && !is_copy).then_some(id);
                } else if is_copy && has_others {
                    group.renew_replica_id(Event::OldCopy, now);
                }
            }
            None if is_damaged => {
                group.setup.is_wanted |= !setup.is_placed;
                group.out.push(Effect::Event(Event::Damaged));
            }
            None => {}
        }
        group
    }

    /// Wipes the replica of a node that changes its cluster. Returns an empty journal, and the effects that clear the disk.
    /// `import` is the part of the state that the node brings into the next cluster.
    pub fn wipe(mut self, empty: M, import: Option<Fork>) -> (Recovery<M>, Vec<Effect>) {
        import.into_iter().for_each(|fork| self.set_aside_for_import(fork));
        self.clear_journal();
        self.journal.is_used = false;
        // The answer to a running sync may arrive while the node has no group.
        self.journal.mark_synced(self.journal.end);
        let recovery = Recovery { journal: self.journal, salvaged: self.proposals.salvaged, ..Recovery::new(empty, 0) };
        (recovery, self.out)
    }

    pub fn work_per_turn(&self) -> u64 {
        self.setup.slice
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Access to the state machine, only to take its output. Only Raft log entries may change its state.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Sets all other nodes that the cluster knows of.
    pub fn set_nodes(&mut self, nodes: impl Iterator<Item = (NodeKey, MemberState)>, now: Now) {
        self.peers.set(nodes, now.at);
        self.heard.retain(|node| self.peers.member_state(node));
        if std::mem::take(&mut self.is_restoring) {
            self.peers.absent().for_each(|node| self.heard.write_off(ReplicaId::new(node, &mut self.dice)));
        }
        if let Some(engine) = &mut self.engine
            && engine.leader().is_some_and(|leader| self.peers.member_state(leader.node()) != MemberState::Running)
        {
            engine.forget_leader();
        }
    }

    /// Proposes bytes that all replicas apply exactly once, after all earlier proposals of this node.
    pub fn propose(&mut self, tag: T, bytes: Vec<u8>)
    where
        T: ProposalTag,
    {
        let is_for_client = tag.is_for_client(&bytes) && !bytes.is_empty();
        self.proposals.push(Some(tag), self.seen_index(), bytes, is_for_client);
    }

    /// Proposes a statement about the present Raft history. It has no effect if another history has begun before it is committed.
    pub fn propose_in_this_history(&mut self, tag: T, bytes: Vec<u8>) {
        if let Some(history) = self.id() {
            self.proposals.push_for_history(history, tag, self.seen_index(), bytes);
        }
    }

    /// Returns the proposals that are not applied yet. If the caller edits one, all replicas apply the same version.
    pub fn unconfirmed_proposals(&mut self) -> impl DoubleEndedIterator<Item = (&T, &mut Bytes)> {
        let waiting = self.proposals.waiting.iter_mut();
        waiting.filter_map(|waiting| Some((waiting.tag.as_ref()?, &mut waiting.bytes)))
    }

    /// Drops the proposals of a node without a replica, as if they were applied.
    pub fn withdraw_proposals(&mut self) {
        if self.engine.is_none() {
            self.proposals.confirmed.extend(self.proposals.waiting.drain(1..).filter_map(|waiting| waiting.tag));
        }
    }

    /// Takes the tags of the proposals that are on a quorum of disks and applied here.
    pub fn take_confirmed(&mut self) -> Vec<T> {
        if self.is_bootstrapping() { Vec::new() } else { std::mem::take(&mut self.proposals.confirmed) }
    }

    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.out)
    }

    /// Sets this node's progress with marked entries, and sends it to the other nodes if it has changed.
    pub fn set_marked_entry_progress(&mut self, marks: MarkedEntryProgress, now: Now) {
        if marks != self.marks {
            self.marks = marks;
            self.broadcast_status(now);
        }
    }

    /// Asks for a Raft group from now on, even if [`Setup::is_wanted`] was false.
    pub fn request_group(&mut self) {
        self.setup.is_wanted = true;
    }

    /// Reports that an [`Effect::Sync`] is complete.
    pub fn synced(&mut self, address: u64) {
        self.journal.mark_synced(address);
    }

    /// Handles a frame from another node. Malformed frames are dropped.
    pub fn receive(&mut self, from: NodeKey, bytes: &Bytes, now: Now) {
        let Some(frame) = codec::decode(bytes).filter(|_| self.peers.is_member(from)) else { return };
        let is_placed = self.setup.is_placed;
        match frame {
            Frame::Status(status, tail) if status.replica.node() == from && !is_placed => {
                self.receive_status(Status { tail, ..status }, now)
            }
            Frame::PlacedStatus(status, placed, replicas, tail) if status.replica.node() == from && is_placed => {
                self.receive_placed_status(Status { placed, tail, ..status }, replicas, now)
            }
            Frame::Dismiss(dismissal) if is_placed => self.receive_dismissal(&dismissal, now),
            Frame::Ended(end) => self.learn_end(&end, now),
            Frame::Raft(..) | Frame::Propose(..) | Frame::Snapshot { .. } | Frame::Sent(_) if self.is_over() => {}
            Frame::Raft(group, message) if self.is_part_of(group, now) => {
                self.receive_raft_message(from, &message, bytes, now)
            }
            Frame::Propose(group, proposal) if self.is_part_of(group, now) && proposal.node == from => {
                self.mark_history_used();
                if let Some(leadership) = &mut self.leadership {
                    leadership.queue(proposal.with_bytes(proposal.bytes.into_owned(bytes)));
                }
            }
            Frame::Snapshot { index, number, part } => self.receive_snapshot_part(from, index, number, part, now),
            Frame::Received { index, parts } => self.snapshot_parts_confirmed(from, index, parts, now),
            Frame::Sent(sent) => self.check_sent_parts(from, sent, now),
            Frame::Lost { attempt } => self.end_lost_snapshot(from, attempt, now),
            Frame::Wanted(wanted) => self.serve_blob_request(from, wanted),
            Frame::Found { ticket, blobs } => self.receive_found_blobs(from, ticket, &blobs),
            Frame::Status(..) | Frame::PlacedStatus(..) | Frame::Dismiss(_) | Frame::Raft(..) | Frame::Propose(..) => {}
        }
    }

    fn receive_raft_message(&mut self, from: NodeKey, message: &RaftMessage<'_>, frame: &Bytes, now: Now) {
        let is_paused = self.is_paused();
        let (Some(engine), Some(message)) = (&mut self.engine, message.to_message(frame)) else { return };
        let is_addressed = ReplicaId(message.from).node() == from && message.to == self.replica.0;
        // A follower ignores messages while its disk is stuck, so that entries do not pile up in memory.
        let has_capacity = engine.is_leader() || !(self.journal.is_stuck(now.at) || self.checkpoints.is_required());
        // Wait for the first status of the sender, which may show that this replica must not vote.
        if !is_addressed || !has_capacity || engine.would_overload(&message) || self.peers.last_status(from).is_none() {
            return;
        }
        if is_paused && !message.entries.is_empty() {
            return;
        }
        if self.setup.is_placed {
            engine.allow_for_hand_over(&message, &mut self.dice);
        }
        if engine.is_contradicted_by(&message) {
            self.record_log_conflict(message.term, now);
        } else if !engine.step(message) {
            self.renew_replica_id(Event::Damaged, now);
        } else if engine.leader().is_some_and(|leader| leader.node() == from) {
            self.followed_at = now.at;
        }
    }

    /// Does everything that inputs have caused or that is due.
    pub fn turn(&mut self, now: Now) {
        debug_assert!(self.has_replica() || self.leadership.is_none(), "a leader has a replica");
        debug_assert!(!self.is_guest() || self.placed.is_served, "a guest follows another replica");
        debug_assert!(self.setup.is_placed || !self.placed.is_served, "only a placed group feeds other nodes");
        if !self.is_active(now) {
            return;
        }
        self.journal.record_sync_duration(now.at);
        let is_tick = now.at >= self.tick_at;
        if is_tick {
            self.tick_at = self.next_tick_at(now);
        }
        self.follow_heard_end(now);
        if !self.is_over() {
            self.advance_log(is_tick, now);
        }
        if self.has_ended() {
            self.close_log(now);
        }
        self.advance_loads(now);
        self.send_snapshots(now);
        self.confirm_snapshot_parts(now);
        self.report_lost_snapshot(now);
        self.trim_log();
        self.write_checkpoint(now);
        self.reads.end_turn(&mut self.journal, now, &mut self.out);
        self.broadcast_status(now);
    }

    fn advance_log(&mut self, is_tick: bool, now: Now) {
        if is_tick {
            self.lacked_disk = self.lacks_disk();
            self.create_generation_if_due(now);
            self.clear_remains(now);
            self.tick(now);
        }
        self.send_archived_entries(now);
        self.machine.set_budget(self.setup.slice);
        for _ in 0..ROUNDS_MAX {
            let has_worked = self.run_raft_round(now);
            self.update_leadership(now);
            self.send_proposals(now);
            self.append_entry(now);
            if !has_worked && !self.engine.as_ref().is_some_and(RaftEngine::has_work) {
                break;
            }
        }
        self.plan_membership_change(is_tick, now);
    }

    /// The ticks of all placed groups fall on one grid, so that they wake their node together. A guest has no Raft timers.
    fn next_tick_at(&self, now: Now) -> u64 {
        if !self.setup.is_placed {
            return now.at + TICK_MS;
        }
        let interval = if self.engine.is_some() || self.is_stopping { TICK_MS } else { STATUS_MS };
        (now.at + 1).next_multiple_of(interval)
    }

    /// The time of the next turn if no input comes.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        let has_round = self.engine.as_ref().is_some_and(|engine| engine.has_ready_work(&self.journal));
        let is_sending = |own: &Leadership<_>| own.snapshots.values().any(|one| one.has_work(&own.budget));
        let has_work = (has_round && !self.checkpoints.is_required() && !self.has_ended() && !self.is_paused())
            || self.leadership.as_ref().is_some_and(is_sending);
        let paced = self.leadership.as_ref().and_then(|leadership| leadership.paced_until).unwrap_or(u64::MAX);
        self.is_active(now).then_some(if has_work { now.at } else { self.tick_wake_at(now).min(paced) })
    }

    /// The only member of a cluster sends no heartbeats and needs no election, so it skips ticks while it has no entries.
    fn tick_wake_at(&self, now: Now) -> u64 {
        let is_settled = |engine: &RaftEngine| engine.is_leader() && !engine.has_unwritten_commit();
        let rests = self.journal.is_quiet(now.at)
            && self.peers.members().next().is_none()
            && self.engine.as_ref().is_some_and(is_settled)
            && !self.is_stopping;
        if !rests {
            return self.tick_at;
        }
        let due = self.machine.due_at().map(|at| now.at.saturating_add(at.saturating_sub(self.clock.read(now))));
        due.unwrap_or(u64::MAX).clamp(self.tick_at, self.tick_at + STATUS_MS - TICK_MS)
    }

    fn tick(&mut self, now: Now) {
        if self.engine.is_none() {
            return;
        }
        self.note_retired_members(now);
        let (is_superseded, notes) = (self.is_superseded(now), self.journal_notes(now));
        let sync_ms = self.usual_sync_ms(now);
        let Some(engine) = self.engine.as_mut().filter(|_| !self.checkpoints.is_required()) else { return };
        if !is_superseded {
            engine.end_hand_over_if(|node| self.peers.status(node, now.at).is_none_or(|it| !it.is_reliable()));
            engine.tick(sync_ms, &mut self.dice);
            let interval = now.at / STATUS_MS;
            if self.setup.is_placed && std::mem::replace(&mut self.placed.heartbeat_interval, interval) != interval {
                engine.align_heartbeat();
            }
        }
        // Do not write the peers' progress to the journal while the disk is stuck, or the writes pile up in memory.
        if engine.has_unwritten_commit() || (notes.heard != self.noted && !self.journal.is_stuck(now.at)) {
            self.journal.append_notes(engine.record_commit_index(), &notes, &mut self.out);
            self.noted = notes.heard;
        }
    }

    fn send_proposals(&mut self, now: Now) {
        let Some((group, term, leader)) = self.leader_in_term(now) else { return };
        // Mark this Raft history as used by clients only when a proposal is sent. Unsent proposals can move to a history
        // that replaces it.
        if self.lineage.usage < Usage::Served && self.proposals.has_client_proposals() {
            self.mark_history_used();
        }
        let (Setup { node, run, .. }, count_max) = (self.setup, self.sendable_proposals(group));
        let link = LeaderLink { history: group, term, is_up: self.is_up(leader) };
        while let Some((number, waiting)) = self.proposals.next_to_send(link, count_max, now.at) {
            let proposal = Proposal { node, run, number, seen: waiting.seen, bytes: Raw(&waiting.bytes) };
            match &mut self.leadership {
                Some(leadership) => leadership.queue(proposal.with_bytes(waiting.bytes.clone())),
                None => self.out.push(Effect::Send(leader, codec::encode(&Frame::Propose(group, proposal)))),
            }
        }
    }
}
