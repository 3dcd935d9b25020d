//! A host, and one run of a node on it: the cluster machine, control, the shards and the replica.

use std::collections::BTreeMap;
use std::rc::Rc;

use broker::access::AllowAll;
use broker::replica::Replicas;
use broker::routing::exclusive::RoundId;
use broker::routing::routes::Destination;
use broker::{Settings, Shard, ShardConfig, StoredSessions};
use cluster::{Identity, Incarnation, Node, NodeId, NodeName, Now, Setup, Stamp, TableId};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::control::{Control, DiskRecord, LanePosition, RETAINED, Round, TABLES, node_key};
use crate::delayed::DelayedStore;
use crate::journals::{DiskSpace, Journals};
use crate::memory::{Memory, MemoryGauge};
use crate::replicated::{Replicated, Replication};
use crate::rule::Rule;
use crate::shard_io::{ShardEffects, ShardIo};

/// The durable data of a host.
#[derive(Default)]
pub struct Disk {
    /// State of the cluster machine.
    pub state: Option<Vec<u8>>,
    pub retained: BTreeMap<Vec<u8>, (Stamp, Option<Vec<u8>>)>,
    /// The log of each shard's sessions.
    pub sessions: BTreeMap<usize, StoredSessions>,
    pub journals: Journals,
    pub delayed: DelayedStore,
}

impl Disk {
    pub fn store(&mut self, records: Vec<DiskRecord>) {
        for (key, stamp, value) in records {
            self.retained.insert(key, (stamp, value));
        }
    }
}

/// A host with a node, which may be stopped.
pub struct Host {
    pub name: NodeName,
    pub disk: Disk,
    pub disk_space: DiskSpace,
    pub memory: Memory,
    /// The `backlog_max` and `memory_reserve` of [`consensus::Capacity`], for a scenario that needs exact figures. They replace
    /// the budget for the replicas. Twice the first is all their memory.
    pub backlog_limit: Option<(u64, u64)>,
    /// The number of the host's boot.
    pub boot: u64,
    pub process: Option<Process>,
    /// Number of the current or last run of the node.
    pub run: u64,
    /// The process is suspended until then.
    pub paused_until: u64,
    /// Milliseconds that the wall clock is ahead.
    pub skew: u64,
    /// The host itself is down, so dials time out. Otherwise dials to a stopped node are refused at once.
    pub has_no_power: bool,
    /// The host never starts again, and is no longer a member.
    pub is_scrapped: bool,
    /// The settings of its next process, if its nodes have a replica.
    pub replication: Option<Replication>,
    /// Shortest and longest time of a sync of the journal, in milliseconds.
    pub sync_ms: (u64, u64),
    /// The share of the replica frames to this host that are lost, as in a crowded lane. Checkpoints fail as often.
    pub frame_loss: f64,
}

impl Host {
    pub fn new(name: &str, skew: u64) -> Host {
        Host {
            name: NodeName::parse(name).expect("it is a name"),
            disk: Disk::default(),
            disk_space: DiskSpace::default(),
            memory: Memory::default(),
            backlog_limit: None,
            boot: 1,
            process: None,
            run: 0,
            paused_until: 0,
            skew,
            has_no_power: false,
            is_scrapped: false,
            replication: None,
            sync_ms: (1, 2),
            frame_loss: 0.0,
        }
    }

    pub fn replicated(&self) -> Option<&Replicated> {
        self.process.as_ref()?.replicated.as_deref()
    }

    pub fn replicated_mut(&mut self) -> Option<&mut Replicated> {
        self.process.as_mut()?.replicated.as_deref_mut()
    }

    pub fn replicas(&self) -> Option<&Replicas> {
        self.replicated()?.replicas()
    }
}

/// A shard and its surroundings.
pub struct Worker {
    pub shard: Shard,
    pub io: ShardIo,
}

/// One run of a node.
pub struct Process {
    pub run: u64,
    pub node: Node,
    pub control: Control,
    pub workers: Vec<Worker>,
    pub replicated: Option<Box<Replicated>>,
    pub memory: Rc<MemoryGauge>,
    pub tasks: crate::world::Tasks,
    /// Time of the next scheduled wake-up.
    pub wake: Option<u64>,
    pub incarnation: Incarnation,
}

impl Process {
    /// Starts a node with the data of its disk.
    pub fn start(host: &mut Host, shards: usize, now: Now, rng: &mut StdRng) -> Self {
        let Host { name, disk, run, replication, .. } = host;
        let mut control = Control::new(shards);
        control.now = now;
        let setup = Setup {
            name: name.clone(),
            state: disk.state.clone(),
            seed: rng.random(),
            tables: TABLES.to_vec(),
            maps: vec![RETAINED],
            autoclean: replication.and_then(|replication| replication.autoclean),
            autoheal: true,
            discovers: false,
        };
        let mut node = Node::new(setup, now, &mut control).expect("its own state is readable");
        for (key, (stamp, value)) in &disk.retained {
            cluster::Records::apply(
                &mut control.store.retained,
                key,
                *stamp,
                value.as_deref(),
                cluster::replica::Origin::Local,
            );
            node.observe_stamp(*stamp);
        }
        let workers = (0..shards).map(|n| {
            let destination = Destination::shard(n as u16);
            let shard = Shard::new(ShardConfig {
                destination,
                node_key: node_key(name),
                seed: rng.random(),
                settings: replication.map_or_else(Settings::default, Replication::of_shard),
                access: Box::new(AllowAll),
            });
            Worker { shard, io: ShardIo::new(destination) }
        });
        let mut workers: Vec<_> = workers.collect();
        let replicated = replication.map(|settings| {
            let replicated = Replicated::new(settings, &mut disk.journals, shards, now, rng);
            for worker in workers.iter_mut().filter(|_| settings.buffer_bytes_max.is_some()) {
                let buffer = replicated.sink_task.as_ref().map(|task| task.buffer.clone());
                worker.io.rule = Some(Rule::new(buffer, rng.random()));
                worker.shard.select_events(Rule::selection());
            }
            Box::new(replicated)
        });
        let memory = Rc::new(MemoryGauge { started_at: now.at, ..MemoryGauge::default() });
        workers.iter_mut().for_each(|worker| worker.io.memory = memory.clone());
        let incarnation = node.identity().incarnation;
        Self {
            run: *run,
            node,
            control,
            workers,
            replicated,
            memory,
            tasks: Default::default(),
            wake: None,
            incarnation,
        }
    }

    /// Gives one input to a shard.
    pub fn shard_input<R>(
        &mut self,
        shard: usize,
        now: Now,
        input: impl FnOnce(&mut Shard, mqtt::Now, &mut ShardEffects<'_>) -> R,
    ) -> R {
        self.control.now = now;
        let Worker { shard, io } = &mut self.workers[shard];
        let mut fx = ShardEffects { now, io, control: &mut self.control, node: &mut self.node };
        input(shard, mqtt::Now(now.at), &mut fx)
    }

    /// Gives one input to the cluster machine.
    pub fn node_input<R>(&mut self, now: Now, input: impl FnOnce(&mut Node, &mut Control) -> R) -> R {
        self.control.now = now;
        input(&mut self.node, &mut self.control)
    }

    /// Sets or removes an entry of an own table, and tells the peers if it has changed.
    pub fn set_own(&mut self, table: TableId, key: &[u8], value: Option<&[u8]>) {
        if let Some(former) = self.control.set_own(table, key, value) {
            self.node.record_table_change(table, key, former.as_deref(), value);
        }
    }

    /// Returns when the earliest timer of the process is due.
    pub fn wake_at(&self) -> Option<u64> {
        let shards = self.workers.iter().enumerate().filter_map(|(n, worker)| {
            let at = if worker.shard.has_unopened_sessions() { 0 } else { worker.shard.wake_at()?.0 };
            Some(at.max(self.busy_until(n)))
        });
        let shards = shards.chain(self.replicated.as_ref().and_then(|replicated| replicated.wake_at()));
        let shards = shards.chain(self.memory.wake_at());
        let out = self.workers.iter().flat_map(|w| &w.io.lanes_out);
        let acks = out.clone().filter(|(_, l)| l.stream.is_some()).filter_map(|(_, l)| l.lane.wake_at());
        let serves = |peer, slot| self.control.serving.contains_key(peer) && self.control.slots.get(peer) == Some(slot);
        let dials =
            out.filter(|(slot, l)| l.stream.is_none() && !l.dialling && serves(&l.peer, slot)).map(|(_, l)| l.retry_at);
        let ins = self.workers.iter().flat_map(|w| w.io.lanes_in.values());
        let ins = ins.filter(|l| l.stream.is_some()).filter_map(|l| l.lane.wake_at());
        let rounds = self.control.rounds.values().map(|round| round.deadline);
        let shards = shards.chain(self.control.holders.wake_at().map(|at| at.0));
        shards.chain(acks).chain(dials).chain(ins).chain(rounds).chain(self.node.wake_at()).min()
    }

    /// Returns the time until which a shard takes no input. Shard 0 waits for the turns of the replica that it runs itself.
    pub fn busy_until(&self, shard: usize) -> u64 {
        self.replicated.as_ref().filter(|_| shard == 0).map_or(0, |replicated| replicated.busy_until)
    }

    /// Returns the position up to which each outgoing lane has frames now.
    pub fn lane_positions(&self) -> Vec<LanePosition> {
        let lanes = |(shard, worker): (usize, &Worker)| {
            let lanes = worker.io.lanes_out.iter();
            lanes.map(|(slot, lane)| (shard, *slot, lane.lane.stats().pushed)).collect::<Vec<_>>()
        };
        self.workers.iter().enumerate().flat_map(lanes).collect()
    }

    /// Answers the sync requests of peers for which all earlier frames have arrived: the changes of their routes are in force,
    /// and messages that were forwarded by the old routes are delivered. Lanes without a connection are not waited for,
    /// and a node closes those to a peer that is down.
    pub fn answer_syncs(&mut self) {
        let (workers, serving) = (&self.workers, &self.control.serving);
        let is_done = |(shard, slot, frames): &LanePosition| {
            let lane = workers[*shard].io.lanes_out.get(slot).filter(|lane| serving.contains_key(&lane.peer));
            lane.is_none_or(|lane| lane.stream.is_none() || lane.lane.acked_or_dropped_frames() >= *frames)
        };
        let syncs = &mut self.control.sync_requests;
        for (asked, _) in syncs.extract_if(.., |(_, positions)| positions.iter().all(is_done)) {
            self.node.respond(asked, Ok(&self.node.own_table_sequence().to_be_bytes()));
        }
    }

    /// Returns the rounds that have ended, and whether each is complete: this node has everything that the peers had when they
    /// answered. Otherwise the round has timed out.
    pub fn finished_rounds(&self, now: Now) -> Vec<(RoundId, bool)> {
        let runs = |peer: &NodeId| self.node.is_running(*peer);
        let has_arrived = |peer, sequence| self.node.copied_table_sequence(peer).is_some_and(|to| to >= sequence);
        let is_complete = |round: &Round| {
            round.unanswered == 0
                && !round.silent.iter().any(runs)
                && round.sequences.iter().all(|(peer, to)| !runs(peer) || has_arrived(*peer, *to))
        };
        let over = |round: &Round| is_complete(round) || round.deadline <= now.at;
        let finished = self.control.rounds.iter().filter(|(_, round)| over(round));
        finished.map(|(id, round)| (*id, is_complete(round))).collect()
    }

    /// A peer must not mistake a new lane for one that has ended here.
    pub fn lane_epoch(&self, now: u64) -> u64 {
        self.incarnation.wrapping_add(now << 32)
    }

    pub fn identity(&self) -> Identity {
        self.node.identity()
    }

    /// Returns the home shard of a client id.
    pub fn home_shard(&self, client: &str) -> usize {
        crate::control::home_shard(client, self.workers.len())
    }
}
