//! Sessions on the disk of this node: logs their changes, and restores them after a start.

pub(super) mod session_log;

use std::sync::Arc;

use config::Zone;
use model::ending::NEVER;
use model::timing::shard::RESTORE_SETTLE_MS;
use mqtt::Now;

use crate::clients::client::{Client, State};
use crate::clients::will::WillPermission;
use crate::sessions::claims::claim;
use crate::sessions::local::session_log::{LogEntry, StoredSession};
use crate::{Effects, Shard};

impl Shard {
    /// Counts the session changes that must be on disk before clients get their answers. The answers wait until the next
    /// entry of [`Shard::take_session_changes`] is on disk.
    #[inline]
    pub fn changes_awaiting_disk(&self) -> u64 {
        self.sessions.session_log.awaited_changes
    }

    /// Takes the changes of stored sessions since the last call, as one entry of the session log. Called at the end of a
    /// turn.
    pub fn take_session_changes(&mut self) -> Option<LogEntry> {
        let changed = self.sessions.session_log.take_changed(&mut self.clients);
        if changed.is_empty() {
            return None;
        }
        self.sessions.session_log.build_next_entry(changed, |slot| self.clients.get(slot), &self.subscriptions)
    }

    /// Restores a session that was stored before this node started. A client that has connected since keeps its new session.
    pub fn restore_session(&mut self, stored: StoredSession, zone: Arc<Zone>, now: Now, fx: &mut impl Effects) {
        let Some((id, header, session)) = stored.into_parts() else { return };
        if self.clients.find(&id).is_some() {
            return;
        }
        let zone = fx.limited_zone(&id, zone);
        let client = Client::from_stored_header(id, &header, zone);
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let slot = self.clients.add(client);
        claim(&self.settings, &id, Some(stamp), fx);
        let inflight = self.restore_session_snapshot(slot, session, now, fx);
        // No message from before the restart is still in flight, so nothing needs deduplication.
        self.sessions.dedup.forget(slot);
        if let Some(will) = self.clients[slot].will.as_mut().filter(|_| header.will_lacks_consent) {
            will.permission = WillPermission::Open;
        }
        if self.clients[slot].will.is_some() {
            // A crash has ended the connection. Give the will its timestamp now, before this node gets a later retained
            // message for the will's topic.
            self.sessions.stamp_will_end(slot, &mut self.clients, &self.subscriptions, fx);
        }
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state {
            let steady = fx.steady_epoch();
            (kept.inflight, kept.absent_since) = (inflight, header.disconnected_at.min(steady.0));
            let after = |secs: u32| now.plus(kept.left_of(secs, steady).max(RESTORE_SETTLE_MS));
            let will_at = client.will.as_ref().map(|will| after(will.delay.min(client.expiry)));
            (kept.ends_at, kept.will_at) = ((client.expiry != NEVER).then(|| after(client.expiry)), will_at);
        }
        self.sessions.apply_zone_expiry(slot, now, &mut self.clients, &mut self.subscriptions, &self.settings, fx);
        self.sessions.registry.expire_soon_if_superseded(slot, now, &mut self.clients);
        self.clients.arm_timer(slot);
    }

    /// Calls [`Shard::take_session_changes`], and checks that the session log describes all stored sessions.
    #[cfg(test)]
    pub(crate) fn take_session_changes_checked(&mut self) -> Option<LogEntry> {
        let entry = self.take_session_changes();
        for (slot, client) in self.clients.iter() {
            self.sessions.session_log.assert_matches_session(slot, client, &self.subscriptions);
        }
        entry
    }
}
