//! Everyday events in a cluster with sessions in memory, beside the random clients: a host dies for good and its client goes
//! elsewhere, consumers stay away until their limits are reached, a busy member leaves its shared group, and nodes stop in order.

use cluster::Command;
use mqtt::{QoS, Version};
use rand::RngExt;

use crate::client::Client;
use crate::oracle::Session;
use crate::topics::{JOBS, ORDERS, READINGS};
use crate::world::World;
use crate::{check, traffic};

const GROUP: &str = "$share/workers/j/1";
/// Milliseconds between two steps. Each step publishes to all three topics.
const STEP_MS: u64 = 20;
/// Payload of a reading. The lane to the dead host is full after ten seconds.
const READING_BYTES: usize = 8 << 10;
/// Longest time that a stopping node waits for its lanes, in milliseconds.
const STOP_MS: u64 = 5_000;

/// The clients and the state of the events.
pub struct Operations {
    publisher: usize,
    /// Stays connected, and subscribes [`READINGS`].
    pub watcher: usize,
    /// Members of the group that acknowledge their jobs. The second one is on the host that dies.
    pub workers: [usize; 2],
    /// A member that acknowledges nothing, and ends again and again.
    quitter: usize,
    /// Stays away from a node that runs.
    pub sleeper: usize,
    mover: usize,
    pub doomed: usize,
    pub dies_at: u64,
    /// Hosts whose nodes stop and start.
    restarting: Vec<usize>,
    /// A node that stops, and since when.
    stopping: Option<(usize, u64)>,
    /// The peers had all messages of that node in the last step.
    is_flushed: bool,
    /// The messages of the publisher.
    pub messages: Vec<u64>,
}

/// Runs the chaos phase with these events, checks it, and removes the dead member.
pub fn play(world: &mut World, chaos: u64) {
    let mut operations = Operations::begin(world, chaos);
    let ends_at = world.now + chaos;
    while world.now < ends_at && world.oracle.violation.is_none() {
        operations.step(world);
        world.run_until(world.now + STEP_MS);
    }
    world.chaos = false;
    while operations.stopping.is_some() {
        operations.finish_stop(world);
        world.run_until(world.now + STEP_MS);
    }
    operations.quit(world);
    world.connect(operations.sleeper, 0, false);
    world.run_until(world.now + 5_000);
    check::live::while_absent(world, &operations);
    operations.restarting.iter().for_each(|host| world.start(*host));
    world.hosts[operations.doomed].is_scrapped = true;
    world.command(0, Command::ForceLeave(world.hosts[operations.doomed].name.clone()));
}

impl Operations {
    fn begin(world: &mut World, chaos: u64) -> Operations {
        let doomed = world.hosts.len() - 1;
        let steady = world.rng.random_range(0..doomed.min(2));
        let operations = Operations {
            publisher: join(world, 0, false, None),
            watcher: join(world, steady, false, Some(READINGS)),
            workers: [join(world, steady, false, Some(GROUP)), join(world, doomed, true, Some(GROUP))],
            quitter: join(world, 0, false, Some(GROUP)),
            sleeper: join(world, 0, true, Some(READINGS)),
            mover: join(world, doomed, true, Some(ORDERS)),
            doomed,
            dies_at: world.now + chaos / 8 + world.rng.random_range(0..=chaos / 4),
            restarting: (1..doomed).filter(|host| *host != steady).collect(),
            stopping: None,
            is_flushed: false,
            messages: Vec::new(),
        };
        world.clients[operations.quitter].is_busy = true;
        for away in [operations.sleeper, join(world, doomed, true, Some(READINGS))] {
            traffic::disconnect(world, away);
            // Its queue overflows, so the oracle must not expect all messages.
            world.oracle.session_ended(away);
        }
        operations
    }

    fn step(&mut self, world: &mut World) {
        for (topic, bytes) in [(READINGS, READING_BYTES), (ORDERS, 0), (JOBS, 0)] {
            self.messages.push(traffic::publish_to(world, self.publisher, topic, bytes));
        }
        if world.now >= self.dies_at {
            world.crash(self.doomed, true);
            self.move_elsewhere(world);
        }
        self.finish_stop(world);
        // Jobs that go back to the doomed worker just before its end would be lost with the memory of its node.
        if (world.now..world.now + 1_000).contains(&self.dies_at) {
            return;
        }
        match world.rng.random_range(0..150) {
            0 | 1 => self.quit(world),
            2 => self.stop_or_start(world),
            _ => self.rejoin(world),
        }
    }

    /// Connects the client of the dead host to another node, with or without a clean start.
    fn move_elsewhere(&mut self, world: &mut World) {
        if world.clients[self.mover].conn.is_none() && world.rng.random_range(0..50) == 0 {
            let clean = world.rng.random();
            world.connect(self.mover, 0, clean);
        }
        subscribe_once(world, self.mover, ORDERS);
    }

    /// Ends the busy member, mostly after an UNSUBSCRIBE.
    fn quit(&mut self, world: &mut World) {
        if world.clients[self.quitter].is_connected() {
            if world.rng.random_range(0..4) > 0 {
                traffic::unsubscribe_from(world, self.quitter, GROUP.to_owned());
            }
            traffic::disconnect(world, self.quitter);
        }
    }

    fn rejoin(&mut self, world: &mut World) {
        let host = world.rng.random_range(0..self.doomed);
        if world.clients[self.quitter].conn.is_none() && self.stopping.is_none() && world.rng.random_ratio(1, 20) {
            world.connect(self.quitter, host, true);
        }
        subscribe_once(world, self.quitter, GROUP);
    }

    fn stop_or_start(&mut self, world: &mut World) {
        if self.restarting.is_empty() || self.stopping.is_some() {
            return;
        }
        let host = self.restarting[world.rng.random_range(0..self.restarting.len())];
        world.oracle.counts.faults += 1;
        if world.hosts[host].process.is_none() {
            return world.start(host);
        }
        world.begin_stop(host);
        self.stopping = Some((host, world.now));
    }

    fn finish_stop(&mut self, world: &mut World) {
        let Some((host, since)) = self.stopping else { return };
        // The shards hear of a silent peer a moment after control, so the lanes have to be flushed in two steps in a row.
        let was_flushed = std::mem::replace(&mut self.is_flushed, world.is_flushed(host));
        if (was_flushed && self.is_flushed) || world.now >= since + STOP_MS {
            (self.stopping, self.is_flushed) = (None, false);
            world.stop(host);
        }
    }
}

/// Adds a client that is connected to a host and has subscribed a filter.
fn join(world: &mut World, host: usize, is_persistent: bool, filter: Option<&str>) -> usize {
    let client = world.clients.len();
    let version = if world.rng.random() { Version::V5 } else { Version::V311 };
    world.clients.push(Client::new(format!("c{client}"), version, is_persistent));
    world.oracle.sessions.push(Session::default());
    world.connect(client, host, false);
    world.run_until(world.now + 100);
    if let Some(filter) = filter {
        subscribe_once(world, client, filter);
        world.run_until(world.now + 100);
    }
    client
}

/// Subscribes a filter if the client is connected and its session lacks it.
fn subscribe_once(world: &mut World, client: usize, filter: &str) {
    if world.clients[client].is_connected() && !world.oracle.sessions[client].subscriptions.contains_key(filter) {
        traffic::subscribe_to(world, client, vec![(filter.to_owned(), QoS::AtLeastOnce)]);
    }
}
