//! Sessions on a quorum of disks. Each shard sends its requests to shard 0 at the end of a turn. Shard 0 drives the replica of the
//! node, whose frames share its data lanes. While the replica is on its own thread, the messages that need it wait here.

use std::sync::atomic::Ordering;

use broker::Ticket;
use broker::replicated::{Notices, Output, Replica};
use consensus::{Effect, Event};

use super::*;
use crate::replica::{Job, ReplicaMessage, ReplicaThread, Tell, Turn};
use crate::shard::message::{ClientCommand, ShardCommand, answer};
use crate::status::ReplicaStatus;

/// Marks the answer to the routes of the replica. The tickets of the machine count from 1.
pub(super) const REPLICA_ROUTES: Ticket = Ticket(0);

/// The thread of the replica. It starts with the first long turn.
#[derive(Default)]
pub(super) struct Lending {
    thread: Option<ReplicaThread>,
    /// `Some` while that thread has the replica.
    pub waiting: Option<Vec<ShardMessage>>,
}

impl Lending {
    pub fn release_memory(&self) {
        self.thread.iter().for_each(ReplicaThread::release_memory);
    }
}

/// True if the message reads or changes the replica, or has to follow those that do.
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
                Clients { .. }
                    | Kick { .. }
                    | EndAbsent { .. }
                    | Subscribe { .. }
                    | Unsubscribe { .. }
                    | Ban { .. }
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
        self.host.as_ref()?.status(self.log_now(now))
    }

    pub(super) fn replica_mut(&mut self) -> Option<&mut Replica> {
        self.host.as_mut()?.replica_mut()
    }

    fn log_now(&self, now: Now) -> consensus::Now {
        consensus::Now { at: now.0, unix: self.effects.epoch.0 }
    }

    pub(super) fn tell_replica(&mut self, message: ReplicaMessage, now: Now) {
        let at = self.log_now(now);
        let Some(host) = &mut self.host else {
            return match &mut self.lending.waiting {
                Some(waiting) => waiting.push(ShardMessage::Replica(message)),
                None => self.effects.siblings[0].sender.send(ShardMessage::Replica(message)),
            };
        };
        match message {
            ReplicaMessage::Batch(batch) => host.submit(batch, at),
            ReplicaMessage::View(view) => host.set_view(*view, at),
            ReplicaMessage::Synced(number) => host.replica_mut().map_or((), |replica| replica.synced(number)),
            ReplicaMessage::WasRead(ticket, all) => {
                host.replica_mut().map_or((), |replica| replica.was_read(ticket, all))
            }
            ReplicaMessage::CheckpointWritten(ticket, is_done) => {
                host.replica_mut().map_or((), |replica| replica.checkpoint_written(ticket, is_done, at))
            }
            ReplicaMessage::BeginImport(reply) => answer(
                reply,
                host.replica().filter(|_| host.may_import()).map(|replica| replica.sessions().known()),
            ),
            ReplicaMessage::Import(proposal, reply) if host.may_import() => {
                if let Some(replica) = host.replica_mut() {
                    replica.import(proposal);
                }
                host.importers.push_back(reply);
            }
            ReplicaMessage::Import(_, reply) => answer(reply, None),
            ReplicaMessage::ImportDamaged(messages) => {
                host.report(Event::BlobsLost(messages), &self.shared.control)
            }
            ReplicaMessage::ImportRead => host.holds_old_state = false,
            ReplicaMessage::HasImported(reply) => answer(reply, host.import.is_none()),
            ReplicaMessage::ImportProgress(progress) => host.import = progress,
            ReplicaMessage::IsReady(reply) => {
                host.look_around(&self.shared.memory);
                answer(reply, host.replica().is_none_or(|replica| replica.is_ready(at)))
            }
            ReplicaMessage::SetStopping(is_stopping, reply) => {
                answer(reply, host.replica_mut().is_none_or(|replica| replica.set_stopping(is_stopping, at)));
            }
            ReplicaMessage::Copies(query, reply) => host.query_copies(query, reply, at),
            ReplicaMessage::Buffer(query, reply) => host.query_buffer(query, reply, at),
            ReplicaMessage::IsLeader(reply) => {
                answer(reply, host.replica().and_then(|replica| replica.is_leader(at)))
            }
            ReplicaMessage::Want => host.want(),
            ReplicaMessage::IsWantedByOthers(reply) => {
                answer(reply, host.replica().is_some_and(|replica| replica.is_wanted_by_others(at)));
            }
            ReplicaMessage::Found(reply) => answer(reply, host.found(at)),
            ReplicaMessage::Wipe(import, reply) => {
                let output = host.wipe(import);
                self.carry_out(output, now);
                self.shared.has_replicated_sessions.store(false, Ordering::Relaxed);
                self.queue_jobs(vec![Job::Barrier(Box::new(move || answer(reply, ())))]);
            }
        }
    }

    fn queue_jobs(&mut self, jobs: Vec<Job>) {
        let Some(host) = &mut self.host else { return };
        host.journal.queue(jobs, || -> Tell {
            let own = self.effects.siblings[0].sender.clone();
            std::sync::Arc::new(move |message| own.send(ShardMessage::Replica(message)))
        });
    }

    /// Hands over the requests of this turn, and gives the replica its turn.
    pub(super) fn replicate(&mut self, now: Now) {
        if let Some(batch) = self.shard.take_batch(now) {
            self.tell_replica(ReplicaMessage::Batch(batch), now);
        }
        if self.lending.waiting.is_some() {
            return;
        }
        let (at, frames) = (self.log_now(now), self.effects.lanes.take_replica_frames());
        let Some(host) = &mut self.host else { return };
        let is_due = !frames.is_empty() || host.wake_at.is_some_and(|due| due <= now.0);
        if !is_due {
            return;
        }
        host.look_around(&self.shared.memory);
        let Some((replica, _)) = &mut host.running else { return };
        replica.select(&self.effects.observers.selection);
        let is_busy = replica.is_busy();
        if is_busy && self.lending.thread.is_none() {
            self.lending.thread = ReplicaThread::start(self.effects.siblings[0].clone()).ok();
        }
        if let Some(thread) = self.lending.thread.as_ref().filter(|_| is_busy) {
            let host = self.host.take().expect("the shard has the replica");
            thread.take(Turn { host, frames, now: at });
            self.lending.waiting = Some(Vec::new());
        } else {
            let output = host.turn(frames, at);
            self.end_replica_turn(output, now);
        }
    }

    pub(super) fn take_replica_back(&mut self, now: Now) {
        let Some((host, output)) = self.lending.thread.as_ref().and_then(ReplicaThread::give_back) else {
            return;
        };
        self.host = Some(host);
        let waiting = self.lending.waiting.take();
        self.end_replica_turn(output, now);
        waiting.into_iter().flatten().for_each(|message| self.receive(message, now));
    }

    fn end_replica_turn(&mut self, output: Output, now: Now) {
        let at = self.log_now(now);
        let Some(host) = &mut self.host else { return };
        if let Some(sessions) = host.replica().map(Replica::sessions) {
            self.shared.has_replicated_sessions.store(!sessions.is_empty(), Ordering::Relaxed);
            self.shared.has_current_log.store(sessions.has_current_rules(), Ordering::Relaxed);
        }
        host.update_alarms(&self.shared.control, at);
        self.carry_out(output, now);
    }

    fn carry_out(&mut self, Output { effects, notices, routes, imported }: Output, now: Now) {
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
                Effect::Event(event) => host.report(event, &self.shared.control),
                other => jobs.push(Job::Effect(other)),
            }
        }
        // The rules of format 1 skip these proposals, which are then made again.
        let is_applied = host.replica().is_some_and(|replica| replica.sessions().has_current_rules());
        host.importers.drain(..imported).for_each(|reply| answer(reply, is_applied.then_some(())));
        self.queue_jobs(jobs);
        if !routes.is_empty() {
            self.effects.notes.push(Note::LogRoutes { changes: routes, ticket: REPLICA_ROUTES });
        }
        // The siblings work while this shard takes its own.
        for (shard, notices) in notices.into_iter().rev() {
            match shard {
                0 => self.receive_notices(notices, now),
                _ => self.effects.siblings[shard].sender.send(ShardMessage::Notices(notices)),
            }
        }
    }

    pub(super) fn receive_notices(&mut self, notices: Notices, now: Now) {
        self.shard.receive_notices(notices, now, &mut self.effects);
        self.confirm_receipts();
    }
}
