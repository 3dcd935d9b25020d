//! The records that some buffers still have to send, as far as others wait for them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Time for the answer of a peer, or of the replica.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// It is also the answer to a peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FirstStamps {
    /// By key: the lowest stamp of an unfinished record.
    stamps: BTreeMap<u64, u64>,
    /// Beyond this stamp there may be records of any key.
    pub(super) horizon: Option<u64>,
}

impl FirstStamps {
    pub(super) fn add(&mut self, key: u64, stamp: u64) {
        self.stamps.entry(key).and_modify(|first| *first = stamp.min(*first)).or_insert(stamp);
    }

    /// The highest stamp of a key that has no known record before it here.
    pub(super) fn limit(&self, key: u64) -> u64 {
        self.stamps.get(&key).copied().unwrap_or(u64::MAX)
    }

    pub(super) fn merge(&mut self, other: FirstStamps) {
        self.horizon = self.horizon.into_iter().chain(other.horizon).min();
        other.stamps.into_iter().for_each(|(key, stamp)| self.add(key, stamp));
    }
}
