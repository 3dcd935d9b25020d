//! The means by which a scenario chooses the order of events: a world without delays, and events that wait for their release.

use std::ops::RangeInclusive;

use rand::RngExt;

use super::World;
use super::event::Priority;

/// The time of an event that waits for [`World::release_held`].
pub const HELD: u64 = u64::MAX;

impl World {
    /// Draws the delay of a queue, a thread or a client's link. An instant world has none.
    pub fn draw_ms(&mut self, range: RangeInclusive<u64>) -> u64 {
        if self.is_instant { 0 } else { self.rng.random_range(range) }
    }

    /// Schedules the held events again, in their order. An event whose hold goes on is held anew.
    pub fn release_held(&mut self) {
        let held = (HELD, Priority::Deferred { since: 0 }, 0)..(HELD, Priority::Normal, 0);
        for ((_, priority, id), event) in self.events.extract_if(held, |_, _| true).collect::<Vec<_>>() {
            self.events.insert((self.now, priority, id), event);
        }
    }

    /// The time of the next event.
    pub fn next_at(&self) -> Option<u64> {
        self.events.first_key_value().map(|(key, _)| key.0)
    }

    /// Lets the writes of a node to a client block, or go on.
    pub fn set_write_blocked(&mut self, attempt: u64, is_blocked: bool) {
        let Some(host) = self.client_streams.get(&attempt).map(|stream| stream.host) else { return };
        let workers = self.hosts[host].process.iter_mut().flat_map(|process| &mut process.workers);
        let sockets = workers.flat_map(|worker| worker.io.sockets.iter_mut().flatten());
        sockets.filter(|socket| socket.attempt == attempt).for_each(|it| it.flow.is_write_blocked = is_blocked);
        self.client_sends(attempt, Vec::new(), false, 0);
    }
}
