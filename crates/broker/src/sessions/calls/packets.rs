//! Calls for packets that a replicated session handles in its own way.

use mqtt::Now;
use mqtt::packet::Ack;

use crate::sessions::ShardSessions;
use crate::shard::received_acks::receive_acks;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Handles an acknowledgement, and those of the same kind at the start of `rest`. Returns the length of the latter.
    #[inline(always)]
    pub(crate) fn session_acknowledged(
        &mut self,
        slot: u32,
        ack: Ack<'_>,
        rest: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        let client = &mut self.clients[slot];
        if client.is_replicated() {
            return self.log_acks(slot, &ack, rest, now, fx);
        }
        let (used, has_waiting) = receive_acks(client, ack, rest, &mut self.stats, now, fx);
        if has_waiting {
            self.send_queued(slot, fx);
        }
        used
    }
}

impl ShardSessions {
    /// Returns true if the PINGRESP has to wait for messages of the Raft log. It is then sent later.
    #[inline]
    pub(crate) fn hold_pingresp(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) -> bool {
        let client = &clients[slot];
        let waits = client.is_replicated() && client.info.listener.gateway.is_some();
        if waits {
            self.outbox.defer_pingresp(slot, now, clients, fx);
        }
        waits
    }
}
