//! The *holders* of a route are the persistent sessions that subscribe to its filter (decisions/sessions.md#messages-for-a-silent-node). Messages are
//! buffered for an unreachable node as long as one holder of their route may still exist there. Each node's control thread drives one
//! [`Holders`].
//!
//! Each node owns a table with an entry for each such session and for each of its subscriptions. Client ids and filters are
//! hashed, so an entry has a fixed size. A node that gets a client of an unreachable node announces a [`ClientMove`].

mod absence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use cluster::ByteReader;
use model::Destination;
use model::collections::sorted::{Keyed, SortedSet};
use model::routing::groups::stable_hash;
use model::routing::routes::Change;
use mqtt::Now;

use absence::PeerHolders;

/// The first byte of each key. It is not valid UTF-8, so earlier releases do not store the entries.
const KEY_MARK: u8 = 0xff;
/// Stands in place of a filter hash in the key of a session's own table entry. Real filter hashes are odd, and so never 0.
const SESSION: u64 = 0;

/// The persistent sessions of this node and of its peers, with their subscriptions.
#[derive(Default)]
pub struct Holders {
    own: SortedSet<HolderEntry>,
    peers: BTreeMap<Destination, PeerHolders>,
}

/// The hash of a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientIdHash(u64);

/// The key of a table entry: a persistent session, or one of its subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HolderKey {
    holder: ClientIdHash,
    filter: u64,
}

/// The lifetime of a session. The entries of subscriptions have the default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionLifetime {
    /// Seconds that the session outlives its connection; `u32::MAX`: it does not expire.
    pub(crate) expiry_secs: u32,
    pub(crate) is_connected: bool,
}

/// Reports that a client whose session is on an unreachable node has connected to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientMove {
    /// The key of the unreachable node, see [`Change::NodeKey`].
    pub(crate) node_key: u64,
    /// If the key has a filter, the new session has subscribed to that filter. Otherwise the client has begun a new session.
    pub(crate) key: HolderKey,
    /// The older session will end without a merge, so it needs no messages at all.
    pub(crate) ends_older: bool,
}

/// A shard's report to the node's table of persistent sessions and their subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderChange {
    /// An entry of this node is set or removed.
    Entry(HolderKey, Option<SessionLifetime>),
    Moved(ClientMove),
    /// This many more bytes of messages are buffered for an unreachable node.
    Queued(Destination, usize),
}

/// The part of a [`HolderChange`] that the peers have to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderAnnouncement {
    /// A change of the owned table.
    Entry { key: [u8; 17], was: Option<[u8; 5]>, is: Option<[u8; 5]> },
    /// An encoded [`ClientMove`] that is sent to all running peers. It must not overtake earlier changes of the routes.
    Move([u8; ClientMove::BYTES]),
}

/// A table entry for a persistent session or one of its subscriptions, in 28 bytes.
#[derive(Clone, Copy)]
struct HolderEntry {
    key: [u8; 16],
    lifetime: SessionLifetime,
    /// The time in seconds at which this node learned of the entry, by the local clock and not that of the entry's owner.
    since_secs: u32,
}

impl Holders {
    /// Applies a change that a shard has reported. Returns the announcement for the peers, if they need one.
    pub fn apply_shard_change(&mut self, change: HolderChange) -> Option<HolderAnnouncement> {
        match change {
            HolderChange::Entry(key, is) => {
                let was = match is {
                    Some(lifetime) => self.own.replace(HolderEntry { key: key.encode(), lifetime, since_secs: 0 }),
                    None => self.own.take(&key.encode()),
                };
                let (was, is) = (was.map(|entry| entry.lifetime.encode()), is.map(SessionLifetime::encode));
                (was != is).then(|| HolderAnnouncement::Entry { key: with_key_prefix(&key.encode()), was, is })
            }
            HolderChange::Moved(moved) => {
                self.record_client_move(moved);
                Some(HolderAnnouncement::Move(moved.encode()))
            }
            HolderChange::Queued(destination, bytes) => {
                self.peers.get_mut(&destination)?.count_queued_bytes(bytes);
                None
            }
        }
    }

    /// Scans the entries of this node by ascending key, starting after `after`.
    pub fn visit_own_entries(&self, after: Option<&[u8]>, visit: &mut cluster::VisitEntries<'_>) {
        let from = after.and_then(|key| key.get(1..)).map_or(Bound::Unbounded, Bound::Excluded);
        let _ = self.own.iter_from(from).all(|entry| visit(&with_key_prefix(&entry.key), &entry.lifetime.encode()));
    }

    /// An entry of a peer was set or removed. Malformed entries are ignored.
    pub fn update_peer_entry(&mut self, destination: Destination, key: &[u8], value: Option<&[u8]>, now: Now) {
        let Some(key) = key.strip_prefix(&[KEY_MARK]).and_then(HolderKey::decode) else { return };
        self.peer_table_mut(destination).set(key, value.and_then(SessionLifetime::decode), now);
    }

    /// A snapshot of a peer's table begins.
    pub fn begin_peer_snapshot(&mut self, destination: Destination) {
        self.peer_table_mut(destination).reset();
    }

    /// The snapshot of a peer's table is complete.
    pub fn finish_peer_snapshot(&mut self, destination: Destination) {
        self.peer_table_mut(destination).is_complete = true;
    }

    /// Applies the bytes of one or more [`HolderAnnouncement::Move`] from a peer.
    pub fn apply_peer_moves(&mut self, bytes: &[u8]) {
        let (moves, _) = bytes.as_chunks::<{ ClientMove::BYTES }>();
        moves.iter().filter_map(|bytes| ClientMove::decode(bytes)).for_each(|moved| self.record_client_move(moved));
    }

    /// Sets the key of a peer's node, see [`Change::NodeKey`].
    pub fn set_node_key(&mut self, destination: Destination, node_key: u64) {
        self.peer_table_mut(destination).node_key = node_key;
    }

    /// Marks a peer as unreachable. `filters` are the plain and shared filters of its routes.
    pub fn begin_absence<'a>(
        &mut self,
        destination: Destination,
        filters: impl Iterator<Item = &'a Arc<str>>,
        now: Now,
    ) {
        self.peer_table_mut(destination).begin_absence(filters, now);
    }

    /// A peer serves again, or its process has ended.
    pub fn end_absence(&mut self, destination: Destination) {
        self.peer_table_mut(destination).end_absence();
    }

    /// Removes a peer that is no longer a member.
    pub fn remove_peer(&mut self, destination: Destination) {
        self.peers.remove(&destination);
    }

    /// Returns the routes that have lost their last persistent session since the last call, including by session expiry.
    pub fn take_abandoned_routes(&mut self, now: Now) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&destination, peer) in &mut self.peers {
            changes
                .extend(peer.take_abandoned_filters(now).into_iter().map(|key| Change::Abandon { destination, key }));
        }
        changes
    }

    /// The time at which the next session on an unreachable node expires.
    pub fn wake_at(&self) -> Option<Now> {
        self.peers.values().filter_map(PeerHolders::wake_at).min()
    }

    fn peer_table_mut(&mut self, destination: Destination) -> &mut PeerHolders {
        self.peers.entry(destination).or_default()
    }

    fn record_client_move(&mut self, moved: ClientMove) {
        let of_node = self.peers.values_mut().filter(|peer| peer.node_key == moved.node_key);
        of_node.for_each(|peer| peer.record_client_move(moved));
    }
}

impl ClientIdHash {
    pub(crate) fn from_client_id(client_id: &str) -> ClientIdHash {
        ClientIdHash(stable_hash(client_id.as_bytes()))
    }

    /// The key of the entry for the client's session itself.
    pub(crate) fn session_key(self) -> HolderKey {
        HolderKey { holder: self, filter: SESSION }
    }

    /// The key of the client's subscription to a plain filter, `$share/…` or `$queue/…`.
    pub(crate) fn subscription_key(self, filter: &str) -> HolderKey {
        HolderKey { holder: self, filter: filter_hash(filter) }
    }
}

fn filter_hash(filter: &str) -> u64 {
    stable_hash(filter.as_bytes()) | 1
}

fn with_key_prefix(key: &[u8; 16]) -> [u8; 17] {
    let mut bytes = [KEY_MARK; 17];
    bytes[1..].copy_from_slice(key);
    bytes
}

impl HolderKey {
    fn encode(self) -> [u8; 16] {
        (u128::from(self.holder.0) << 64 | u128::from(self.filter)).to_be_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<HolderKey> {
        let mut reader = ByteReader(bytes);
        Some(HolderKey { holder: ClientIdHash(reader.u64()?), filter: reader.u64()? })
    }
}

impl SessionLifetime {
    fn encode(self) -> [u8; 5] {
        let [a, b, c, d] = self.expiry_secs.to_be_bytes();
        [a, b, c, d, u8::from(self.is_connected)]
    }

    fn decode(bytes: &[u8]) -> Option<SessionLifetime> {
        let mut reader = ByteReader(bytes);
        Some(SessionLifetime { expiry_secs: reader.u32()?, is_connected: reader.byte()? != 0 })
    }
}

impl ClientMove {
    /// The length of an encoded move.
    pub const BYTES: usize = 25;

    fn encode(self) -> [u8; ClientMove::BYTES] {
        let mut bytes = [u8::from(self.ends_older); ClientMove::BYTES];
        bytes[..8].copy_from_slice(&self.node_key.to_be_bytes());
        bytes[8..24].copy_from_slice(&self.key.encode());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<ClientMove> {
        let mut reader = ByteReader(bytes);
        let (node_key, key) = (reader.u64()?, HolderKey::decode(reader.take(16)?)?);
        Some(ClientMove { node_key, key, ends_older: reader.byte()? != 0 })
    }
}

impl Keyed for HolderEntry {
    fn key(&self) -> &[u8] {
        &self.key
    }
}
