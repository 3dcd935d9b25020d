//! Wills of evicted clients that neither a session nor the Raft log stores. A will is cancelled if its client reconnects to
//! any node in time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::Stamp;
use model::Destination;
use mqtt::Now;

/// Maximum number of wills that a shard accepts from peers. The shard's own wills are bounded by its number of connections.
const WILLS_MAX: usize = 1 << 20;
/// Maximum number of wills that are in transit to peers at the same time.
const IN_TRANSIT_MAX: usize = 1_024;

/// The wills of evicted clients that a shard keeps. Each will has a running timer, or is in transit to a peer.
#[derive(Default)]
pub(crate) struct HeldWills {
    by_client: BTreeMap<Arc<str>, HeldWill>,
    timers: BTreeSet<(Now, Arc<str>)>,
    in_transit: BTreeMap<Arc<str>, Destination>,
}

/// The will of an evicted client, which the ACL has allowed and which waits for the client to reconnect.
pub(crate) struct HeldWill {
    /// Timestamp of the ownership claim of the connection that has ended.
    pub(crate) stamp: Stamp,
    pub(crate) due_at: Now,
    /// The will and its client, as an encoded [`crate::sessions::header::SessionHeader`].
    pub(crate) header: Box<[u8]>,
}

impl HeldWills {
    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() >= WILLS_MAX
    }

    /// Adds a will, unless the will of a later connection of the same client is already here.
    pub(crate) fn insert(&mut self, client: Arc<str>, will: HeldWill) {
        if self.by_client.get(&client).is_none_or(|known| known.stamp < will.stamp) {
            self.remove(&client);
            self.timers.insert((will.due_at, Arc::clone(&client)));
            self.by_client.insert(client, will);
        }
    }

    /// Drops the will of a client if `claim` belongs to a later connection. Returns the peer to which the will is in
    /// transit, if any.
    pub(crate) fn cancel(&mut self, client: &str, claim: Stamp) -> Option<Destination> {
        self.by_client.get(client).filter(|will| claim.time > will.stamp.time)?;
        let peer = self.in_transit.get(client).copied();
        self.remove(client);
        peer
    }

    /// Returns the next will for a peer, and stops its timer.
    pub(crate) fn begin_next_transfer(&mut self, to: Destination) -> Option<(&Arc<str>, &HeldWill)> {
        if self.in_transit.len() >= IN_TRANSIT_MAX {
            return None;
        }
        let (_, client) = self.timers.pop_first()?;
        self.in_transit.insert(Arc::clone(&client), to);
        self.by_client.get_key_value(&client)
    }

    /// Forgets a will that the peer has taken, or starts its timer again.
    pub(crate) fn finish_transfer(&mut self, client: &str, peer: Destination, is_taken: bool) {
        if self.in_transit.get(client) == Some(&peer)
            && let Some((client, will)) = self.remove(client)
            && !is_taken
        {
            self.insert(client, will);
        }
    }

    /// Restarts the timers of the wills that a lost peer has not confirmed. With `None`, does so for all wills in transit.
    pub(crate) fn abort_transfers_to(&mut self, peer: Option<Destination>) {
        for (client, to) in self.in_transit.clone() {
            self.finish_transfer(&client, peer.unwrap_or(to), false);
        }
    }

    pub(crate) fn take_due(&mut self, now: Now) -> Option<(Arc<str>, HeldWill)> {
        let (_, client) = self.timers.first().filter(|(at, _)| *at <= now)?.clone();
        self.remove(&client)
    }

    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        self.timers.first().map(|(at, _)| *at)
    }

    fn remove(&mut self, client: &str) -> Option<(Arc<str>, HeldWill)> {
        let (client, will) = self.by_client.remove_entry(client)?;
        self.timers.remove(&(will.due_at, Arc::clone(&client)));
        self.in_transit.remove(&client);
        Some((client, will))
    }
}
