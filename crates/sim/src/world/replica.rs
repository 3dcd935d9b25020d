//! Shard 0 drives the replica of its node: between the shards, the members that control sees, the data lanes and the journal.

use broker::replica::{BufferAnswer, ReplicaOutput, member_states};
use cluster::{LinkState, WipeReason};
use consensus::{Effect, Fork, NodeKey};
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
            match (process.workers[shard].shard.take_batch(mqtt::Now(now.at)), &mut process.replicated) {
                (Some(batch), Some(own)) if shard == 0 => own.submit(batch, log_now),
                (Some(batch), _) => self.tell_replica(host, shard, ReplicaInput::Batch(batch)),
                (None, _) => {}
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
        match (input, own.replica_mut()) {
            (ReplicaInput::View(view), _) => own.set_view(&view, now),
            (ReplicaInput::Batch(batch), _) => own.submit(batch, now),
            (ReplicaInput::Routes(changes), replica) => {
                changes.iter().for_each(|change| control.interest.apply(change));
                replica.into_iter().for_each(|replica| replica.on_routes_visible());
            }
            (ReplicaInput::Synced(address), Some(replica)) => {
                disk.journal.sync(address);
                replica.on_synced(address);
            }
            (ReplicaInput::Read(ticket, read), Some(replica)) => replica.on_read_done(ticket, disk.journal.read(&read)),
            (ReplicaInput::CheckpointWritten(ticket, is_done), Some(replica)) => {
                replica.checkpoint_written(ticket, is_done, now)
            }
            (ReplicaInput::Buffer(number, query), Some(replica)) => replica.query_buffer(number, query, now),
            (ReplicaInput::Buffer(number, _), None) => {
                self.tell_sink_task(host, 1, SinkInput::Answer(number, BufferAnswer::Unavailable))
            }
            (ReplicaInput::Synced(_) | ReplicaInput::Read(..) | ReplicaInput::CheckpointWritten(..), None) => {}
        }
    }

    fn carry_out(&mut self, host: usize, ReplicaOutput { effects, notices, routes, imported }: ReplicaOutput) {
        effects.into_iter().for_each(|effect| self.replica_effect(host, effect));
        self.continue_import(host, imported);
        if !routes.is_empty() {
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
        let replica = self.hosts[host].replicated_mut().and_then(|own| own.replica.as_mut());
        for (number, answer) in replica.map(|replica| replica.take_buffer_answers()).unwrap_or_default() {
            let delay = self.queue_time(host, 0, SINKS) - self.now;
            self.tell_sink_task(host, delay, SinkInput::Answer(number, answer));
        }
    }

    fn replica_effect(&mut self, host: usize, effect: Effect) {
        let Host { disk, run, sync_ms: (fastest, slowest), frame_loss, .. } = &mut self.hosts[host];
        let (journal, run, now) = (&mut disk.journal, *run, self.now);
        let (at, input) = match effect {
            Effect::Send(to, frame) => return self.send_replica_frame(host, to, &frame),
            Effect::Append(address, record) => return journal.append(address, &record),
            Effect::Repair(address, bytes) => return journal.repair(address, &bytes),
            Effect::SetAside(fork) => return journal.set_aside.push((journal.clone(), fork)),
            Effect::Clear => return journal.clear(),
            Effect::Event(event) => {
                self.log(|| format!("n{host}: {event:?}"));
                return self.reports.push_back(Report::Group { host, event });
            }
            Effect::Sync(address) => {
                journal.busy_until = journal.busy_until.max(now + self.rng.random_range(*fastest..=*slowest));
                (journal.busy_until, ReplicaInput::Synced(address))
            }
            Effect::Read(ticket, read) => {
                (now + self.rng.random_range(1..=(*slowest).min(40)), ReplicaInput::Read(ticket, read))
            }
            Effect::Checkpoint(ticket, step) => {
                let is_done = !self.rng.random_bool(frame_loss.min(0.5));
                if is_done {
                    journal.write_checkpoint(step);
                }
                let at = journal.busy_until.max(now + self.rng.random_range(1..=(*slowest).min(40)));
                (at, ReplicaInput::CheckpointWritten(ticket, is_done))
            }
        };
        self.push(at, Event::ToReplica { host, run, input });
    }

    /// The replica repeats what is lost, so its frames do not wait for a connection.
    fn send_replica_frame(&mut self, host: usize, to: NodeKey, frame: &[u8]) {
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

    /// Proposes all of the oldest journal that was set aside, and removes it when all is applied.
    fn continue_import(&mut self, host: usize, imported: usize) {
        let Host { process: Some(Process { replicated: Some(own), .. }), disk, .. } = &mut self.hosts[host] else {
            return;
        };
        own.importing -= imported;
        if own.importing > 0 || disk.journal.set_aside.is_empty() {
            return;
        }
        if imported > 0 {
            disk.journal.set_aside.remove(0);
        } else if let Some(replica) = own.replica.as_mut().filter(|replica| replica.may_import()) {
            for proposal in disk.journal.import(replica.sessions().surviving_queues()).into_iter().chain([Vec::new()]) {
                replica.import(proposal);
                own.importing += 1;
            }
            own.turn_at = Some(0);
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
        let (Some(replica), Worker { shard, io }) = (&mut own.replica, &mut workers[0]) else { return false };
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
        if own.is_open || !own.replica.as_ref().is_some_and(|replica| replica.is_ready(log_now)) {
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
        own.delayed = DelayedTasks::new(self.now);
        if let Some(replica) = own.replica.take() {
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
