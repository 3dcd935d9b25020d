//! Shard 0 drives the replica of its node: between the shards, the members that control sees, the data lanes and the journal.

use broker::replica::{BufferAnswer, Replicas, SessionGroup};
use broker::routing::routes::Destination;
use consensus::{Capacity, Uptime};
use control::Reply;
use control::replica::{AskReplica, JournalState, ReplicaEffect, ReplicaMessage, Resources};
use futures_channel::oneshot;
use pipeline::Time;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Handle, Input, Report, World};
use crate::journals::{DiskSpace, Journals};
use crate::memory::MemoryGauge;
use crate::process::{Host, Process};
use crate::replicated::{ReplicaInput, Replicated};
use crate::shard_io::ShardMessage;
use crate::sink_task::{SinkInput, SinkOutput};

/// The thread of the sinks, among the threads of a node.
const SINKS: usize = usize::MAX - 1;

impl AskReplica for Handle {
    fn tell_replica(&self, message: ReplicaMessage) {
        self.tell_shard(0, |world, host| world.replica_message(host, message));
    }
}

/// The measurements of a host.
struct Gauges<'a> {
    journals: &'a Journals,
    space: DiskSpace,
    memory: &'a MemoryGauge,
    /// [`Host::backlog_limit`], and the size of the backlog.
    backlog: Option<((u64, u64), u64)>,
    may_found: bool,
    uptime: Uptime,
    rng: &'a mut StdRng,
}

impl Resources for Gauges<'_> {
    fn capacity(&self) -> Capacity {
        let disk = self.journals.capacity(self.space);
        let Some(((max, memory_reserve), used)) = self.backlog else { return self.memory.budget().capacity(disk) };
        Capacity { backlog_max: Some(max), memory_free: (2 * max).saturating_sub(used), memory_reserve, ..disk }
    }

    fn journals(&self) -> [JournalState; SessionGroup::SUBGROUPS + 1] {
        self.journals.states()
    }

    fn may_found(&self) -> bool {
        self.may_found
    }

    fn seed_and_uptime(&mut self) -> (u64, Uptime) {
        (self.rng.random(), self.uptime)
    }
}

impl World {
    /// Sends a message to the task of a node's sink. It arrives after a delay.
    pub fn tell_sink_task(&mut self, host: usize, delay: u64, input: SinkInput) {
        self.call_at(self.now + delay, host, None, |world, host| world.sink_task_input(host, input));
    }

    /// Does all that is due around the replica of a node. Returns true if there was anything.
    pub(super) fn replicate(&mut self, host: usize) -> bool {
        let Some(own) = self.hosts[host].replicated() else { return false };
        if own.sink_task.as_ref().and_then(|task| task.wake_at).is_some_and(|at| at <= self.now) {
            self.sink_task_input(host, SinkInput::Wake);
        }
        let any = self.serve_shards(host);
        self.start_importer(host);
        self.hold_back_frames(host);
        let now = self.log_clock(host);
        let Some((own, gauges)) = self.with_gauges(host).filter(|(own, _)| own.turn.is_none()) else { return any };
        let frames = std::mem::take(&mut own.frames);
        if own.driver.prepare_turn(&frames, &own.selection, now, &gauges) {
            let (is_lent, ends_at) = (own.begin_turn(frames, now), own.turn_ends_at);
            if is_lent || ends_at > now.at {
                let at = ends_at + self.draw_ms(0..=u64::from(is_lent));
                self.push_input(at, host, Input::Replica(ReplicaInput::TurnEnded));
            } else {
                self.finish_turn(host);
            }
            return true;
        }
        any
    }

    /// Takes the requests of the shards, and lets them open some of the sessions that the Raft log has attached.
    fn serve_shards(&mut self, host: usize) -> bool {
        let (mut any, now) = (false, self.clock(host));
        for shard in 0..self.shards {
            let Some(process) = &mut self.hosts[host].process else { break };
            if process.busy_until(shard) > now.at {
                continue;
            }
            while process.workers[shard].shard.raft_log().has_unopened_sessions() && self.rng.random() {
                any |= process.shard_input(shard, now, |shard, now, fx| shard.open_next_session(now, fx));
            }
            let batches = std::iter::from_fn(|| process.workers[shard].shard.take_batch(mqtt::Now(now.at)));
            let batches = Vec::from_iter(batches);
            let numbered = batches.iter().filter(|batch| batch.number > 0);
            process.workers[shard].io.unconfirmed.extend(numbered.map(|batch| (batch.group, batch.number, self.now)));
            for batch in batches {
                match shard {
                    0 => self.replica_message(host, ReplicaMessage::Batch(batch)),
                    _ => self.tell_replica(host, shard, ReplicaMessage::Batch(batch)),
                }
            }
        }
        any
    }

    fn with_gauges(&mut self, host: usize) -> Option<(&mut Replicated, Gauges<'_>)> {
        let Host { process, disk, disk_space, backlog_limit, boot, .. } = &mut self.hosts[host];
        let Process { replicated: own, memory, .. } = process.as_mut()?;
        let gauges = Gauges {
            journals: &disk.journals,
            space: *disk_space,
            memory,
            backlog: backlog_limit.and_then(|limit| Some((limit, own.replicas()?.size().backlog))),
            may_found: own.may_found,
            uptime: Uptime { boot: *boot, ms: self.now },
            rng: &mut self.rng,
        };
        Some((own, gauges))
    }

    /// Sends a message from another thread of a node to its replica.
    pub fn tell_replica(&mut self, host: usize, from: usize, message: ReplicaMessage) {
        let at = self.queue_time(host, from, 0);
        self.push_input(at, host, Input::Replica(ReplicaInput::Message(message)));
    }

    /// Sends a query of an operator to the replica of a node. The answer comes as the world goes on.
    pub fn ask_replica<T>(
        &mut self,
        host: usize,
        query: impl FnOnce(Reply<T>) -> ReplicaMessage,
    ) -> oneshot::Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.tell_replica(host, self.shards, query(reply));
        answer
    }

    pub(super) fn replica_input(&mut self, host: usize, input: ReplicaInput) {
        match input {
            ReplicaInput::Message(message) => self.replica_message(host, message),
            ReplicaInput::TurnEnded => self.finish_turn(host),
            ReplicaInput::Disk(job, wipes) => {
                if let Some(message) = self.finish_disk_job(host, job, wipes) {
                    self.replica_message(host, message);
                }
            }
        }
    }

    /// Handles a message that has reached shard 0.
    pub(super) fn replica_message(&mut self, host: usize, message: ReplicaMessage) {
        let now = self.log_clock(host);
        let Some((own, mut gauges)) = self.with_gauges(host) else { return };
        if let Some((_, waiting)) = &mut own.turn {
            return waiting.push(message);
        }
        own.driver.handle(message, now, &mut gauges);
        self.execute_replica_effects(host);
    }

    fn finish_turn(&mut self, host: usize) {
        let Some(own) = self.hosts[host].replicated_mut() else { return };
        let Some((output, waiting)) = own.turn.take() else { return };
        own.driver.finish_turn(output);
        self.execute_replica_effects(host);
        self.report_stage(host);
        waiting.into_iter().for_each(|message| self.replica_message(host, message));
    }

    fn execute_replica_effects(&mut self, host: usize) {
        while let Some(effect) = self.hosts[host].replicated_mut().and_then(|own| own.driver.next_effect()) {
            match effect {
                ReplicaEffect::Send(to, frame) => self.send_replica_frame(host, to, &frame),
                ReplicaEffect::Event(group, event) => {
                    self.log(|| format!("n{host} g{group}: {event:?}"));
                    if matches!(event, consensus::Event::Installed { .. }) {
                        self.hosts[host].disk.journals[group].awaits_checkpoint = true;
                    }
                    self.reports.push_back(Report::Group { host, group, event });
                }
                ReplicaEffect::Journal(group, all) => {
                    all.into_iter().for_each(|it| self.journal_effect(host, group, it))
                }
                ReplicaEffect::Layout(change, _) => self.change_layout(host, *change),
                // The simulated disk has no directory for backups.
                ReplicaEffect::SetLeaving(_) => {}
                ReplicaEffect::Notify(note) => self.tell_control(host, 0, vec![note]),
                ReplicaEffect::Notices(shard, mut notices) => {
                    if self.hosts[host].holds.loses_ask_again {
                        notices.remove_ask_again();
                    }
                    match shard {
                        0 => self.shard_message(host, 0, ShardMessage::Notices(notices)),
                        _ => self.tell_shard(host, 0, shard, ShardMessage::Notices(notices)),
                    }
                }
                ReplicaEffect::Wiped(reply) => {
                    self.finish_wipe_of_journals(host, reply);
                    self.report_stage(host);
                }
            }
        }
    }

    fn report_stage(&mut self, host: usize) {
        let Some(own) = self.hosts[host].replicated_mut() else { return };
        let stage = own.replicas().map(Replicas::division_stage).unwrap_or_default();
        if std::mem::replace(&mut own.stage, stage) != stage {
            self.log(|| format!("n{host}: division {stage:?}"));
            self.reports.push_back(Report::Division { host, stage });
        }
    }

    fn send_replica_frame(&mut self, host: usize, to: Destination, frame: &[u8]) {
        let lossy = self.hosts.iter().filter(|other| other.frame_loss > 0.0);
        let losses: Vec<_> = lossy.filter_map(|it| Some((it.process.as_ref()?.identity().id, it.frame_loss))).collect();
        if let Some(process) = &mut self.hosts[host].process
            && !losses
                .iter()
                .any(|(peer, loss)| process.control.destination_of(*peer) == Some(to) && self.rng.random_bool(*loss))
        {
            process.workers[0].io.lanes.push_replica_frame(to, frame);
        }
    }

    pub(super) fn sink_task_input(&mut self, host: usize, input: SinkInput) {
        let now = self.clock(host);
        let Some(task) = self.hosts[host].replicated_mut().and_then(|own| own.sink_task.as_mut()) else {
            return;
        };
        for output in task.receive(input, Time { now: mqtt::Now(now.at), epoch: mqtt::Epoch(now.unix) }) {
            match output {
                SinkOutput::Query(number, query) => {
                    let (reply, answer) = oneshot::channel();
                    self.tell_replica(host, SINKS, ReplicaMessage::Buffer(query, reply));
                    let Some(handle) = self.hosts[host].process.as_ref().map(|it| it.tasks.handle.clone()) else {
                        return;
                    };
                    handle.clone().spawn(async move {
                        let input = SinkInput::Answer(number, answer.await.unwrap_or(BufferAnswer::Unavailable));
                        handle.call(|world, host| world.sink_task_input(host, input)).await;
                    });
                }
                SinkOutput::Attempt(number, rows) => self.reports.push_back(Report::Attempt { host, number, rows }),
                SinkOutput::Check => self.reports.push_back(Report::SinkCheck { host }),
            }
        }
    }
}
