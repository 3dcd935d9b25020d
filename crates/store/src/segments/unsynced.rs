//! The records of a segment that are not synced yet. Large pieces of them are written from the buffers in which they came.

use bytes::Bytes;

use super::record;

/// A smaller piece is cheaper to copy than to give a write of its own.
const SHARED_BYTES_MIN: usize = 64 << 10;
/// Capacity of the buffer that is kept after a sync.
const KEPT_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Unsynced {
    copied: Vec<u8>,
    /// Each piece comes before the byte of `copied` with its index.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl Unsynced {
    pub fn bytes(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    pub fn push(&mut self, salt: u64, address: u64, record: &[Bytes]) {
        if record.iter().all(|piece| piece.len() < SHARED_BYTES_MIN) {
            return record::encode(&mut self.copied, salt, address, record);
        }
        record::encode_header(&mut self.copied, salt, address, record);
        for piece in record {
            if piece.len() < SHARED_BYTES_MIN {
                self.copied.extend_from_slice(piece);
            } else {
                self.shared.push((self.copied.len(), piece.clone()));
                self.shared_bytes += piece.len();
            }
        }
    }

    /// Removes the last record, which is an end mark.
    pub fn pop_end_mark(&mut self) {
        self.copied.truncate(self.copied.len() - record::HEADER_BYTES);
    }

    /// The bytes behind the first `skipped`, each piece with its offset.
    pub fn pieces(&self, skipped: usize) -> impl Iterator<Item = (usize, &[u8])> {
        let (mut next, mut end) = (0, 0);
        let shared =
            self.shared.iter().map(|(at, piece)| (*at, &piece[..])).chain([(self.copied.len(), &[][..])]);
        let all =
            shared.flat_map(move |(at, piece)| [&self.copied[std::mem::replace(&mut next, at)..at], piece]);
        all.filter_map(move |piece| {
            let rest = piece.get(skipped.saturating_sub(end)..);
            end += piece.len();
            rest.map(|rest| (end - rest.len(), rest))
        })
    }

    pub fn clear(&mut self) {
        self.copied.clear();
        self.copied.shrink_to(KEPT_BYTES);
        self.shared.clear();
        self.shared_bytes = 0;
    }
}
