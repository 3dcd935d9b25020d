//! The driver of STOMP: its listening sockets, and a machine for each connection.
//!
//! Only a session counts towards the listener's `max_connections`. The other connections are strangers, and give way to new ones.

mod client;
mod handshakes;
mod strangers;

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
use protocols::session::{End, Event, SessionId, Sessions};
use protocols::stomp::Connection;
use protocols::timers::Timers;
use slab::Slab;

use crate::pipes::Pipes;
use crate::thread::{self, Driver, Running, WAKE};
use client::{Client, Origin};
use handshakes::{Handshake, Handshakes};
use strangers::Strangers;

const ACCEPTS_PER_TURN: usize = 64;
/// Milliseconds until the next attempt if no connection can be accepted.
const ACCEPT_PAUSE_MS: u64 = 20;
/// Input of one read, and of one turn.
const READ_BYTES: usize = 32 << 10;
const TURN_BYTES: usize = 256 << 10;
/// There may be as many strangers as sessions, within these bounds.
const STRANGERS_MAX: (u64, u64) = (512, 8_192);
/// Memory of all machines, above which the largest connection ends.
const BYTES_MAX: usize = 512 << 20;
/// Milliseconds between two warnings of one kind.
const WARNING_MS: u64 = 60_000;

/// Starts the thread of the STOMP gateway.
pub fn start(
    name: &str,
    node: Arc<Node>,
    listeners: &[Arc<GatewayListener>],
    settings: Arc<Stomp>,
) -> io::Result<Running<()>> {
    let first = listeners.first().ok_or_else(|| io::Error::other("a gateway needs a listener"))?;
    thread::start(name, node.clone(), first.clone(), |registry, pipes| {
        let mut ports = Vec::new();
        for listener in listeners {
            let (mut socket, token) =
                (ListenSocket::Tcp(listener.socket()?.into()), Token(WAKE.0 - 1 - ports.len()));
            listener.current().set_options(&socket);
            registry.register(&mut socket, token, Interest::READABLE)?;
            ports.push(Port { listener: listener.clone(), socket, token, accept_at: Some(Now(0)) });
        }
        let has_tls = listeners.iter().any(|listener| listener.current().tls.is_some());
        Ok(Tcp {
            handshakes: has_tls.then(|| Handshakes::start(pipes.waker())).transpose()?,
            node,
            pipes,
            ports,
            settings,
            accepted: 0,
            clients: Slab::new(),
            strangers: Strangers::default(),
            ready: VecDeque::new(),
            timers: Timers::default(),
            buffer: vec![0; READ_BYTES],
            bytes: 0,
            warnings: Warnings::default(),
            nothing: (),
        })
    })
}

struct Tcp {
    node: Arc<Node>,
    pipes: Pipes,
    ports: Vec<Port>,
    settings: Arc<Stomp>,
    accepted: u64,
    /// The key of a client is also its token, its timer and the number of its session.
    clients: Slab<Client>,
    strangers: Strangers,
    handshakes: Option<Handshakes>,
    /// Clients that can get further without another event.
    ready: VecDeque<usize>,
    timers: Timers,
    buffer: Vec<u8>,
    /// The sum of [`Client::counted_bytes`].
    bytes: usize,
    warnings: Warnings,
    /// Other threads have no queries for this gateway.
    nothing: (),
}

/// A listener with its socket.
struct Port {
    listener: Arc<GatewayListener>,
    socket: ListenSocket,
    token: Token,
    /// Set while connections may wait that no event announces.
    accept_at: Option<Now>,
}

/// The earliest time for the next warning of each kind.
#[derive(Default)]
struct Warnings {
    accept: Now,
    acknowledgements: Now,
    memory: Now,
}

fn may_warn(earliest: &mut Now, now: Now) -> bool {
    let is_due = now >= *earliest;
    if is_due {
        *earliest = now.plus(WARNING_MS);
    }
    is_due
}

impl Tcp {
    fn accept(&mut self, port: usize, registry: &Registry, now: Now) {
        for _ in 0..ACCEPTS_PER_TURN {
            if self.ports[port].accept_at.is_none_or(|at| now < at) {
                return;
            }
            if self.handshakes.as_ref().is_some_and(Handshakes::is_full) {
                self.ports[port].accept_at = Some(now.plus(ACCEPT_PAUSE_MS));
                return;
            }
            let accepted = self.ports[port].socket.accept();
            match accepted.and_then(|(socket, peer)| self.insert(port, socket, peer, registry, now)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.ports[port].accept_at = None,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if may_warn(&mut self.warnings.accept, now) {
                        tracing::warn!(listener = %self.ports[port].listener.current().id, %error, "cannot accept clients, trying again");
                    }
                    // Probably no descriptor is left.
                    self.evict_stranger();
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
        let rules = listener.current();
        if !rules.allows(peer.ip()) {
            return Ok(());
        }
        while self.strangers.count() as u64 >= rules.connections_max.clamp(STRANGERS_MAX.0, STRANGERS_MAX.1) {
            self.evict_stranger();
        }
        let key = self.clients.vacant_key();
        registry.register(&mut socket, Token(key), Interest::READABLE | Interest::WRITABLE)?;
        self.accepted += 1;
        let machine = Connection::new(SessionId(key as u32), self.settings.clone(), now);
        let origin = Origin { peer, serial: self.accepted, listener };
        let handshake_ends_at = now.plus(rules.handshake_timeout.as_millis() as u64);
        self.clients.insert(Client::new(origin, rules.stream(socket)?, machine, handshake_ends_at));
        self.serve(key, now);
        Ok(())
    }

    fn evict_stranger(&mut self) {
        if let Some(key) = self.strangers.first_to_go() {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: usize) {
        let Client { origin, counted_bytes, .. } = self.clients.remove(key);
        self.bytes -= counted_bytes;
        self.strangers.remove(origin.peer.ip(), origin.serial);
        self.timers.cancel(key as u32);
        self.pipes.close(SessionId(key as u32), End::Lost);
    }

    fn enqueue(&mut self, key: usize) {
        if !std::mem::replace(&mut self.clients[key].is_queued, true) {
            self.ready.push_back(key);
        }
    }

    /// Reads from a client once, or passes it on for a step of its handshake. Returns the bytes that were read.
    fn serve(&mut self, key: usize, now: Now) -> usize {
        let Some(client) = self.clients.get_mut(key) else { return 0 };
        client.is_queued = false;
        if let Some(handshakes) = &mut self.handshakes
            && let Some(stream) = client.lend_stream()
        {
            handshakes.send(Handshake { key, serial: client.origin.serial, stream });
        }
        let count = client.read(&mut self.buffer, &mut self.pipes, now);
        self.advance(key, now);
        count
    }

    /// Runs the machine of a client, writes its output, and brings the tables up to date.
    fn advance(&mut self, key: usize, now: Now) {
        let client = &mut self.clients[key];
        if !client.advance(SessionId(key as u32), &mut self.pipes, now) {
            self.node.shared.gateway_traffic.lock().tls_failures += u64::from(client.is_handshaking());
            return self.remove(key);
        }
        let (Origin { peer, serial, .. }, machine) = (&client.origin, &client.machine);
        match (std::mem::replace(&mut client.is_stranger, !machine.has_session()), client.is_stranger) {
            (false, true) => self.strangers.insert(peer.ip(), *serial, key),
            (true, false) => self.strangers.remove(peer.ip(), *serial),
            _ => {}
        }
        if let Some(clientid) = machine.lacks_acknowledgements()
            && !client.is_reported
            && may_warn(&mut self.warnings.acknowledgements, now)
        {
            client.is_reported = true;
            tracing::warn!(clientid, %peer, "a STOMP client leaves too many messages without an ACK; the oldest count as delivered");
        }
        self.bytes -= std::mem::replace(&mut client.counted_bytes, machine.bytes());
        self.bytes += client.counted_bytes;
        match client.wake_at() {
            Some(at) if at <= now => self.enqueue(key),
            Some(at) => self.timers.wake_by(key as u32, at),
            None => {}
        }
        self.limit_memory(now);
    }

    fn limit_memory(&mut self, now: Now) {
        let rank = |client: &Client| (client.is_stranger && client.counted_bytes > 0, client.counted_bytes);
        while self.bytes > BYTES_MAX
            && let Some((key, client)) = self.clients.iter().max_by_key(|(_, client)| rank(client))
        {
            if may_warn(&mut self.warnings.memory, now) {
                let (peer, bytes) = (client.origin.peer, client.counted_bytes);
                tracing::warn!(%peer, bytes, "the STOMP gateway holds too much memory, and closes its largest connections");
            }
            self.remove(key);
        }
    }

    fn take_back_handshakes(&mut self) {
        while let Some((Handshake { key, serial, stream }, outcome)) =
            self.handshakes.as_mut().and_then(Handshakes::receive)
        {
            let Some(client) = self.clients.get_mut(key).filter(|client| client.origin.serial == serial)
            else {
                continue;
            };
            match outcome {
                Ok(false) => self.remove(key),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    self.node.shared.gateway_traffic.lock().tls_failures += 1;
                    tracing::warn!(peer = %client.origin.peer, listener = client.origin.listener.current().id.as_str(), %error, "a TLS handshake failed");
                    self.remove(key);
                }
                Ok(true) | Err(_) => {
                    self.node.shared.gateway_traffic.lock().tls_handshakes += u64::from(outcome.is_ok());
                    client.take_back(stream);
                    self.enqueue(key);
                }
            }
        }
    }
}

impl Driver for Tcp {
    type Machine = ();

    fn machine(&mut self) -> &mut () {
        &mut self.nothing
    }

    fn pipes(&mut self) -> &mut Pipes {
        &mut self.pipes
    }

    fn turn(&mut self, events: &Events, registry: &Registry, now: Now) -> bool {
        for event in events {
            if let Some(client) = self.clients.get_mut(event.token().0) {
                client.note(event);
                self.enqueue(event.token().0);
            } else if let Some(port) = self.ports.iter_mut().find(|port| port.token == event.token()) {
                port.accept_at.get_or_insert(now);
            }
        }
        self.take_back_handshakes();
        while let Some(news) = self.pipes.next_news() {
            let key = news.session.0 as usize;
            news.deliver(&mut self.pipes, |pipes, event| self.clients[key].machine.handle(event, now, pipes));
            self.advance(key, now);
        }
        while let Some(key) = self.timers.pop(now) {
            self.enqueue(key as usize);
        }
        let (mut waiting, mut bytes) = (self.ready.len(), 0);
        while waiting > 0
            && bytes < TURN_BYTES
            && let Some(key) = self.ready.pop_front()
        {
            waiting -= 1;
            bytes += self.serve(key, now);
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
            self.pipes.close(session, End::Shutdown);
            client.machine.handle(Event::Ended(Reason::ServerShuttingDown), now, &mut self.pipes);
            client.advance(session, &mut self.pipes, now);
        }
    }
}
