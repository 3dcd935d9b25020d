//! The state that a shard keeps only for the clients of gateways: the client ids as which they act, and their route caches
//! (decisions/gateways.md#gateways-are-clients-of-the-node).

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use crate::{ConnInfo, Directory};

/// Maximum number of gateway clients that cache the routes of their last topic.
pub(crate) const GATEWAY_PUBLISHERS_MAX: usize = 1024;

/// The facts that a shard keeps about all clients of gateways together.
#[derive(Default)]
pub(crate) struct GatewayClients {
    /// All values of [`model::access::Grant::acts_as`] seen so far. Gateways choose them, and clients do not.
    acting_ids: BTreeSet<Arc<str>>,
    /// The slots of the clients that most recently got a route cache, the oldest first.
    publishers: VecDeque<u32>,
}

impl GatewayClients {
    /// Remembers the id as which a new client acts, if it is not its own.
    #[inline]
    pub(crate) fn add_login(&mut self, info: &ConnInfo) {
        if let Some(id) = info.grant.as_ref().and_then(|grant| grant.acts_as.clone()) {
            self.acting_ids.insert(id);
        }
    }

    /// True if clients with other ids may act as this id.
    pub(crate) fn is_acting_id(&self, id: &str) -> bool {
        self.acting_ids.contains(id)
    }

    /// Records that a client gets a route cache. Devices are many and mostly idle, so the oldest cache is freed, unless it
    /// has picks in shared groups.
    pub(crate) fn add_publisher(&mut self, slot: u32, clients: &mut Directory) {
        if self.publishers.len() == GATEWAY_PUBLISHERS_MAX
            && let Some(oldest) = self.publishers.pop_front().and_then(|slot| clients.get_mut(slot))
        {
            oldest.publisher.take_if(|publisher| publisher.routes.picks.is_empty());
        }
        self.publishers.push_back(slot);
    }
}
