//! QoS 0 messages bypass the Raft log, but must not overtake the earlier messages or the will of their publisher (decisions/sessions.md#a-will-has-one-time).

use std::sync::Arc;

use model::timing::replica::LAG_MS;
use mqtt::{MessageRef, Now, QoS};
use replica::relays::trail::{RaftLogProgress, RecentPublishes};
use replica::request::{ConnAddress, Extension};
use replica::{LogPosition, SessionGroup, SessionGroups};

use crate::clients::client::State;
use crate::sessions::handoff::published_wills::PublishedWills;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait, PendingClaimRelease};
use crate::{Directory, Effects, Quorum};

/// The time after which a wait for all nodes ends anyway.
#[derive(Clone, Copy)]
pub(super) struct WaitLimit {
    pub ms: u64,
    /// See [`CommitWait::is_patient`].
    pub is_patient: bool,
}

impl WaitLimit {
    pub const LAG: WaitLimit = WaitLimit { ms: LAG_MS, is_patient: false };
}

impl Quorum<'_> {
    /// The same for a wait that has begun at `since`. A group without a quorum holds up no connection.
    pub(super) fn pause_until_will_applied(
        &mut self,
        slot: u32,
        (since, targets): (Now, SessionGroups),
        now: Now,
        fx: &mut impl Effects,
    ) {
        let outbox = &*self.outbox;
        let own = SessionGroups::from(outbox.group_of(&self.clients[slot].id));
        // A group that is electing its leader would get the next message before the relayed will.
        let may_commit = |group: SessionGroup| {
            (since == now && outbox[group].is_ready()) || outbox[group].quorum_timeout.may_wait_longer(since, now)
        };
        let others: SessionGroups = targets.without(own).iter().filter(|group| may_commit(*group)).collect();
        if others.is_empty() || !own.iter().all(may_commit) {
            self.outbox.pause_until_applied_in(slot, own, now, self.clients, fx);
        } else if let Some(wait) = self.pause_until_relayed(slot, others, None, others.union(own), now, fx) {
            wait.will = Some((since, others));
        }
    }

    /// Stops reading from a new connection until all nodes have applied the will of the previous one, in each group that wants
    /// it.
    #[cold]
    pub(in crate::sessions) fn pause_until_applied(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let outbox = &*self.outbox;
        let targets = outbox.resolve(outbox.wills.published.groups_of(&self.clients[slot].id));
        self.pause_until_will_applied(slot, (now, targets), now, fx);
    }

    /// Stops reading from a publisher, so that its next messages cannot overtake its last one. That message is either held back
    /// for relayed messages, or has gone to `groups`.
    pub(in crate::sessions) fn pause_after_publish(
        &mut self,
        slot: u32,
        groups: SessionGroups,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(held) = self.relays.held.take() else {
            return self.outbox.pause_until_applied_in(slot, groups, now, self.clients, fx);
        };
        let barriers = if held.ends_ordering { groups } else { SessionGroups::NONE };
        self.pause_until_relayed(slot, held.behind, Some(held), barriers, now, fx);
    }
}

impl RaftOutbox {
    /// Stops reading from a client until all nodes have applied the requests to these groups that were made so far.
    pub(super) fn pause_until_applied_in(
        &mut self,
        slot: u32,
        groups: SessionGroups,
        now: Now,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) {
        for group in self.resolve(groups).iter() {
            if self[group].is_ready() {
                self.pause_reading(slot, group, WaitLimit::LAG, now, clients, fx);
            }
        }
    }

    /// Like `pause_until_applied_in`, for one group, even if it has no leader.
    pub(super) fn pause_reading(
        &mut self,
        slot: u32,
        group: SessionGroup,
        limit: WaitLimit,
        now: Now,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) {
        let client = &clients[slot];
        let (&State::Connected { conn, .. }, serial) = (&client.state, client.serial) else { return };
        fx.pause(conn);
        let wait = self.run_when_applied_by_all(group, slot, AfterCommit::Read(serial), limit, now, clients);
        self.pause(serial, group, wait);
    }

    /// Keeps a client id claimed until all nodes have applied its will from the Raft logs of these groups. A CONNECT on another
    /// node waits that long, also through a stall, but not for a group without a quorum.
    pub(in crate::sessions) fn claim_until_applied(
        &mut self,
        id: Arc<str>,
        groups: SessionGroups,
        now: Now,
        clients: &mut Directory,
    ) -> &mut PendingClaimRelease {
        for group in groups.iter() {
            let then = AfterCommit::ReleaseApplied(Arc::clone(&id));
            let limit = WaitLimit { is_patient: true, ..WaitLimit::LAG };
            let serial = self.run_when_applied_by_all(group, 0, then, limit, now, clients);
            self.releasing.entry(Arc::clone(&id)).or_default().await_in(group, serial);
        }
        self.releasing.entry(id).or_default()
    }

    /// Runs `then` when all nodes have applied this shard's requests to a group so far. The wait gets its own serial number,
    /// which is returned, so that its timeout refuses no connection.
    pub(super) fn run_when_applied_by_all(
        &mut self,
        group: SessionGroup,
        slot: u32,
        then: AfterCommit,
        WaitLimit { ms, is_patient }: WaitLimit,
        now: Now,
        clients: &mut Directory,
    ) -> u64 {
        let (serial, until) = (clients.next_serial(), now.plus(ms));
        self.push_extension(group, &Extension::Barrier);
        let batch = self.next_batch();
        self.push_wait(group, CommitWait { batch, slot, serial, since: now, until, is_patient, then });
        serial
    }

    /// Records that the queue of a replicated session contains the will of `client` before the position `end`.
    pub(super) fn record_queued_will(&mut self, to: ConnAddress, client: u64, end: u64, clients: &mut Directory) {
        if let Some(own) = self.attachment_mut(to.slot).filter(|own| own.serial == to.serial && own.sent < end) {
            clients[to.slot].mailbox.record_replicated_will(client, own.sent..end);
        }
    }

    pub(in crate::sessions) fn is_claimed_for_will(&self, id: &str) -> bool {
        self.releasing.get(id).is_some_and(|release| release.has_will)
    }

    /// Tracks a message for replicated sessions. Returns true if it has QoS 0 and must go through the Raft log to stay in
    /// order.
    #[inline(never)]
    pub(crate) fn needs_log_ordering(
        &mut self,
        message: &MessageRef<'_>,
        groups: SessionGroups,
        trail: &mut RecentPublishes,
    ) -> bool {
        let next_batch = self.next_batch();
        if message.qos > QoS::AtMostOnce {
            trail.record_message(message, groups, next_batch);
            return false;
        }
        if !trail.may_have_topic(message.topic) {
            return false;
        }
        let position = LogPosition { groups: trail.groups, batch: trail.batch };
        let has_trail = self.is_committed(position) || self.is_lost(position);
        trail.groups = trail.groups.union(groups);
        let log = RaftLogProgress { has_trail, is_ready: self.is_ready(groups), next_batch };
        trail.must_order_qos0(message.created, log) && self.can_order_through_log(message, groups)
    }

    /// False if a Raft log would drop a QoS 0 message. The message then bypasses the logs, and may arrive out of order.
    pub(crate) fn can_order_through_log(&self, message: &MessageRef<'_>, groups: SessionGroups) -> bool {
        !self.is_switching_back()
            && !self.needs_backpressure(groups)
            && self.refusal_reason(groups, message.topic).is_none()
    }
}

impl PublishedWills {
    /// To be called when a claim ends before a group has applied the client's will. That may then come behind the next announcement, so
    /// the client is told when it has come (decisions/sessions.md#the-order-of-connections-and-wills).
    pub(super) fn await_late_will(
        &mut self,
        group: SessionGroup,
        id: &Arc<str>,
        now: Now,
        clients: &mut Directory,
        outbox: &mut RaftOutbox,
    ) {
        if outbox.is_claimed_for_will(id) && outbox.has_raft_log() {
            // One report is enough.
            self.take(id);
            let endless = WaitLimit { ms: u32::MAX.into(), is_patient: false };
            outbox.run_when_applied_by_all(group, 0, AfterCommit::LateWill(Arc::clone(id)), endless, now, clients);
        }
    }
}
