//! Connections between clients and nodes, from both ends.

use std::sync::Arc;

use broker::{ConnId, ConnInfo, ConnectionEffects, ConnectionEndCause, DropReason, PacketInput, Zone};
use mqtt::packet::{Ack, AckKind};
use mqtt::session::OutputBuffer;
use mqtt::{Packet, Version};

use super::{ClientStream, Event, Report, World};
use crate::flow::Flow;
use crate::process::Worker;
use crate::shard_io::Socket;

impl World {
    /// Opens a connection about which the world gives [`Report`]s. `connect` makes the CONNECT for the number of the attempt.
    pub fn open(&mut self, host: usize, zone: Arc<Zone>, connect: impl FnOnce(u64) -> Vec<u8>) {
        self.last_id += 1;
        let (attempt, connect) = (self.last_id, connect(self.last_id));
        let stream = ClientStream { zone, host, run: self.hosts[host].run, ..ClientStream::default() };
        self.client_streams.insert(attempt, stream);
        if self.hosts[host].process.is_none() {
            return self.break_client_stream(attempt);
        }
        self.client_sends(attempt, connect, false, 0);
    }

    /// The same for a client with its own listener or login. Returns the number of the attempt.
    pub fn open_as(&mut self, host: usize, info: ConnInfo, connect: Vec<u8>) -> u64 {
        let attempt = self.last_id + 1;
        self.open(host, info.zone.clone(), |_| connect);
        self.client_streams.entry(attempt).and_modify(|stream| stream.info = Some(info));
        attempt
    }

    /// Sends bytes of a client, after a pause.
    pub fn client_sends(&mut self, attempt: u64, bytes: Vec<u8>, end: bool, pause: u64) {
        let delay = self.draw_ms(1..=3) + pause;
        let now = self.now;
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        stream.last_arrival[0] = stream.last_arrival[0].max(now + delay);
        let at = stream.last_arrival[0];
        self.push(at, Event::ToNode { attempt, bytes, end });
    }

    /// Sends bytes of a node to a client.
    pub(super) fn node_sends(&mut self, attempt: u64, bytes: Vec<u8>, cause: Option<ConnectionEndCause>) {
        let delay = self.draw_ms(1..=3);
        let now = self.now;
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        stream.last_arrival[1] = stream.last_arrival[1].max(now + delay);
        let at = stream.last_arrival[1];

        // A refusal counts even if the client has left, and repeats the message on its next connection.
        for packet in packets(if stream.unanswered.is_empty() { &[] } else { &bytes }) {
            if let Packet::Ack(Ack { kind: AckKind::Puback | AckKind::Pubrec, packet_id, reason, .. }) = packet {
                let refused = stream.unanswered.remove(&packet_id).filter(|_| reason.is_error());
                self.reports.extend(refused.map(Report::Refused));
            }
        }
        let host = stream.host;
        self.reports.push_back(cause.map_or(Report::Served { host }, |cause| Report::Closed { attempt, cause }));
        self.push(at, Event::ToClient { attempt, bytes, end: cause.is_some() });
    }

    /// Breaks a client's connection. Bytes in flight are lost.
    pub fn break_client_stream(&mut self, attempt: u64) {
        let at = self.now + u64::from(!self.is_instant);
        self.events.retain(|_, event| match **event {
            Event::ToNode { attempt: of, .. } | Event::ToClient { attempt: of, .. } => of != attempt,
            _ => true,
        });
        self.client_streams.entry(attempt).and_modify(|stream| stream.is_break_pending = true);
        self.push(at, Event::ToNode { attempt, bytes: Vec::new(), end: true });
        self.push(at, Event::ToClient { attempt, bytes: Vec::new(), end: true });
    }

    pub(super) fn node_receives(&mut self, attempt: u64, bytes: &[u8], end: bool) {
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        stream.is_break_pending &= !end;
        let ClientStream { host, run, shard, .. } = *stream;
        if !self.runs(host, run) {
            return;
        }
        match shard {
            None if end => {}
            None if !self.admits_clients(host) => self.break_client_stream(attempt),
            None => self.accept(attempt, bytes),
            Some(shard) => {
                let Some((process, now)) = self.process(host) else { return };
                let io = &mut process.workers[shard].io;
                let Some(conn) = io.conn_of(attempt) else { return };
                if let Some(socket) = &mut io.sockets[conn.0 as usize] {
                    socket.input.extend_from_slice(bytes);
                    socket.flow.has_eof |= end;
                    if !bytes.is_empty() {
                        socket.flow.received_at = now.at;
                    }
                }
                if bytes.first() == Some(&(mqtt::packet::kind::PINGREQ << 4)) {
                    let answer = move |world: &mut World, host| world.answer_waiting_pings(host, shard, attempt);
                    self.call_at(self.now + broker::PING_WAIT_MS, host, Some(shard), answer);
                }
                self.notice_eof(host, shard, conn);
            }
        }
        self.drain(host);
    }

    fn answer_waiting_pings(&mut self, host: usize, shard: usize, attempt: u64) {
        let Some((process, now)) = self.process(host) else { return };
        let io = &process.workers[shard].io;
        let Some(conn) = io.conn_of(attempt) else { return };
        let Some(input) = io.sockets[conn.0 as usize].as_ref().map(|socket| socket.input.clone()) else { return };
        let others =
            process.shard_input(shard, now, |shard, now, fx| shard.handle_waiting_pings(conn, &input, now, fx));
        self.keep_input(host, shard, conn, &others);
        self.notice_eof(host, shard, conn);
    }

    /// Ends a connection that its client has closed, once the shard has taken all its packets.
    fn notice_eof(&mut self, host: usize, shard: usize, conn: ConnId) {
        let Some((process, now)) = self.process(host) else { return };
        let socket = process.workers[shard].io.sockets[conn.0 as usize].as_ref();
        let closed = socket.filter(|it| it.flow.has_eof && it.input.is_empty() && it.ended.is_none());
        let Some(attempt) = closed.map(|socket| socket.attempt) else { return };
        process.shard_input(shard, now, |shard, now, fx| shard.handle_connection_closed(conn, now, fx));
        process.workers[shard].io.sockets[conn.0 as usize] = None;
        self.reports.push_back(Report::EndSeen { attempt });
    }

    /// Decodes the CONNECT of a new connection, and passes the connection to the client's home shard.
    fn accept(&mut self, attempt: u64, greeting: &[u8]) {
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        let host = stream.host;
        let frame = mqtt::frame(greeting, 1 << 20).expect("clients send packets").expect("in one piece");
        let Ok(connect) = mqtt::packet::Connect::decode(frame.body) else { unreachable!("the CONNECT is valid") };
        let (id, zone, info) = (connect.client_id, stream.zone.clone(), stream.info.take());
        let arrived_at = mqtt::Now(stream.last_arrival[0].min(self.now));
        let Some((process, now)) = self.process(host) else { return };
        if control::memory::refuses_connect(process.memory.budget().pressure(), connect.clean_start) {
            let mut out = OutputBuffer::default();
            mqtt::session::refuse_connect(&connect, mqtt::Reason::ServerBusy, &mut out);
            // No process reads from the connection any more.
            self.client_streams.entry(attempt).and_modify(|stream| stream.run = 0);
            return self.node_sends(attempt, out.take_bytes(), Some(ConnectionEndCause::Overload));
        }
        let shard = process.home_shard(id);
        let conn = process.workers[shard].io.add_socket(Socket {
            attempt,
            version: connect.version,
            order_key: pipeline::order_key(id.as_bytes()),
            input: greeting[frame.length..].to_vec(),
            out: OutputBuffer::default(),
            paused: false,
            flow: Flow { received_at: now.at, ..Flow::default() },
            blocked_since: None,
            quorum_wait: zone.session_quorum_wait,
            ended: None,
        });
        let info = info.unwrap_or_else(|| ConnInfo {
            client_id: id.to_owned(),
            assigned: false,
            peer: std::net::SocketAddr::from(([127, 0, 0, 1], 1)),
            listener: broker::Endpoint::from_listener_id("mqtt:tcp:external"),
            zone,
            grant: None,
            proof: None,
        });
        process.shard_input(shard, now, |shard, now, fx| {
            shard.handle_connect(conn, &connect, info, arrived_at, now, fx);
            if fx.control.has_peers() && connect.session_expiry().map_or(!connect.clean_start, |seconds| seconds > 0) {
                fx.hold_until_routed(conn);
            }
        });
        if let Some(stream) = self.client_streams.get_mut(&attempt) {
            stream.shard = Some(shard);
            self.reports.push_back(Report::ConnectRead { attempt });
        }
    }

    /// Gives the received packets of a connection to its shard. Returns true if there were any.
    pub(super) fn read_socket(&mut self, host: usize, shard: usize, conn: ConnId) -> bool {
        let mut any = false;
        loop {
            let Some(process) = &mut self.hosts[host].process else { return any };
            let slot = process.workers[shard].io.sockets.get_mut(conn.0 as usize);
            let Some(socket) = slot.and_then(Option::as_mut) else { return any };
            if socket.paused || socket.ended.is_some() {
                self.notice_eof(host, shard, conn);
                return any;
            }
            let (input, version) = (std::mem::take(&mut socket.input), socket.version);
            let Some(frame) = mqtt::frame(&input, usize::MAX).expect("clients send packets") else {
                socket.input = input;
                self.notice_eof(host, shard, conn);
                return any;
            };
            let packet = Packet::decode(version, &frame).expect("clients send valid packets");
            if !socket.flow.passes(&packet)
                || self.awaits_memory(host, shard, conn, &packet)
                || self.awaits_buffer(host, shard, conn, &packet)
            {
                self.keep_input(host, shard, conn, &input);
                return any;
            }
            any = true;
            let bytes = if self.has_bursts { &input } else { &input[..frame.length] };
            let used = self.take_packets(host, shard, conn, packet, PacketInput { bytes, packet: frame.length });
            self.keep_input(host, shard, conn, &input[used..]);
        }
    }

    fn keep_input(&mut self, host: usize, shard: usize, conn: ConnId, rest: &[u8]) {
        let Some(process) = &mut self.hosts[host].process else { return };
        process.workers[shard].io.sockets[conn.0 as usize].iter_mut().for_each(|socket| socket.input = rest.to_vec());
    }

    /// Returns true if a PUBLISH has to wait, as the buffer of its rule takes no records. After `session_quorum_wait` the shard refuses
    /// it. Every second connection runs into a full buffer instead, like a message whose record the node has not foreseen.
    fn awaits_buffer(&mut self, host: usize, shard: usize, conn: ConnId, packet: &Packet<'_>) -> bool {
        let Some(Worker { shard, io }) = self.hosts[host].process.as_mut().map(|process| &mut process.workers[shard])
        else {
            return false;
        };
        let (Some(rule), Some(socket), Packet::Publish(publish)) = (&io.rule, &mut io.sockets[conn.0 as usize], packet)
        else {
            return false;
        };
        let backpressure = rule.backpressure(shard, publish.topic, socket.order_key);
        let is_full = backpressure == Some(DropReason::BufferFull);
        let backpressure = backpressure.filter(|_| !is_full || conn.0.is_multiple_of(2));
        socket.blocked_since = backpressure.map(|_| socket.blocked_since.unwrap_or(self.now));
        let waits = socket.blocked_since.is_some_and(|since| {
            shard.raft_log().may_wait_for_buffer(socket.quorum_wait, mqtt::Now(since), mqtt::Now(self.now))
        });
        shard.refuse_next_publish(backpressure.filter(|_| !waits));
        self.reports.extend((is_full && !waits).then_some(Report::BufferFull));
        waits
    }

    /// Gives a shard a packet, and the rest of its burst. Returns the length of all of them.
    fn take_packets(
        &mut self,
        host: usize,
        shard: usize,
        conn: ConnId,
        packet: Packet<'_>,
        input: PacketInput<'_>,
    ) -> usize {
        let PacketInput { bytes, packet: mut used } = input;
        let Some((process, now)) = self.process(host) else { return used };
        let is_refused = process.shard_input(shard, now, |shard, now, fx| {
            let received_at = fx.io.socket(conn).flow.received_at;
            shard.handle_late_input(conn, || now.0 - received_at, fx);
            let refused = shard.stats().durable_refused;
            used += shard.handle_packets(conn, packet, input, now, fx);
            shard.stats().durable_refused > refused
        });
        // Before 5.0 a refusal ends the connection.
        let socket = process.workers[shard].io.sockets[conn.0 as usize].as_ref();
        let Some(attempt) = socket.filter(|socket| socket.version == Version::V5).map(|it| it.attempt) else {
            return used;
        };
        for packet in packets(&bytes[..used]) {
            let Packet::Publish(publish) = packet else { break };
            if is_refused {
                self.reports.push_back(Report::Refused(publish.payload.to_vec()));
            } else if let Some(stream) = self.client_streams.get_mut(&attempt) {
                stream.unanswered.insert(publish.packet_id, publish.payload.to_vec());
            }
        }
        used
    }

    pub(super) fn client_receives(&mut self, attempt: u64, bytes: &[u8], end: bool) {
        if self.client_streams.contains_key(&attempt) {
            self.reports.push_back(Report::Arrived { attempt, bytes: bytes.to_vec(), is_end: end });
        }
        if end && !self.client_streams.get(&attempt).is_some_and(|stream| stream.is_break_pending) {
            self.client_streams.remove(&attempt);
        }
    }
}

/// Decodes whole packets of MQTT 5.0.
fn packets(mut bytes: &[u8]) -> impl Iterator<Item = Packet<'_>> {
    std::iter::from_fn(move || {
        let frame = mqtt::frame(bytes, usize::MAX).ok()??;
        bytes = &bytes[frame.length..];
        Packet::decode(Version::V5, &frame).ok()
    })
}
