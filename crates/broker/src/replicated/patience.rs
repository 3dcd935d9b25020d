//! The time for which a request waits for a disk or for the Raft log: `mqtt.session_quorum_wait` (ADR 0063).

use std::time::Duration;

use consensus::Outlook;
use mqtt::Now;

/// The limit without a quorum, unless an operator has set one. Another node may serve the client.
const SHORT_MS: u64 = 5_000;
/// The same for a stalled disk, an election or a snapshot. A client gains nothing by a refusal then.
pub(super) const LONG_MS: u64 = 30_000;
/// Milliseconds for which a quorum has to be out of reach. A status of another node may just be late.
const DOUBT_MS: u64 = 3_000;

/// The outlook of the replica as a shard has it.
#[derive(Default)]
pub(crate) struct Patience {
    outlook: Outlook,
    changed_at: Now,
    /// The time that this node has waited to go on alone counts for no request.
    alone_at: Now,
}

impl Patience {
    pub fn set(&mut self, outlook: Outlook, now: Now) {
        if self.outlook == Outlook::GoingAlone {
            self.alone_at = now;
        }
        (self.outlook, self.changed_at) = (outlook, now);
    }

    pub fn is_alone(&self) -> bool {
        self.outlook == Outlook::Alone
    }

    pub fn reaches_quorum(&self) -> bool {
        self.outlook == Outlook::Reachable
    }

    /// True if a request may wait beyond its [`short_wait_ms`], which no operator has set.
    pub fn extends(&self, since: Now, now: Now) -> bool {
        match self.outlook {
            Outlook::GoingAlone => true,
            Outlook::NoQuorum if now.since(self.changed_at) >= DOUBT_MS => false,
            _ => now.since(since.max(self.alone_at)) < LONG_MS,
        }
    }
}

/// The milliseconds that each request may wait with this value of the setting.
pub fn short_wait_ms(setting: Option<Duration>) -> u64 {
    setting.map_or(SHORT_MS, |limit| limit.as_millis() as u64)
}

/// The same while a disk is slow, but does not fail.
pub fn long_wait_ms(setting: Option<Duration>) -> u64 {
    setting.map_or(LONG_MS, |limit| limit.as_millis() as u64)
}
