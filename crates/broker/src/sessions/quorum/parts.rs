//! The parts of a shard that replicated sessions work on.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::routing::groups::Rng;

use super::outbox::RaftOutbox;
use super::relay_state::ShardRelays;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::{Directory, Shard};

/// The engine for replicated sessions: its own state, and the clients. It has the steps that neither deliver a message nor begin
/// or end a connection. A step that needs only the outbox is a method of that.
pub struct Quorum<'a> {
    pub(in crate::sessions) outbox: &'a mut RaftOutbox,
    pub(in crate::sessions) relays: &'a mut ShardRelays,
    pub(in crate::sessions) stored: &'a mut BTreeSet<Arc<str>>,
    pub(in crate::sessions) clients: &'a mut Directory,
    pub(in crate::sessions) subscriptions: &'a Subscriptions,
    pub(in crate::sessions) rng: &'a mut Rng,
}

impl Shard {
    /// The commands that only concern replicated sessions.
    #[inline(always)]
    pub fn quorum(&mut self) -> Quorum<'_> {
        let Shard { sessions: ShardSessions { outbox, relays, stored, .. }, clients, subscriptions, rng, .. } = self;
        Quorum { outbox, relays, stored, clients, subscriptions, rng }
    }
}
