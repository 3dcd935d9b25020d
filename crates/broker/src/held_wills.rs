//! The wills of evicted clients that neither a session nor the Raft log keeps. Each waits for its client to connect to any node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::Stamp;
use mqtt::Now;

use crate::routes::Destination;

/// Wills that a shard takes from its peers, at most. Its own are no more than its connections were.
const WILLS_MAX: usize = 1 << 20;
/// Wills that are in transit to peers at a time.
const IN_TRANSIT_MAX: usize = 1_024;

/// The held wills of a shard. Each has a timer, or is in transit.
#[derive(Default)]
pub(crate) struct HeldWills {
    by_client: BTreeMap<Arc<str>, HeldWill>,
    timers: BTreeSet<(Now, Arc<str>)>,
    in_transit: BTreeMap<Arc<str>, Destination>,
}

/// A will that the ACL has allowed.
pub(crate) struct HeldWill {
    /// The claim of the connection that has ended.
    pub(crate) stamp: Stamp,
    pub(crate) due_at: Now,
    /// The will and its client, as an encoded [`crate::session_log::Header`].
    pub(crate) header: Box<[u8]>,
}

impl HeldWills {
    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len() >= WILLS_MAX
    }

    /// Adds a will, unless that of a later connection is here.
    pub(crate) fn insert(&mut self, client: Arc<str>, will: HeldWill) {
        if self.by_client.get(&client).is_none_or(|known| known.stamp < will.stamp) {
            self.remove(&client);
            self.timers.insert((will.due_at, Arc::clone(&client)));
            self.by_client.insert(client, will);
        }
    }

    /// Drops the will of a client if `claim` is that of a later connection. Returns the peer to which the will is in transit.
    pub(crate) fn cancel(&mut self, client: &str, claim: Stamp) -> Option<Destination> {
        self.by_client.get(client).filter(|will| claim.time > will.stamp.time)?;
        let peer = self.in_transit.get(client).copied();
        self.remove(client);
        peer
    }

    /// Returns the next will for a peer, and stops its timer.
    pub(crate) fn send_next(&mut self, to: Destination) -> Option<(&Arc<str>, &HeldWill)> {
        if self.in_transit.len() >= IN_TRANSIT_MAX {
            return None;
        }
        let (_, client) = self.timers.pop_first()?;
        self.in_transit.insert(Arc::clone(&client), to);
        self.by_client.get_key_value(&client)
    }

    /// Forgets a will that the peer has taken, or starts its timer again.
    pub(crate) fn answered(&mut self, client: &str, peer: Destination, is_taken: bool) {
        if self.in_transit.get(client) == Some(&peer)
            && let Some((client, will)) = self.remove(client)
            && !is_taken
        {
            self.insert(client, will);
        }
    }

    /// Starts the timers of the wills that a lost peer has not confirmed; without one, of all that are in transit.
    pub(crate) fn take_back_from(&mut self, peer: Option<Destination>) {
        for (client, to) in self.in_transit.clone() {
            self.answered(&client, peer.unwrap_or(to), false);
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
