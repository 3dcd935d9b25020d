//! Whole nodes for stories: shards, the real replica, a disk in memory and simulated time. A story reads like a test of `tests/it`.
//! Each call that waits lets simulated time pass, and fails after [`LIMIT_MS`] of it.
//!
//! | file | task |
//! |---|---|
//! | `node`, `client`, `config` | the handles that a story uses, and its settings |
//! | `world` | time, and the order of all steps |
//! | `host`, `life` | one node and its replica; its start, stop, join and crash |
//! | `links` | the members, and the moment at which a node counts another one as down |
//! | `sockets` | the bytes between clients and shards |
//! | `disk`, `journal` | the time that writes take; their contents |
//! | `delayed` | publishes and inherits delayed messages |

mod client;
mod config;
mod delayed;
mod disk;
mod host;
mod journal;
mod life;
mod links;
mod node;
mod sockets;
mod world;

use std::ops::Deref;

use consensus::Role;

pub use self::config::Config;
pub use client::{Client, Connect, Packet};
pub use links::SILENT_MS;
pub use node::Node;
use world::{SharedWorld, World};

/// The longest wait of a story, in simulated milliseconds.
const LIMIT_MS: u64 = 30_000;

/// The nodes of a story, by index.
pub struct Cluster {
    world: SharedWorld,
    nodes: Vec<Node>,
}

impl Cluster {
    /// Starts a cluster with the shipped settings. Its first node is the leader, and its learners come last.
    pub fn new(count: usize) -> Cluster {
        Cluster::with(count, |_| {})
    }

    /// The same; `set` changes the settings of all nodes.
    pub fn with(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
        let mut config = Config::shipped();
        set(&mut config);
        let mut cluster = Cluster::start(&vec![0; count], &config);
        if config.is_quorum() {
            cluster.is_healthy();
            let roles = [Role::Leader, Role::Voter, Role::Learner];
            cluster.nodes.sort_by_cached_key(|node| roles.iter().position(|role| node.role() == *role));
        }
        cluster
    }

    /// Starts single nodes, which can join each other.
    pub fn apart(count: usize) -> Cluster {
        Cluster::start(&Vec::from_iter(0..count), &Config::shipped())
    }

    fn start(clusters: &[usize], config: &Config) -> Cluster {
        let world = SharedWorld::new(World::new(clusters, config));
        let nodes: Vec<Node> = (0..clusters.len()).map(|number| Node::new(world.clone(), number)).collect();
        world.change(|world| (0..clusters.len()).for_each(|node| world.start(node)));
        nodes.iter().for_each(Node::is_ready);
        Cluster { world, nodes }
    }

    /// The simulated time in milliseconds.
    pub fn now(&self) -> u64 {
        self.world.borrow().now()
    }

    /// Lets so many milliseconds pass.
    pub fn wait(&self, ms: u64) {
        self.world.within(ms, || false);
    }

    /// Lets time pass until a condition holds.
    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        self.world.until(what, holds);
    }

    /// Waits until exactly one node leads, and returns its index.
    #[track_caller]
    pub fn leader(&self) -> usize {
        let leaders = || Vec::from_iter((0..self.len()).filter(|n| self[*n].role() == Role::Leader));
        self.until("one node leads", || leaders().len() == 1);
        leaders()[0]
    }

    /// Waits until all running nodes have the whole log, and the voters are as many of them as the settings ask for.
    #[track_caller]
    pub fn is_healthy(&self) {
        let running: Vec<&Node> = self.iter().filter(|node| node.runs()).collect();
        for node in &running {
            let wanted = running.len().min(node.config().voters);
            self.until("all replicas are healthy", || {
                let replica = node.replica();
                let group = &replica.group;
                let are_running = group.voters.iter().all(|key| running.iter().any(|node| node.key() == *key));
                let is_current = !replica.is_waiting && group.role != Role::Waiting && group.lag == 0;
                group.leader.is_some() && is_current && are_running && group.voters.len() == wanted
            });
        }
    }

    /// Cuts these nodes off from the others. Both sides notice that after [`SILENT_MS`].
    pub fn cut(&self, indexes: &[usize]) {
        self.world.change(|world| {
            let side = 1 + world.hosts.iter().map(|host| host.side).max().unwrap_or(0);
            indexes.iter().for_each(|n| world.hosts[self[*n].number].side = side);
        });
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        self.world.change(|world| world.hosts.iter_mut().for_each(|host| host.side = 0));
    }

    /// Stops these nodes at once, in good order.
    #[track_caller]
    pub fn stop_together(&self, indexes: &[usize]) {
        self.world.change(|world| indexes.iter().for_each(|n| world.begin_stop(self[*n].number)));
        self.until("the nodes have stopped", || indexes.iter().all(|n| !self[*n].runs()));
    }
}

impl Deref for Cluster {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.nodes
    }
}
