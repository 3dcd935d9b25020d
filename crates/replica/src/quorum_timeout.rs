//! The time for which a request waits for a disk or for the Raft log: `mqtt.session_quorum_wait` (decisions/replication.md#one-of-two-nodes-goes-on-alone).

use std::time::Duration;

use consensus::CommitOutlook;
use model::timing::replica::{DOUBT_MS, LONG_WAIT_MS, NODE_LOSS_SETTLE_MS, SHORT_WAIT_MS};
use mqtt::Now;

/// A shard's view of whether its replica reaches a quorum. It decides how long requests may wait.
#[derive(Clone, Default)]
pub struct QuorumWaitPolicy {
    outlook: CommitOutlook,
    changed_at: Now,
    /// The time at which this node last stopped waiting for its only peer and continued alone. The time before that does not
    /// count towards the timeout of any request.
    alone_at: Now,
    /// Without a quorum, the next time at which the shard looks for connections whose sessions may soon expire.
    pub lease_check_at: Option<Now>,
}

impl QuorumWaitPolicy {
    pub fn set_outlook(&mut self, outlook: CommitOutlook, now: Now) {
        if self.outlook == CommitOutlook::GoingAlone {
            self.alone_at = now;
        }
        (self.outlook, self.changed_at) = (outlook, now);
        self.lease_check_at = (outlook == CommitOutlook::NoQuorum).then(|| now.plus(NODE_LOSS_SETTLE_MS));
    }

    /// Returns the milliseconds without a quorum, if a check is due. The pauses grow with the outage, as a check reads all clients.
    pub fn begin_lease_check(&mut self, now: Now) -> Option<u64> {
        let (at, outage_ms) = (self.lease_check_at.as_mut().filter(|at| **at <= now)?, now.since(self.changed_at));
        *at = now.plus(outage_ms / 8);
        Some(outage_ms)
    }

    pub fn is_alone(&self) -> bool {
        self.outlook == CommitOutlook::Alone
    }

    pub fn lacks_quorum(&self) -> bool {
        self.outlook == CommitOutlook::NoQuorum
    }

    pub fn reaches_quorum(&self) -> bool {
        self.outlook == CommitOutlook::Reachable
    }

    /// True if a request may wait longer than [`short_wait_ms`]. This applies only if no operator has set the timeout.
    pub fn may_wait_longer(&self, since: Now, now: Now) -> bool {
        match self.outlook {
            CommitOutlook::GoingAlone => true,
            CommitOutlook::NoQuorum if now.since(self.changed_at) >= DOUBT_MS => false,
            _ => now.since(since.max(self.alone_at)) < LONG_WAIT_MS,
        }
    }
}

/// The milliseconds that each request may wait with this value of the setting.
pub fn short_wait_ms(setting: Option<Duration>) -> u64 {
    setting.map_or(SHORT_WAIT_MS, |limit| limit.as_millis() as u64)
}

/// The milliseconds that each request may wait while a disk is slow, but has not failed.
pub fn long_wait_ms(setting: Option<Duration>) -> u64 {
    setting.map_or(LONG_WAIT_MS, |limit| limit.as_millis() as u64)
}
