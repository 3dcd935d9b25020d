//! Recent messages and wills in the Raft log, which some node may not have applied yet. `broker/sessions/quorum/order.rs` keeps later messages behind them.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use model::SessionGroups;
use model::timing::replica::{LAG_MS, RECENT_PUBLISH_MS};
use model::will_time::client_hash;
use mqtt::{Epoch, MessageRef, Now};

use crate::log_position::LogPosition;

/// The recent messages of one publisher in the Raft log, which its later QoS 0 messages must not overtake.
#[derive(Debug, Default)]
pub struct RecentPublishes {
    /// A Bloom filter of the topics of the recent messages.
    topics: u64,
    /// The request batch of the publisher's last message. The times of its last QoS 1/2 and QoS 0 messages follow.
    pub batch: u64,
    acknowledged_at: u64,
    ordered_at: u64,
    /// The session groups that got the recent messages. The groups in `relayed` got some through a relay queue.
    pub groups: SessionGroups,
    pub relayed: SessionGroups,
    /// The request batch of the last message that was not relayed, in a divided cluster.
    pub direct_batch: u64,
    /// True if the publisher's last message was the final QoS 0 message to go through the Raft log. Its next message must
    /// wait until all nodes have applied that message.
    pub has_ended: bool,
    pub is_last_ordered: bool,
}

/// The state of the Raft log when the publisher's next message arrives.
#[derive(Clone, Copy)]
pub struct RaftLogProgress {
    /// True if the Raft log has committed [`RecentPublishes::batch`].
    pub has_trail: bool,
    pub is_ready: bool,
    pub next_batch: u64,
}

impl RecentPublishes {
    /// Creates the state for a client whose previous connection has just left a will. No new message may overtake that will.
    pub fn after_will(LogPosition { groups, batch }: LogPosition, epoch: Epoch) -> RecentPublishes {
        RecentPublishes { topics: u64::MAX, groups, batch, acknowledged_at: epoch.0, ..RecentPublishes::default() }
    }

    #[inline]
    pub fn record_message(&mut self, message: &MessageRef<'_>, groups: SessionGroups, batch: u64) {
        if message.created.0.abs_diff(self.acknowledged_at.max(self.ordered_at)) >= RECENT_PUBLISH_MS {
            (self.topics, self.groups, self.relayed) = Default::default();
        }
        self.groups = self.groups.union(groups);
        (self.topics, self.batch, self.acknowledged_at) =
            (self.topics | topic_bloom_bits(message.topic), batch, message.created.0);
    }

    /// Clears the state, because the publisher's messages were refused and will not enter the Raft log.
    pub fn clear(&mut self) {
        *self = RecentPublishes::default();
    }

    #[inline]
    pub fn may_have_topic(&self, topic: &str) -> bool {
        self.topics != 0 && topic_bloom_bits(topic) & !self.topics == 0
    }

    /// True if a QoS 0 message must go through the Raft log so that it cannot overtake the publisher's earlier messages.
    /// Each such message prolongs the need, so this function ends the ordering for a steady stream of QoS 0.
    pub fn must_order_qos0(&mut self, epoch: Epoch, log: RaftLogProgress) -> bool {
        let is_recent = |at: u64| epoch.0.abs_diff(at) < LAG_MS;
        let follows = !log.has_trail || is_recent(self.acknowledged_at) || is_recent(self.ordered_at);
        if !follows || (!is_recent(self.acknowledged_at) && log.is_ready) {
            let groups = if follows { self.groups } else { SessionGroups::NONE };
            *self = RecentPublishes { has_ended: follows, groups, ..RecentPublishes::default() };
        } else {
            (self.batch, self.ordered_at) = (log.next_batch, epoch.0);
        }
        follows
    }
}

fn topic_bloom_bits(topic: &str) -> u64 {
    let hash = FixedState::with_seed(0).hash_one(topic);
    1 << (hash % 64) | 1 << (hash >> 58)
}

/// The clients whose wills the Raft log has published within [`LAG_MS`], and some earlier ones.
#[derive(Default)]
pub struct PublishedWills {
    /// Hashes of the client ids with the session groups that want their wills, in two maps: for the current interval of
    /// [`LAG_MS`] milliseconds, and for the previous one.
    periods: [BTreeMap<u64, SessionGroups>; 2],
    period: u64,
}

impl PublishedWills {
    pub fn insert(&mut self, client: &[u8], groups: SessionGroups, now: Now) {
        self.rotate_intervals(now);
        let known = self.periods[0].entry(client_hash(client)).or_default();
        *known = known.union(groups);
    }

    /// The session groups with plain subscribers of the recent wills of a client.
    pub fn groups_of(&self, client: &str) -> SessionGroups {
        let known = self.periods.iter().filter_map(|all| all.get(&client_hash(client.as_bytes())));
        known.copied().fold(SessionGroups::NONE, SessionGroups::union)
    }

    #[inline]
    pub fn contains(&mut self, client: &str, now: Now) -> bool {
        self.rotate_intervals(now);
        self.periods.iter().any(|all| !all.is_empty() && all.contains_key(&client_hash(client.as_bytes())))
    }

    fn rotate_intervals(&mut self, now: Now) {
        let passed = (now.0 / LAG_MS).saturating_sub(self.period);
        for _ in 0..passed.min(2) {
            self.periods[1] = std::mem::take(&mut self.periods[0]);
        }
        self.period += passed;
    }
}
