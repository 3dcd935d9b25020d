//! The parts of a node that work with the Raft log: its replica, and the consumer of a buffer.

use std::time::Duration;

use broker::replica::{DivisionJob, DivisionStage, ParticipantTurn, Replicas, ReplicasOutput, SessionGroup, Sessions};
use broker::{Selection, SessionDurability, Settings};
use cluster::NodeId;
use consensus::{Bytes, JournalRead, Rack};
use control::Reply;
use control::replica::{ReplicaDriver, ReplicaMessage, ReplicaSettings};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::journals::Journals;
use crate::rule::Rule;
use crate::sink_task::SinkTask;

/// The settings and the release of a node with a replica. [`consensus::Setup`] explains the fields of the same names.
#[derive(Clone, Copy, Debug)]
pub struct Replication {
    pub durability: SessionDurability,
    pub machine_version: u8,
    pub alone_after: Option<u64>,
    pub autoclean: Option<Duration>,
    /// The limit of the buffer, if the cluster has a rule with `at_least_once`.
    pub buffer_bytes_max: Option<u64>,
    /// All turns run on the thread of the replica, as on a node with very many sessions.
    pub lends_always: bool,
    /// The time that it takes to add or remove one item of a queue, or one session.
    pub item_micros: u64,
    pub voters: usize,
    pub log_bytes: u64,
    pub move_rate: Option<u64>,
    pub slice: u64,
    /// `mqtt.session_groups = 12`.
    pub wants_division: bool,
    pub rack: Option<&'static str>,
    pub is_replicant: bool,
}

impl Replication {
    /// The values of `release/etc/emqx.conf`, on a host whose turns take no time.
    pub fn shipped() -> Replication {
        Replication {
            durability: SessionDurability::Quorum,
            machine_version: Sessions::MACHINE_VERSION,
            alone_after: Some(3_000),
            autoclean: None,
            buffer_bytes_max: None,
            lends_always: false,
            item_micros: 0,
            voters: 3,
            log_bytes: ReplicaSettings::LOG_BYTES,
            move_rate: Some(100 << 20),
            slice: Sessions::SLICE,
            wants_division: false,
            rack: None,
            is_replicant: false,
        }
    }

    fn of_replicas(self) -> ReplicaSettings {
        let Replication { wants_division, voters, alone_after, move_rate, log_bytes, slice, machine_version, .. } =
            self;
        ReplicaSettings {
            is_wanted: self.is_quorum(),
            wants_division,
            awaits_discovery: self.is_quorum(),
            voters,
            rack: self.rack.map(Rack::from_name),
            is_replicant: self.is_replicant,
            alone_after,
            move_rate,
            log_bytes,
            slice,
            machine_version,
            zones: Default::default(),
        }
    }

    pub fn of_shard(self) -> Settings {
        Settings { delayed: true, replicates: self.is_quorum(), ..Settings::default() }
    }

    pub fn is_quorum(self) -> bool {
        self.durability == SessionDurability::Quorum
    }
}

/// An input of another thread for shard 0.
pub enum ReplicaInput {
    Message(ReplicaMessage),
    TurnEnded,
    /// The disk has done a job, which began after so many wipes.
    Disk(DiskJob, u64),
}

pub enum DiskJob {
    Sync(SessionGroup, u64),
    Read(SessionGroup, u64, JournalRead),
    Checkpoint {
        group: SessionGroup,
        ticket: u64,
        is_done: bool,
        is_end: bool,
    },
    /// Writes the journals of the subgroups, which become visible together.
    WriteSubgroups,
    ReadSubgroups,
    Wipe(Reply<()>),
}

impl DiskJob {
    pub fn is_sync(&self) -> bool {
        !matches!(self, DiskJob::Read(..) | DiskJob::ReadSubgroups | DiskJob::Checkpoint { is_end: false, .. })
    }
}

pub struct Replicated {
    pub settings: Replication,
    pub driver: ReplicaDriver,
    /// The events that the observers of shard 0 want.
    pub selection: Selection,
    /// The verdict of node discovery.
    pub may_found: bool,
    /// Frames that have come since the last turn, with their senders.
    pub frames: Vec<(NodeId, Bytes)>,
    /// The output of the turn that lasts until `turn_ends_at`, and the messages that wait for its end.
    pub turn: Option<(ReplicasOutput, Vec<ReplicaMessage>)>,
    pub turn_ends_at: u64,
    /// The end of the last turn that has run on shard 0.
    pub busy_until: u64,
    /// Time of applying that has not added up to a millisecond yet.
    owed_micros: u64,
    pub is_importing: bool,
    /// The division whose journals are being written.
    pub division: Option<DivisionJob>,
    pub wipes: u64,
    /// The last stage of the division that the world has reported.
    pub stage: DivisionStage,
    pub sink_task: Option<SinkTask>,
}

impl Replicated {
    pub fn new(settings: Replication, journals: &mut Journals, shards: usize, rng: &mut StdRng) -> Replicated {
        let seed = rng.random();
        let recovery = journals.recover(shards, seed);
        let buffer_bytes_max = settings.buffer_bytes_max.filter(|_| settings.is_quorum());
        Replicated {
            settings,
            driver: ReplicaDriver::new(settings.of_replicas(), recovery),
            selection: settings.buffer_bytes_max.map(|_| Rule::selection()).unwrap_or_default(),
            may_found: true,
            frames: Vec::new(),
            turn: None,
            turn_ends_at: 0,
            busy_until: 0,
            owed_micros: 0,
            is_importing: false,
            division: None,
            wipes: 0,
            stage: DivisionStage::Undivided,
            sink_task: buffer_bytes_max.map(|bytes_max| SinkTask::new(bytes_max, seed)),
        }
    }

    pub fn replicas(&self) -> Option<&Replicas> {
        self.driver.replicas()
    }

    /// For an input. A turn follows.
    pub fn replicas_mut(&mut self) -> Option<&mut Replicas> {
        self.driver.replicas_mut()
    }

    /// Runs a turn, and charges time for the items that it applies. Returns true if it runs on the thread of the replica.
    pub fn begin_turn(&mut self, frames: Vec<(NodeId, Bytes)>, now: consensus::Now) -> bool {
        let is_lent = self.settings.lends_always || self.driver.needs_own_thread();
        // The threads of a pool may end in any order.
        let pool = |mut turns: Vec<ParticipantTurn>| {
            turns.reverse();
            turns.iter_mut().for_each(ParticipantTurn::run);
            turns
        };
        let (before, is_divided) =
            self.replicas().map_or((0, false), |replicas| (items(replicas), replicas.is_divided()));
        self.turn = Some((self.driver.run_turn(frames, now, is_lent.then_some(pool)), Vec::new()));
        // Work that takes several turns takes time too.
        self.driver.wake_at = self.driver.wake_at.map(|at| at.max(now.at + 1));
        let micros = self.replicas().map_or(0, items).abs_diff(before) * self.settings.item_micros;
        if is_divided {
            self.driver.record_turn_time(Duration::from_micros(micros), now);
        }
        self.owed_micros += micros;
        self.turn_ends_at = now.at + self.owed_micros / 1_000;
        self.owed_micros %= 1_000;
        if !is_lent {
            self.busy_until = self.turn_ends_at;
        }
        is_lent
    }

    pub fn wake_at(&self) -> Option<u64> {
        let on_shard = self.driver.wake_at.into_iter().filter(|_| self.turn.is_none());
        on_shard.chain(self.sink_task.as_ref().and_then(|task| task.wake_at)).min()
    }
}

/// The number of sessions, and of messages in all their queues.
fn items(replicas: &Replicas) -> u64 {
    replicas
        .participants()
        .map(|(_, participant)| participant.sessions().len() as u64 + participant.sessions().queued())
        .sum()
}
