//! QoS 0 messages bypass the Raft log, but must not overtake the earlier messages or the will of their publisher (ADR 0062).

use std::sync::Arc;

use mqtt::{MessageRef, Now, QoS};

use crate::clients::client::State;
use crate::effects::Effects;
use crate::replica::request::{ConnAddress, Extension};
use crate::replica::trail::{LAG_MS, RaftLogProgress, RecentPublishes};
use crate::sessions::quorum::wait::{AfterCommit, CommitWait, PendingClaimRelease};
use crate::shard::Shard;

impl Shard {
    /// Tracks a message for replicated sessions. Returns true if it has QoS 0 and must go through the Raft log to stay in
    /// order.
    #[inline(never)]
    pub(crate) fn needs_log_ordering(&mut self, message: &MessageRef<'_>, trail: &mut RecentPublishes) -> bool {
        if message.qos > QoS::AtMostOnce {
            trail.record_message(message, self.outbox.next_batch());
            return false;
        }
        if !trail.may_have_topic(message.topic) {
            return false;
        }
        let (outbox, next_batch) = (&self.outbox, self.outbox.next_batch());
        let has_trail = outbox.is_confirmed(trail.batch.min(outbox.latest_batch()));
        trail.must_order_qos0(message.created, RaftLogProgress { has_trail, is_ready: outbox.is_ready(), next_batch })
            && self.can_order_through_log(message)
    }

    /// False if the Raft log would drop a QoS 0 message. The message then bypasses the log, and may arrive out of order.
    pub(crate) fn can_order_through_log(&self, message: &MessageRef<'_>) -> bool {
        let outbox = &self.outbox;
        outbox.has_rules_3
            && !outbox.switch_back.is_wanted
            && !outbox.needs_backpressure()
            && outbox.refusal_reason(message.topic).is_none()
    }

    #[cold]
    pub(crate) fn end_log_ordering(&mut self, slot: u32, trail: &mut RecentPublishes, now: Now, fx: &mut impl Effects) {
        trail.has_ended = false;
        self.pause_until_applied(slot, now, fx);
    }

    /// Stops reading from a client until all nodes have applied the Raft requests that were made so far.
    #[cold]
    pub(crate) fn pause_until_applied(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { conn, .. } = client.state
            && self.outbox.is_ready()
        {
            fx.pause(conn);
            let serial = client.serial;
            self.outbox.pause(serial);
            self.when_applied(slot, AfterCommit::Read(serial), now);
        }
    }

    /// Keeps a client id claimed until all nodes have applied its will from the Raft log. A CONNECT on another node waits
    /// that long.
    pub(crate) fn claim_until_applied(&mut self, id: Arc<str>, now: Now) -> &mut PendingClaimRelease {
        let serial = self.when_applied(0, AfterCommit::ReleaseApplied(Arc::clone(&id)), now);
        let release = self.outbox.releasing.entry(id).or_default();
        release.serial = serial;
        release
    }

    /// Runs `then` when all nodes have applied the requests so far. Returns a new serial number, so a timeout refuses no
    /// connection.
    fn when_applied(&mut self, slot: u32, then: AfterCommit, now: Now) -> u64 {
        let (serial, until) = (self.clients.next_serial(), now.plus(LAG_MS));
        self.outbox.push_extension(&Extension::Barrier);
        self.outbox.push_wait(CommitWait {
            batch: self.outbox.next_batch(),
            slot,
            serial,
            since: now,
            until,
            is_patient: false,
            then,
        });
        serial
    }

    pub(crate) fn resume_after_applied(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        self.outbox.resume(serial);
        if let Some(conn) = self.clients.conn_with_serial(slot, serial) {
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    /// Records that the queue of a replicated session contains the will of `client` before the position `end`.
    pub(crate) fn record_queued_will(&mut self, to: ConnAddress, client: u64, end: u64) {
        if let Some(own) = self.outbox.attachment(to.slot).filter(|own| own.serial == to.serial && own.sent < end) {
            self.clients[to.slot].mailbox.record_replicated_will(client, own.sent..end);
        }
    }
}
