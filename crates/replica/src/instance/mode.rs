//! The mode of a replica: whether it is starting, follows the leader, or lags, and so whether clients may rely on it.

use consensus::{CommitOutlook, Now};
use model::routing::routes::RouteKnowledge;
use model::timing::replica::{ABANDONED_MS, BEHIND_MS, LEFT_OUT_MS, LONG_WAIT_MS, START_MS, UNSERVED_MS};

use crate::instance::Replica;
use crate::notice::{Notice, ReplicaMode};

impl Replica {
    /// True once clients may connect after a start or a join, and the cluster can rely on this node.
    pub fn is_ready(&self, now: Now) -> bool {
        let waits = self.is_starting(now)
            || self.awaits_first_routes(now)
            || (self.group.awaits_promotion() && now.at < self.starts_until);
        // Seed nodes that do not answer must not delay the start.
        self.feed.has_begun && (!waits || self.group.is_bootstrap_blocked(now))
    }

    pub(super) fn is_starting(&self, now: Now) -> bool {
        let lacks_state = || self.remote.guest.as_ref().is_some_and(|guest| guest.routes.is_none());
        self.mode != ReplicaMode::Off
            && (!self.group.has_caught_up_since_start() || lacks_state())
            && now.at < self.starts_until
    }

    /// Milliseconds for which the shards have had no source of notices.
    fn unserved_ms(&self, now: Now) -> u64 {
        let guest = self.remote.guest.as_ref().filter(|guest| !guest.link.as_ref().is_some_and(|link| link.is_open));
        guest.map_or(0, |guest| now.at.saturating_sub(guest.served_at))
    }

    /// True while the state is being read, from the Raft log, a snapshot or an upstream.
    pub(super) fn is_loading(&self) -> bool {
        match &self.remote.guest {
            Some(guest) => guest.link.as_ref().is_some_and(|link| link.is_receiving_state()),
            None => self.group.is_applying(),
        }
    }

    /// True while this replica may still lack sessions that the cluster has.
    pub(crate) fn is_incomplete(&self, now: Now) -> bool {
        // A node that has started without a quorum learns those sessions as soon as it has a leader. The outlook alone is
        // no proof of a quorum, as the known voters may be outdated.
        let is_about_to_learn = !self.group.has_caught_up_since_start()
            && self.group.leader(now).is_some()
            && self.outlook == Some(CommitOutlook::Reachable)
            && !self.group.is_catching_up(now);
        ((self.is_starting(now) || is_about_to_learn) && !self.group.is_bootstrap_blocked(now))
            || self.group.has_unapplied_salvage()
    }

    pub(super) fn update_mode(&mut self, now: Now) {
        let (group, is_active) = (&self.group, self.group.is_active(now));
        if !is_active || (self.is_loading() && now.at < self.starts_until) {
            self.starts_until = now.at + START_MS;
        }
        // Sessions are in memory only if there certainly is no Raft log. A node that merely cannot reach the Raft log must
        // refuse them.
        let has_no_log = || {
            let is_over = now.at >= self.starts_until && group.is_known_not_to_exist(now);
            !group.exists(now) && (self.mode == ReplicaMode::Off || is_over)
        };
        let mode = if group.has_caught_up_since_start()
            && group.leader(now).is_some()
            && self.unserved_ms(now) < UNSERVED_MS
            && !self.has_old_rules()
        {
            ReplicaMode::Ready
        } else if has_no_log() && !group.has_journal() {
            ReplicaMode::Off
        } else {
            ReplicaMode::Waiting
        };
        if std::mem::replace(&mut self.mode, mode) != mode {
            self.group.machine_mut().notify_all_shards(|| Notice::Mode(mode));
        }
        let is_alone = self.group.machine().counters.forked_until == u64::MAX;
        if self.is_alone.replace(is_alone) != Some(is_alone) {
            self.group.machine_mut().notify_all_shards(|| Notice::Alone(is_alone));
        }
        let outlook = self.group.commit_outlook(now);
        if self.outlook.replace(outlook) != Some(outlook) {
            self.group.machine_mut().notify_all_shards(|| Notice::Outlook(outlook));
        }
        if mode == ReplicaMode::Off {
            self.group.withdraw_proposals();
        }
    }

    /// Returns true once for each period in which the node has been unable to follow the leader for too long.
    pub(super) fn has_lagged_too_long(&mut self, now: Now) -> bool {
        let is_abandoned = self.unserved_ms(now) >= ABANDONED_MS && self.group.leader(now).is_some();
        if !is_abandoned && !self.group.cannot_follow_leader(now) {
            self.left_out = None;
            return false;
        }
        let (since, until) = self.left_out.get_or_insert((now.at, now.at + LEFT_OUT_MS));
        if *until < u64::MAX && self.group.is_catching_up(now) {
            *until = (now.at + LEFT_OUT_MS).min(*since + LONG_WAIT_MS);
        }
        let is_long = now.at >= *until;
        if is_long {
            *until = u64::MAX;
        }
        is_long
    }

    /// The index of the last fully applied entry with a subscription. An entry that is partly applied may have further
    /// subscriptions.
    pub(super) fn last_subscription_index(&self) -> u64 {
        let last = self.subscribed_in();
        last - u64::from(self.remote.guest.is_none() && self.group.partly_applied_index() == Some(last))
    }

    /// Judges the state from which the routes are taken.
    pub(super) fn judge_knowledge(&mut self, now: Now) -> RouteKnowledge {
        let own = self.last_subscription_index();
        // Subscriptions that were made while this node was down did not wait for it. So a starting node counts as behind until it
        // has applied them, even if the peer that has reported them goes silent.
        let has_caught_up = self.group.has_caught_up_since_start() || self.mode == ReplicaMode::Off;
        if has_caught_up {
            self.doubtful_subscription = 0;
        }
        let of_peers = self.group.marked_progress_of_peers().map(|marks| marks.applied);
        let latest = of_peers.fold(self.doubtful_subscription, u64::max);
        self.behind.take_if(|(entry, _)| *entry <= own || (latest <= own && has_caught_up));
        if latest > own {
            let (entry, _) = self.behind.get_or_insert((latest, now.at));
            if !has_caught_up {
                *entry = latest.max(*entry);
            }
        }
        let is_behind =
            self.behind.is_some_and(|(_, since)| self.mode != ReplicaMode::Ready || now.at >= since + BEHIND_MS);
        let has_no_state = self.remote.guest.as_ref().map_or(self.group.applied_index() == 0, |it| it.routes.is_none());
        // The others may have taken subscriptions while this node was down (decisions/replication.md#a-node-with-outdated-routes-waits).
        let may_be_outdated = !has_caught_up && !self.session_group.is_subgroup() && self.totals().sessions > 0;
        let is_partial =
            has_no_state || may_be_outdated || self.group.has_unapplied_salvage() || self.group.lacks_lost_entries();
        if has_no_state && self.remote.guest.is_some() && !self.feed.was_complete && now.at >= self.starts_until {
            RouteKnowledge::Unavailable
        } else if (is_partial && self.mode != ReplicaMode::Off) || self.is_starting(now) {
            RouteKnowledge::Awaited
        } else if is_behind {
            RouteKnowledge::Behind
        } else {
            RouteKnowledge::Current
        }
    }
}
