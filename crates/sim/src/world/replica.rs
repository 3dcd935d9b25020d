//! Shard 0 drives the replica of its node: between the shards, the members that control sees, the data lanes and the journal.

use broker::replica::{BufferAnswer, Replicas, ReplicasOutput, member_states};
use cluster::{LinkState, WipeReason};
use consensus::{Fork, NodeKey};
use pipeline::Time;
use rand::RngExt;

use super::{Event, Report, World};
use crate::control::{RETAINED, ShardMessage, TracedNotices};
use crate::delayed::{self, DelayedStore, DelayedTasks};
use crate::process::{Host, Process, Worker};
use crate::replicated::{ReplicaInput, View};
use crate::shard_io::{REPLICA, ShardEffects};
use crate::sink_task::{SinkInput, SinkOutput};

/// Milliseconds for which a node that starts waits for its members.
const CONNECT_MS: u64 = 2_000;
/// The thread of the sinks, among the threads of a node.
const SINKS: usize = usize::MAX - 1;

impl World {
    /// Returns the clocks of a host, as a replica takes them.
    pub fn log_clock(&self, host: usize) -> consensus::Now {
        let now = self.clock(host);
        consensus::Now { at: now.at, unix: now.unix }
    }

    /// True if a node has begun to serve, and neither stops nor changes its cluster.
    pub fn admits_clients(&self, host: usize) -> bool {
        let Some(Process { node, replicated, .. }) = &self.hosts[host].process else { return false };
        replicated.as_ref().is_none_or(|own| {
            own.is_open && own.stop.is_none() && node.replaced_member().is_none() && !node.awaits_map(RETAINED)
        })
    }

    /// Sends a message to the task of a node's sink. It arrives after a delay.
    pub fn tell_sink_task(&mut self, host: usize, delay: u64, input: SinkInput) {
        self.push(self.now + delay, Event::ToSinkTask { host, run: self.hosts[host].run, input });
    }

    /// Does all that is due around the replica of a node. Returns true if there was anything.
    pub(super) fn replicate(&mut self, host: usize) -> bool {
        let Some(own) = self.hosts[host].replicated() else { return false };
        if own.sink_task.as_ref().and_then(|task| task.wake_at).is_some_and(|at| at <= self.now) {
            self.sink_task_input(host, SinkInput::Wake);
        }
        self.update_view(host);
        let mut any = self.serve_shards(host);
        let now = self.log_clock(host);
        let Some(own) = self.hosts[host].replicated_mut().filter(|own| own.busy_until <= now.at) else {
            return any;
        };
        if let Some(output) = own.output.take() {
            self.carry_out(host, output);
            return true;
        }
        if !own.frames.is_empty() || own.turn_at.is_some_and(|at| at <= now.at) {
            own.turn(now);
            return true;
        }
        any |= self.step_delayed(host);
        self.open_when_ready(host);
        any
    }

    /// Control tells the replica how the other nodes stand.
    fn update_view(&mut self, host: usize) {
        let Some(Process { node, replicated: Some(own), .. }) = &mut self.hosts[host].process else { return };
        // A node that joins must not take itself for a cluster of one.
        if node.awaits_map(RETAINED) {
            return own.told = None;
        }
        if !std::mem::take(&mut own.members_may_differ) && own.told.is_some() {
            return;
        }
        let (identity, others) = (node.identity(), member_states(node).map(|(member, standing)| (member.id, standing)));
        let view = View { own: identity.id, incarnation: identity.incarnation, others: others.collect() };
        if own.told.replace(view.clone()).as_ref() != Some(&view) {
            self.tell_replica(host, self.shards, ReplicaInput::View(view));
        }
    }

    /// Takes the requests of the shards, and lets them open some of the sessions that the Raft log has attached.
    fn serve_shards(&mut self, host: usize) -> bool {
        let (mut any, now, log_now) = (false, self.clock(host), self.log_clock(host));
        for shard in 0..self.shards {
            let Some(process) = &mut self.hosts[host].process else { break };
            if process.busy_until(shard) > now.at {
                continue;
            }
            while process.workers[shard].shard.has_unopened_sessions() && self.rng.random() {
                any |= process.shard_input(shard, now, |shard, now, fx| shard.open_next_session(now, fx));
            }
            let batches = std::iter::from_fn(|| process.workers[shard].shard.take_batch(mqtt::Now(now.at)));
            for batch in batches.collect::<Vec<_>>() {
                match self.hosts[host].replicated_mut() {
                    Some(own) if shard == 0 => own.submit(batch, log_now),
                    _ => self.tell_replica(host, shard, ReplicaInput::Batch(batch)),
                }
            }
        }
        any
    }

    fn tell_replica(&mut self, host: usize, from: usize, input: ReplicaInput) {
        let at = self.queue_time(host, from, 0);
        self.push(at, Event::ToReplica { host, run: self.hosts[host].run, input });
    }

    pub(super) fn replica_input(&mut self, host: usize, input: ReplicaInput) {
        // The last turn may have ended in this very millisecond.
        if let Some(output) = self.hosts[host].replicated_mut().and_then(|own| own.output.take()) {
            self.carry_out(host, output);
        }
        let now = self.log_clock(host);
        let Host { process: Some(Process { replicated: Some(own), control, .. }), disk, .. } = &mut self.hosts[host]
        else {
            return;
        };
        match (input, own.replicas_mut()) {
            (ReplicaInput::View(view), _) => own.set_view(&view, now),
            (ReplicaInput::Batch(batch), _) => own.submit(batch, now),
            (ReplicaInput::Routes(changes), replica) => {
                changes.iter().for_each(|change| control.interest.apply(change));
                replica.into_iter().for_each(|replica| replica.on_routes_visible());
            }
            (ReplicaInput::Synced(group, address), Some(replicas)) => {
                disk.journals[group].sync(address);
                replicas.on_synced(group, address);
            }
            (ReplicaInput::Read(group, ticket, read), Some(replicas)) => {
                replicas.on_read_done(group, ticket, disk.journals[group].read(&read))
            }
            (ReplicaInput::CheckpointWritten(group, ticket, is_done), Some(replicas)) => {
                replicas.checkpoint_written(group, ticket, is_done, now)
            }
            (ReplicaInput::PartsWritten(job), _) => self.show_parts(host, &job),
            (ReplicaInput::PartsRead, _) => own.open_parts(&mut disk.journals, self.shards, now),
            (ReplicaInput::Buffer(number, query), Some(replicas)) => replicas.query_buffer(number, query, now),
            (ReplicaInput::Buffer(number, _), None) => {
                self.tell_sink_task(host, 1, SinkInput::Answer(number, BufferAnswer::Unavailable))
            }
            (ReplicaInput::Synced(..) | ReplicaInput::Read(..) | ReplicaInput::CheckpointWritten(..), None) => {}
        }
    }

    fn carry_out(
        &mut self,
        host: usize,
        ReplicasOutput { effects, notices, routes, imported, layout }: ReplicasOutput,
    ) {
        for (group, effects) in effects {
            effects.into_iter().for_each(|effect| self.replica_effect(host, group, effect));
        }
        layout.into_iter().for_each(|change| self.change_layout(host, change));
        self.report_stage(host);
        self.continue_import(host, imported);
        if !routes.is_empty() {
            self.log(|| format!("n{host}: routes {routes:?}"));
            self.tell_replica(host, self.shards, ReplicaInput::Routes(routes));
        }
        for (shard, notices) in notices {
            let message = ShardMessage::Notices(TracedNotices(notices));
            if shard == 0 {
                self.shard_message(host, 0, message);
            } else {
                let at = self.queue_time(host, 0, shard);
                self.push(at, Event::ToShard { host, run: self.hosts[host].run, shard, message });
            }
        }
        let replica = self.hosts[host].replicated_mut().and_then(|own| own.replicas.as_mut());
        for (number, answer) in replica.map(|replica| replica.take_buffer_answers()).unwrap_or_default() {
            let delay = self.queue_time(host, 0, SINKS) - self.now;
            self.tell_sink_task(host, delay, SinkInput::Answer(number, answer));
        }
    }

    fn report_stage(&mut self, host: usize) {
        let Some(own) = self.hosts[host].replicated_mut() else { return };
        let stage = own.replicas.as_ref().map(Replicas::division_stage).unwrap_or_default();
        if std::mem::replace(&mut own.stage, stage) != stage {
            self.log(|| format!("n{host}: division {stage:?}"));
            self.reports.push_back(Report::Division { host, stage });
        }
    }

    /// The replica repeats what is lost, so its frames do not wait for a connection.
    pub(super) fn send_replica_frame(&mut self, host: usize, to: NodeKey, frame: &[u8]) {
        let is_receiver = |other: &&Host| {
            other
                .replicated()
                .and_then(|own| own.told.as_ref())
                .is_some_and(|view| NodeKey::from_uuid(view.own.0) == to)
        };
        let loss = self.hosts.iter().find(is_receiver).map_or(0.0, |other| other.frame_loss);
        let Some(process) = self.hosts[host].process.as_mut().filter(|_| !self.rng.random_bool(loss)) else {
            return;
        };
        let mut lanes = process.workers[0].io.lanes_out.values_mut();
        if let Some(out) = lanes.find(|out| NodeKey::from_uuid(out.peer.0) == to && out.stream.is_some()) {
            let _ = out.lane.push(REPLICA, frame);
        }
    }

    pub(super) fn sink_task_input(&mut self, host: usize, input: SinkInput) {
        let now = self.clock(host);
        let Some(task) = self.hosts[host].replicated_mut().and_then(|own| own.sink_task.as_mut()) else {
            return;
        };
        for output in task.receive(input, Time { now: mqtt::Now(now.at), epoch: mqtt::Epoch(now.unix) }) {
            match output {
                SinkOutput::Query(number, query) => self.tell_replica(host, SINKS, ReplicaInput::Buffer(number, query)),
                SinkOutput::Attempt(number, rows) => self.reports.push_back(Report::Attempt { host, number, rows }),
                SinkOutput::Check => self.reports.push_back(Report::SinkCheck { host }),
            }
        }
    }

    fn step_delayed(&mut self, host: usize) -> bool {
        let (now, log_now) = (self.clock(host), self.log_clock(host));
        let Host { process: Some(Process { replicated: Some(own), workers, control, node, .. }), disk, .. } =
            &mut self.hosts[host]
        else {
            return false;
        };
        let (Some(replica), Worker { shard, io }) = (&mut own.replicas, &mut workers[0]) else { return false };
        control.now = now;
        let fx = &mut ShardEffects { now, io, control, node };
        let has_worked =
            own.delayed.step(&mut delayed::Node { replica, store: &mut disk.delayed, shard, fx, now: log_now });
        if has_worked {
            own.turn_at = Some(0);
        }
        has_worked
    }

    /// A node that starts opens its listeners when it has the tables of its peers, and its replica is ready.
    fn open_when_ready(&mut self, host: usize) {
        let (now, log_now) = (self.clock(host), self.log_clock(host));
        let Some(Process { node, replicated: Some(own), .. }) = &mut self.hosts[host].process else { return };
        if own.is_open || !own.replicas.as_ref().is_some_and(|replica| replica.is_ready(log_now)) {
            return;
        }
        own.is_open = node.member_links(now).iter().all(|link| match link.state {
            LinkState::Connected => node.copied_table_sequence(link.id).is_some(),
            LinkState::Silent | LinkState::Down => link.failure.is_some() || now.at >= own.started_at + CONNECT_MS,
        });
    }

    /// Ends the replica of a node that changes its cluster. A node that joins takes its sessions and delayed messages along.
    pub(super) fn wipe_replica(&mut self, host: usize, why: &WipeReason) {
        if self.hosts[host].replicated().is_none() {
            return;
        }
        self.hosts[host].replicated_mut().into_iter().for_each(|own| own.busy_until = 0);
        self.serve_shards(host);
        self.flush_replica_inputs(host);
        let import = matches!(why, WipeReason::Join(_)).then(Fork::default);
        let Host { process: Some(Process { replicated: Some(own), .. }), disk, .. } = &mut self.hosts[host] else {
            return;
        };
        if import.is_none() {
            disk.delayed = DelayedStore::default();
        }
        (own.told, own.turn_at, own.importing, own.stop) = (None, None, 0, None);
        own.prepared_import = None;
        own.delayed = DelayedTasks::new(self.now);
        if let Some(replica) = own.replicas.take() {
            let (recovery, output) = replica.wipe(import);
            own.recovery = Some(recovery);
            self.carry_out(host, output);
            self.flush_replica_inputs(host);
        }
        self.sink_task_input(host, SinkInput::ReplicaEnded);
    }

    /// Gives the replica all messages that are on their way to it.
    fn flush_replica_inputs(&mut self, host: usize) {
        let run = self.hosts[host].run;
        let is_own =
            |event: &Event| matches!(event, Event::ToReplica { host: to, run: of, .. } if (*to, *of) == (host, run));
        if let Some(output) = self.hosts[host].replicated_mut().and_then(|own| own.output.take()) {
            self.carry_out(host, output);
        }
        for (_, event) in self.events.extract_if(.., |_, event| is_own(event)).collect::<Vec<_>>() {
            if let Event::ToReplica { input, .. } = *event {
                self.replica_input(host, input);
            }
        }
    }
}
