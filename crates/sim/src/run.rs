//! A run of one seed, in any mode of the sessions. It adds devices, faults, an operator and a sink to the nodes of the [`World`].
//! `phases.rs` has its course, and `check/` the properties.

mod answers;
mod check;
mod cluster;
mod dead_host;
mod declared;
mod device;
mod devices;
mod events;
mod faults;
mod groups;
mod history;
mod outages;
mod patrons;
mod periods;
mod phases;
mod plan;
mod routine;
mod session;
mod sink;
mod stories;
mod traffic;
mod troubles;

use std::collections::BTreeMap;
use std::ops::Range;

use ::cluster::CommandId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::allowed::Quote;
use crate::failure::{self, Failure};
use crate::rule::Row;
use crate::violation::{Check, Verdict, Violation, require};
use crate::world::World;
use device::Device;
pub use history::Counts;
use history::History;
use patrons::Patrons;
use plan::Plan;
use sink::Sink;
use troubles::Troubles;

/// Milliseconds in which a cluster without faults has to be whole, and clients have to have all their messages.
const PATIENCE_MS: u64 = 30_000;

enum Timer {
    Act(usize),
    /// A client of the streams acts; a worker among them crashes.
    Patron(usize),
    DropPatron(usize),
    /// The operator joins nodes, and the checks look at the cluster.
    Watch,
    Fault,
    PowerCut(usize),
    Start(usize),
    /// The network is good again.
    Heal,
    /// The disk of a host syncs within these times again.
    MendDisk(usize, (u64, u64)),
    MendClocks,
    Evacuate,
    /// The sink commits a batch of this host.
    Insert(usize, Vec<Row>),
    DisturbSink,
    /// The operator asks for the division, again and again until it is done.
    Divide,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Subscribing,
    /// Clients publish with QoS 1 only and have no wills, as the switch to `quorum` may repeat a message and ends connections.
    Switching,
    Traffic,
    /// All clients stay away.
    Quiet,
    Healing,
    Recovery,
}

struct Run<'a> {
    world: &'a mut World,
    plan: Plan,
    denied: Option<Quote>,
    phase: Phase,
    /// By time, and then in the order in which they were made.
    timers: BTreeMap<(u64, u64), Timer>,
    last_timer: u64,
    /// Hosts whose node has not joined the cluster yet.
    is_outside: Vec<bool>,
    /// Hosts that the operator keeps down, or out of the cluster.
    is_retired: Vec<bool>,
    /// The join that runs on each host, and the run of its process.
    joins: BTreeMap<usize, (CommandId, u64)>,
    devices: Vec<Device>,
    patrons: Patrons,
    history: History,
    troubles: Troubles,
    /// See [`crate::WITH_SINK`].
    sink: Option<Sink>,
    /// Messages may be damaged on one disk, and its node does not know. No other disk must fail then.
    has_rot: bool,
    /// The random faults have begun, after the stories.
    has_faults: bool,
    /// The furthest that a wall clock has been ahead.
    skew_max: u64,
}

#[derive(Clone, Copy)]
pub struct Options {
    /// Longest time of the faults, in milliseconds.
    pub chaos: u64,
    /// An allowed violation that does not apply.
    pub denied: Option<Quote>,
    /// A failure comes with a trace.
    pub is_traced: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { chaos: crate::seeds::CHAOS, denied: None, is_traced: false }
    }
}

/// Runs one seed.
///
/// # Errors
/// A property is violated.
pub fn run_seed(seed: u64, Options { chaos, denied, is_traced }: Options) -> Result<Counts, Box<Failure>> {
    let mut rng = StdRng::seed_from_u64(seed);
    let shards = rng.random_range(1..=2);
    let world = World::empty(seed, rng, shards, is_traced);
    failure::watch(world, |world| Run::new(world, denied).play(chaos))
}

impl Run<'_> {
    fn new(world: &mut World, denied: Option<Quote>) -> Run<'_> {
        let (plan, shards) = (Plan::draw(world.seed, &mut world.rng), world.shards);
        world.log(|| format!("-- {shards} shards, {plan:?}"));
        world.has_bursts = plan.has_bursts;
        if plan.has_streams {
            world.declarations = patrons::declarations();
        }
        world.hosts = (0..plan.hosts).map(|n| plan.host(n, &mut world.rng)).collect();
        Run {
            denied,
            phase: Phase::Subscribing,
            timers: BTreeMap::new(),
            last_timer: 0,
            is_outside: (0..plan.hosts).map(|host| host > 0).collect(),
            is_retired: vec![false; plan.hosts],
            joins: BTreeMap::new(),
            devices: Vec::new(),
            patrons: Patrons::default(),
            history: History::default(),
            troubles: Troubles::new(plan.hosts),
            sink: plan.replication.buffer_bytes_max.map(|_| Sink::default()),
            has_rot: false,
            has_faults: false,
            skew_max: 0,
            plan,
            world,
        }
    }

    fn at(&mut self, time: u64, timer: Timer) {
        self.last_timer += 1;
        self.timers.insert((time, self.last_timer), timer);
    }

    fn after(&mut self, delay: Range<u64>, timer: Timer) {
        let time = self.world.now + self.world.rng.random_range(delay);
        self.at(time, timer);
    }

    /// Counts a violation that has an explanation. Any other one ends the run.
    fn judge(&mut self, verdict: Verdict) {
        match verdict {
            Ok(()) => {}
            Err(Violation { explanation: Some(quote), what, .. }) if self.denied != Some(quote) => {
                self.world.log(|| format!("-- {quote:?}: {what}"));
                *self.history.counts.explained.entry(quote).or_default() += 1;
            }
            Err(violation) => {
                self.log_replicas();
                violation.raise();
            }
        }
    }

    /// Ends the run unless a promise of a story is kept.
    fn expect(&mut self, holds: bool, check: Check, promise: &str) {
        self.judge(require(holds, check, || format!("not true: {promise}")));
    }
}
