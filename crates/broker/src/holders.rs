//! The holders of routes: the persistent sessions behind each filter of a node (ADR 0027). Messages wait for a silent node as long
//! as one holder of their route can still exist there. The control thread of each node drives one [`Holders`].
//!
//! Each node owns a table with an entry for each such session and for each of its subscriptions. Client ids and filters are hashed,
//! so an entry has a fixed size. A node that gets the client of a silent node tells the others by a [`Move`].

mod absence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use mqtt::Now;

use crate::frame::Reader;
use crate::groups::stable_hash;
use crate::routes::{Change, Destination};
use crate::sorted::{Keyed, Sorted};
use absence::PeerHolders;

/// The first byte of each key. It is not valid UTF-8, so earlier releases do not store the entries.
const KEY_MARK: u8 = 0xff;
/// Stands for the filter in the key of a session's own entry. The hash of a filter is odd.
const SESSION: u64 = 0;

/// The holders of this node and of its peers.
#[derive(Default)]
pub struct Holders {
    own: Sorted<Entry>,
    peers: BTreeMap<Destination, PeerHolders>,
}

/// The hash of a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder(u64);

/// A session, or one of its subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    holder: Holder,
    filter: u64,
}

/// The lifetime of a session. The entries of subscriptions have the default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lifetime {
    /// Seconds that the session outlives its connection; `u32::MAX`: it does not expire.
    pub(crate) expiry_secs: u32,
    pub(crate) is_connected: bool,
}

/// The client of a session on a silent node has connected to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The key of the silent node, see [`Change::NodeKey`].
    pub(crate) node_key: u64,
    /// With a filter: the new session has subscribed it. Without: the client has a new session.
    pub(crate) key: Key,
    /// The older session will end without a merge, so it needs no messages at all.
    pub(crate) ends_older: bool,
}

/// A report of a shard to the [`Holders`] of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderChange {
    /// An entry of this node is set or removed.
    Entry(Key, Option<Lifetime>),
    Moved(Move),
    /// More bytes of messages wait for a silent node.
    Queued(Destination, usize),
}

/// The part of a [`HolderChange`] that the peers have to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement {
    /// A change of the owned table.
    Entry { key: [u8; 17], was: Option<[u8; 5]>, is: Option<[u8; 5]> },
    /// Bytes for [`Holders::peer_moves`] of all running peers. They must not overtake earlier changes of the routes.
    Move([u8; Move::BYTES]),
}

/// An entry in 28 bytes.
#[derive(Clone, Copy)]
struct Entry {
    key: [u8; 16],
    lifetime: Lifetime,
    /// The second at which this node learned of the entry. The clock of its owner is not used.
    since_secs: u32,
}

impl Holders {
    /// Takes a report of a shard.
    pub fn change(&mut self, change: HolderChange) -> Option<Announcement> {
        match change {
            HolderChange::Entry(key, is) => {
                let was = match is {
                    Some(lifetime) => self.own.replace(Entry { key: key.encode(), lifetime, since_secs: 0 }),
                    None => self.own.take(&key.encode()),
                };
                let (was, is) = (was.map(|entry| entry.lifetime.encode()), is.map(Lifetime::encode));
                (was != is).then(|| Announcement::Entry { key: marked(&key.encode()), was, is })
            }
            HolderChange::Moved(moved) => {
                self.apply_move(moved);
                Some(Announcement::Move(moved.encode()))
            }
            HolderChange::Queued(destination, bytes) => {
                self.peers.get_mut(&destination)?.queued(bytes);
                None
            }
        }
    }

    /// Scans the entries of this node by ascending key, starting after `after`.
    pub fn visit(&self, after: Option<&[u8]>, visit: &mut cluster::VisitEntries<'_>) {
        let from = after.and_then(|key| key.get(1..)).map_or(Bound::Unbounded, Bound::Excluded);
        let _ = self.own.from(from).all(|entry| visit(&marked(&entry.key), &entry.lifetime.encode()));
    }

    /// An entry of a peer was set or removed. Malformed entries are ignored.
    pub fn peer_entry(&mut self, destination: Destination, key: &[u8], value: Option<&[u8]>, now: Now) {
        let Some(key) = key.strip_prefix(&[KEY_MARK]).and_then(Key::decode) else { return };
        self.peer(destination).set(key, value.and_then(Lifetime::decode), now);
    }

    /// A snapshot of a peer's table begins.
    pub fn peer_reset(&mut self, destination: Destination) {
        self.peer(destination).reset();
    }

    /// The snapshot of a peer's table is complete.
    pub fn peer_complete(&mut self, destination: Destination) {
        self.peer(destination).is_complete = true;
    }

    /// Takes the bytes of one or more [`Announcement::Move`] of a peer.
    pub fn peer_moves(&mut self, bytes: &[u8]) {
        bytes.chunks_exact(Move::BYTES).filter_map(Move::decode).for_each(|moved| self.apply_move(moved));
    }

    /// Sets the key of a peer's node, see [`Change::NodeKey`].
    pub fn set_node_key(&mut self, destination: Destination, node_key: u64) {
        self.peer(destination).node_key = node_key;
    }

    /// A peer is silent. `filters`: the plain and shared filters of its routes.
    pub fn peer_silent<'a>(
        &mut self,
        destination: Destination,
        filters: impl Iterator<Item = &'a Arc<str>>,
        now: Now,
    ) {
        self.peer(destination).begin_absence(filters, now);
    }

    /// A peer serves again, or its process has ended.
    pub fn end_absence(&mut self, destination: Destination) {
        self.peer(destination).end_absence();
    }

    /// Removes a peer that is no longer a member.
    pub fn forget(&mut self, destination: Destination) {
        self.peers.remove(&destination);
    }

    /// Returns the routes that have lost their last holder since the last call, also by the expiry of sessions.
    pub fn take_abandoned(&mut self, now: Now) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&destination, peer) in &mut self.peers {
            changes
                .extend(peer.take_abandoned(now).into_iter().map(|key| Change::Abandon { destination, key }));
        }
        changes
    }

    /// The time at which the next session of a silent node expires.
    pub fn wake_at(&self) -> Option<Now> {
        self.peers.values().filter_map(PeerHolders::wake_at).min()
    }

    fn peer(&mut self, destination: Destination) -> &mut PeerHolders {
        self.peers.entry(destination).or_default()
    }

    fn apply_move(&mut self, moved: Move) {
        let of_node = self.peers.values_mut().filter(|peer| peer.node_key == moved.node_key);
        of_node.for_each(|peer| peer.moved(moved));
    }
}

impl Holder {
    pub(crate) fn of(client_id: &str) -> Holder {
        Holder(stable_hash(client_id.as_bytes()))
    }

    /// The key of the session itself.
    pub(crate) fn session(self) -> Key {
        Key { holder: self, filter: SESSION }
    }

    /// The key of its subscription to a plain filter, `$share/…` or `$queue/…`.
    pub(crate) fn subscription(self, filter: &str) -> Key {
        Key { holder: self, filter: filter_hash(filter) }
    }
}

fn filter_hash(filter: &str) -> u64 {
    stable_hash(filter.as_bytes()) | 1
}

fn marked(key: &[u8; 16]) -> [u8; 17] {
    let mut bytes = [KEY_MARK; 17];
    bytes[1..].copy_from_slice(key);
    bytes
}

impl Key {
    fn encode(self) -> [u8; 16] {
        (u128::from(self.holder.0) << 64 | u128::from(self.filter)).to_be_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Key> {
        let mut reader = Reader(bytes);
        Some(Key { holder: Holder(reader.u64()?), filter: reader.u64()? })
    }
}

impl Lifetime {
    fn encode(self) -> [u8; 5] {
        let [a, b, c, d] = self.expiry_secs.to_be_bytes();
        [a, b, c, d, u8::from(self.is_connected)]
    }

    fn decode(bytes: &[u8]) -> Option<Lifetime> {
        let mut reader = Reader(bytes);
        Some(Lifetime { expiry_secs: reader.u32()?, is_connected: reader.byte()? != 0 })
    }
}

impl Move {
    /// The length of an encoded move.
    pub const BYTES: usize = 25;

    fn encode(self) -> [u8; Move::BYTES] {
        let mut bytes = [u8::from(self.ends_older); Move::BYTES];
        bytes[..8].copy_from_slice(&self.node_key.to_be_bytes());
        bytes[8..24].copy_from_slice(&self.key.encode());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Move> {
        let mut reader = Reader(bytes);
        let (node_key, key) = (reader.u64()?, Key::decode(reader.take(16)?)?);
        Some(Move { node_key, key, ends_older: reader.byte()? != 0 })
    }
}

impl Keyed for Entry {
    fn key(&self) -> &[u8] {
        &self.key
    }
}
