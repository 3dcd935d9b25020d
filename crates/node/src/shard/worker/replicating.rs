//! Drives the replicated (Raft) sessions. Each shard sends its requests to shard 0 at the end of a loop iteration. Shard 0
//! runs the node's replica, whose frames use shard 0's peer lanes. While the replica is lent to its own thread, shard
//! messages that need the replica are queued here.

use std::sync::atomic::Ordering;

use broker::Ticket;
use broker::replica::{Notices, Replica, ReplicaOutput};
use consensus::{Effect, Event};

use super::*;
use crate::replica::{JournalJob, ReplicaMessage, ReplicaSender, ReplicaThread, ReplicaTurn};
use crate::shard::message::{ClientCommand, ShardCommand, send_reply};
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

impl Worker {
    pub(super) fn replica_status(&self, now: Now) -> Option<ReplicaStatus> {
        self.host.as_ref()?.status(self.consensus_now(now))
    }

    pub(super) fn replica_mut(&mut self) -> Option<&mut Replica> {
        self.host.as_mut()?.replica_mut()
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
            ReplicaMessage::Synced(number) => host.replica_mut().map_or((), |replica| replica.on_synced(number)),
            ReplicaMessage::WasRead(ticket, all) => {
                host.replica_mut().map_or((), |replica| replica.on_read_done(ticket, all))
            }
            ReplicaMessage::CheckpointWritten(ticket, is_done) => {
                host.replica_mut().map_or((), |replica| replica.checkpoint_written(ticket, is_done, at))
            }
            ReplicaMessage::BeginImport(reply) => send_reply(
                reply,
                host.replica().filter(|_| host.may_import()).map(|replica| replica.sessions().surviving_queues()),
            ),
            ReplicaMessage::Import(proposal, reply) if host.may_import() => {
                if let Some(replica) = host.replica_mut() {
                    replica.import(proposal);
                }
                host.importers.push_back(reply);
            }
            ReplicaMessage::Import(_, reply) => send_reply(reply, None),
            ReplicaMessage::ImportDamaged(messages) => {
                host.report_event(Event::BlobsLost(messages), &self.shared.control)
            }
            ReplicaMessage::ImportRead => host.holds_old_state = false,
            ReplicaMessage::HasImported(reply) => send_reply(reply, host.import.is_none()),
            ReplicaMessage::ImportProgress(progress) => host.import = progress,
            ReplicaMessage::IsReady(reply) => {
                host.update_capacity(&self.shared.memory);
                send_reply(reply, host.replica().is_none_or(|replica| replica.is_ready(at)))
            }
            ReplicaMessage::SetStopping(is_stopping, reply) => {
                send_reply(reply, host.replica_mut().is_none_or(|replica| replica.set_stopping(is_stopping, at)));
            }
            ReplicaMessage::Copies(query, reply) => host.query_delayed_copies(query, reply, at),
            ReplicaMessage::Buffer(query, reply) => host.query_buffer(query, reply, at),
            ReplicaMessage::IsLeader(reply) => {
                send_reply(reply, host.replica().and_then(|replica| replica.is_leader(at)))
            }
            ReplicaMessage::Want => host.enable_replication(),
            ReplicaMessage::IsWantedByOthers(reply) => {
                send_reply(reply, host.replica().is_some_and(|replica| replica.is_wanted_by_others(at)));
            }
            ReplicaMessage::Found(reply) => send_reply(reply, host.force_new_raft_log(at)),
            ReplicaMessage::Wipe(import, reply) => {
                let output = host.wipe(import);
                self.execute_replica_output(output, now);
                self.shared.has_replicated_sessions.store(false, Ordering::Relaxed);
                self.queue_journal_jobs(vec![JournalJob::Barrier(Box::new(move || send_reply(reply, ())))]);
            }
        }
    }

    fn queue_journal_jobs(&mut self, jobs: Vec<JournalJob>) {
        let Some(host) = &mut self.host else { return };
        host.journal.queue_jobs(jobs, || -> ReplicaSender {
            let own = self.effects.siblings[0].sender.clone();
            std::sync::Arc::new(move |message| own.send(ShardMessage::Replica(message)))
        });
    }

    /// Submits this loop iteration's requests to the replica, and runs the replica if it has work.
    pub(super) fn submit_and_run_replica(&mut self, now: Now) {
        if let Some(batch) = self.shard.take_batch(now) {
            self.send_to_replica(ReplicaMessage::Batch(batch), now);
        }
        if self.lending.waiting.is_some() {
            return;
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
        let is_busy = replica.is_busy();
        if is_busy && self.lending.thread.is_none() {
            self.lending.thread = ReplicaThread::start(self.effects.siblings[0].clone()).ok();
        }
        if let Some(thread) = self.lending.thread.as_ref().filter(|_| is_busy) {
            let host = self.host.take().expect("the shard has the replica");
            thread.submit_turn(ReplicaTurn { host, frames, now: at });
            self.lending.waiting = Some(Vec::new());
        } else {
            let output = host.run_turn(frames, at);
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

    fn finish_replica_step(&mut self, output: ReplicaOutput, now: Now) {
        let at = self.consensus_now(now);
        let Some(host) = &mut self.host else { return };
        if let Some(sessions) = host.replica().map(Replica::sessions) {
            self.shared.has_replicated_sessions.store(!sessions.is_empty(), Ordering::Relaxed);
            self.shared.has_current_log.store(sessions.supports_extensions(), Ordering::Relaxed);
        }
        host.update_alarms(&self.shared.control, at);
        self.execute_replica_output(output, now);
    }

    fn execute_replica_output(
        &mut self,
        ReplicaOutput { effects, notices, routes, imported }: ReplicaOutput,
        now: Now,
    ) {
        let Some(host) = &mut self.host else { return };
        let mut jobs = Vec::new();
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
                Effect::Event(event) => host.report_event(event, &self.shared.control),
                other => jobs.push(JournalJob::Effect(other)),
            }
        }
        // A state machine still in format 1 skips import proposals, so the importer must propose them again.
        let is_applied = host.replica().is_some_and(|replica| replica.sessions().supports_extensions());
        host.importers.drain(..imported).for_each(|reply| send_reply(reply, is_applied.then_some(())));
        self.queue_journal_jobs(jobs);
        if !routes.is_empty() {
            self.effects.notes.push(ShardNotification::LogRoutes { changes: routes, ticket: REPLICA_ROUTES });
        }
        // Iterate in reverse, so that the other shards get the replica's notifications first and work in parallel with shard
        // 0.
        for (shard, notices) in notices.into_iter().rev() {
            match shard {
                0 => self.handle_replica_notifications(notices, now),
                _ => self.effects.siblings[shard].sender.send(ShardMessage::Notices(notices)),
            }
        }
    }

    pub(super) fn handle_replica_notifications(&mut self, notices: Notices, now: Now) {
        self.shard.receive_notices(notices, now, &mut self.effects);
        self.confirm_receipts();
    }
}
