//! Notices a voter of a part that falls behind. A node with more replicas than the others has more work with each broadcast.
//! The quorum does not need that node, so its own clients would wait ever longer unless the publishers wait for it too.

use consensus::Now;

use crate::replica::instance::Replica;
use crate::replica::notice::Notice;
use crate::timing::replica::AFTERMATH_MS;

#[derive(Default)]
pub(super) struct VoterLag {
    /// The last entry that this node had seen at each of its last two steps. Statuses come once in a step, so a voter lags if
    /// it has not reported the earlier entry as applied.
    seen: [u64; 2],
    until: u64,
    /// The value last sent to the shards in [`Notice::LaggingVoter`].
    is_told: bool,
}

impl Replica {
    /// Call it once in each step of 200 ms.
    pub(super) fn notify_lagging_voter(&mut self, now: Now) {
        // A voter whose disk is stuck gains nothing from a slower publisher.
        let voters = self.group.replica_views(now).filter(|view| view.is_voter && view.is_healthy);
        let least = voters.map(|view| view.applied).min().unwrap_or(u64::MAX);
        let (own, lag) = (self.group.seen_index(), &mut self.voter_lag);
        if least < lag.seen[0].min(own) {
            lag.until = now.at + AFTERMATH_MS;
        }
        lag.seen = [lag.seen[1], own];
        let lags = now.at < lag.until;
        if std::mem::replace(&mut lag.is_told, lags) != lags {
            self.notify_all_shards(|| Notice::LaggingVoter(lags));
        }
    }
}
