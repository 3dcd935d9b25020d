//! Receipts confirm messages that features (such as the REST API) publish. They wait for the same writes as a PUBACK.

use broker::Ticket;
use broker::replica::{LogPosition, Records};
use mqtt::{Message, QoS, Reason};
use tokio::sync::oneshot;

use super::Worker;
use crate::shard::message::{FullQueuePolicy, Reply, send_reply};

pub(super) struct PendingReceipt {
    /// The requests of this shard that must be committed to the Raft log before the receipt is confirmed.
    batch: Option<LogPosition>,
    /// Tickets of the local disk writes that must finish before the receipt is confirmed.
    tickets: Vec<Ticket>,
    reply: Reply<()>,
}

impl Worker {
    pub(super) fn publish_with_receipt(&mut self, messages: &[Message], admission: FullQueuePolicy, reply: Reply<()>) {
        let mut tickets = Vec::new();
        let qos = messages.iter().map(|message| message.view().qos).fold(QoS::AtMostOnce, Ord::max);
        let published = self.shard.with_records_required(broker::replica::PublishOrigin::Feature(qos), |shard| {
            shard.publish_all(messages, &mut tickets, &mut self.effects)
        });
        let Ok(batch) = published else { return };
        if admission == FullQueuePolicy::Accepted {
            // Do not wait for the local disk: a failing disk must not delay messages that their sender would never retry.
            tickets.clear();
        }
        self.receipts.push(PendingReceipt { batch, tickets, reply });
        self.confirm_receipts();
    }

    pub(super) fn append_records_with_receipt(&mut self, mut records: Records) -> Option<oneshot::Receiver<()>> {
        let (batch, (reply, logged)) = (self.shard.log_all_records(&mut records)?, oneshot::channel());
        self.receipts.push(PendingReceipt { batch: Some(batch), tickets: Vec::new(), reply });
        self.confirm_receipts();
        Some(logged)
    }

    /// Handles the end of a disk write. If the write failed, its receipts are dropped without a confirmation.
    pub(super) fn release_receipts(&mut self, tickets: &[Ticket], reason: Reason) {
        if reason.is_error() {
            self.receipts.retain(|receipt| !receipt.tickets.iter().any(|it| tickets.contains(it)));
        }
        self.confirm_receipts();
    }

    /// Confirms the receipts whose writes have finished, and drops those whose callers no longer wait, or whose requests are void.
    pub(super) fn confirm_receipts(&mut self) {
        self.receipts.retain(|receipt| !receipt.batch.is_some_and(|batch| self.shard.raft_log().is_lost(batch)));
        let has_ended = |PendingReceipt { batch, tickets, reply }: &mut PendingReceipt| {
            while tickets.pop_if(|ticket| !self.shard.tickets().has_pending_waits(*ticket)).is_some() {}
            (tickets.is_empty() && batch.is_none_or(|batch| self.shard.raft_log().is_committed_for_all(batch)))
                || reply.is_closed()
        };
        self.receipts.extract_if(.., has_ended).for_each(|receipt| send_reply(receipt.reply, ()));
    }
}
