//! The wills that a shard has published while their clients may have been connected behind a network split (decisions/sessions.md#false-wills).

use std::collections::VecDeque;
use std::hash::BuildHasher;

use cluster::Stamp;
use cluster::maps::SKEW_MAX;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use model::timing::shard::UNNOTICED_MS;
use mqtt::Epoch;

/// Maximum number of records of each kind.
const WILLS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct PublishedWills {
    hasher: FixedState,
    /// Hashes of the client ids whose wills were published while a node was unreachable.
    wills: HashMap<u64, PublishedWill, FixedState>,
    /// Times and client id hashes of other recently published wills, the oldest first. A network split may have begun
    /// unnoticed.
    recent_wills: VecDeque<(Epoch, u64)>,
}

#[derive(Clone, Copy)]
pub(crate) struct PublishedWill {
    pub at: Epoch,
    /// True if the only cause was the loss of the client's node.
    pub is_presumed: bool,
}

impl PublishedWills {
    pub(crate) fn new(seed: u64) -> PublishedWills {
        let wills = HashMap::with_hasher(FixedState::with_seed(seed));
        PublishedWills { hasher: FixedState::with_seed(seed), wills, recent_wills: VecDeque::new() }
    }

    /// Records that a will was published whose client may be connected to an unreachable node.
    pub(crate) fn record(&mut self, client: &[u8], will: PublishedWill) {
        let client = self.hasher.hash_one(client);
        if self.wills.len() < WILLS_MAX || self.wills.contains_key(&client) {
            self.wills.insert(client, will);
        }
    }

    /// Records that a will was published while no node is known to be unreachable.
    pub(crate) fn record_recent(&mut self, client: &[u8], at: Epoch) {
        self.forget_old_wills(at);
        if self.recent_wills.len() < WILLS_MAX {
            self.recent_wills.push_back((at, self.hasher.hash_one(client)));
        }
    }

    /// Marks the recent wills as published during a network split that was just noticed. Returns false if no will is marked,
    /// neither now nor for an earlier peer.
    pub(crate) fn assign_recent_to_split(&mut self, at: Epoch) -> bool {
        self.forget_old_wills(at);
        let recent = std::mem::take(&mut self.recent_wills);
        let room = WILLS_MAX.saturating_sub(self.wills.len());
        let will = PublishedWill { at, is_presumed: false };
        self.wills.extend(recent.iter().take(room).map(|(_, client)| (*client, will)));
        self.wills.values().any(|will| at.0.abs_diff(will.at.0) <= UNNOTICED_MS)
    }

    fn forget_old_wills(&mut self, now: Epoch) {
        while self.recent_wills.pop_front_if(|(at, _)| now.0.abs_diff(at.0) > UNNOTICED_MS).is_some() {}
    }

    /// Handles a claim that was made after the split, and forgets the record of that client's will. A claim from much later shows
    /// that all claims of the split have arrived, so all records are forgotten.
    #[inline]
    pub(crate) fn forget_before(&mut self, client: &str, claim: Stamp, reunited: Stamp) {
        if !self.wills.is_empty() {
            self.take(client);
            if claim.unix_millis() > reunited.unix_millis() + SKEW_MAX {
                self.wills.clear();
                self.wills.shrink_to_fit();
            }
        }
    }

    /// Takes the record that a client's will was published during a network split. The will's subscribers have missed the
    /// client's later messages on the other side.
    pub(crate) fn take(&mut self, client: &str) -> Option<PublishedWill> {
        self.wills.remove(&self.hasher.hash_one(client.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recent_will_counts_for_each_peer_that_reports_the_same_split() {
        let mut wills = PublishedWills::new(1);
        wills.record_recent(b"device", Epoch(1_000));
        let reports = [2_000, 2_100, 9_000].map(|at| wills.assign_recent_to_split(Epoch(at)));
        assert_eq!(reports, [true, true, false]);
    }
}
