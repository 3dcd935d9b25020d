//! A session is in exactly one session group: no replica has a session of another group. `expiry.rs` checks that none is missing.

use broker::replica::SessionGroup;

use crate::violation::{Check, Verdict, require};
use crate::world::World;

pub fn are_right(world: &World) -> Verdict {
    for (n, host) in world.hosts.iter().enumerate() {
        for (group, seat) in host.replicas().iter().flat_map(|all| all.seats()).filter(|(group, _)| group.is_part()) {
            let stray = seat.sessions().client_ids().find(|id| SessionGroup::part_for(id.as_bytes()) != group);
            require(stray.is_none(), Check::Homes, || format!("group {group} on n{n} has the session {stray:?}"))?;
        }
    }
    Ok(())
}
