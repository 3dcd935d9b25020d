//! The messages and records that actions have made on one thread, until they are handed over. This also bounds loops of `republish`.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::Message;

use crate::delivery::{Queue, Record};

/// The longest chain of messages of which each is republished from the one before.
const DEPTH_MAX: u8 = 8;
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
    /// Each with its position in its chain.
    messages: VecDeque<(Message, u8)>,
    message_bytes: usize,
    /// The position of the message that is being published; 0 for any other event.
    depth: u8,
    /// First messages of chains, and later ones, since the list was last empty.
    roots: usize,
    descendants: usize,
    records: Vec<(Arc<Queue>, Vec<Record>)>,
    record_bytes: usize,
}

impl Output {
    pub fn publish(&mut self, message: Message) -> Result<(), String> {
        if self.depth >= DEPTH_MAX {
            return Err(format!(
                "the message was republished {DEPTH_MAX} times in a row: the rules form a loop"
            ));
        }
        let is_branching =
            self.depth > 0 && self.descendants >= BRANCHES_MAX + self.roots * usize::from(DEPTH_MAX);
        if is_branching || self.message_bytes >= MESSAGE_BYTES_MAX {
            return Err("the rules republish too many messages at once".into());
        }
        *if self.depth == 0 { &mut self.roots } else { &mut self.descendants } += 1;
        self.message_bytes += message.as_bytes().len() + ENTRY_BYTES;
        self.messages.push_back((message, self.depth + 1));
        Ok(())
    }

    /// Takes the next message. Messages that come before the next call continue its chain.
    #[inline]
    pub fn next_message(&mut self) -> Option<Message> {
        let Some((message, depth)) = self.messages.pop_front() else {
            (self.depth, self.roots, self.descendants) = (0, 0, 0);
            return None;
        };
        self.depth = depth;
        self.message_bytes -= message.as_bytes().len() + ENTRY_BYTES;
        Some(message)
    }

    pub fn send(&mut self, queue: &Arc<Queue>, record: Record) {
        self.record_bytes += record.data.len() + record.fallback.len() + ENTRY_BYTES;
        match self.records.iter_mut().find(|(other, _)| Arc::ptr_eq(other, queue)) {
            Some((_, records)) => records.push(record),
            None => self.records.push((queue.clone(), vec![record])),
        }
        if self.record_bytes >= RECORD_BYTES_MAX || self.records.len() >= QUEUES_MAX {
            self.flush();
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

#[cfg(test)]
mod tests {
    use mqtt::{Epoch, QoS};

    use super::*;
    use crate::engine::republish::plain_message;

    #[test]
    fn a_loop_ends_whether_or_not_it_branches() {
        let message = plain_message("a", "t", QoS::AtMostOnce, b"", Epoch(0)).to_message();
        let mut output = Output::default();
        for (branches, expected) in [(1, 8), (100, 1 + BRANCHES_MAX + 8), (1, 8)] {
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
