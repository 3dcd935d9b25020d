//! The receipts of the messages that features publish. A receipt has the same waits as the PUBACK of a client.

use broker::Ticket;
use broker::replicated::Records;
use mqtt::{Message, QoS, Reason};
use tokio::sync::oneshot;

use super::Worker;
use crate::shard::message::{Admission, Reply, answer};

pub(super) struct OpenReceipt {
    /// The batch of this shard that has to reach the Raft log.
    batch: Option<u64>,
    /// Of the writes to the local disk.
    tickets: Vec<Ticket>,
    reply: Reply<()>,
}

impl Worker {
    pub(super) fn publish_with_receipt(
        &mut self,
        messages: &[Message],
        admission: Admission,
        reply: Reply<()>,
    ) {
        let mut tickets = Vec::new();
        let qos = messages.iter().map(|message| message.view().qos).fold(QoS::AtMostOnce, Ord::max);
        let published = self.shard.with_all_records(broker::replicated::Root::Feature(qos), |shard| {
            shard.publish_all(messages, &mut tickets, &mut self.effects)
        });
        let Ok(batch) = published else { return };
        if admission == Admission::Accepted {
            // A failing disk must not hold up messages that nobody would repeat.
            tickets.clear();
        } else if self.storing.is_on && qos > QoS::AtMostOnce {
            tickets.push(self.ticket_of_turn());
        }
        self.receipts.push(OpenReceipt { batch, tickets, reply });
        self.confirm_receipts();
    }

    pub(super) fn log_with_receipt(&mut self, mut records: Records) -> Option<oneshot::Receiver<()>> {
        let (batch, (reply, logged)) = (self.shard.log_all_records(&mut records)?, oneshot::channel());
        self.receipts.push(OpenReceipt { batch: Some(batch), tickets: Vec::new(), reply });
        self.confirm_receipts();
        Some(logged)
    }

    /// A failed write ends its receipt without a confirmation.
    pub(super) fn release_receipts(&mut self, ticket: Ticket, reason: Reason) {
        if reason.is_error() {
            self.receipts.retain(|receipt| !receipt.tickets.contains(&ticket));
        }
        self.confirm_receipts();
    }

    /// Also forgets the receipts whose callers have given up.
    pub(super) fn confirm_receipts(&mut self) {
        let has_ended = |OpenReceipt { batch, tickets, reply }: &mut OpenReceipt| {
            while tickets.pop_if(|ticket| !self.shard.tickets().is_held(*ticket)).is_some() {}
            (tickets.is_empty() && batch.is_none_or(|batch| self.shard.is_logged(batch))) || reply.is_closed()
        };
        self.receipts.extract_if(.., has_ended).for_each(|receipt| answer(receipt.reply, ()));
    }
}
