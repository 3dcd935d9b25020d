//! Drives the replicated (Raft) sessions. Each shard sends its requests to shard 0 at the end of a loop iteration. Shard 0
//! runs the node's replica, whose frames use shard 0's peer lanes. While the replica is lent to its own thread, shard
//! messages that need the replica are queued here.

use std::sync::atomic::Ordering;

use broker::Ticket;
use broker::replica::{DivisionStage, Notices, Replicas, ReplicasOutput, SessionGroup};
use consensus::{Effect, Event, Fork};

use super::*;
use crate::replica::{ReplicaMessage, ReplicaSender, ReplicaThread, ReplicaTurn};
use crate::shard::message::{ClientCommand, Reply, ShardCommand, send_reply};
use crate::status::ReplicaStatus;

/// The reserved ticket (wait id) for the confirmation of the replica's route changes. The broker's tickets start at 1.
pub(super) const REPLICA_ROUTES: Ticket = Ticket(0);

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
            | ShardMessage::RoutesIn(REPLICA_ROUTES)
            | ShardMessage::Query(_)
            | ShardMessage::Stop
            | ShardMessage::Client(
                Clients { .. } | Kick { .. } | EndAbsent { .. } | Subscribe { .. } | Unsubscribe { .. } | Ban { .. }
            )
            | ShardMessage::Command(
                TakeDrops(_)
                    | ReplicatedRoutes(_)
                    | Configure { .. }
                    | DurableSessions(_)
                    | Metrics(_)
                    | Barrier(_)
                    | Shrink(_)
            )
    )
}

fn replica_sender(first_shard: &ShardHandle) -> ReplicaSender {
    let sender = first_shard.sender.clone();
    Arc::new(move |message| sender.send(ShardMessage::Replica(message)))
}

impl Worker {
    pub(super) fn replica_status(&self, now: Now) -> Option<ReplicaStatus> {
        self.host.as_ref()?.status(self.consensus_now(now))
    }

    pub(super) fn replicas_mut(&mut self) -> Option<&mut Replicas> {
        self.host.as_mut()?.replicas_mut()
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
        match message {
            ReplicaMessage::Batch(batch) => host.submit(batch, at),
            ReplicaMessage::View(view) => host.set_cluster_view(*view, at),
            ReplicaMessage::Synced(group, number) => {
                host.replicas_mut().map_or((), |replica| replica.on_synced(group, number))
            }
            ReplicaMessage::WasRead(group, ticket, all) => {
                host.replicas_mut().map_or((), |replica| replica.on_read_done(group, ticket, all))
            }
            ReplicaMessage::CheckpointWritten(group, ticket, is_done) => {
                host.replicas_mut().map_or((), |replica| replica.checkpoint_written(group, ticket, is_done, at))
            }
            ReplicaMessage::Divided(parts, wipes) => {
                if let Some((parts, replicas)) = host.journal.finish_division(*parts, wipes).zip(host.replicas_mut()) {
                    replicas.on_divided(parts, at);
                }
            }
            ReplicaMessage::Divide(reply) => {
                host.update_capacity(&self.shared.memory);
                send_reply(reply, host.divide(at));
            }
            ReplicaMessage::CheckDivision(reply) => {
                host.update_capacity(&self.shared.memory);
                send_reply(reply, host.replicas().and_then(|replicas| replicas.check_division(at).err()));
            }
            ReplicaMessage::BeginImport(scope, reply) => {
                let may_import = host.may_import();
                let replicas = host.replicas_mut().filter(|_| may_import);
                send_reply(reply, replicas.and_then(|replicas| replicas.surviving_queues(&scope, at)));
            }
            ReplicaMessage::Import(proposal, reply) if host.may_import() => {
                if let Some(replica) = host.replicas_mut() {
                    replica.import(proposal);
                }
                host.importers.push_back(reply);
            }
            ReplicaMessage::Import(_, reply) => send_reply(reply, None),
            ReplicaMessage::ImportDamaged(messages) => {
                host.report_event(SessionGroup::WHOLE, Event::BlobsLost(messages), &self.shared.control)
            }
            ReplicaMessage::ImportRead => host.holds_old_state = false,
            ReplicaMessage::ImportProgress(progress) => host.import = progress,
            ReplicaMessage::IsReady(reply) => {
                host.update_capacity(&self.shared.memory);
                send_reply(reply, host.replicas().is_none_or(|replica| replica.is_ready(at)))
            }
            ReplicaMessage::SetStopping(is_stopping, reply) => {
                send_reply(reply, host.replicas_mut().is_none_or(|replica| replica.set_stopping(is_stopping, at)));
            }
            ReplicaMessage::SetLeaving(is_leaving, reply) => send_reply(reply, host.set_leaving(is_leaving, at)),
            ReplicaMessage::Copies(group, query, reply) => host.query_delayed_copies(group, query, reply, at),
            ReplicaMessage::Buffer(query, reply) => host.query_buffer(query, reply, at),
            ReplicaMessage::IsLeader(reply) => {
                send_reply(reply, host.replicas().and_then(|replica| replica.is_leader(at)))
            }
            ReplicaMessage::Want => host.enable_replication(),
            ReplicaMessage::IsWantedByOthers(reply) => {
                send_reply(reply, host.replicas().is_some_and(|replica| replica.is_wanted_by_others(at)));
            }
            ReplicaMessage::Found(reply) => send_reply(reply, host.force_new_raft_log(at)),
            ReplicaMessage::Wipe(import, reply) => self.wipe_replicas(import, reply, now),
        }
    }

    fn wipe_replicas(&mut self, import: Option<Fork>, reply: Reply<()>, now: Now) {
        let Some(host) = &mut self.host else { return };
        host.journal.start(|| replica_sender(&self.effects.siblings[0]));
        let output = host.wipe(import);
        self.execute_replica_output(output, import, now);
        let SharedNodeState { has_replicated_sessions, is_divided, has_begun_division, .. } = &*self.shared;
        [&**has_replicated_sessions, is_divided, &**has_begun_division]
            .into_iter()
            .for_each(|flag| flag.store(false, Ordering::Relaxed));
        if let Some(host) = &mut self.host {
            host.journal.call_when_done(Box::new(move || send_reply(reply, ())));
        }
    }

    /// Submits this loop iteration's requests to the replica, and runs the replica if it has work.
    pub(super) fn submit_and_run_replica(&mut self, now: Now) {
        let batch_time = self.coalescing.batch_time(self.shard.is_divided(), now, self.effects.epoch);
        if batch_time > now && self.shared.coalesces_wakeups.load(Ordering::Relaxed) {
            self.shard.postpone_batches(batch_time);
        }
        while let Some(batch) = self.shard.take_batch(now) {
            self.send_to_replica(ReplicaMessage::Batch(batch), now);
        }
        if self.lending.waiting.is_some() {
            return;
        }
        if self.is_acl_new_for_replica && self.host.is_some() {
            self.give_acl_to_replica();
        }
        let (at, frames) = (self.consensus_now(now), self.effects.lanes.take_replica_frames());
        let Some(host) = &mut self.host else { return };
        let is_due = !frames.is_empty() || host.wake_at.is_some_and(|due| due <= now.0);
        if !is_due {
            return;
        }
        host.update_capacity(&self.shared.memory);
        let Some((replica, _)) = &mut host.running else { return };
        replica.set_event_selection(&self.effects.observers.selection);
        let is_busy = host.needs_own_thread();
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
        if let Some(replicas) = host.replicas() {
            let has_begun = replicas.division_stage() > DivisionStage::Undivided;
            self.shared.has_replicated_sessions.store(replicas.has_sessions(), Ordering::Relaxed);
            self.shared.has_current_log.store(replicas.supports_extensions(), Ordering::Relaxed);
            self.shared.is_divided.store(replicas.is_divided(), Ordering::Relaxed);
            self.shared.has_begun_division.store(has_begun, Ordering::Relaxed);
        }
        host.update_alarms(&self.shared.control, at);
        self.execute_replica_output(output, None, now);
    }

    /// `import` is that of the wipe which has made the output.
    fn execute_replica_output(&mut self, output: ReplicasOutput, import: Option<Fork>, now: Now) {
        let ReplicasOutput { effects, mut notices, routes, imported, layout } = output;
        let Some(host) = &mut self.host else { return };
        let tell = || replica_sender(&self.effects.siblings[0]);
        // A guest of all groups writes nothing, but may have journals to import.
        if layout.is_some() || host.journal.is_divided() {
            host.journal.start(tell);
        }
        for (group, effects) in effects {
            let mut for_disk = Vec::new();
            for effect in effects {
                match effect {
                    Effect::Send(node, frame) => {
                        let mut others = host.running.iter().flat_map(|(_, view)| &view.others);
                        if let Some(destination) =
                            others.find(|other| other.key == node).and_then(|other| other.destination)
                        {
                            self.effects.lanes.push_replica_frame(destination, frame);
                        }
                    }
                    Effect::Event(event) => host.report_event(group, event, &self.shared.control),
                    other => for_disk.push(other),
                }
            }
            if !for_disk.is_empty() {
                host.journal.start(tell);
                host.journal.queue_effects(group, for_disk);
            }
        }
        if let Some(change) = layout {
            host.journal.change_layout(change, import);
        }
        // A state machine still in format 1 skips import proposals, so the importer must propose them again.
        let is_applied = imported > 0 && host.replicas().is_some_and(Replicas::supports_extensions);
        host.importers.drain(..imported).for_each(|reply| send_reply(reply, is_applied.then_some(())));
        if !routes.is_empty() {
            self.effects.notes.push(ShardNotification::LogRoutes { changes: routes, ticket: REPLICA_ROUTES });
        }
        // The other shards get their notifications first, so that they work in parallel with shard 0.
        for (shard, notices) in notices.extract_if(.., |(shard, _)| *shard > 0) {
            self.effects.siblings[shard].sender.send(ShardMessage::Notices(notices));
        }
        notices.into_iter().for_each(|(_, notices)| self.handle_replica_notifications(notices, now));
    }

    pub(super) fn handle_replica_notifications(&mut self, notices: Notices, now: Now) {
        self.shard.receive_notices(notices, now, &mut self.effects);
        self.confirm_receipts();
    }
}
