//! Writes session changes to the local disk at the end of each turn (event loop iteration). All responses that depend on
//! these changes share one ticket (wait id), which is released when every involved shard has written. The whole output of a
//! connection waits, as CONNACK, SUBACK and QoS 2 deliveries also promise durability. A waiting connection is not read, so
//! its responses stay in order. Only a PINGRESP overtakes, see `pings.rs`.

use std::collections::BTreeSet;

use broker::Ticket;
use broker::replica::{long_wait_ms, short_wait_ms};
use broker::stats::Gauges;

use super::*;
use crate::status::StoredSessions;

/// The connections of this shard that wait for the disk.
#[derive(Default)]
pub(super) struct SessionWriteWaits {
    /// Whether any zone stores its sessions on the local disk.
    pub is_on: bool,
    /// Connections that wait for a disk write, grouped by event loop iteration, oldest first.
    turns: VecDeque<ConnectionsAwaitingDisk>,
    last_turn: u32,
    /// Id of the wait for this loop iteration's disk writes. Set only if a feature's publish confirmation depends on them.
    ticket: Option<Ticket>,
    /// Number of this shard's session changes that are on disk. Compare with [`broker::Shard::awaited_changes`].
    stored: u64,
    /// Other shards that wait for this shard's disk writes, each with the ticket to release.
    pub siblings: Vec<(usize, Ticket)>,
}

struct ConnectionsAwaitingDisk {
    number: u32,
    began: Now,
    ticket: Ticket,
    connections: Vec<u32>,
}

impl SessionWriteWaits {
    pub fn is_waiting(&self) -> bool {
        !self.turns.is_empty()
    }

    /// The connections of the turns that have waited this long. The slots of closed connections may be reused.
    pub fn connections_waiting(&self, ms: u64, now: Now) -> BTreeSet<u32> {
        let turns = self.turns.iter().take_while(|turn| now.since(turn.began) >= ms);
        turns.flat_map(|turn| turn.connections.iter().copied()).collect()
    }

    pub fn new(is_on: bool) -> SessionWriteWaits {
        SessionWriteWaits { is_on, ..SessionWriteWaits::default() }
    }
}

impl Worker {
    /// Returns a ticket that is released when this loop iteration's changes are on disk, including those in other shards.
    pub(super) fn disk_write_ticket(&mut self) -> Ticket {
        *self.storing.ticket.get_or_insert_with(|| self.shard.tickets().add_hold(None))
    }

    /// Sends this loop iteration's frames to the other shards, and writes the session changes to disk.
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
        let ticket = self.storing.ticket.take().unwrap_or_else(|| self.shard.tickets().add_hold(None));
        for sibling in &siblings {
            self.shard.tickets().add_hold(Some(ticket));
            let message = ShardMessage::AwaitStoring { from: self.number, ticket };
            self.effects.siblings[*sibling].sender.send(message);
        }
        self.release_when_stored(self.number, ticket);
        let connections = std::mem::take(&mut self.effects.unstored);
        for at in &connections {
            self.effects.output(ConnId(*at)).stored_after = AwaitedDiskTurn(number);
        }
        self.storing.turns.push_back(ConnectionsAwaitingDisk { number, began: now, ticket, connections });
    }

    /// Closes connections that waited too long for a failed or hung disk. Their responses are lost, so the clients retry.
    pub(super) fn close_overdue_disk_waits(&mut self, now: Now) {
        let mut overdue = Vec::new();
        let limit_ms = if self.shared.disk.is_stuck() { short_wait_ms } else { long_wait_ms };
        for turn in &self.storing.turns {
            let waited = now.since(turn.began);
            overdue.extend(self.connections_waiting_for(turn).filter(|at| {
                let limit = self.conns.get(*at as usize).map(|conn| conn.listener.zone.session_quorum_wait);
                limit.is_some_and(|limit| waited > limit_ms(limit))
            }));
        }
        for at in overdue {
            self.drop_connection(at, "not_stored", now);
        }
    }

    /// Returns the connections that still wait for this turn's disk write. The slots of closed connections may be reused.
    fn connections_waiting_for<'a>(&'a self, turn: &'a ConnectionsAwaitingDisk) -> impl Iterator<Item = u32> + 'a {
        let waits = |at: &u32| self.effects.outs[*at as usize].stored_after == AwaitedDiskTurn(turn.number);
        turn.connections.iter().copied().filter(waits)
    }

    /// Returns metrics of this shard's stored sessions and of the connections that wait for the disk.
    pub(super) fn durable_sessions(&self, now: Now) -> StoredSessions {
        let Gauges { sessions_stored: sessions, session_log_bytes: log_bytes, .. } = self.shard.gauges();
        let (mut waiting, mut waiting_ms) = self.shard.raft_log().log_wait_stats(now);
        for turn in &self.storing.turns {
            let count = self.connections_waiting_for(turn).count() as u64;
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

    /// Writes the session changes made since the last call to the session log.
    pub(super) fn write_session_log(&mut self) {
        if let Some(entry) = self.shard.take_session_changes() {
            self.shared.session_logs.write(self.number, entry);
        }
    }

    /// Tells `shard` to end its wait `ticket` once this shard's session changes that responses depend on are on disk.
    /// Usually no change is pending; then the reply is sent at once, even if the disk is failing.
    fn release_when_stored(&self, shard: usize, ticket: Ticket) {
        let (asked, own) = (&self.effects.siblings[shard].sender, &self.effects.siblings[self.number].sender);
        let changes = self.shard.changes_awaiting_disk();
        if changes == self.storing.stored {
            return asked.send(ShardMessage::Release(ticket, Reason::Success));
        }
        let (asked, own) = (asked.clone(), own.clone());
        self.shared.session_logs.when_stored(Box::new(move || {
            asked.send(ShardMessage::Release(ticket, Reason::Success));
            own.send(ShardMessage::ChangesStored(changes));
        }));
    }

    /// Records that `changes` of the session changes that responses wait for are now on disk, counted from the start.
    pub(super) fn record_changes_stored(&mut self, changes: u64) {
        self.storing.stored = self.storing.stored.max(changes);
    }

    /// Sends the outputs whose disk writes have finished. Loop iterations are completed in order, because an output records
    /// only the latest iteration that it waits for.
    pub(super) fn release_outputs_after_write(&mut self) {
        while let Some(turn) =
            self.storing.turns.pop_front_if(|turn| !self.shard.tickets().has_pending_waits(turn.ticket))
        {
            for at in turn.connections {
                // The slot may belong to another connection by now, which waits for a later disk write or for none.
                let output = self.effects.output(ConnId(at));
                if output.stored_after == AwaitedDiskTurn(turn.number) {
                    output.stored_after = AwaitedDiskTurn::NOTHING;
                    self.effects.send_output(ConnId(at));
                }
            }
        }
    }
}
