//! In the end all nodes agree: the same entries give the same replicated state, and members, routes and retained messages are equal.

use consensus::Machine;

use crate::check::converged;
use crate::violation::{Verdict, Violation, require};
use crate::world::World;

/// True if all replicas have applied the same entries, and have neither a message nor an import left.
pub fn is_at_rest(world: &World) -> bool {
    let applied = |n: usize| {
        let host = &world.hosts[n];
        let metrics = host.replica()?.metrics(world.log_clock(n))?;
        (metrics.queued == 0 && host.disk.journal.set_aside.is_empty()).then_some(metrics.group.applied)
    };
    applied(0).is_some() && (1..world.hosts.len()).all(|n| applied(n) == applied(0))
}

/// To be called while they are at rest.
pub fn are_equal(world: &World) -> Verdict {
    let states: Vec<_> = world
        .hosts
        .iter()
        .filter_map(|host| Some(host.replica()?.sessions().image().into_comparable_pieces()))
        .collect();
    require(states.iter().all(|state| *state == states[0]), "replicas", || {
        "the same entries gave different states".into()
    })
}

pub fn nodes_agree(world: &World) -> Verdict {
    converged::first_difference(world).map_or(Ok(()), |what| Err(Violation { check: "converged", what }))
}
