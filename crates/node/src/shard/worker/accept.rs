//! Listening sockets, and connections from their accept until their first byte of WebSocket or MQTT.

use super::*;

impl Worker {
    pub(super) fn open_listener(&mut self, listener: Arc<Listener>, mut socket: ListenSocket) {
        listener.set_socket_options(&socket);
        self.close_listener(&listener.id);
        let entry = self.listeners.vacant_entry();
        let token = Token(LISTENERS + entry.key());
        match self.poll.registry().register(&mut socket, token, Interest::READABLE) {
            Ok(()) => drop(entry.insert(OpenListener { listener, socket, paused: false })),
            Err(error) => tracing::error!(listener = %listener.id, %error, "cannot accept clients"),
        }
    }

    /// Accepts one waiting client within the listener's limits. Returns whether more clients may be waiting, because the
    /// edge-triggered poll does not report them again.
    pub(super) fn accept_client(&mut self, at: usize, now: Now) -> bool {
        let Some(open) = self.listeners.get_mut(at) else { return false };
        let was_paused = std::mem::replace(&mut open.paused, !open.listener.may_accept(self.effects.epoch.0 / 1000));
        if open.paused {
            return false;
        }
        match open.socket.accept() {
            Ok((socket, peer)) => {
                let listener = open.listener.clone();
                self.admit_accepted_socket(listener, socket, peer, now);
                true
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => false,
            // The client has closed the connection before it was accepted.
            Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => true,
            Err(error) => {
                // Probably no file descriptor is left. The next sweep retries, because connections may close. Log only the
                // first failure.
                if !was_paused {
                    tracing::warn!(listener = %open.listener.id, %error, "cannot accept clients, trying again");
                }
                if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) {
                    open.listener.counts.lacked_files_at.store(self.effects.epoch.0, Ordering::Relaxed);
                }
                open.paused = true;
                false
            }
        }
    }

    fn admit_accepted_socket(&mut self, listener: Arc<Listener>, socket: Socket, peer: std::net::SocketAddr, now: Now) {
        if let Err(cause) = listener.admit_connection(peer.ip(), self.effects.epoch.0 / 1000) {
            tracing::debug!(listener = %listener.id, %peer, cause, "a client was turned away");
            return;
        }
        if let Socket::Unix(_) = socket {
            listener.set_socket_options(&socket);
        }
        listener.set_tcp_keepalive(&socket);
        let stream = match listener.create_stream(socket) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(listener = %listener.id, %error, "TLS cannot begin");
                listener.release_connection("ssl_error");
                return;
            }
        };
        self.insert_connection(
            TransferredConnection {
                stream,
                listener,
                peer,
                hidden_peer: None,
                names: None,
                gateway: None,
                bytes: Vec::new(),
            },
            now,
        );
    }

    pub(super) fn insert_connection(&mut self, adopted: TransferredConnection, now: Now) -> u32 {
        let TransferredConnection { mut stream, listener, peer, hidden_peer, names, gateway, bytes } = adopted;
        let mut pending = Box::new(PendingConnection {
            step: PendingStep::Connect,
            deadline: now,
            peer,
            hidden_peer,
            names,
            gateway,
        });
        pending.begin_next_step(&mut stream, &listener, now);
        let at = self.conns.insert(Conn {
            stream,
            partial: UnhandledInput::new(None, bytes),
            bulk_size: Default::default(),
            phase: ConnectionPhase::Pending(pending),
            version: Version::V311,
            listener,
            watched: None,
            write_blocked: false,
            slow_reader: false,
            input_deferred: false,
            in_read_queue: true,
            read_closed: false,
            all_input_read: false,
            activity: Default::default(),
            reads_little: true,
            rate_limiter: None,
        }) as u32;
        self.has_deadlines = true;
        self.effects.reset_output(ConnId(at));
        self.pending_conns.readable.push_back(at);
        at
    }

    /// Registers a connection with the poll for reading, and also for writing once a write has blocked. This is done lazily:
    /// a connection that moves to another thread after its first read is never registered here, and most writes never block.
    pub(super) fn register_with_poll(&mut self, at: u32, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let wanted = if conn.write_blocked { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        let before = conn.watched;
        if before.is_some_and(|before| before.add(wanted) == before) {
            return;
        }
        conn.watched = Some(wanted);
        if let net::stream::Stream::Pipe(pipe) = &conn.stream {
            let own = self.effects.siblings[self.number].sender.clone();
            return pipe.set_ready_callback(move || own.send(ShardMessage::PipeReady(at)));
        }
        let (registry, token) = (self.poll.registry(), Token(at as usize));
        let outcome = conn.stream.socket().map(|socket| match before {
            None => registry.register(socket, token, wanted),
            Some(_) => registry.reregister(socket, token, wanted),
        });
        if let Some(Err(error)) = outcome {
            tracing::error!(listener = %conn.listener.id, %error, "a client's socket cannot be polled");
            self.drop_connection(at, "poll_error", now);
        }
    }

    /// Reads more of the PROXY header. Returns true once it is complete, and the stream can be read.
    pub(super) fn read_proxy_header(&mut self, at: u32, now: Now) -> bool {
        let Some(conn) = self.conns.get_mut(at as usize) else { return false };
        let ConnectionPhase::Pending(pending) = &mut conn.phase else { return true };
        match conn.stream.read_proxy_header() {
            Ok(header) => {
                let header = header.unwrap_or_default();
                // The loopback address of another host is not that of this one.
                let is_here = |peer: &std::net::SocketAddr| peer.ip().to_canonical().is_loopback();
                pending.peer =
                    header.peer.filter(|peer| is_here(&pending.peer) || !is_here(peer)).unwrap_or(pending.peer);
                if let Some(name) = header.common_name {
                    pending.names = Some(Arc::new(conn.listener.identity.names_from_common_name(&name)));
                }
                pending.begin_next_step(&mut conn.stream, &conn.listener, now);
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
                self.remove_connection(at, if closed { "tcp_closed" } else { PendingStep::ProxyHeader.error_cause() });
                false
            }
        }
    }

    /// Closes a listener's socket. Clients in its backlog that have sent something are accepted first.
    pub(super) fn close_listener(&mut self, id: &str) {
        let now = self.shared.clock.now();
        let own: Vec<usize> = self.listeners.iter().filter(|(_, l)| *l.listener.id == *id).map(|(at, _)| at).collect();
        for at in own {
            while self.accept_client(at, now) {}
            self.listeners.remove(at);
        }
    }
}
