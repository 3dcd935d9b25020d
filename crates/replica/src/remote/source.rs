//! Chooses where a participant gets its notices: from its own replica or from an upstream. A new source has applied at least as
//! much as the previous one, and begins with a `Resync`. So clients stay connected, and no message is lost or repeated.

use std::cmp::Reverse;

use consensus::{Continuity, Now, Position, ReplicaView};
use model::timing::replica::{
    FEED_STEP_MS, FIRST_FRAME_MS, RESUBSCRIBE_MS, SWITCH_MS, UPSTREAM_LAG_MS, UPSTREAM_SILENCE_MS, UPSTREAM_UNFIT_MS,
};

use super::audience::RecentNotice;
use super::state::{GuestState, UpstreamLink};
use super::wire::{Frame, GuestSettings, RecentKey, Subscribe};
use crate::instance::Replica;
use crate::notice::{LoggedWill, Notice};

impl Replica {
    /// Returns true once in each [`FEED_STEP_MS`], when the periodic work is due.
    pub(crate) fn begin_remote_step(&mut self, now: Now) -> bool {
        std::mem::replace(&mut self.remote.stepped_at, now.at) / FEED_STEP_MS != now.at / FEED_STEP_MS
    }

    /// Makes this participant a guest if its replica is gone, or needs a snapshot. The shards keep the last routes. Returns true
    /// if it has done so.
    pub(crate) fn become_guest_if_due(&mut self, now: Now) -> bool {
        if !self.session_group.is_subgroup() || self.remote.guest.is_some() {
            return false;
        }
        if self.group.is_receiving_snapshot() && self.group.has_replica() {
            self.group.leave_own_replica();
        }
        if !self.group.is_served() {
            return false;
        }
        let sessions = self.group.machine_mut();
        sessions.audience.is_served = true;
        sessions.audience.close_feeds();
        sessions.filters.changes = None;
        self.remote.guest = Some(Box::new(GuestState {
            refusing: sessions.refusing.keys().cloned().collect(),
            routes: self.feed.is_current().then(Default::default),
            subscribed_in: self.feed.in_force,
            served_at: now.at,
            had_replica: self.feed.was_complete,
            ..GuestState::default()
        }));
        self.consumers.invalidate_cursors();
        self.remote.loads.clear();
        self.scrubbing = None;
        self.move_reads_to_upstream(now);
        true
    }

    /// Keeps a guest subscribed to a healthy upstream, until its own replica can take over.
    pub(crate) fn choose_source(&mut self, is_step: bool, now: Now) {
        let Some(mut guest) = self.remote.guest.take() else { return };
        if guest.link.as_ref().is_some_and(|link| link.is_open) {
            guest.served_at = now.at;
        }
        if self.group.has_replica() && !self.group.is_receiving_snapshot() && !self.awaits_recent_notices(&guest, now) {
            let Some(waiting) = self.try_own_replica(guest, now) else { return };
            guest = waiting;
        }
        if is_step {
            guest.earlier_reach = guest.reach;
        }
        if !self.is_upstream_fit(&mut guest, now) {
            self.unsubscribe(&mut guest);
        }
        if guest.link.is_none() && now.at >= guest.subscribe_at {
            self.subscribe(&mut guest, now);
        }
        self.remote.guest = Some(guest);
    }

    /// The position that the next source must have reached.
    fn needed_position(&self, guest: &GuestState) -> Option<Position> {
        let mut position = self.group.followed()?;
        position.index = position.index.max(guest.reach);
        Some(position)
    }

    /// The last will or read task that the shards have got; `None` after a start, when they need no earlier ones.
    fn last_recent_key(&self, guest: &GuestState) -> Option<RecentKey> {
        let followed = self.group.followed().filter(|_| self.group.has_caught_up_since_start())?;
        Some(guest.recent.max((followed.index, u32::MAX)))
    }

    /// True while the feed has not reached the snapshot of the local replica, and an upstream can still fill that gap.
    fn awaits_recent_notices(&self, guest: &GuestState, now: Now) -> bool {
        self.last_recent_key(guest).is_some_and(|key| key < (guest.snapshot_index, u32::MAX))
            && now.at < guest.served_at + SWITCH_MS
            && self.is_leader(now) != Some(true)
            && self.group.replica_views(now).any(|view| view.is_healthy && view.applied >= guest.snapshot_index)
    }

    /// Switches to the node's own replica if that has caught up with the feed. Otherwise returns the guest's state.
    fn try_own_replica(&mut self, mut guest: Box<GuestState>, now: Now) -> Option<Box<GuestState>> {
        let recent = self.last_recent_key(&guest);
        let is_level = self.group.can_serve(self.needed_position(&guest), now);
        let continuity = if is_level { self.group.follow_own_replica(now) } else { Continuity::Refused };
        if matches!(continuity, Continuity::Refused) {
            // Under load the upstream is always a little ahead. So pause the feed when the local replica has nearly caught up.
            let is_near =
                (1..=self.group.applied_index()).contains(&guest.earlier_reach) && self.group.leader(now).is_some();
            if guest.link.as_ref().is_some_and(|link| link.is_open) && (is_near || self.is_leader(now) == Some(true)) {
                self.unsubscribe(&mut guest);
                guest.subscribe_at = now.at + SWITCH_MS;
            }
            return Some(guest);
        }
        self.unsubscribe(&mut guest);
        self.group.machine_mut().audience.is_served = false;
        self.retell_state(&guest);
        if matches!(continuity, Continuity::Replaced) {
            self.reset_connections();
        } else if self.group.has_caught_up_since_start() {
            recent.into_iter().for_each(|key| self.repeat_recent_notices(key));
            self.resync_connections();
        }
        guest.calls.unsent.into_iter().for_each(|pending| self.answer_call_locally(pending, now));
        None
    }

    /// Sends the shards the state of the local replica, which replaces the state that they have got from the upstream.
    fn retell_state(&mut self, guest: &GuestState) {
        debug_assert!(guest.calls.sent.is_empty(), "the unanswered calls go to the next source");
        debug_assert!(!self.is_guest(), "the shards have one source at a time");
        let sessions = self.group.machine_mut();
        let refusing: Vec<_> = sessions.refusing.keys().cloned().collect();
        guest.refusing.iter().for_each(|filter| sessions.notify_all_shards(|| Notice::Refusing(filter.clone(), false)));
        refusing.iter().for_each(|filter| sessions.notify_all_shards(|| Notice::Refusing(filter.clone(), true)));
        (sessions.filters.changes, sessions.filters.has_told_weights, sessions.wills.is_renewed) = (None, false, false);
        self.shortages.forget_told();
        self.consumers.invalidate_cursors();
        self.rezoning.restart();
    }

    fn repeat_recent_notices(&mut self, after: RecentKey) {
        let sessions = self.group.machine_mut();
        let audience = std::mem::take(&mut sessions.audience);
        for recent in audience.recent_after(after) {
            match &recent.what {
                RecentNotice::Will(will, is_in_charge) => {
                    sessions.give_will_to_shards(LoggedWill { is_in_charge: *is_in_charge, ..will.into() })
                }
                RecentNotice::Yielded { node, shard, key, items } if *node == self.node => {
                    sessions.give_yielded_to_shard(*shard, key, items)
                }
                RecentNotice::Yielded { .. } => {}
            }
        }
        sessions.audience = audience;
    }

    fn is_upstream_fit(&self, guest: &mut GuestState, now: Now) -> bool {
        let Some(link) = &mut guest.link else { return true };
        let (mut own, mut best) = (None, None);
        for view in self.group.replica_views(now) {
            if view.node == link.upstream {
                own = Some(view);
            } else if view.is_healthy {
                best = best.max(Some(view.applied));
            }
        }
        let Some(own) = own else { return false };
        link.unfit_since = (!own.is_healthy && best.is_some()).then(|| link.unfit_since.unwrap_or(now.at));
        let reach = guest.reach.max(self.group.seen_index());
        link.behind = link.behind.filter(|(index, _)| *index > reach).or(Some((best.unwrap_or(0), now.at)));
        link.behind.take_if(|(index, _)| *index <= reach || best.is_none() || !link.is_open);
        let patience = if link.received == 0 {
            FIRST_FRAME_MS << guest.attempts.clamp(1, 4).saturating_sub(1)
        } else {
            UPSTREAM_SILENCE_MS
        };
        now.at < link.heard_at + patience
            && link.unfit_since.is_none_or(|since| now.at < since + UPSTREAM_UNFIT_MS)
            && link.behind.is_none_or(|(_, since)| now.at < since + UPSTREAM_LAG_MS)
    }

    pub(super) fn unsubscribe(&mut self, guest: &mut GuestState) {
        if let Some(link) = guest.take_link() {
            self.remote.send(link.upstream, &Frame::Unsubscribe { id: link.id });
        }
    }

    /// Subscribes at the best replica that has not been tried yet.
    fn subscribe(&mut self, guest: &mut GuestState, now: Now) {
        debug_assert!(guest.link.is_none(), "a guest has one upstream at a time");
        let rank = |view: &ReplicaView| {
            let is_new = !guest.tried.contains(&view.node);
            (
                is_new,
                view.is_healthy,
                view.is_voter,
                view.is_in_own_rack,
                view.is_leader,
                view.applied,
                Reverse(view.node),
            )
        };
        let Some(best) = self.group.replica_views(now).max_by_key(rank) else { return };
        if guest.tried.contains(&best.node) {
            guest.tried.clear();
        }
        guest.tried.push(best.node);
        (guest.attempts, guest.subscribe_at) = (guest.attempts.saturating_add(1), now.at + RESUBSCRIBE_MS);
        self.remote.last_id = self.remote.last_id.wrapping_add(1);
        let (id, settings) = (self.remote.last_id, self.guest_settings());
        let subscription = Subscribe {
            id,
            run: self.remote.run,
            is_starting: !self.group.has_caught_up_since_start(),
            needed: self.needed_position(guest),
            recent: self.last_recent_key(guest),
            settings: settings.clone(),
        };
        self.remote.send(best.node, &Frame::Subscribe(subscription));
        guest.link = Some(UpstreamLink::new(best.node, id, settings, now.at));
    }

    pub(super) fn guest_settings(&self) -> GuestSettings {
        GuestSettings { zones: self.rezoning.list_zones(), wants_session_events: self.sessions().wanted.sessions }
    }
}
