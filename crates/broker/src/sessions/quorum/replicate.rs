//! The batches for the Raft log, and the beginning of a wait for their commit. `commits.rs` ends the waits.

use std::collections::BTreeSet;
use std::time::Duration;

use mqtt::Now;

use crate::clients::client::State;
use crate::effects::Effects;
use crate::replica::notice::ReplicaMode;
use crate::replica::{RequestBatch, request, short_wait_ms};
use crate::routing::subscription::Subscription;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::shard::Shard;

/// Functions that the driver of the shard calls.
impl Shard {
    /// The requests of this turn, for [`crate::replica::Replica::submit`].
    pub fn take_batch(&mut self, now: Now) -> Option<RequestBatch> {
        let batch = self.sessions.outbox.take_batch(self.subscriptions.destination.number(), now);
        self.stats.messages_dropped += std::mem::take(&mut self.sessions.outbox.dropped);
        batch
    }

    /// True if a request that has waited for the Raft log from `since` may keep waiting. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_log(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        now.since(since) < short_wait_ms(setting)
            || (setting.is_none() && self.sessions.outbox.patience.may_wait_longer(since, now))
    }

    /// The number of connections that wait for the Raft log, and the longest wait in milliseconds.
    pub fn log_wait_stats(&self, now: Now) -> (u64, u64) {
        let waits = self.sessions.outbox.waits.iter().filter(|wait| {
            !matches!(
                wait.then,
                AfterCommit::Release(_)
                    | AfterCommit::ReleaseApplied(_)
                    | AfterCommit::Read(_)
                    | AfterCommit::Adopt
                    | AfterCommit::Retained
            )
        });
        let serials: BTreeSet<u64> = waits.clone().map(|wait| wait.serial).collect();
        (serials.len() as u64, waits.map(|wait| now.since(wait.since)).max().unwrap_or(0))
    }

    /// True if the cluster has replicated sessions, or is about to.
    #[inline]
    pub fn has_raft_log(&self) -> bool {
        self.sessions.outbox.mode != ReplicaMode::Off
    }
}

/// Waits for the Raft log.
impl Shard {
    /// Runs `then` when all Raft requests so far are on a quorum of disks.
    pub(super) fn wait_for_log(&mut self, slot: u32, serial: u64, then: AfterCommit, now: Now) {
        let setting = self.clients[slot].zone.session_quorum_wait;
        // These kinds of waits only hold back a client id or a connection. When they time out, no client is refused.
        let is_hold = matches!(
            then,
            AfterCommit::Release(_) | AfterCommit::ReleaseApplied(_) | AfterCommit::Read(_) | AfterCommit::Adopt
        );
        let is_patient = setting.is_none() && !is_hold;
        let (batch, until) = (self.sessions.outbox.next_batch(), now.plus(short_wait_ms(setting)));
        self.sessions.outbox.push_wait(CommitWait { batch, slot, serial, since: now, until, is_patient, then });
    }

    /// Delays an answer to a client until the Raft log has committed. Back-pressure: the client is not read while too much
    /// waits.
    pub(in crate::sessions) fn answer_after_log(
        &mut self,
        slot: u32,
        then: AfterCommit,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.wait_for_log(slot, self.clients[slot].serial, then, now);
        if let State::Connected { conn, session } = &self.clients[slot].state
            && (self.sessions.outbox.needs_backpressure()
                || session.has_many_pending_acks()
                || self.sessions.outbox.is_slowed(self.clients[slot].serial))
        {
            fx.pause(*conn);
        }
    }

    pub(in crate::sessions) fn subscription_for_log(&self, slot: u32, own: Subscription) -> request::Subscription {
        request::Subscription {
            filter: self.subscriptions.filter_text(own).into(),
            options: own.options().pack(),
            is_exclusive: own.group().is_none() && self.subscriptions.is_exclusive(slot, own.filter),
        }
    }
}
