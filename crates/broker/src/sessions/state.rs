//! The part of the state of a shard that only `sessions` can open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::earlier;
use model::abandoned::SizeCap;
use model::{Destination, Drops};
use mqtt::Now;

use crate::sessions::allowance::ShortageAllowance;
use crate::sessions::handoff::dedup::MigrationDedup;
use crate::sessions::handoff::held_wills::HeldWills;
use crate::sessions::handoff::published_wills::PublishedWills;
use crate::sessions::handoff::pushes::SessionPush;
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::owner_checks::OwnerChecks;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::relay_state::ShardRelays;
use crate::sessions::will_rights::checks::WillChecks;

/// The state of `quorum` and the handoff in one shard, apart from the state of each client.
#[derive(Default)]
pub(crate) struct ShardSessions {
    pub(super) outbox: RaftOutbox,
    pub(super) relays: ShardRelays,
    /// The client ids of the sessions that a stored session log still has: see [`super::log_migration`].
    pub(super) stored: BTreeSet<Arc<str>>,
    pub(super) registry: ClaimRegistry,
    pub(super) published_wills: PublishedWills,
    pub(super) dedup: MigrationDedup,
    pub(super) pushes: SessionPush,
    pub(super) held_wills: HeldWills,
    pub(super) will_checks: WillChecks,
    pub(super) owner_checks: OwnerChecks,
    /// Bytes buffered for each unreachable peer that have not been reported to [`super::handoff::holders`] yet.
    pub(super) unreported_bytes: BTreeMap<Destination, usize>,
    /// Consumers that may still publish during a shortage, by slot: see [`crate::Shard::allow_publish_in_shortage`].
    pub(super) spared: BTreeMap<u32, ShortageAllowance>,
    /// The state of [`ShardSessions::choose_abandoned`], and the earliest time of its next count.
    pub(super) size_cap: (SizeCap, Now),
    /// Serial numbers and slots of the connections, the newest last. Empty unless clients are being evicted.
    pub(super) eviction_order: Vec<(u64, u32)>,
    /// The client ids and checksums of the messages that operators have removed last.
    pub(super) given_up: std::collections::VecDeque<(Box<str>, u64)>,
}

impl ShardSessions {
    /// `seed` decides how the claims of peers are hashed.
    pub(crate) fn new(shard: Destination, seed: u64) -> ShardSessions {
        let mut outbox = RaftOutbox::default();
        outbox.shard = shard.number();
        let (registry, published_wills) = (ClaimRegistry::new(seed), PublishedWills::new(seed));
        ShardSessions { outbox, registry, published_wills, ..Default::default() }
    }

    /// The time of the next timer that belongs to no client of the directory.
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        let of_log = earlier(earlier(self.outbox.wake_at(), self.outbox.holds.check_at), self.relays.wake_at());
        let of_wills = earlier(self.held_wills.wake_at(), self.will_checks.wake_at());
        earlier(of_log, earlier(of_wills, self.owner_checks.wake_at()))
    }

    /// Sets the observers whose sinks a full queue must not starve.
    pub(crate) fn set_sinks(&mut self, selection: &crate::Selection) {
        self.outbox.holds.sinks = selection.clone();
    }

    pub(crate) fn stored_count(&self) -> usize {
        self.stored.len()
    }

    /// Takes the messages that the Raft log had no capacity for since the last call.
    pub(crate) fn take_drops(&mut self) -> Drops {
        std::mem::take(&mut self.outbox.drops)
    }

    /// Frees the memory that is left over from a peak.
    pub(crate) fn shrink(&mut self) {
        self.dedup.shrink();
        self.outbox.shrink();
    }
}
