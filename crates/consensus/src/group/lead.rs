//! The tasks of the leader: entries from the proposals of all nodes, and changes of the replicas.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::Group;
use super::snapshots::Outgoing;
use crate::archive::Span;
use crate::budget::Budget;
use crate::codec::Raw;
use crate::engine::Engine;
use crate::id::ReplicaId;
use crate::ledger::{EntryHead, Ledger, LogTime, Proposal};
use crate::plan::{Health, Step, Survey};
use crate::{Effect, Event, Machine, NodeKey, Now, Standing, codec};

/// Entries that are under way at a time. Proposals queue up meanwhile, so entries grow with the load.
const UNDER_WAY_MAX: u64 = 2;
/// Full entries gain nothing by waiting. They follow up to so many bytes, so that the disk has the next ones when a sync ends.
const UNDER_WAY_BYTES: usize = 4 << 20;
/// An entry takes no further proposal once it has so many bytes.
const ENTRY_BYTES: usize = 256 << 10;
/// Bytes of proposals that wait for an entry. Further ones are dropped, and their nodes repeat them.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Bytes of an encoded proposal without contents, roughly.
const PROPOSAL_BYTES: usize = 32;
/// Milliseconds of silence after which a node is lost: if the cluster counts it as down, and in any case.
const DOWN_MS: u64 = 1_000;
const SILENT_MS: u64 = 5_000;
/// Milliseconds of silence after which a learner takes the place of a voter.
const REPLACE_MS: u64 = 10_000;
/// Milliseconds before a stop changes the voters. Nodes that all stop at once keep their votes, so that any quorum can start again.
const STOPS_MS: u64 = 500;
/// Milliseconds of silence after which a node that stops has probably gone.
pub(super) const STOPPED_MS: u64 = 300;
/// Entries that a replica may lack and still count as caught up.
const CAUGHT_UP: u64 = 16;

/// The state of a leader, for one term.
pub(super) struct Leadership<I> {
    queue: VecDeque<Proposal<Bytes>>,
    queue_bytes: usize,
    /// The ledger as it will be when all entries are applied.
    ahead: Option<Ledger>,
    /// The same of the rules.
    rules: Option<u8>,
    /// The last plan has found something to change, so the next one does not wait for a tick.
    is_changing: bool,
    /// The time since which a stop would cost the quorum.
    stops_since: Option<u64>,
    pub snapshots: BTreeMap<NodeKey, Outgoing<I>>,
    /// Spans of the archive that are being read, with their tickets.
    pub spans: Vec<(u64, Span)>,
    pub budget: Budget,
}

impl<I> Leadership<I> {
    pub fn queue(&mut self, proposal: Proposal<Bytes>) {
        if self.queue_bytes < QUEUE_BYTES_MAX {
            self.queue_bytes += PROPOSAL_BYTES + proposal.bytes.len();
            self.queue.push_back(proposal);
        }
    }
}

impl<M: Machine, T> Group<M, T> {
    pub(super) fn note_role(&mut self) {
        match self.engine.as_ref().filter(|engine| engine.is_leader()).map(Engine::term) {
            None => self.leadership = None,
            Some(term) if term == self.own_term => {}
            Some(term) => {
                let (queue, queue_bytes, ahead, rules, stops_since, snapshots, spans, budget) =
                    Default::default();
                self.leadership = Some(Leadership {
                    queue,
                    queue_bytes,
                    ahead,
                    rules,
                    is_changing: true,
                    stops_since,
                    snapshots,
                    spans,
                    budget,
                });
                self.own_term = term;
                self.out.push(Effect::Event(Event::Elected { term }));
            }
        }
    }

    /// Appends an entry if proposals wait, a node is lost, or something is due in the machine.
    pub(super) fn append_entry(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&mut self.engine, &mut self.leadership) else { return };
        let under_way = engine.last().1 - engine.applied;
        let may_follow = || {
            leadership.queue_bytes >= ENTRY_BYTES
                && engine.bytes_under_way() < UNDER_WAY_BYTES
                && !self.checkpoints.is_waiting(now)
        };
        if !engine.may_propose() || (under_way >= UNDER_WAY_MAX && !may_follow()) {
            return;
        }
        let ahead = leadership.ahead.get_or_insert_with(|| self.ledger.clone());
        let time = LogTime { time: self.clock.read(now), unix: now.unix };
        let mut head = EntryHead { time, lost: Vec::new(), forgotten: Vec::new() };
        for (node, origin) in ahead.origins.iter_mut().filter(|(node, _)| **node != self.setup.node) {
            let standing = self.peers.standing(*node);
            let limit = if standing == Standing::Running { SILENT_MS } else { DOWN_MS };
            // Such a node answers, but this history does not learn which of its connections end.
            let rival = self.peers.last_status(*node).and_then(|status| status.group);
            let has_own_history = rival.is_some_and(|rival| self.lineage.is_rival(engine.group, rival));
            if standing == Standing::Gone {
                head.forgotten.push(*node);
            } else if (has_own_history || self.peers.silence(*node, now.at) >= limit)
                && !std::mem::replace(&mut origin.is_lost, true)
            {
                head.lost.push(*node);
            }
        }
        let is_due = under_way == 0 && self.machine.due_at().is_some_and(|at| at <= time.time);
        // The rules rise when all nodes are known to have them, and fall only for one that is known to lack them.
        let last = leadership.rules.unwrap_or(self.machine.rules());
        let members = self.peers.members().map(|node| self.heard.of(node));
        let replicas = engine.log().replicas.all().filter(|id| *id != self.replica);
        let replicas = replicas.map(|id| self.heard.of(id.node()).filter(|heard| heard.replica == id));
        let known = members.chain(replicas).map(|heard| heard.map_or(last, |heard| heard.rules));
        let rules = *leadership.rules.insert(known.fold(self.setup.rules, u8::min));
        let mut is_needed = is_due || rules != last || !head.lost.is_empty() || !head.forgotten.is_empty();
        if !is_needed && leadership.queue.is_empty() {
            return;
        }
        let add = |sum, proposal: &Proposal<Bytes>| {
            if sum < ENTRY_BYTES { sum + PROPOSAL_BYTES + proposal.bytes.len() } else { sum }
        };
        let mut entry = Vec::with_capacity(leadership.queue.iter().fold(2 * PROPOSAL_BYTES, add));
        let mut settled = Vec::new();
        for node in head.lost.iter().chain(&head.forgotten) {
            codec::put(&mut settled, &self.peers.settled(*node));
        }
        codec::put(&mut entry, &(&head, Proposal::naming(rules, &settled)));
        while let Some(proposal) = leadership.queue.pop_front_if(|_| entry.len() < ENTRY_BYTES) {
            leadership.queue_bytes -= PROPOSAL_BYTES + proposal.bytes.len();
            if ahead.admit(&proposal) {
                codec::put(&mut entry, &proposal.with(Raw(&proposal.bytes)));
                is_needed = true;
            }
        }
        ahead.origins.retain(|node, _| !head.forgotten.contains(node));
        if is_needed {
            engine.propose(entry);
        }
    }

    pub(super) fn change_replicas(&mut self, is_tick: bool, now: Now) {
        let (Some(engine), Some(leadership)) = (&self.engine, &self.leadership) else { return };
        if !(is_tick || leadership.is_changing) || !engine.may_propose() || engine.is_changing() {
            return;
        }
        let survey = self.survey(engine, now);
        let step = survey.next_step(self.setup.voters);
        let (Some(engine), Some(leadership)) = (&mut self.engine, &mut self.leadership) else { return };
        leadership.is_changing = step.is_some() || survey.learners.iter().any(|(h, _)| *h == Health::Behind);
        leadership.stops_since =
            leadership.stops_since.or(Some(now.at)).filter(|_| survey.stop_costs_quorum());
        match step {
            Some(Step::Change(change)) => engine.propose_change(change),
            Some(Step::HandOver(to)) => engine.hand_over(to),
            None => {}
        }
    }

    pub(super) fn survey(&self, engine: &Engine, now: Now) -> Survey {
        let replicas = &engine.log().replicas;
        let [voters, learners] = [&replicas.voters, &replicas.learners].map(|ids| {
            ids.iter()
                .filter(|id| **id != self.replica)
                .map(|id| (self.health(engine, *id, now), *id))
                .collect()
        });
        let leader = match (self.journal.is_stuck(now.at), self.is_stopping) {
            (true, _) => Health::Failing,
            (_, true) => Health::Stopping,
            _ => Health::Fit,
        };
        // A replica must not get entries whose rules it does not know.
        let rules = self.machine.rules().max(self.leadership.as_ref().and_then(|own| own.rules).unwrap_or(0));
        let mut heard =
            self.peers.statuses(now.at).filter(|status| status.rules >= rules).map(|status| status.replica);
        let joiner = heard.find(|replica| replicas.all().all(|id| id != *replica));
        let stops_since = self.leadership.as_ref().and_then(|leadership| leadership.stops_since);
        let are_stops_known = stops_since.is_some_and(|since| now.at >= since + STOPS_MS);
        let faster = self.slow_disk(now).map(|slow| slow.fastest);
        let racks = replicas.all().filter_map(|id| Some((id, self.rack_of(id.node())?))).collect();
        Survey {
            leader,
            voters,
            learners,
            joiner,
            are_stops_known,
            faster,
            leader_rack: self.setup.rack,
            racks,
        }
    }

    fn health(&self, engine: &Engine, replica: ReplicaId, now: Now) -> Health {
        let (node, matched) = (replica.node(), engine.matched(replica));
        match self.peers.status(node, now.at) {
            _ if self.peers.is_gone(replica, now.at) || !self.peers.is_member(node) => Health::Gone,
            None if self.peers.silence(node, now.at) >= REPLACE_MS => Health::Failing,
            None if self.peers.last_status(node).is_some_and(|last| last.is_stopping) => Health::Failing,
            None => Health::Silent,
            Some(status) if status.is_stuck => Health::Failing,
            Some(status) if status.is_stopping && self.peers.silence(node, now.at) >= STOPPED_MS => {
                Health::Failing
            }
            Some(status) if status.is_stopping => Health::Stopping,
            Some(_) if matched > 0 && matched + CAUGHT_UP >= engine.applied => Health::Fit,
            Some(_) => Health::Behind,
        }
    }
}
