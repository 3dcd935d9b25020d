//! Recent messages and wills in the Raft log, which some node may not have applied yet. `shard/order.rs` keeps later messages behind them.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use mqtt::{Epoch, MessageRef, Now};

use crate::will::client_hash;

/// Milliseconds after which every node has applied a request, unless it is in trouble.
pub(crate) const LAG_MS: u64 = 3_000;

/// The messages of one publisher.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    /// A Bloom filter of their topics.
    topics: u64,
    /// The batch of the last message, and the times of the last ones with QoS 1 or 2 and with QoS 0.
    pub batch: u64,
    acknowledged_at: u64,
    ordered_at: u64,
    /// The last message has ended the trail. The next one has to wait until all nodes have applied it.
    pub has_ended: bool,
    pub is_last_ordered: bool,
}

/// The state of the Raft log at the next message.
#[derive(Clone, Copy)]
pub(crate) struct Log {
    /// It has confirmed [`Trail::batch`].
    pub has_trail: bool,
    pub is_ready: bool,
    pub next_batch: u64,
}

impl Trail {
    /// The trail of a connection whose predecessor has just left a will.
    pub fn of_will(batch: u64, epoch: Epoch) -> Trail {
        Trail { topics: u64::MAX, batch, acknowledged_at: epoch.0, ..Trail::default() }
    }

    #[inline]
    pub fn note(&mut self, message: &MessageRef<'_>, batch: u64) {
        if message.created.0.abs_diff(self.acknowledged_at.max(self.ordered_at)) >= 10 * LAG_MS {
            self.topics = 0;
        }
        (self.topics, self.batch, self.acknowledged_at) =
            (self.topics | bits(message.topic), batch, message.created.0);
    }

    /// Its messages were refused, and enter the Raft log no more.
    pub fn forget(&mut self) {
        *self = Trail::default();
    }

    #[inline]
    pub fn may_have(&self, topic: &str) -> bool {
        self.topics != 0 && bits(topic) & !self.topics == 0
    }

    /// Returns true if a message of QoS 0 could overtake. Such messages prolong the trail, so a steady stream has to be ended.
    pub fn follows(&mut self, epoch: Epoch, log: Log) -> bool {
        let is_recent = |at: u64| epoch.0.abs_diff(at) < LAG_MS;
        let follows = !log.has_trail || is_recent(self.acknowledged_at) || is_recent(self.ordered_at);
        if !follows || (!is_recent(self.acknowledged_at) && log.is_ready) {
            *self = Trail { has_ended: follows, ..Trail::default() };
        } else {
            (self.batch, self.ordered_at) = (log.next_batch, epoch.0);
        }
        follows
    }
}

fn bits(topic: &str) -> u64 {
    let hash = FixedState::with_seed(0).hash_one(topic);
    1 << (hash % 64) | 1 << (hash >> 58)
}

/// The clients whose wills the Raft log has published within [`LAG_MS`], and some earlier ones.
#[derive(Default)]
pub(crate) struct PublishedWills {
    /// The hashes of their ids, in this period and in the last one.
    periods: [BTreeSet<u64>; 2],
    period: u64,
}

impl PublishedWills {
    pub fn insert(&mut self, client: &[u8], now: Now) {
        self.advance(now);
        self.periods[0].insert(client_hash(client));
    }

    #[inline]
    pub fn contains(&mut self, client: &str, now: Now) -> bool {
        self.advance(now);
        self.periods.iter().any(|all| !all.is_empty() && all.contains(&client_hash(client.as_bytes())))
    }

    fn advance(&mut self, now: Now) {
        let passed = (now.0 / LAG_MS).saturating_sub(self.period);
        for _ in 0..passed.min(2) {
            self.periods[1] = std::mem::take(&mut self.periods[0]);
        }
        self.period += passed;
    }
}
