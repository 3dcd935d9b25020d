//! Detects a voter of a subgroup that falls behind, such as a node that has more replicas than the others. The quorum commits
//! without that voter. So publishers have to be slowed down, or the clients of that node would get their messages ever later.

use consensus::Now;
use model::timing::replica::AFTERMATH_MS;

use crate::instance::Replica;
use crate::notice::Notice;

#[derive(Default)]
pub(super) struct VoterLag {
    /// The last index that this node had seen at each of the last two checks. Voters send a status between two checks, so a voter
    /// lags if it has not applied the earlier index.
    seen: [u64; 2],
    until: u64,
    /// The value last sent to the shards in [`Notice::LaggingVoter`].
    is_told: bool,
}

impl Replica {
    /// Tells the shards whether a voter lags. Call it once in each [`model::timing::replica::FEED_STEP_MS`].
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
