//! The records of a segment that are not synced yet. Large pieces are written from their original buffers, without a copy.

use bytes::Bytes;

use super::record;

/// Minimum size of a piece that is shared instead of copied. Copying a smaller piece is cheaper than a separate write.
const SHARED_BYTES_MIN: usize = 64 << 10;
/// Capacity of the buffer that is kept after a sync.
const KEPT_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct UnsyncedRecords {
    copied: Vec<u8>,
    /// Large pieces that were not copied, each with the position in `copied` at which it belongs.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl UnsyncedRecords {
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

    /// Returns the buffered bytes after the first `skipped` bytes, as pieces with their offsets.
    pub fn pieces(&self, skipped: usize) -> impl Iterator<Item = (usize, &[u8])> {
        let (mut next, mut end) = (0, 0);
        let shared = self.shared.iter().map(|(at, piece)| (*at, &piece[..])).chain([(self.copied.len(), &[][..])]);
        let all = shared.flat_map(move |(at, piece)| [&self.copied[std::mem::replace(&mut next, at)..at], piece]);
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
