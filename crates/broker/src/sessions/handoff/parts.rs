//! The parts of a shard that the handoff works on.

use model::routing::groups::Rng;
use model::{Settings, Stats};

use super::dedup::MigrationDedup;
use super::held_wills::HeldWills;
use super::pushes::SessionPush;
use super::registry::ClaimRegistry;
use crate::sessions::ShardSessions;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Directory, Shard};

/// The engine for sessions in memory: its own state, and the clients. It has the steps that neither deliver a message nor begin
/// or end a connection.
pub struct Handoff<'a> {
    pub(in crate::sessions) registry: &'a mut ClaimRegistry,
    pub(in crate::sessions) dedup: &'a mut MigrationDedup,
    pub(in crate::sessions) pushes: &'a mut SessionPush,
    pub(in crate::sessions) held_wills: &'a mut HeldWills,
    /// Says whether an offered session could enter the Raft log.
    pub(in crate::sessions) outbox: &'a RaftOutbox,
    pub(in crate::sessions) clients: &'a mut Directory,
    pub(in crate::sessions) settings: &'a Settings,
    pub(in crate::sessions) rng: &'a mut Rng,
    pub(in crate::sessions) stats: &'a mut Stats,
    pub(in crate::sessions) is_stopping: bool,
}

impl Shard {
    /// The inputs and commands that only concern the handoff.
    #[inline(always)]
    pub fn handoff(&mut self) -> Handoff<'_> {
        let Shard { sessions, clients, settings, rng, stats, is_stopping, .. } = self;
        let ShardSessions { registry, dedup, pushes, held_wills, outbox, .. } = sessions;
        Handoff {
            registry,
            dedup,
            pushes,
            held_wills,
            outbox,
            clients,
            settings,
            rng,
            stats,
            is_stopping: *is_stopping,
        }
    }
}
