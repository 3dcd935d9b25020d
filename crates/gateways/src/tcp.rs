//! The TCP driver of STOMP: its listening sockets, and a state machine for each connection.
//!
//! Only sessions count towards the listener's `max_connections`. Unauthenticated connections are evicted to make room for
//! new ones.

mod client;
mod handshakes;
mod unverified;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use config::gateways::Stomp;
use mio::{Events, Interest, Registry, Token};
use mqtt::{Now, Reason};
use net::listen::ListenSocket;
use net::socket::Socket;
use node::Node;
use node::listeners::GatewayListener;
use protocols::session::{EndReason, Event, SessionId, Sessions};
use protocols::stomp::Connection;
use protocols::timers::Timers;
use slab::Slab;

use crate::pipes::Pipes;
use crate::thread::{self, Driver, GatewayHandle, WAKE};
use client::{Client, ConnectionOrigin};
use handshakes::{HandshakeJob, HandshakeThread};
use unverified::UnverifiedClients;

const ACCEPTS_PER_TURN: usize = 64;
/// Milliseconds until the next attempt if no connection can be accepted.
const ACCEPT_PAUSE_MS: u64 = 20;
/// Maximum number of bytes for one read. `TURN_BYTES` limits all reads in one iteration of the event loop.
const READ_BYTES: usize = 32 << 10;
const TURN_BYTES: usize = 256 << 10;
/// The limit on unauthenticated connections is the listener's `max_connections`, clamped to this range.
const UNVERIFIED_MAX: (u64, u64) = (512, 8_192);
/// Maximum memory of all connections together. Above it, the largest connection is closed.
const BYTES_MAX: usize = 512 << 20;
/// Milliseconds between two warnings of one kind.
const WARNING_MS: u64 = 60_000;

/// Starts the thread of the STOMP gateway.
pub fn start(
    name: &str,
    node: Arc<Node>,
    listeners: &[Arc<GatewayListener>],
    settings: Arc<Stomp>,
) -> io::Result<GatewayHandle<()>> {
    let first = listeners.first().ok_or_else(|| io::Error::other("a gateway needs a listener"))?;
    thread::start(name, node.clone(), first.clone(), |registry, pipes| {
        let mut ports = Vec::new();
        for listener in listeners {
            let (mut socket, token) = (ListenSocket::Tcp(listener.socket()?.into()), Token(WAKE.0 - 1 - ports.len()));
            listener.current_rules().set_socket_options(&socket);
            listener.current_rules().set_tcp_keepalive(&socket);
            registry.register(&mut socket, token, Interest::READABLE)?;
            ports.push(ListeningPort { listener: listener.clone(), socket, token, accept_at: Some(Now(0)) });
        }
        let has_tls = listeners.iter().any(|listener| listener.current_rules().tls.is_some());
        Ok(TcpDriver {
            handshakes: has_tls.then(|| HandshakeThread::start(pipes.waker())).transpose()?,
            node,
            pipes,
            ports,
            settings,
            accepted: 0,
            clients: Slab::new(),
            unverified: UnverifiedClients::default(),
            ready: VecDeque::new(),
            timers: Timers::default(),
            buffer: vec![0; READ_BYTES],
            bytes: 0,
            warnings: NextWarningTimes::default(),
            nothing: (),
        })
    })
}

struct TcpDriver {
    node: Arc<Node>,
    pipes: Pipes,
    ports: Vec<ListeningPort>,
    settings: Arc<Stomp>,
    accepted: u64,
    /// The key of a client is also its poll token, its timer key and its session id.
    clients: Slab<Client>,
    unverified: UnverifiedClients,
    handshakes: Option<HandshakeThread>,
    /// Clients that can make progress without another socket event.
    ready: VecDeque<usize>,
    timers: Timers,
    buffer: Vec<u8>,
    /// The sum of [`Client::counted_bytes`].
    bytes: usize,
    warnings: NextWarningTimes,
    /// A placeholder for [`Driver::Machine`]: other threads have no queries for this gateway.
    nothing: (),
}

/// A listener with its socket.
struct ListeningPort {
    listener: Arc<GatewayListener>,
    socket: ListenSocket,
    token: Token,
    /// The time of the next `accept` call, if connections may be waiting in the backlog without a new socket event.
    accept_at: Option<Now>,
}

/// The earliest time for the next warning of each kind.
#[derive(Default)]
struct NextWarningTimes {
    accept: Now,
    acknowledgements: Now,
    memory: Now,
}

fn try_take_warning_slot(earliest: &mut Now, now: Now) -> bool {
    let is_due = now >= *earliest;
    if is_due {
        *earliest = now.plus(WARNING_MS);
    }
    is_due
}

impl TcpDriver {
    fn accept(&mut self, port: usize, registry: &Registry, now: Now) {
        for _ in 0..ACCEPTS_PER_TURN {
            if self.ports[port].accept_at.is_none_or(|at| now < at) {
                return;
            }
            if self.handshakes.as_ref().is_some_and(HandshakeThread::is_full) {
                self.ports[port].accept_at = Some(now.plus(ACCEPT_PAUSE_MS));
                return;
            }
            let accepted = self.ports[port].socket.accept();
            match accepted.and_then(|(socket, peer)| self.insert(port, socket, peer, registry, now)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.ports[port].accept_at = None,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if try_take_warning_slot(&mut self.warnings.accept, now) {
                        tracing::warn!(listener = %self.ports[port].listener.current_rules().id, %error, "cannot accept clients, trying again");
                    }
                    // The process has probably run out of file descriptors, so free one.
                    self.evict_unverified_client();
                    self.ports[port].accept_at = Some(now.plus(ACCEPT_PAUSE_MS));
                }
            }
        }
    }

    fn insert(
        &mut self,
        port: usize,
        mut socket: Socket,
        peer: SocketAddr,
        registry: &Registry,
        now: Now,
    ) -> io::Result<()> {
        let listener = self.ports[port].listener.clone();
        let rules = listener.current_rules();
        if !rules.allows_address(peer.ip()) {
            return Ok(());
        }
        while self.unverified.count() as u64 >= rules.connections_max.clamp(UNVERIFIED_MAX.0, UNVERIFIED_MAX.1) {
            self.evict_unverified_client();
        }
        let key = self.clients.vacant_key();
        registry.register(&mut socket, Token(key), Interest::READABLE | Interest::WRITABLE)?;
        self.accepted += 1;
        let machine = Connection::new(SessionId(key as u32), self.settings.clone(), now);
        let origin = ConnectionOrigin { peer, client: peer, serial: self.accepted, listener };
        let handshake_ends_at = now.plus(rules.handshake_timeout.as_millis() as u64);
        self.clients.insert(Client::new(origin, rules.create_stream(socket)?, machine, handshake_ends_at));
        self.serve_client(key, now);
        Ok(())
    }

    fn evict_unverified_client(&mut self) {
        if let Some(key) = self.unverified.next_to_evict() {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: usize) {
        let Client { origin, counted_bytes, .. } = self.clients.remove(key);
        self.bytes -= counted_bytes;
        self.unverified.remove(origin.peer.ip(), origin.serial);
        self.timers.cancel(key as u32);
        self.pipes.close(SessionId(key as u32), EndReason::Lost);
    }

    fn mark_client_ready(&mut self, key: usize) {
        if !std::mem::replace(&mut self.clients[key].is_queued, true) {
            self.ready.push_back(key);
        }
    }

    /// Reads from a client once, or passes its stream to the TLS handshake thread. Returns the number of bytes read.
    fn serve_client(&mut self, key: usize, now: Now) -> usize {
        let Some(client) = self.clients.get_mut(key) else { return 0 };
        client.is_queued = false;
        if let Some(handshakes) = &mut self.handshakes
            && let Some(stream) = client.take_stream_for_handshake()
        {
            handshakes.send(HandshakeJob { key, serial: client.origin.serial, stream });
        }
        let count = client.read(&mut self.buffer, &mut self.pipes, now);
        self.advance_client(key, now);
        count
    }

    /// Runs the state machine of a client, writes its output, and updates the timers, the eviction table and the memory
    /// total.
    fn advance_client(&mut self, key: usize, now: Now) {
        let client = &mut self.clients[key];
        if !client.advance(SessionId(key as u32), &mut self.pipes, now) {
            if client.is_handshaking() {
                self.node.count_failed_gateway_handshake();
            }
            return self.remove(key);
        }
        let (ConnectionOrigin { peer, serial, .. }, machine) = (&client.origin, &client.machine);
        match (std::mem::replace(&mut client.is_unverified, !machine.has_session()), client.is_unverified) {
            (false, true) => self.unverified.insert(peer.ip(), *serial, key),
            (true, false) => self.unverified.remove(peer.ip(), *serial),
            _ => {}
        }
        if let Some(clientid) = machine.client_id_if_auto_acked()
            && !client.is_reported
            && try_take_warning_slot(&mut self.warnings.acknowledgements, now)
        {
            client.is_reported = true;
            tracing::warn!(clientid, %peer, "a STOMP client leaves too many messages without an ACK; the oldest count as delivered");
        }
        self.bytes -= std::mem::replace(&mut client.counted_bytes, machine.bytes());
        self.bytes += client.counted_bytes;
        match client.wake_at() {
            Some(at) if at <= now => self.mark_client_ready(key),
            Some(at) => self.timers.schedule_at_latest(key as u32, at),
            None => {}
        }
        self.enforce_memory_limit(now);
    }

    fn enforce_memory_limit(&mut self, now: Now) {
        let rank = |client: &Client| (client.is_unverified && client.counted_bytes > 0, client.counted_bytes);
        while self.bytes > BYTES_MAX
            && let Some((key, client)) = self.clients.iter().max_by_key(|(_, client)| rank(client))
        {
            if try_take_warning_slot(&mut self.warnings.memory, now) {
                let (peer, bytes) = (client.origin.peer, client.counted_bytes);
                tracing::warn!(%peer, bytes, "the STOMP gateway holds too much memory, and closes its largest connections");
            }
            self.remove(key);
        }
    }

    fn collect_handshake_results(&mut self) {
        while let Some((HandshakeJob { key, serial, stream }, outcome)) =
            self.handshakes.as_mut().and_then(HandshakeThread::receive)
        {
            let Some(client) = self.clients.get_mut(key).filter(|client| client.origin.serial == serial) else {
                continue;
            };
            match outcome {
                Ok(false) => self.remove(key),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    self.node.count_failed_gateway_handshake();
                    tracing::warn!(peer = %client.origin.peer, listener = client.origin.listener.current_rules().id.as_str(), %error, "a TLS handshake failed");
                    self.remove(key);
                }
                Ok(true) | Err(_) => {
                    if outcome.is_ok() {
                        self.node.count_gateway_handshake();
                    }
                    client.return_stream(stream);
                    self.mark_client_ready(key);
                }
            }
        }
    }
}

impl Driver for TcpDriver {
    type Machine = ();

    fn machine(&mut self) -> &mut () {
        &mut self.nothing
    }

    fn pipes(&mut self) -> &mut Pipes {
        &mut self.pipes
    }

    fn run_turn(&mut self, events: &Events, registry: &Registry, now: Now) -> bool {
        for event in events {
            if let Some(client) = self.clients.get_mut(event.token().0) {
                client.update_readiness(event);
                self.mark_client_ready(event.token().0);
            } else if let Some(port) = self.ports.iter_mut().find(|port| port.token == event.token()) {
                port.accept_at.get_or_insert(now);
            }
        }
        self.collect_handshake_results();
        while let Some(news) = self.pipes.next_session_output() {
            let key = news.session.0 as usize;
            news.deliver(&mut self.pipes, |pipes, event| self.clients[key].machine.handle(event, now, pipes));
            self.advance_client(key, now);
        }
        while let Some(key) = self.timers.pop(now) {
            self.mark_client_ready(key as usize);
        }
        let (mut waiting, mut bytes) = (self.ready.len(), 0);
        while waiting > 0
            && bytes < TURN_BYTES
            && let Some(key) = self.ready.pop_front()
        {
            waiting -= 1;
            bytes += self.serve_client(key, now);
        }
        (0..self.ports.len()).for_each(|port| self.accept(port, registry, now));
        !self.ready.is_empty()
    }

    fn wake_at(&self) -> Option<Now> {
        self.ports.iter().filter_map(|port| port.accept_at).chain(self.timers.wake_at()).min()
    }

    fn stop(&mut self, now: Now) {
        for (key, client) in &mut self.clients {
            let session = SessionId(key as u32);
            self.pipes.close(session, EndReason::Shutdown);
            client.machine.handle(Event::Ended(Reason::ServerShuttingDown), now, &mut self.pipes);
            client.advance(session, &mut self.pipes, now);
        }
    }
}
