//! The driver of MQTT-SN, CoAP and LwM2M. All devices of a listener share its one socket, which is read and written in batches.

mod routes;
mod secure;

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use config::gateways::Kind;
use config::{Protocol, Zone};
use mio::unix::SourceFd;
use mio::{Events, Interest, Registry, Token};
use mqtt::{Now, Reason};
use net::dtls::{AssociationId, Standing};
use net::udp::{BATCH_MAX, Batch, Outbox};
use node::Node;
use node::listeners::GatewayListener;
use protocols::datagram::{Effects, Machine, Peer};
use protocols::session::{End, Event, Login, Request, SessionId, Sessions};

use crate::pipes::Pipes;
use crate::thread::{self, Driver, Running};
use routes::{PORTS_MAX, Routes};
use secure::Secure;

/// Batches that one turn reads from a socket.
const BATCHES_PER_TURN: usize = 8;
/// Milliseconds between two warnings about datagrams that were not sent.
const WARNING_MS: u64 = 60_000;

/// Starts the thread of a gateway on sockets from [`net::udp::bind`].
pub fn start<M: Machine + Send + 'static>(
    name: &str,
    node: Arc<Node>,
    ports: Vec<(Arc<GatewayListener>, UdpSocket)>,
    machine: M,
) -> io::Result<Running<M>> {
    let Some((first, _)) = ports.first().filter(|_| ports.len() <= PORTS_MAX) else {
        return Err(io::Error::other(format!("a gateway needs 1 to {PORTS_MAX} listeners")));
    };
    thread::start(name, node.clone(), first.clone(), |registry, pipes| {
        for (number, (_, socket)) in ports.iter().enumerate() {
            registry.register(&mut SourceFd(&socket.as_raw_fd()), Token(number), Interest::READABLE)?;
        }
        let routes = Routes::new(ports.len());
        let ports = ports.into_iter().map(|(listener, socket)| Port::new(&node, listener, socket)).collect();
        Ok(Udp { machine, batch: Batch::default(), fx: UdpEffects { pipes, ports, routes, stranger: None } })
    })
}

struct Udp<M> {
    machine: M,
    batch: Batch,
    fx: UdpEffects,
}

impl<M: Machine> Udp<M> {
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
                self.batch
                    .datagrams()
                    .for_each(|(path, datagram)| secure.server.receive(path, datagram, now.0));
                self.read_decrypted(number, now);
                continue;
            }
            for (path, datagram) in self.batch.datagrams() {
                let peer = self.fx.routes.peer(number, path);
                self.fx.stranger = Some((peer, datagram.len()));
                self.machine.receive(&peer, datagram, now, &mut self.fx);
            }
            self.fx.stranger = None;
        }
    }

    fn read_decrypted(&mut self, number: usize, now: Now) {
        while let Some(secure) = &mut self.fx.ports[number].secure
            && let Some((device, text)) = secure.next_text(&mut self.fx.pipes)
        {
            let origin = self.fx.routes.peer(number, &device.origin);
            let peer = Peer { association: Some(device.id), credential: device.credential, ..origin };
            // The cookie has proved the address of the handshake, but no later one.
            let is_proved = secure.server.address(device.id) == Some(device.origin.remote);
            self.fx.stranger = Some((peer, if is_proved { usize::MAX } else { text.len() }));
            self.machine.receive(&peer, &text, now, &mut self.fx);
        }
        self.fx.stranger = None;
    }
}

impl<M: Machine + Send + 'static> Driver for Udp<M> {
    type Machine = M;

    fn machine(&mut self) -> &mut M {
        &mut self.machine
    }

    fn pipes(&mut self) -> &mut Pipes {
        &mut self.fx.pipes
    }

    fn turn(&mut self, events: &Events, _: &Registry, now: Now) -> bool {
        for event in events {
            if let Some(port) = self.fx.ports.get_mut(event.token().0) {
                port.is_readable = true;
            }
        }
        while let Some(news) = self.fx.pipes.next_news() {
            let session = news.session;
            news.deliver(&mut self.fx, |fx, event| {
                match event {
                    Event::Connected { .. } => fx.secured().for_each(|secure| secure.keep(session)),
                    Event::Ended(_) => fx.detach(session, Standing::Known),
                    _ => {}
                }
                self.machine.handle(session, event, now, fx);
            });
        }
        for number in 0..self.fx.ports.len() {
            self.read(number, now);
            if let Some(secure) = &mut self.fx.ports[number].secure {
                secure.turn(now);
                self.read_decrypted(number, now);
            }
        }
        if self.machine.wake_at().is_some_and(|at| at <= now) {
            self.machine.expire(now, &mut self.fx);
        }
        self.fx.flush(now);
        self.fx.ports.iter().any(|port| port.is_readable)
            || self.fx.secured().any(|secure| secure.server.has_backlog())
    }

    fn wake_at(&self) -> Option<Now> {
        self.fx.ports.iter().filter_map(Port::wake_at).chain(self.machine.wake_at()).min()
    }

    fn stop(&mut self, now: Now) {
        for sessions in self.fx.pipes.sessions().chunks(BATCH_MAX) {
            for &session in sessions {
                self.fx.close(session, End::Shutdown);
                self.machine.handle(session, Event::Ended(Reason::ServerShuttingDown), now, &mut self.fx);
            }
            self.fx.flush(now);
        }
        self.fx.secured().for_each(|secure| secure.server.close());
        self.fx.flush(now);
    }
}

/// A listener with its socket.
struct Port {
    listener: Arc<GatewayListener>,
    socket: UdpSocket,
    /// Set on a listener for DTLS.
    secure: Option<Secure>,
    /// Datagrams may wait that no event announces.
    is_readable: bool,
    outbox: Outbox,
    /// Set while the socket takes no more.
    retry_at: Option<Now>,
    warn_at: Now,
}

impl Port {
    fn new(node: &Arc<Node>, listener: Arc<GatewayListener>, socket: UdpSocket) -> Port {
        let is_secure = listener.current().protocol == Protocol::Dtls;
        Port {
            secure: is_secure.then(|| Secure::new(node.clone(), listener.clone())),
            listener,
            socket,
            is_readable: true,
            outbox: Outbox::default(),
            retry_at: None,
            warn_at: Now(0),
        }
    }

    fn wake_at(&self) -> Option<Now> {
        self.retry_at.or_else(|| self.secure.as_ref()?.server.wake_at().map(Now))
    }

    fn flush(&mut self, now: Now) {
        while let Some((path, datagram)) =
            self.secure.as_mut().and_then(|secure| secure.server.next_datagram())
        {
            self.outbox.push(&self.socket, &path, &datagram);
        }
        self.outbox.flush(&self.socket);
        self.retry_at = (!self.outbox.is_empty()).then(|| now.plus(1));
        if now >= self.warn_at
            && let datagrams @ 1.. = self.outbox.take_lost()
        {
            tracing::warn!(listener = %self.listener.current().id, datagrams, "the network has not taken some datagrams");
            self.warn_at = now.plus(WARNING_MS);
        }
    }
}

struct UdpEffects {
    pipes: Pipes,
    ports: Vec<Port>,
    routes: Routes,
    /// The sender of the datagram that the machine handles, and the bytes that it may still get as a stranger.
    stranger: Option<(Peer, usize)>,
}

impl UdpEffects {
    fn secured(&mut self) -> impl Iterator<Item = &mut Secure> {
        self.ports.iter_mut().filter_map(|port| port.secure.as_mut())
    }

    fn association(&mut self, peer: &Peer) -> Option<(&mut Secure, AssociationId)> {
        let (id, (port, _)) = (peer.association?, self.routes.back_to(peer));
        Some((self.ports[port].secure.as_mut()?, id))
    }

    /// The address that a peer has now.
    fn address(&mut self, peer: &Peer) -> SocketAddr {
        self.association(peer).and_then(|(secure, id)| secure.server.address(id)).unwrap_or(peer.address())
    }

    fn detach(&mut self, session: SessionId, standing: Standing) {
        self.secured().for_each(|secure| secure.detach(session, standing));
    }

    fn flush(&mut self, now: Now) {
        self.ports.iter_mut().for_each(|port| port.flush(now));
    }
}

impl AsMut<Pipes> for UdpEffects {
    fn as_mut(&mut self) -> &mut Pipes {
        &mut self.pipes
    }
}

impl Sessions for UdpEffects {
    fn zone(&self) -> &Zone {
        self.pipes.zone()
    }

    fn request(&mut self, session: SessionId, request: Request<'_>) {
        self.pipes.request(session, request);
    }

    fn has_capacity(&mut self, session: SessionId) -> bool {
        self.pipes.has_capacity(session)
    }

    fn close(&mut self, session: SessionId, end: End) {
        self.pipes.close(session, end);
        self.detach(session, Standing::Known);
    }
}

impl Effects for UdpEffects {
    fn open(&mut self, session: SessionId, peer: &Peer, login: &Login<'_>) -> Result<(), Reason> {
        let (port, _) = self.routes.back_to(peer);
        let (listener, address) = (self.ports[port].listener.current(), self.address(peer));
        let credential = self.association(peer).and_then(|(secure, id)| secure.server.credential(id));
        self.pipes.open(session, &listener, address, credential.as_ref(), login)?;
        if let Some((secure, id)) = self.association(peer) {
            secure.attach(session, id);
        }
        Ok(())
    }

    fn follow(&mut self, session: SessionId, peer: &Peer) {
        let address = self.address(peer);
        self.pipes.request(session, Request::Moved(address));
        // An LwM2M device does not return to its old association. A CoAP client may still have observations there.
        let is_abandoned = self.ports[0].listener.kind == Kind::Lwm2m;
        self.detach(session, if is_abandoned { Standing::Stranger } else { Standing::Known });
        if let Some((secure, id)) = self.association(peer) {
            secure.attach(session, id);
            secure.keep(session);
        }
    }

    fn send(&mut self, to: &Peer, datagram: &[u8]) {
        if let Some((secure, id)) = self.association(to) {
            return secure.server.send(id, datagram);
        }
        let (port, path) = self.routes.back_to(to);
        let Port { outbox, socket, .. } = &mut self.ports[port];
        outbox.push(socket, &path, datagram);
    }

    fn answer(&mut self, datagram: &[u8]) {
        if let Some((peer, bytes)) = self.stranger.filter(|(_, bytes)| datagram.len() <= *bytes) {
            self.stranger = Some((peer, bytes - datagram.len()));
            self.send(&peer, datagram);
        }
    }

    fn broadcast(&mut self, datagram: &[u8]) {
        for port in &self.ports {
            if let Err(error) = net::udp::broadcast(&port.socket, datagram) {
                tracing::warn!(listener = %port.listener.current().id, %error, "a broadcast cannot be sent");
            }
        }
    }
}
