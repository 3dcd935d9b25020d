//! A *participant* is one node in one session group, with a replica or as a guest. It connects the node's shards with Raft.

mod basics;
mod lag;
mod lookups;
mod mode;
mod notify;
mod routes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use consensus::{
    Bytes, CommitOutlook, Effect, Ending, Fork, Group, GroupReport, Machine, MemberState, NodeKey, Now, ProposalTag,
    Recovery, Setup,
};
use model::SessionGroup;
use model::collections::shrink::Shrink;
use model::routing::routes::{Change, RouteKnowledge};
use model::timing::replica::{LOAN_MS, ROUTES_MS, START_MS, SWEEP_STEP_MS};

use crate::buffers::BufferConsumers;
use crate::copies::BackupCopyState;
use crate::declared::timeouts::WorkerWatch;
use crate::id_filter::IdFilter;
use crate::notice::{Notice, Notices, ReplicaMode};
use crate::queues::room::QueueRoom;
use crate::queues::sweep::{QueueMetrics, Sweep, TopQueues};
use crate::remote::state::Remote;
use crate::remote::wire::{self, Call};
use crate::request::{Extension, RequestBatch, has_only_node_reports, has_subscription, withdraw_refused};
use crate::route_feed::{self, RouteFeed};
use crate::sessions::Sessions;
use crate::shortage::holding::HoldWatch;
use crate::shortage::reaction::ShortageState;
use crate::shortage::rezoning::ZoneLimitUpdater;

/// Maximum number of nearly full queues that the metrics name.
const CROWDED_MAX: usize = 10;
/// Number of sessions at which a pass through all sessions takes about as long as one time slice of the replica.
const SESSIONS_MANY: usize = 32_768;

/// The origin of a Raft proposal, which is told when the proposal has been applied.
pub(crate) enum ProposalOrigin {
    Shard { shard: u16, batch: u64, has_routes: bool },
    Replica,
    Import,
    ImportBarrier,
    Copies { query: u64, removals: usize },
    Upkeep,
    Shorten,
    Limits,
    Buffer { query: u64, count: u64 },
    Claim(Arc<str>),
    Declared(u64),
}

impl ProposalTag for ProposalOrigin {
    fn is_for_client(&self, proposal: &[u8]) -> bool {
        match self {
            ProposalOrigin::Shard { .. } => !has_only_node_reports(proposal),
            _ => matches!(self, ProposalOrigin::Import | ProposalOrigin::Copies { .. } | ProposalOrigin::Buffer { .. }),
        }
    }
}

/// The effects, notices and route changes that one call of [`Replica::turn`] has produced.
#[derive(Default)]
pub struct ReplicaOutput {
    pub effects: Vec<Effect>,
    /// For `Shard::handle_notices`, with the number of the shard.
    pub notices: Vec<(usize, Notices)>,
    /// Changes of `Interest` that become visible together. If there are any, call [`Replica::on_routes_visible`] once all
    /// shards see them.
    pub routes: Vec<Change>,
    /// The number of proposals of [`Replica::import`] that have been applied.
    pub imported: usize,
}

/// The state of a replica, for operators.
#[derive(Clone, Debug, Default)]
pub struct ReplicaMetrics {
    pub group: GroupReport,
    /// True if clients with persistent sessions must wait, because the Raft log is needed but not ready.
    pub is_waiting: bool,
    pub sessions: u64,
    /// Messages in all queues.
    pub queued: u64,
    /// Total bytes of the queued messages. A message counts once for each queue that has it.
    pub queued_bytes: u64,
    pub survey: TopQueues,
    /// The number of queues that are near their limit in bytes or refuse their publishers, and some of them.
    pub crowded: (usize, Vec<QueueMetrics>),
    /// Messages that full queues have dropped while this node was the leader.
    pub dropped: u64,
    /// The replica that serves this node, if this node is a guest.
    pub upstream: Option<NodeKey>,
    /// False while a guest has no routes of the group, and so refuses every message of QoS 1 or 2.
    pub has_routes: bool,
    /// The nodes that this replica serves.
    pub guests: Vec<NodeKey>,
}

/// A committed batch whose routes are not yet known to every node.
struct UnroutedBatch {
    origin: ProposalOrigin,
    entry: u64,
    until: u64,
}

pub struct Replica {
    pub(crate) group: Group<Sessions, ProposalOrigin>,
    pub(crate) session_group: SessionGroup,
    pub(crate) remote: Remote,
    pub(crate) node: NodeKey,
    /// The other nodes that are running.
    pub(crate) running: Vec<NodeKey>,
    pub(crate) mode: ReplicaMode,
    pub(crate) copying: BackupCopyState,
    pub(crate) consumers: BufferConsumers,
    pub(crate) feed: RouteFeed,
    unrouted: VecDeque<UnroutedBatch>,
    /// The time until which a starting node waits for a Raft leader.
    starts_until: u64,
    pub(crate) shortages: ShortageState,
    pub(crate) rezoning: ZoneLimitUpdater,
    pub(crate) holds: HoldWatch,
    /// True if no member is configured for replicated sessions, as last sent to the shards in [`Notice::Unwanted`].
    is_unwanted: bool,
    /// The value last sent to the shards in [`Notice::Alone`].
    is_alone: Option<bool>,
    /// The Bloom filters of client ids that were last sent to the shards.
    ids: Option<[IdFilter; 2]>,
    /// The index of a Raft log entry with a subscription that another node has applied and this node has not, and the time
    /// since when.
    behind: Option<(u64, u64)>,
    /// The index of the last entry with a subscription that was in the journal at the start, but not known to be committed. The
    /// client may have got its SUBACK nevertheless, because a power cut can lose the commit index.
    doubtful_subscription: u64,
    /// The time since which this node cannot follow the leader, and the time at which it must disconnect its clients.
    left_out: Option<(u64, u64)>,
    voter_lag: lag::VoterLag,
    /// The quorum outlook that was last sent to the shards.
    pub(crate) outlook: Option<CommitOutlook>,
    /// Disk reads for the shards, by ticket: the shard, and the shard's own number for the read. A session group also
    /// keeps the call that repeats the read at an upstream.
    fetches: BTreeMap<u64, (u16, u64, Option<Call>)>,
    /// True if a read has begun after the Raft group's last turn.
    has_new_fetches: bool,
    sweep: Sweep,
    workers: WorkerWatch,
    sweep_at: u64,
    /// The ticket of the running disk read of the background scrub.
    pub(crate) scrubbing: Option<u64>,
    /// Notices for each shard that are held back until a new Raft log generation is on disk, see
    /// [`Group::is_bootstrapping`].
    withheld: Vec<Vec<Notice>>,
}

impl Replica {
    /// [`Replica::set_nodes`] has to be called before the first turn.
    pub fn new(session_group: SessionGroup, setup: Setup, recovery: Recovery<Sessions>, now: Now) -> Replica {
        debug_assert!(setup.is_placed == session_group.is_subgroup(), "exactly the subgroups are placed");
        let mode = if setup.is_wanted || session_group.is_subgroup() { ReplicaMode::Waiting } else { ReplicaMode::Off };
        let group = Group::new(setup, recovery, now);
        let mut replica = Replica {
            doubtful_subscription: group.last_unapplied_with(has_subscription).unwrap_or(0),
            group,
            session_group,
            remote: Remote::new(setup.run, setup.seed),
            node: setup.node,
            running: Vec::new(),
            mode,
            copying: BackupCopyState::default(),
            consumers: BufferConsumers::new(setup.seed),
            feed: RouteFeed::new(session_group),
            unrouted: VecDeque::new(),
            starts_until: now.at + START_MS,
            shortages: ShortageState::default(),
            rezoning: ZoneLimitUpdater::default(),
            holds: HoldWatch::default(),
            is_unwanted: false,
            is_alone: None,
            ids: None,
            behind: None,
            left_out: None,
            voter_lag: lag::VoterLag::default(),
            outlook: None,
            fetches: BTreeMap::new(),
            has_new_fetches: false,
            sweep: Sweep::new(now),
            workers: WorkerWatch::default(),
            sweep_at: 0,
            scrubbing: None,
            withheld: Vec::new(),
        };
        replica.group.machine_mut().group = session_group;
        replica.notify_all_shards(|| Notice::Mode(mode));
        replica.notify_all_shards(|| Notice::Unwanted(false));
        replica.become_guest_if_due(now);
        replica
    }

    /// Ends the replica of a node that moves to another cluster, and returns the empty journal for the next replica. Until
    /// that replica has its routes, all QoS 1 and 2 messages go to the Raft log; nobody waits for this route change.
    /// `import` selects the sessions that the node takes into the new cluster. A session group only withdraws its routes.
    pub fn wipe(self, import: Option<Fork>) -> (Recovery<Sessions>, ReplicaOutput) {
        let routes = match self.mode {
            _ if self.session_group.is_subgroup() => route_feed::forget_routes(self.session_group),
            ReplicaMode::Off => Vec::new(),
            _ => vec![Change::Knowledge(self.session_group, RouteKnowledge::Awaited)],
        };
        let (old, mut empty) = (self.group.machine(), self.group.machine().new_empty_like());
        let refusing = old.refusing.keys().chain(self.remote.guest.iter().flat_map(|guest| &guest.refusing));
        refusing.for_each(|filter| empty.notify_all_shards(|| Notice::Refusing(filter.clone(), false)));
        self.waiting_fetches()
            .for_each(|(shard, number)| empty.notify_shard(shard, Notice::Fetched(number, Vec::new())));
        let import = import.filter(|_| !old.is_empty());
        let (recovery, effects) = self.group.wipe(empty, import);
        (recovery, ReplicaOutput { effects, routes, ..ReplicaOutput::default() })
    }

    /// Sets all other nodes that the cluster knows of.
    pub fn set_nodes(&mut self, nodes: &[(NodeKey, MemberState)], now: Now) {
        self.running =
            nodes.iter().filter(|(_, standing)| *standing == MemberState::Running).map(|(node, _)| *node).collect();
        self.group.machine_mut().audience.running.clone_from(&self.running);
        self.copying.members =
            nodes.iter().filter(|(_, standing)| *standing != MemberState::Gone).map(|(node, _)| *node).collect();
        let maybe_running = nodes.iter().filter(|(_, it)| matches!(it, MemberState::Running | MemberState::Down));
        self.copying.maybe_running = maybe_running.map(|(node, _)| *node).collect();
        self.group.set_nodes(nodes.iter().copied(), now);
    }

    /// Takes a batch of requests from a shard of this node.
    pub fn submit(&mut self, batch: RequestBatch, now: Now) {
        debug_assert!(batch.number > 0 || batch.requests.is_empty(), "a batch with requests has a number");
        debug_assert!(batch.group == self.session_group, "a batch goes to its own group");
        let RequestBatch { shard, number, requests, has_routes, probes, refused, fetches, .. } = batch;
        for (number, slot, blobs) in fetches {
            self.start_fetch((shard, number), slot, blobs, now);
        }
        if !refused.is_empty() {
            let own = self
                .group
                .unconfirmed_proposals()
                .filter(|(tag, _)| matches!(tag, ProposalOrigin::Shard { shard: of, .. } if *of == shard));
            own.for_each(|(_, requests)| *requests = withdraw_refused(requests, &refused).into());
        }
        for (address, id, probe) in probes {
            self.start_probe(address, &id, probe, now);
        }
        if number > 0 {
            self.group.propose(ProposalOrigin::Shard { shard, batch: number, has_routes }, requests);
        }
    }

    /// Takes the frame of an [`Effect::Send`] of another node.
    pub fn receive(&mut self, from: NodeKey, frame: &Bytes, now: Now) {
        if self.session_group.is_subgroup() && frame.first() == Some(&wire::FIRST_BYTE) {
            self.receive_remote_frame(from, frame, now);
        } else {
            self.group.receive(from, frame, now);
            self.become_guest_if_due(now);
        }
    }

    pub fn import(&mut self, proposal: Vec<u8>) {
        // A subgroup finds the members of a shared group in other subgroups by their routes.
        let is_barrier = proposal.is_empty() && self.session_group.is_subgroup();
        self.group.propose(if is_barrier { ProposalOrigin::ImportBarrier } else { ProposalOrigin::Import }, proposal);
    }

    /// Does all work that inputs have caused or that timers make due.
    pub fn turn(&mut self, now: Now) -> ReplicaOutput {
        self.group.drop_replica_if_outgrown(now);
        let mut effects = self.group.take_effects();
        let is_step = self.session_group.is_subgroup() && self.begin_remote_step(now);
        self.become_guest_if_due(now);
        self.handle_replaced_state(&effects, now);
        self.choose_source(is_step, now);
        if now.at >= self.sweep_at {
            self.run_background_sweeps(now);
        }
        self.maintain_backup_copies(now);
        self.trim_queues(now);
        self.update_zone_limits(now);
        self.begin_calls_of_guests(now);
        self.run_raft_group(now);
        if self.become_guest_if_due(now) {
            self.choose_source(false, now);
        }
        self.feed_relays(now);
        self.notify_reads_and_backlogs();
        self.notify_shortages(now);
        if is_step {
            self.notify_lagging_voter(now);
        }
        self.update_mode(now);
        self.notify_switch_back(now);
        self.serve_consumers(now);
        self.publish_id_filters(now);
        let routes = self.next_route_changes(now);
        let imported = self.handle_applied_proposals(now);
        effects.append(&mut self.group.take_effects());
        if self.session_group.is_subgroup() {
            self.serve_guests(is_step, now);
            self.send_calls(is_step, now);
            effects.append(&mut self.remote.out);
        }
        let notices = self.group.machine_mut().notices.iter_mut().enumerate().filter(|(_, all)| !all.is_empty());
        // The next list of notices is likely to be as long, so reserve its memory now to avoid copies while it grows.
        let take = |all: &mut Vec<Notice>| std::mem::replace(all, Vec::with_capacity((2 * all.len()).min(4_096)));
        let notices = notices.map(|(shard, all)| (shard, Notices::new(self.session_group, take(all))));
        ReplicaOutput { effects, notices: notices.collect(), routes, imported }
    }

    fn run_raft_group(&mut self, now: Now) {
        let was_founding = self.group.is_bootstrapping();
        if !was_founding {
            for (notices, earlier) in self.group.machine_mut().notices.iter_mut().zip(self.withheld.drain(..)) {
                notices.splice(..0, earlier);
            }
        }
        self.group.turn(now);
        self.has_new_fetches = false;
        if !was_founding && self.group.is_bootstrapping() {
            // Never hold back `Notice::Mode`: without it a shard would keep its sessions in memory.
            let withhold = |all: &mut Vec<Notice>| all.extract_if(.., |it| !matches!(it, Notice::Mode(_))).collect();
            self.withheld = self.group.machine_mut().notices.iter_mut().map(withhold).collect();
        }
    }

    /// The time at which [`Replica::turn`] has to be called if no input arrives.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        if self.consumers.needs_turn
            || self.shortages.trimming.is_in_progress()
            || self.rezoning.needs_turn
            || self.has_new_fetches
        {
            Some(now.at)
        } else if self.holds.held.is_empty() && self.sessions().refusing.is_empty() {
            self.group.wake_at(now)
        } else {
            self.group.wake_at(now).map(|at| at.min(self.sweep_at))
        }
    }

    /// True if the next [`Replica::turn`] may take milliseconds, which is too long to block the clients of a shard.
    pub fn is_busy(&self) -> bool {
        let sessions = self.sessions();
        !sessions.has_budget()
            || self.group.is_receiving_snapshot()
            || sessions.len() + sessions.wills.count >= SESSIONS_MANY
    }

    /// Returns the metrics; `None` while no node asks for replicated sessions or has any.
    pub fn metrics(&self, now: Now) -> Option<ReplicaMetrics> {
        let (sessions, totals) = (self.sessions(), self.totals());
        let crowded = sessions.crowded.keys().filter_map(|owner| sessions.queue_of(owner)).take(CROWDED_MAX);
        let metrics = || ReplicaMetrics {
            group: self.group.report(now),
            is_waiting: self.mode == ReplicaMode::Waiting
                || (sessions.is_ending() && self.group.voter_nodes().count() == 1),
            sessions: totals.sessions,
            queued: totals.queued,
            queued_bytes: totals.queued_bytes,
            survey: self.sweep.survey.clone(),
            crowded: (
                sessions.crowded.len(),
                crowded.map(|(name, queue)| QueueMetrics::new(name, &queue, sessions.counters.room)).collect(),
            ),
            dropped: sessions.dropped,
            upstream: self.upstream(),
            has_routes: self.remote.guest.as_ref().is_none_or(|guest| guest.routes.is_some()),
            guests: sessions.audience.guests.iter().filter(|it| it.has_state()).map(|it| it.node).collect(),
        };
        self.group.is_active(now).then(metrics)
    }

    /// Takes the messages that full queues have dropped since the last call.
    pub fn take_drops(&mut self) -> model::drops::Drops {
        std::mem::take(&mut self.group.machine_mut().drops)
    }

    fn run_background_sweeps(&mut self, now: Now) {
        if std::mem::replace(&mut self.sweep_at, now.at + SWEEP_STEP_MS) / LOAN_MS != self.sweep_at / LOAN_MS {
            self.group.machine_mut().loans.rotate_interval();
        }
        if self.scrubbing.is_none() {
            let blobs = self.sweep.next_blobs_to_scrub(self.group.machine(), now);
            self.scrubbing = (!blobs.is_empty()).then(|| self.group.load_blobs(None, blobs));
        }
        self.offer_work_queues(now);
        let mut requests = self.sweep.step(self.group.machine(), now);
        self.workers.step(self.group.machine(), now, &mut requests);
        let shortage = self.group.shortage(now);
        self.holds.find_takers(self.group.machine_mut(), now);
        self.holds.end_long_holds(self.group.machine_mut(), shortage, now, &mut requests);
        let is_busy = self.group.unconfirmed_proposals().any(|(tag, _)| matches!(tag, ProposalOrigin::Replica));
        if self.group.leader(now) != Some(self.node) || is_busy {
            return;
        }
        if self.sessions().counters.forked_until == u64::MAX && !self.group.is_alone() {
            // This node may be alone again before the request is committed.
            let mut reunited = Vec::new();
            Extension::Reunited.encode_into(&mut reunited);
            self.group.propose_in_this_history(ProposalOrigin::Replica, reunited);
        }
        self.new_queue_room(now).into_iter().for_each(|room| Extension::QueueRoom(room).encode_into(&mut requests));
        if !requests.is_empty() {
            self.group.propose(ProposalOrigin::Replica, requests);
        }
    }

    /// Returns the room that the disks allow, if the Raft log should get it. A member that is down may have the smallest disk.
    fn new_queue_room(&self, now: Now) -> Option<QueueRoom> {
        let (room, wanted) = (self.sessions().counters.room, QueueRoom::on_disk(self.group.smallest_disk(now)));
        let is_known = wanted < room || self.running.len() == self.copying.members.len();
        let next = room.towards(wanted, self.sweep.survey.automatic_bytes);
        (self.sessions().has_version_6() && is_known && !room.is_near(next)).then_some(wanted)
    }

    /// Handles the proposals that have been applied. Returns the number of applied imports, for [`ReplicaOutput::imported`].
    fn handle_applied_proposals(&mut self, now: Now) -> usize {
        let (confirmed, mut imported) = (self.group.take_confirmed(), 0);
        // This node has missed the last entries of the undivided group. These may have detached a session, so that the confirmed
        // requests of its connection had no effect. Close the connections first.
        if !confirmed.is_empty() && self.group.ending() == Ending::Missed {
            self.notify_all_shards(|| Notice::Reset);
        }
        for tag in confirmed {
            self.copying.on_proposal_applied(&tag);
            self.consumers.on_proposal_applied(&tag);
            imported += usize::from(matches!(tag, ProposalOrigin::Import));
            let has_routes = match tag {
                ProposalOrigin::Shard { shard, batch, has_routes } => {
                    self.group.machine_mut().notify_shard(shard, Notice::Confirmed(batch));
                    has_routes
                }
                _ => matches!(tag, ProposalOrigin::ImportBarrier | ProposalOrigin::Declared(_)),
            };
            if has_routes {
                let entry = self.subscribed_in();
                self.unrouted.push_back(UnroutedBatch { origin: tag, entry, until: now.at + ROUTES_MS });
            }
        }
        imported + self.notify_routed_batches(now)
    }

    /// Frees the memory that is left over from a peak.
    pub fn shrink(&mut self) {
        let sessions = self.group.machine_mut();
        sessions.filters.changes.iter_mut().for_each(Shrink::shrink);
        sessions.notices.iter_mut().for_each(Shrink::shrink);
        self.unrouted.shrink();
    }
}
