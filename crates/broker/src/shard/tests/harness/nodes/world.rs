//! All nodes and connections of a story, and their time. The network takes no time, and a sync takes a millisecond.

use std::cell::{Ref, RefCell};
use std::rc::Rc;

use cluster::Stamp;
use consensus::NodeKey;
use mqtt::{Message, Now};

use super::super::{Harness, Machine};
use super::LIMIT_MS;
use super::config::Config;
use super::host::Host;
use super::life::key;
use super::links::Frame;
use super::sockets::Sockets;

/// The longest step of the clock. Links, stops and delayed messages have no timers, and are looked at after each step.
const STEP_MS: u64 = 25;

pub(super) struct World {
    pub harness: Harness,
    pub hosts: Vec<Host>,
    pub sockets: Sockets,
    /// Frames that have not arrived.
    pub frames: Vec<Frame>,
    /// The pairs of sender and receiver between which the frames of replicas wait.
    pub delayed_links: Vec<(usize, usize)>,
    /// The former members of each cluster.
    pub gone: Vec<(usize, NodeKey)>,
    /// Retained messages that have not reached the machine at this position.
    unretained: Vec<(usize, Message, Stamp)>,
    seeds: u64,
}

impl World {
    /// Makes one node for each entry, as a member of the cluster with that number. All are down.
    pub fn new(clusters: &[usize], config: &Config) -> World {
        let hosts = clusters.iter().enumerate().map(|(node, cluster)| Host::new(key(node), *cluster, config));
        let (sockets, frames, delayed_links, gone, unretained) = Default::default();
        let harness = Harness::with(clusters.len(), config.shards, config.of_shards());
        World { harness, hosts: hosts.collect(), sockets, frames, delayed_links, gone, unretained, seeds: config.seed }
    }

    pub fn now(&self) -> u64 {
        self.harness.now
    }

    pub fn next_seed(&mut self) -> u64 {
        self.seeds += 1;
        self.seeds.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    pub fn each_machine(&mut self, node: usize, act: impl FnMut(&mut Machine)) {
        let own = self.harness.machines_of(node);
        self.harness.machines[own].iter_mut().for_each(act);
    }

    /// Does everything that takes no time.
    pub fn settle(&mut self) {
        self.update_links();
        for _ in 0..100_000 {
            // Clients get their output last, when all routes are known.
            if !self.step() && !self.write_sockets() {
                return;
            }
        }
        panic!("the nodes do not settle");
    }

    fn step(&mut self) -> bool {
        let mut moved = self.read_sockets() | self.deliver_frames();
        for node in 0..self.hosts.len() {
            if self.hosts[node].is_active() {
                moved |=
                    self.turn_shards(node) | self.turn_replica(node) | self.turn_disk(node) | self.turn_delayed(node);
            }
        }
        if self.harness.machines.iter().any(|m| !m.driver.interest_changes.is_empty()) {
            self.harness.machines.iter_mut().for_each(|m| m.driver.interest_changes.clear());
            self.harness.spread_routes();
        }
        self.share_retained();
        // Each stamp is later than those that its node has seen.
        let latest = self.harness.machines.iter().map(|m| m.driver.stamps).max().unwrap_or(0);
        self.harness.machines.iter_mut().for_each(|m| m.driver.stamps = latest);
        moved | self.harness.step()
    }

    /// A machine gets a retained message as soon as it reaches any machine that has it.
    fn share_retained(&mut self) {
        let harness = &mut self.harness;
        let all = 0..harness.machines.len();
        for m in &mut harness.machines {
            for (message, stamp) in m.driver.retained_writes.drain(..) {
                self.unretained.extend(all.clone().map(|to| (to, message.clone(), stamp)));
            }
        }
        self.unretained.retain(|(to, message, stamp)| {
            let has_it =
                |from: usize| harness.machines[from].driver.retained.stamp(message.view().topic) >= Some(*stamp);
            let is_near = all.clone().any(|from| !harness.are_separated(from, *to) && has_it(from));
            if is_near {
                harness.machines[*to].driver.retained.put(message, *stamp);
            }
            !is_near
        });
    }

    /// Goes on to the next timer, but not beyond `end`.
    fn advance(&mut self, end: u64) {
        let active: Vec<usize> = (0..self.hosts.len()).filter(|node| self.hosts[*node].is_active()).collect();
        let timers = active.iter().flat_map(|node| {
            let (host, machines) = (&self.hosts[*node], &self.harness.machines[self.harness.machines_of(*node)]);
            machines.iter().map(|m| m.shard.wake_at().map(|at| at.0)).chain([host.wake_at, host.disk.wake_at()])
        });
        let now = timers.flatten().fold(end.min(self.now() + STEP_MS), u64::min).max(self.now() + 1);
        self.harness.now = now;
        for m in &mut self.harness.machines {
            m.driver.epoch = self.hosts[m.node].clock(now).unix;
        }
        for node in active {
            self.continue_stop(node);
            if self.hosts[node].is_active() {
                self.each_machine(node, |m| m.shard.expire(Now(now), &mut m.driver));
            }
        }
        self.settle();
    }
}

/// The world as the handles of nodes and clients share it. It has settled before each line of a story.
#[derive(Clone)]
pub(super) struct SharedWorld(Rc<RefCell<World>>);

impl SharedWorld {
    pub fn new(world: World) -> SharedWorld {
        SharedWorld(Rc::new(RefCell::new(world)))
    }

    pub fn borrow(&self) -> Ref<'_, World> {
        self.0.borrow()
    }

    /// Changes something, and lets all that follows at once happen.
    pub fn change<T>(&self, change: impl FnOnce(&mut World) -> T) -> T {
        let world = &mut *self.0.borrow_mut();
        let result = change(world);
        world.settle();
        result
    }

    /// Lets time pass until a condition holds. Returns false after `ms`.
    pub fn within(&self, ms: u64, mut holds: impl FnMut() -> bool) -> bool {
        let end = self.borrow().now() + ms;
        while !holds() {
            if self.borrow().now() >= end {
                return false;
            }
            self.0.borrow_mut().advance(end);
        }
        true
    }

    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        assert!(self.within(LIMIT_MS, holds), "not within {LIMIT_MS} ms: {what}");
    }
}
