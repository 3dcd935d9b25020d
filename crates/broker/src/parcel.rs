//! Bytes that share the buffers of the messages among them. So a session moves to another node without a copy of its queue.

use std::ops::Range;

use mqtt::Message;

/// A sequence of bytes.
#[derive(Default)]
pub struct Parcel {
    /// All bytes but those of the messages.
    pub(crate) own: Vec<u8>,
    shared: Vec<Shared>,
    shared_bytes: usize,
}

struct Shared {
    /// The own bytes before it, and all bytes up to its end.
    own_before: usize,
    end: usize,
    message: Message,
}

impl From<Vec<u8>> for Parcel {
    fn from(own: Vec<u8>) -> Parcel {
        Parcel { own, ..Parcel::default() }
    }
}

impl Parcel {
    /// Appends the bytes of a message behind their length in four bytes.
    pub(crate) fn put_message(&mut self, message: &Message) {
        let bytes = message.as_bytes().len();
        self.own.extend_from_slice(&(bytes as u32).to_be_bytes());
        self.shared_bytes += bytes;
        self.shared.push(Shared { own_before: self.own.len(), end: self.size(), message: message.clone() });
    }

    /// The number of bytes.
    pub fn size(&self) -> usize {
        self.own.len() + self.shared_bytes
    }

    /// Copies the bytes that lie within the range.
    pub fn copy(&self, range: Range<usize>) -> Vec<u8> {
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
        for Shared { own_before, message, .. } in &self.shared[first..] {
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
        self.copy(0..self.size())
    }
}
