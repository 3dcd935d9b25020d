//! Puts messages into the mailbox of a session, within the limits for its durability.

use config::{OverflowPolicy, SessionDurability};
use model::DropReason;

use crate::clients::client::Client;
use crate::clients::mailbox::{PushOutcome, QueuedMessage};
use crate::{Effects, Shard};

/// Maximum bytes in the mailbox of a clean session, in zones where `max_mqueue_bytes` is meant for queues on disk.
const CLEAN_BYTES_MAX: u64 = 64 << 20;

impl Client {
    /// The limit of a mailbox that is not replicated.
    pub(super) fn mailbox_bytes_max(&self) -> Option<u64> {
        let is_for_disk = self.zone.session_durability == SessionDurability::Quorum && self.expiry == 0;
        self.zone.mqueue_bytes_in_memory().map(|max| if is_for_disk { max.min(CLEAN_BYTES_MAX) } else { max })
    }
}

impl Shard {
    /// Puts a message into a mailbox.
    pub(super) fn enqueue(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        if client.is_replicated() && client.zone.mqueue_overflow == OverflowPolicy::Refuse {
            client.mailbox.raise_limit_by_one();
        }
        if client.is_replicated()
            && let Some(oldest) = client.mailbox.displaced_by(queued.message.view().topic, &client.zone)
        {
            let oldest = oldest.clone();
            self.sessions.outbox.report_drop_to_raft_log(slot, &oldest);
        }
        let client = &mut self.clients[slot];
        // Keep QoS 0 messages for a session that is arriving by handoff, because its old node has already accepted them.
        let keeps_qos0 = client.is_connected() || client.arriving.is_some();
        let before = (client.mailbox.bytes() - client.mailbox.queued_behind_wills().1) as u64;
        let pushed = client.mailbox.push(queued, &client.zone, keeps_qos0);
        if let Some(max) = client.zone.max_mqueue_bytes
            && client.mailbox.bytes() as u64 > max.min(CLEAN_BYTES_MAX)
            && !client.is_replicated()
            && let Some(max) = client.mailbox_bytes_max()
        {
            // A queue above a lowered limit keeps its size: a new message displaces only the bytes that it needs.
            while let Some(oldest) = self.clients[slot].mailbox.drop_oldest_if_above(max.max(before)) {
                self.reporter().record_drop(Some(slot), &oldest.view(), DropReason::QueueFull, fx);
            }
        }
        if self.clients[slot].is_overfull() {
            // Arm the timer that disconnects a client with an overfull mailbox. It fires after the other subscribers have
            // got this message.
            self.clients.arm_timer(slot);
        }
        match pushed {
            PushOutcome::Kept => {}
            PushOutcome::Displaced(oldest) => {
                self.reporter().record_drop(Some(slot), &oldest.view(), DropReason::QueueFull, fx)
            }
            PushOutcome::Refused(message) => {
                self.reporter().record_drop(Some(slot), &message.view(), DropReason::Offline, fx)
            }
        }
    }

    /// Puts many messages into a mailbox. When it is full, queued messages are first sent to a connected client to make
    /// space.
    pub(super) fn enqueue_all(
        &mut self,
        slot: u32,
        messages: impl IntoIterator<Item = QueuedMessage>,
        fx: &mut impl Effects,
    ) {
        for queued in messages {
            let client = &self.clients[slot];
            if !client.mailbox.has_capacity(queued.message.view().topic, &client.zone) {
                self.send_queued(slot, fx);
            }
            self.enqueue(slot, queued, fx);
        }
    }
}
