//! Drives the replicated (Raft) sessions. Each shard sends its requests to shard 0 at the end of a loop iteration. Shard 0
//! runs the node's replica, whose frames use shard 0's peer lanes. While the replica is lent to its own thread, shard
//! messages that need the replica are queued here.

use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use broker::replica::{Notices, ReplicasOutput};
pub(super) use control::replica::REPLICA_ROUTES;
use control::replica::ReplicaEffect;

use super::*;
use crate::replica::{OpenedSubgroups, ReplicaThread, ReplicaTurn};
use crate::shard::commit_rounds;
use crate::shard::message::{ClientCommand, ShardCommand};
use crate::status::ReplicaStatus;

/// The thread that borrows the replica for long-running work. The thread starts when it is first needed.
#[derive(Default)]
pub(super) struct ReplicaThreadState {
    thread: Option<ReplicaThread>,
    /// Shard messages that wait for the replica. `Some` while the replica thread has borrowed the replica.
    pub waiting: Option<Vec<ShardMessage>>,
}

impl ReplicaThreadState {
    pub fn release_memory(&self) {
        self.thread.iter().for_each(ReplicaThread::release_memory);
    }
}

/// Returns whether the message reads or changes the replica, or must stay in order behind such messages.
pub(super) fn needs_replica(message: &ShardMessage) -> bool {
    use ClientCommand::{Ban, Clients, EndAbsent, Kick, Subscribe, Unsubscribe};
    use ShardCommand::{Barrier, Configure, DurableSessions, Metrics, ReplicatedRoutes, Shrink, TakeDrops};
    matches!(
        message,
        ShardMessage::Replica(_)
            | ShardMessage::Control(ShardInput::RoutesIn(REPLICA_ROUTES))
            | ShardMessage::Query(_)
            | ShardMessage::Stop
            | ShardMessage::JournalsDivided(..)
            | ShardMessage::Client(
                Clients { .. } | Kick { .. } | EndAbsent { .. } | Subscribe { .. } | Unsubscribe { .. } | Ban { .. }
            )
            | ShardMessage::Command(
                TakeDrops(_)
                    | ReplicatedRoutes(..)
                    | Configure { .. }
                    | ShardCommand::RenewQueueLimits(..)
                    | DurableSessions(_)
                    | Metrics(_)
                    | Barrier(_)
                    | Shrink(_)
            )
    )
}

/// Returns whether the replica has to get earlier batches before this message. The end of a sync starts no commit round.
pub(super) fn stays_behind_batches(message: &ShardMessage) -> bool {
    needs_replica(message) && !matches!(message, ShardMessage::Replica(ReplicaMessage::Synced(..)))
}

impl Worker {
    pub(super) fn replica_status(&self, now: Now) -> Option<ReplicaStatus> {
        self.host.as_ref()?.status(self.consensus_now(now))
    }

    fn consensus_now(&self, now: Now) -> consensus::Now {
        consensus::Now { at: now.0, unix: self.effects.epoch.0 }
    }

    pub(super) fn send_to_replica(&mut self, message: ReplicaMessage, now: Now) {
        let at = self.consensus_now(now);
        let Some(host) = &mut self.host else {
            return match &mut self.lending.waiting {
                Some(waiting) => waiting.push(ShardMessage::Replica(message)),
                None => self.effects.siblings[0].sender.send(ShardMessage::Replica(message)),
            };
        };
        let (driver, mut resources) = host.with_resources(&self.shared.memory);
        driver.handle(message, at, &mut resources);
        self.execute_replica_effects(now);
    }

    pub(super) fn finish_division(&mut self, subgroups: OpenedSubgroups, wipes: u64, now: Now) {
        if let Some(subgroups) = self.host.as_mut().and_then(|host| host.journal.finish_division(subgroups, wipes)) {
            self.send_to_replica(ReplicaMessage::Divided(subgroups), now);
        }
    }

    /// Submits this loop iteration's requests to the replica, and runs the replica if it has work.
    pub(super) fn submit_and_run_replica(&mut self, now: Now) {
        self.await_commit_round(now);
        self.send_due_batches(now);
        if self.lending.waiting.is_some() {
            return;
        }
        if self.is_acl_new_for_replica && self.host.is_some() {
            self.give_acl_to_replica();
        }
        let (at, frames) = (self.consensus_now(now), self.effects.lanes.take_replica_frames());
        let Some(host) = &mut self.host else { return };
        let (driver, resources) = host.with_resources(&self.shared.memory);
        if !driver.prepare_turn(&frames, &self.effects.observers.selection, at, &resources) {
            return;
        }
        let is_busy = driver.needs_own_thread();
        if is_busy && self.lending.thread.is_none() {
            self.lending.thread = ReplicaThread::start(self.effects.siblings[0].clone(), self.shared.shards).ok();
        }
        if let Some(thread) = self.lending.thread.as_ref().filter(|_| is_busy) {
            let host = self.host.take().expect("the shard has the replica");
            thread.submit_turn(ReplicaTurn { host, frames, now: at });
            self.lending.waiting = Some(Vec::new());
        } else {
            let output = host.run_turn(frames, at, None);
            self.finish_replica_step(output, now);
        }
    }

    /// Holds the requests of quiet clients back until the next commit round begins.
    fn await_commit_round(&mut self, now: Now) {
        let may_wait = self.coalescing.has_quiet_crowd(now) && self.shared.coalesces_wakeups.load(Ordering::Relaxed);
        if !may_wait && self.commit_round.is_none() && self.early_batches.is_empty() {
            return;
        }
        let has_begun = self.commit_round.take_if(|round| round.has_begun(Instant::now())).is_some();
        // Siblings that have sent several batches will send more, and need not wake this shard if it has a timer already.
        let expects_batches = has_begun && self.early_batches.len() > 1;
        if has_begun {
            self.submit_early_batches(now);
        }
        let has_postponed = may_wait && !has_begun && self.shard.quorum().postpone_batches(now);
        if !has_postponed {
            self.shard.quorum().release_batches();
        } else if self.number > 0 && self.commit_round.is_none() && !self.coalescing.is_pausing() {
            return self.send_batches_early(now);
        }
        if self.commit_round.is_none() && (has_postponed || expects_batches || !self.early_batches.is_empty()) {
            let has_peers = self.shared.has_peers.load(Ordering::Relaxed);
            let interval = commit_rounds::interval(has_peers, self.shard.raft_log().is_divided());
            let since_1970 = UNIX_EPOCH.elapsed().unwrap_or_default();
            self.commit_round = Some(CommitRound::next(interval, Instant::now(), since_1970));
        }
        self.inbox.set_has_timer(self.commit_round.is_some());
    }

    /// Lets shard 0 hold the postponed batches. With few turns in a round, a batch for each is cheaper than a timer
    /// (decisions/replication.md#why-there-is-one-commit-round).
    fn send_batches_early(&mut self, now: Now) {
        self.send_due_batches(now);
        self.shard.quorum().release_batches();
        while let Some(batch) = self.shard.take_batch(now) {
            self.effects.siblings[0].sender.send_for_timer(ShardMessage::EarlyBatch(batch));
        }
    }

    fn send_due_batches(&mut self, now: Now) {
        while let Some(batch) = self.shard.take_batch(now) {
            self.send_to_replica(ReplicaMessage::Batch(batch), now);
        }
    }

    pub(super) fn submit_early_batches(&mut self, now: Now) {
        for batch in std::mem::take(&mut self.early_batches) {
            self.send_to_replica(ReplicaMessage::Batch(batch), now);
        }
    }

    pub(super) fn collect_replica_thread_result(&mut self, now: Now) {
        let Some((host, output)) = self.lending.thread.as_ref().and_then(ReplicaThread::try_take_result) else {
            return;
        };
        self.host = Some(host);
        let waiting = self.lending.waiting.take();
        self.finish_replica_step(output, now);
        waiting.into_iter().flatten().for_each(|message| self.handle_shard_message(message, now));
    }

    fn finish_replica_step(&mut self, output: ReplicasOutput, now: Now) {
        let at = self.consensus_now(now);
        let Some(host) = &mut self.host else { return };
        if let Some(replicas) = host.driver.replicas() {
            self.shared.has_replicated_sessions.store(replicas.has_sessions(), Ordering::Relaxed);
            self.shared.has_raft_log.store(replicas.has_log(), Ordering::Relaxed);
            self.shared.smallest_disk.store(replicas.smallest_disk(at), Ordering::Relaxed);
            self.shared.is_divided.store(replicas.is_divided(), Ordering::Relaxed);
        }
        host.update_alarms(&self.shared.control, at);
        // A guest of all groups writes nothing, but may have journals to import.
        if host.journal.is_divided() {
            host.journal.start(&self.effects.siblings[0]);
        }
        host.driver.finish_turn(output);
        self.execute_replica_effects(now);
    }

    fn execute_replica_effects(&mut self, now: Now) {
        while let Some(host) = &mut self.host
            && let Some(effect) = host.driver.next_effect()
        {
            if matches!(effect, ReplicaEffect::Journal(..) | ReplicaEffect::Layout(..) | ReplicaEffect::Wiped(_)) {
                host.journal.start(&self.effects.siblings[0]);
            }
            match effect {
                ReplicaEffect::Send(destination, frame) => self.effects.lanes.push_replica_frame(destination, frame),
                ReplicaEffect::Event(group, event) => host.report_event(group, event, &self.shared.control),
                ReplicaEffect::Journal(group, effects) => host.journal.queue_effects(group, effects),
                ReplicaEffect::Layout(change, import) => host.journal.change_layout(*change, import),
                ReplicaEffect::SetLeaving(is_leaving) => host.journal.set_leaving(is_leaving),
                ReplicaEffect::Notify(note) => self.effects.notes.push(note),
                ReplicaEffect::Notices(0, notices) => self.handle_replica_notifications(notices, now),
                ReplicaEffect::Notices(shard, notices) => {
                    self.effects.siblings[shard].tell(ShardMessage::Notices(notices))
                }
                ReplicaEffect::Wiped(reply) => {
                    self.shared.has_replicated_sessions.store(false, Ordering::Relaxed);
                    self.shared.is_divided.store(false, Ordering::Relaxed);
                    host.journal.call_when_done(Box::new(move || _ = reply.send(())));
                }
            }
        }
    }

    pub(super) fn handle_replica_notifications(&mut self, notices: Notices, now: Now) {
        self.shard.handle_notices(notices, now, &mut self.effects);
        self.confirm_receipts();
    }
}
