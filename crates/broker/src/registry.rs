//! A shard's copy of the peers' claims of client ids, as far as they are at home on this shard. The claims of a peer that cannot
//! be reached are kept but do not count.

use cluster::Stamp;
use cluster::replica::SKEW_MAX;
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use mqtt::Epoch;

use crate::routes::Destination;
use crate::shrink::remove_and_shrink;
use crate::split_table::SplitTable;

/// Client ids in [`Registry::end_older_later`]. Beyond that older sessions live until they expire.
const ENDED_MAX: usize = 100_000;

/// Milliseconds for which a split or a stall may last before this node notices it.
const UNNOTICED_MS: u64 = 5_000;

/// The claim of a node that takes a session without its client. It is newer than the claim of the old node and has the same time, so each
/// later connection of the client wins against it, whatever the clocks say.
pub(crate) fn pushed_claim(old: Stamp) -> Stamp {
    Stamp { node: old.node.wrapping_add(1 << 16), ..old }
}

/// The reason why a peer does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its process has ended, and its sessions with it.
    Ended,
    /// It does not answer. It may still run, with all its sessions.
    OutOfReach,
}

/// The peers that claim each client id.
pub struct Registry {
    hasher: FixedState,
    claims: SplitTable<Entry>,
    masked: Vec<Destination>,
    /// The masked destinations that may still run.
    out_of_reach: Vec<Destination>,
    /// Client ids whose last session has ended on this shard while a node out of reach has an older one, with the claim of that
    /// last session and its encoded [`crate::ownership::Claimant`].
    ended: HashMap<Arc<str>, (Stamp, Vec<u8>), FixedState>,
    /// The hashes of the client ids whose wills were published while a node is out of reach, and whether only the loss
    /// of their node was the cause.
    wills: HashMap<u64, bool, FixedState>,
    /// The times and hashes of the latest other wills, the oldest first. They may turn out to be from a split.
    recent_wills: VecDeque<(Epoch, u64)>,
    /// The last return of a node.
    reunited: Stamp,
}

struct Entry {
    client: Arc<str>,
    destination: Destination,
    stamp: Stamp,
}

impl Registry {
    /// An empty registry; `seed` decides how it hashes client ids.
    pub fn new(seed: u64) -> Registry {
        Registry {
            hasher: FixedState::with_seed(seed),
            claims: SplitTable::new(),
            masked: Vec::new(),
            out_of_reach: Vec::new(),
            ended: HashMap::with_hasher(FixedState::with_seed(0)),
            wills: HashMap::with_hasher(FixedState::with_seed(seed)),
            recent_wills: VecDeque::new(),
            reunited: Stamp::default(),
        }
    }

    /// The peer has claimed the client id at `stamp`.
    pub fn claim(&mut self, destination: Destination, client: &Arc<str>, stamp: Stamp) {
        let hash = self.hasher.hash_one(&**client);
        if let Some(entry) = self
            .claims
            .part_mut(hash)
            .find_mut(hash, |e| e.destination == destination && *e.client == **client)
        {
            entry.stamp = stamp;
            return;
        }
        let hasher = &self.hasher;
        let entry = Entry { client: Arc::clone(client), destination, stamp };
        self.claims.part_mut(hash).insert_unique(hash, entry, |e| hasher.hash_one(&*e.client));
    }

    /// The peer has released the client id. Returns the stamp of its claim.
    pub fn release(&mut self, destination: Destination, client: &str) -> Option<Stamp> {
        let hash = self.hasher.hash_one(client);
        let is_it = |e: &Entry| e.destination == destination && *e.client == *client;
        let rehash = |e: &Entry| self.hasher.hash_one(&*e.client);
        Some(remove_and_shrink(self.claims.part_mut(hash), hash, is_it, rehash)?.stamp)
    }

    /// The peer does not serve: its claims do not count.
    pub fn mask(&mut self, destination: Destination, absence: Absence) {
        if !self.masked.contains(&destination) {
            self.masked.push(destination);
        }
        self.out_of_reach.retain(|p| *p != destination);
        if absence == Absence::OutOfReach {
            self.out_of_reach.push(destination);
        }
    }

    /// True if a peer that may still run is out of reach.
    pub fn is_cut(&self) -> bool {
        !self.out_of_reach.is_empty()
    }

    /// The peer can be reached again. Returns the client ids that it claims, sorted.
    pub fn unmask(&mut self, destination: Destination, now: Stamp) -> Vec<(Arc<str>, Stamp)> {
        self.masked.retain(|p| *p != destination);
        self.out_of_reach.retain(|p| *p != destination);
        self.reunite(destination, now)
    }

    /// The same for a peer that has counted this node as down. It claims nothing while it is masked.
    pub(crate) fn reunite(&mut self, destination: Destination, now: Stamp) -> Vec<(Arc<str>, Stamp)> {
        self.reunited = now;
        let of_destination = self
            .claims
            .iter()
            .filter(|e| e.destination == destination && !self.masked.contains(&destination));
        let mut back: Vec<_> = of_destination.map(|e| (e.client.clone(), e.stamp)).collect();
        back.sort();
        back
    }

    /// The peer has left the cluster: its claims are removed.
    pub fn forget(&mut self, destination: Destination) {
        self.claims.retain(|e| e.destination != destination, |e| self.hasher.hash_one(&*e.client));
        self.masked.retain(|p| *p != destination);
        self.out_of_reach.retain(|p| *p != destination);
    }

    /// The reachable peer with the newest claim.
    pub fn owner(&self, client: &str) -> Option<(Destination, Stamp)> {
        let hash = self.hasher.hash_one(client);
        let claims = self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client);
        let newest = claims.filter(|e| !self.masked.contains(&e.destination)).max_by_key(|e| e.stamp);
        newest.map(|e| (e.destination, e.stamp))
    }

    /// The reachable peer to which the client has connected after `stamp`.
    pub(crate) fn reconnected_to(&self, client: &str, stamp: Stamp) -> Option<Destination> {
        let newer =
            self.owner(client).filter(|(_, claimed)| *claimed > stamp && *claimed != pushed_claim(stamp));
        newer.map(|(destination, _)| destination)
    }

    /// The claim of one peer, reachable or not.
    pub(crate) fn claim_of(&self, destination: Destination, client: &str) -> Option<Stamp> {
        let hash = self.hasher.hash_one(client);
        let mut claims = self.claims.part(hash).iter_hash(hash);
        claims.find(|e| e.destination == destination && *e.client == *client).map(|e| e.stamp)
    }

    /// The reachable peers whose claims of the client id are older than `stamp`.
    pub fn older(&self, client: &str, stamp: Stamp) -> Vec<Destination> {
        let hash = self.hasher.hash_one(client);
        let claims =
            self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client && e.stamp < stamp);
        let mut destinations: Vec<Destination> = claims.map(|e| e.destination).collect();
        destinations.retain(|destination| !self.masked.contains(destination));
        destinations.sort_unstable();
        destinations
    }

    /// The last session of a client has ended here: an older session on a node out of reach shall end when that node is back.
    /// Returns false if there is none, or no capacity to remember it.
    pub(crate) fn end_older_later(
        &mut self,
        client: &Arc<str>,
        stamp: Stamp,
        claimant: impl FnOnce() -> Vec<u8>,
    ) -> bool {
        let is_noted = self.is_left_behind(client) && self.ended.len() < ENDED_MAX;
        if is_noted {
            self.ended.insert(Arc::clone(client), (stamp, claimant()));
        }
        is_noted
    }

    /// The claim of the client's last session if that has ended here since `stamp`.
    pub(crate) fn take_ended_since(&mut self, client: &Arc<str>, stamp: Stamp) -> Option<(Stamp, Vec<u8>)> {
        self.ended.remove(client).filter(|(ended, _)| *ended > stamp)
    }

    /// Notes the publication of a will whose client may be connected to a node out of reach.
    pub(crate) fn note_will(&mut self, client: &[u8], is_presumed: bool) {
        let client = self.hasher.hash_one(client);
        if self.wills.len() < ENDED_MAX || self.wills.contains_key(&client) {
            self.wills.insert(client, is_presumed);
        }
    }

    /// The same while no node is known to be out of reach.
    pub(crate) fn note_recent_will(&mut self, client: &[u8], at: Epoch) {
        self.forget_old_wills(at);
        if self.recent_wills.len() < ENDED_MAX {
            self.recent_wills.push_back((at, self.hasher.hash_one(client)));
        }
    }

    /// A split or a stall has been noticed, so the latest wills may reach other nodes late. Returns false if there are none.
    pub(crate) fn recall_recent_wills(&mut self, at: Epoch) -> bool {
        self.forget_old_wills(at);
        let recent = std::mem::take(&mut self.recent_wills);
        let room = ENDED_MAX.saturating_sub(self.wills.len());
        self.wills.extend(recent.iter().take(room).map(|(_, client)| (*client, false)));
        !recent.is_empty()
    }

    fn forget_old_wills(&mut self, now: Epoch) {
        while self.recent_wills.pop_front_if(|(at, _)| now.0.abs_diff(at.0) > UNNOTICED_MS).is_some() {}
    }

    /// True if a claim is older than the end of the last split. The claims of that time have all come when much later ones do.
    #[inline]
    pub(crate) fn is_from_split(&mut self, claim: Stamp) -> bool {
        if !self.wills.is_empty()
            && !self.is_cut()
            && claim.unix_millis() > self.reunited.unix_millis() + SKEW_MAX
        {
            self.wills.clear();
            self.wills.shrink_to_fit();
        }
        claim < self.reunited
    }

    /// If a will of the client was published: whether only the loss of its node was the cause. Its subscribers have missed any
    /// announcement behind the split, also a later one.
    pub(crate) fn take_will(&mut self, client: &str) -> Option<bool> {
        self.wills.remove(&self.hasher.hash_one(client.as_bytes()))
    }

    /// Every node can be reached again, and has been told of sessions that have ended.
    pub(crate) fn forget_ended(&mut self) {
        self.ended.clear();
        self.ended.shrink_to_fit();
    }

    /// The peers out of reach whose claims of the client id are older than `stamp`.
    pub(crate) fn left_behind(&self, client: &str, stamp: Stamp) -> Vec<Destination> {
        let hash = self.hasher.hash_one(client);
        let claims = || self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client);
        let has_older =
            |destination: &Destination| claims().any(|e| e.destination == *destination && e.stamp < stamp);
        self.out_of_reach.iter().copied().filter(has_older).collect()
    }

    /// True if a peer that is out of reach has claimed the client id.
    pub fn is_left_behind(&self, client: &str) -> bool {
        let hash = self.hasher.hash_one(client);
        self.is_cut()
            && self
                .claims
                .part(hash)
                .iter_hash(hash)
                .any(|e| *e.client == *client && self.out_of_reach.contains(&e.destination))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reachable_peer_with_the_newest_claim_is_the_owner() {
        let mut registry = Registry::new(1);
        let (a, b) = (Destination::peer(0), Destination::peer(1));
        let at = |time| Stamp { time, node: 0 };
        registry.claim(a, &"x".into(), at(1));
        registry.claim(b, &"x".into(), at(2));
        assert_eq!(registry.owner("x"), Some((b, at(2))));
        registry.mask(b, Absence::Ended);
        assert!(!registry.is_left_behind("x"));
        registry.mask(b, Absence::OutOfReach);
        assert!(registry.is_left_behind("x") && !registry.is_left_behind("y"));
        assert_eq!(registry.owner("x"), Some((a, at(1))));
        assert_eq!(registry.unmask(b, at(3)), vec![("x".into(), at(2))]);
        assert_eq!((registry.older("x", at(3)), registry.older("x", at(2))), (vec![a, b], vec![a]));
        registry.claim(a, &"x".into(), at(3));
        assert_eq!(registry.owner("x"), Some((a, at(3))));
        registry.release(a, "x");
        registry.forget(b);
        assert_eq!(registry.owner("x"), None);
    }
}
