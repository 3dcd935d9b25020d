//! Listening sockets, and connections from their accept until their first byte of WebSocket or MQTT.

use super::*;

impl Worker {
    pub(super) fn listen(&mut self, listener: Arc<Listener>, mut socket: ListenSocket) {
        listener.set_options(&socket);
        let entry = self.listeners.vacant_entry();
        let token = Token(LISTENERS + entry.key());
        match self.poll.registry().register(&mut socket, token, Interest::READABLE) {
            Ok(()) => drop(entry.insert(OpenListener { listener, socket, paused: false })),
            Err(error) => tracing::error!(listener = %listener.id, %error, "cannot accept clients"),
        }
    }

    /// Accepts a waiting client within the limits of the listener. Returns whether more may wait: no event announces them again.
    pub(super) fn accept(&mut self, at: usize, now: Now) -> bool {
        let Some(open) = self.listeners.get_mut(at) else { return false };
        let was_paused =
            std::mem::replace(&mut open.paused, !open.listener.may_accept(self.effects.epoch.0 / 1000));
        if open.paused {
            return false;
        }
        match open.socket.accept() {
            Ok((socket, peer)) => {
                let listener = open.listener.clone();
                self.accepted(listener, socket, peer, now);
                true
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => false,
            // The client has closed the connection before it was accepted.
            Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => true,
            Err(error) => {
                // Probably no descriptor is left. The next sweep tries again, as other connections may end. One log line is enough.
                if !was_paused {
                    tracing::warn!(listener = %open.listener.id, %error, "cannot accept clients, trying again");
                }
                open.paused = true;
                false
            }
        }
    }

    fn accepted(&mut self, listener: Arc<Listener>, socket: Socket, peer: std::net::SocketAddr, now: Now) {
        if let Err(cause) = listener.admit(peer.ip(), self.effects.epoch.0 / 1000) {
            tracing::debug!(listener = %listener.id, %peer, cause, "a client was turned away");
            return;
        }
        if let Socket::Unix(_) = socket {
            listener.set_options(&socket);
        }
        let stream = match listener.stream(socket) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(listener = %listener.id, %error, "TLS cannot begin");
                listener.release("ssl_error");
                return;
            }
        };
        self.insert(Adopted { stream, listener, peer, names: None, bytes: Vec::new() }, now);
    }

    /// Takes over a connection from another shard or from QUIC.
    pub(super) fn adopt(&mut self, adopted: Adopted, now: Now) {
        if let Some(at) = self.insert(adopted, now) {
            self.process_partial(at, now);
        }
    }

    fn insert(&mut self, adopted: Adopted, now: Now) -> Option<u32> {
        let Adopted { mut stream, listener, peer, names, bytes } = adopted;
        let entry = self.conns.vacant_entry();
        let at = entry.key() as u32;
        let socket = stream.socket()?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) = self.poll.registry().register(socket, Token(entry.key()), interest) {
            tracing::error!(%peer, %error, "a client's socket cannot be polled");
            listener.release("poll_error");
            return None;
        }
        let pending = PendingConnection::new(&mut stream, &listener, peer, names, now);
        entry.insert(Conn {
            stream,
            partial: bytes,
            phase: Phase::Pending(pending),
            version: Version::V311,
            listener,
            write_blocked: false,
            slow_reader: false,
            input_deferred: false,
            in_read_queue: true,
            read_closed: false,
            all_input_read: false,
            activity: Default::default(),
            reads_little: true,
            rate_limiter: None,
        });
        self.has_deadlines = true;
        self.effects.open(ConnId(at));
        self.newcomers.readable.push_back(at);
        Some(at)
    }

    /// Reads more of the PROXY header. Returns true once it is complete, and the stream can be read.
    pub(super) fn read_proxy_header(&mut self, at: u32, now: Now) -> bool {
        let Some(conn) = self.conns.get_mut(at as usize) else { return false };
        let Phase::Pending(pending) = &mut conn.phase else { return true };
        match conn.stream.read_proxy_header() {
            Ok(header) => {
                let header = header.unwrap_or_default();
                pending.peer = header.peer.unwrap_or(pending.peer);
                if let Some(name) = header.common_name
                    && conn.listener.identity.is_from_certificates()
                {
                    pending.names = Some(Arc::new(conn.listener.identity.of_common_name(&name)));
                }
                pending.begin(HandshakeStep::first(&mut conn.stream), &conn.listener, now);
                true
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                conn.in_read_queue = false;
                false
            }
            Err(error) => {
                tracing::debug!(listener = %conn.listener.id, peer = %pending.peer, %error, "a client was refused");
                // Port scans and health checks connect and close without a byte.
                let closed = error.kind() == io::ErrorKind::UnexpectedEof;
                self.remove(at, if closed { "tcp_closed" } else { HandshakeStep::ProxyHeader.error_cause() });
                false
            }
        }
    }

    /// Gives a connection to the thread for TLS handshakes, if it needs one. Returns false if it stays here. If that thread cannot
    /// start, reads perform the handshake.
    pub(super) fn hand_off_handshake(&mut self, at: u32) -> bool {
        let conn = &mut self.conns[at as usize];
        let deadline = conn
            .pending()
            .filter(|pending| pending.step == HandshakeStep::Tls)
            .map(|pending| pending.deadline);
        let Some(deadline) = deadline.filter(|_| conn.stream.is_handshaking()) else { return false };
        if self.handshakes.is_none() {
            let own = self.effects.siblings[self.number].sender.clone();
            self.handshakes = handshakes::start(self.number, own, self.shared.clock.clone()).ok();
        }
        let Some(thread) = self.handshakes.clone() else { return false };
        if let Some(conn) = self.release(at, Vec::new()) {
            thread.send(Handshake { conn, deadline });
        }
        true
    }

    pub(super) fn handshake_ended(&mut self, conn: Adopted, outcome: io::Result<bool>, now: Now) {
        let Some(at) = self.insert(conn, now) else { return };
        if let Some(pending) = self.conns[at as usize].pending() {
            // The next read notes the end of this step.
            pending.step = HandshakeStep::Tls;
        }
        match outcome {
            Ok(true) => {}
            Ok(false) => self.connection_lost(at, now),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                self.time_out(at, HandshakeStep::Tls.timeout_cause())
            }
            Err(error) => self.read_failed(at, &error, now),
        }
    }

    /// Takes a connection out of this shard before its login, for another thread. `bytes`: its input so far.
    pub(super) fn release(&mut self, at: u32, bytes: Vec<u8>) -> Option<Box<Adopted>> {
        let Conn { mut stream, listener, phase, .. } = self.conns.remove(at as usize);
        self.write_blocked.remove(&at);
        if let Phase::Pending(pending) = phase
            && let Some(socket) = stream.socket()
            && self.poll.registry().deregister(socket).is_ok()
        {
            let PendingConnection { peer, names, .. } = *pending;
            return Some(Box::new(Adopted { stream, listener, peer, names, bytes }));
        }
        listener.release("poll_error");
        None
    }

    /// Closes a listener's socket. Clients in its backlog are accepted before, if they have sent something.
    pub(super) fn unlisten(&mut self, id: &str) {
        let now = self.shared.clock.now();
        let own: Vec<usize> =
            self.listeners.iter().filter(|(_, l)| *l.listener.id == *id).map(|(at, _)| at).collect();
        for at in own {
            while self.accept(at, now) {}
            self.listeners.remove(at);
        }
    }
}
