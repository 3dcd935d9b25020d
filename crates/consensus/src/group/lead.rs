//! The tasks of the leader: entries from the proposals of all nodes, and changes of the replicas.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::Group;
use super::snapshots::OutgoingSnapshot;
use crate::archive::EntrySpan;
use crate::budget::SendBudget;
use crate::capacity::Fit;
use crate::codec::Raw;
use crate::engine::RaftEngine;
use crate::id::ReplicaId;
use crate::ledger::{EntryHead, LogTime, Proposal, ProposalLedger};
use crate::plan::{Health, PlanStep, ReplicaSurvey};
use crate::timing::{DOWN_MS, REPLACE_MS, SILENT_MS, STOPPED_MS, STOPS_MS, STUCK_MS};
use crate::{Effect, Event, Machine, MemberState, NodeKey, Now, codec};

/// Maximum number of entries in flight. Proposals queue up meanwhile, so entries grow with the load.
const UNDER_WAY_MAX: u64 = 2;
/// Full entries may exceed `UNDER_WAY_MAX` up to this number of bytes in flight, so that the disk has work when a sync ends.
const UNDER_WAY_BYTES: usize = 4 << 20;
/// Size at which a Raft log entry is full and takes no further proposal.
const ENTRY_BYTES: usize = 256 << 10;
/// Maximum number of bytes of proposals that wait for an entry. Further proposals are dropped, and their nodes repeat them.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Bytes of an encoded proposal without contents, roughly.
const PROPOSAL_BYTES: usize = 32;
/// Maximum number of entries that a replica may lack and still count as caught up.
const CAUGHT_UP: u64 = 16;

/// The state of a leader, for one term.
pub(super) struct Leadership<I> {
    queue: VecDeque<Proposal<Bytes>>,
    queue_bytes: usize,
    /// The ledger of applied proposals as it will be once all appended entries are applied.
    ahead: Option<ProposalLedger>,
    /// The state machine version that will be in force once all appended entries are applied.
    machine_version: Option<u8>,
    /// True if the last membership plan found something to change, so that the next plan does not wait for a tick.
    is_changing: bool,
    /// The time since which the announced stops of nodes would break the quorum.
    pub stops_since: Option<u64>,
    pub snapshots: BTreeMap<NodeKey, OutgoingSnapshot<I>>,
    /// Spans of the archive that are being read, each with its ticket and the end of the journal at its start.
    pub spans: Vec<(u64, u64, EntrySpan)>,
    pub budget: SendBudget,
    /// The number of snapshots that have failed in a row, and the earliest time for the next one.
    pub snapshot_failures: u32,
    pub snapshots_from: u64,
    /// The interval of [`crate::Setup::pace_ms`] in which the last entry began.
    last_interval: Option<u64>,
    /// The end of that interval, if proposals wait for it.
    pub paced_until: Option<u64>,
}

impl<I> Leadership<I> {
    pub fn queue(&mut self, proposal: Proposal<Bytes>) {
        debug_assert!(self.queue.is_empty() == (self.queue_bytes == 0), "the size counts the queued proposals");
        if self.queue_bytes < QUEUE_BYTES_MAX {
            self.queue_bytes += PROPOSAL_BYTES + proposal.bytes.len();
            self.queue.push_back(proposal);
        }
    }
}

impl<M: Machine, T> Group<M, T> {
    pub(super) fn update_leadership(&mut self, now: Now) {
        match self.engine.as_ref().filter(|engine| engine.is_leader()).map(RaftEngine::term) {
            None => self.leadership = None,
            Some(term) if term == self.own_term => {}
            Some(term) => {
                debug_assert!(term > self.own_term, "the terms of a history only rise");
                let (queue, queue_bytes, ahead, machine_version, stops_since, snapshots, spans) = Default::default();
                self.leadership = Some(Leadership {
                    queue,
                    queue_bytes,
                    ahead,
                    machine_version,
                    is_changing: true,
                    stops_since,
                    snapshots,
                    spans,
                    budget: SendBudget::new(self.setup.is_placed),
                    snapshot_failures: 0,
                    snapshots_from: 0,
                    last_interval: None,
                    paced_until: None,
                });
                self.placed.unsettle(now);
                self.own_term = term;
                self.out.push(Effect::Event(Event::Elected { term }));
            }
        }
    }

    /// Appends an entry if proposals wait, a node is lost, or something is due in the machine.
    pub(super) fn append_entry(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&mut self.engine, &mut self.leadership) else { return };
        let under_way = engine.last_entry_id().1 - engine.applied;
        let may_follow = || {
            leadership.queue_bytes >= ENTRY_BYTES
                && engine.unapplied_bytes() < UNDER_WAY_BYTES
                && !self.checkpoints.is_start_postponed(now)
        };
        let must_wait = !engine.may_propose() || (under_way >= UNDER_WAY_MAX && !may_follow());
        let interval = now.at.checked_div(self.setup.pace_ms);
        let is_early =
            interval.is_some() && interval == leadership.last_interval && leadership.queue_bytes < ENTRY_BYTES;
        let is_paced = is_early && !must_wait && !leadership.queue.is_empty();
        leadership.paced_until = is_paced.then(|| (now.at + 1).next_multiple_of(self.setup.pace_ms));
        if must_wait || is_early {
            return;
        }
        let ahead = leadership.ahead.get_or_insert_with(|| self.ledger.clone());
        let time = LogTime { time: self.clock.read(now), unix: now.unix };
        let mut head = EntryHead { time, lost: Vec::new(), forgotten: Vec::new() };
        // A leader that is cut off hears nobody. If it led again later, its entry would end the connections of all other nodes.
        let hears_quorum = || {
            let voters = &engine.log().replicas.voters;
            let is_heard = |id: &&ReplicaId| **id == self.replica || self.peers.status(id.node(), now.at).is_some();
            2 * voters.iter().filter(is_heard).count() > voters.len()
        };
        for (node, origin) in ahead.origins.iter_mut().filter(|(node, _)| **node != self.setup.node) {
            let standing = self.peers.member_state(*node);
            let limit = if standing == MemberState::Running { SILENT_MS } else { DOWN_MS };
            // A node that follows a separate Raft history counts as lost: it answers, but this history does not learn which
            // of its connections end.
            let rival = self.peers.last_status(*node).and_then(|status| status.group);
            let has_own_history = rival.is_some_and(|rival| self.lineage.is_split_brain_with(engine.group, rival));
            // The previous leader may have heard a node that this one has not.
            let silence_ms = self.peers.silence_ms(*node, now.at).min(now.at.saturating_sub(self.followed_at));
            if standing == MemberState::Gone {
                head.forgotten.push(*node);
            } else if (has_own_history || silence_ms >= limit) && !origin.is_lost && hears_quorum() {
                origin.is_lost = true;
                head.lost.push(*node);
            }
        }
        let is_due = under_way == 0 && self.machine.due_at().is_some_and(|at| at <= time.time);
        // Raise the state machine version when all nodes are known to support it. Lower it only if a node is known not to
        // support it. A node that was last heard with a version below the minimum can only return with a later one.
        let last = leadership.machine_version.unwrap_or(self.machine.applied_version());
        let members = self.peers.members().map(|node| self.heard.progress_of(node));
        let replicas = engine.log().replicas.all().filter(|id| *id != self.replica);
        let replicas = replicas.map(|id| self.heard.progress_of(id.node()).filter(|heard| heard.replica == id));
        let known = members.chain(replicas).map(|heard| heard.map_or(last, |heard| heard.machine_version));
        let known = known.map(|version| version.max(crate::MACHINE_VERSION_MIN));
        let machine_version = *leadership.machine_version.insert(known.fold(self.setup.machine_version, u8::min));
        let mut is_needed = is_due || machine_version != last || !head.lost.is_empty() || !head.forgotten.is_empty();
        if !is_needed && leadership.queue.is_empty() {
            return;
        }
        let add = |sum, proposal: &Proposal<Bytes>| {
            if sum < ENTRY_BYTES { sum + PROPOSAL_BYTES + proposal.bytes.len() } else { sum }
        };
        let mut entry = Vec::with_capacity(leadership.queue.iter().fold(2 * PROPOSAL_BYTES, add));
        let mut settled = Vec::new();
        for node in head.lost.iter().chain(&head.forgotten) {
            codec::put(&mut settled, &self.peers.proposals_applied_until(*node));
        }
        codec::put(&mut entry, &(&head, Proposal::version_marker(machine_version, &settled)));
        while let Some(proposal) = leadership.queue.pop_front_if(|_| entry.len() < ENTRY_BYTES) {
            leadership.queue_bytes -= PROPOSAL_BYTES + proposal.bytes.len();
            if ahead.admit(&proposal) {
                codec::put(&mut entry, &proposal.with_bytes(Raw(&proposal.bytes)));
                is_needed = true;
            }
        }
        ahead.origins.retain(|node, _| !head.forgotten.contains(node));
        if is_needed {
            engine.propose(entry);
            leadership.last_interval = interval;
        }
    }

    pub(super) fn plan_membership_change(&mut self, is_tick: bool, now: Now) {
        let (Some(engine), Some(leadership)) = (&self.engine, &self.leadership) else { return };
        if !(is_tick || leadership.is_changing) || !engine.may_propose() || engine.has_pending_conf_change() {
            return;
        }
        let survey = self.survey_replicas(engine, now);
        let step =
            if self.setup.is_placed { self.plan_move(&survey, now) } else { survey.next_step(self.setup.voters) };
        // No sync may have shown yet that the disks are slow. A move is not urgent, so it allows for two of the longest ones.
        let is_move = self.setup.is_placed && survey.leader == Health::Fit;
        let sync_ms = self.usual_sync_ms(now).max(if is_move { STUCK_MS / 2 } else { 0 });
        let (Some(engine), Some(leadership)) = (&mut self.engine, &mut self.leadership) else { return };
        // In a placed group, a learner may wait long for its snapshot.
        let is_near = |(health, id): &(Health, ReplicaId)| {
            *health == Health::Behind && (!self.setup.is_placed || engine.match_index(*id) > 0)
        };
        leadership.is_changing = step.is_some() || survey.learners.iter().any(is_near);
        leadership.stops_since = leadership.stops_since.or(Some(now.at)).filter(|_| survey.would_stop_break_quorum());
        match step {
            Some(PlanStep::Change(change)) => engine.propose_change(change),
            Some(PlanStep::HandOver(to)) => engine.transfer_leadership(to, sync_ms),
            None => {}
        }
    }

    pub(super) fn survey_replicas(&self, engine: &RaftEngine, now: Now) -> ReplicaSurvey {
        let replicas = &engine.log().replicas;
        let [voters, learners] = [&replicas.voters, &replicas.learners].map(|ids| {
            ids.iter()
                .filter(|id| **id != self.replica)
                .map(|id| (self.replica_health(engine, *id, now), *id))
                .collect()
        });
        let leader = match (self.journal.is_stuck(now.at) || self.fit == Fit::Outgrown, self.announces_stop()) {
            (true, _) => Health::Failing,
            (_, true) => Health::Stopping,
            _ => Health::Fit,
        };
        // Add only a replica that supports the current state machine version, or it could not apply the entries.
        let machine_version = self
            .machine
            .applied_version()
            .max(self.leadership.as_ref().and_then(|own| own.machine_version).unwrap_or(0));
        let mut heard = self
            .peers
            .recent_statuses(now.at)
            .filter(|status| status.machine_version >= machine_version)
            .map(|status| status.replica);
        let joiner = heard.find(|replica| replicas.all().all(|id| id != *replica));
        let stops_since = self.leadership.as_ref().and_then(|leadership| leadership.stops_since);
        let are_stops_known = stops_since.is_some_and(|since| now.at >= since + STOPS_MS);
        let stops = replicas.voters.iter().filter_map(|id| Some((self.peers.stopping_since(id.node())?, *id)));
        let first_to_stop = stops.min_by_key(|(since, id)| (*since, std::cmp::Reverse(*id))).map(|(_, id)| id);
        let faster = self.detect_slow_disk(now).map(|slow| slow.fastest);
        let racks = replicas.all().filter_map(|id| Some((id, self.rack_of(id.node())?))).collect();
        let surplus = self.surplus_replicants(now);
        let (is_leader_surplus, faster) =
            (surplus.contains(&self.setup.node), faster.filter(|id| !surplus.contains(&id.node())));
        ReplicaSurvey {
            leader,
            voters,
            learners,
            joiner,
            are_stops_known,
            first_to_stop,
            faster,
            surplus,
            is_leader_surplus,
            leader_rack: self.setup.rack,
            racks,
        }
    }

    fn replica_health(&self, engine: &RaftEngine, replica: ReplicaId, now: Now) -> Health {
        let (node, matched) = (replica.node(), engine.match_index(replica));
        match self.peers.status(node, now.at) {
            _ if self.peers.is_gone(replica, now.at) || !self.peers.is_member(node) => Health::Gone,
            None if self.is_retiring(node, now) => Health::Retiring,
            None if self.peers.silence_ms(node, now.at) >= REPLACE_MS => Health::Failing,
            None if self.peers.last_status(node).is_some_and(|last| last.is_stopping) => Health::Failing,
            None => Health::Silent,
            Some(status) if status.is_stuck => Health::Failing,
            Some(status) if status.is_stopping && self.peers.silence_ms(node, now.at) >= STOPPED_MS => Health::Failing,
            Some(status) if status.is_stopping => Health::Stopping,
            Some(_) if matched > 0 && matched + CAUGHT_UP >= engine.applied => Health::Fit,
            Some(_) => Health::Behind,
        }
    }
}
