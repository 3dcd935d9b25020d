//! The parts of a node that work with the Raft log: its replica, the consumer of a buffer, and the tasks of delayed messages.

use std::time::Duration;

use broker::replica::{
    BufferQuery, DivergedState, DivisionJob, DivisionStage, Recoveries, Replicas, ReplicasOutput, RequestBatch,
    SessionGroup,
};
use broker::routing::routes::Change;
use broker::{SessionDurability, Settings};
use cluster::{NodeId, Now};
use consensus::{Capacity, JournalRead, MemberState, NodeKey, Rack, Setup, Uptime};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::delayed::DelayedTasks;
use crate::journal::Journal;
use crate::journals::Journals;
use crate::sink_task::SinkTask;

/// The use of memory from which the queues are limited, and their limit then, in percent of `node.max_memory`.
const SHORT_FROM: u64 = 70;
const SHORT_QUEUES: u64 = 10;
/// The use from which a node refuses clients.
const REFUSING_FROM: u64 = 80;

/// The settings and the release of a node with a replica.
#[derive(Clone, Copy, Debug)]
pub struct Replication {
    pub durability: SessionDurability,
    /// See [`Setup::rules`].
    pub rules: u8,
    pub alone_after: Option<u64>,
    pub autoclean: Option<Duration>,
    /// The limit of the buffer, if the cluster has a rule with `at_least_once`.
    pub buffer_bytes_max: Option<u64>,
    /// The limit of the memory. Only the replicated state counts, by the size of its image.
    pub memory_max: Option<u64>,
    /// The time that it takes to add or remove one item of a queue, or one session.
    pub item_micros: u64,
    /// See [`Setup::slice`].
    pub slice: u64,
    /// `mqtt.session_groups = 12`.
    pub wants_division: bool,
    /// Without a rack here, the id of the node decides whether it has one, and which.
    pub rack: Option<&'static str>,
}

impl Replication {
    pub fn of_shard(self) -> Settings {
        Settings { delayed: true, replicates: self.is_quorum(), ..Settings::default() }
    }

    pub fn is_quorum(self) -> bool {
        self.durability == SessionDurability::Quorum
    }
}

/// The cluster as the control thread sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    pub own: NodeId,
    pub incarnation: u64,
    pub others: Vec<(NodeId, MemberState)>,
}

/// A message of another thread to the replica.
pub enum ReplicaInput {
    View(View),
    Batch(RequestBatch),
    Synced(SessionGroup, u64),
    Read(SessionGroup, u64, JournalRead),
    CheckpointWritten(SessionGroup, u64, bool),
    /// The journals of the parts are written, and become visible.
    PartsWritten(DivisionJob),
    PartsRead,
    /// Changes of the routes become visible to the shards.
    Routes(Vec<Change>),
    Buffer(u64, BufferQuery),
}

pub struct Replicated {
    pub settings: Replication,
    /// `None` until the node knows its identity in its cluster.
    pub replicas: Option<Replicas>,
    /// Until then: the contents of the journal, and batches.
    pub recovery: Option<Recoveries>,
    pub early: Vec<RequestBatch>,
    /// The last view that control has sent. `None` while the node changes its cluster.
    pub told: Option<View>,
    pub members_may_differ: bool,
    /// Frames that have come since the last turn, with their senders.
    pub frames: Vec<(NodeId, Vec<u8>)>,
    /// The time of the next turn.
    pub turn_at: Option<u64>,
    /// The replica applies entries until then. Its output waits.
    pub busy_until: u64,
    pub output: Option<ReplicasOutput>,
    /// Time of applying that has not added up to a millisecond yet.
    owed_micros: u64,
    /// Proposals of an import that are not applied yet.
    pub importing: usize,
    /// The oldest journal that was set aside and its state, while the import waits for the queues of another node.
    pub prepared_import: Option<(Journal, DivergedState)>,
    /// The last stage of the division that the world has reported.
    pub stage: DivisionStage,
    pub rack: Option<Rack>,
    /// A shortage that other programs cause.
    pub capacity: Capacity,
    pub memory_peak: u64,
    pub started_at: u64,
    /// The node has opened its listeners.
    pub is_open: bool,
    pub stop: Option<Stop>,
    pub sink_task: Option<SinkTask>,
    pub delayed: DelayedTasks,
    seed: u64,
}

/// The progress of an orderly stop.
#[derive(Clone, Copy, Debug)]
pub struct Stop {
    pub step: StopStep,
    /// The beginning of the step.
    pub since: u64,
    /// The node leaves its cluster, and its process goes on.
    pub is_leave: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopStep {
    HandOverClients,
    HandOverVote,
}

impl Replicated {
    pub fn new(
        settings: Replication,
        journals: &mut Journals,
        shards: usize,
        now: Now,
        rng: &mut StdRng,
    ) -> Replicated {
        let seed = rng.random();
        let recovery = journals.recover(shards, seed);
        let buffer_bytes_max = settings.buffer_bytes_max.filter(|_| settings.is_quorum());
        Replicated {
            settings,
            replicas: None,
            recovery: Some(recovery),
            early: Vec::new(),
            told: None,
            members_may_differ: true,
            frames: Vec::new(),
            turn_at: None,
            busy_until: 0,
            output: None,
            owed_micros: 0,
            importing: 0,
            prepared_import: None,
            stage: DivisionStage::Undivided,
            rack: None,
            capacity: Capacity::default(),
            memory_peak: 0,
            started_at: now.at,
            is_open: false,
            stop: None,
            sink_task: buffer_bytes_max.map(|bytes_max| SinkTask::new(bytes_max, seed)),
            delayed: DelayedTasks::new(now.at),
            seed,
        }
    }

    /// For an input. A turn follows.
    pub fn replicas_mut(&mut self) -> Option<&mut Replicas> {
        self.turn_at = self.replicas.is_some().then_some(0);
        self.replicas.as_mut()
    }

    pub fn submit(&mut self, batch: RequestBatch, now: consensus::Now) {
        match self.replicas_mut() {
            Some(replicas) => replicas.submit(batch, now),
            None => self.early.push(batch),
        }
    }

    /// The first view begins the replica.
    pub fn set_view(&mut self, view: &View, now: consensus::Now) {
        if let Some(recovery) = self.recovery.take() {
            self.seed = self.seed.rotate_left(17) ^ view.incarnation;
            let seed = self.seed;
            let by_id = [None, Some("a"), Some("a"), Some("b")][usize::from(view.own.0[0] % 4)];
            self.rack = self.settings.rack.or(by_id).map(Rack::from_name);
            let setup = Setup {
                node: NodeKey::from_uuid(view.own.0),
                run: view.incarnation,
                seed,
                is_wanted: self.settings.durability == SessionDurability::Quorum,
                voters: 3,
                rack: self.rack,
                // Short logs make many checkpoints and snapshots.
                log_bytes: [2_000, 20_000, 1 << 20][(seed >> 8) as usize % 3],
                slice: self.settings.slice,
                move_rate: Some(50_000).filter(|_| seed.is_multiple_of(3)),
                alone_after: self.settings.alone_after,
                rules: self.settings.rules,
                uptime: Uptime { boot: 1 + seed % 2, ms: 0 },
                is_placed: false,
                pace_ms: consensus::PACE_MS,
            };
            self.replicas.insert(Replicas::new(setup, recovery, now)).set_wants_division(self.settings.wants_division);
        }
        let (early, others) = (std::mem::take(&mut self.early), view.others.iter());
        let Some(replicas) = self.replicas_mut() else { return };
        replicas
            .set_nodes(&others.map(|(id, standing)| (NodeKey::from_uuid(id.0), *standing)).collect::<Vec<_>>(), now);
        early.into_iter().for_each(|batch| replicas.submit(batch, now));
    }

    /// Gives the replica its turn, and charges time and memory for the items that it applies. Its results are in `output`.
    pub fn turn(&mut self, now: consensus::Now) {
        let frames = std::mem::take(&mut self.frames);
        let limit = self.settings.memory_max.filter(|_| self.is_memory_short());
        let Some(replicas) = &mut self.replicas else { return };
        let before = items(replicas);
        let backlog_max = self.capacity.backlog_max.or(limit.map(|limit| limit * SHORT_QUEUES / 100));
        let free = |limit: u64| (limit * REFUSING_FROM / 100).saturating_sub(replicas.size().image);
        let memory_free = self.settings.memory_max.map_or(u64::MAX, free).min(self.capacity.memory_free);
        let memory_reserve = self.settings.memory_max.unwrap_or(0) * (REFUSING_FROM - SHORT_FROM) / 200;
        replicas.set_capacity(Capacity { backlog_max, memory_free, memory_reserve, ..self.capacity });
        frames.into_iter().for_each(|(from, frame)| replicas.receive(NodeKey::from_uuid(from.0), &frame.into(), now));
        self.output = Some(replicas.turn(now));
        self.turn_at = replicas.wake_at(now).map(|at| at.max(now.at + 1));
        self.memory_peak = self.memory_peak.max(replicas.size().image);
        self.owed_micros += items(replicas).abs_diff(before) * self.settings.item_micros;
        self.busy_until = now.at + self.owed_micros / 1_000;
        self.owed_micros %= 1_000;
    }

    /// Opens the parts after the division.
    pub fn open_parts(&mut self, journals: &mut Journals, shards: usize, now: consensus::Now) {
        let seed = self.seed;
        if let Some(replicas) = self.replicas_mut() {
            replicas.on_divided(journals.recover_parts(shards, seed), now);
        }
    }

    /// A shortage may be over within a turn.
    pub fn was_memory_short(&self) -> bool {
        self.settings.memory_max.is_some_and(|limit| 100 * self.memory_peak >= SHORT_FROM * limit)
    }

    pub fn is_memory_short(&self) -> bool {
        let used = self.replicas.as_ref().map_or(0, |replicas| replicas.size().image);
        self.settings.memory_max.is_some_and(|limit| 100 * used >= SHORT_FROM * limit)
    }

    pub fn wake_at(&self) -> Option<u64> {
        let output = self.output.is_some().then_some(0);
        let delayed = self.replicas.is_some().then_some(self.delayed.wake_at);
        let on_shard = [self.turn_at, output, delayed].into_iter().flatten().map(|at| at.max(self.busy_until));
        on_shard.chain(self.sink_task.as_ref().and_then(|task| task.wake_at)).min()
    }
}

/// The number of sessions, and of messages in all their queues.
fn items(replicas: &Replicas) -> u64 {
    replicas.seats().map(|(_, seat)| seat.sessions().len() as u64 + seat.sessions().queued()).sum()
}
