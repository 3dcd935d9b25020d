//! One node's part of the Raft group. Inputs are method calls, and [`Group::turn`] does the work that they have caused.

mod alone;
mod apply;
mod catch_up;
mod checkpoints;
mod divergence;
mod founding;
mod install;
mod lead;
mod loads;
mod outlook;
mod reads;
mod report;
mod shortage;
mod slow_disk;
mod snapshots;
mod stopping;
mod verify;

use bytes::Bytes;

use crate::capacity::Capacity;
use crate::clock::LogClock;
use crate::codec::{self, Raw};
use crate::engine::{RaftEngine, TICK_MS};
use crate::entry::ApplyProgress;
use crate::frame::{Frame, MarkedEntryProgress, RaftMessage, ReceiverInfo, Status};
use crate::id::{GroupId, Rack, ReplicaId, SeededRng};
use crate::journal::Journal;
use crate::ledger::{Proposal, ProposalLedger};
use crate::lineage::{Lineage, Usage};
use crate::notes::{ClockReadings, JournalNotes, ReportedProgress};
use crate::peers::Peers;
use crate::proposals::{ProposalTag, Proposals};
use crate::{Effect, Event, Fork, Machine, MemberState, NodeKey, Now, Recovery, Uptime};
use checkpoints::Checkpoints;
use install::IncomingSnapshot;
use lead::Leadership;
use loads::BlobLoads;
pub use outlook::CommitOutlook;
use reads::JournalReads;
pub use report::{GroupReport, Role};
pub use slow_disk::SlowDiskSyncTimes;

/// Milliseconds between two status frames while nothing changes.
const STATUS_MS: u64 = 200;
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
    pub rules: u8,
    /// The uptime of the host at the time 0 of [`Now::at`].
    pub uptime: Uptime,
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
    incoming: Option<IncomingSnapshot<M::Loader>>,
    /// The time since which this node, the survivor with the longest log, is due to restart the Raft log without quorum.
    heir_since: Option<u64>,
    countdown: Option<AloneCountdown>,
    /// The previous replica id, if the node started with a torn last write. A power cut can tear a write even on a voter
    /// that has lost no confirmed entry.
    torn_id: Option<ReplicaId>,
    /// True if the journal was intact at the start, and the group had no other replica.
    was_only_copy: bool,
    /// The term of a leader whose Raft log conflicts with the locally applied entries, and the time of the first conflict.
    contradicted: Option<(u64, u64)>,
    /// True if this node may create a new Raft log, see [`Group::set_may_bootstrap`].
    may_found: bool,
    capacity: Capacity,
    /// The bytes of a snapshot for which the disk has no space.
    unfit_snapshot: Option<u64>,
    /// True if disk space was short at the last tick.
    lacked_disk: bool,
    marks: MarkedEntryProgress,
    is_stopping: bool,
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
            incoming: None,
            heir_since: None,
            countdown: None,
            torn_id: None,
            was_only_copy: false,
            contradicted: None,
            may_found: true,
            capacity: Capacity::default(),
            unfit_snapshot: None,
            lacked_disk: false,
            marks: MarkedEntryProgress::default(),
            is_stopping: false,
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
                group.setup.is_wanted = true;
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
        self.heard.retain(|node| self.peers.is_member(node));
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
        let is_for_client = tag.is_for_client() && !bytes.is_empty();
        self.proposals.push(Some(tag), self.applied_index(), bytes, is_for_client);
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
        match frame {
            Frame::Status(status) if status.replica.node() == from => {
                // A leader that was silent has probably missed proposals.
                if self.peers.silence_ms(from, now.at) > 2 * STATUS_MS && self.leader(now) == Some(from) {
                    self.proposals.resend();
                }
                // The status of release 0.3 has no `settled` time.
                let settled = status.settled.unwrap_or(now.unix);
                if settled > 0 && status.group == self.id() {
                    self.peers.set_proposals_applied_until(from, settled);
                }
                if self.peers.record_status(from, status, now.at)
                    && self.peers.member_state(from) == MemberState::Running
                {
                    self.told = None;
                }
                let is_downgraded = self.heard.progress_of(from).is_some_and(|heard| heard.rules > status.rules);
                if let Some(engine) = self.engine.as_mut().filter(|_| is_downgraded) {
                    // Drop the archived entries, so that the node gets a snapshot instead of entries whose state machine
                    // version it does not know.
                    engine.trim_archive(u64::MAX, 0);
                }
                self.heard.record_status(&status);
                self.check_for_lost_entries(&status, now);
                if let Some(engine) = self.engine.as_mut().filter(|engine| Some(engine.group) == status.group) {
                    engine.learn_commit(status.applied);
                    self.mark_history_used();
                }
            }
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
            Frame::Wanted(wanted) => self.serve_blob_request(from, wanted),
            Frame::Found { ticket, blobs } => self.receive_found_blobs(from, ticket, &blobs),
            Frame::Status(_) | Frame::Raft(..) | Frame::Propose(..) => {}
        }
    }

    fn receive_raft_message(&mut self, from: NodeKey, message: &RaftMessage<'_>, frame: &Bytes, now: Now) {
        let (Some(engine), Some(message)) = (&mut self.engine, message.to_message(frame)) else { return };
        let is_addressed = ReplicaId(message.from).node() == from && message.to == self.replica.0;
        // A follower ignores messages while its disk is stuck, so that entries do not pile up in memory.
        let has_capacity = engine.is_leader() || !(self.journal.is_stuck(now.at) || self.checkpoints.is_required());
        // Wait for the first status of the sender, which may show that this replica must not vote.
        if !is_addressed || !has_capacity || engine.would_overload(&message) || self.peers.last_status(from).is_none() {
            return;
        }
        if engine.is_contradicted_by(&message) {
            self.record_log_conflict(message.term, now);
        } else if !engine.step(message) {
            self.renew_replica_id(Event::Damaged, now);
        }
    }

    /// Does everything that inputs have caused or that is due.
    pub fn turn(&mut self, now: Now) {
        if !self.is_active(now) {
            return;
        }
        self.journal.record_sync_duration(now.at);
        let is_tick = now.at >= self.tick_at;
        if is_tick {
            self.tick_at = now.at + TICK_MS;
            self.lacked_disk = self.lacks_disk();
            self.create_generation_if_due(now);
            self.tick(now);
        }
        self.send_archived_entries(now);
        self.machine.set_budget(self.setup.slice);
        for _ in 0..ROUNDS_MAX {
            let has_worked = self.run_raft_round(now);
            self.update_leadership();
            self.send_proposals(now);
            self.append_entry(now);
            if !has_worked && !self.engine.as_ref().is_some_and(RaftEngine::has_work) {
                break;
            }
        }
        self.plan_membership_change(is_tick, now);
        self.advance_loads(now);
        self.send_snapshots(now);
        self.confirm_snapshot_parts(now);
        self.trim_log();
        self.write_checkpoint(now);
        self.reads.end_turn(&mut self.journal, now, &mut self.out);
        self.broadcast_status(now);
    }

    /// The time of the next turn if no input comes.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        let has_round = self.engine.as_ref().is_some_and(|engine| engine.has_ready_work(&self.journal));
        let is_sending = |own: &Leadership<_>| own.snapshots.values().any(|one| one.has_work(&own.budget));
        let has_work =
            (has_round && !self.checkpoints.is_required()) || self.leadership.as_ref().is_some_and(is_sending);
        self.is_active(now).then_some(if has_work { now.at } else { self.tick_at })
    }

    fn tick(&mut self, now: Now) {
        let (is_superseded, notes) = (self.is_superseded(now), self.journal_notes(now));
        let Some(engine) = self.engine.as_mut().filter(|_| !self.checkpoints.is_required()) else { return };
        if !is_superseded {
            engine.tick(&mut self.dice);
        }
        // Do not write the peers' progress to the journal while the disk is stuck, or the writes pile up in memory.
        if engine.has_unwritten_commit() || (notes.heard != self.noted && !self.journal.is_stuck(now.at)) {
            self.journal.append_notes(engine.record_commit_index(), &notes, &mut self.out);
            self.noted = notes.heard;
        }
    }

    fn journal_notes(&self, now: Now) -> JournalNotes {
        let written = ClockReadings { time: self.clock.read(now), unix: now.unix, uptime: self.uptime(now) };
        JournalNotes { written, heard: self.heard.clone() }
    }

    fn uptime(&self, now: Now) -> Uptime {
        Uptime { ms: self.setup.uptime.ms + now.at, ..self.setup.uptime }
    }

    fn send_proposals(&mut self, now: Now) {
        let Some(leader) = self.leader(now) else { return };
        // Mark this Raft history as used by clients only when a proposal is sent. Unsent proposals can move to a history
        // that replaces it.
        if self.lineage.usage < Usage::Served && self.proposals.has_client_proposals() {
            self.mark_history_used();
        }
        let (Some(engine), Setup { node, run, .. }) = (&self.engine, self.setup) else { return };
        while let Some((number, waiting)) = self.proposals.next_to_send(engine.term(), now.at) {
            let proposal = Proposal { node, run, number, seen: waiting.seen, bytes: Raw(&waiting.bytes) };
            match &mut self.leadership {
                Some(leadership) => leadership.queue(proposal.with_bytes(waiting.bytes.clone())),
                None => self.out.push(Effect::Send(leader, codec::encode(&Frame::Propose(engine.group, proposal)))),
            }
        }
    }

    fn broadcast_status(&mut self, now: Now) {
        let status = Status {
            group: self.id(),
            replica: self.replica,
            is_wanted: self.setup.is_wanted,
            has_leader: self.leader(now).is_some(),
            is_stopping: self.is_stopping,
            is_stuck: self.is_disk_stuck(now),
            marks: self.marks,
            last: self.engine.as_ref().map_or((0, 0), RaftEngine::last_entry_id),
            applied: self.engine.as_ref().map_or((0, 0), RaftEngine::last_applied),
            rules: self.setup.rules,
            lacks_disk: self.lacks_disk(),
            lacks_memory: self.lacks_memory(),
            regard: None,
            sync_ms: self.journal.sync_times(now.at).map(|(_, longest)| longest),
            rack: self.setup.rack,
            memory_free: Some(self.capacity.memory_above_reserve()),
            has_reserve: self.has_reserve_capacity(),
            has_too_many_blobs: self.has_too_many_blobs(),
            usage: self.lineage.usage,
            parent: self.lineage.parent_if_unused(),
            is_failing: self.is_disk_stuck(now) && !self.capacity.is_writable,
            settled: Some(self.proposals.settled_time(now.unix)),
        };
        let is_known = |(told, at): (Status, u64)| {
            // Send statuses more often while a node stops, because each step of a stop waits for them.
            let is_awaited = || self.is_stopping || self.peers.recent_statuses(now.at).any(|status| status.is_stopping);
            let is_recent = now.at < at + TICK_MS || (now.at < at + STATUS_MS && !is_awaited());
            let Status { last, applied, sync_ms, memory_free, settled, .. } = status;
            Status { last, applied, sync_ms, memory_free, settled, ..told } == status && is_recent
        };
        if !self.told.is_some_and(is_known) {
            self.told = Some((status, now.at));
            for node in self.peers.members() {
                let status = Status { regard: Some(self.receiver_info(node, now)), ..status };
                self.out.push(Effect::Send(node, codec::encode(&Frame::Status(status))));
            }
        }
    }

    fn receiver_info(&self, node: NodeKey, now: Now) -> ReceiverInfo {
        let heard = self.heard.progress_of(node).filter(|heard| heard.group == self.id());
        let (replica, applied) = heard.map_or((ReplicaId(0), 0), |heard| (heard.replica, heard.applied));
        ReceiverInfo { replica, applied, consent: self.stop_consent(node, now) }
    }

    fn rack_of(&self, node: NodeKey) -> Option<Rack> {
        if node == self.setup.node { self.setup.rack } else { self.peers.last_status(node)?.rack }
    }

    fn is_disk_stuck(&self, now: Now) -> bool {
        self.journal.is_stuck(now.at) || self.checkpoints.is_overdue(now)
    }

    fn clear_journal(&mut self) {
        (self.checkpoints, self.incoming) = (Checkpoints::new(self.journal.end, 0), None);
        self.out.push(Effect::Clear);
    }

    fn id(&self) -> Option<GroupId> {
        self.engine.as_ref().map(|engine| engine.group)
    }

    fn is_part_of(&self, group: GroupId, now: Now) -> bool {
        self.id() == Some(group) && !self.is_superseded(now)
    }

    /// True if another node has a Raft history that replaces the history of this node.
    fn is_superseded(&self, now: Now) -> bool {
        self.peers.recent_statuses(now.at).any(|status| status.group > self.id())
    }
}
