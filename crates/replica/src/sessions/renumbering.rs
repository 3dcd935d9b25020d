//! Decides when the messages that stay in flight move by a cycle of packet identifiers, see [`Queue::renumber_before`].
//!
//! The next messages then get the identifiers behind theirs. After a fork these are from the time before it, and the client may hold
//! them from the other Raft history (decisions/replication.md#a-replaced-history-is-imported). The step of a fork also makes messages look old. So
//! version 4 is sparing in a history that has forked: it moves none until the identifiers are used up, and leaves the PUBRELs of an import.

use super::Sessions;
use crate::queues::queue::Queue;

/// The renumbering of one queue by one request.
pub(super) struct Renumbering {
    is_supported: bool,
    is_sparing: bool,
    pub has_moved: bool,
}

impl Renumbering {
    #[inline]
    pub fn new(sessions: &Sessions) -> Renumbering {
        let (is_supported, is_sparing) = (sessions.has_version_3(), sessions.renumbers_sparingly());
        Renumbering { is_supported, is_sparing, has_moved: false }
    }

    /// The client has received the messages before this position.
    #[inline]
    pub fn apply(&mut self, queue: &mut Queue, received: u64) {
        if !self.is_sparing {
            self.has_moved |= self.is_supported && queue.renumber_before(received, false);
            return;
        }
        // A PUBREL that has stayed may block the next identifier, and no further acknowledgement may come.
        while !queue.would_renumber_early(received) {
            if !queue.renumber_before(received, true) {
                return;
            }
            self.has_moved = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queues::item::QueueItem;
    use crate::queues::queue::{FlowControl, packet_id};

    #[test]
    fn pubrels_that_stay_in_flight_stop_nothing() {
        let (mut queue, pubrel) = (Queue::default(), QueueItem { options: 2, ..QueueItem::default() });
        let mut renumbering = Renumbering { is_supported: true, is_sparing: true, has_moved: false };
        for sent in 0..200_000 {
            let id = packet_id(queue.push(pubrel, FlowControl::Windowed(0)).expect("nothing blocks it").position);
            if sent >= 2 {
                let position = queue.remove_by_packet_id(id).expect("it is in flight");
                renumbering.apply(&mut queue, position);
            }
        }
        assert_eq!(Vec::from_iter(queue.window.iter().map(|item| packet_id(item.position))), [1, 2]);
    }
}
