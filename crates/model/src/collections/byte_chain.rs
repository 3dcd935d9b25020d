//! A byte sequence that refers to the buffers of its messages. A session thus moves to another node without a copy of its
//! queue.

use std::ops::Range;

use mqtt::Message;

/// A byte sequence that consists of its own bytes and of shared message buffers.
#[derive(Default)]
pub struct ByteChain {
    /// All bytes except the bytes of the messages.
    pub own: Vec<u8>,
    shared: Vec<SharedSegment>,
    shared_bytes: usize,
}

impl std::fmt::Debug for ByteChain {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} bytes", self.size())
    }
}

struct SharedSegment {
    /// The number of `own` bytes before this message. `end` is the offset of the message's end in the whole sequence.
    own_before: usize,
    end: usize,
    message: Message,
}

impl From<Vec<u8>> for ByteChain {
    fn from(own: Vec<u8>) -> ByteChain {
        ByteChain { own, ..ByteChain::default() }
    }
}

impl ByteChain {
    /// Appends the bytes of a message with a four-byte length prefix.
    pub fn put_message(&mut self, message: &Message) {
        let bytes = message.as_bytes().len();
        self.own.extend_from_slice(&(bytes as u32).to_be_bytes());
        self.shared_bytes += bytes;
        self.shared.push(SharedSegment { own_before: self.own.len(), end: self.size(), message: message.clone() });
    }

    /// The number of bytes.
    pub fn size(&self) -> usize {
        self.own.len() + self.shared_bytes
    }

    /// Copies the bytes that lie within the range.
    pub fn copy_range(&self, range: Range<usize>) -> Vec<u8> {
        let first = self.shared.partition_point(|shared| shared.end <= range.start);
        let before = first.checked_sub(1).map(|last| &self.shared[last]);
        let (mut own_at, mut at) = before.map_or((0, 0), |shared| (shared.own_before, shared.end));
        let mut out = Vec::with_capacity(range.len().min(self.size()));
        let mut add = |piece: &[u8]| {
            let within = |offset: usize| offset.saturating_sub(at).min(piece.len());
            out.extend_from_slice(&piece[within(range.start)..within(range.end)]);
            at += piece.len();
            at < range.end
        };
        for SharedSegment { own_before, message, .. } in &self.shared[first..] {
            let own = &self.own[std::mem::replace(&mut own_at, *own_before)..*own_before];
            if !(add(own) && add(message.as_bytes())) {
                break;
            }
        }
        add(&self.own[own_at..]);
        out
    }

    /// Copies all bytes.
    pub fn to_vec(&self) -> Vec<u8> {
        self.copy_range(0..self.size())
    }
}
