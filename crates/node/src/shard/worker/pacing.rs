//! Publishers of large messages take turns on a peer link that is slower than they are (decisions/speed.md#large-messages-between-nodes). Their
//! messages then wait in their own sockets, and do not delay the small messages of other clients in the link's send queue.

use super::*;
use crate::shard::bulk::PausedPublishers;

/// Maximum pause of a publisher between two reads of its large messages, in milliseconds.
const WAIT_MS: u64 = 100;

impl Worker {
    /// Pauses a connection whose last read added messages for `peer`, if the link to that peer is congested.
    #[cold]
    pub(super) fn pause_if_link_congested(&mut self, at: u32, peer: Destination, now: Now) {
        let is_read = self.conns.contains(at as usize) && self.effects.output(ConnId(at)).paused_until <= now;
        if is_read && self.effects.lanes.is_congested(peer, now.0) {
            self.pause_reads(at, now.plus(WAIT_MS));
            self.bulk.links.entry(peer).or_default().waiting.push_back((at, now.plus(WAIT_MS)));
        }
    }

    /// Resumes one paused publisher for each peer link that has sent all its frames.
    #[cold]
    pub(super) fn resume_paced_publishers(&mut self, now: Now) {
        for (peer, PausedPublishers { waiting, last_resumed }) in &mut self.bulk.links {
            while waiting.pop_front_if(|(_, until)| *until <= now).is_some() {}
            if self.effects.lanes.is_congested(*peer, now.0)
                || last_resumed.is_some_and(|at| self.bulk.inputs.contains(&at))
            {
                continue;
            }
            while let Some((at, until)) = waiting.pop_front() {
                // The slot may belong to another connection by now.
                if self.conns.contains(at as usize) && self.effects.output(ConnId(at)).paused_until == until {
                    self.effects.output(ConnId(at)).paused_until = Now(0);
                    self.read_pauses.push(Reverse((now, at)));
                    *last_resumed = Some(at);
                    break;
                }
            }
        }
        self.bulk.links.retain(|_, queue| !queue.waiting.is_empty());
    }
}
