//! The inside of a node: timers, the queues between its shards, control and disk, and its data lanes.

use control::ShardInput;
use control::replica::{REPLICA_ROUTES, ReplicaMessage};

use super::event::Priority;
use super::{Input, Report, World};
use crate::process::Host;
use crate::shard_io::{OUTPUT_HOLD, ShardMessage};

impl World {
    pub(super) fn wake(&mut self, host: usize) {
        let at = self.now;
        // A real shard reads all that has arrived during a pause before it runs its timers.
        let has_input = self.events.keys().next().is_some_and(|key| key.0 == at && key.1 != Priority::Normal);
        let Some((process, now)) = self.process(host) else { return };
        // A wake-up for an earlier time may have been scheduled after this one. It has replaced this one.
        if process.wake.is_none_or(|wake| wake > at) {
            return;
        }
        process.wake = None;
        for n in 0..process.workers.len() {
            if !has_input
                && process.workers[n].shard.wake_at().is_some_and(|wake| wake.0.max(process.busy_until(n)) <= at)
            {
                process.shard_input(n, now, |shard, now, fx| shard.expire(now, fx));
            }
        }
        self.drain(host);
    }

    /// Draws the time at which a message arrives in a queue of a node. Messages of a queue keep their order.
    pub(super) fn queue_time(&mut self, host: usize, from: usize, to: usize) -> u64 {
        let at = self.now + self.draw_ms(0..=1);
        let last = self.queues.entry((host, from, to)).or_default();
        *last = at.max(*last);
        *last
    }

    pub(super) fn shard_message(&mut self, host: usize, shard: usize, message: ShardMessage) {
        self.log(|| format!("n{host}.{shard} gets {:.600}", format!("{message:?}")));
        let Some((process, now)) = self.process(host) else { return };
        let io = &mut process.workers[shard].io;
        match message {
            ShardMessage::Control(ShardInput::RoutesIn(REPLICA_ROUTES)) => {
                self.replica_message(host, ReplicaMessage::RoutesVisible)
            }
            ShardMessage::Control(ShardInput::RoutesIn(ticket)) if ticket >= OUTPUT_HOLD => {
                io.output_holds.retain(|hold| hold.ticket != ticket)
            }
            ShardMessage::Control(ShardInput::ReceiptsNeeded(are_needed)) => io.needs_receipts = are_needed,
            ShardMessage::Control(input) => {
                io.lanes.apply(&input);
                process.shard_input(shard, now, |shard, now, fx| input.apply(shard, now, fx));
            }
            ShardMessage::Routes(changes) => {
                changes.iter().for_each(|change| io.interest.apply(change));
                process.control_input(now, |control| control.driver_mut().seen[shard] += 1);
            }
            ShardMessage::Lane(id, run, stream) => {
                io.lanes.attach(id, run, stream);
                if let Some(unread) = io.lanes.unread.remove(&stream).filter(|bytes| !bytes.is_empty()) {
                    self.receive_on_lane(host, shard, stream, &unread);
                }
                if !self.network.streams.contains_key(&stream) {
                    self.lane_ended(host, shard, stream);
                }
            }
            ShardMessage::Forward { from, bytes } => {
                process.shard_input(shard, now, |shard, _, fx| shard.handle_forwarded(from, &bytes, fx))
            }
            ShardMessage::Stored(ticket) => process.shard_input(shard, now, |shard, now, fx| {
                shard.on_hold_released(ticket, mqtt::Reason::Success, now, fx)
            }),
            ShardMessage::Notices(notices) => {
                let confirmed = notices.last_confirmed();
                let unconfirmed = &mut process.workers[shard].io.unconfirmed;
                unconfirmed.retain(|(group, number, _)| *group != notices.group() || Some(*number) > confirmed);
                process.shard_input(shard, now, |shard, now, fx| shard.handle_notices(notices, now, fx))
            }
            ShardMessage::DisconnectAll => {
                process.shard_input(shard, now, |shard, now, fx| shard.disconnect_all(now, fx))
            }
        }
    }

    /// Executes all effects that the last inputs of a node have caused.
    pub fn drain(&mut self, host: usize) {
        loop {
            let mut any = self.control_turn(host);
            any |= self.flush_shards(host);
            any |= self.replicate(host);
            self.watch_memory(host);
            self.confirm_receipts(host);
            any |= self.poll_tasks(host);
            if !any {
                break;
            }
        }
        self.flush_lanes(host);
        self.schedule_wake(host);
    }

    /// Sends the output of all shards: messages to control and siblings, bytes for clients, records for the disk. Then reads
    /// input that was held back by a pause. Returns true if there was any.
    fn flush_shards(&mut self, host: usize) -> bool {
        let mut any = false;
        for shard in 0..self.shards {
            self.redirect_group_messages(host, shard);
            let Some(process) = &mut self.hosts[host].process else { return false };
            let is_free = process.busy_until(shard) <= self.now;
            let io = &mut process.workers[shard].io;
            let unrecorded = io.rule.iter_mut().flat_map(|rule| rule.unrecorded.drain(..));
            self.reports.extend(unrecorded.map(Report::Unrecorded));
            io.lanes.report_flushes(&mut io.to_control);
            let messages = std::mem::take(&mut io.to_control);
            let siblings = std::mem::take(&mut io.to_siblings);
            let (from, retained) = (io.destination, std::mem::take(&mut io.retained));
            let (mut outputs, mut readable, mut drained) = (Vec::new(), Vec::new(), Vec::new());
            for (conn, slot) in io.sockets.iter_mut().enumerate() {
                let Some(socket) = slot else { continue };
                let is_held = io.output_holds.iter().any(|hold| hold.attempt == socket.attempt);
                if (!socket.out.is_empty() && !socket.flow.is_write_blocked && !is_held) || socket.ended.is_some() {
                    let is_slow = socket.out.len() > crate::flow::SLOW_BYTES && socket.ended.is_none();
                    drained.extend(is_slow.then_some(broker::ConnId(conn as u32)));
                    outputs.push((socket.attempt, socket.out.take_bytes(), socket.ended));
                }
                if socket.ended.is_some() {
                    *slot = None;
                } else if is_free && !socket.paused && !socket.input.is_empty() {
                    readable.push(conn as u32);
                }
            }
            for (message, stamp) in retained {
                let (view, at) = (message.view(), stamp.map(|stamp| stamp.unix_millis()));
                self.log(|| {
                    format!("n{host}.{shard} retains {} {} as of {at:?}", view.topic, view.payload.escape_ascii())
                });
            }
            if !messages.is_empty() {
                self.tell_control(host, shard, messages);
            }
            for (to, bytes) in siblings {
                self.tell_shard(host, shard, to.into(), ShardMessage::Forward { from, bytes });
            }
            for (attempt, bytes, end) in outputs {
                self.node_sends(attempt, bytes, end);
            }
            for conn in drained {
                any |= self.shard_input(host, shard, |shard, _, fx| shard.handle_writable(conn, fx)).is_some();
            }
            for conn in readable {
                any |= self.read_socket(host, shard, broker::ConnId(conn));
            }
        }
        self.flush_records(host);
        any
    }

    fn redirect_group_messages(&mut self, host: usize, shard: usize) {
        let Some((process, now)) = self.process(host) else { return };
        for (peer, frame) in std::mem::take(&mut process.workers[shard].io.lanes.orphans) {
            process.shard_input(shard, now, |shard, _, fx| shard.redispatch_unacked_frame(peer, &frame, fx));
        }
    }

    /// Sends the new records to the disk, with the tickets of the shards that wait for them.
    fn flush_records(&mut self, host: usize) {
        let Host { process: Some(process), disk, .. } = &mut self.hosts[host] else { return };
        let records = std::mem::take(&mut process.control.driver_mut().store.unsynced);
        let wants_sync = std::mem::take(&mut process.control.driver_mut().wants_sync);
        let (life, mut delayed) = (process.tasks.handle.life(), process.workers.iter().flat_map(|it| &it.io.delayed));
        let is_synced = life.replicates && delayed.any(|(_, message)| control::delayed::needs_sync(message.view().qos));
        let mut tickets = Vec::new();
        for (shard, worker) in process.workers.iter_mut().enumerate() {
            worker.io.delayed.drain(..).for_each(|(key, message)| disk.delayed.insert(key, message, self.now, life));
            tickets.extend(worker.io.storing.drain(..).map(|ticket| (shard, ticket)));
        }
        if !records.is_empty() || !tickets.is_empty() || wants_sync {
            let ms = if self.is_instant { self.hosts[host].sync_ms.0 } else { self.draw_ms(1..=7) };
            let last = self.queues.entry((host, self.shards, usize::MAX)).or_default();
            *last = (self.now + ms).max(*last);
            let at = *last;
            self.push_input(at, host, Input::Stored { records, tickets, is_synced });
            if wants_sync {
                self.push_input(at, host, Input::RecordsSynced);
            }
        }
    }

    /// Sends the output of all lanes.
    fn flush_lanes(&mut self, host: usize) {
        let Some((process, now)) = self.process(host) else { return };
        let (mut output, mut closed) = (Vec::new(), Vec::new());
        for worker in &mut process.workers {
            worker.io.lanes.flush(now, &mut output);
            closed.append(&mut worker.io.lanes.closed);
        }
        output.into_iter().for_each(|(stream, bytes)| self.write(stream, host, bytes));
        closed.into_iter().for_each(|stream| self.close(stream, host));
    }

    /// Schedules a wake-up for the earliest timer of a node.
    fn schedule_wake(&mut self, host: usize) {
        let now = self.now;
        let Some(process) = &mut self.hosts[host].process else { return };
        let Some(at) = process.wake_at().map(|at| at.max(now)) else { return };
        if process.wake.is_none_or(|wake| wake > at) {
            process.wake = Some(at);
            self.push_input(at, host, Input::Wake);
        }
    }
}
