//! Removes connections that are lost, have ended, or have exceeded a time limit.

use super::*;

impl Worker {
    /// Drops a connection whose client has closed it, or that is broken.
    pub(super) fn handle_connection_lost(&mut self, at: u32, now: Now) {
        if !self.defer_connection_loss(at) {
            self.drop_connection(at, "tcp_closed", now);
        }
    }

    /// Drops a connection without further output.
    pub(super) fn drop_connection(&mut self, at: u32, cause: &'static str, now: Now) {
        let Some(conn) = self.conns.get(at as usize) else { return };
        if conn.is_open() {
            self.shard.handle_connection_closed(ConnId(at), now, &mut self.effects);
        }
        self.remove_connection(at, cause);
    }

    /// Removes a connection that the state machine does not know, or no longer knows.
    pub(super) fn remove_connection(&mut self, at: u32, cause: &'static str) {
        if let Some(mut conn) = self.conns.try_remove(at as usize) {
            self.write_blocked.remove(&at);
            self.asked_clients.remove(&at);
            self.authenticated.remove(&at);
            self.blocked.remove(&at);
            self.stalled.remove(&at);
            self.effects.metering.release(at, ConnectionEndCause::Lost);
            self.end_review_wait(at);
            let output = self.effects.output(ConnId(at));
            if let (ConnectionPhase::Pending(pending), None) = (&conn.phase, output.ended) {
                if matches!(pending.step, PendingStep::Tls) && conn.stream.is_handshake_cut_off() {
                    disconnects::log_unfinished_handshake(pending.peer, &conn.listener.id, cause);
                }
                disconnects::log_closed_before_login(pending.peer, &conn.listener.id, cause);
            }
            let cause = output.ended.map_or(cause, |ended| ended.name());
            output.out = OutputBuffer::default();
            if self.effects.observers.watch_output {
                self.report_closed(at, conn.pending().map(|pending| pending.peer), cause);
            }
            conn.listener.release_connection(cause);
        }
    }

    /// Ends connections that have exceeded a time limit, and accepts from paused listeners again.
    pub(super) fn run_periodic_checks(&mut self, now: Now) {
        self.last_sweep = now;
        if std::mem::take(&mut self.has_deadlines) {
            self.end_overdue_connections(now);
        }
        self.answer_stalled_pings(now);
        self.close_idle_readers(now);
        for (at, _) in self.listeners.iter().filter(|(_, listener)| listener.paused) {
            self.pending_conns.add_listener(at);
        }
    }

    /// Ends the connections that have taken no byte for `send_timeout`. The poll cannot tell that: it reports a socket as writable
    /// only when a third of its buffer is free, which takes a slow reader minutes.
    fn close_idle_readers(&mut self, now: Now) {
        let mut overdue = Vec::new();
        for (at, (since, untaken)) in &mut self.write_blocked {
            let Some(conn) = self.conns.get_mut(*at as usize) else { continue };
            let Some(limit) = conn.listener.send_timeout else { continue };
            let left = conn.stream.socket().map_or(usize::MAX, |socket| socket.untaken_bytes());
            if left < std::mem::replace(untaken, left) {
                *since = now;
            }
            overdue.extend((u128::from(now.since(*since)) >= limit.as_millis()).then_some(*at));
        }
        for at in overdue {
            self.shard.directory().client_identity_at(ConnId(at)).iter().for_each(disconnects::log_idle_reader);
            self.drop_connection(at, "send_timeout", now);
        }
    }

    /// Ends connections that have not logged in, or not closed, before their deadline.
    fn end_overdue_connections(&mut self, now: Now) {
        let overdue: Vec<(u32, &'static str)> = self
            .conns
            .iter()
            .filter_map(|(at, conn)| match &conn.phase {
                ConnectionPhase::Pending(pending) if now >= pending.deadline => {
                    Some((at as u32, pending.step.timeout_cause()))
                }
                ConnectionPhase::Closing { deadline, .. } if now >= *deadline => Some((at as u32, "closed")),
                _ => None,
            })
            .collect();
        for (at, cause) in overdue {
            self.remove_timed_out(at, cause);
        }
        self.has_deadlines = self.conns.iter().any(|(_, conn)| !conn.is_open());
    }

    pub(super) fn remove_timed_out(&mut self, at: u32, cause: &'static str) {
        self.effects.traffic.tls_failures += u64::from(cause == PendingStep::Tls.timeout_cause());
        self.remove_connection(at, cause);
    }

    /// Returns the number of closing client connections and peer lanes whose output is not flushed yet.
    pub(super) fn unflushed_count(&self) -> usize {
        let ending = self.conns.iter().filter(|(at, conn)| {
            let output = &self.effects.outs[*at];
            (conn.is_closing() || output.ended.is_some()) && !output.out.is_empty()
        });
        let is_regrouping =
            self.effects.lanes.has_group_frames_to_redirect() || self.shard.has_pending_redispatch(&self.effects);
        ending.count()
            + self.effects.reviews.client_count()
            + self.effects.lanes.unacknowledged_lane_count()
            + usize::from(is_regrouping)
    }
}
