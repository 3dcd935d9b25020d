//! The retained state of a connected device is its own last word. A device has a retained will "offline", and publishes a retained
//! "online" after each connect. So while it is connected, no node may show it as offline.

use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};
use crate::world::World;

const NAME: &str = "presence";
pub const ONLINE: &[u8] = b"online";
pub const OFFLINE: &[u8] = b"offline";
/// Milliseconds after which all wills of earlier connections are published.
pub const SETTLE_MS: u64 = 15_000;

/// `topics` are those of the devices whose "online" is acknowledged on their present connection. The later write wins by the wall
/// clocks, so nothing is promised after one has jumped.
pub fn is_online(world: &World, topics: &[String], troubles: &Troubles) -> Verdict {
    for (n, process) in world.hosts.iter().enumerate().filter_map(|(n, host)| Some((n, host.process.as_ref()?))) {
        for topic in topics.iter().filter(|_| !troubles.clock_jump.since(0)) {
            let mut messages = process.control.driver().store.retained.iter().map(|(message, _)| message);
            let is_online = messages.any(|message| (message.view().topic, message.view().payload) == (topic, ONLINE));
            require(is_online, NAME, || format!("n{n} shows the connected device {topic} as offline"))?;
        }
    }
    Ok(())
}
