//! The part of one node in the group. Inputs are methods. [`Group::turn`] does the work that they have caused.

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
use crate::clock::Clock;
use crate::codec::{self, Raw};
use crate::engine::{Engine, TICK_MS};
use crate::entry::Progress;
use crate::frame::{Frame, Marks, RaftMessage, Regard, Status};
use crate::id::{Dice, GroupId, Rack, ReplicaId};
use crate::journal::Journal;
use crate::ledger::{Ledger, Proposal};
use crate::lineage::{Lineage, Usage};
use crate::notes::{Heard, Moment, Notes};
use crate::peers::Peers;
use crate::proposals::{Proposals, Purpose};
use crate::{Effect, Event, Fork, Machine, NodeKey, Now, Recovery, Standing, Uptime};
use checkpoints::Checkpoints;
use install::Incoming;
use lead::Leadership;
use loads::Loads;
pub use outlook::Outlook;
use reads::Reads;
pub use report::{Report, Role};
pub use slow_disk::SlowDisk;

/// Milliseconds between two statuses while nothing changes.
const STATUS_MS: u64 = 200;
/// Rounds of Raft in one turn. A long log is applied in many turns.
const ROUNDS_MAX: usize = 4;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub node: NodeKey,
    /// Grows with each start of the node.
    pub run: u64,
    /// Different for each node and each start.
    pub seed: u64,
    /// The settings of this node ask for a group. It takes part in that of other nodes in any case.
    pub is_wanted: bool,
    /// The number of voters, while this node leads.
    pub voters: usize,
    /// The leader chooses voters of different racks. A node without one shares it with nobody.
    pub rack: Option<Rack>,
    /// Bytes of entries after which a checkpoint of a small state is written. The other limits of the log follow from it.
    pub log_bytes: u64,
    /// The work of the machine in one turn, in steps of its own. A larger entry takes several turns.
    pub slice: u64,
    /// Bytes a second that a leader sends from its disk.
    pub move_rate: Option<u64>,
    /// Milliseconds after which one of two nodes goes on without the other, if that is silent. See `group/alone.rs`.
    pub alone_after: Option<u64>,
    /// The latest version of the machine's rules that this node knows, counted from 0. Each entry names the latest one that all
    /// replicas know.
    pub rules: u8,
    /// Of the host, at the time 0 of [`Now::at`].
    pub uptime: Uptime,
}

/// The time in which this node lacks the other one of two.
#[derive(Clone, Copy)]
struct Countdown {
    since: u64,
    /// It never moves back: a new process of the other node has to send a status to end the countdown.
    until: u64,
}

/// `T`: the tag by which the user knows a proposal.
pub struct Group<M: Machine, T> {
    setup: Setup,
    dice: Dice,
    replica: ReplicaId,
    /// `None` until the group is founded here, or a snapshot has come.
    engine: Option<Engine>,
    machine: M,
    /// `Some` while the machine is in the middle of an entry.
    progress: Option<Progress>,
    ledger: Ledger,
    clock: Clock,
    journal: Journal,
    lineage: Lineage,
    checkpoints: Checkpoints<M::Image>,
    reads: Reads,
    loads: Loads,
    proposals: Proposals<T>,
    peers: Peers,
    heard: Heard,
    /// As last written to the journal.
    noted: Heard,
    leadership: Option<Leadership<M::Image>>,
    /// The last term in which this process has led.
    own_term: u64,
    incoming: Option<Incoming<M::Loader>>,
    /// The time since which it is up to this node to found the next generation.
    heir_since: Option<u64>,
    countdown: Option<Countdown>,
    /// The id before a start with an incomplete last write. A power cut does that to a voter that has missed nothing.
    torn_id: Option<ReplicaId>,
    /// The journal was intact at the start, and no other replica existed.
    was_only_copy: bool,
    /// The term of a leader whose log contradicts this one, and since when.
    contradicted: Option<(u64, u64)>,
    /// See [`Group::set_may_found`].
    may_found: bool,
    capacity: Capacity,
    /// The bytes of a snapshot for which the disk has no space.
    unfit_snapshot: Option<u64>,
    /// At the last tick.
    lacked_disk: bool,
    marks: Marks,
    is_stopping: bool,
    /// The last status that was sent, and when.
    told: Option<(Status, u64)>,
    tick_at: u64,
    out: Vec<Effect>,
}

impl<M: Machine, T> Group<M, T> {
    /// Starts with the contents of the journal. [`Group::set_nodes`] has to be called before the first turn.
    pub fn new(setup: Setup, recovery: Recovery<M>, now: Now) -> Group<M, T> {
        let Recovery { machine, journal, stored, is_damaged, is_torn, is_copy, notes, salvaged, out } =
            recovery;
        let mut dice = Dice(setup.seed);
        let mut group = Group {
            setup,
            replica: ReplicaId::new(setup.node, &mut dice),
            dice,
            engine: None,
            machine,
            progress: None,
            ledger: Ledger::default(),
            clock: Clock::default(),
            lineage: Lineage::default(),
            checkpoints: Checkpoints::new(journal.end, 0),
            journal,
            reads: Reads::default(),
            loads: Loads::default(),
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
            marks: Marks::default(),
            is_stopping: false,
            told: None,
            tick_at: 0,
            out,
        };
        match stored {
            Some(stored) => {
                let has_others = stored.has_others || stored.log.has_changes();
                group.resume(stored, notes.written, now);
                group.proposals.push_salvaged();
                if is_damaged || (is_torn && has_others) {
                    let id = group.replica;
                    group.give_up_id(Event::Damaged, now);
                    group.torn_id = (!is_damaged && !is_copy).then_some(id);
                } else if is_copy && has_others {
                    group.give_up_id(Event::OldCopy, now);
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

    /// Ends the part of this node, which changes its cluster. Returns an empty journal, and the effects that make it so.
    /// `import`: the part of its state that it brings into the next cluster.
    pub fn wipe(mut self, empty: M, import: Option<Fork>) -> (Recovery<M>, Vec<Effect>) {
        import.into_iter().for_each(|fork| self.set_aside(fork));
        self.clear_journal();
        self.journal.is_used = false;
        let recovery =
            Recovery { journal: self.journal, salvaged: self.proposals.salvaged, ..Recovery::new(empty, 0) };
        (recovery, self.out)
    }

    pub fn slice(&self) -> u64 {
        self.setup.slice
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// For the output of the machine. Only entries may change its state.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Sets all other nodes that the cluster knows of.
    pub fn set_nodes(&mut self, nodes: impl Iterator<Item = (NodeKey, Standing)>, now: Now) {
        self.peers.set(nodes, now.at);
        self.heard.retain(|node| self.peers.is_member(node));
        if let Some(engine) = &mut self.engine
            && engine.leader().is_some_and(|leader| self.peers.standing(leader.node()) != Standing::Running)
        {
            engine.forget_leader();
        }
    }

    /// Has all replicas apply these bytes once, after all earlier proposals of this node.
    pub fn propose(&mut self, tag: T, bytes: Vec<u8>)
    where
        T: Purpose,
    {
        let is_for_client = tag.is_for_client() && !bytes.is_empty();
        self.proposals.push(Some(tag), self.applied(), bytes, is_for_client);
    }

    /// The proposals that are not applied yet. If one is changed, all replicas apply the old one or all the new one.
    pub fn unconfirmed(&mut self) -> impl DoubleEndedIterator<Item = (&T, &mut Bytes)> {
        let waiting = self.proposals.waiting.iter_mut();
        waiting.filter_map(|waiting| Some((waiting.tag.as_ref()?, &mut waiting.bytes)))
    }

    /// Drops the proposals of a node without a replica, as if they were applied.
    pub fn withdraw(&mut self) {
        if self.engine.is_none() {
            self.proposals
                .confirmed
                .extend(self.proposals.waiting.drain(1..).filter_map(|waiting| waiting.tag));
        }
    }

    /// Takes the tags of the proposals that are on a quorum of disks and applied here.
    pub fn take_confirmed(&mut self) -> Vec<T> {
        if self.is_founding() { Vec::new() } else { std::mem::take(&mut self.proposals.confirmed) }
    }

    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.out)
    }

    /// Tells the other nodes the marks of this one.
    pub fn set_marks(&mut self, marks: Marks, now: Now) {
        if marks != self.marks {
            self.marks = marks;
            self.tell_status(now);
        }
    }

    /// Asks for a group from now on, whatever [`Setup::is_wanted`] said.
    pub fn want(&mut self) {
        self.setup.is_wanted = true;
    }

    /// The answer to [`Effect::Sync`].
    pub fn synced(&mut self, address: u64) {
        self.journal.synced(address);
    }

    /// Takes a frame of another node. Malformed ones are dropped.
    pub fn receive(&mut self, from: NodeKey, bytes: &Bytes, now: Now) {
        let Some(frame) = codec::decode(bytes).filter(|_| self.peers.is_member(from)) else { return };
        match frame {
            Frame::Status(status) if status.replica.node() == from => {
                // A leader that was silent has probably missed proposals.
                if self.peers.silence(from, now.at) > 2 * STATUS_MS && self.leader(now) == Some(from) {
                    self.proposals.resend();
                }
                // Earlier releases do not say it.
                let settled = status.settled.unwrap_or(now.unix);
                if settled > 0 && status.group == self.id() {
                    self.peers.settle(from, settled);
                }
                if self.peers.hear(from, status, now.at) && self.peers.standing(from) == Standing::Running {
                    self.told = None;
                }
                let is_downgraded = self.heard.of(from).is_some_and(|heard| heard.rules > status.rules);
                if let Some(engine) = self.engine.as_mut().filter(|_| is_downgraded) {
                    // The node gets a snapshot in place of entries whose rules it does not know.
                    engine.trim(u64::MAX, 0);
                }
                self.heard.note(&status);
                self.check_progress(&status, now);
                if let Some(engine) = self.engine.as_mut().filter(|engine| Some(engine.group) == status.group)
                {
                    engine.learn_commit(status.applied);
                    self.note_use();
                }
            }
            Frame::Raft(group, message) if self.is_part_of(group, now) => {
                self.step(from, &message, bytes, now)
            }
            Frame::Propose(group, proposal) if self.is_part_of(group, now) && proposal.node == from => {
                self.note_use();
                if let Some(leadership) = &mut self.leadership {
                    leadership.queue(proposal.with(proposal.bytes.keep(bytes)));
                }
            }
            Frame::Snapshot { index, number, part } => self.receive_part(from, index, number, part, now),
            Frame::Received { index, parts } => self.parts_received(from, index, parts, now),
            Frame::Wanted(wanted) => self.find_for(from, wanted),
            Frame::Found { ticket, blobs } => self.found_by(from, ticket, &blobs),
            Frame::Status(_) | Frame::Raft(..) | Frame::Propose(..) => {}
        }
    }

    fn step(&mut self, from: NodeKey, message: &RaftMessage<'_>, frame: &Bytes, now: Now) {
        let (Some(engine), Some(message)) = (&mut self.engine, message.to_message(frame)) else { return };
        let is_addressed = ReplicaId(message.from).node() == from && message.to == self.replica.0;
        // Entries must not pile up in front of a disk that takes none.
        let has_capacity =
            engine.is_leader() || !(self.journal.is_stuck(now.at) || self.checkpoints.is_required());
        // The status of the sender may show that this replica must not vote.
        if !is_addressed
            || !has_capacity
            || engine.is_overrun_by(&message)
            || self.peers.last_status(from).is_none()
        {
            return;
        }
        if engine.is_contradicted_by(&message) {
            self.note_contradiction(message.term, now);
        } else if !engine.step(message) {
            self.give_up_id(Event::Damaged, now);
        }
    }

    /// Does everything that inputs have caused or that is due.
    pub fn turn(&mut self, now: Now) {
        if !self.is_active(now) {
            return;
        }
        self.journal.time_syncs(now.at);
        let is_tick = now.at >= self.tick_at;
        if is_tick {
            self.tick_at = now.at + TICK_MS;
            self.lacked_disk = self.lacks_disk();
            self.found_if_due(now);
            self.tick(now);
        }
        self.send_archived(now);
        self.machine.set_budget(self.setup.slice);
        for _ in 0..ROUNDS_MAX {
            let has_worked = self.round(now);
            self.note_role();
            self.send_proposals(now);
            self.append_entry(now);
            if !has_worked && !self.engine.as_ref().is_some_and(Engine::has_work) {
                break;
            }
        }
        self.change_replicas(is_tick, now);
        self.advance_loads(now);
        self.send_snapshots(now);
        self.confirm_parts(now);
        self.trim_log();
        self.write_checkpoint(now);
        self.reads.end_turn(&mut self.journal, now, &mut self.out);
        self.tell_status(now);
    }

    /// The time of the next turn if no input comes.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        let has_round = self.engine.as_ref().is_some_and(|engine| engine.has_round(&self.journal));
        let is_sending = |own: &Leadership<_>| own.snapshots.values().any(|one| one.has_work(&own.budget));
        let has_work = (has_round && !self.checkpoints.is_required())
            || self.leadership.as_ref().is_some_and(is_sending);
        self.is_active(now).then_some(if has_work { now.at } else { self.tick_at })
    }

    fn tick(&mut self, now: Now) {
        let (is_superseded, notes) = (self.is_superseded(now), self.notes(now));
        let Some(engine) = self.engine.as_mut().filter(|_| !self.checkpoints.is_required()) else { return };
        if !is_superseded {
            engine.tick(&mut self.dice);
        }
        // Notes must not pile up in front of a disk that takes none.
        if engine.has_unwritten_commit() || (notes.heard != self.noted && !self.journal.is_stuck(now.at)) {
            self.journal.append_notes(engine.note_commit(), &notes, &mut self.out);
            self.noted = notes.heard;
        }
    }

    fn notes(&self, now: Now) -> Notes {
        let written = Moment { time: self.clock.read(now), unix: now.unix, uptime: self.uptime(now) };
        Notes { written, heard: self.heard.clone() }
    }

    fn uptime(&self, now: Now) -> Uptime {
        Uptime { ms: self.setup.uptime.ms + now.at, ..self.setup.uptime }
    }

    fn send_proposals(&mut self, now: Now) {
        let Some(leader) = self.leader(now) else { return };
        // Proposals that only wait are no use of this history: they go to the next one if it is replaced.
        if self.lineage.usage < Usage::Served && self.proposals.has_work_of_clients() {
            self.note_use();
        }
        let (Some(engine), Setup { node, run, .. }) = (&self.engine, self.setup) else { return };
        while let Some((number, waiting)) = self.proposals.next(engine.term(), now.at) {
            let proposal = Proposal { node, run, number, seen: waiting.seen, bytes: Raw(&waiting.bytes) };
            match &mut self.leadership {
                Some(leadership) => leadership.queue(proposal.with(waiting.bytes.clone())),
                None => self
                    .out
                    .push(Effect::Send(leader, codec::encode(&Frame::Propose(engine.group, proposal)))),
            }
        }
    }

    fn tell_status(&mut self, now: Now) {
        let status = Status {
            group: self.id(),
            replica: self.replica,
            is_wanted: self.setup.is_wanted,
            has_leader: self.leader(now).is_some(),
            is_stopping: self.is_stopping,
            is_stuck: self.is_stuck(now),
            marks: self.marks,
            last: self.engine.as_ref().map_or((0, 0), Engine::last),
            applied: self.engine.as_ref().map_or((0, 0), Engine::last_applied),
            rules: self.setup.rules,
            lacks_disk: self.lacks_disk(),
            lacks_memory: self.lacks_memory(),
            regard: None,
            sync_ms: self.journal.sync_times(now.at).map(|(_, longest)| longest),
            rack: self.setup.rack,
            memory_free: Some(self.capacity.memory_for_heavy()),
            has_reserve: self.has_reserve(),
            has_too_many_blobs: self.has_too_many_blobs(),
            usage: self.lineage.usage,
            parent: self.lineage.parent_of_unserved(),
            is_failing: self.is_stuck(now) && !self.capacity.is_writable,
            settled: Some(self.proposals.settled(now.unix)),
        };
        let is_known = |(told, at): (Status, u64)| {
            // The steps of a stop wait for statuses.
            let is_awaited =
                || self.is_stopping || self.peers.statuses(now.at).any(|status| status.is_stopping);
            let is_recent = now.at < at + TICK_MS || (now.at < at + STATUS_MS && !is_awaited());
            let Status { last, applied, sync_ms, memory_free, settled, .. } = status;
            Status { last, applied, sync_ms, memory_free, settled, ..told } == status && is_recent
        };
        if !self.told.is_some_and(is_known) {
            self.told = Some((status, now.at));
            for node in self.peers.members() {
                let status = Status { regard: Some(self.regard(node, now)), ..status };
                self.out.push(Effect::Send(node, codec::encode(&Frame::Status(status))));
            }
        }
    }

    fn regard(&self, node: NodeKey, now: Now) -> Regard {
        let heard = self.heard.of(node).filter(|heard| heard.group == self.id());
        let (replica, applied) = heard.map_or((ReplicaId(0), 0), |heard| (heard.replica, heard.applied));
        Regard { replica, applied, consent: self.consent(node, now) }
    }

    fn rack_of(&self, node: NodeKey) -> Option<Rack> {
        if node == self.setup.node { self.setup.rack } else { self.peers.last_status(node)?.rack }
    }

    fn is_stuck(&self, now: Now) -> bool {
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

    /// True if another node has a history that replaces that of this one.
    fn is_superseded(&self, now: Now) -> bool {
        self.peers.statuses(now.at).any(|status| status.group > self.id())
    }
}
