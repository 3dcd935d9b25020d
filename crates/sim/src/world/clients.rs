//! Connections between clients and nodes, from both ends.

use broker::ConnInfo;
use mqtt::Packet;
use mqtt::session::OutputBuffer;
use rand::RngExt;

use super::{ClientStream, Event, EventKey, World};
use crate::shard_io::Socket;
use crate::traffic;

impl World {
    /// Lets a client connect to a node. Its former connection is abandoned.
    pub fn connect(&mut self, client: usize, host: usize, clean: bool) {
        let host = if self.keeps_sessions { client % self.hosts.len() } else { host };
        self.last_id += 1;
        let attempt = self.last_id;
        // A client that stays with its node can only have one session.
        if let Some(clean) = self.clients[client].unanswered.filter(|clean| *clean || !self.keeps_sessions) {
            self.oracle.connect_abandoned(client, clean, self.now);
        }
        let bytes = self.clients[client].connect(attempt, host, clean);
        self.oracle.sessions[client].nodes.insert(host, u64::MAX);
        self.log(|| format!("c{client} connects to n{host}{}", if clean { " clean" } else { "" }));
        let run = self.hosts[host].run;
        let (greeting, last_arrival) = (Vec::new(), [0; 2]);
        let stream = ClientStream { client, host, run, shard: None, greeting, last_arrival };
        self.client_streams.insert(attempt, stream);
        if self.hosts[host].process.is_none() {
            return self.break_client_stream(attempt);
        }
        self.client_sends(attempt, bytes, false, 0);
    }

    /// Sends bytes of a client, after a pause.
    pub fn client_sends(&mut self, attempt: u64, bytes: Vec<u8>, end: bool, pause: u64) {
        let delay = self.rng.random_range(1..4) + pause;
        let now = self.now;
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        stream.last_arrival[0] = stream.last_arrival[0].max(now + delay);
        let at = stream.last_arrival[0];
        self.push(at, Event::ToNode { attempt, bytes, end });
    }

    /// Sends bytes of a node to a client.
    pub(super) fn node_sends(&mut self, attempt: u64, bytes: Vec<u8>, end: bool) {
        let delay = self.rng.random_range(1..4);
        let now = self.now;
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        stream.last_arrival[1] = stream.last_arrival[1].max(now + delay);
        let at = stream.last_arrival[1];
        self.push(at, Event::ToClient { attempt, bytes, end });
    }

    /// Breaks a client's connection. Bytes in flight are lost.
    pub fn break_client_stream(&mut self, attempt: u64) {
        let now = self.now;
        for key in self.events_of(attempt) {
            self.events.remove(&key);
        }
        self.push(now + 1, Event::ToNode { attempt, bytes: Vec::new(), end: true });
        self.push(now + 1, Event::ToClient { attempt, bytes: Vec::new(), end: true });
    }

    fn events_of(&self, attempt: u64) -> Vec<EventKey> {
        let of = |event: &Event| match event {
            Event::ToNode { attempt: of, .. } | Event::ToClient { attempt: of, .. } => *of == attempt,
            _ => false,
        };
        self.events.iter().filter(|(_, event)| of(event)).map(|(key, _)| *key).collect()
    }

    pub(super) fn node_receives(&mut self, attempt: u64, bytes: &[u8], end: bool) {
        let Some(stream) = self.client_streams.get(&attempt) else { return };
        let (host, client) = (stream.host, stream.client);
        if !self.runs(host, stream.run) {
            return;
        }
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        match stream.shard {
            None if end => {}
            None => {
                stream.greeting.extend_from_slice(bytes);
                let id = self.clients[client].id.clone();
                self.accept(attempt, &id);
            }
            Some(shard) => {
                let Some((process, now)) = self.process(host) else { return };
                let io = &mut process.workers[shard].io;
                let Some(conn) = io.conn_of(attempt) else { return };
                if end {
                    process.shard_input(shard, now, |shard, now, fx| shard.closed(conn, now, fx));
                    process.workers[shard].io.sockets[conn.0 as usize] = None;
                } else if let Some(socket) = &mut io.sockets[conn.0 as usize] {
                    socket.input.extend_from_slice(bytes);
                }
            }
        }
        self.drain(host);
    }

    /// Decodes the CONNECT of a new connection, and passes the connection to the client's home shard.
    fn accept(&mut self, attempt: u64, id: &str) {
        let Some(stream) = self.client_streams.get_mut(&attempt) else { return };
        let (host, greeting) = (stream.host, std::mem::take(&mut stream.greeting));
        let frame = mqtt::frame(&greeting, 1 << 20).expect("clients send packets").expect("in one piece");
        let Ok(connect) = mqtt::packet::Connect::decode(frame.body) else {
            unreachable!("the CONNECT is valid")
        };
        let zone = self.zone.clone();
        let Some((process, now)) = self.process(host) else { return };
        let shard = process.home_shard(id);
        let conn = process.workers[shard].io.add_socket(Socket {
            attempt,
            version: connect.version,
            input: greeting[frame.length..].to_vec(),
            out: OutputBuffer::default(),
            paused: false,
            ended: false,
        });
        let info = ConnInfo {
            client_id: id.to_owned(),
            assigned: false,
            peer: std::net::SocketAddr::from(([127, 0, 0, 1], 1)),
            listener: broker::Endpoint::named("mqtt:tcp:external"),
            zone,
            grant: None,
            proof: None,
            will_verdict: None,
        };
        process.shard_input(shard, now, |shard, now, fx| shard.connect(conn, &connect, info, now, fx));
        if let Some(stream) = self.client_streams.get_mut(&attempt) {
            stream.shard = Some(shard);
        }
    }

    /// Gives the received packets of a connection to its shard. Returns true if there were any.
    pub(super) fn read_socket(&mut self, host: usize, shard: usize, conn: broker::ConnId) -> bool {
        let mut any = false;
        loop {
            let Some(process) = &mut self.hosts[host].process else { return any };
            let slot = process.workers[shard].io.sockets.get_mut(conn.0 as usize);
            let Some(socket) = slot.and_then(Option::as_mut) else { return any };
            if socket.paused || socket.ended {
                return any;
            }
            let (input, version) = (std::mem::take(&mut socket.input), socket.version);
            let attempt = socket.attempt;
            let Some(frame) = mqtt::frame(&input, 1 << 20).expect("clients send packets") else {
                socket.input = input;
                return any;
            };
            socket.input = input[frame.length..].to_vec();
            any = true;
            let packet = Packet::decode(version, &frame).expect("clients send valid packets");
            let published = match &packet {
                Packet::Publish(publish) => traffic::number_of(publish.payload),
                _ => None,
            };
            if let Some(message) = published {
                traffic::node_receives(self, host, message, attempt);
            }
            let Some((process, now)) = self.process(host) else { return any };
            process.shard_input(shard, now, |shard, now, fx| shard.packet(conn, packet, now, fx));
            if let (Some(message), Some(process)) = (published, &self.hosts[host].process)
                && let Some(known) = self.oracle.messages.get_mut(&message)
                && known.retain
            {
                let stamp = process.control.store.retained.stamp(&known.topic);
                known.stamp = stamp.map(|stamp| (process.identity().cluster, stamp));
            }
        }
    }

    pub(super) fn client_receives(&mut self, attempt: u64, bytes: &[u8], end: bool) {
        let Some(stream) = self.client_streams.get(&attempt) else { return };
        let client = stream.client;
        let is_current =
            |world: &World| world.clients[client].conn.as_ref().is_some_and(|conn| conn.attempt == attempt);
        if is_current(self) && !bytes.is_empty() {
            traffic::client_receives(self, client, attempt, bytes);
        }
        if end {
            self.client_streams.remove(&attempt);
            if is_current(self) {
                self.clients[client].conn = None;
                traffic::connection_lost(self, client);
            }
        }
    }
}
