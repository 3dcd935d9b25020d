//! Deterministic simulation of a cluster in one thread. The real machines of `cluster`, `broker` and `mqtt` run with simulated
//! network, time and disks; a seed decides everything that is random. In the chaos phase of a run the network delays, loses and
//! cuts, nodes crash, pause and restart, clocks jump, and clients connect, move and disconnect. Safety properties are checked
//! during the whole run. After the chaos phase the faults end, and the cluster has to converge and to have kept all acknowledged
//! messages.
//!
//! The threads of a node (shards and control) are simulated too, with queues between them as in `server`.

pub mod check;
pub mod client;
pub mod control;
pub mod delivery;
pub mod evacuations;
pub mod faults;
pub mod network;
pub mod operations;
pub mod oracle;
pub mod process;
pub mod quorum;
mod seeds;
pub mod shard_io;
mod topics;
pub mod traffic;
pub mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster::{Command, Outcome};
use rand::RngExt;

use oracle::Counts;
pub use seeds::{
    DELIVERY, EVACUATIONS, EXCLUSIVE, OPERATIONS, QUORUM, QUORUM_BURSTS, QUORUM_PAIRS, QUORUM_STORIES,
    STORED, WITH_SINK,
};
use world::{Event, World};

/// Default length of the chaos phase, in milliseconds of simulated time.
pub const CHAOS: u64 = 25_000;
/// Time for the cluster to recover after the chaos phase, in milliseconds.
const RECOVERY: u64 = 95_000;

/// A run that violated a property.
#[derive(Debug)]
pub struct Failure {
    /// Seed that repeats the run.
    pub seed: u64,
    /// The violated property, with details.
    pub what: String,
    /// Last lines of the trace before the failure.
    pub trace: Vec<String>,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for line in &self.trace {
            writeln!(f, "  {line}")?;
        }
        writeln!(f, "{}", self.what)?;
        write!(f, "repeat with: make sim SEED={}", self.seed)
    }
}

/// Runs one seed, with a chaos phase of `chaos` milliseconds. A seed that fails runs a second time to record its trace.
///
/// # Errors
/// A property is violated.
pub fn run(seed: u64, chaos: u64) -> Result<Counts, Box<Failure>> {
    match run_once(seed, chaos, false) {
        Ok(counts) => Ok(counts),
        Err(_) => match run_once(seed, chaos, true) {
            Err(failure) => Err(failure),
            Ok(_) => panic!("seed {seed} fails only sometimes: some code reads a clock or an unordered map"),
        },
    }
}

fn run_once(seed: u64, chaos: u64, is_traced: bool) -> Result<Counts, Box<Failure>> {
    let mut world = World::new(seed, is_traced);
    let ended = catch_unwind(AssertUnwindSafe(|| play(&mut world, chaos)));
    let what = match ended {
        Ok(()) => world.oracle.violation.take(),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            Some(format!("panic: {}", text.unwrap_or("without a message")))
        }
    };
    match what {
        None => Ok(world.oracle.counts),
        Some(what) => {
            let what = format!("{what}\nat {} with {:?}", world.now, world.fault_kinds);
            Err(Box::new(Failure { seed, what, trace: world.trace.unwrap_or_default().into() }))
        }
    }
}

/// The phases of a run: form a cluster, chaos, recovery, final checks.
fn play(world: &mut World, chaos: u64) {
    join_all(world);
    world.run_until(world.now + 2_000);
    check::converged::at_rest(world);
    world.chaos = true;
    for client in 0..world.clients.len() {
        let at = world.now + world.rng.random_range(1..500);
        world.push(at, Event::Act { client });
    }
    if world.seed >= OPERATIONS {
        operations::play(world, chaos);
    } else {
        world.push(world.now + 3_000, Event::Fault);
        if evacuations::SEEDS.contains(&world.seed) {
            evacuations::play(world, chaos);
        } else {
            world.run_until(world.now + chaos);
        }
    }
    if world.oracle.violation.is_some() {
        return;
    }
    world.chaos = false;
    faults::end_all(world);
    let recovered_at = world.now + RECOVERY;
    while world.now < recovered_at {
        traffic::reconnect_all(world);
        world.run_until(world.now + 5_000);
        if world.oracle.violation.is_some() {
            return;
        }
    }
    check::converged::at_rest(world);
    check::owner::at_rest(world);
    check::exclusive::at_rest(world);
    check::acked::at_rest(&mut world.oracle);
    for (n, host) in world.hosts.iter().enumerate() {
        if let Some(process) = &host.process {
            let cluster = process.identity().cluster;
            check::acked::retained(&mut world.oracle, n, cluster, &process.control.store.retained);
        }
    }
}

/// Joins every node to the first one.
fn join_all(world: &mut World) {
    world.run_until(100);
    for host in 1..world.hosts.len() {
        let name = world.hosts[0].name.clone();
        let command = world.command(host, Command::Join(name));
        for _ in 0..100 {
            world.run_until(world.now + 50);
            if world.outcomes.contains_key(&command) {
                break;
            }
        }
        assert_eq!(world.outcomes.get(&command), Some(&Outcome::Done), "n{host} joins");
    }
}

#[cfg(test)]
mod tests;
