//! The oldest unsent record of each order key in a set of buffers. Later records in other buffers must wait for it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Timeout for the answer of a peer or of the local replica.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The oldest timestamp of the unfinished records of each order key. A node also sends this as its answer to a peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OldestStamps {
    /// For each order key, the lowest timestamp of an unfinished record.
    stamps: BTreeMap<u64, u64>,
    /// The timestamp up to which `stamps` is complete. Later records have not been read, and may have any key.
    pub(super) horizon: Option<u64>,
}

impl OldestStamps {
    pub(super) fn add(&mut self, key: u64, stamp: u64) {
        self.stamps.entry(key).and_modify(|first| *first = stamp.min(*first)).or_insert(stamp);
    }

    /// The highest timestamp that a record of this key may have and still be sent, as no listed record is earlier.
    pub(super) fn release_limit(&self, key: u64) -> u64 {
        self.stamps.get(&key).copied().unwrap_or(u64::MAX)
    }

    pub(super) fn merge(&mut self, other: OldestStamps) {
        self.horizon = self.horizon.into_iter().chain(other.horizon).min();
        other.stamps.into_iter().for_each(|(key, stamp)| self.add(key, stamp));
    }
}
