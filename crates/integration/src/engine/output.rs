//! Collects the messages and records that actions produce on one thread. It also limits the fan-out of `republish` chains.

use std::collections::VecDeque;
use std::sync::Arc;

use broker::replica::{RecordTrigger, Records};
use mqtt::{Epoch, Message, QoS};
use node::{AckHold, Publisher};

use super::republish::DEPTH_MAX;
use crate::delivery::{Queue, Record, StampTiming};

/// Maximum number of republished messages from fan-out, in addition to the [`DEPTH_MAX`] that each chain may have.
const BRANCHES_MAX: usize = 10_000;
/// Memory limit for the republished messages that wait to be published.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Collected records are flushed early when they reach this many bytes, or belong to `QUEUES_MAX` queues.
const RECORD_BYTES_MAX: usize = 256 << 10;
const QUEUES_MAX: usize = 16;
/// The memory overhead of a message or record, in addition to its content.
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct ActionOutput {
    /// A reusable buffer for rendering templates.
    pub scratch: Vec<u8>,
    messages: VecDeque<Message>,
    message_bytes: usize,
    /// Whether a republished message is being published now. Messages that rules republish from it extend its chain.
    is_in_chain: bool,
    /// The number of messages that started a republish chain. `descendants` counts those that continued a chain. Both count
    /// since `messages` was last empty.
    roots: usize,
    descendants: usize,
    records: Vec<(Arc<Queue>, Vec<Record>)>,
    record_bytes: usize,
    /// Whether the next records get a current or a backdated ordering timestamp. `None` if they get no timestamp.
    pub dating: Option<StampTiming>,
    /// The records for the Raft log.
    pub replicated: Records,
    /// The queues that the current PUBACK must wait for, each with the creation time of its record.
    awaited: Vec<(Arc<Queue>, Epoch)>,
    /// The fingerprints of the records of the current event, while a message trace runs.
    pub traced: Vec<u64>,
}

impl ActionOutput {
    pub fn publish(&mut self, message: Message) -> Result<(), String> {
        let is_branching = self.is_in_chain && self.descendants >= BRANCHES_MAX + self.roots * usize::from(DEPTH_MAX);
        if is_branching || self.message_bytes >= MESSAGE_BYTES_MAX {
            return Err("the rules republish too many messages at once".into());
        }
        *if self.is_in_chain { &mut self.descendants } else { &mut self.roots } += 1;
        self.message_bytes += message.as_bytes().len() + ENTRY_BYTES;
        self.messages.push_back(message);
        Ok(())
    }

    /// Takes the next message to publish. Messages added before the next call count as republished from this message.
    #[inline]
    pub fn next_message(&mut self) -> Option<Message> {
        let Some(message) = self.messages.pop_front() else {
            (self.is_in_chain, self.roots, self.descendants) = (false, 0, 0);
            return None;
        };
        self.is_in_chain = true;
        self.message_bytes -= message.as_bytes().len() + ENTRY_BYTES;
        Some(message)
    }

    /// Sends the record whose data is in `scratch`. A record for the Raft log needs no separate allocation.
    pub fn send_rendered(&mut self, queue: &Arc<Queue>, key: u64, created: Epoch, fallback: Box<[u8]>) {
        let parts = [&self.scratch[..], &fallback[..]];
        if self.dating.is_some() || !queue.try_add_parts_to_raft_batch(key, created, parts, &mut self.replicated) {
            self.send(queue, Record { fallback, ..Record::new(key, created, &self.scratch) });
        } else if queue.is_traced() {
            self.traced.push(pipeline::fingerprint(created, &self.scratch));
        }
    }

    pub fn send(&mut self, queue: &Arc<Queue>, record: Record) {
        if queue.is_traced() {
            self.traced.push(pipeline::fingerprint(record.created, &record.data));
        }
        if let Some((dating, gate)) = self.dating.and_then(|dating| Some((dating, queue.gate()?))) {
            self.flush();
            let push = |record| {
                queue
                    .try_add_to_raft_batch(record, &mut self.replicated)
                    .into_iter()
                    .for_each(|record| queue.push(record))
            };
            return gate.stamp_and_push(record, dating, push);
        }
        let Some(record) = queue.try_add_to_raft_batch(record, &mut self.replicated) else { return };
        if queue.syncs_before_ack() {
            self.request_delayed_ack(queue, record.created);
        }
        self.record_bytes += record.data.len() + record.fallback.len() + ENTRY_BYTES;
        match self.records.iter_mut().find(|(other, _)| Arc::ptr_eq(other, queue)) {
            Some((_, records)) => records.push(record),
            None => self.records.push((queue.clone(), vec![record])),
        }
        if self.record_bytes >= RECORD_BYTES_MAX || self.records.len() >= QUEUES_MAX {
            self.flush();
        }
    }

    /// Requests that the acknowledgement of the current message waits for the last record of a queue.
    pub fn request_delayed_ack(&mut self, queue: &Arc<Queue>, created: Epoch) {
        if matches!(self.replicated.trigger, RecordTrigger::Published(qos) if qos > QoS::AtMostOnce) {
            self.awaited.retain(|(other, _)| !Arc::ptr_eq(other, queue));
            self.awaited.push((queue.clone(), created));
            self.replicated.wants_hold = true;
        }
    }

    pub fn delay_ack_in_queues(&mut self, hold: &Arc<AckHold>) {
        self.flush();
        self.awaited.drain(..).for_each(|(queue, created)| queue.delay_ack(created, hold.clone()));
    }

    /// Hands the records to their queues, and waits for those that sync before an acknowledgement.
    pub async fn flush_to_disks(&mut self) {
        self.flush();
        self.awaited.retain(|(queue, _)| queue.syncs_before_ack());
        for (queue, created) in &self.awaited {
            queue.wait_for_disk(*created).await;
        }
    }

    /// Flushes the records at the end of a shard's loop iteration. Discards the remaining requests for a delayed
    /// acknowledgement, because their messages came from no client.
    pub fn end_turn(&mut self) {
        self.flush();
        self.awaited.clear();
    }

    /// Passes on all messages and records from outside the shards, without waiting for a confirmation.
    pub fn submit_unconfirmed(mut self, publisher: &Publisher) {
        std::iter::from_fn(|| self.next_message()).for_each(|message| publisher.publish_unconfirmed(message));
        self.flush();
        if !self.replicated.is_empty() {
            publisher.append_records_unconfirmed(self.replicated);
        }
    }

    /// Hands the records to their queues.
    pub fn flush(&mut self) {
        self.records.drain(..).for_each(|(queue, mut records)| queue.push_all(&mut records));
        self.record_bytes = 0;
        self.scratch.clear();
        self.scratch.shrink_to(64 << 10);
        self.messages.shrink_to(1 << 10);
    }
}

/// Appends records to the Raft log, if there are any. Returns false unless it has confirmed them.
pub(super) async fn append_and_confirm(publisher: &Publisher, records: Records) -> bool {
    if records.is_empty() {
        return true;
    }
    let Ok(receipt) = publisher.append_records(records).await else { return false };
    receipt.confirmed().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message_fields::plain_message;

    #[test]
    fn each_chain_that_branches_ends() {
        let message = plain_message("a", "t", QoS::AtMostOnce, b"", Epoch(0)).to_message();
        let mut output = ActionOutput::default();
        for (branches, expected) in [(100, 1 + BRANCHES_MAX + 8), (0, 1), (2, 1 + BRANCHES_MAX + 8)] {
            output.publish(message.clone()).unwrap();
            let mut published = 0;
            while let Some(next) = output.next_message() {
                published += 1;
                (0..branches).for_each(|_| drop(output.publish(next.clone())));
            }
            assert_eq!((published, output.message_bytes), (expected, 0));
        }
    }
}
