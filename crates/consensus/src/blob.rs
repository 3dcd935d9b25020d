//! Blobs: bytes that stay in the journal while the machine has only their address (decisions/replication.md#queued-messages-stay-in-the-journal). An
//! address counts the bytes that this replica has ever written. It differs between replicas, and does not change when files are compacted.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

/// Number of journal bytes that one bit of a [`Chunk`]'s bitmap covers. The next constant is the size of a whole chunk.
const GRAIN: u64 = 32;
const WORDS: usize = 32;
const CHUNK: u64 = GRAIN * 64 * WORDS as u64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Blob {
    pub address: u64,
    pub len: u32,
    /// The checksum of the blob, which also identifies it on other replicas.
    pub sum: u64,
}

impl Blob {
    pub fn new(address: u64, bytes: &[u8]) -> Blob {
        Blob { address, len: bytes.len() as u32, sum: xxhash_rust::xxh3::xxh3_64(bytes) }
    }

    pub fn range(&self) -> Range<u64> {
        self.address..self.address + u64::from(self.len)
    }

    pub fn matches(&self, bytes: &[u8]) -> bool {
        *self == Blob::new(self.address, bytes)
    }
}

/// Bytes in memory, together with the address of their copy in the journal.
#[derive(Clone, Copy, Debug)]
pub struct JournaledBytes<'a> {
    pub bytes: &'a [u8],
    pub address: u64,
}

impl JournaledBytes<'_> {
    /// The address of a slice of these bytes.
    pub fn address_of(&self, part: &[u8]) -> u64 {
        debug_assert!(self.bytes.as_ptr_range().end >= part.as_ptr_range().end, "the slice is within these bytes");
        self.address + (part.as_ptr().addr() - self.bytes.as_ptr().addr()) as u64
    }
}

/// The contents of the requested blobs, in their order. An item is `None` if no replica has that blob.
pub type BlobContents = Vec<Option<Bytes>>;

/// A snapshot piece that can be encoded only after its blobs have been read from disk.
pub struct PendingPiece {
    pub blobs: Vec<Blob>,
    pub finish: Box<dyn FnOnce(BlobContents) -> Vec<u8> + Send>,
}

/// The journal ranges with the blobs that a checkpoint or snapshot still needs. The set takes about four bytes for each
/// kilobyte, however many queues share a blob.
#[derive(Default)]
pub struct LiveBlobSet {
    chunks: BTreeMap<u64, Chunk>,
    /// If this is `Some`, `add` appends the blobs to this list instead of marking them in `chunks`.
    pub(crate) listed: Option<Vec<Blob>>,
}

/// The blobs that begin in one part of the journal.
#[derive(Default)]
struct Chunk {
    grains: [u64; WORDS],
    /// The end address of the last blob, which may be in a later chunk.
    end: u64,
}

impl LiveBlobSet {
    pub(crate) fn in_list_mode() -> LiveBlobSet {
        LiveBlobSet { listed: Some(Vec::new()), ..LiveBlobSet::default() }
    }

    pub fn add(&mut self, blob: &Blob) {
        if let Some(listed) = &mut self.listed {
            return listed.push(*blob);
        }
        let (chunk, offset) = (self.chunks.entry(blob.address / CHUNK).or_default(), blob.address % CHUNK);
        let (mut grain, end) = (offset / GRAIN, (offset + u64::from(blob.len)).min(CHUNK).div_ceil(GRAIN));
        while grain < end {
            let count = (end - grain).min(64 - grain % 64);
            chunk.grains[grain as usize / 64] |= u64::MAX >> (64 - count) << (grain % 64);
            grain += count;
        }
        chunk.end = chunk.end.max(blob.range().end);
    }

    /// The live journal ranges in ascending order. Each blob is wholly in the last range that begins at or before its
    /// address.
    pub(crate) fn extents(&self) -> Vec<Range<u64>> {
        let mut extents: Vec<Range<u64>> = Vec::new();
        for (number, chunk) in &self.chunks {
            let first = extents.len();
            for (mut word, address) in chunk.grains.into_iter().zip((number * CHUNK..).step_by(64 * GRAIN as usize)) {
                while word != 0 {
                    let (gap, count) = (word.trailing_zeros(), (word >> word.trailing_zeros()).trailing_ones());
                    let (start, end) = (address + u64::from(gap) * GRAIN, address + u64::from(gap + count) * GRAIN);
                    match extents[first..].last_mut() {
                        Some(last) if last.end == start => last.end = end,
                        _ => extents.push(start..end),
                    }
                    word &= u64::MAX.unbounded_shl(gap + count);
                }
            }
            if let Some(last) = extents[first..].last_mut() {
                last.end = chunk.end;
            }
        }
        extents
    }
}

pub(crate) fn total_bytes(extents: &[Range<u64>]) -> u64 {
    extents.iter().map(|extent| extent.end - extent.start).sum()
}

/// Sorts ranges, and joins those that touch.
pub(crate) fn merge_extents(mut extents: Vec<Range<u64>>) -> Vec<Range<u64>> {
    extents.sort_by_key(|extent| extent.start);
    extents.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    extents
}

/// Maps the address of each snapshot extent on the sender to its local address. An empty map leaves addresses unchanged.
#[derive(Default)]
pub struct AddressMap(pub(crate) Vec<(u64, u64)>);

impl AddressMap {
    pub fn translate(&self, address: u64) -> u64 {
        let earlier = &self.0[..self.0.partition_point(|(from, _)| *from <= address)];
        earlier.last().map_or(address, |(from, to)| to.wrapping_add(address.wrapping_sub(*from)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::SeededRng;

    #[test]
    fn each_blob_is_whole_in_the_extent_that_its_address_selects() {
        let (mut dice, mut live, mut end) = (SeededRng(1), LiveBlobSet::default(), 0);
        let mut next = |_| {
            let [gap, len] = [(); 2].map(|()| dice.next_in_range(1..19)).map(|bits| dice.next_in_range(1..1 << bits));
            end += gap + len;
            Blob { address: end - len, len: len as u32, sum: 0 }
        };
        let blobs: Vec<Blob> = (0..5_000).map(&mut next).collect();
        blobs.iter().rev().for_each(|blob| live.add(blob));
        let extents = live.extents();
        for blob in &blobs {
            let at = extents.partition_point(|extent| extent.start <= blob.address);
            assert!(extents[at - 1].end >= blob.range().end, "{blob:?}");
        }
        assert!(total_bytes(&extents) <= blobs.iter().map(|blob| u64::from(blob.len) + 2 * GRAIN).sum());
    }
}
