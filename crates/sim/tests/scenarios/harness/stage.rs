//! The simulated world of a story, and its reports. The network takes no time, and a sync takes a millisecond.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use broker::replica::SessionGroup;
use broker::{ConnInfo, Drops};
use mqtt::Version;
use rand::SeedableRng;
use rand::rngs::StdRng;
use sim::network::Conditions;
use sim::process::Host;
use sim::world::{Report, World};

use super::config::Config;

/// The longest wait of a story, in simulated milliseconds.
pub const LIMIT_MS: u64 = 30_000;
/// The longest time between two looks at a condition.
const STEP_MS: u64 = 25;
/// Bytes that the kernels buffer for a client which does not read.
const BUFFER_BYTES: usize = 256 << 10;

pub struct Stage {
    pub world: World,
    /// By host.
    pub records: Vec<Record>,
    /// By the number of the connection.
    inboxes: BTreeMap<u64, Inbox>,
}

/// The settings of a host, and its history over all its processes.
pub struct Record {
    /// The settings of its process, and those of the next one.
    pub config: Config,
    pub next_config: Config,
    pub events: Vec<(SessionGroup, consensus::Event)>,
    pub drops: Drops,
}

/// The packets that have reached a client, and that it has not read.
#[derive(Default)]
struct Inbox {
    packets: VecDeque<Vec<u8>>,
    bytes: usize,
    is_full: bool,
    has_ended: bool,
}

impl Stage {
    /// Starts a node with the settings for its next process.
    pub fn start(&mut self, host: usize) {
        assert!(self.world.hosts[host].process.is_none(), "a node starts only when it is down");
        let record = &mut self.records[host];
        record.config = record.next_config.clone();
        record.config.install(&mut self.world.hosts[host], host);
        self.world.zone = record.config.zone.clone().into();
        self.world.start(host);
    }

    pub fn open(&mut self, host: usize, info: ConnInfo, connect: Vec<u8>) -> u64 {
        let conn = self.world.open_as(host, info, connect);
        self.inboxes.insert(conn, Inbox::default());
        conn
    }

    pub fn close(&mut self, conn: u64) {
        self.inboxes.remove(&conn);
        self.world.client_sends(conn, Vec::new(), true, 0);
    }

    pub fn is_readable(&self, conn: u64) -> bool {
        !self.inboxes[&conn].packets.is_empty() || self.inboxes[&conn].has_ended
    }

    /// Takes the next packet of a client; `None` at the end of its connection.
    pub fn receive<T: for<'a> From<mqtt::Packet<'a>>>(&mut self, conn: u64, version: Version) -> Option<T> {
        let inbox = self.inboxes.get_mut(&conn)?;
        let bytes = inbox.packets.pop_front()?;
        inbox.bytes -= bytes.len();
        inbox.report_fill(conn, &mut self.world);
        let frame = mqtt::frame(&bytes, usize::MAX).unwrap().unwrap();
        Some(mqtt::Packet::decode(version, &frame).unwrap().into())
    }

    /// Runs all events of this millisecond.
    fn settle(&mut self) {
        for _ in 0..1_000_000 {
            while let Some(report) = self.world.reports.pop_front() {
                self.note(report);
            }
            self.world.trace.iter_mut().flat_map(|trace| trace.drain(..)).for_each(|line| println!("{line}"));
            if !self.world.step(self.world.now) {
                return;
            }
        }
        panic!("the nodes do not settle");
    }

    fn note(&mut self, report: Report) {
        match report {
            Report::Group { host, group, event } => self.records[host].events.push((group, event)),
            Report::Arrived { attempt, bytes, is_end } => {
                let Some(inbox) = self.inboxes.get_mut(&attempt) else { return };
                let mut rest = &bytes[..];
                while let Some(frame) = mqtt::frame(rest, usize::MAX).unwrap() {
                    inbox.packets.push_back(rest[..frame.length].to_vec());
                    rest = &rest[frame.length..];
                }
                (inbox.bytes, inbox.has_ended) = (inbox.bytes + bytes.len(), is_end);
                inbox.report_fill(attempt, &mut self.world);
            }
            _ => {}
        }
    }
}

impl Inbox {
    fn report_fill(&mut self, conn: u64, world: &mut World) {
        if std::mem::replace(&mut self.is_full, self.bytes >= BUFFER_BYTES) != self.is_full {
            world.set_write_blocked(conn, self.is_full);
        }
    }
}

/// The stage as the handles of nodes and clients share it. It has settled before each line of a story.
#[derive(Clone)]
pub struct SharedStage(Rc<RefCell<Stage>>);

impl SharedStage {
    /// Makes so many hosts. All nodes are down.
    pub fn new(count: usize, config: &Config) -> SharedStage {
        let (rng, is_traced) = (StdRng::seed_from_u64(config.seed), std::env::var_os("TRACE").is_some());
        let mut world = World::empty(config.seed, rng, config.shards, is_traced);
        (world.is_instant, world.has_bursts, world.network.conditions) = (true, true, Conditions::INSTANT);
        world.hosts.extend((0..count).map(|n| Host { sync_ms: (1, 1), ..Host::new(&format!("n{n}@h"), 0) }));
        let record = |_| Record {
            config: config.clone(),
            next_config: config.clone(),
            events: Vec::new(),
            drops: Drops::default(),
        };
        let stage = Stage { world, records: (0..count).map(record).collect(), inboxes: BTreeMap::new() };
        SharedStage(Rc::new(RefCell::new(stage)))
    }

    pub fn borrow(&self) -> Ref<'_, Stage> {
        self.0.borrow()
    }

    pub fn world(&self) -> Ref<'_, World> {
        Ref::map(self.borrow(), |stage| &stage.world)
    }

    pub fn now(&self) -> u64 {
        self.world().now
    }

    /// Changes something, and lets all that follows at once happen.
    pub fn change<T>(&self, change: impl FnOnce(&mut Stage) -> T) -> T {
        let stage = &mut *self.0.borrow_mut();
        let result = change(stage);
        stage.settle();
        result
    }

    pub fn act<T>(&self, act: impl FnOnce(&mut World) -> T) -> T {
        self.change(|stage| act(&mut stage.world))
    }

    /// Lets time pass until a condition holds. Returns false after `ms`.
    pub fn within(&self, ms: u64, mut holds: impl FnMut() -> bool) -> bool {
        let end = self.now() + ms;
        while !holds() {
            if self.now() >= end {
                return false;
            }
            self.act(|world| world.now = world.next_at().unwrap_or(end).min(end).min(world.now + STEP_MS));
        }
        true
    }

    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        assert!(self.within(LIMIT_MS, holds), "not within {LIMIT_MS} ms: {what}");
    }
}
