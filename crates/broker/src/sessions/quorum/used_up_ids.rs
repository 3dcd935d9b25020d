//! A message in flight may hold the packet identifier that the next one needs. The Raft log renumbers it at the next acknowledgement.
//! If none comes, a report of the position does the same.
//!
//! That report waits, because after a fork the client may still hold the identifiers that the next messages then get
//! (decisions/replication.md#a-replaced-history-is-imported).

use model::timing::shard::USED_UP_IDS_MS;
use mqtt::Now;
use mqtt::session::InflightEntry;
use replica::queues::queue::{HORIZON, position_of};
use replica::request::Extension;

use super::feed::BlockedConnection;
use crate::Directory;
use crate::clients::client::State;
use crate::sessions::quorum::outbox::RaftOutbox;

impl RaftOutbox {
    /// Watches a connection that has been sent all before the position `fed`, if it holds the identifier of the next message.
    pub(super) fn watch_for_used_up_ids(&mut self, slot: u32, serial: u64, fed: u64, clients: &Directory) {
        let known = self.blocked.get(&slot).is_some_and(|it| (it.serial, it.fed) == (serial, fed));
        if !known && self.holds_next_packet_id(slot, serial, fed, clients) {
            self.blocked.insert(slot, BlockedConnection { serial, fed, report_at: None });
        }
    }

    /// Reports the positions of the connections that have stayed blocked.
    pub(super) fn report_used_up_ids(&mut self, now: Now, clients: &Directory) {
        for (slot, mut blocked) in std::mem::take(&mut self.blocked) {
            if *blocked.report_at.get_or_insert(now.plus(USED_UP_IDS_MS)) > now {
                self.blocked.insert(slot, blocked);
            } else if self.holds_next_packet_id(slot, blocked.serial, blocked.fed, clients)
                && let Some(attachment) = self.attachment_mut(slot)
            {
                let (group, passed) = (attachment.group, Extension::Passed(attachment.handle, blocked.fed));
                self.push_extension(group, &passed);
            }
        }
    }

    fn holds_next_packet_id(&self, slot: u32, serial: u64, fed: u64, clients: &Directory) -> bool {
        let attachment = self.attachment(slot).filter(|it| (it.serial, it.received) == (serial, fed));
        let (Some(attachment), Some(client)) = (attachment, clients.get(slot)) else { return false };
        let (State::Connected { session, .. }, backlog) = (&client.state, attachment.backlog) else { return false };
        let end_of_cycle = |it: &InflightEntry| position_of(it.packet_id(), fed.saturating_sub(HORIZON)) + HORIZON;
        backlog.len > 0
            && client.mailbox.is_empty()
            && session.inflight_entries().any(|entry| end_of_cycle(entry) + backlog.len <= backlog.end)
    }
}
