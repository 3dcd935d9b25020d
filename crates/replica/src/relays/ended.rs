//! The subscriptions that have recently ended in a subgroup. A message may still be in the relay queue of another subgroup when a
//! subscription ends. The session has to get that message if it was acknowledged before the end (decisions/replication.md#relay-queues).

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::request::Subscription;

/// Size above which the oldest entries are forgotten. It allows about 10,000 of them.
const BYTES_MAX: u64 = 1 << 20;
/// Approximate bytes of an entry without its client id and its filter.
const ENTRY_BYTES: usize = 64;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct EndedSubscription {
    pub id: Box<str>,
    /// The creation time of the session, which distinguishes it from a later session with the same client id.
    pub created_at: u64,
    pub subscription: Subscription,
    /// The index of the Raft log entry that has ended the subscription, and its time in milliseconds since 1970.
    pub ended_in: u64,
    pub ended_at: u64,
}

impl EndedSubscription {
    fn bytes(&self) -> u64 {
        (ENTRY_BYTES + self.id.len() + self.subscription.filter.len()) as u64
    }
}

/// Ended subscriptions, the oldest first. A shared subscription is listed only if it was the last member in this subgroup.
#[derive(Default)]
pub(crate) struct EndedSubscriptions {
    all: VecDeque<EndedSubscription>,
    pub bytes: u64,
}

impl EndedSubscriptions {
    pub fn push(&mut self, ended: EndedSubscription) {
        self.bytes += ended.bytes();
        self.all.push_back(ended);
        while let Some(oldest) = self.all.pop_front_if(|_| self.bytes > BYTES_MAX) {
            self.bytes -= oldest.bytes();
        }
    }

    /// Forgets the last member of a shared group that has a member again.
    pub fn forget_last_member(&mut self, key: &str) {
        let found = self.all.iter().rposition(|ended| *ended.subscription.filter == *key);
        self.bytes -= found.and_then(|at| self.all.remove(at)).map_or(0, |ended| ended.bytes());
    }

    /// The subscriptions that have ended after the Raft log entry with this index.
    pub fn after(&self, index: u64) -> impl ExactSizeIterator<Item = &EndedSubscription> {
        self.all.range(self.all.partition_point(|ended| ended.ended_in <= index)..)
    }

    pub fn image_records(&self) -> impl Iterator<Item = EndedSubscription> + use<> {
        self.all.clone().into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_ends_are_kept() {
        let (mut all, filter) = (EndedSubscriptions::default(), "t".repeat(60_000));
        for ended_in in 1..=100 {
            let subscription = Subscription { filter: filter.as_str().into(), options: 0, is_exclusive: false };
            all.push(EndedSubscription { id: "id".into(), created_at: 0, subscription, ended_in, ended_at: 0 });
        }
        assert!(all.after(0).map(|ended| ended.ended_in).eq(84..=100));
        assert_eq!(all.after(98).len(), 2);
    }
}
