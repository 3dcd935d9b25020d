//! Simulation of sessions on a quorum of disks: real shards and replicas with simulated disks, network and clients.
//!
//! The machine of the cluster is left out. Nodes learn who runs late or wrongly, and know nothing of one another's client ids, so only
//! the log keeps two connections of a client apart. A run takes about 30 ms.

mod clients;
mod disk;
mod faults;
mod history;
mod host;
mod process;
mod rows;
mod sender;
mod sink;
mod stories;

use std::collections::{BTreeSet, VecDeque};

use consensus::{Machine, NodeKey};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use clients::Device;
pub use history::Counts;
use history::History;
use host::{Host, Input};
use rows::Row;
use sink::Sink;

/// Milliseconds in which a cluster without faults has to be whole, and clients have to have all their messages.
const PATIENCE_MS: u64 = 30_000;

/// Operator stories in one run, before the faults.
const STORIES: usize = 3;

enum Event {
    Input(usize, Input),
    Output {
        attempt: u64,
        bytes: Vec<u8>,
        is_closed: bool,
    },
    Act(usize),
    Fault,
    PowerCut(usize),
    Start(usize),
    /// The links between all hosts work again.
    Heal,
    /// The sink commits a batch of this host.
    Insert(usize, Vec<Row>),
    DisturbSink,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Subscribing,
    /// Clients publish with QoS 1 only and have no wills, as the switch to `quorum` may repeat a message and ends connections.
    Switching,
    Chaos,
    Healing,
    Recovery,
}

struct World {
    now: u64,
    rng: StdRng,
    phase: Phase,
    /// By time, and then in the order in which they were made.
    events: VecDeque<(u64, Event)>,
    hosts: Vec<Host>,
    /// Former identities of hosts.
    gone: Vec<NodeKey>,
    /// The same while they still count as members.
    down: Vec<NodeKey>,
    /// Hosts from and to which no frames get, and the share of other frames that are lost.
    cuts: BTreeSet<(usize, usize)>,
    loss: f64,
    devices: Vec<Device>,
    history: History,
    /// See [`crate::WITH_SINK`].
    sink: Option<Sink>,
    /// See [`crate::QUORUM_BURSTS`].
    has_bursts: bool,
    /// See [`crate::QUORUM_PAIRS`].
    is_pair: bool,
    /// Messages may be damaged on one disk, and its node does not know. No other disk must fail then.
    has_rot: bool,
    is_traced: bool,
}

/// Runs one seed with so many milliseconds of faults. `is_traced`: prints what happens.
///
/// # Panics
/// A property is violated.
pub fn run(seed: u64, chaos: u64, is_traced: bool) -> Counts {
    let mut rng = StdRng::seed_from_u64(seed);
    let (has_sink, seed) = (seed & crate::WITH_SINK != 0, seed & !crate::WITH_SINK);
    let count = [1, 2, 3, 3, 3, 3, 4, 5][rng.random_range(0..8)];
    let (count, is_pair) = if seed >= crate::QUORUM_PAIRS { (2, true) } else { (count, false) };
    let hosts = (0..count).map(|_| Host::new(&mut rng)).collect();
    let (events, gone, cuts, devices, history) = Default::default();
    let mut world = World {
        now: 0,
        rng,
        phase: Phase::Subscribing,
        events,
        hosts,
        gone,
        down: Vec::new(),
        cuts,
        loss: 0.0,
        devices,
        history,
        sink: has_sink.then(|| Sink::new(seed)),
        has_bursts: seed >= crate::QUORUM_BURSTS,
        is_pair,
        has_rot: false,
        is_traced,
    };
    let has_stories = seed >= crate::QUORUM_STORIES && !is_pair;
    if has_stories && seed % 4 == 3 {
        world.switch_to_quorum();
    } else {
        (0..count).for_each(|host| world.start(host));
        world.run_until("the group is founded", World::is_healthy);
        world.add_devices();
    }
    world.phase = Phase::Chaos;
    if has_sink {
        if !has_stories {
            world.check_fail_over();
        }
        world.disturb_sink();
    }
    if has_stories {
        (0..STORIES).for_each(|_| world.story());
    }
    world.after(100..500, Event::Fault);
    world.run_for(chaos);
    world.end_faults();
    world.run_until("the group is whole again", World::is_healthy);
    world.phase = Phase::Recovery;
    // A full buffer keeps a client of MQTT 3.1.1 that publishes from taking its own messages, so the sink recovers first.
    if has_sink {
        world.check_sink();
    }
    world.run_until("all acknowledged messages and all wills arrive", |world| {
        world.history.missing().is_none()
    });
    world.run_until("all replicas are equal and have no message left", World::is_at_rest);
    world.history.counts
}

impl World {
    fn at(&mut self, time: u64, event: Event) {
        let later = self.events.iter().position(|(other, _)| *other > time);
        self.events.insert(later.unwrap_or(self.events.len()), (time, event));
    }

    fn after(&mut self, delay: std::ops::Range<u64>, event: Event) {
        let time = self.now + self.rng.random_range(delay);
        self.at(time, event);
    }

    fn trace(&self, line: std::fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:>7} {line}", self.now);
        }
    }

    fn run_for(&mut self, time: u64) {
        let end = self.now + time;
        while let Some((time, event)) = self.events.pop_front_if(|(time, _)| *time <= end) {
            self.now = time;
            match event {
                Event::Input(host, input) => self.input(host, input),
                Event::Output { attempt, bytes, is_closed } => self.output(attempt, &bytes, is_closed),
                Event::Act(device) => self.act(device),
                Event::Fault => self.fault(),
                Event::PowerCut(host) => self.cut_power(host),
                Event::Start(host) => self.start(host),
                Event::Heal => self.heal(),
                Event::Insert(host, rows) => self.insert(host, &rows),
                Event::DisturbSink => self.disturb_sink(),
            }
        }
        self.now = end;
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&World) -> bool) {
        let end = self.now + PATIENCE_MS;
        while !is_done(self) {
            let metrics = || {
                self.hosts
                    .iter()
                    .map(|host| format!("\n{:?} {:?}", host.key, host.metrics(self.now)))
                    .collect::<String>()
            };
            assert!(
                self.now < end,
                "not in time: {what}; missing: {:?}{}",
                self.history.missing(),
                metrics()
            );
            self.run_for(100);
        }
    }

    /// True if all hosts follow one leader, and as many vote as should.
    fn is_healthy(&self) -> bool {
        let groups: Vec<_> =
            self.hosts.iter().filter_map(|host| Some(host.metrics(self.now)?.group)).collect();
        let votes = groups
            .iter()
            .filter(|group| matches!(group.role, consensus::Role::Leader | consensus::Role::Voter));
        let is_part = |group: &consensus::Report| {
            let is_same = (group.generation, group.term, &group.voters)
                == (groups[0].generation, groups[0].term, &groups[0].voters);
            is_same && group.leader.is_some() && group.role != consensus::Role::Waiting && !group.is_stuck
        };
        let wanted = self.hosts.len().min(3);
        groups.len() == self.hosts.len()
            && groups.iter().all(is_part)
            && votes.count() == wanted
            && groups[0].voters.len() == wanted
    }

    fn is_at_rest(&self) -> bool {
        let states = self.hosts.iter().filter_map(|host| {
            let metrics = host
                .metrics(self.now)
                .filter(|metrics| metrics.queued == 0 && host.disk.set_aside.is_empty())?;
            Some((metrics.group.applied, host.process.as_ref()?.replica.sessions().image().comparable()))
        });
        let states: Vec<_> = states.collect();
        let is_level = states.len() == self.hosts.len() && states.iter().all(|state| state.0 == states[0].0);
        assert!(
            !is_level || states.iter().all(|state| state.1 == states[0].1),
            "the same entries give the same state"
        );
        is_level
    }
}
