//! The batches for the Raft log, and the beginning of a wait for their commit. `commits.rs` ends the waits.

use std::collections::BTreeSet;
use std::time::Duration;

use model::routing::subscription::Subscription;
use mqtt::session::AckTicket;
use mqtt::{Now, Reason};
use replica::{RequestBatch, SessionGroup, SessionGroups, request, short_wait_ms};

use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::quorum::group_outbox::GroupOutbox;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::{Directory, Effects, Quorum, Shard, Ticket};

/// Functions that the driver of the shard calls.
impl Shard {
    /// The queries about the Raft log, as this shard knows it.
    pub fn raft_log(&self) -> &RaftOutbox {
        &self.sessions.outbox
    }

    /// The next batch of this turn, for [`replica::Replicas::submit`]. Each session group may have one.
    pub fn take_batch(&mut self, now: Now) -> Option<RequestBatch> {
        let batch = self.sessions.outbox.take_batch(now);
        self.stats.messages_dropped += std::mem::take(&mut self.sessions.outbox.dropped);
        batch.map(|batch| RequestBatch { shard: self.subscriptions.destination.number(), ..batch })
    }
}

impl Quorum<'_> {
    /// Lets the small batches that are due wait for [`Quorum::release_batches`], so that later requests share their commit round
    /// (decisions/replication.md#why-there-is-one-commit-round). Returns true if a batch waits.
    pub fn postpone_batches(&mut self, now: Now) -> bool {
        let outbox = &mut *self.outbox;
        outbox.flush_staged();
        outbox.subgroups.iter_mut().fold(outbox.undivided.postpone(now), |waits, group| group.postpone(now) | waits)
    }

    /// Makes the postponed batches due.
    pub fn release_batches(&mut self) {
        let outbox = &mut *self.outbox;
        outbox.subgroups.iter_mut().chain([&mut outbox.undivided]).for_each(GroupOutbox::release);
    }
}

/// Waits for the Raft log.
impl Shard {
    /// Sends the deferred acknowledgement of a PUBLISH when each of these groups has committed. `ticket` has its other waits.
    #[inline]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(in crate::sessions) fn answer_publish_after_log(
        &mut self,
        slot: u32,
        groups: SessionGroups,
        ack: AckTicket,
        reason: Reason,
        mut ticket: Option<Ticket>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &self.clients[slot];
        let (State::Connected { conn, .. }, serial) = (&client.state, client.serial) else { return };
        let (conn, groups) = (*conn, self.sessions.outbox.resolve(groups));
        for group in groups.iter() {
            let ticket = *ticket.insert(self.tickets.add_hold(ticket));
            let then = AfterCommit::Publish { ack, ticket };
            self.sessions.outbox.wait_for_log(group, slot, serial, then, now, &self.clients);
        }
        match ticket {
            Some(ticket) => self.defer_ack_to_ticket(slot, conn, ack, reason, ticket, fx),
            None => self.answer_publish(slot, conn, ack, reason, None, fx),
        }
        self.sessions.outbox.pause_if_much_waits(slot, groups, &self.clients, fx);
    }
}

impl RaftOutbox {
    /// Like `RaftOutbox::may_wait_for_groups`, for a request whose groups are not known.
    pub fn may_wait_for_log(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        let all = self.groups();
        let busy = self.latest_position(all).groups();
        self.may_wait_for_groups(if busy.is_empty() { all } else { busy }, setting, since, now)
    }

    /// True if a request that has waited for these groups from `since` may keep waiting. `setting` is
    /// `session_quorum_wait`.
    pub fn may_wait_for_groups(&self, groups: SessionGroups, setting: Option<Duration>, since: Now, now: Now) -> bool {
        now.since(since) < short_wait_ms(setting)
            || (setting.is_none()
                && self.resolve(groups).iter().all(|group| self[group].quorum_timeout.may_wait_longer(since, now)))
    }

    /// The number of connections that wait for the Raft log, and the longest wait in milliseconds.
    pub fn log_wait_stats(&self, now: Now) -> (u64, u64) {
        let waits = self.all_waits().filter(|wait| {
            !matches!(
                wait.then,
                AfterCommit::Release(_)
                    | AfterCommit::ReleaseApplied(_)
                    | AfterCommit::LateWill(_)
                    | AfterCommit::Read(_)
                    | AfterCommit::Adopt
                    | AfterCommit::Retained
                    | AfterCommit::StandIn
                    | AfterCommit::DirectQos0
                    | AfterCommit::HeldQos0(_)
                    | AfterCommit::MissedGroups(_)
                    | AfterCommit::Refused
            )
        });
        let serials: BTreeSet<u64> = waits.clone().map(|wait| wait.serial).collect();
        (serials.len() as u64, waits.map(|wait| now.since(wait.since)).max().unwrap_or(0))
    }

    /// Runs `then` when all requests to a group so far are on a quorum of disks.
    pub(in crate::sessions) fn wait_for_log(
        &mut self,
        group: SessionGroup,
        slot: u32,
        serial: u64,
        then: AfterCommit,
        now: Now,
        clients: &Directory,
    ) {
        let setting = clients[slot].zone.session_quorum_wait;
        // These kinds of waits only hold back a client id or a connection. When they time out, no client is refused.
        let is_hold = matches!(
            then,
            AfterCommit::Release(_) | AfterCommit::ReleaseApplied(_) | AfterCommit::Read(_) | AfterCommit::Adopt
        );
        let is_patient = setting.is_none() && !is_hold;
        let (batch, until) = (self.next_batch(), now.plus(short_wait_ms(setting)));
        self.push_wait(group, CommitWait { batch, slot, serial, since: now, until, is_patient, then });
    }

    /// Delays an answer to a client until the group of its session has committed.
    pub(in crate::sessions) fn answer_after_log(
        &mut self,
        slot: u32,
        then: AfterCommit,
        now: Now,
        clients: &Directory,
        fx: &mut impl Effects,
    ) {
        let client = &clients[slot];
        let group = self.group_of(&client.id);
        self.wait_for_log(group, slot, client.serial, then, now, clients);
        self.pause_if_much_waits(slot, group.into(), clients, fx);
    }

    /// Back-pressure: a client is not read while too much waits for one of the groups that it has just used.
    #[inline]
    fn pause_if_much_waits(&mut self, slot: u32, groups: SessionGroups, clients: &Directory, fx: &mut impl Effects) {
        let client = &clients[slot];
        let State::Connected { conn, session } = &client.state else { return };
        let crowded: SessionGroups = groups
            .iter()
            .filter(|group| self[*group].needs_backpressure() || self.exceeds_disk_share(*group))
            .collect();
        // Record which subgroup slows the client down, so that a commit in another one does not resume it.
        crowded
            .iter()
            .filter(|group| group.is_subgroup())
            .for_each(|subgroup| self.slow_down_in(client.serial, subgroup));
        if !crowded.is_empty() || session.has_many_pending_acks() || self.is_slowed(client.serial) {
            fx.pause(*conn);
        }
    }
}

impl Subscriptions {
    pub(in crate::sessions) fn subscription_for_log(&self, slot: u32, own: Subscription) -> request::Subscription {
        request::Subscription {
            filter: self.filter_text(own).into(),
            options: own.options().pack(),
            is_exclusive: own.group().is_none() && self.is_exclusive(slot, own.filter),
        }
    }
}
