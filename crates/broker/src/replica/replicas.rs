//! All participants of one node: one in the undivided group, or one in each of the twelve subgroups (ADR 0087). A participant is
//! a [`Replica`], which may be a guest. Drivers talk only to [`Replicas`].
//!
//! | file | task |
//! |---|---|
//! | `turn`, `envelope` | the turns of the seats that have work, and their frames |
//! | `dividing`, `job`, `operator` | the division: its steps on this node, its journals, its conditions and stages |
//! | `recoveries` | the start from journals, and the wipe |
//! | `first_copies` | the replicas that a new node gets before it is ready |
//! | `imports`, `survey` | imports into all groups, also into those of which this node is a guest |

mod dividing;
mod envelope;
mod first_copies;
mod growth;
mod imports;
mod job;
mod operator;
mod recoveries;
mod survey;
mod turn;

use std::collections::BTreeMap;

use config::Zones;
use consensus::{Bytes, Capacity, Effect, Machine, MemberState, NodeKey, Now, Placement, Setup, StateSize};

use super::buffer_query::{BufferAnswer, BufferQuery};
use super::copies::{DelayedCopyAnswer, DelayedCopyQuery};
use super::instance::{Replica, ReplicaMetrics};
use super::notice::{Notices, WantedEvents};
use super::readers::ReadRuleSource;
use super::request::RequestBatch;
use crate::base::session_group::{SessionGroup, SessionGroups};
use crate::routing::routes::Change;
use dividing::LocalDivision;
use growth::QueueGrowth;
use imports::PendingImports;
pub use job::DivisionJob;
pub use operator::{DivisionRefusal, DivisionStage};
pub use recoveries::Recoveries;
use survey::Survey;
pub use turn::SeatTurn;
use turn::{RouteQueue, SeatInput};

/// The results of one turn of all seats.
#[derive(Default)]
pub struct ReplicasOutput {
    /// The effects of each group, in their order. Ignore the group of an [`Effect::Send`]: the frame itself names its groups.
    pub effects: Vec<(SessionGroup, Vec<Effect>)>,
    /// For [`crate::Shard::receive_notices`], with the number of the shard. A shard must get its notices in this order.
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
    /// Replaces the journal of the whole by twelve journals, in one step that survives a power cut. The driver then recovers
    /// these, and calls [`Replicas::on_divided`]. The whole has no further disk effects.
    Divide(DivisionJob),
    /// Removes the twelve journals. The journal of the whole is empty, and begins at address 0.
    Unite,
}

pub struct Replicas {
    /// The setup of the undivided group. The setup of each subgroup is derived from it.
    setup: Setup,
    /// The participant in the undivided group, or the participants in the twelve subgroups in their order.
    #[allow(clippy::vec_box, reason = "a seat moves to another thread for its turn")]
    seats: Vec<Box<Replica>>,
    /// The inputs of each part that wait for its turn, in the order of `seats`.
    inputs: [SeatInput; SessionGroup::PARTS],
    shards: usize,
    /// The latest values of the driver's setters, which the participants in new subgroups get after a division.
    nodes: Vec<(NodeKey, MemberState)>,
    zones: Option<Zones>,
    read_rule_source: Option<ReadRuleSource>,
    capacity: Capacity,
    growth: QueueGrowth,
    may_found: bool,
    is_stopping: bool,
    is_leaving: bool,
    placement: Placement,
    /// The number of turns in which several seats could run at once.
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
    /// `setup` is that of the whole. [`Replicas::set_nodes`] has to be called before the first turn.
    pub fn new(setup: Setup, recoveries: Recoveries, now: Now) -> Replicas {
        let seats = recoveries.into_seats(setup, now);
        let shards = seats[0].sessions().notices.len();
        let mut replicas = Replicas {
            setup,
            seats,
            inputs: Default::default(),
            shards,
            nodes: Vec::new(),
            zones: None,
            read_rule_source: None,
            capacity: Capacity::default(),
            growth: QueueGrowth::default(),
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
        self.seats_mut().for_each(|seat| seat.set_nodes(nodes, now));
    }

    pub fn set_zones(&mut self, zones: &Zones) {
        self.zones = Some(zones.clone());
        self.seats_mut().for_each(|seat| seat.set_zones(zones));
    }

    /// Sets the ACL for absent sessions. A driver calls it once the ACL is complete, and after each change.
    pub fn set_read_rule_source(&mut self, source: ReadRuleSource) {
        self.seats_mut().for_each(|seat| seat.set_read_rule_source(&source));
        self.read_rule_source = Some(source);
    }

    pub(crate) fn set_wanted_events(&mut self, wanted: WantedEvents) {
        self.seats.iter_mut().for_each(|seat| seat.group.machine_mut().wanted = wanted);
    }

    /// Sets the free disk space and memory of the node.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
        if let [whole] = &mut self.seats[..] {
            whole.set_capacity(self.growth.apply_to(capacity));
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
            self.seats_mut().for_each(|seat| seat.set_may_found(may_found));
        }
    }

    /// Asks for replicated sessions even though the settings do not enable them.
    pub fn request_replication(&mut self) {
        self.setup.is_wanted = true;
        self.seats_mut().for_each(Replica::request_replication);
    }

    /// Takes a batch of requests from a shard of this node.
    pub fn submit(&mut self, mut batch: RequestBatch, now: Now) {
        if batch.has_relays {
            batch.prepend_seen(|group| match self.seat(group) {
                Some(seat) if seat.mode == super::notice::ReplicaMode::Ready && seat.has_routes() => {
                    seat.group.seen_index()
                }
                seat => seat.unwrap_or(&self.seats[0]).group.seen_index() | super::relay::OUT_OF_TOUCH,
            });
        }
        if self.division.has_begun() {
            self.submit_after_begin(batch, now);
        } else if let Some(seat) = self.seat_mut(batch.group) {
            seat.submit(batch, now);
        }
    }

    /// The answer to [`Effect::Sync`].
    pub fn on_synced(&mut self, group: SessionGroup, address: u64) {
        self.seat_mut(group).into_iter().for_each(|seat| seat.on_synced(address));
    }

    /// The answer to [`Effect::Read`].
    pub fn on_read_done(&mut self, group: SessionGroup, ticket: u64, all: Vec<Bytes>) {
        if let Some(seat) = self.seat_mut(group) {
            seat.on_read_done(ticket, all);
        }
    }

    /// The answer to [`Effect::Checkpoint`].
    pub fn checkpoint_written(&mut self, group: SessionGroup, ticket: u64, is_done: bool, now: Now) {
        self.seat_mut(group).into_iter().for_each(|seat| seat.checkpoint_written(ticket, is_done, now));
    }

    /// Sets whether the node is about to stop. Returns true if the other nodes can continue without it.
    pub fn set_stopping(&mut self, is_stopping: bool, now: Now) -> bool {
        self.announce_departure(is_stopping, false, now)
    }

    /// Sets whether the node is about to leave its cluster. Returns true once its replicas have moved to other nodes.
    pub fn set_leaving(&mut self, is_leaving: bool, now: Now) -> bool {
        self.announce_departure(is_leaving, is_leaving, now)
    }

    fn announce_departure(&mut self, is_stopping: bool, is_leaving: bool, now: Now) -> bool {
        (self.is_stopping, self.is_leaving) = (is_stopping, is_leaving);
        let mut is_dispensable = !self.is_division_advancing();
        for seat in self.seats_mut() {
            seat.set_leaving(is_leaving);
            is_dispensable &= seat.set_stopping(is_stopping, now);
        }
        is_dispensable
    }

    /// Starts a query about the copies of delayed messages in one group, see [`Replica::query_copies`].
    pub fn query_copies(&mut self, group: SessionGroup, number: u64, query: DelayedCopyQuery, now: Now) {
        let is_dividing = self.is_dividing();
        match self.seat_mut(group) {
            _ if is_dividing => self.copy_answers.push((number, DelayedCopyAnswer::Unavailable)),
            Some(seat) => seat.query_copies(number, query, now),
            None => self.copy_answers.push((number, DelayedCopyAnswer::NoSuchGroup)),
        }
    }

    pub fn take_copy_answers(&mut self) -> Vec<(u64, DelayedCopyAnswer)> {
        let mut answers = std::mem::take(&mut self.copy_answers);
        self.seats.iter_mut().for_each(|seat| answers.append(&mut seat.take_copy_answers()));
        answers
    }

    /// Starts a query about a buffer in one group, see [`Replica::query_buffer`].
    pub fn query_buffer(&mut self, number: u64, query: BufferQuery, now: Now) {
        let is_dividing = self.is_dividing();
        match self.seat_mut(query.group) {
            _ if is_dividing => self.buffer_answers.push((number, BufferAnswer::Unavailable)),
            Some(seat) => seat.query_buffer(number, query, now),
            None => self.buffer_answers.push((number, BufferAnswer::Regrouped)),
        }
    }

    pub fn take_buffer_answers(&mut self) -> Vec<(u64, BufferAnswer)> {
        let mut answers = std::mem::take(&mut self.buffer_answers);
        self.seats.iter_mut().for_each(|seat| answers.append(&mut seat.take_buffer_answers()));
        answers
    }

    /// Takes the messages that full queues have dropped since the last call.
    pub fn take_drops(&mut self) -> crate::Drops {
        let mut drops = self.seats[0].take_drops();
        self.seats[1..].iter_mut().for_each(|seat| drops.merge(&seat.take_drops()));
        drops
    }

    /// Frees the memory that is left over from a peak.
    pub fn shrink(&mut self) {
        self.seats.iter_mut().for_each(|seat| seat.shrink());
        self.inputs.iter_mut().for_each(|input| input.frames.shrink_to_fit());
    }
}

/// The seats, and facts about all of them.
impl Replicas {
    /// True once this node has opened the twelve subgroups.
    #[inline]
    pub fn is_divided(&self) -> bool {
        self.seats.len() > 1
    }

    pub fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided())
    }

    pub fn seats(&self) -> impl Iterator<Item = (SessionGroup, &Replica)> {
        self.groups().iter().zip(self.seats.iter().map(|seat| &**seat))
    }

    pub fn seat(&self, group: SessionGroup) -> Option<&Replica> {
        self.groups().contains(group).then(|| &*self.seats[position(group)])
    }

    /// Returns a participant in order to give it an input, and schedules it for the next turn.
    pub fn seat_mut(&mut self, group: SessionGroup) -> Option<&mut Replica> {
        self.groups().contains(group).then(|| self.seat_at_mut(position(group)))
    }

    /// The seat of the group that has the session of a client id.
    pub fn seat_for(&self, id: &str) -> &Replica {
        &self.seats[position(SessionGroup::for_key(id.as_bytes(), self.is_divided()))]
    }

    pub fn seat_for_mut(&mut self, id: &str) -> &mut Replica {
        self.seat_at_mut(position(SessionGroup::for_key(id.as_bytes(), self.is_divided())))
    }

    fn seat_at_mut(&mut self, at: usize) -> &mut Replica {
        debug_assert!(position(self.seats[at].session_group) == at, "the seats are in the order of their groups");
        self.inputs[at].is_due = true;
        &mut self.seats[at]
    }

    /// Returns all participants in order to give them an input, and schedules them for the next turn.
    pub(super) fn seats_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.inputs.iter_mut().for_each(|input| input.is_due = true);
        self.seats.iter_mut().map(|seat| &mut **seat)
    }

    /// True once clients may connect after a start or a join, and the cluster can rely on this node.
    pub fn is_ready(&self, now: Now) -> bool {
        self.readiness_by_division().unwrap_or_else(|| {
            self.seats.iter().all(|seat| seat.is_ready(now))
                && !self.division.first_copies.is_some_and(|it| it.may_be_awaited(&self.seats, now))
        })
    }

    /// True while a new node gets its replicas of groups that lack a copy.
    pub fn awaits_first_copies(&self) -> bool {
        self.division.first_copies.is_some_and(|it| it.are_awaited())
    }

    /// True if the next turn may take milliseconds, which is too long to block the clients of a shard.
    pub fn is_busy(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_busy())
    }

    /// True if another running node asks for replicated sessions.
    pub fn is_wanted_by_others(&self, now: Now) -> bool {
        self.seats[0].is_wanted_by_others(now)
    }

    /// Returns whether this node leads the whole, or else the first part; `None` if that group has no leader.
    pub fn is_leader(&self, now: Now) -> Option<bool> {
        self.seats[0].is_leader(now)
    }

    /// True if there may be replicated sessions. A guest cannot know that its group has none.
    pub fn has_sessions(&self) -> bool {
        self.seats().any(|(group, seat)| !seat.sessions().is_empty() || (group.is_part() && seat.is_guest()))
    }

    /// False while the Raft log uses the state machine version of release 0.2.
    pub fn supports_extensions(&self) -> bool {
        self.is_divided() || self.seats[0].sessions().supports_extensions()
    }

    /// The size of all replicas on this node.
    pub fn size(&self) -> StateSize {
        self.seats.iter().map(|seat| seat.sessions().size()).fold(StateSize::default(), |all, one| StateSize {
            image: all.image + one.image,
            blobs: all.blobs + one.blobs,
            backlog: all.backlog + one.backlog,
            memory: all.memory + one.memory,
        })
    }

    /// The metrics of each group; none while no node asks for replicated sessions or has any.
    pub fn metrics(&self, now: Now) -> Vec<(SessionGroup, ReplicaMetrics)> {
        self.seats().filter_map(|(group, seat)| Some((group, seat.metrics(now)?))).collect()
    }

    fn is_member(&self, node: NodeKey) -> bool {
        self.nodes
            .iter()
            .any(|(known, state)| *known == node && !matches!(state, MemberState::Gone | MemberState::Absent))
    }
}

/// The position of a group among the seats.
fn position(group: SessionGroup) -> usize {
    group.index().saturating_sub(1)
}
