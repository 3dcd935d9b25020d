//! The beginnings of a replica without a snapshot: from the journal, as the first of its cluster, and after the loss of a quorum.

use std::cmp::Reverse;

use raft::eraftpb::EntryType;

use super::Group;
use super::checkpoints::Checkpoints;
use crate::clock::Clock;
use crate::engine::Engine;
use crate::frame::Status;
use crate::id::{GroupId, ReplicaId};
use crate::ledger::EntryHead;
use crate::lineage::{Founding, Prefix, Usage};
use crate::log::{Log, Replicas};
use crate::notes::Moment;
use crate::plan::Change;
use crate::recovery::Stored;
use crate::{Effect, Event, Machine, NodeKey, Now, Standing, codec};

/// Milliseconds for which a survivor has to have the longest log. The statuses of the others are final by then.
const HEIR_MS: u64 = 1_200;

impl<M: Machine, T> Group<M, T> {
    pub(super) fn resume(&mut self, stored: Stored, noted: Moment, now: Now) {
        let Stored { group, replica, log, ledger, lineage, checkpoint, .. } = stored;
        let latest = log.since(0).rev().find_map(|entry| codec::take::<EntryHead>(&mut &entry.data[..]));
        let latest = latest.map_or(ledger.time, |latest| latest.time).time;
        self.clock = Clock::new(log.last(), latest.max(noted.time_at(now.unix, self.uptime(now))), now);
        (self.ledger, self.lineage) = (ledger, lineage);
        self.checkpoints = Checkpoints::new(checkpoint, self.machine.size().blobs.min(checkpoint));
        self.was_only_copy = log.replicas.all().eq([replica]);
        // A node may have got a new identity, as the record of its members was lost.
        if replica.node() == self.setup.node {
            self.replica = replica;
        }
        // The last process may have ended between a write and its sync.
        let (sync, applied) = (self.journal.sync(now.at, &mut self.out), log.archive.last);
        self.engine.insert(Engine::new(group, self.replica, log, applied)).wait_for(sync);
    }

    /// The replica has lost records. The rest of its log is still true, but its votes and confirmations must not count any more.
    pub(super) fn give_up_id(&mut self, why: Event, now: Now) {
        self.finish_entry(now);
        self.replica = ReplicaId::new(self.setup.node, &mut self.dice);
        self.engine = self.engine.take().map(|engine| engine.renamed(self.replica));
        (self.leadership, self.was_only_copy, self.torn_id) = (None, false, None);
        self.checkpoints.require(now);
        self.out.push(Effect::Event(why));
    }

    /// Sets whether this node may begin a log. It may not while its cluster could be out of reach.
    pub fn set_may_found(&mut self, may_found: bool) {
        self.may_found = may_found;
    }

    /// True while [`Group::set_may_found`] keeps this node without a log, or with one whose members it has forgotten.
    pub fn is_held_back(&self, now: Now) -> bool {
        let had_others = |engine: &Engine| engine.log().replicas.all().any(|id| id.node() != self.setup.node);
        let has_lost_members = self.peers.is_empty() && self.engine.as_ref().is_some_and(had_others);
        !self.may_found && (!self.exists(now) || has_lost_members)
    }

    /// True until a generation that this node has founded is on disk. Only that commits the last entries of the former one, so
    /// their output has to wait.
    pub fn is_founding(&self) -> bool {
        self.lineage.founding.is_some() && self.own_term == 0 && self.checkpoints.is_required()
    }

    pub(super) fn found_if_due(&mut self, now: Now) {
        let missed = self.count_down(now);
        let Some(engine) = &self.engine else {
            let is_first = self.peers.members().all(|node| node > self.setup.node);
            if is_first && self.may_found && self.unheard(now).is_empty() && !self.is_superseded(now) {
                self.clock = Clock::new(0, 0, now);
                self.found(1, 0, now);
                self.proposals.push_salvaged();
                self.out.push(Effect::Event(Event::Founded));
            }
            return;
        };
        let gone = self.inherits(engine, now);
        self.heir_since = self.heir_since.or(Some(now.at)).filter(|_| gone.is_some());
        if let Some(founding) = &mut self.lineage.founding {
            let has_company = self.peers.statuses(now.at).any(|status| status.group == Some(engine.group));
            founding.without.take_if(|other| has_company || self.peers.standing(*other) == Standing::Gone);
        }
        if !engine.is_idle() || self.checkpoints.is_required() {
            return;
        }
        let is_over = self.heir_since.is_some_and(|since| now.at >= since + HEIR_MS);
        let is_last = self.peers.members().next().is_none();
        if let Some(gone) = gone.filter(|_| is_last || is_over) {
            // A single node that has got another name has another identity too, and still all its records.
            let is_renamed = self.peers.is_empty() && self.was_only_copy;
            self.found_next(None, now);
            self.lineage.usage = Usage::Served;
            self.out.push(Effect::Event(if is_renamed { Event::Founded } else { Event::Recovered { gone } }));
        } else if let Some(without) = missed {
            self.go_on_alone(without, now);
        } else if let Some(rival) = self.lesser_rival(now) {
            self.outrank(rival, now);
        }
    }

    /// Founds the next generation with all entries of this one.
    pub(super) fn found_next(&mut self, without: Option<NodeKey>, now: Now) {
        self.found_above(0, without, now);
    }

    /// The same, and the new generation is also higher than `other`.
    pub(super) fn found_above(&mut self, other: u32, without: Option<NodeKey>, now: Now) {
        let Some(engine) = &self.engine else { return };
        let (group, last) = (engine.group, engine.last());
        let unapplied = engine.log().located_since(engine.applied).next();
        let address = unapplied.map_or(self.journal.end, |(_, at)| at.record);
        let committed = Prefix(group, engine.last_applied());
        self.lineage.found(Prefix(group, last), Founding { committed, address, without });
        self.apply_rest(now);
        self.found(group.generation.max(other) + 1, last.1, now);
    }

    /// Returns the voters that are gone for good, if the others are no quorum and this node has the longest log of all survivors.
    fn inherits(&self, engine: &Engine, now: Now) -> Option<Vec<NodeKey>> {
        let must_wait = self.is_superseded(now) || self.is_held_back(now) || !self.unheard(now).is_empty();
        if engine.leader().is_some() || must_wait {
            return None;
        }
        let others = || self.peers.statuses(now.at).filter(|status| status.group == Some(engine.group));
        // Damaged logs may lack the entries that made others voters, and a node that was cleaned away may be one of them. The longest
        // log has all entries of an intact one.
        let mut survivors = others().map(|status| status.replica).chain([self.replica]).chain(self.torn_id);
        let are_all_damaged = survivors.all(|own| engine.log().replicas.all().all(|id| id != own));
        if are_all_damaged && self.peers.absent().next().is_some() {
            return None;
        }
        let is_longest =
            others().all(|s| !s.has_leader && (s.last, s.replica) < (engine.last(), self.replica));
        is_longest.then(|| self.lost_quorum(engine, now)).flatten()
    }

    /// Returns the voters that are gone for good, if the others are no quorum: now, or after changes that each leader has to apply.
    /// Another node may have applied those already. It could not be elected then, and its log is not the longest.
    fn lost_quorum(&self, engine: &Engine, now: Now) -> Option<Vec<NodeKey>> {
        let is_gone = |id: &ReplicaId| {
            *id != self.replica
                && (id.node() == self.setup.node
                    || self.is_forgotten(id.node())
                    || self.peers.is_gone(*id, now.at))
        };
        let mut voters = engine.log().replicas.voters.clone();
        let mut changes =
            engine.log().since(engine.applied).filter(|e| e.entry_type != EntryType::EntryNormal);
        loop {
            let (gone, left): (Vec<ReplicaId>, Vec<ReplicaId>) = voters.iter().copied().partition(is_gone);
            if !gone.is_empty() && gone.len() >= left.len() {
                return Some(gone.into_iter().map(ReplicaId::node).collect());
            }
            let entry = changes.next()?;
            let has_it = |status: &Status| {
                status.group == Some(engine.group) && status.last >= (entry.term, entry.index)
            };
            let lacks_it = |id: &&ReplicaId| {
                **id != self.replica && !self.peers.status(id.node(), now.at).is_some_and(has_it)
            };
            // These could elect a leader that drops the change.
            if 2 * left.iter().filter(lacks_it).count() > voters.len() {
                return None;
            }
            match codec::decode(&entry.context)? {
                Change::Voter(id) => voters.extend((!voters.contains(&id)).then_some(id)),
                Change::Learner(id) | Change::Remove(id) => voters.retain(|voter| *voter != id),
            }
        }
    }

    /// Nodes that may have a log and do not answer.
    pub fn unheard(&self, now: Now) -> Vec<NodeKey> {
        let replicas = self.engine.iter().flat_map(|engine| engine.log().replicas.all());
        let mut nodes: Vec<NodeKey> = replicas.map(ReplicaId::node).chain(self.peers.members()).collect();
        if nodes.is_empty() {
            // A node without state and without members may be the one that is cut off.
            nodes.extend(self.peers.absent());
        }
        nodes.retain(|node| {
            *node != self.setup.node
                && !self.is_forgotten(*node)
                && self.peers.status(*node, now.at).is_none()
        });
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// A node that has never known another one has got its journal from a former life.
    fn is_forgotten(&self, node: NodeKey) -> bool {
        self.peers.standing(node) == Standing::Gone || self.peers.is_empty()
    }

    /// Begins a history with the present state, behind the entry `last`, and with this replica as the only one.
    fn found(&mut self, generation: u32, last: u64, now: Now) {
        let group = GroupId { generation, founded_at: Reverse(now.unix), founder: self.setup.node };
        let log = Log::after(last + 1, 1, Replicas { voters: vec![self.replica], learners: Vec::new() });
        self.engine = Some(Engine::new(group, self.replica, log, last + 1));
        (self.leadership, self.own_term, self.heir_since, self.countdown) = Default::default();
        // The terms begin anew, so the new leader may have that of the old one.
        self.proposals.resend();
        (self.ledger.time.time, self.ledger.time.unix) = (self.clock.read(now), now.unix);
        self.checkpoints.require(now);
    }
}
