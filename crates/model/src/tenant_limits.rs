//! The values that shards and replicas exchange with their driver about the limits of tenants (decisions/tenants.md#usage-and-limits).

use std::sync::Arc;

/// The condition under which a login passes. A tenant at its limit may replace a session or connection, but not add one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginCondition {
    None,
    /// The client id must have a session in the cluster.
    HasSession,
    /// The client id must be connected to some node.
    IsConnected,
}

/// The limits of each queue of a tenant. They are at least 1, and replace those of the zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TenantQueueLimits {
    pub messages: Option<u32>,
    pub bytes: Option<u64>,
}

/// Returns the queue limits of a tenant; `None` if the node does not know the tenant.
pub type QueueLimitSource = Arc<dyn Fn(&str) -> Option<TenantQueueLimits> + Send + Sync>;

/// The part that one session adds to the usage of its tenant.
#[derive(Clone, Copy, Debug, Default)]
pub struct CountedSession<'a> {
    pub tenant: &'a str,
    /// True if the session is persistent, and no other shard or replica of the cluster counts it.
    pub is_persistent: bool,
    pub subscriptions: usize,
    /// The mean length of the first filters.
    pub filter_bytes: usize,
    /// The will and the messages in the memory of a shard, and the messages in the Raft log.
    pub mailbox_bytes: u64,
    pub replicated_bytes: u64,
}

/// The mean of the first lengths. A census must not take long for a session with many subscriptions.
pub fn sampled_mean(lengths: impl Iterator<Item = usize>) -> usize {
    let (count, sum) = lengths.take(32).fold((0, 0), |(count, sum), length| (count + 1, sum + length));
    sum / count.max(1)
}
