//! Sessions on the local disk. The changes of a turn are written at its end, and all answers that promise them share one ticket, with
//! a hold for each shard that writes. The ticket delays whole outputs, as CONNACK, SUBACK and deliveries of QoS 2 are promises too. A
//! connection that waits is not read, so that its answers leave in order.

use broker::Ticket;
use broker::replicated::{long_wait_ms, short_wait_ms};
use broker::stats::Gauges;

use super::*;
use crate::status::StoredSessions;

/// The connections of this shard that wait for the disk.
#[derive(Default)]
pub(super) struct Storing {
    /// Some zone stores its sessions.
    pub is_on: bool,
    /// Connections of earlier turns, the oldest first.
    turns: VecDeque<WaitingTurn>,
    last_turn: u32,
    /// The ticket of this turn, if a receipt waits for it.
    ticket: Option<Ticket>,
    /// Awaited changes of this shard's sessions that are on disk, see [`broker::Shard::awaited_changes`].
    stored: u64,
    /// Siblings that wait for this shard, with the ticket of their turn.
    pub siblings: Vec<(usize, Ticket)>,
}

struct WaitingTurn {
    number: u32,
    began: Now,
    ticket: Ticket,
    connections: Vec<u32>,
}

impl Storing {
    pub fn is_waiting(&self) -> bool {
        !self.turns.is_empty()
    }

    pub fn new(is_on: bool) -> Storing {
        Storing { is_on, ..Storing::default() }
    }
}

impl Worker {
    /// Returns a ticket that ends when the changes of this turn are on disk, also those in the siblings.
    pub(super) fn ticket_of_turn(&mut self) -> Ticket {
        *self.storing.ticket.get_or_insert_with(|| self.shard.tickets().hold(None))
    }

    /// Sends the frames of this turn to the siblings, and writes what has changed of sessions.
    pub(super) fn store_sessions(&mut self, now: Now) {
        let has_waiting = !self.effects.unstored.is_empty() || self.storing.ticket.is_some();
        let siblings = if has_waiting { self.effects.siblings_with_frames() } else { Vec::new() };
        self.effects.send_frames();
        self.write_session_log();
        for (sibling, ticket) in std::mem::take(&mut self.storing.siblings) {
            self.release_when_stored(sibling, ticket);
        }
        if !has_waiting {
            return;
        }
        self.storing.last_turn = self.storing.last_turn % (u32::MAX - 1) + 1;
        let number = self.storing.last_turn;
        let ticket = self.storing.ticket.take().unwrap_or_else(|| self.shard.tickets().hold(None));
        for sibling in &siblings {
            self.shard.tickets().hold(Some(ticket));
            let message = ShardMessage::AwaitStoring { from: self.number, ticket };
            self.effects.siblings[*sibling].sender.send(message);
        }
        self.release_when_stored(self.number, ticket);
        let connections = std::mem::take(&mut self.effects.unstored);
        for at in &connections {
            self.effects.output(ConnId(*at)).stored_after = StoredAfter(number);
        }
        self.storing.turns.push_back(WaitingTurn { number, began: now, ticket, connections });
    }

    /// Ends connections that have waited too long, as the disk fails or hangs. Their answers are lost, so the clients try again.
    pub(super) fn end_unstored(&mut self, now: Now) {
        let mut overdue = Vec::new();
        let limit_ms = if self.shared.disk.is_stuck() { short_wait_ms } else { long_wait_ms };
        for turn in &self.storing.turns {
            let waited = now.since(turn.began);
            overdue.extend(self.waiting_for(turn).filter(|at| {
                let limit = self.conns.get(*at as usize).map(|conn| conn.listener.zone.session_quorum_wait);
                limit.is_some_and(|limit| waited > limit_ms(limit))
            }));
        }
        for at in overdue {
            self.drop_connection(at, "not_stored", now);
        }
    }

    /// The connections of a turn that still wait for it. The others have ended, and may be other ones by now.
    fn waiting_for<'a>(&'a self, turn: &'a WaitingTurn) -> impl Iterator<Item = u32> + 'a {
        let waits = |at: &u32| self.effects.outs[*at as usize].stored_after == StoredAfter(turn.number);
        turn.connections.iter().copied().filter(waits)
    }

    /// Sessions of this shard on disk, and connections that wait for it.
    pub(super) fn durable_sessions(&self, now: Now) -> StoredSessions {
        let Gauges { sessions_stored: sessions, session_log_bytes: log_bytes, .. } = self.shard.gauges();
        let (mut waiting, mut waiting_ms) = self.shard.log_waits(now);
        for turn in &self.storing.turns {
            let count = self.waiting_for(turn).count() as u64;
            if count > 0 {
                (waiting, waiting_ms) = (waiting + count, waiting_ms.max(now.since(turn.began)));
            }
        }
        let replica = self.replica_status(now);
        StoredSessions {
            enabled: self.storing.is_on || replica.is_some(),
            sessions,
            log_bytes,
            waiting,
            waiting_ms,
            replica,
        }
    }

    /// Writes what has changed of sessions since the last call.
    pub(super) fn write_session_log(&mut self) {
        if let Some(entry) = self.shard.log_sessions() {
            self.shared.session_logs.write(self.number, entry);
        }
    }

    /// Releases a hold of a shard when all awaited changes here are on disk. Mostly there are none: then the release is sent at once,
    /// also while the disk fails.
    fn release_when_stored(&self, shard: usize, ticket: Ticket) {
        let (asked, own) = (&self.effects.siblings[shard].sender, &self.effects.siblings[self.number].sender);
        let changes = self.shard.awaited_changes();
        if changes == self.storing.stored {
            return asked.send(ShardMessage::Release(ticket, Reason::Success));
        }
        let (asked, own) = (asked.clone(), own.clone());
        self.shared.session_logs.when_stored(Box::new(move || {
            asked.send(ShardMessage::Release(ticket, Reason::Success));
            own.send(ShardMessage::ChangesStored(changes));
        }));
    }

    /// So many awaited changes are on disk.
    pub(super) fn changes_stored(&mut self, changes: u64) {
        self.storing.stored = self.storing.stored.max(changes);
    }

    /// Sends the outputs of the turns whose tickets have ended. Turns end in their order, as an output knows only its latest one.
    pub(super) fn end_stored_turns(&mut self) {
        while let Some(turn) =
            self.storing.turns.pop_front_if(|turn| !self.shard.tickets().is_held(turn.ticket))
        {
            for at in turn.connections {
                // The connection may be another one by now, which waits for a later turn or for none.
                let output = self.effects.output(ConnId(at));
                if output.stored_after == StoredAfter(turn.number) {
                    output.stored_after = StoredAfter::NOTHING;
                    self.effects.send_output(ConnId(at));
                }
            }
        }
    }
}
