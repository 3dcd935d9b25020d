//! The messages and records that actions have made on one thread, until they are handed over. This also bounds the branches of `republish`.

use std::collections::VecDeque;
use std::sync::Arc;

use broker::replicated::{Records, Trigger};
use mqtt::{Epoch, Message, QoS};
use node::Hold;

use super::republish::DEPTH_MAX;
use crate::delivery::{Dating, Queue, Record};

/// Further messages that all chains together may branch into, beyond [`DEPTH_MAX`] for each.
const BRANCHES_MAX: usize = 10_000;
/// Memory of the messages that wait to be published.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Records are handed over before the end of the turn if they have so many bytes, or are for so many queues.
const RECORD_BYTES_MAX: usize = 256 << 10;
const QUEUES_MAX: usize = 16;
/// Memory of a message or record besides its content.
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct Output {
    /// For rendering.
    pub scratch: Vec<u8>,
    messages: VecDeque<Message>,
    message_bytes: usize,
    /// One of these messages is being published.
    is_in_chain: bool,
    /// First messages of chains, and later ones, since the list was last empty.
    roots: usize,
    descendants: usize,
    records: Vec<(Arc<Queue>, Vec<Record>)>,
    record_bytes: usize,
    /// Of the records that follow, if their event is one whose order is kept.
    pub dating: Option<Dating>,
    /// The records for the Raft log.
    pub replicated: Records,
    /// The queues of `sync` actions that have not got their hold yet, with the times of their records.
    awaited: Vec<(Arc<Queue>, Epoch)>,
}

impl Output {
    pub fn publish(&mut self, message: Message) -> Result<(), String> {
        let is_branching =
            self.is_in_chain && self.descendants >= BRANCHES_MAX + self.roots * usize::from(DEPTH_MAX);
        if is_branching || self.message_bytes >= MESSAGE_BYTES_MAX {
            return Err("the rules republish too many messages at once".into());
        }
        *if self.is_in_chain { &mut self.descendants } else { &mut self.roots } += 1;
        self.message_bytes += message.as_bytes().len() + ENTRY_BYTES;
        self.messages.push_back(message);
        Ok(())
    }

    /// Takes the next message. Messages that come before the next call continue its chain.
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

    /// Sends the record whose data is in `scratch`. One for the Raft log needs no memory of its own.
    pub fn send_rendered(&mut self, queue: &Arc<Queue>, key: u64, created: Epoch, fallback: Box<[u8]>) {
        let parts = [&self.scratch[..], &fallback[..]];
        if self.dating.is_some() || !queue.replicate_parts(key, created, parts, &mut self.replicated) {
            self.send(queue, Record { fallback, ..Record::new(key, created, &self.scratch) });
        }
    }

    pub fn send(&mut self, queue: &Arc<Queue>, record: Record) {
        if let Some((dating, gate)) = self.dating.and_then(|dating| Some((dating, queue.gate()?))) {
            self.flush();
            let push = |record| {
                queue
                    .replicate(record, &mut self.replicated)
                    .into_iter()
                    .for_each(|record| queue.push(record))
            };
            return gate.stamp(record, dating, push);
        }
        let Some(record) = queue.replicate(record, &mut self.replicated) else { return };
        self.record_bytes += record.data.len() + record.fallback.len() + ENTRY_BYTES;
        match self.records.iter_mut().find(|(other, _)| Arc::ptr_eq(other, queue)) {
            Some((_, records)) => records.push(record),
            None => self.records.push((queue.clone(), vec![record])),
        }
        if self.record_bytes >= RECORD_BYTES_MAX || self.records.len() >= QUEUES_MAX {
            self.flush();
        }
    }

    /// Asks that the acknowledgement of the message waits for the last record of a queue.
    pub fn await_answer(&mut self, queue: &Arc<Queue>, created: Epoch) {
        if matches!(self.replicated.trigger, Trigger::Published(qos) if qos > QoS::AtMostOnce) {
            self.awaited.retain(|(other, _)| !Arc::ptr_eq(other, queue));
            self.awaited.push((queue.clone(), created));
            self.replicated.wants_hold = true;
        }
    }

    pub fn hold(&mut self, hold: &Arc<Hold>) {
        self.flush();
        self.awaited.drain(..).for_each(|(queue, created)| queue.hold(created, hold.clone()));
    }

    /// Messages without a client get no hold.
    pub fn end_turn(&mut self) {
        self.flush();
        self.awaited.clear();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::republish::plain_message;

    #[test]
    fn each_chain_that_branches_ends() {
        let message = plain_message("a", "t", QoS::AtMostOnce, b"", Epoch(0)).to_message();
        let mut output = Output::default();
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
