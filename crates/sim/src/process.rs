//! A host, and one run of a node on it: the cluster machine, control, the shards and the replica.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use broker::access::AllowAll;
use broker::replica::{Replicas, SessionGroup};
use broker::routing::routes::Destination;
use broker::{Settings, Shard, ShardConfig};
use cluster::{Identity, NodeName, Now, Origin, Records, Setup, Stamp};
use consensus::NodeKey;
use control::lifecycle::{StopOutcome, StopSettings};
use control::wire_ids::{ACCESS, RETAINED, TABLES};
use control::{Control, node_key};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::control_io::ControlIo;
use crate::delayed::DelayedStore;
use crate::journals::{DiskSpace, Journals};
use crate::life::Life;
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
    pub journals: Journals,
    pub delayed: DelayedStore,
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
    pub stop: StopSettings,
    /// The texts of the last orderly stop for the operator.
    pub last_stop: Option<StopOutcome>,
    /// The batches that were unconfirmed when a process ended: their groups, and the time from each to that end.
    pub lost_batches: Vec<(SessionGroup, RangeInclusive<u64>)>,
    /// Number of the current or last run of the node.
    pub run: u64,
    /// The process is suspended until then.
    pub paused_until: u64,
    /// Milliseconds that the wall clock is ahead.
    pub skew: u64,
    /// The host itself is down, so dials time out. Otherwise dials to a stopped node are refused at once.
    pub has_no_power: bool,
    /// The settings of its next process.
    pub replication: Replication,
    /// Shortest and longest time of a sync of the journal, in milliseconds.
    pub sync_ms: (u64, u64),
    /// The share of the replica frames to this host that are lost, as in a crowded lane. Checkpoints fail as often.
    pub frame_loss: f64,
    /// The zones of the sessions that its next process restores, or takes from other nodes.
    pub zones: config::Zones,
    /// The settings of its shards, if they are not the defaults.
    pub settings: Option<Settings>,
    /// `None` allows everything.
    pub acl: Option<broker::access::rules::Rules>,
    pub holds: crate::holds::Holds,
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
            stop: StopSettings {
                timeout: Duration::from_secs(30),
                health_check_wait: Duration::ZERO,
                will_delay: Duration::from_secs(10),
            },
            last_stop: None,
            lost_batches: Vec::new(),
            run: 0,
            paused_until: 0,
            skew,
            has_no_power: false,
            replication: Replication::shipped(),
            sync_ms: (1, 2),
            frame_loss: 0.0,
            zones: Default::default(),
            settings: None,
            acl: None,
            holds: Default::default(),
        }
    }

    pub fn replicated(&self) -> Option<&Replicated> {
        Some(&self.process.as_ref()?.replicated)
    }

    pub fn replicated_mut(&mut self) -> Option<&mut Replicated> {
        Some(&mut self.process.as_mut()?.replicated)
    }

    /// The name of its running node in the Raft log.
    pub fn key(&self) -> Option<NodeKey> {
        Some(NodeKey::from_uuid(self.process.as_ref()?.identity().id.0))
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
    pub control: Control<ControlIo>,
    /// The time of the next turn of the control thread.
    pub control_turn_at: u64,
    pub workers: Vec<Worker>,
    pub replicated: Box<Replicated>,
    pub memory: Rc<MemoryGauge>,
    pub tasks: crate::world::Tasks,
    /// Time of the next scheduled wake-up.
    pub wake: Option<u64>,
}

impl Process {
    /// Starts a node with the data of its disk.
    pub fn start(host: &mut Host, shards: usize, now: Now, rng: &mut StdRng) -> Self {
        let Host { name, disk, run, replication, .. } = host;
        let setup = Setup {
            name: name.clone(),
            state: disk.state.clone(),
            seed: rng.random(),
            tables: TABLES.to_vec(),
            maps: vec![RETAINED, ACCESS],
            autoclean: replication.autoclean,
            autoheal: true,
            discovers: false,
            lineage: None,
        };
        let mut io = ControlIo::new(shards, now);
        for (key, (stamp, value)) in &disk.retained {
            io.store.apply(key, *stamp, value.as_deref(), Origin::Local);
        }
        io.store.unsynced.clear();
        let mut control = Control::new(setup, shards, io).expect("its own state is readable");
        disk.retained.values().for_each(|(stamp, _)| control.node.observe_stamp(*stamp));
        control.driver_mut().id = control.node.identity().id;
        let workers = (0..shards).map(|n| {
            let destination = Destination::shard(n as u16);
            let shard = Shard::new(ShardConfig {
                destination,
                node_key: node_key(name.as_str()),
                seed: rng.random(),
                settings: Settings { zones: host.zones.clone(), ..replication.of_shard() },
                access: Box::new(AllowAll),
            });
            let mut io = ShardIo::new(destination);
            io.lanes.last_epoch = rng.random();
            Worker { shard, io }
        });
        let mut workers: Vec<_> = workers.collect();
        let replicated = Box::new(Replicated::new(*replication, &mut disk.journals, shards, rng));
        for worker in workers.iter_mut().filter(|_| replication.buffer_bytes_max.is_some()) {
            let buffer = replicated.sink_task.as_ref().map(|task| task.buffer.clone());
            worker.io.rule = Some(Rule::new(buffer, rng.random()));
            worker.shard.select_events(Rule::selection());
        }

        let memory = Rc::new(MemoryGauge { started_at: now.at, ..MemoryGauge::default() });
        workers.iter_mut().for_each(|worker| worker.io.memory = memory.clone());
        let life = Rc::new(Life {
            shards,
            clock_offset: now.unix - now.at,
            replicates: replication.is_quorum(),
            ..Life::default()
        });
        (control.driver_mut().life, control.driver_mut().memory) = (life.clone(), memory.clone());
        Self {
            run: *run,
            control,
            control_turn_at: 0,
            workers,
            replicated,
            memory,
            tasks: crate::world::Tasks::new(life),
            wake: None,
        }
    }

    /// Gives one input to a shard.
    pub fn shard_input<R>(
        &mut self,
        shard: usize,
        now: Now,
        input: impl FnOnce(&mut Shard, mqtt::Now, &mut ShardEffects<'_>) -> R,
    ) -> R {
        self.control.driver_mut().store.now = now;
        let Worker { shard, io } = &mut self.workers[shard];
        let mut fx = ShardEffects { now, io, control: &mut self.control };
        input(shard, mqtt::Now(now.at), &mut fx)
    }

    /// Gives one input to the control machine. A turn follows.
    pub fn control_input<R>(&mut self, now: Now, input: impl FnOnce(&mut Control<ControlIo>) -> R) -> R {
        (self.control.driver_mut().store.now, self.control_turn_at) = (now, 0);
        input(&mut self.control)
    }

    /// Gives one input to the cluster machine.
    pub fn node_input<R>(
        &mut self,
        now: Now,
        input: impl FnOnce(&mut cluster::Machine, &mut dyn cluster::Effects) -> R,
    ) -> R {
        self.control_input(now, |control| control.input(|node, _, fx| input(node, fx)))
    }

    /// Returns when the earliest timer of the process is due.
    pub fn wake_at(&self) -> Option<u64> {
        let shards = self.workers.iter().enumerate().filter_map(|(n, worker)| {
            let at = if worker.shard.raft_log().has_unopened_sessions() { 0 } else { worker.shard.wake_at()?.0 };
            Some(at.max(self.busy_until(n)))
        });
        let shards = shards.chain(self.replicated.wake_at());
        let lanes = self.workers.iter().filter_map(|worker| worker.io.lanes.wake_at());
        shards.chain(lanes).chain(self.memory.wake_at()).chain([self.control_turn_at]).min()
    }

    /// Returns the time until which a shard takes no input. Shard 0 waits for the turns of the replica that it runs itself.
    pub fn busy_until(&self, shard: usize) -> u64 {
        if shard == 0 { self.replicated.busy_until } else { 0 }
    }

    pub fn identity(&self) -> Identity {
        self.control.node.identity()
    }

    /// Returns the home shard of a client id.
    pub fn home_shard(&self, client: &str) -> usize {
        control::home_shard_index(client, self.workers.len())
    }
}
