//! A shard's copy of the peers' ownership claims for the client ids whose home is this shard. The claims of an unreachable
//! peer are kept, but ignored.

use cluster::Stamp;
use model::Destination;
use model::collections::shrink::remove_and_shrink;
use model::collections::split_table::SplitTable;
use model::ownership::OwnerIdentity;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::sessions::handoff::owners::{AnnouncedOwner, OwnerTable};

/// Maximum number of client ids that [`ClaimRegistry::defer_ending_older`] records. For further clients, older sessions on
/// unreachable nodes live until they expire.
const ENDED_MAX: usize = 100_000;

/// Returns the ownership claim for a node that takes over an offline session. It sorts just after the old node's claim and
/// has the same time, so any later connection of the client wins against it, even with clock skew.
pub(crate) fn claim_for_pushed_session(old: Stamp) -> Stamp {
    Stamp { node: old.node.wrapping_add(1 << 16), ..old }
}

/// The reason why a peer does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AbsenceReason {
    /// The peer's process has ended, and its sessions with it.
    Ended,
    /// The peer does not answer. It may still run, with all its sessions.
    OutOfReach,
}

/// The peers that claim each client id.
#[derive(Default)]
pub struct ClaimRegistry {
    hasher: FixedState,
    claims: SplitTable<PeerClaim>,
    masked: Vec<Destination>,
    /// The peers in `masked` that are unreachable but may still run.
    out_of_reach: Vec<Destination>,
    /// Client ids whose last session has ended on this shard while an unreachable node has an older session. Each has the
    /// claim of that last session and its encoded [`model::ownership::Claimant`].
    ended: HashMap<Arc<str>, (Stamp, Vec<u8>), FixedState>,
    /// The time at which a node last became reachable again.
    reunited: Stamp,
    /// The peers that are back, and whose claims from the time of the split may still arrive.
    returning: BTreeSet<Destination>,
    /// The [`Stamp::node`] of each peer that this process has reached.
    writers: BTreeMap<Destination, u64>,
    /// The time at which the process of each such peer has started, in milliseconds since 1970.
    pub(super) starts: BTreeMap<Destination, u64>,
    /// The last known owners on the peers that are down or returning.
    pub(super) absent_owners: BTreeMap<Destination, Arc<OwnerTable>>,
}

struct PeerClaim {
    client: Arc<str>,
    destination: Destination,
    stamp: Stamp,
    /// True if the claim was in the table of the peer at its last return.
    precedes_return: bool,
}

impl ClaimRegistry {
    /// An empty registry; `seed` decides how it hashes client ids.
    pub fn new(seed: u64) -> ClaimRegistry {
        ClaimRegistry {
            hasher: FixedState::with_seed(seed),
            ended: HashMap::with_hasher(FixedState::with_seed(0)),
            ..Default::default()
        }
    }

    /// Records that the peer has claimed the client id at `stamp`.
    pub fn claim(&mut self, destination: Destination, client: &Arc<str>, stamp: Stamp) {
        let hash = self.hasher.hash_one(&**client);
        let precedes_return = self.returning.contains(&destination);
        if let Some(entry) =
            self.claims.part_mut(hash).find_mut(hash, |e| e.destination == destination && *e.client == **client)
        {
            entry.precedes_return = precedes_return || (entry.precedes_return && entry.stamp == stamp);
            entry.stamp = stamp;
            return;
        }
        let hasher = &self.hasher;
        let entry = PeerClaim { client: Arc::clone(client), destination, stamp, precedes_return };
        self.claims.part_mut(hash).insert_unique(hash, entry, |e| hasher.hash_one(&*e.client));
    }

    /// The peer has released the client id. Returns the stamp of its claim.
    pub fn release(&mut self, destination: Destination, client: &str) -> Option<Stamp> {
        let hash = self.hasher.hash_one(client);
        let is_it = |e: &PeerClaim| e.destination == destination && *e.client == *client;
        let rehash = |e: &PeerClaim| self.hasher.hash_one(&*e.client);
        Some(remove_and_shrink(self.claims.part_mut(hash), hash, is_it, rehash)?.stamp)
    }

    /// Marks a peer as absent, so that its claims are ignored.
    pub fn mark_absent(&mut self, destination: Destination, absence: AbsenceReason) {
        if !self.masked.contains(&destination) {
            self.masked.push(destination);
        }
        self.out_of_reach.retain(|p| *p != destination);
        if absence == AbsenceReason::OutOfReach {
            self.out_of_reach.push(destination);
        }
    }

    pub(crate) fn is_out_of_reach(&self, peer: Destination) -> bool {
        self.out_of_reach.contains(&peer)
    }

    /// True if a peer that may still run is unreachable.
    pub fn has_unreachable_peer(&self) -> bool {
        !self.out_of_reach.is_empty()
    }

    /// Records the [`Stamp::node`] of a peer.
    pub(crate) fn set_writer(&mut self, peer: Destination, writer: u64) {
        self.writers.insert(peer, writer);
    }

    /// True if the node that has made a stamp is a peer whose claims are all here.
    pub(crate) fn has_claims_of_writer(&self, stamp: Stamp) -> bool {
        let is_current = |peer: Destination| self.is_reachable(peer) && !self.returning.contains(&peer);
        self.writers.iter().any(|(peer, writer)| *writer == stamp.node && is_current(*peer))
    }

    /// True if a peer has made this stamp before its present process.
    pub(crate) fn precedes_start_of_writer(&self, stamp: Stamp) -> bool {
        let is_later = |peer| self.starts.get(peer).is_some_and(|start| stamp.unix_millis() < *start);
        self.writers.iter().any(|(peer, writer)| *writer == stamp.node && is_later(peer))
    }

    /// True if the peer has claimed the client id before its last return, and so perhaps during a split.
    pub(crate) fn precedes_return(&self, peer: Destination, client: &str) -> bool {
        let hash = self.hasher.hash_one(client);
        self.claims
            .part(hash)
            .iter_hash(hash)
            .any(|e| e.precedes_return && e.destination == peer && *e.client == *client)
    }

    pub(crate) fn finish_return(&mut self, peer: Destination) {
        self.returning.remove(&peer);
        if self.is_reachable(peer) {
            self.absent_owners.remove(&peer);
        }
    }

    /// The owners of the sessions with this client id that may still exist on peers which cannot be asked.
    pub(crate) fn owners_on_absent_peers(&self, client: &str) -> impl Iterator<Item = OwnerIdentity<'_>> {
        self.absent_owners.iter().filter_map(move |(peer, owners)| {
            let AnnouncedOwner { names, is_anonymous_device, is_stored } =
                consensus::codec::take(&mut &**owners.get(client)?)?;
            (is_stored || self.out_of_reach.contains(peer)).then_some(OwnerIdentity { is_anonymous_device, ..names })
        })
    }

    /// True if a claim of this node is older than the end of the last network split.
    #[inline]
    pub(crate) fn has_reunited_since(&self, claim: Stamp) -> bool {
        claim < self.reunited
    }

    /// The end of the last network split; `None` during one, and until its claims have arrived.
    #[inline]
    pub(crate) fn reunited_at(&self) -> Option<Stamp> {
        (!self.has_unreachable_peer() && self.returning.is_empty()).then_some(self.reunited)
    }

    /// Marks a peer as reachable again. Returns the client ids that the peer claims, sorted.
    pub fn mark_reachable(&mut self, destination: Destination, now: Stamp) -> Vec<(Arc<str>, Stamp)> {
        self.masked.retain(|p| *p != destination);
        self.out_of_reach.retain(|p| *p != destination);
        self.record_peer_return(destination, now)
    }

    /// Records the return of a peer that had considered this node down. Returns the peer's client id claims, or an empty
    /// list while the peer is marked as absent.
    pub(crate) fn record_peer_return(&mut self, destination: Destination, now: Stamp) -> Vec<(Arc<str>, Stamp)> {
        self.reunited = now;
        self.returning.insert(destination);
        let of_destination =
            self.claims.iter().filter(|e| e.destination == destination && !self.masked.contains(&destination));
        let mut back: Vec<_> = of_destination.map(|e| (e.client.clone(), e.stamp)).collect();
        back.sort();
        back.iter().for_each(|(client, stamp)| self.claim(destination, client, *stamp));
        back
    }

    /// Removes the claims of a peer that has left the cluster.
    pub fn remove_peer(&mut self, destination: Destination) {
        self.returning.remove(&destination);
        self.writers.remove(&destination);
        self.starts.remove(&destination);
        self.absent_owners.remove(&destination);
        self.claims.retain(|e| e.destination != destination, |e| self.hasher.hash_one(&*e.client));
        self.masked.retain(|p| *p != destination);
        self.out_of_reach.retain(|p| *p != destination);
    }

    /// The reachable peer with the newest claim.
    pub fn owner(&self, client: &str) -> Option<(Destination, Stamp)> {
        self.newest_claim_except(client, &[])
    }

    /// True if the claims of a peer count.
    pub(crate) fn is_reachable(&self, peer: Destination) -> bool {
        !self.masked.contains(&peer)
    }

    /// The newest claim of a reachable peer that is not among `asked`.
    #[inline]
    pub(crate) fn newest_claim_except(
        &self,
        client: &str,
        asked: &[(Destination, Stamp)],
    ) -> Option<(Destination, Stamp)> {
        let hash = self.hasher.hash_one(client);
        let claims = self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client);
        let reachable = claims.filter(|e| self.is_reachable(e.destination)).map(|e| (e.destination, e.stamp));
        reachable.filter(|claim| !asked.contains(claim)).max_by_key(|(_, stamp)| *stamp)
    }

    /// The reachable peer to which the client has connected after `stamp`.
    pub(crate) fn reconnected_to(&self, client: &str, stamp: Stamp) -> Option<Destination> {
        let newer =
            self.owner(client).filter(|(_, claimed)| *claimed > stamp && *claimed != claim_for_pushed_session(stamp));
        newer.map(|(destination, _)| destination)
    }

    /// The claim of one peer, reachable or not.
    pub(crate) fn claim_of(&self, destination: Destination, client: &str) -> Option<Stamp> {
        let hash = self.hasher.hash_one(client);
        let mut claims = self.claims.part(hash).iter_hash(hash);
        claims.find(|e| e.destination == destination && *e.client == *client).map(|e| e.stamp)
    }

    /// The reachable peers whose claims of the client id are older than `stamp`.
    pub fn peers_with_older_claim(&self, client: &str, stamp: Stamp) -> Vec<Destination> {
        let hash = self.hasher.hash_one(client);
        let claims = self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client && e.stamp < stamp);
        let mut destinations: Vec<Destination> = claims.map(|e| e.destination).collect();
        destinations.retain(|destination| !self.masked.contains(destination));
        destinations.sort_unstable();
        destinations
    }

    /// Records that a client's last session has ended here, so that an older session on an unreachable node ends when that
    /// node is back. Returns false if there is no such session, or no capacity to record it.
    pub(crate) fn defer_ending_older(
        &mut self,
        client: &Arc<str>,
        stamp: Stamp,
        claimant: impl FnOnce() -> Vec<u8>,
    ) -> bool {
        let is_noted = self.has_unreachable_claim(client) && self.ended.len() < ENDED_MAX;
        if is_noted {
            self.ended.insert(Arc::clone(client), (stamp, claimant()));
        }
        is_noted
    }

    /// If the client's last session has ended on this node and is newer than `stamp`, takes that session's ownership claim
    /// and encoded client identity.
    pub(crate) fn take_ended_since(&mut self, client: &Arc<str>, stamp: Stamp) -> Option<(Stamp, Vec<u8>)> {
        self.ended.remove(client).filter(|(ended, _)| *ended > stamp)
    }

    /// Clears the records of ended sessions, once every node is reachable again and has been told about them.
    pub(crate) fn forget_ended(&mut self) {
        self.ended.clear();
        self.ended.shrink_to_fit();
    }

    /// The unreachable peers whose claims of the client id are older than `stamp`.
    pub(crate) fn unreachable_older_claimants(&self, client: &str, stamp: Stamp) -> Vec<Destination> {
        let hash = self.hasher.hash_one(client);
        let claims = || self.claims.part(hash).iter_hash(hash).filter(|e| *e.client == *client);
        let has_older = |destination: &Destination| claims().any(|e| e.destination == *destination && e.stamp < stamp);
        self.out_of_reach.iter().copied().filter(has_older).collect()
    }

    /// True if an unreachable peer has claimed the client id.
    pub fn has_unreachable_claim(&self, client: &str) -> bool {
        let hash = self.hasher.hash_one(client);
        self.has_unreachable_peer()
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
        let mut registry = ClaimRegistry::new(1);
        let (a, b) = (Destination::peer(0), Destination::peer(1));
        let at = |time| Stamp { time, node: 0 };
        registry.claim(a, &"x".into(), at(1));
        registry.claim(b, &"x".into(), at(2));
        assert_eq!(registry.owner("x"), Some((b, at(2))));
        registry.mark_absent(b, AbsenceReason::Ended);
        assert!(!registry.has_unreachable_claim("x"));
        registry.mark_absent(b, AbsenceReason::OutOfReach);
        assert!(registry.has_unreachable_claim("x") && !registry.has_unreachable_claim("y"));
        assert_eq!(registry.owner("x"), Some((a, at(1))));
        assert_eq!(registry.mark_reachable(b, at(3)), vec![("x".into(), at(2))]);
        assert_eq!(
            (registry.peers_with_older_claim("x", at(3)), registry.peers_with_older_claim("x", at(2))),
            (vec![a, b], vec![a])
        );
        registry.claim(a, &"x".into(), at(3));
        assert_eq!(registry.owner("x"), Some((a, at(3))));
        registry.release(a, "x");
        registry.remove_peer(b);
        assert_eq!(registry.owner("x"), None);
    }
}
