//! The ways in which a replica begins without a snapshot: from its journal, as the first of its cluster, or after a lost
//! quorum.

use std::cmp::Reverse;

use raft::eraftpb::EntryType;

use super::Group;
use super::checkpoints::Checkpoints;
use crate::clock::LogClock;
use crate::engine::RaftEngine;
use crate::frame::{RaftEntry, Status};
use crate::id::{GroupId, ReplicaId};
use crate::ledger::EntryHead;
use crate::lineage::{GenerationStart, LogEnd, LogPrefix, UncommittedTail, Usage};
use crate::log::{Log, Replicas};
use crate::notes::ClockReadings;
use crate::plan::Change;
use crate::recovery::RecoveredReplica;
use crate::timing::{FOUNDER_MS, HEIR_MS, VACANT_MS};
use crate::{Effect, Event, Fork, Machine, MemberState, NodeKey, Now, codec};

impl<M: Machine, T> Group<M, T> {
    pub(super) fn resume_from_journal(&mut self, stored: RecoveredReplica, noted: ClockReadings, now: Now) {
        let RecoveredReplica { group, replica, log, ledger, lineage, origin, checkpoint, .. } = stored;
        let latest = log.entries_after(0).rev().find_map(|entry| codec::take::<EntryHead>(&mut &entry.data[..]));
        let latest = latest.map_or(ledger.time, |latest| latest.time).time;
        self.clock = LogClock::new(log.last(), latest.max(noted.earliest_log_time(now.unix, self.uptime(now))), now);
        (self.ledger, self.lineage, self.log_end) = (ledger, lineage, origin);
        self.checkpoints = Checkpoints::new(checkpoint, self.machine.size().blobs.min(checkpoint));
        self.was_only_copy = log.replicas.all().eq([replica]);
        // A node may have got a new identity, because its stored member list was lost.
        if replica.node() == self.setup.node {
            self.replica = replica;
        }
        // The last process may have ended between a write and its sync.
        let (sync, applied) = (self.journal.sync(now.at, &mut self.out), log.archive.last);
        let mut engine = RaftEngine::new(group, self.replica, log, applied, self.heartbeat_ticks());
        engine.wait_for_sync(sync);
        // A process is in the ledger of its own journal only if it has just divided the log.
        let admitted = self.ledger.admitted_count(self.setup.node, self.setup.run);
        if self.setup.is_placed && admitted > 0 {
            self.proposals.confirm(admitted, now.at);
            if group.founder != self.setup.node {
                engine.set_patience(self.dice.next_in_range(FOUNDER_MS..2 * FOUNDER_MS));
            }
        }
        self.engine = Some(engine);
    }

    /// Takes a new replica id after journal records were lost. The rest of the log is valid, but the votes and
    /// acknowledgements of the old id are not.
    pub(super) fn renew_replica_id(&mut self, why: Event, now: Now) {
        self.finish_entry(now);
        self.replica = ReplicaId::new(self.setup.node, &mut self.dice);
        self.engine = self.engine.take().map(|engine| engine.with_replica_id(self.replica));
        (self.leadership, self.was_only_copy, self.torn_id) = (None, false, None);
        self.checkpoints.require_new(now);
        self.out.push(Effect::Event(why));
    }

    /// Sets whether this node may create a new Raft log. It must not while its cluster may only be unreachable.
    pub fn set_may_bootstrap(&mut self, may_found: bool) {
        self.may_found = may_found;
    }

    /// True while this node may not create a Raft log, and so has no log, or a log whose members it has forgotten.
    pub fn is_bootstrap_blocked(&self, now: Now) -> bool {
        let had_others = |engine: &RaftEngine| engine.log().replicas.all().any(|id| id.node() != self.setup.node);
        let has_lost_members = self.peers.is_empty() && self.engine.as_ref().is_some_and(had_others);
        let is_unknown = if self.setup.is_placed { self.latest_history().is_none() } else { !self.exists(now) };
        !self.may_found && (is_unknown || has_lost_members)
    }

    /// True until a new Raft log generation that this node has created is on disk. Only that write commits the last entries
    /// of the former generation, so their output has to wait.
    pub fn is_bootstrapping(&self) -> bool {
        self.lineage.founding.is_some() && self.own_term == 0 && self.checkpoints.is_required()
    }

    pub(super) fn create_generation_if_due(&mut self, now: Now) {
        if self.is_guest() {
            return self.found_anew_if_vacant(now);
        }
        if !self.setup.is_placed && self.log_end.is_some() {
            return;
        }
        let missed = self.advance_alone_countdown(now);
        let Some(engine) = &self.engine else {
            let is_first = self.peers.members().all(|node| node > self.setup.node);
            if is_first && self.may_found && self.silent_nodes(now).is_empty() && !self.is_superseded(now) {
                self.clock = LogClock::new(0, 0, now);
                self.create_history(1, 0, now);
                self.proposals.push_salvaged();
                self.out.push(Effect::Event(Event::Founded));
            }
            return;
        };
        let gone = self.gone_voters_if_successor(engine, now);
        self.heir_since = self.heir_since.or(Some(now.at)).filter(|_| gone.is_some());
        if let Some(founding) = &mut self.lineage.founding {
            let has_company = self.peers.recent_statuses(now.at).any(|status| status.group == Some(engine.group));
            founding.without.take_if(|other| has_company || self.peers.member_state(*other) == MemberState::Gone);
        }
        if !engine.is_idle() || self.checkpoints.is_required() {
            return;
        }
        let is_over = self.heir_since.is_some_and(|since| now.at >= since + HEIR_MS);
        let is_last = self.peers.members().next().is_none();
        if let Some(gone) = gone.filter(|_| is_last || is_over) {
            // A single node that was renamed has a new identity, but still has all its records.
            let is_renamed = self.peers.is_empty() && self.was_only_copy;
            self.create_generation_above(0, None, now);
            self.lineage.usage = Usage::Served;
            self.out.push(Effect::Event(if is_renamed {
                Event::Founded
            } else {
                Event::Recovered { gone, is_empty: false }
            }));
        } else if let Some(without) = missed {
            self.continue_alone(without, now);
        } else if let Some(rival) = self.less_used_peer_generation(now) {
            self.outrank_peer_generation(rival, now);
        }
    }

    /// Founds a placed group anew, without state, if all its replicas are gone for good.
    fn found_anew_if_vacant(&mut self, now: Now) {
        let is_vacant = self.may_found
            && self.peers.recent_statuses(now.at).all(|status| status.group.is_none())
            && self.peers.members().all(|node| node > self.setup.node)
            && self.incoming.is_none()
            && self.silent_nodes(now).is_empty();
        self.heir_since = self.heir_since.or(Some(now.at)).filter(|_| is_vacant);
        if self.heir_since.is_none_or(|since| now.at < since + VACANT_MS) {
            return;
        }
        let followed = self.peers.recent_statuses(now.at).filter_map(Status::followed_history);
        let generation = followed.chain(self.latest_history()).map(|group| group.generation).max().unwrap_or(0);
        let gone = self.voter_nodes().collect();
        if self.journal.is_used {
            self.clear_journal();
        }
        self.clock = LogClock::new(0, 0, now);
        self.create_history(generation.saturating_add(1), 0, now);
        // Without a known origin, any undivided log that a node still has counts as another history.
        let (ancestors, ledger) = Default::default();
        let origin = self.id().map(|group| LogEnd { last: LogPrefix(group, (0, 0)), ancestors, ledger });
        self.log_end = self.log_end.take().or(origin);
        self.out.push(Effect::Event(Event::Recovered { gone, is_empty: true }));
    }

    /// Creates the next generation of the Raft log, with all entries of the current one, and a number that is also
    /// higher than `other`.
    pub(super) fn create_generation_above(&mut self, other: u32, without: Option<NodeKey>, now: Now) {
        let Some(engine) = &self.engine else { return };
        let (group, last) = (engine.group, engine.last_entry_id());
        let unapplied = engine.log().located_entries_after(engine.applied).next();
        let address = unapplied.map_or(self.journal.end, |(_, at)| at.record);
        let committed = LogPrefix(group, engine.last_applied());
        let tail = engine.log().located_entries_after(engine.applied).map(|(entry, at)| {
            (entry.term, Fork { index: entry.index, address: at.data + RaftEntry::from(entry).data.0.len() as u64 })
        });
        let (founding, tail) = (GenerationStart { committed, address, without }, UncommittedTail(tail.collect()));
        self.lineage.record_new_generation(LogPrefix(group, last), founding, tail);
        self.apply_remaining_entries(now);
        self.create_history(group.generation.max(other) + 1, last.1, now);
    }

    /// Returns the voters that are gone for good, if the others are no quorum and this node has the longest log of all survivors.
    fn gone_voters_if_successor(&self, engine: &RaftEngine, now: Now) -> Option<Vec<NodeKey>> {
        let must_wait =
            || self.is_superseded(now) || self.is_bootstrap_blocked(now) || !self.awaited_nodes(now).is_empty();
        if engine.leader().is_some() || must_wait() {
            return None;
        }
        let others = || self.peers.recent_statuses(now.at).filter(|status| status.group == Some(engine.group));
        let is_longest =
            others().all(|s| !s.has_leader && (s.last, s.replica) < (engine.last_entry_id(), self.replica));
        is_longest.then(|| self.gone_voters_if_no_quorum(engine, now)).flatten()
    }

    /// Returns the permanently gone voters if the rest are no quorum, now or after pending membership changes that every
    /// leader must apply. A node that has already applied these changes could not be elected, and lacks the longest log.
    fn gone_voters_if_no_quorum(&self, engine: &RaftEngine, now: Now) -> Option<Vec<NodeKey>> {
        let is_gone = |id: &ReplicaId| {
            *id != self.replica
                && (id.node() == self.setup.node
                    || self.is_permanently_gone(id.node())
                    || self.peers.is_gone(*id, now.at))
        };
        let mut voters = engine.log().replicas.voters.clone();
        let mut changes = engine.log().entries_after(engine.applied).filter(|e| e.entry_type != EntryType::EntryNormal);
        loop {
            let (gone, left): (Vec<ReplicaId>, Vec<ReplicaId>) = voters.iter().copied().partition(is_gone);
            if !gone.is_empty() && gone.len() >= left.len() {
                return Some(gone.into_iter().map(ReplicaId::node).collect());
            }
            let entry = changes.next()?;
            let has_it =
                |status: &Status| status.group == Some(engine.group) && status.last >= (entry.term, entry.index);
            let lacks_it =
                |id: &&ReplicaId| **id != self.replica && !self.peers.status(id.node(), now.at).is_some_and(has_it);
            // The surviving voters that lack this membership change could elect a leader that drops it.
            if 2 * left.iter().filter(lacks_it).count() > voters.len() {
                return None;
            }
            match codec::decode(&entry.context)? {
                Change::Voter(id) => voters.extend((!voters.contains(&id)).then_some(id)),
                Change::Learner(id) | Change::Remove(id) => voters.retain(|voter| *voter != id),
            }
        }
    }

    /// The silent nodes for which a group without a quorum waits. A retired member counts like one that autoclean has removed.
    pub(super) fn awaited_nodes(&self, now: Now) -> Vec<NodeKey> {
        let mut nodes = self.silent_nodes(now);
        if self.has_replica() && !self.may_have_moved(now) && !self.may_all_lack_entries(now) {
            let votes = |node| self.voter_nodes().any(|voter| voter == node);
            nodes.retain(|node| !self.heard.is_retired(*node) || self.is_up(*node) || votes(*node));
        }
        nodes
    }

    /// Nodes that may have a log and do not answer.
    pub fn silent_nodes(&self, now: Now) -> Vec<NodeKey> {
        let replicas = self.engine.iter().flat_map(|engine| engine.log().replicas.all());
        let mut nodes: Vec<NodeKey> = replicas.map(ReplicaId::node).chain(self.peers.members()).collect();
        if nodes.is_empty() || self.may_have_moved(now) || self.may_all_lack_entries(now) {
            // Also count the nodes removed by autoclean: this node has no state and no members, so it may itself be cut off.
            // Or a placed group has moved to these nodes, or they are voters that only lost entries name.
            nodes.extend(self.peers.absent().filter(|node| !self.heard.is_written_off(*node)));
        }
        nodes.retain(|node| {
            *node != self.setup.node && !self.is_permanently_gone(*node) && self.peers.status(*node, now.at).is_none()
        });
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// True if the logs of all survivors are damaged or restored. If one log is intact, the longest log has all its entries.
    fn may_all_lack_entries(&self, now: Now) -> bool {
        self.engine.as_ref().filter(|engine| engine.leader().is_none()).is_some_and(|engine| {
            let others = self.peers.recent_statuses(now.at).filter(|status| status.group == Some(engine.group));
            let mut survivors = others.map(|status| status.replica).chain([self.replica]).chain(self.torn_id);
            survivors.all(|own| engine.log().replicas.all().all(|id| id != own))
        })
    }

    /// True if a placed group may be on other nodes than this one knows: it has no replica, or one of its voters has none.
    fn may_have_moved(&self, now: Now) -> bool {
        let is_guest = |node| self.peers.status(node, now.at).is_some_and(|status| status.group.is_none());
        self.is_guest() || (self.setup.is_placed && self.voter_nodes().any(is_guest))
    }

    /// True if a node is permanently gone. If this node knows no peer at all, its journal is from an earlier cluster, and
    /// all are gone.
    fn is_permanently_gone(&self, node: NodeKey) -> bool {
        self.peers.member_state(node) == MemberState::Gone || self.peers.is_empty()
    }

    /// Begins a Raft history with the current state, after the entry `last`, and with this replica as the only member.
    fn create_history(&mut self, generation: u32, last: u64, now: Now) {
        debug_assert!(self.id().is_none_or(|old| old.generation < generation), "a new history outranks its parent");
        debug_assert!(self.progress.is_none(), "a history begins between two entries");
        let group = GroupId { generation, founded_at: Reverse(now.unix), founder: self.setup.node };
        let log = Log::empty_after(last + 1, 1, Replicas { voters: vec![self.replica], learners: Vec::new() });
        self.engine = Some(RaftEngine::new(group, self.replica, log, last + 1, self.heartbeat_ticks()));
        (self.leadership, self.own_term, self.heir_since, self.countdown) = Default::default();
        (self.ledger.time.time, self.ledger.time.unix) = (self.clock.read(now), now.unix);
        self.checkpoints.require_new(now);
    }
}
