//! Sessions on the disk of this node: what has changed of them, and their return after a start.

use std::sync::Arc;

use config::Zone;
use mqtt::Now;

use super::Shard;
use crate::client::{Client, NEVER, State};
use crate::effects::Effects;
use crate::session_log::{LogEntry, StoredSession};

/// Milliseconds that a restored session has at least before it expires or its will is published: clients need time to connect.
const SETTLE_MS: u64 = 2_000;

impl Shard {
    /// Counts the changes of stored sessions for which answers to clients have to wait: until the next entry of
    /// [`Shard::log_sessions`] is on disk.
    #[inline]
    pub fn awaited_changes(&self) -> u64 {
        self.clients.awaited_changes
    }

    /// Lets the output of a client wait until its stored session is on disk. A client that had a packet identifier of QoS 2 which a
    /// crash makes the node forget would drop the next message with it.
    #[cold]
    pub(super) fn store_before_output(&mut self, slot: u32, fx: &mut impl Effects) {
        if let State::Connected { conn, .. } = self.clients[slot].state {
            self.clients.note_stored_change(slot, true);
            fx.hold_until_stored(conn);
        }
    }

    /// The changes of stored sessions since the last call, for the end of a turn.
    pub fn log_sessions(&mut self) -> Option<LogEntry> {
        let changed = self.clients.take_changed();
        if changed.is_empty() {
            return None;
        }
        self.session_log.entry(changed, |slot| self.clients.get(slot), &self.subscriptions)
    }

    /// Takes back a session that was stored before this node has started. A client that has connected since keeps its new one.
    pub fn restore_session(
        &mut self,
        stored: StoredSession,
        zone: Arc<Zone>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some((id, header, session)) = stored.into_parts() else { return };
        if self.clients.find(&id).is_some() {
            return;
        }
        let client = Client::stored(id, &header, zone);
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let slot = self.clients.add(client);
        self.claim(&id, Some(stamp), fx);
        let inflight = self.restore(slot, session, now, fx);
        // Nothing of that time is in flight any more.
        self.dedup.forget(slot);
        if self.clients[slot].will.is_some() {
            // A crash has ended the connection. This node has no later value of the topic yet.
            self.end_will(slot, fx);
        }
        let client = &mut self.clients[slot];
        let ended = if header.disconnected_at == 0 { fx.epoch().0 } else { header.disconnected_at };
        let gone = fx.epoch().0.saturating_sub(ended);
        let after = |secs: u32| now.plus((u64::from(secs) * 1_000).saturating_sub(gone).max(SETTLE_MS));
        if let State::Disconnected(kept) = &mut client.state {
            kept.inflight = inflight;
            kept.ends_at = (client.expiry != NEVER).then(|| after(client.expiry));
            kept.will_at = client.will.as_ref().map(|will| after(will.delay.min(client.expiry)));
        }
        self.follow_zone_expiry(slot, now, fx);
        self.limit_if_superseded(slot, now);
        self.clients.arm(slot);
    }

    /// The same as [`Shard::log_sessions`]. Checks that the session log describes all stored sessions.
    #[cfg(test)]
    pub(crate) fn log_checked(&mut self) -> Option<LogEntry> {
        let entry = self.log_sessions();
        for (slot, client) in self.clients.iter() {
            self.session_log.check(slot, client, &self.subscriptions);
        }
        entry
    }
}
