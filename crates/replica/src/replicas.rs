//! All participants of one node: one in the undivided group, or one in each of the twelve subgroups (decisions/replication.md#twelve-session-groups).
//! A participant is a [`Replica`], which may be a guest. Drivers talk only to [`Replicas`].
//!
//! | file | task |
//! |---|---|
//! | `turn`, `envelope` | the turns of the participants that have work, and their frames |
//! | `dividing`, `job`, `operator` | the division: its steps on this node, its journals, its conditions and stages |
//! | `recoveries` | the start from journals, and the wipe |
//! | `first_copies` | the replicas that a new node gets before it is ready |
//! | `imports`, `survey` | imports into all groups, also into those of which this node is a guest |

mod abandoned;
mod dividing;
mod envelope;
mod first_copies;
mod growth;
mod held_filters;
mod imports;
mod job;
mod operator;
mod recoveries;
mod survey;
mod turn;

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Zones;
use consensus::{
    Bytes, Capacity, Effect, Machine, MemberState, NodeKey, Now, Placement, ReplicaBudget, Setup, StateSize,
};
use model::abandoned::SizeCap;
use model::queue_step::TraceScope;
use model::routing::routes::Change;
use model::{QueueLimitSource, SessionGroup, SessionGroups};

use crate::buffer_query::{BufferAnswer, BufferQuery};
use crate::copies::{DelayedCopyAnswer, DelayedCopyQuery};
use crate::instance::{Replica, ReplicaMetrics};
use crate::notice::{Notices, WantedEvents};
use crate::readers::ReadRuleSource;
use crate::request::RequestBatch;
use crate::shortage::census::Census;
use dividing::LocalDivision;
use growth::QueueGrowth;
use held_filters::HeldFilters;
use imports::PendingImports;
pub use job::DivisionJob;
pub use operator::{DivisionRefusal, DivisionStage};
pub use recoveries::Recoveries;
use survey::Survey;
pub use turn::ParticipantTurn;
use turn::{ParticipantInput, RouteQueue};

/// The results of one turn of all participants.
#[derive(Default)]
pub struct ReplicasOutput {
    /// The effects of each group, in their order. Ignore the group of an [`Effect::Send`]: the frame itself names its groups.
    pub effects: Vec<(SessionGroup, Vec<Effect>)>,
    /// For `Shard::handle_notices`, with the number of the shard. A shard must get its notices in this order.
    pub notices: Vec<(usize, Notices)>,
    /// Changes of `Interest` that become visible together. If there are any, call [`Replicas::on_routes_visible`] once all
    /// shards see them.
    pub routes: Vec<Change>,
    /// The number of proposals of [`Replicas::import`] that have been applied.
    pub imported: usize,
    /// A change of the set of journals, which follows the effects.
    pub layout: Option<LayoutChange>,
}

pub enum LayoutChange {
    /// Replaces the journal of the undivided group by twelve journals, in one step that survives a power cut. The driver then
    /// recovers these, and calls [`Replicas::on_divided`]. The undivided group has no further disk effects.
    Divide(DivisionJob),
    /// Removes the twelve journals. The journal of the undivided group is empty, and begins at address 0.
    Unite,
}

pub struct Replicas {
    /// The setup of the undivided group. The setup of each subgroup is derived from it.
    setup: Setup,
    /// The participant in the undivided group, or the participants in the twelve subgroups in their order.
    #[allow(clippy::vec_box, reason = "a participant moves to another thread for its turn")]
    participants: Vec<Box<Replica>>,
    /// The inputs of each subgroup that wait for its turn, in the order of `participants`.
    inputs: [ParticipantInput; SessionGroup::SUBGROUPS],
    shards: usize,
    /// The latest values of the driver's setters, which the participants in new subgroups get after a division.
    nodes: Vec<(NodeKey, MemberState)>,
    zones: Option<Zones>,
    read_rule_source: Option<ReadRuleSource>,
    queue_limit_source: Option<QueueLimitSource>,
    capacity: Capacity,
    growth: QueueGrowth,
    /// One for each resource that can be short.
    censuses: [Census; 2],
    held_filters: HeldFilters,
    size_caps: [SizeCap; 2],
    budget: ReplicaBudget,
    may_found: bool,
    is_stopping: bool,
    is_leaving: bool,
    placement: Placement,
    /// The number of turns in which several participants could run at once.
    parallel_turns: usize,
    routes: RouteQueue,
    division: LocalDivision,
    imports: PendingImports,
    survey: Option<Survey>,
    /// The time at which each undivided node was last told of the division.
    told_of_end: BTreeMap<NodeKey, u64>,
    copy_answers: Vec<(u64, DelayedCopyAnswer)>,
    buffer_answers: Vec<(u64, BufferAnswer)>,
    /// The output that inputs have caused. The next turn returns it first.
    out: ReplicasOutput,
}

/// Inputs.
impl Replicas {
    /// `setup` is that of the undivided group. [`Replicas::set_nodes`] has to be called before the first turn.
    pub fn new(setup: Setup, recoveries: Recoveries, now: Now) -> Replicas {
        let participants = recoveries.into_participants(setup, now);
        let shards = participants[0].sessions().notices.len();
        let mut replicas = Replicas {
            setup,
            participants,
            inputs: Default::default(),
            shards,
            nodes: Vec::new(),
            zones: None,
            read_rule_source: None,
            queue_limit_source: None,
            capacity: Capacity::default(),
            growth: QueueGrowth::default(),
            censuses: Default::default(),
            held_filters: HeldFilters::default(),
            size_caps: Default::default(),
            budget: ReplicaBudget::default(),
            may_found: true,
            is_stopping: false,
            is_leaving: false,
            placement: Placement::default(),
            parallel_turns: 0,
            routes: RouteQueue::default(),
            division: LocalDivision::new(shards),
            imports: PendingImports::default(),
            survey: None,
            told_of_end: BTreeMap::new(),
            copy_answers: Vec::new(),
            buffer_answers: Vec::new(),
            out: ReplicasOutput::default(),
        };
        if replicas.is_divided() {
            replicas.start_divided();
        }
        replicas
    }

    /// Sets all other nodes that the cluster knows of.
    pub fn set_nodes(&mut self, nodes: &[(NodeKey, MemberState)], now: Now) {
        self.nodes = nodes.to_vec();
        self.told_of_end.retain(|node, _| nodes.iter().any(|(known, _)| known == node));
        self.participants_mut().for_each(|participant| participant.set_nodes(nodes, now));
    }

    pub fn set_zones(&mut self, zones: &Zones) {
        self.zones = Some(zones.clone());
        self.participants_mut().for_each(|participant| participant.set_zones(zones));
    }

    /// Sets the ACL for absent sessions. A driver calls it once the ACL is complete, and after each change.
    pub fn set_read_rule_source(&mut self, source: ReadRuleSource) {
        self.participants_mut().for_each(|participant| participant.set_read_rule_source(&source));
        self.read_rule_source = Some(source);
    }

    /// Sets the queue limits of tenants for absent sessions. A driver calls it again after each change.
    pub fn set_queue_limit_source(&mut self, source: QueueLimitSource) {
        self.participants_mut().for_each(|participant| participant.set_queue_limit_source(&source));
        self.queue_limit_source = Some(source);
    }

    pub fn set_wanted_events(&mut self, wanted: WantedEvents, traced: Option<&Arc<TraceScope>>) {
        for participant in self.participants.iter_mut() {
            participant.group.machine_mut().set_wanted_events(wanted, traced);
        }
    }

    /// Sets the free disk space and memory of the node.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
        if let [undivided] = &mut self.participants[..] {
            undivided.group.set_capacity(self.growth.apply_to(capacity));
        }
    }

    /// Sets the fields of [`Capacity`] that describe the journal of one subgroup.
    pub fn set_journal_state(&mut self, group: SessionGroup, journal_bytes: u64, is_writable: bool) {
        if let Some(input) = group.index().checked_sub(1).map(|at| &mut self.inputs[at]) {
            input.journal = Some((journal_bytes, is_writable));
        }
    }

    /// See [`Replica::set_may_found`].
    pub fn set_may_found(&mut self, may_found: bool) {
        if std::mem::replace(&mut self.may_found, may_found) != may_found {
            self.participants_mut().for_each(|participant| participant.group.set_may_bootstrap(may_found));
        }
    }

    /// Asks for replicated sessions even though the settings do not enable them.
    pub fn request_replication(&mut self) {
        self.setup.is_wanted = true;
        self.participants_mut().for_each(|participant| participant.group.request_group());
    }

    /// Takes a batch of requests from a shard of this node.
    pub fn submit(&mut self, mut batch: RequestBatch, now: Now) {
        if batch.has_relays {
            batch.prepend_seen(|group| match self.participant(group) {
                Some(participant)
                    if participant.mode == crate::notice::ReplicaMode::Ready && participant.has_routes() =>
                {
                    participant.group.seen_index()
                }
                participant => {
                    participant.unwrap_or(&self.participants[0]).group.seen_index()
                        | crate::relays::formats::OUT_OF_TOUCH
                }
            });
        }
        if self.division.has_begun() {
            self.submit_after_begin(batch, now);
        } else if let Some(participant) = self.participant_mut(batch.group) {
            participant.submit(batch, now);
        }
    }

    /// The answer to [`Effect::Sync`].
    pub fn on_synced(&mut self, group: SessionGroup, address: u64) {
        self.participant_mut(group).into_iter().for_each(|participant| participant.group.synced(address));
    }

    /// The answer to [`Effect::Read`].
    pub fn on_read_done(&mut self, group: SessionGroup, ticket: u64, all: Vec<Bytes>) {
        if let Some(participant) = self.participant_mut(group) {
            participant.group.complete_read(ticket, all);
        }
    }

    /// The answer to [`Effect::Checkpoint`].
    pub fn checkpoint_written(&mut self, group: SessionGroup, ticket: u64, is_done: bool, now: Now) {
        if let Some(participant) = self.participant_mut(group) {
            participant.group.checkpoint_written(ticket, is_done, now);
        }
    }

    /// Sets whether the node is about to stop. Returns true if the other nodes can continue without it.
    pub fn set_stopping(&mut self, is_stopping: bool, now: Now) -> bool {
        self.announce_departure(is_stopping, false, now)
    }

    /// The worst harm to a group if this stopping node exits now.
    pub fn risk_of_exit(&self, now: Now) -> consensus::StopRisk {
        self.participants.iter().map(|participant| participant.group.risk_of_exit(now)).max().unwrap_or_default()
    }

    /// Sets whether the node is about to leave its cluster. Returns true once its replicas have moved to other nodes.
    pub fn set_leaving(&mut self, is_leaving: bool, now: Now) -> bool {
        self.announce_departure(is_leaving, is_leaving, now)
    }

    fn announce_departure(&mut self, is_stopping: bool, is_leaving: bool, now: Now) -> bool {
        (self.is_stopping, self.is_leaving) = (is_stopping, is_leaving);
        let mut is_dispensable = !self.is_division_advancing();
        for participant in self.participants_mut() {
            participant.group.set_leaving(is_leaving);
            participant.group.set_stopping(is_stopping);
            is_dispensable &= participant.group.is_ready_to_stop(now);
        }
        is_dispensable
    }

    /// Starts a query about the copies of delayed messages in one group, see [`Replica::query_copies`].
    pub fn query_copies(&mut self, group: SessionGroup, number: u64, query: DelayedCopyQuery, now: Now) {
        let is_dividing = self.is_dividing();
        match self.participant_mut(group) {
            _ if is_dividing => self.copy_answers.push((number, DelayedCopyAnswer::Unavailable)),
            Some(participant) => participant.query_copies(number, query, now),
            None => self.copy_answers.push((number, DelayedCopyAnswer::NoSuchGroup)),
        }
    }

    pub fn take_copy_answers(&mut self) -> Vec<(u64, DelayedCopyAnswer)> {
        let mut answers = std::mem::take(&mut self.copy_answers);
        self.participants.iter_mut().for_each(|participant| answers.append(&mut participant.take_copy_answers()));
        answers
    }

    /// Starts a query about a buffer in one group, see [`Replica::query_buffer`].
    pub fn query_buffer(&mut self, number: u64, query: BufferQuery, now: Now) {
        let is_dividing = self.is_dividing();
        match self.participant_mut(query.group) {
            _ if is_dividing => self.buffer_answers.push((number, BufferAnswer::Unavailable)),
            Some(participant) => participant.query_buffer(number, query, now),
            None => self.buffer_answers.push((number, BufferAnswer::Regrouped)),
        }
    }

    pub fn take_buffer_answers(&mut self) -> Vec<(u64, BufferAnswer)> {
        let mut answers = std::mem::take(&mut self.buffer_answers);
        self.participants.iter_mut().for_each(|participant| answers.append(&mut participant.take_buffer_answers()));
        answers
    }

    /// See [`consensus::Group::smallest_disk`].
    pub fn smallest_disk(&self, now: Now) -> u64 {
        self.participants[0].group.smallest_disk(now)
    }

    /// Takes the messages that full queues have dropped since the last call.
    pub fn take_drops(&mut self) -> model::drops::Drops {
        let mut drops = self.participants[0].take_drops();
        self.participants[1..].iter_mut().for_each(|participant| drops.merge(&participant.take_drops()));
        drops
    }

    /// Frees the memory that is left over from a peak.
    pub fn shrink(&mut self) {
        self.participants.iter_mut().for_each(|participant| participant.shrink());
        self.inputs.iter_mut().for_each(|input| input.frames.shrink_to_fit());
    }
}

/// The participants, and facts about all of them.
impl Replicas {
    /// True once this node has opened the twelve subgroups.
    #[inline]
    pub fn is_divided(&self) -> bool {
        self.participants.len() > 1
    }

    pub fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided())
    }

    pub fn participants(&self) -> impl Iterator<Item = (SessionGroup, &Replica)> {
        self.groups().iter().zip(self.participants.iter().map(|participant| &**participant))
    }

    pub fn participant(&self, group: SessionGroup) -> Option<&Replica> {
        self.groups().contains(group).then(|| &*self.participants[position(group)])
    }

    /// Returns a participant in order to give it an input, and schedules it for the next turn.
    pub fn participant_mut(&mut self, group: SessionGroup) -> Option<&mut Replica> {
        self.groups().contains(group).then(|| self.participant_at_mut(position(group)))
    }

    /// The participant of the group that has the session of a client id.
    pub fn participant_for(&self, id: &str) -> &Replica {
        &self.participants[position(SessionGroup::for_key(id.as_bytes(), self.is_divided()))]
    }

    pub fn participant_for_mut(&mut self, id: &str) -> &mut Replica {
        self.participant_at_mut(position(SessionGroup::for_key(id.as_bytes(), self.is_divided())))
    }

    fn participant_at_mut(&mut self, at: usize) -> &mut Replica {
        debug_assert!(
            position(self.participants[at].session_group) == at,
            "the participants are in the order of their groups"
        );
        self.inputs[at].is_due = true;
        &mut self.participants[at]
    }

    /// Returns all participants in order to give them an input, and schedules them for the next turn.
    pub(crate) fn participants_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.inputs.iter_mut().for_each(|input| input.is_due = true);
        self.participants.iter_mut().map(|participant| &mut **participant)
    }

    /// True once clients may connect after a start or a join, and the cluster can rely on this node.
    pub fn is_ready(&self, now: Now) -> bool {
        self.readiness_by_division().unwrap_or_else(|| {
            self.participants.iter().all(|participant| participant.is_ready(now))
                && !self.division.first_copies.is_some_and(|it| it.may_be_awaited(&self.participants, now))
        })
    }

    /// True while a new node gets its replicas of groups that lack a copy.
    pub fn awaits_first_copies(&self) -> bool {
        self.division.first_copies.is_some_and(|it| it.are_awaited())
    }

    /// True if the next turn may take milliseconds, which is too long to block the clients of a shard.
    pub fn is_busy(&self) -> bool {
        self.participants.iter().any(|participant| participant.is_busy())
    }

    /// True if another running node asks for replicated sessions.
    pub fn is_wanted_by_others(&self, now: Now) -> bool {
        self.participants[0].group.is_wanted_by_others(now)
    }

    /// Returns whether this node leads the undivided group, or else the first subgroup; `None` if that group has no leader.
    pub fn is_leader(&self, now: Now) -> Option<bool> {
        self.participants[0].is_leader(now)
    }

    /// True if there may be replicated sessions. A guest cannot know that its group has none.
    pub fn has_sessions(&self) -> bool {
        self.participants().any(|(group, participant)| {
            !participant.sessions().is_empty() || (group.is_subgroup() && participant.is_guest())
        })
    }

    /// True once a Raft log exists.
    pub fn has_log(&self) -> bool {
        self.is_divided() || self.participants[0].has_log()
    }

    /// The outlook of the node as a whole, and the number of retiring members; `None` without a Raft log. A node whose own disk
    /// is the quorum of all groups counts as alone.
    pub fn quorum(&self, now: Now) -> Option<(consensus::CommitOutlook, usize)> {
        use consensus::CommitOutlook::{Alone, Reachable};
        let first = self.participants.first().filter(|it| it.mode != crate::notice::ReplicaMode::Off)?;
        let outlook = match self.participants.iter().any(|it| it.outlook == Some(Reachable)) {
            true if self.participants.iter().all(|it| it.group.is_only_node()) => Alone,
            true => Reachable,
            false => first.outlook.unwrap_or_default(),
        };
        Some((outlook, first.group.retiring_count(now)))
    }

    /// The size of all replicas on this node.
    pub fn size(&self) -> StateSize {
        self.participants.iter().fold(StateSize::default(), |all, one| all + one.sessions().size())
    }

    /// The metrics of each group; none while no node asks for replicated sessions or has any.
    pub fn metrics(&self, now: Now) -> Vec<(SessionGroup, ReplicaMetrics)> {
        self.participants().filter_map(|(group, participant)| Some((group, participant.metrics(now)?))).collect()
    }

    fn is_member(&self, node: NodeKey) -> bool {
        self.nodes
            .iter()
            .any(|(known, state)| *known == node && !matches!(state, MemberState::Gone | MemberState::Absent))
    }
}

/// The position of a group among the participants.
fn position(group: SessionGroup) -> usize {
    group.index().saturating_sub(1)
}
