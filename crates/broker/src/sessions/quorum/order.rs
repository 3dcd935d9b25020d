//! QoS 0 messages bypass the Raft log, but must not overtake the earlier messages or the will of their publisher (ADR 0062).

use std::sync::Arc;

use mqtt::{MessageRef, Now, QoS};

use crate::clients::client::State;
use crate::effects::Effects;
use crate::replica::request::{ConnAddress, Extension};
use crate::replica::trail::{LAG_MS, RaftLogProgress, RecentPublishes};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait, PendingClaimRelease};
use crate::shard::Shard;

impl Shard {
    /// Stops reading from a client until all nodes have applied the Raft requests that were made so far.
    #[cold]
    pub(in crate::sessions) fn pause_until_applied(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { conn, .. } = client.state
            && self.sessions.outbox.is_ready()
        {
            fx.pause(conn);
            let serial = client.serial;
            self.sessions.outbox.pause(serial);
            self.run_when_applied_by_all(slot, AfterCommit::Read(serial), now);
        }
    }

    /// Keeps a client id claimed until all nodes have applied its will from the Raft log. A CONNECT on another node waits
    /// that long.
    pub(in crate::sessions) fn claim_until_applied(&mut self, id: Arc<str>, now: Now) -> &mut PendingClaimRelease {
        let serial = self.run_when_applied_by_all(0, AfterCommit::ReleaseApplied(Arc::clone(&id)), now);
        let release = self.sessions.outbox.releasing.entry(id).or_default();
        release.serial = serial;
        release
    }

    /// Runs `then` when all nodes have applied this shard's Raft requests so far. The wait gets its own serial number, which
    /// is returned, so that its timeout refuses no connection.
    fn run_when_applied_by_all(&mut self, slot: u32, then: AfterCommit, now: Now) -> u64 {
        let (serial, until) = (self.clients.next_serial(), now.plus(LAG_MS));
        self.sessions.outbox.push_extension(&Extension::Barrier);
        self.sessions.outbox.push_wait(CommitWait {
            batch: self.sessions.outbox.next_batch(),
            slot,
            serial,
            since: now,
            until,
            is_patient: false,
            then,
        });
        serial
    }

    /// Records that the queue of a replicated session contains the will of `client` before the position `end`.
    pub(super) fn record_queued_will(&mut self, to: ConnAddress, client: u64, end: u64) {
        if let Some(own) =
            self.sessions.outbox.attachment_mut(to.slot).filter(|own| own.serial == to.serial && own.sent < end)
        {
            self.clients[to.slot].mailbox.record_replicated_will(client, own.sent..end);
        }
    }
}

impl RaftOutbox {
    /// Tracks a message for replicated sessions. Returns true if it has QoS 0 and must go through the Raft log to stay in
    /// order.
    #[inline(never)]
    pub(crate) fn needs_log_ordering(&mut self, message: &MessageRef<'_>, trail: &mut RecentPublishes) -> bool {
        if message.qos > QoS::AtMostOnce {
            trail.record_message(message, self.next_batch());
            return false;
        }
        if !trail.may_have_topic(message.topic) {
            return false;
        }
        let next_batch = self.next_batch();
        let has_trail = self.is_confirmed(trail.batch.min(self.latest_batch()));
        trail.must_order_qos0(message.created, RaftLogProgress { has_trail, is_ready: self.is_ready(), next_batch })
            && self.can_order_through_log(message)
    }

    /// False if the Raft log would drop a QoS 0 message. The message then bypasses the log, and may arrive out of order.
    pub(crate) fn can_order_through_log(&self, message: &MessageRef<'_>) -> bool {
        self.has_rules_3
            && !self.switch_back.is_wanted
            && !self.needs_backpressure()
            && self.refusal_reason(message.topic).is_none()
    }
}
