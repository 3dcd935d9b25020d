//! A node without a quorum ends a connection before the other nodes can let its session expire. They may have removed this node, or
//! a firewall may make it look ended (decisions/sessions.md#the-order-of-connections-and-wills).

use model::ConnectionEndCause;
use mqtt::{Now, Reason};
use replica::SessionGroup;

use crate::clients::client::Client;
use crate::{Effects, Shard};

impl Shard {
    pub(super) fn end_expired_leases(&mut self, group: SessionGroup, now: Now, fx: &mut impl Effects) {
        let outbox = &mut self.sessions.outbox[group];
        let Some(outage_ms) = outbox.quorum_timeout.begin_lease_check(now).filter(|_| !outbox.is_ready()) else {
            return;
        };
        // The client has the other half of its expiry interval to resume the session on another node.
        let is_due = |client: &Client| u64::from(client.expiry) * 1_000 / 2 <= outage_ms;
        for slot in self.clients.slots() {
            if self.sessions.outbox.attachment_mut(slot).is_some_and(|own| own.group == group)
                && is_due(&self.clients[slot])
            {
                self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::NoQuorum, now, fx);
            }
        }
    }
}
