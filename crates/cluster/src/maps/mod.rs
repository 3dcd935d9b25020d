//! Replicated maps in which the last writer wins. The consumer holds the values behind [`Records`]; this module has the
//! merge rules, the digests by bucket, and the anti-entropy with each peer.
//!
//! Every write goes to every peer. In addition, peers compare digests when they connect and every second. If they
//! differ, one side lists the keys and stamps of the differing buckets; the other side sends its newer records and
//! requests those it lacks.
//!
//! Digests cover the values only, not the tombstones, so each node may purge tombstones on its own. A tombstone that
//! remains on a single node still removes a value that another node brings back.

mod clock;
mod sync;

pub use clock::{HybridClock, SKEW_MAX, Stamp};
pub(crate) use sync::{CHUNK_BYTES, MapTransfer, put_entry, read_entries};

use crate::digest::{Digest, hash};
use crate::effects::Records;

/// Number of buckets that the keys of a map are divided into.
pub(crate) const BUCKETS: usize = 256;
/// Time for which tombstones are kept, in milliseconds. A node that was absent for longer may bring back values that
/// were removed meanwhile, except those with a [lasting tombstone](Records::has_lasting_tombstone).
pub const TOMBSTONE_KEEP: u64 = 14 * 24 * 3_600 * 1_000;

/// The origin of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// This node.
    Local,
    /// Another node; the write arrived over the bus.
    Peer,
}

/// The digests of a map by bucket. The holder of the records updates them with each change, so that they always
/// describe the values that are held. Tombstones do not count.
#[derive(Debug, Clone)]
pub struct BucketDigests {
    sums: Box<[u64; BUCKETS]>,
    count: u64,
}

impl Default for BucketDigests {
    fn default() -> Self {
        Self { sums: Box::new([0; BUCKETS]), count: 0 }
    }
}

/// A set of buckets, one bit each.
pub(crate) type BucketBitmap = [u8; BUCKETS / 8];

pub(crate) fn bucket_of(key: &[u8]) -> usize {
    hash(key, &[]) as usize % BUCKETS
}

pub(crate) fn contains_bucket(bitmap: &BucketBitmap, bucket: usize) -> bool {
    bitmap[bucket / 8] & (1 << (bucket % 8)) != 0
}

impl BucketDigests {
    /// Adds a stored value to the digest of its bucket.
    pub fn add(&mut self, key: &[u8], stamp: Stamp) {
        let sum = &mut self.sums[bucket_of(key)];
        *sum = sum.wrapping_add(hash(key, &stamp.encode()));
        self.count += 1;
    }

    /// Removes a value from the digest of its bucket.
    pub fn remove(&mut self, key: &[u8], stamp: Stamp) {
        let sum = &mut self.sums[bucket_of(key)];
        *sum = sum.wrapping_sub(hash(key, &stamp.encode()));
        self.count -= 1;
    }

    /// The digest of the whole map.
    pub fn digest(&self) -> Digest {
        let sum = self
            .sums
            .iter()
            .enumerate()
            .fold(0u64, |root, (i, sum)| root.wrapping_add(hash(&(i as u64).to_be_bytes(), &sum.to_be_bytes())));
        Digest { sum, count: self.count }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        for sum in self.sums.iter() {
            out.extend_from_slice(&sum.to_be_bytes());
        }
    }

    /// The buckets that differ from those of the other side; `None` if `theirs` is malformed.
    pub(crate) fn differing_buckets(&self, theirs: &[u8]) -> Option<BucketBitmap> {
        if theirs.len() != BUCKETS * 8 {
            return None;
        }
        let mut bitmap = [0; BUCKETS / 8];
        for (i, (own, other)) in self.sums.iter().zip(theirs.as_chunks::<8>().0).enumerate() {
            if own.to_be_bytes() != *other {
                bitmap[i / 8] |= 1 << (i % 8);
            }
        }
        Some(bitmap)
    }
}

/// Applies a record if it is newer than the stored one. A tombstone old enough for [`purge`] is ignored if nothing is
/// stored; otherwise two nodes would send it back and forth forever.
pub(crate) fn merge(
    records: &mut dyn Records,
    key: &[u8],
    stamp: Stamp,
    value: Option<&[u8]>,
    origin: Origin,
    now_unix: u64,
) {
    let is_news = match records.stamp(key) {
        Some(held) => held < stamp,
        None => {
            value.is_some() || records.has_lasting_tombstone(key) || stamp.unix_millis() + TOMBSTONE_KEEP >= now_unix
        }
    };
    if is_news {
        records.apply(key, stamp, value, origin);
    }
}

/// The nodes that may have older values of this node's records.
#[derive(Clone, Copy)]
pub(crate) enum Holders {
    Nobody,
    Others,
}

/// Purges some tombstones that are no longer needed, starting after the key `after`. Returns the key at which the next call continues.
pub(crate) fn purge(
    records: &mut dyn Records,
    after: Option<&[u8]>,
    holders: Holders,
    now_unix: u64,
) -> Option<Vec<u8>> {
    const VISITS_MAX: usize = 2_000;
    let is_needed = |key: &[u8], stamp: Stamp| match holders {
        Holders::Nobody => stamp.unix_millis() >= now_unix,
        Holders::Others => stamp.unix_millis() + TOMBSTONE_KEEP >= now_unix || records.has_lasting_tombstone(key),
    };
    let mut old = Vec::new();
    let (mut visits, mut last) = (0, None);
    records.scan(after, &mut |key, stamp, value| {
        visits += 1;
        if value.is_none() && !is_needed(key, stamp) {
            old.push(key.to_vec());
        }
        last = (visits == VISITS_MAX).then(|| key.to_vec());
        visits < VISITS_MAX
    });
    old.iter().for_each(|key| records.purge(key));
    last
}
