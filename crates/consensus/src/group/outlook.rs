//! The chances of a proposal that waits (ADR 0063). The user of the group decides by them how long its clients wait.

use super::Group;
use crate::{Machine, Now};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outlook {
    /// Too few voters answer, or disks fail. Another node may do better.
    #[default]
    NoQuorum,
    /// Enough voters answer. A proposal waits only for disks, an election or a snapshot.
    Reachable,
    /// This node is about to go on without the other one of two.
    GoingAlone,
    /// It does so, and its log has no later proposal of the other node.
    Alone,
}

impl<M: Machine, T> Group<M, T> {
    pub fn outlook(&self, now: Now) -> Outlook {
        if !self.capacity.is_writable || self.unfit_snapshot.is_some() {
            Outlook::NoQuorum
        } else if self.countdown.is_some() && !self.is_stuck(now) {
            Outlook::GoingAlone
        } else if self.is_alone() && !self.is_superseded(now) {
            Outlook::Alone
        } else if self.is_superseded(now) || self.heir_since.is_some() || self.reaches_quorum(now) {
            Outlook::Reachable
        } else {
            Outlook::NoQuorum
        }
    }

    /// True if the leader has this node's history, and only a working disk or a snapshot keeps the node from following.
    pub fn is_catching_up(&self, now: Now) -> bool {
        let is_busy = self.is_stuck(now) || self.incoming.is_some() || self.checkpoints.is_required();
        is_busy && self.capacity.is_writable && !self.is_superseded(now)
    }

    fn reaches_quorum(&self, now: Now) -> bool {
        let Some(engine) = &self.engine else { return false };
        if self.is_left_out(now) {
            return self.is_catching_up(now);
        }
        let voters = &engine.log().replicas.voters;
        let heard = || self.peers.statuses(now.at).filter(|status| voters.contains(&status.replica));
        let failing = heard().filter(|status| status.is_failing).count();
        // A follower need not hear the voters that its leader hears.
        let answering = match engine.leader() {
            Some(_) => voters.len(),
            None => heard().count() + usize::from(voters.contains(&self.replica)),
        };
        2 * (answering - failing) > voters.len()
    }
}
