//! The harness of these tests: the shards of several nodes, connected in memory.
//!
//! A test of [`Harness`] chooses each step, and may reach into a shard. Stories of whole nodes are in
//! `crates/sim/tests/scenarios/`.
//!
//! | file | task |
//! |---|---|
//! | `driver` | records the effects of a shard |
//! | `network`, `routes`, `exclusive` | bring frames, claims and routes to the other shards; splits |
//! | `packets` | the clients of a [`Harness`] |

mod driver;
mod exclusive;
mod network;
mod packets;
mod routes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster::Stamp;
use config::{SessionDurability, Zone};
use model::access::AllowAll;
use model::routing::routes::{Change, GroupCount, Interest};
use model::{Destination, Settings};
use mqtt::Now;

pub use driver::Driver;
pub use packets::{Conn, ConnectOptions, PERSISTENT, V5, q};

use crate::routing::exclusive::{ExclusiveClaims, RoundId};
use crate::sessions::handoff::holders::{HolderAnnouncement, Holders};
use crate::sessions::handoff::registry::AbsenceReason;
use crate::{Shard, ShardConfig};

/// A shard with its driver.
pub struct Machine {
    pub node: usize,
    pub number: u16,
    pub shard: Shard,
    pub driver: Driver,
    known: BTreeMap<(Destination, String), GroupCount>,
    /// Filters of persistent sessions, by machine.
    lasting: BTreeMap<usize, Vec<String>>,
    pub up: bool,
}

impl Machine {
    fn new(node: usize, number: u16, nodes: usize, seed: u64, settings: &Settings) -> Machine {
        let shard = Shard::new(ShardConfig {
            destination: Destination::shard(number),
            node_key: node as u64 + 1,
            seed,
            settings: settings.clone(),
            access: Box::new(AllowAll),
        });
        let mut interest = Interest::new(5);
        for other in (0..nodes).filter(|other| *other != node) {
            interest.apply(&Change::NodeKey { destination: peer(other), key: other as u64 + 1 });
        }
        let (known, lasting) = Default::default();
        Machine { node, number, shard, driver: Driver::new(node, interest), known, lasting, up: true }
    }
}

/// The destination by which the other nodes know this one.
fn peer(node: usize) -> Destination {
    Destination::peer(node as u16)
}

pub struct Harness {
    pub machines: Vec<Machine>,
    /// The exclusive claims of each node, entries in transit to other nodes, and rounds that wait for them.
    pub exclusive: Vec<ExclusiveClaims>,
    entries: VecDeque<(usize, Arc<str>, Option<Vec<u8>>)>,
    rounds: VecDeque<(usize, RoundId)>,
    pub now: u64,
    pub zone: Zone,
    conns: u32,
    /// Nothing is delivered from machine to machine.
    pub cut: bool,
    /// The side of a network split on which each node is.
    sides: Vec<usize>,
    /// The peers that each node counts as down, by node and peer.
    masked: BTreeMap<(usize, usize), AbsenceReason>,
    /// Claims and frames that wait for the end of the split, by sender and receiver.
    late_claims: Vec<(usize, usize, String, Option<Stamp>)>,
    pub late_forwards: Vec<(usize, usize, Vec<u8>)>,
    late_handoffs: Vec<(usize, usize, Vec<u8>)>,
    /// The holders of each node, and announcements that have not arrived, by sending and receiving node.
    holders: Vec<Holders>,
    announcements: Vec<(usize, usize, HolderAnnouncement)>,
}

impl Harness {
    /// Nodes with the given number of shards each, and default settings.
    pub fn new(nodes: usize, shards: u16) -> Harness {
        Harness::with(nodes, shards, Settings::default())
    }

    /// Nodes with one shard each, on which a claim is the first step of a CONNECT: `mqtt.session_owner` is `any`.
    pub fn without_owner_checks(nodes: usize) -> Harness {
        Harness::with(nodes, 1, Settings { session_owner: config::SessionOwner::Any, ..Settings::default() })
    }

    pub fn with(nodes: usize, shards: u16, settings: Settings) -> Harness {
        let all = (0..nodes).flat_map(|node| (0..shards).map(move |number| (node, number))).zip(77..);
        let machines = all.map(|((node, number), seed)| Machine::new(node, number, nodes, seed, &settings)).collect();
        let mut exclusive: Vec<ExclusiveClaims> = (0..nodes).map(|_| ExclusiveClaims::default()).collect();
        for (node, exclusive) in exclusive.iter_mut().enumerate() {
            for other in (0..nodes).filter(|other| *other != node) {
                exclusive.mark_reachable(peer(other), &mut Vec::new());
            }
        }
        let mut holders: Vec<Holders> = (0..nodes).map(|_| Holders::default()).collect();
        for holders in &mut holders {
            for other in 0..nodes {
                holders.set_node_key(peer(other), other as u64 + 1);
                holders.finish_peer_snapshot(peer(other));
            }
        }
        Harness {
            holders,
            announcements: Vec::new(),
            machines,
            exclusive,
            entries: VecDeque::new(),
            rounds: VecDeque::new(),
            now: 0,
            zone: Zone { session_durability: SessionDurability::Memory, ..Zone::default() },
            conns: 0,
            cut: false,
            sides: vec![0; nodes],
            masked: BTreeMap::new(),
            late_handoffs: Vec::new(),
            late_claims: Vec::new(),
            late_forwards: Vec::new(),
        }
    }

    /// Delivers everything until nothing is in flight.
    pub fn settle(&mut self) {
        for _ in 0..1000 {
            self.spread_routes();
            if !self.step() {
                return;
            }
        }
        panic!("the machines do not settle");
    }

    /// Delivers everything once, without updating the interest of any machine.
    pub fn step_without_routes(&mut self) {
        self.step();
    }

    /// Lets time pass. Everything is delivered after each timer.
    pub fn wait(&mut self, ms: u64) {
        let until = self.now + ms;
        loop {
            let next = self.machines.iter().filter_map(|m| m.shard.wake_at()).min().map_or(until, |n| n.0);
            let next = next.clamp(self.now, until);
            for m in &mut self.machines {
                m.driver.epoch += next - self.now;
            }
            self.now = next;
            for m in &mut self.machines {
                m.shard.expire(Now(next), &mut m.driver);
            }
            self.settle();
            let due = self.machines.iter().filter_map(|m| m.shard.wake_at()).min();
            if self.now >= until && due.is_none_or(|d| d.0 > until) {
                return;
            }
        }
    }
}
