//! Connections that move between threads before their login: for the TLS handshake, and to the home shard of their client id.

use super::*;

impl Worker {
    /// Passes a connection to the home shard of its client id.
    pub(super) fn move_to_home_shard(&mut self, at: u32, login: Box<Login>) {
        if let Some(conn) = self.detach_connection(at) {
            self.effects.siblings[login.home].sender.send(ShardMessage::Move(conn, login));
        }
    }

    /// Takes over a connection that another thread has accepted, for example a QUIC connection.
    pub(super) fn adopt_connection(&mut self, adopted: TransferredConnection, now: Now) {
        let at = self.insert_connection(adopted, now);
        self.process_buffered_input(at, now);
    }

    /// Moves a connection to the TLS handshake thread if it needs a handshake. Returns false if the connection stays in this
    /// shard. If the handshake thread cannot start, the shard's own reads perform the handshake.
    pub(super) fn hand_off_handshake(&mut self, at: u32) -> bool {
        let conn = &mut self.conns[at as usize];
        let deadline =
            conn.pending().filter(|pending| matches!(pending.step, PendingStep::Tls)).map(|pending| pending.deadline);
        let Some(deadline) = deadline.filter(|_| conn.stream.is_handshaking()) else { return false };
        if self.handshakes.is_none() {
            let own = self.effects.siblings[self.number].sender.clone();
            self.handshakes = handshakes::spawn_handshake_thread(self.number, own, self.shared.clock.clone()).ok();
        }
        let Some(thread) = self.handshakes.clone() else { return false };
        if let Some(conn) = self.detach_connection(at) {
            thread.send(PendingHandshake { conn, deadline });
        }
        true
    }

    pub(super) fn handle_handshake_result(&mut self, conn: TransferredConnection, outcome: io::Result<bool>, now: Now) {
        let at = self.insert_connection(conn, now);
        if let Some(pending) = self.conns[at as usize].pending() {
            // The next read records that the TLS step has finished.
            pending.step = PendingStep::Tls;
        }
        match outcome {
            Ok(true) => {}
            Ok(false) => self.handle_connection_lost(at, now),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                self.remove_timed_out(at, PendingStep::Tls.timeout_cause())
            }
            Err(error) => self.handle_read_error(at, &error, now),
        }
    }

    /// Removes a connection from this shard before its login, so that it can move to another thread.
    fn detach_connection(&mut self, at: u32) -> Option<Box<TransferredConnection>> {
        let Conn { mut stream, listener, phase, watched, mut partial, .. } = self.conns.remove(at as usize);
        self.write_blocked.remove(&at);
        if let ConnectionPhase::Pending(pending) = phase
            && (watched.is_none()
                || stream.socket().is_none_or(|socket| self.poll.registry().deregister(socket).is_ok()))
        {
            let PendingConnection { peer, hidden_peer, names, gateway, .. } = *pending;
            return Some(Box::new(TransferredConnection {
                stream,
                listener,
                peer,
                hidden_peer,
                names,
                gateway,
                bytes: partial.take().1,
            }));
        }
        listener.release_connection("poll_error");
        None
    }
}
