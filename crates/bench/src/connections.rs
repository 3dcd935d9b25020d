//! Many client connections in one epoll loop. This file moves bytes and cuts them into packets; the implementor of [`Callbacks`]
//! decides what to send.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::read_buffer::{Input, LARGE_BYTES, ReadBuffers};
use crate::socket_options;
use crate::stream::{Layers, Stream};
use crate::wire::{Ack, Packet, Version, ack, split};

/// Empty output buffers that are kept for reuse.
const SPARE_BUFFERS: usize = 256;
pub(crate) const NOT_MQTT: &str = "the broker sent something that is not MQTT";

/// Reacts to the events of all connections. [`Connections::dial`] returns the id of a connection. After `closed` the id may be
/// used again.
pub trait Callbacks {
    /// A packet has arrived.
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>);
    /// The connection has ended; `why` is a text for users.
    fn closed(&mut self, connections: &mut Connections, id: usize, why: &str);
}

struct Connection {
    stream: Stream,
    /// Start of an incomplete packet.
    partial: Input,
    out: Vec<u8>,
    /// Bytes of `out` that are sent.
    written: usize,
    state: State,
    /// The id is in [`Connections::unflushed`].
    is_unflushed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Dialing,
    Open,
    /// Closes once its output is sent.
    Closing,
}

/// The address of the broker, and how to connect.
#[derive(Clone)]
pub struct Target {
    /// The broker, or the nodes of a cluster; never empty.
    pub addresses: Vec<SocketAddr>,
    /// MQTT version of all connections.
    pub version: Version,
    /// Protocols between TCP and MQTT.
    pub layers: Layers,
    /// Own addresses, used in turn. Each provides about 28,000 ports. If empty, the kernel chooses the address.
    pub sources: Vec<IpAddr>,
}

/// All connections of a load generator.
pub struct Connections {
    target: Target,
    poll: Poll,
    connections: Vec<Option<Connection>>,
    free_ids: Vec<usize>,
    /// Ids that become free after the current turn.
    closed_ids: Vec<usize>,
    /// Connections that may have output to send.
    unflushed: Vec<usize>,
    /// Connections that may have more input than was read in the last turn.
    unread: Vec<usize>,
    spare: Vec<Vec<u8>>,
    /// Takes the output for connections that have ended.
    sink: Vec<u8>,
    read_buffers: ReadBuffers,
    dialed: usize,
    open: usize,
    start: Instant,
    read_at: u64,
}

impl Connections {
    /// Creates a generator without connections.
    pub fn new(target: Target) -> io::Result<Connections> {
        Ok(Connections {
            target,
            poll: Poll::new()?,
            connections: Vec::new(),
            free_ids: Vec::new(),
            closed_ids: Vec::new(),
            unflushed: Vec::new(),
            unread: Vec::new(),
            spare: Vec::new(),
            sink: Vec::new(),
            read_buffers: ReadBuffers::default(),
            dialed: 0,
            open: 0,
            start: Instant::now(),
            read_at: 0,
        })
    }

    /// MQTT version of all connections.
    pub fn version(&self) -> Version {
        self.target.version
    }

    /// Nanoseconds since the start. Timestamps in payloads use this clock.
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Time at which the packet was read that is being handled.
    pub fn read_at(&self) -> u64 {
        self.read_at
    }

    /// Number of connections that are open.
    pub fn open(&self) -> usize {
        self.open
    }

    /// Starts a connection to the address with this index, modulo their number. Errors of the local host (no port, no descriptor)
    /// are returned; others are reported to `closed`.
    pub fn dial(&mut self, address: usize) -> io::Result<usize> {
        let address = self.target.addresses[address % self.target.addresses.len()];
        let socket = socket2::Socket::new(
            socket2::Domain::for_address(address),
            socket2::Type::STREAM.nonblocking().cloexec(),
            Some(socket2::Protocol::TCP),
        )?;
        socket.set_tcp_nodelay(true)?;
        if !self.target.sources.is_empty() {
            let source = self.target.sources[self.dialed % self.target.sources.len()];
            socket_options::choose_port_late(&socket);
            socket.bind(&SocketAddr::new(source, 0).into())?;
        }
        self.dialed += 1;
        match socket.connect(&address.into()) {
            Ok(()) => {}
            // EINPROGRESS: the poll reports the result.
            Err(e) if e.raw_os_error() == Some(115) || e.kind() == io::ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
        let mut tcp = TcpStream::from_std(socket.into());
        let id = self.free_ids.pop().unwrap_or(self.connections.len());
        self.poll.registry().register(&mut tcp, Token(id), Interest::READABLE | Interest::WRITABLE)?;
        let stream = Stream::new(tcp, address, &self.target.layers)?;
        let (partial, out) = (Input::default(), Vec::new());
        let connection = Connection { stream, partial, out, written: 0, state: State::Dialing, is_unflushed: false };
        if id == self.connections.len() {
            self.connections.push(Some(connection));
        } else {
            self.connections[id] = Some(connection);
        }
        Ok(id)
    }

    /// Returns the output buffer of a connection. Its content is sent in the next turn, or dropped if the connection has ended.
    pub fn out(&mut self, id: usize) -> &mut Vec<u8> {
        let Some(Some(connection)) = self.connections.get_mut(id) else {
            self.sink.clear();
            return &mut self.sink;
        };
        if !connection.is_unflushed {
            connection.is_unflushed = true;
            self.unflushed.push(id);
        }
        if connection.out.capacity() == 0 {
            connection.out = self.spare.pop().unwrap_or_default();
            connection.out.clear();
        }
        &mut connection.out
    }

    /// Sends a packet. A large one is written at once if no output waits, so that it need not be copied.
    pub fn send(&mut self, id: usize, mut packet: &[u8]) {
        if packet.len() >= LARGE_BYTES
            && let Some(Some(connection)) = self.connections.get_mut(id)
            && connection.out.is_empty()
        {
            // After an error the next flush fails too, and reports it.
            packet = &packet[connection.stream.write(packet).unwrap_or(0)..];
        }
        self.out(id).extend_from_slice(packet);
    }

    /// Sends the acknowledgement that a packet calls for. Returns false if it calls for none.
    pub fn acknowledge(&mut self, id: usize, packet: &Packet<'_>) -> bool {
        let (kind, packet_id) = match *packet {
            Packet::Publish { qos: 1, id, .. } => (Ack::PubAck, id),
            Packet::Publish { qos: 2, id, .. } => (Ack::PubRec, id),
            Packet::Ack { kind: Ack::PubRec, id, reason: ..0x80 } => (Ack::PubRel, id),
            Packet::Ack { kind: Ack::PubRel, id, .. } => (Ack::PubComp, id),
            _ => return false,
        };
        ack(self.out(id), kind, packet_id);
        true
    }

    /// Closes a connection once its output is sent. `closed` is not called for it.
    pub fn close(&mut self, id: usize) {
        self.out(id);
        if let Some(Some(connection)) = self.connections.get_mut(id) {
            connection.state = State::Closing;
        }
    }

    /// Closes a connection at once. `closed` is not called for it.
    pub fn abort(&mut self, id: usize) {
        let Some(connection) = self.connections.get_mut(id).and_then(Option::take) else { return };
        self.closed_ids.push(id);
        self.open -= usize::from(connection.state != State::Dialing);
    }

    /// Sends all output, waits up to `wait` for the network, and handles the input. Returns the number of connections with input.
    pub fn turn(&mut self, events: &mut Events, wait: Duration, callbacks: &mut impl Callbacks) -> io::Result<usize> {
        self.flush(callbacks);
        let wait = if self.unread.is_empty() { wait } else { Duration::ZERO };
        match self.poll.poll(events, Some(wait)) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            outcome => outcome?,
        }
        // The kernel may wake a thread of the broker on this core. Behind a busy poll it would wait for the next scheduler tick.
        if wait.is_zero() && events.is_empty() && self.unread.is_empty() {
            std::thread::yield_now();
        }
        let mut with_input = 0;
        for id in std::mem::take(&mut self.unread) {
            with_input += 1;
            self.read(id, callbacks);
        }
        for event in events.iter() {
            let id = event.token().0;
            if event.is_writable() {
                self.writable(id, callbacks);
            }
            if event.is_readable() || event.is_error() {
                with_input += 1;
                self.read(id, callbacks);
            }
            // The end of the stream gets no event of its own if it has come with data.
            if event.is_read_closed() {
                self.read(id, callbacks);
            }
        }
        self.free_ids.append(&mut self.closed_ids);
        Ok(with_input)
    }

    fn writable(&mut self, id: usize, callbacks: &mut impl Callbacks) {
        let Some(Some(connection)) = self.connections.get_mut(id) else { return };
        if connection.state == State::Dialing {
            let Some(tcp) = connection.stream.tcp() else { return self.end(id, callbacks, "refused") };
            match tcp.take_error() {
                Ok(None) if tcp.peer_addr().is_ok() => {}
                Ok(None) => return,
                Ok(Some(e)) | Err(e) => return self.end(id, callbacks, &e.to_string()),
            }
            connection.state = State::Open;
            self.open += 1;
            // Output may have waited for this.
            self.out(id);
        } else if !connection.is_unflushed
            && (connection.written < connection.out.len() || connection.stream.may_hold_more())
        {
            connection.is_unflushed = true;
            self.unflushed.push(id);
        }
    }

    fn end(&mut self, id: usize, callbacks: &mut impl Callbacks, why: &str) {
        let Some(Some(Connection { state, .. })) = self.connections.get(id) else { return };
        let was_closing = *state == State::Closing;
        self.abort(id);
        if !was_closing {
            callbacks.closed(self, id, why);
        }
    }

    fn flush(&mut self, callbacks: &mut impl Callbacks) {
        for id in std::mem::take(&mut self.unflushed) {
            let Some(Some(connection)) = self.connections.get_mut(id) else { continue };
            connection.is_unflushed = false;
            if connection.state == State::Dialing {
                continue;
            }
            match connection.flush() {
                Ok(false) => {}
                Ok(true) => {
                    let mut sent = std::mem::take(&mut connection.out);
                    connection.written = 0;
                    let is_closing = connection.state == State::Closing;
                    if self.spare.len() < SPARE_BUFFERS && sent.capacity() > 0 {
                        sent.clear();
                        self.spare.push(sent);
                    }
                    if is_closing {
                        self.end(id, callbacks, "left");
                    }
                }
                Err(e) => self.end(id, callbacks, &e.to_string()),
            }
        }
    }

    fn read(&mut self, id: usize, callbacks: &mut impl Callbacks) {
        let mut more = true;
        for _ in 0..4 {
            more = self.read_once(id, callbacks);
            if !more {
                break;
            }
        }
        if more {
            // The poll is edge-triggered and will not report the rest, so it is read in the next turn.
            self.unread.push(id);
        }
    }

    /// Reads once and handles the packets. Returns true if there may be more input.
    fn read_once(&mut self, id: usize, callbacks: &mut impl Callbacks) -> bool {
        let version = self.target.version;
        let Some(Some(connection)) = self.connections.get_mut(id) else { return false };
        if connection.state == State::Dialing {
            return false;
        }
        let mut input = self.read_buffers.lend(&mut connection.partial);
        let outcome = connection.stream.read(input.space());
        if !connection.is_unflushed && connection.written < connection.out.len() {
            // This read may have completed the TLS or WebSocket handshake, so that waiting output can be sent.
            connection.is_unflushed = true;
            self.unflushed.push(id);
        }
        let (more, mut failure) = match outcome {
            Ok(0) => (false, Some("closed by the broker".to_owned())),
            Ok(read) => (input.advance(read) || connection.stream.may_hold_more(), None),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => (false, None),
            Err(e) => (false, Some(e.to_string())),
        };
        self.read_at = self.now();
        let mut used = 0;
        while failure.is_none() {
            match split(&input.bytes()[used..], version) {
                Ok(Some((packet, length))) => {
                    callbacks.packet(self, id, packet);
                    used += length;
                }
                Ok(None) => break,
                Err(_) => failure = Some(NOT_MQTT.to_owned()),
            }
        }
        let rest = self.read_buffers.take_back(input, used);
        if let Some(why) = failure {
            self.end(id, callbacks, &why);
            return false;
        }
        if let Some(Some(connection)) = self.connections.get_mut(id) {
            connection.partial = rest;
        }
        more
    }
}

impl Connection {
    /// Writes as much output as the socket takes. Returns true if nothing is left.
    fn flush(&mut self) -> io::Result<bool> {
        loop {
            if !self.stream.flush()? {
                return Ok(false);
            }
            if self.written == self.out.len() {
                return Ok(true);
            }
            match self.stream.write(&self.out[self.written..]) {
                Ok(n) => self.written += n,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }
}
