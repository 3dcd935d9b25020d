//! The migration of stored session logs (decisions/replication.md#one-durable-engine), which `local` wrote up to release 0.6 and an import still
//! writes. Their sessions return to memory, from where `quorum/adopt.rs` moves them into the Raft log.

mod imported;
mod record;
mod stored;

use std::sync::Arc;

use config::Zone;
use model::ending::NEVER;
use model::timing::shard::RESTORE_SETTLE_MS;
use mqtt::Now;
use replica::LogPosition;

use crate::clients::client::{Client, State};
use crate::clients::will::WillPermission;
use crate::sessions::claims::claim;
use crate::sessions::quorum::adopt::requests::fits_adoption_requests;
use crate::{Effects, Quorum, Shard};

pub use imported::ImportedSession;
pub use stored::{StoredSession, StoredSessions};

/// The state of the restored sessions of a shard.
#[derive(Debug, Default)]
pub struct MigrationProgress {
    /// The sessions that need their session log no more once `position` is committed.
    pub finished: Vec<Arc<str>>,
    pub position: LogPosition,
    /// The number of sessions that wait for the Raft log.
    pub waiting: usize,
    /// The number of sessions that cannot move before their clients have taken some messages.
    pub too_large: usize,
}

impl Shard {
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
        self.sessions.stored.insert(Arc::clone(&id));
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
}

impl Quorum<'_> {
    /// Takes the restored sessions that have been adopted, have moved or have ended, and those that belong in memory.
    pub fn take_migration_progress(&mut self) -> MigrationProgress {
        let outbox = &*self.outbox;
        let mut progress = MigrationProgress { position: outbox.last_adoption, ..MigrationProgress::default() };
        self.stored.retain(|id| {
            let client = self.clients.find(id).map(|slot| &self.clients[slot]);
            let left = client.filter(|client| outbox.should_replicate(client) && !client.is_replicated());
            match left {
                Some(client) if fits_adoption_requests(client) => progress.waiting += 1,
                Some(_) => progress.too_large += 1,
                None => progress.finished.push(Arc::clone(id)),
            }
            left.is_some()
        });
        progress
    }
}
