//! In the end the same entries give the same replicated state, and no message waits in a relay queue.

use broker::replica::{Replica, SessionGroup, SessionGroups};
use consensus::{Machine, Role};

use crate::violation::{Check, Verdict, require};
use crate::world::World;

/// The replicas of a group, each with the index of its last applied entry. Guests have none.
fn replicas_of(world: &World, group: SessionGroup) -> impl Iterator<Item = (&Replica, u64)> {
    world.hosts.iter().enumerate().filter_map(move |(n, host)| {
        let participant = host.replicas()?.participant(group)?;
        let report = participant.metrics(world.log_clock(n))?.group;
        (report.role != Role::Guest).then_some((participant, report.applied))
    })
}

fn groups(world: &World) -> SessionGroups {
    world.hosts[0].disk.journals.groups()
}

/// True if the replicas of each group have applied the same entries, and have no import and no message left. That includes the
/// messages in the relay queues.
pub fn is_at_rest(world: &World) -> bool {
    let rests = |group: SessionGroup| {
        let all: Vec<_> = replicas_of(world, group).collect();
        all.len() >= if group.is_subgroup() { 1 } else { world.hosts.len() }
            && all.iter().all(|(participant, applied)| participant.sessions().queued() == 0 && *applied == all[0].1)
    };
    world.hosts.iter().all(|host| host.disk.journals.set_aside.is_empty()) && groups(world).iter().all(rests)
}

pub fn relays_are_empty(world: &World) -> Verdict {
    groups(world).iter().try_for_each(|group| {
        let len = replicas_of(world, group).map(|(participant, _)| participant.sessions().relayed_len()).max();
        require(len == Some(0), Check::Replicas, || format!("the relay queues of group {group} keep {len:?} messages"))
    })
}

/// To be called while they are at rest.
pub fn are_equal(world: &World) -> Verdict {
    groups(world).iter().try_for_each(|group| {
        let states: Vec<_> = replicas_of(world, group)
            .map(|(participant, _)| participant.sessions().image().into_comparable_pieces())
            .collect();
        require(states.iter().all(|state| *state == states[0]), Check::Replicas, || {
            format!("the same entries gave different states in group {group}")
        })
    })
}
