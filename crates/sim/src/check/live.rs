//! An absent member never stops traffic between the living: live subscribers get everything, and nothing waits
//! for a client that has gone elsewhere.

use crate::operations::Operations;
use crate::oracle::Oracle;
use crate::topics::{JOBS, ORDERS, READINGS};
use crate::world::World;

/// Milliseconds before the death of a host in which a job may reach its node and not its worker.
const DYING_MS: u64 = 100;

/// To be called while the dead host is still a member.
pub fn while_absent(world: &mut World, operations: &Operations) {
    let fault = undelivered(world, operations).or_else(|| needless_route(world, operations));
    if let Some(what) = fault {
        world.oracle.violate("live", what);
    }
}

fn undelivered(world: &World, operations: &Operations) -> Option<String> {
    let Oracle { messages, sessions, .. } = &world.oracle;
    let has = |client: &usize, number: &u64| sessions[*client].deliveries.contains_key(number);
    let readings = operations.messages.iter().filter(|number| messages[number].topic == READINGS);
    let mut newest = readings.rev().take(world.zone.max_mqueue_len.unwrap_or(usize::MAX));
    if let Some(number) = newest.find(|number| !has(&operations.sleeper, number)) {
        return Some(format!("the full queue of c{} has not kept message {number}", operations.sleeper));
    }
    operations.messages.iter().find_map(|number| {
        let message = &messages[number];
        let is_delivered = match &*message.topic {
            READINGS => has(&operations.watcher, number),
            JOBS if message.sent_at.abs_diff(operations.dies_at) < DYING_MS => true,
            JOBS => operations.workers.iter().any(|worker| has(worker, number)),
            _ => true,
        };
        (!message.acknowledged || !is_delivered).then(|| format!("message {number} {message:?} did not get through"))
    })
}

fn needless_route(world: &World, operations: &Operations) -> Option<String> {
    let process = world.hosts[0].process.as_ref()?;
    let waits = |topic| {
        let mut waits = false;
        process.workers[0].io.interest.matches(topic, |_, share| waits |= share.is_absent);
        waits
    };
    let expected = [(READINGS, true), (ORDERS, false)];
    let (topic, must_wait) = expected.into_iter().find(|(topic, must_wait)| waits(topic) != *must_wait)?;
    Some(format!("messages to {topic} must{} wait for n{}", if must_wait { "" } else { " not" }, operations.doomed))
}
