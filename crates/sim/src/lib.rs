//! Deterministic simulation of a cluster in one thread. The real machines of `cluster`, `consensus`, `broker`, `mqtt` and `pipeline` run
//! with simulated network, time and disks; a seed decides everything that is random. In the chaos phase of a run the network delays, loses and
//! cuts, nodes crash, pause and restart, clocks jump, and clients connect, move and disconnect. Safety properties are checked
//! during the whole run. After the chaos phase the faults end, and the cluster has to converge and to have kept all acknowledged
//! messages.
//!
//! The threads of a node (shards and control) are simulated too, with queues between them as in `node`.
//!
//! All runs share the [`world`]. [`quorum`] plays the shipped mode in it. [`run`] plays sessions in memory and on the disk of their
//! node, with `traffic`, `faults`, `oracle` and `check`.

pub mod actions;
pub mod check;
pub mod client;
pub mod control_io;
pub mod delayed;
pub mod delivery;
pub mod evacuations;
pub mod failure;
pub mod faults;
pub mod flow;
pub mod journal;
pub mod journals;
pub mod lanes;
pub mod memory;
pub mod network;
pub mod operations;
pub mod oracle;
pub mod process;
pub mod quorum;
pub mod replicated;
pub mod retained;
pub mod rule;
mod seeds;
pub mod shard_io;
pub mod sink_task;
mod topics;
pub mod traffic;
pub mod violation;
pub mod world;

use cluster::{Command, Outcome};
use rand::RngExt;

pub use failure::Failure;
use oracle::Counts;
pub use seeds::{
    DELIVERY, DIVIDED, DIVIDING, EVACUATIONS, EXCLUSIVE, OPERATIONS, QUORUM, QUORUM_BURSTS, QUORUM_CROWDS,
    QUORUM_PAIRS, QUORUM_SMALL, QUORUM_STORIES, STORED, WITH_RACKS, WITH_SINK,
};
use world::{Event, World};

/// Default length of the chaos phase, in milliseconds of simulated time.
pub const CHAOS: u64 = 25_000;
/// Time for the cluster to recover after the chaos phase, in milliseconds.
const RECOVERY: u64 = 95_000;

/// Runs one seed with sessions in memory or on the disk of their node, with a chaos phase of `chaos` milliseconds.
///
/// # Errors
/// A property is violated.
pub fn run(seed: u64, chaos: u64) -> Result<Counts, Box<Failure>> {
    failure::watch(
        |is_traced| World::new(seed, is_traced),
        |world| {
            play(world, chaos);
            world.oracle.counts
        },
    )
}

/// The phases of a run: form a cluster, chaos, recovery, final checks.
fn play(world: &mut World, chaos: u64) {
    join_all(world);
    world.run_until(world.now + 2_000);
    check::converged::at_rest(world);
    let kinds = world.fault_kinds;
    world.log(|| format!("-- {kinds:?}"));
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
            check::acked::retained(&mut world.oracle, n, cluster, &process.control.driver().store.retained);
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
