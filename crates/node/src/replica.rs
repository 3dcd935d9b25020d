//! The node's replicas of the Raft-replicated sessions (ADR 0021, 0087), with their journals. Shard 0 drives the replicas
//! (`shard/worker/replicating.rs`), and moves them to other threads for long processing steps and under load.

mod imports;
mod journal;
pub(crate) mod message;
mod pool;
mod route_count;
mod status;
mod thread;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::replica::{
    BufferAnswer, BufferQuery, DelayedCopyAnswer, DelayedCopyQuery, DivisionRefusal, ReadRuleSource, Recoveries,
    Replicas, ReplicasOutput, RequestBatch, SessionGroup, Sessions,
};
use cluster::NodeId;
use config::{SessionDurability, Settings, Zones};
use consensus::{Bytes, Capacity, Effect, Event, Fork, MemberState, NodeKey, Now, Rack, Setup, Uptime};
use discovery::DiscoveryHandle;
use tokio::sync::oneshot;

pub use journal::{Journal, back_up};
pub use message::Routes;
pub(crate) use message::{ClusterView, LeaveProgress, OtherNode, ReplicaMessage, ReplicaSender};
use pool::{LoadMeter, TurnPool};
pub(crate) use route_count::RouteCount;
pub use status::ReplicaAlarmState;
pub use thread::{ReplicaThread, ReplicaTurn};

use crate::pressure::MemoryGauge;
use crate::shard::message::{Reply, ShardHandle, ShardMessage};

/// Bytes of Raft log entries after which a checkpoint is written. See [`Setup::log_bytes`].
const LOG_BYTES: u64 = 32 << 20;
/// The summed size of all queues may be this multiple of the free memory, because queues share their messages. A checkpoint
/// needs about a tenth of the summed size.
const BACKLOG_PER_FREE: u64 = 6;
/// Memory reserve in percent of the limit ([`Capacity::memory_reserve`]). It is half the distance between the start of a
/// memory shortage and the level at which all messages are refused.
const RESERVE_PERCENT: u64 = 5;

/// True if some zone replicates its sessions.
pub fn is_replication_enabled(settings: &Settings) -> bool {
    settings.zones.values().any(|zone| zone.session_durability == SessionDurability::Quorum)
}

/// Repeats a query to the replica until it answers true or the node stops.
pub(crate) async fn poll_replica_until_true(shards: &[ShardHandle], query: impl Fn(Reply<bool>) -> ReplicaMessage) {
    while ask_replica(shards, &query).await == Some(false) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Sends a query to the replica and waits for the answer. Returns `None` if the node stops.
pub(crate) async fn ask_replica<T>(
    shards: &[ShardHandle],
    query: impl FnOnce(Reply<T>) -> ReplicaMessage,
) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    shards[0].sender.send(ShardMessage::Replica(query(reply)));
    answer.await.ok()
}

/// Owns the session replicas and their journals. The replicas are created from the recovered journals once the node id is known.
pub struct ReplicaHost {
    pub journal: Journal,
    pub running: Option<(Replicas, ClusterView)>,
    /// The state recovered from the journal, kept until the replica starts. `early` holds the batches submitted before then.
    recovery: Option<Recoveries>,
    early: Vec<RequestBatch>,
    is_wanted: bool,
    wants_division: bool,
    voters: usize,
    rack: Option<Rack>,
    alone_after: Option<Duration>,
    move_rate: Option<u64>,
    zones: Zones,
    read_rule_source: Option<ReadRuleSource>,
    /// True while a replaced session state is still in memory. See [`Capacity::holds_old_state`].
    pub holds_old_state: bool,
    /// Callers that wait until their import proposals are applied.
    pub importers: VecDeque<Reply<Option<()>>>,
    pub import: Option<message::ImportCounts>,
    /// Handle to ask node discovery whether an unreachable cluster may exist. `None` if automatic discovery is off, if this
    /// node already serves without a Raft log, or if an operator has confirmed that no cluster exists.
    discovery: Option<Arc<DiscoveryHandle>>,
    copy_queries: PendingQueries<DelayedCopyAnswer>,
    buffer_queries: PendingQueries<BufferAnswer>,
    /// The time at which the replica has to run next.
    pub wake_at: Option<u64>,
    load: LoadMeter,
    pub alarms: ReplicaAlarmState,
}

impl ReplicaHost {
    pub fn new(journal: Journal, recovery: Recoveries, all: &Settings, discovery: Arc<DiscoveryHandle>) -> ReplicaHost {
        ReplicaHost {
            journal,
            running: None,
            recovery: Some(recovery),
            early: Vec::new(),
            is_wanted: is_replication_enabled(all),
            wants_division: all.broker.session_groups > 1,
            discovery: (all.cluster.discovery.is_automatic() && is_replication_enabled(all)).then_some(discovery),
            voters: all.broker.session_replicas,
            rack: all.node.rack.as_deref().filter(|name| !name.is_empty()).map(Rack::from_name),
            alone_after: all.broker.session_alone_after,
            move_rate: all.broker.session_move_rate,
            zones: all.zones.clone(),
            read_rule_source: None,
            holds_old_state: false,
            importers: VecDeque::new(),
            copy_queries: PendingQueries(BTreeMap::new()),
            buffer_queries: PendingQueries(BTreeMap::new()),
            import: None,
            wake_at: None,
            load: LoadMeter::default(),
            alarms: ReplicaAlarmState::default(),
        }
    }

    pub fn replicas(&self) -> Option<&Replicas> {
        self.running.as_ref().map(|(replica, _)| replica)
    }

    /// Returns the routes of [`Replicas::routes`] with node names. A node that is not running is replaced by this node.
    pub fn routes(&self) -> Option<Routes> {
        let (routes, view) = self.running.as_ref().map(|(replica, view)| (replica.routes(), view.clone()))?;
        Some(Box::new(routes.map(move |(filter, node)| {
            let other = view.others.iter().find(|other| other.key == node && other.standing == MemberState::Running);
            (filter, other.map_or(&view.name, |other| &other.name).clone())
        })))
    }

    /// Returns whether an import may continue. It pauses before it uses up the capacity that publishers need.
    pub fn may_import(&self) -> bool {
        let Capacity { disk_free, disk_reserve, .. } = self.journal.state().capacity;
        disk_free >= 2 * disk_reserve && self.replicas().is_some_and(Replicas::may_import)
    }

    /// Returns the replica so that the caller can give it an input, and schedules the replica to run.
    pub fn replicas_mut(&mut self) -> Option<&mut Replicas> {
        let (replica, _) = self.running.as_mut()?;
        self.wake_at = Some(0);
        Some(replica)
    }

    pub fn submit(&mut self, batch: RequestBatch, now: Now) {
        match self.replicas_mut() {
            Some(replica) => replica.submit(batch, now),
            None => self.early.push(batch),
        }
    }

    pub fn query_delayed_copies(
        &mut self,
        group: SessionGroup,
        query: DelayedCopyQuery,
        reply: Reply<DelayedCopyAnswer>,
        now: Now,
    ) {
        if let Some((replica, _)) = &mut self.running {
            replica.query_copies(group, self.copy_queries.add(reply), query, now);
            self.wake_at = Some(0);
        }
    }

    pub fn query_buffer(&mut self, query: BufferQuery, reply: Reply<BufferAnswer>, now: Now) {
        if let Some((replica, _)) = &mut self.running {
            replica.query_buffer(self.buffer_queries.add(reply), query, now);
            self.wake_at = Some(0);
        }
    }

    pub fn set_zones(&mut self, zones: &Zones) {
        self.zones.clone_from(zones);
        self.replicas_mut().into_iter().for_each(|replica| replica.set_zones(zones));
    }

    pub fn set_read_rule_source(&mut self, source: ReadRuleSource) {
        self.replicas_mut().into_iter().for_each(|replica| replica.set_read_rule_source(source.clone()));
        self.read_rule_source = Some(source);
    }

    /// True if the next turn should not run on a shard: it may take long, or the twelve groups are under load.
    pub fn needs_own_thread(&self) -> bool {
        self.replicas().is_some_and(|replicas| replicas.is_busy() || (replicas.is_divided() && self.load.is_high()))
    }

    /// Passes the frames from other nodes to the replicas, lets them do their pending work, and returns their output.
    pub fn run_turn(&mut self, frames: Vec<(NodeId, Bytes)>, now: Now, pool: Option<&mut TurnPool>) -> ReplicasOutput {
        let Some((replicas, _)) = &mut self.running else { return ReplicasOutput::default() };
        let began = replicas.is_divided().then(Instant::now);
        for (from, frame) in frames {
            replicas.receive(NodeKey::from_uuid(from.0), &frame, now);
        }
        let output = match pool {
            Some(pool) => replicas.turn_with(now, |turns| pool.run(turns)),
            None => replicas.turn(now),
        };
        self.wake_at = replicas.wake_at(now);
        self.copy_queries.answer(replicas.take_copy_answers());
        self.buffer_queries.answer(replicas.take_buffer_answers());
        self.holds_old_state |= output.effects.iter().any(|(_, effects)| {
            effects.iter().any(|it| matches!(it, Effect::Event(Event::Discarded)))
                && effects.iter().any(|it| matches!(it, Effect::SetAside(_)))
        });
        if let Some(began) = began {
            self.load.record_turn(began.elapsed(), now.at);
        }
        output
    }

    /// See [`ReplicaMessage::Divide`].
    pub fn divide(&mut self, now: Now) -> Result<(), String> {
        let Some((replicas, view)) = &mut self.running else { return Err("this node is joining a cluster".into()) };
        self.wake_at = Some(0);
        let outcome = match replicas.check_division(now) {
            Ok(()) if self.import.is_some() => Err(DivisionRefusal::Importing),
            Ok(()) => replicas.divide(now),
            refusal => refusal,
        };
        outcome.or_else(|refusal| match refusal.nodes() {
            _ if refusal == DivisionRefusal::AlreadyDivided => Ok(()),
            [] => Err(refusal.to_string()),
            nodes => Err(format!("{refusal}: {}", view.sorted_node_names(nodes).join(", "))),
        })
    }

    pub fn set_leaving(&mut self, is_leaving: bool, now: Now) -> LeaveProgress {
        self.journal.set_leaving(is_leaving);
        let imported = self.import.map(|import| import.done);
        let Some((replicas, view)) = &mut self.running else {
            return LeaveProgress { is_done: true, ..LeaveProgress::default() };
        };
        self.wake_at = Some(0);
        // An import needs the replica of this node, so the hand-over begins after it.
        let is_done = replicas.set_leaving(is_leaving && imported.is_none(), now) && imported.is_none();
        let groups = replicas.metrics(now);
        let copied: u64 = groups.iter().flat_map(|(_, it)| &it.group.moves).map(|moving| moving.bytes).sum();
        let votes = groups.iter().filter(|(_, it)| it.group.voters.contains(&view.own)).count();
        LeaveProgress { is_done, votes, work: copied + imported.unwrap_or(0) }
    }

    pub fn set_cluster_view(&mut self, view: ClusterView, now: Now) {
        let start = |recovery| {
            let (seed, is_wanted, voters) =
                (u64::from_ne_bytes(platform::random::bytes()), self.is_wanted, self.voters);
            let uptime = crate::downtime::host_uptime();
            let setup = Setup {
                uptime: Uptime { ms: uptime.ms.saturating_sub(now.at), ..uptime },
                node: view.own,
                run: view.incarnation,
                seed,
                is_wanted,
                voters,
                rack: self.rack,
                log_bytes: LOG_BYTES,
                slice: Sessions::SLICE,
                move_rate: self.move_rate,
                alone_after: self.alone_after.map(|time| time.as_millis() as u64),
                rules: Sessions::RULES,
                is_placed: false,
                pace_ms: consensus::PACE_MS,
            };
            let mut replica = Replicas::new(setup, recovery, now);
            replica.set_zones(&self.zones);
            self.read_rule_source.iter().for_each(|source| replica.set_read_rule_source(source.clone()));
            replica.set_wants_division(self.wants_division);
            replica
        };
        let running = self.running.take().map(|(replica, _)| replica);
        let Some(mut replica) = running.or(self.recovery.take().map(start)) else { return };
        replica.set_nodes(&view.others.iter().map(|other| (other.key, other.standing)).collect::<Vec<_>>(), now);
        self.early.drain(..).for_each(|batch| replica.submit(batch, now));
        (self.running, self.wake_at) = (Some((replica, view)), Some(0));
    }

    /// Tells the replica the current memory and disk capacity, and whether it may create a new Raft log. The replica runs
    /// next.
    pub fn update_capacity(&mut self, memory: &MemoryGauge) {
        let Some((replica, _)) = &mut self.running else { return };
        let (disk, short) = (self.journal.state(), memory.replicated_queues_max().map(|bytes| bytes as u64));
        replica.set_capacity(Capacity {
            backlog_max: short.or(Some(memory.bytes_until_refusal().saturating_mul(BACKLOG_PER_FREE))),
            holds_old_state: self.holds_old_state,
            memory_free: memory.bytes_until_refusal(),
            memory_reserve: memory.limit().unwrap_or(0) / 100 * RESERVE_PERCENT,
            is_writable: disk.error.is_none(),
            ..disk.capacity
        });
        if replica.is_divided() {
            let journals = self.journal.journal_states();
            for part in replica.groups().iter() {
                let journal = journals[part.index()];
                replica.set_journal_state(part, journal.bytes, !journal.is_failing);
            }
        }
        replica.set_may_found(self.discovery.as_ref().is_none_or(|handle| handle.may_found_cluster()));
    }

    /// Enables session replication at run time. Does not wait for node discovery, because a running node has already joined
    /// its cluster.
    pub fn enable_replication(&mut self) {
        (self.is_wanted, self.discovery) = (true, None);
        if let Some(replica) = self.replicas_mut() {
            replica.request_replication();
        }
    }

    /// Lets the node create a Raft log although its seed nodes do not answer. See [`ReplicaMessage::Found`].
    pub fn force_new_raft_log(&mut self, now: Now) -> bool {
        let groups = self.replicas_mut().map(|replicas| replicas.metrics(now)).unwrap_or_default();
        self.discovery.take_if(|_| groups.iter().any(|(_, metrics)| metrics.group.is_held_back)).is_some()
    }

    /// Discards the replica. The next cluster view creates an empty replica.
    pub fn wipe(&mut self, import: Option<Fork>) -> ReplicasOutput {
        let Some((replica, _)) = self.running.take() else { return ReplicasOutput::default() };
        let (recovery, output) = replica.wipe(import);
        self.importers.clear();
        self.copy_queries.0.clear();
        self.buffer_queries.0.clear();
        (self.recovery, self.wake_at) = (Some(recovery), None);
        output
    }
}

/// The callers that wait for answers of the replica, by the numbers of their queries.
struct PendingQueries<T>(BTreeMap<u64, Reply<T>>);

impl<T> PendingQueries<T> {
    fn add(&mut self, reply: Reply<T>) -> u64 {
        let number = self.0.last_key_value().map_or(0, |(last, _)| last + 1);
        self.0.insert(number, reply);
        number
    }

    fn answer(&mut self, answers: Vec<(u64, T)>) {
        for (number, answer) in answers {
            if let Some(reply) = self.0.remove(&number) {
                crate::shard::message::send_reply(reply, answer);
            }
        }
    }
}
