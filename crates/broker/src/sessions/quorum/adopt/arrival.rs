//! A session that arrives from another node goes to the Raft log whole in step 1, because that node may have it on disk and deletes it
//! after the handoff (decisions/replication.md#one-durable-engine). The handoff is confirmed after the commit, and step 2 waits for its late messages.

use mqtt::{Now, Reason};

use crate::clients::pending_conn::WaitingConn;
use crate::sessions::claims::claim;
use crate::sessions::quorum::wait::AfterCommit;
use crate::{Effects, Shard};

impl Shard {
    /// Step 1 of an adoption, for a session that has just arrived from another node.
    pub(in crate::sessions) fn adopt_on_arrival(
        &mut self,
        slot: u32,
        waiting: Option<WaitingConn>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        // The will is not published: the client is back before its delay has passed. [MQTT-3.1.3-9]
        self.clients[slot].will.take_if(|_| waiting.is_some());
        let Some(serial) = self.clients.begin_adopting(slot, waiting, now) else { return };
        if !self.send_session_to_log(slot, now, fx) {
            if let Some(waiting) = self.clients[slot].waiting_conn_mut().and_then(Option::take) {
                self.reporter().refuse_waiting(waiting, Reason::ServerUnavailable, fx);
            }
            return self.abandon_arrival(slot, fx);
        }
        let of_groups = self.clients[slot].mailbox.extract(|queued| queued.group != 0);
        if let Some(adopting) = self.clients.adopting_state(slot, serial) {
            adopting.sent_ahead = Some(of_groups);
        }
        let group = self.sessions.outbox.group_of(&self.clients[slot].id);
        self.sessions.outbox.wait_for_log(group, slot, serial, AfterCommit::Adopt, now, &self.clients);
        self.clients.arm_timer(slot);
    }

    /// Forgets a session whose handoff is not confirmed, so that the old node takes it back.
    pub(super) fn abandon_arrival(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
        claim(&self.settings, &client.id, None, fx);
        // The old node has got all other messages too.
        for queued in client.arriving.iter().flat_map(|arriving| &arriving.held) {
            self.return_message_to_group(queued, fx);
        }
    }
}
