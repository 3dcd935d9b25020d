//! A session is in exactly one session group: no replica has a session of another group. `expiry.rs` checks that none is missing.

use broker::replica::SessionGroup;

use crate::violation::{Check, Verdict, require};
use crate::world::World;

pub fn are_right(world: &World) -> Verdict {
    for (n, host) in world.hosts.iter().enumerate() {
        for (group, participant) in
            host.replicas().iter().flat_map(|all| all.participants()).filter(|(group, _)| group.is_subgroup())
        {
            let stray =
                participant.sessions().client_ids().find(|id| SessionGroup::subgroup_for(id.as_bytes()) != group);
            require(stray.is_none(), Check::Homes, || format!("group {group} on n{n} has the session {stray:?}"))?;
        }
    }
    Ok(())
}
