//! Limits the shard time spent on connections that have not logged in or are closing. A mass reconnect must not delay the
//! messages of connected clients. While such messages flow, pending connections get either one step in a loop iteration that
//! has no other output, or half as much time as the connected clients have just used.

use std::time::Instant;

use broker::collections::shrink::Shrink;

use super::*;

/// Milliseconds after a message during which the shard counts as busy, because more messages are expected.
const IN_USE_MS: u64 = 1_000;
/// Time for pending connections in one loop iteration of an idle shard. `SHARE_MAX` is the limit for any iteration.
const UNUSED_SHARE: Duration = Duration::from_millis(1);
const SHARE_MAX: Duration = Duration::from_millis(20);
/// A CONNACK is sent at once if it is among this many first outputs of a loop iteration, because it then delays no other
/// client.
const OUTPUTS_FEW: usize = 2;

/// Queues of work for connections that have not logged in, each in arrival order.
#[derive(Default)]
pub(super) struct PendingConns {
    /// Listeners that may have clients in their backlog.
    pub listeners: VecDeque<usize>,
    /// Connections that may have input.
    pub readable: VecDeque<u32>,
    /// Connections whose login is queued (`PendingStep::Queued`).
    pub logins: VecDeque<u32>,
    /// Connections whose CONNACK has not been written yet. Their outputs stay marked as dirty.
    answered: VecDeque<u32>,
    /// Start time of the previous loop iteration, if that iteration skipped the pending connections.
    waiting_since: Option<Instant>,
    /// The shard's message count when it was last seen to grow. `in_use_until` is [`IN_USE_MS`] after that moment.
    messages: u64,
    in_use_until: Now,
}

impl PendingConns {
    pub fn add_listener(&mut self, listener: usize) {
        if !self.listeners.contains(&listener) {
            self.listeners.push_back(listener);
        }
    }

    /// Returns the time budget for pending connections in this loop iteration, or `None` if urgent output must go first.
    fn time_budget(&mut self, messages: u64, has_output: bool, began: Instant, now: Now) -> Option<Duration> {
        if std::mem::replace(&mut self.messages, messages) != messages {
            self.in_use_until = now.plus(IN_USE_MS);
        }
        match self.waiting_since.take() {
            _ if now >= self.in_use_until => Some(UNUSED_SHARE),
            Some(since) => Some(((began - since) / 2).min(SHARE_MAX)),
            None if has_output => {
                self.waiting_since = Some(began);
                None
            }
            None => Some(Duration::ZERO),
        }
    }

    /// Frees the spare queue capacity left after a load peak.
    pub fn shrink(&mut self) {
        self.readable.shrink();
        self.logins.shrink();
        self.answered.shrink();
    }
}

impl Worker {
    pub(super) fn has_pending_conns(&self) -> bool {
        let PendingConns { listeners, readable, logins, answered, .. } = &self.pending_conns;
        !listeners.is_empty()
            || !logins.is_empty()
            || !answered.is_empty()
            || self.shard.raft_log().has_unopened_sessions()
            || (!readable.is_empty() && self.effects.accepts_client_messages())
    }

    /// Defers the CONNACKs that follow the first `earlier` outputs of this loop iteration, because other threads may confirm
    /// many logins at once. The deferred CONNACKs are written one at a time within the time budget for pending connections.
    pub(super) fn defer_connacks(&mut self, earlier: usize, now: Now) {
        let (ShardEffects { dirty, outs, .. }, first) = (&mut self.effects, earlier.max(OUTPUTS_FEW));
        if first < dirty.len() && now < self.pending_conns.in_use_until {
            let is_connack = |at: &mut u32| {
                let bytes = outs[*at as usize].out.as_contiguous_slice();
                bytes.is_some_and(|bytes| bytes.first() == Some(&(kind::CONNACK << 4)))
            };
            self.pending_conns.answered.extend(dirty.extract_if(first.., is_connack));
        }
    }

    pub(super) fn serve_pending_conns(&mut self, now: Now) {
        if !self.has_pending_conns() {
            self.pending_conns.waiting_since = None;
            return;
        }
        let (stats, turn) = (self.shard.stats(), self.effects.latency.turn_began());
        let (messages, has_output) = (stats.messages_received + stats.messages_sent, !self.effects.dirty.is_empty());
        let Some(share) = self.pending_conns.time_budget(messages, has_output, turn, now) else { return };
        let began = Instant::now();
        loop {
            self.serve_one_pending_step(now);
            if !self.has_pending_conns() || began.elapsed() >= share {
                return;
            }
        }
    }

    /// Writes one CONNACK, or opens one replicated session. If neither is waiting, accepts one connection and reads from
    /// two, because most connections need a second read.
    fn serve_one_pending_step(&mut self, now: Now) {
        if let Some(at) = self.pending_conns.answered.pop_front() {
            self.effects.output(ConnId(at)).dirty = false;
            return self.flush_conn(at, now);
        }
        let earlier = self.effects.dirty.len();
        if self.shard.open_next_session(now, &mut self.effects) {
            return self.defer_connacks(earlier, now);
        }
        if let Some(listener) = self.pending_conns.listeners.pop_front()
            && self.accept_client(listener, now)
        {
            self.pending_conns.listeners.push_back(listener);
        }
        for _ in 0..2 {
            if let Some(at) = self.pending_conns.readable.pop_front_if(|_| self.effects.accepts_client_messages()) {
                self.read(at, now);
                // A complete CONNECT may send the connection to another shard.
                let pending = self.conns.get_mut(at as usize).and_then(Conn::pending);
                if !pending.is_some_and(|pending| matches!(pending.step, PendingStep::Queued(_))) {
                    self.register_with_poll(at, now);
                }
            }
            if let Some(at) = self.pending_conns.logins.pop_front() {
                // Another thread may have sent this shard a command and only then told the client to connect. The client
                // relies on that order, but its CONNECT may have been read first, so handle the shard's inbox now.
                self.drain_inbox(now);
                self.advance_login(at, now);
                self.register_with_poll(at, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_conns_wait_one_turn_for_messages_and_then_get_a_share_of_its_time() {
        let (mut pending_conns, start) = (PendingConns::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        assert_eq!(pending_conns.time_budget(0, true, at(0), Now(1)), Some(UNUSED_SHARE));
        assert_eq!(pending_conns.time_budget(5, false, at(1), Now(2)), Some(Duration::ZERO));
        assert_eq!(pending_conns.time_budget(6, true, at(2), Now(3)), None);
        assert_eq!(pending_conns.time_budget(7, true, at(10), Now(11)), Some(Duration::from_millis(4)));
        assert_eq!(pending_conns.time_budget(7, true, at(2_000), Now(2_001)), Some(UNUSED_SHARE));
    }
}
