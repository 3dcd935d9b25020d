//! The replicated state stays within `node.max_memory`. Beyond it the kernel ends the node, again at each start.

use crate::violation::{Check, Verdict, require};
use crate::world::World;

pub fn is_within_limit(world: &World) -> Verdict {
    world.hosts.iter().enumerate().try_for_each(|(n, host)| {
        let Some((peak, limit)) = host.process.as_ref().map(|it| it.memory.peak()).zip(host.memory.limit) else {
            return Ok(());
        };
        require(peak <= limit, Check::Memory, || format!("n{n} has used {peak} bytes of {limit}"))
    })
}
