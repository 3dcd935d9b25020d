//! The inside of a node: timers, the queues between its shards, control and disk, and its data lanes.

use broker::StoredSessions;
use cluster::bus::lane::Lane;
use rand::RngExt;

use super::{Event, Report, World};
use crate::control::ShardMessage;
use crate::network::{Role, Segment};
use crate::process::Host;
use crate::shard_io::{LANE_LIMITS, LaneOut, TracedBytes};

impl World {
    pub(super) fn wake(&mut self, host: usize, run: u64) {
        if !self.runs(host, run) {
            return;
        }
        let at = self.now;
        let Some((process, now)) = self.process(host) else { return };
        // A wake-up for an earlier time may have been scheduled after this one. It has replaced this one.
        if process.wake.is_none_or(|wake| wake > at) {
            return;
        }
        process.wake = None;
        if process.node.wake_at().is_some_and(|wake| wake <= at) {
            process.node_input(now, |node, fx| node.expire(now, fx));
        }
        for n in 0..process.workers.len() {
            if process.workers[n].shard.wake_at().is_some_and(|wake| wake.0.max(process.busy_until(n)) <= at) {
                process.shard_input(n, now, |shard, now, fx| shard.expire(now, fx));
            }
            let io = &mut process.workers[n].io;
            io.lanes_out.values_mut().for_each(|lane| lane.lane.expire(now));
            io.lanes_in.values_mut().for_each(|lane| lane.lane.expire(now));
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
        self.log(|| format!("n{host}.{shard} gets {message:?}"));
        let Some((process, now)) = self.process(host) else { return };
        process.shard_input(shard, now, |shard, now, fx| match message {
            ShardMessage::Forward { from, bytes } => shard.receive_forwarded(from, &bytes.0, fx),
            ShardMessage::RoutesIn(ticket) => shard.on_routes_synced(ticket, now, fx),
            ShardMessage::Exclusive { ticket, granted } => {
                shard.exclusive_answered(ticket, &granted, now, fx);
            }
            ShardMessage::ExclusiveEnded { ticket, filter } => shard.end_exclusive_subscription(ticket, &filter, fx),
            ShardMessage::Stored(ticket) => shard.release_hold(ticket, mqtt::Reason::Success, now, fx),
            ShardMessage::Notices(notices) => shard.receive_notices(notices.0, now, fx),
            ShardMessage::Handoff { from, bytes } => shard.receive_handoff(from, &bytes.0, now, fx),
            ShardMessage::PeerClaim { peer, client, stamp } => {
                shard.handle_peer_claim(peer, &client.as_str().into(), stamp, now, fx)
            }
            ShardMessage::PeerRelease { peer, client } => shard.handle_peer_release(peer, &client, now),
            ShardMessage::PeerInterrupted(peer) => shard.resend_requests_to_peer(peer, fx),
            ShardMessage::PeerMasked(peer, absence) => {
                shard.handle_peer_down(peer, absence, now, fx);
                let frames = fx.io.lanes_out.get(&peer.number()).into_iter().flat_map(|out| out.lane.frames());
                for frame in frames.map(|(_, body)| body.concat()).collect::<Vec<_>>() {
                    shard.redispatch_unacked_frame(peer, &frame, fx);
                }
            }
            ShardMessage::PeerUnmasked(peer, incarnation) => {
                if let Some(lane) = fx.io.lanes_out.get_mut(&peer.number()) {
                    lane.renew(incarnation);
                }
                shard.handle_peer_back(peer, now, fx);
            }
            ShardMessage::PeerForgotten(peer) => {
                shard.handle_peer_left(peer, now, fx);
                fx.io.lanes_out.remove(&peer.number());
            }
        });
    }

    /// Executes all effects that the last inputs of a node have caused.
    pub fn drain(&mut self, host: usize) {
        loop {
            let mut any = self.node_effects(host);
            any |= self.exclusive_effects(host);
            if let Some((process, now)) = self.process(host) {
                process.answer_syncs();
                let control = &mut process.control;
                let abandoned = control.holders.take_abandoned_routes(mqtt::Now(now.at));
                abandoned.iter().for_each(|change| control.interest.apply(change));
            }
            any |= self.flush_shards(host);
            any |= self.replicate(host);
            self.watch_memory(host);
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
        let Some(process) = &self.hosts[host].process else { return false };
        let (run, shards) = (process.run, process.workers.len());
        let mut any = false;
        for shard in 0..shards {
            self.store_sessions(host, shard);
            let Some(process) = &mut self.hosts[host].process else { return false };
            let is_free = process.busy_until(shard) <= self.now;
            let io = &mut process.workers[shard].io;
            let unrecorded = io.rule.iter_mut().flat_map(|rule| rule.unrecorded.drain(..));
            self.reports.extend(unrecorded.map(Report::Unrecorded));
            let messages = std::mem::take(&mut io.to_control);
            let siblings = std::mem::take(&mut io.to_siblings);
            let (from, retained) = (io.destination, std::mem::take(&mut io.retained));
            let (mut outputs, mut readable, mut drained) = (Vec::new(), Vec::new(), Vec::new());
            for (conn, slot) in io.sockets.iter_mut().enumerate() {
                let Some(socket) = slot else { continue };
                if (!socket.out.is_empty() && !socket.flow.is_write_blocked) || socket.ended.is_some() {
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
                let at = self.queue_time(host, shard, self.shards);
                self.push(at, Event::ToControl { host, run, shard, messages });
            }
            for (to, bytes) in siblings {
                let at = self.queue_time(host, shard, to.into());
                let message = ShardMessage::Forward { from, bytes: TracedBytes(bytes) };
                self.push(at, Event::ToShard { host, run, shard: to.into(), message });
            }
            for (attempt, bytes, end) in outputs {
                self.node_sends(attempt, bytes, end);
            }
            for conn in drained {
                let Some((process, now)) = self.process(host) else { break };
                process.shard_input(shard, now, |shard, _, fx| shard.on_writable(conn, fx));
                any = true;
            }
            for conn in readable {
                any |= self.read_socket(host, shard, broker::ConnId(conn));
            }
        }
        self.flush_records(host);
        any
    }

    /// Writes what has changed of a shard's sessions. Answers leave afterwards.
    fn store_sessions(&mut self, host: usize, shard: usize) {
        let Host { process: Some(process), disk, .. } = &mut self.hosts[host] else { return };
        if let Some(entry) = process.workers[shard].shard.take_session_changes() {
            assert!(disk.sessions.entry(shard).or_default().apply(&entry.bytes), "an entry fits the log");
        }
    }

    /// Gives a new process the sessions of the last one.
    pub(super) fn restore_sessions(&mut self, host: usize) {
        let (zone, sessions) = (self.zone.clone(), std::mem::take(&mut self.hosts[host].disk.sessions));
        let Some((process, now)) = self.process(host) else { return };
        for session in sessions.into_values().flat_map(StoredSessions::into_sessions) {
            let home = process.home_shard(session.client_id());
            let zone = zone.clone();
            process.shard_input(home, now, |shard, now, fx| shard.restore_session(session, zone, now, fx));
        }
    }

    /// Sends the new records to the disk, with the tickets of the shards that wait for them.
    fn flush_records(&mut self, host: usize) {
        let Host { process: Some(process), disk, .. } = &mut self.hosts[host] else { return };
        let run = process.run;
        let records = std::mem::take(&mut process.control.store.unsynced);
        let is_synced = process.workers.iter().any(|worker| !worker.io.delayed.is_empty());
        let mut tickets = Vec::new();
        for (shard, worker) in process.workers.iter_mut().enumerate() {
            worker.io.delayed.drain(..).for_each(|(key, message)| disk.delayed.insert(key, message, self.now));
            tickets.extend(worker.io.storing.drain(..).map(|ticket| (shard, ticket)));
        }
        if !records.is_empty() || !tickets.is_empty() {
            let last = self.queues.entry((host, self.shards, usize::MAX)).or_default();
            *last = (self.now + self.rng.random_range(1..8)).max(*last);
            let at = *last;
            self.push(at, Event::Stored { host, run, records, tickets, is_synced });
        }
    }

    /// Creates and dials missing data lanes, and sends the output of all lanes.
    fn flush_lanes(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let (run, epoch, at) = (process.run, process.lane_epoch(self.now), self.now);
        let mut slots: Vec<_> = process.control.serving.keys().map(|peer| (*peer, 0)).collect();
        slots.iter_mut().for_each(|(peer, slot)| *slot = process.control.slot(*peer));
        let (mut dials, mut sends) = (Vec::new(), Vec::new());
        for (shard, worker) in process.workers.iter_mut().enumerate() {
            let io = &mut worker.io;
            for (peer, slot) in &slots {
                let lane = io.lanes_out.entry(*slot).or_insert_with(|| {
                    let mut lane = Lane::new(epoch, LANE_LIMITS);
                    lane.update_peer_incarnation(process.control.serving[peer]);
                    LaneOut { peer: *peer, lane, stream: None, dialling: false, retry_at: at }
                });
                if lane.stream.is_none() && !lane.dialling && lane.retry_at <= at {
                    lane.dialling = true;
                    dials.push((shard, *slot));
                }
            }
            let out =
                io.lanes_out.iter_mut().map(|(slot, l)| (l.stream, Role::LaneOut { shard, slot: *slot }, &mut l.lane));
            let ins = io
                .lanes_in
                .iter_mut()
                .map(|((peer, lane), l)| (l.stream, Role::LaneIn { shard, peer: *peer, lane: *lane }, &mut l.lane));
            for (stream, role, lane) in out.chain(ins) {
                let Some(stream) = stream.filter(|_| lane.has_output()) else { continue };
                let mut all = Vec::new();
                while !lane.to_write().is_empty() {
                    all.extend_from_slice(lane.to_write());
                    lane.wrote(lane.to_write().len());
                }
                if !all.is_empty() {
                    sends.push((stream, role, all));
                }
            }
        }
        for (shard, slot) in dials {
            let delay = self.network.delay(&mut self.rng) * 2;
            self.push(self.now + delay, Event::LaneDialled { host, run, shard, slot, timed_out: false });
        }
        for (stream, role, bytes) in sends {
            if let Some(end) = self.network.end_index(stream, host, run, role) {
                self.send(stream, 1 - end, Segment::Data(bytes));
            }
        }
    }

    /// Schedules a wake-up for the earliest timer of a node.
    fn schedule_wake(&mut self, host: usize) {
        let now = self.now;
        let Some(process) = &mut self.hosts[host].process else { return };
        let Some(at) = process.wake_at().map(|at| at.max(now)) else { return };
        if process.wake.is_none_or(|wake| wake > at) {
            process.wake = Some(at);
            let run = process.run;
            self.push(at, Event::Wake { host, run });
        }
    }
}
