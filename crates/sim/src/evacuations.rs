//! Nodes evict clients and push absent sessions to each other all the time, while the random clients come back anywhere. This counts
//! as no fault, so the checks stay strict.

use std::ops::Range;

use broker::EvictionOptions;
use rand::RngExt;

use crate::seeds::{EVACUATIONS, STORED};
use crate::world::World;

pub const SEEDS: Range<u64> = EVACUATIONS..STORED;

/// Runs the chaos phase with these events.
pub fn play(world: &mut World, chaos: u64) {
    let ends_at = world.now + chaos;
    while world.now < ends_at && world.oracle.violation.is_none() {
        step(world);
        let pause = world.rng.random_range(1..20);
        world.run_until(world.now + pause);
    }
}

/// One shard may evict a client, and goes on with its push or begins the next one.
fn step(world: &mut World) {
    let (host, shard) = (world.rng.random_range(0..world.hosts.len()), world.rng.random_range(0..world.shards));
    let evictions = usize::from(world.rng.random_ratio(1, 30));
    let Some((process, now)) = world.process(host) else { return };
    let recipients = process.control.running_peers().map(|peer| peer.0).collect();
    let moves = process.shard_input(shard, now, |shard, now, fx| {
        shard.evict_clients(evictions, &EvictionOptions::default(), now, fx);
        let moves = shard.continue_session_push(2, now, fx);
        if moves.is_none() {
            shard.begin_session_push(usize::MAX, recipients);
        }
        moves.unwrap_or_default()
    });
    world.oracle.counts.pushed += moves.moved;
    world.drain(host);
}
