//! The steps of one node in the division (decisions/replication.md#twelve-session-groups).
//!
//! 1. The undivided group applies `Begin`. The shards sort their next requests into the subgroups, and those batches wait here.
//! 2. Each node proposes `Closed` behind the last requests of its shards. The leader then proposes `End`.
//! 3. The undivided group applies `End`. Later proposals are void. The driver writes twelve journals, and the subgroups open from them.
//! 4. A node that misses `End` hears of it from the others. It drops its state, and opens the subgroups as their guest.
//!
//! Each step follows from the state of the undivided group, so a restart or another Raft history repeats what is missing.

use std::collections::VecDeque;

use consensus::{Bytes, Effect, Ending, NodeKey, Now, Recovery};
use model::routing::routes::{Change, RouteKnowledge};
use model::timing::replica::{CLOSE_MS, LATE_OPENING_MS, OLD_ROUTES_MS, TELL_MS};
use model::{SessionGroup, SessionGroups};

use super::first_copies::FirstCopies;
use super::job::DivisionJob;
use super::operator::DivisionStage;
use super::recoveries::Recoveries;
use super::{LayoutChange, Replicas};
use crate::division::{DivideStep, DivisionAck, DivisionProgress};
use crate::import::proposal::sort_into_parts;
use crate::instance::ProposalOrigin;
use crate::notice::{Notice, Notices, ReplicaMode};
use crate::request::{Extension, Request, RequestBatch};
use crate::route_feed::forget_routes;
use crate::sessions::Sessions;

/// Maximum bytes of the frames for subgroups that arrive before this node has opened them. They are kept because a lost request
/// for votes would cost a second election.
const EARLY_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct LocalDivision {
    pub stage: DivisionStage,
    /// True if this node divides a Raft log that no client has used.
    pub is_wanted: bool,
    /// True if the Raft log was unused when this process first saw it; `None` until then.
    was_unused: Option<bool>,
    /// True once the node has reported that it is ready. It then stays ready during the division, and while replicas move.
    was_ready: bool,
    pub needs_turn: bool,
    pub first_copies: Option<FirstCopies>,
    /// The time at which `Closing` or `Opening` began.
    since: u64,
    /// For each shard: its last acknowledgement of a step, and its batches that wait for the subgroups to open. The shards limit
    /// the size of these batches.
    shards: Vec<(DivisionAck, Vec<RequestBatch>)>,
    early_envelopes: VecDeque<(NodeKey, Bytes)>,
    early_bytes: usize,
    /// The time at which this node stops trusting its routes, see [`LATE_OPENING_MS`]; `u64::MAX` once it has done so.
    late_at: Option<u64>,
    /// True if the connections survive the division: the shards have seen all entries of the undivided group, and it has
    /// confirmed all their requests.
    keeps_connections: bool,
    /// *Void* requests: the undivided group has ended without confirming them. They go to the subgroups unless a client will
    /// repeat them.
    void: Vec<Bytes>,
    /// The proposals that this node has saved from other Raft histories.
    pub salvaged: Vec<Vec<u8>>,
}

impl LocalDivision {
    pub fn new(shards: usize) -> LocalDivision {
        LocalDivision { shards: (0..shards).map(|_| Default::default()).collect(), ..LocalDivision::default() }
    }

    pub fn request(&mut self) {
        self.stage = self.stage.max(DivisionStage::Requested);
    }

    /// True once the shards have been told to address their requests to the subgroups.
    #[inline]
    pub fn has_begun(&self) -> bool {
        self.stage >= DivisionStage::Closing
    }

    pub fn is_writing(&self) -> bool {
        self.stage == DivisionStage::Writing
    }
}

impl Replicas {
    /// True while the undivided group takes no new requests, and the subgroups are not open yet.
    pub(super) fn is_dividing(&self) -> bool {
        self.division.has_begun() && !self.is_divided()
    }

    /// True while a division is in progress and does not lack a quorum, so that the subgroups will open soon.
    pub(super) fn is_division_advancing(&self) -> bool {
        match self.division.stage {
            DivisionStage::Requested | DivisionStage::Closing => {
                (self.participants[0].mode == ReplicaMode::Ready && !self.awaits_second_voter())
                    || self.participants[0].group.ending() != Ending::Open
            }
            stage => stage == DivisionStage::Writing,
        }
    }

    /// True while only one of several members votes. A node that misses `End` drops its copy of the messages, which may be the
    /// only intact one.
    pub(super) fn awaits_second_voter(&self) -> bool {
        let undivided = &self.participants[0];
        undivided.group.voter_nodes().count() < self.setup.voters.min(2)
            && self.nodes.iter().any(|(_, state)| state.is_member())
            && !undivided.sessions().is_unused()
    }

    /// Overrides the readiness of the node: a starting node waits for a running division, and a ready node stays ready. `None` if
    /// the participants decide.
    pub(super) fn readiness_by_division(&self) -> Option<bool> {
        match self.division.stage {
            DivisionStage::Undivided => {
                (self.participants[0].group.ending() != Ending::Open).then_some(self.division.was_ready)
            }
            _ if self.division.was_ready => Some(true),
            _ => self.is_division_advancing().then_some(false),
        }
    }

    pub(super) fn start_divided(&mut self) {
        self.notify_shards(|| Notice::Dividing);
        self.notify_shards(|| Notice::Divided);
        self.division.stage = DivisionStage::Divided;
        // A subgroup takes all QoS 1 and 2 messages from its first turn on, until it has its routes.
        self.routes.push(SessionGroups::NONE, forget_routes(SessionGroup::UNDIVIDED));
    }

    pub(super) fn submit_after_begin(&mut self, mut batch: RequestBatch, now: Now) {
        let (shard, is_open) = (usize::from(batch.shard), self.is_divided());
        let Some((ack, waiting)) = self.division.shards.get_mut(shard) else { return };
        *ack = std::mem::take(&mut batch.division).max(*ack);
        if batch.group.is_subgroup() && (!is_open || *ack < DivisionAck::Divided) {
            return waiting.push(batch);
        }
        if !batch.group.is_subgroup() && self.division.stage >= DivisionStage::Writing {
            self.division.void.push(batch.requests.into());
            self.repeat_void_requests();
            return self.submit_waiting_batches(shard, now);
        }
        self.submit_waiting_batches(shard, now);
        if let Some(participant) = self.participant_mut(batch.group) {
            participant.submit(batch, now);
        }
    }

    /// Proposes the void requests to the subgroups once these are open, except the requests that clients will repeat.
    fn repeat_void_requests(&mut self) {
        let void = if self.is_divided() { std::mem::take(&mut self.division.void) } else { Vec::new() };
        for (subgroup, requests) in void.iter().flat_map(|requests| sort_into_parts(requests)) {
            self.participant_at_mut(super::position(subgroup)).group.propose(ProposalOrigin::Replica, requests);
        }
    }

    fn submit_waiting_batches(&mut self, shard: usize, now: Now) {
        if self.is_divided() && self.division.shards[shard].0 == DivisionAck::Divided {
            for batch in std::mem::take(&mut self.division.shards[shard].1) {
                debug_assert!(batch.group.is_subgroup(), "only the batches for subgroups wait");
                self.participant_at_mut(super::position(batch.group)).submit(batch, now);
            }
        }
    }

    /// Makes the next step after a turn of the undivided group.
    pub(super) fn advance_division(&mut self, now: Now) {
        debug_assert!(!self.is_divided(), "a cluster is divided only once");
        self.division.needs_turn = false;
        let undivided = &self.participants[0];
        let (ending, progress) = (undivided.group.ending(), &undivided.sessions().division.progress);
        if !self.division.has_begun() && (*progress != DivisionProgress::Undivided || ending != Ending::Open) {
            (self.division.stage, self.division.since) = (DivisionStage::Closing, now.at);
            self.notify_shards(|| Notice::Dividing);
        }
        if self.division.has_begun() && self.division.late_at.is_some_and(|at| at <= now.at) {
            self.division.late_at = Some(u64::MAX);
            self.routes
                .push(SessionGroups::NONE, vec![Change::Knowledge(SessionGroup::UNDIVIDED, RouteKnowledge::Awaited)]);
        }
        match (self.division.stage, ending) {
            (DivisionStage::Undivided, _) => self.divide_if_unused(now),
            (DivisionStage::Requested | DivisionStage::Closing, Ending::Open) => self.propose_next_step(now),
            (DivisionStage::Closing, Ending::Reached | Ending::Missed) => self.end_undivided(now),
            _ => {}
        }
    }

    fn divide_if_unused(&mut self, now: Now) {
        let (undivided, division) = (&self.participants[0], &mut self.division);
        if division.is_wanted && undivided.group.applied_index() > 0 {
            let was_unused = *division.was_unused.get_or_insert_with(|| undivided.sessions().is_unused());
            if was_unused && undivided.mode == ReplicaMode::Ready {
                division.request();
                return self.propose_next_step(now);
            }
        }
        division.was_ready = division.was_ready || undivided.is_ready(now);
    }

    fn propose_next_step(&mut self, now: Now) {
        let awaits_voter = self.awaits_second_voter();
        let (undivided, node) = (&mut self.participants[0], self.setup.node);
        let has_closed = self.division.shards.iter().all(|(ack, _)| *ack >= DivisionAck::Dividing);
        let step = match &undivided.sessions().division.progress {
            DivisionProgress::Undivided if !awaits_voter => DivideStep::Begin,
            DivisionProgress::Closing(closed) if !closed.contains(&node) && has_closed => DivideStep::Closed,
            DivisionProgress::Closing(closed) if closed.contains(&node) && undivided.is_leader(now) == Some(true) => {
                let is_ready = |node: &NodeKey| closed.contains(node) && undivided.group.is_replicated_to(*node);
                let awaits_node = !undivided.running.iter().all(is_ready);
                let waited = now.at.saturating_sub(self.division.since);
                if (awaits_node && waited < CLOSE_MS) || awaits_voter {
                    return;
                }
                DivideStep::End
            }
            _ => return,
        };
        let mut request = Vec::new();
        Extension::Divide(step).encode_into(&mut request);
        if undivided.group.unconfirmed_proposals().all(|(_, requests)| *requests != request) {
            undivided.group.propose(ProposalOrigin::Replica, request);
            self.division.needs_turn = true;
        }
    }

    /// Asks the driver to write the twelve journals, and tells the shards that the undivided group has ended.
    fn end_undivided(&mut self, now: Now) {
        debug_assert!(self.out.layout.is_none(), "the driver gets one change of the journals at a time");
        let (undivided, division) = (&mut self.participants[0], &mut self.division);
        let job = undivided.group.division(now).map(|end| DivisionJob::new(end, undivided.sessions()));
        // A shard that has not acknowledged the division may still have requests in flight to the undivided group.
        let has_closed = division.shards.iter().all(|(ack, _)| *ack >= DivisionAck::Dividing);
        division.keeps_connections = job.is_some() && has_closed && undivided.group.has_caught_up_since_start();
        for (origin, requests) in undivided.group.unconfirmed_proposals() {
            match origin {
                ProposalOrigin::Shard { .. } if !requests.is_empty() => {
                    division.keeps_connections = false;
                    // Keep the requests, as they may adopt a session. Its shard no longer has the messages, and no client would
                    // repeat them.
                    division.void.push(requests.clone());
                }
                ProposalOrigin::Replica | ProposalOrigin::Upkeep => division.void.push(requests.clone()),
                _ => {}
            }
        }
        (division.stage, division.salvaged) = (DivisionStage::Writing, undivided.group.take_salvaged());
        undivided.abandon_queries();
        self.copy_answers.append(&mut undivided.take_copy_answers());
        self.buffer_answers.append(&mut undivided.abandon_buffer_queries());
        if job.is_none() {
            self.routes
                .push(SessionGroups::NONE, vec![Change::Knowledge(SessionGroup::UNDIVIDED, RouteKnowledge::Awaited)]);
        }
        if !self.division.keeps_connections {
            self.notify_shards(|| Notice::Reset);
        }
        self.notify_shards(|| Notice::Divided);
        self.out.layout = Some(LayoutChange::Divide(job.unwrap_or(DivisionJob::EMPTY)));
    }

    /// Takes the twelve journals of [`LayoutChange::Divide`], in their order. A turn has to follow.
    pub fn on_divided(&mut self, subgroups: Vec<Recovery<Sessions>>, now: Now) {
        if !self.division.is_writing() {
            return;
        }
        let mut recoveries = Recoveries::Subgroups(subgroups);
        recoveries.add_salvaged(std::mem::take(&mut self.division.salvaged));
        let (drops, end) = (self.take_drops(), self.participants[0].group.log_end());
        self.participants = recoveries.into_participants(self.setup, now);
        self.participants[0].group.machine_mut().drops = drops;
        (self.division.stage, self.division.since) = (DivisionStage::Opening, now.at);
        for (participant, input) in self.participants.iter_mut().zip(&mut self.inputs) {
            input.is_due = true;
            participant.set_nodes(&self.nodes, now);
            self.zones.iter().for_each(|zones| participant.set_zones(zones));
            self.queue_limit_source.iter().for_each(|source| participant.set_queue_limit_source(source));
            self.read_rule_source.iter().for_each(|source| participant.set_read_rule_source(source));
            end.iter().for_each(|end| participant.group.learn_end(end, now));
            participant.group.set_may_bootstrap(self.may_found);
            participant.group.set_leaving(self.is_leaving);
            participant.group.set_stopping(self.is_stopping);
            if !self.division.keeps_connections {
                participant.propose(&Request::Reset);
            }
        }
        self.division.first_copies = FirstCopies::begin(&self.participants, now);
        self.repeat_void_requests();
        self.repeat_void_imports();
        (0..self.shards).for_each(|shard| self.submit_waiting_batches(shard, now));
        for (from, envelope) in std::mem::take(&mut self.division.early_envelopes) {
            self.open_envelope(from, &envelope, now);
        }
    }

    /// Removes the routes of the undivided group once the subgroups have their own.
    pub(super) fn finish_division(&mut self, now: Now) {
        debug_assert!(
            self.division.stage >= DivisionStage::Opening,
            "the subgroups run only after their journals are written"
        );
        self.division.needs_turn = false;
        self.division.first_copies = self.division.first_copies.and_then(|it| it.update(&self.participants, now));
        self.division.was_ready = self.is_ready(now);
        if self.division.stage != DivisionStage::Opening {
            return;
        }
        let are_open = self
            .participants
            .iter()
            .all(|participant| participant.has_routes() && participant.mode == ReplicaMode::Ready);
        if are_open || now.at >= self.division.since + OLD_ROUTES_MS {
            self.division.stage = DivisionStage::Divided;
            self.routes.push(SessionGroups::NONE, forget_routes(SessionGroup::UNDIVIDED));
        }
    }

    /// Keeps frames for the subgroups from a member that has opened them before this node.
    pub(super) fn receive_early_envelope(&mut self, from: NodeKey, envelope: &Bytes, now: Now) {
        // Activate the undivided group so that it sends statuses. The member answers a status with the end of the Raft log.
        self.participants[0].group.request_group();
        self.division.late_at.get_or_insert(now.at + LATE_OPENING_MS);
        let LocalDivision { early_envelopes, early_bytes, .. } = &mut self.division;
        early_envelopes.push_back((from, envelope.clone()));
        *early_bytes += envelope.len() + size_of::<(NodeKey, Bytes)>();
        while let Some((_, oldest)) = early_envelopes.pop_front_if(|_| *early_bytes > EARLY_BYTES_MAX) {
            *early_bytes -= oldest.len() + size_of::<(NodeKey, Bytes)>();
        }
    }

    /// Tells a member that still sends frames of the undivided group that this group has ended.
    pub(super) fn tell_of_division(&mut self, node: NodeKey, now: Now) {
        if self.told_of_end.get(&node).is_none_or(|at| now.at >= at + TELL_MS)
            && let Some(frame) = self.participants.iter().find_map(|participant| participant.group.end_frame())
        {
            self.told_of_end.insert(node, now.at);
            self.out.effects.push((SessionGroup::UNDIVIDED, vec![Effect::Send(node, frame)]));
        }
    }

    pub(super) fn notify_shards(&mut self, notice: impl Fn() -> Notice) {
        let notices = (0..self.shards).map(|shard| (shard, Notices::new(SessionGroup::UNDIVIDED, vec![notice()])));
        self.out.notices.extend(notices);
    }
}
