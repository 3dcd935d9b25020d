//! The driver of MQTT-SN, CoAP and LwM2M. All devices of a listener share its one socket, which is read and written in batches.

mod effects;
mod proofs;
mod routes;
mod secure;

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use config::Protocol;
use mio::unix::SourceFd;
use mio::{Events, Interest, Registry, Token};
use mqtt::{Now, Reason};
use net::dtls::EvictionClass;
use net::udp::{BATCH_MAX, Outbox, ReceiveBatch};
use node::Node;
use node::listeners::GatewayListener;
use protocols::allowance::{AmplificationLimiter, HEADER_BYTES};
use protocols::datagram::{Machine, Peer};
use protocols::seed::Seed;
use protocols::session::{EndReason, Event, Sessions};

use crate::pipes::Pipes;
use crate::thread::{self, Driver, GatewayHandle};
use effects::UdpEffects;
use routes::{LocalEndpoints, PORTS_MAX};
use secure::DtlsListener;

/// Maximum number of datagram batches that one iteration of the event loop reads from a socket.
const BATCHES_PER_TURN: usize = 8;
/// Milliseconds between two warnings about datagrams that were not sent.
const WARNING_MS: u64 = 60_000;
/// An unverified address may get this multiple of the bytes that it has sent (RFC 9000 §8).
const AMPLIFICATION_MAX: usize = 3;

/// Starts the thread of a gateway on sockets from [`net::udp::bind`].
pub fn start<M: Machine + Send + 'static>(
    name: &str,
    node: Arc<Node>,
    ports: Vec<(Arc<GatewayListener>, UdpSocket)>,
    machine: M,
) -> io::Result<GatewayHandle<M>> {
    let Some((first, _)) = ports.first().filter(|_| ports.len() <= PORTS_MAX) else {
        return Err(io::Error::other(format!("a gateway needs 1 to {PORTS_MAX} listeners")));
    };
    thread::start(name, node.clone(), first.clone(), |registry, pipes| {
        for (number, (_, socket)) in ports.iter().enumerate() {
            registry.register(&mut SourceFd(&socket.as_raw_fd()), Token(number), Interest::READABLE)?;
        }
        let routes = LocalEndpoints::new(ports.len());
        let ports = ports
            .into_iter()
            .map(|(listener, socket)| ListeningPort::new(&node, listener, socket))
            .collect::<io::Result<_>>()?;
        let allowance = AmplificationLimiter::new(Seed(platform::random::bytes()));
        let fx = UdpEffects { pipes, ports, routes, allowance, now: Now(0), unverified: None };
        Ok(UdpDriver { machine, batch: ReceiveBatch::default(), fx })
    })
}

struct UdpDriver<M> {
    machine: M,
    batch: ReceiveBatch,
    fx: UdpEffects,
}

impl<M: Machine> UdpDriver<M> {
    fn read(&mut self, number: usize, now: Now) {
        for _ in 0..BATCHES_PER_TURN {
            let port = &mut self.fx.ports[number];
            if !port.is_readable {
                return;
            }
            port.is_readable = match self.batch.receive(&port.socket) {
                Ok(count) => count == BATCH_MAX,
                Err(error) => error.kind() == io::ErrorKind::Interrupted,
            };
            if let Some(secure) = &mut port.secure {
                self.batch.datagrams().for_each(|(path, datagram)| secure.server.receive(path, datagram, now.0));
                self.read_decrypted(number, now);
                continue;
            }
            for (path, datagram) in self.batch.datagrams() {
                let peer = self.fx.routes.peer_for_path(number, path);
                self.fx.unverified = Some((peer, datagram.len()));
                self.machine.receive(&peer, datagram, now, &mut self.fx);
            }
            self.fx.unverified = None;
        }
    }

    fn read_decrypted(&mut self, number: usize, now: Now) {
        while let Some(secure) = &mut self.fx.ports[number].secure
            && let Some((device, text)) = secure.next_decrypted(&mut self.fx.pipes)
        {
            let origin = self.fx.routes.peer_for_path(number, &device.origin);
            let peer = Peer { association: Some(device.id), credential: device.credential, ..origin };
            let Some(text) = text else {
                self.machine.handle_handshake(&peer, now, &mut self.fx);
                continue;
            };
            // The DTLS cookie has verified the address of the handshake, but not an address to which the device has moved
            // since.
            let address = secure.server.address(device.id);
            let is_proved = address == Some(device.origin.remote);
            if let Some(moved) = address.filter(|address| address.ip() != peer.ip) {
                self.fx.allowance.refund(moved.ip(), AMPLIFICATION_MAX * (HEADER_BYTES + text.len()));
            }
            self.fx.unverified = Some((peer, if is_proved { usize::MAX } else { text.len() }));
            self.machine.receive(&peer, &text, now, &mut self.fx);
        }
        self.fx.unverified = None;
    }
}

impl<M: Machine + Send + 'static> Driver for UdpDriver<M> {
    type Machine = M;

    fn machine(&mut self) -> &mut M {
        &mut self.machine
    }

    fn pipes(&mut self) -> &mut Pipes {
        &mut self.fx.pipes
    }

    fn run_turn(&mut self, events: &Events, _: &Registry, now: Now) -> bool {
        self.fx.now = now;
        for event in events {
            if let Some(port) = self.fx.ports.get_mut(event.token().0) {
                port.is_readable = true;
            }
        }
        while let Some(news) = self.fx.pipes.next_session_output() {
            let session = news.session;
            news.deliver(&mut self.fx, |fx, event| {
                match event {
                    Event::Connected { .. } => fx.dtls_listeners().for_each(|secure| secure.mark_in_use(session)),
                    Event::Ended(_) => fx.detach_from_association(session, EvictionClass::Known),
                    _ => {}
                }
                self.machine.handle(session, event, now, fx);
            });
        }
        for number in 0..self.fx.ports.len() {
            self.read(number, now);
            if let Some(secure) = &mut self.fx.ports[number].secure {
                secure.run_handshakes_and_timers(now);
                self.read_decrypted(number, now);
            }
        }
        if self.machine.wake_at().is_some_and(|at| at <= now) {
            self.machine.expire(now, &mut self.fx);
        }
        self.fx.flush(now);
        self.fx.ports.iter().any(|port| port.is_readable)
            || self.fx.dtls_listeners().any(|secure| secure.server.has_backlog())
    }

    fn wake_at(&self) -> Option<Now> {
        self.fx.ports.iter().filter_map(ListeningPort::wake_at).chain(self.machine.wake_at()).min()
    }

    fn stop(&mut self, now: Now) {
        for sessions in self.fx.pipes.sessions().chunks(BATCH_MAX) {
            for &session in sessions {
                self.fx.close(session, EndReason::Shutdown);
                self.machine.handle(session, Event::Ended(Reason::ServerShuttingDown), now, &mut self.fx);
            }
            self.fx.flush(now);
        }
        self.fx.dtls_listeners().for_each(|secure| secure.server.close());
        self.fx.flush(now);
    }
}

/// A listener with its socket.
struct ListeningPort {
    listener: Arc<GatewayListener>,
    socket: UdpSocket,
    address: SocketAddr,
    /// The DTLS state, if the listener uses DTLS.
    secure: Option<DtlsListener>,
    /// True while the socket may still hold datagrams. Polling is edge-triggered, so no new event would announce them.
    is_readable: bool,
    outbox: Outbox,
    /// The time of the next attempt to send, while the socket's send buffer is full.
    retry_at: Option<Now>,
    warn_at: Now,
}

impl ListeningPort {
    fn new(node: &Arc<Node>, listener: Arc<GatewayListener>, socket: UdpSocket) -> io::Result<ListeningPort> {
        let is_secure = listener.current_rules().protocol == Protocol::Dtls;
        Ok(ListeningPort {
            address: socket.local_addr()?,
            secure: is_secure.then(|| DtlsListener::new(node.clone(), listener.clone())),
            listener,
            socket,
            is_readable: true,
            outbox: Outbox::default(),
            retry_at: None,
            warn_at: Now(0),
        })
    }

    fn wake_at(&self) -> Option<Now> {
        self.retry_at.or_else(|| self.secure.as_ref()?.server.wake_at().map(Now))
    }

    fn flush(&mut self, now: Now) {
        while let Some((path, datagram)) = self.secure.as_mut().and_then(|secure| secure.server.next_datagram()) {
            self.outbox.push(&self.socket, &path, &datagram);
        }
        self.outbox.flush(&self.socket);
        self.retry_at = (!self.outbox.is_empty()).then(|| now.plus(1));
        if now >= self.warn_at
            && let datagrams @ 1.. = self.outbox.take_lost()
        {
            tracing::warn!(listener = %self.listener.current_rules().id, datagrams, "the network has not taken some datagrams");
            self.warn_at = now.plus(WARNING_MS);
        }
    }
}
