//! The clients of a shard: found by slot, by client id and by connection, and woken by timers. A slot is a client's number in the
//! directory; another client may have it later.

use std::hash::BuildHasher;
use std::ops::{Index, IndexMut};

use foldhash::fast::FixedState;
use model::ConnId;
use model::collections::shrink::{Shrink, remove_and_shrink};
use model::collections::split_table::SplitTable;
use model::collections::timers::{self, Timers};
use model::list_index::{BucketCounts, Tags};
use mqtt::Now;
use slab::Slab;

use crate::clients::client::{Client, State};

/// Marks a connection that belongs to no client.
const NOBODY: u32 = u32::MAX;

/// The clients of one shard.
#[derive(Default)]
pub struct Directory {
    /// Each client is boxed, so that a free slot takes little memory. A paged table would cost more instructions per
    /// message.
    clients: Slab<Box<Client>>,
    slot_end: u32,
    /// Slots by client id.
    ids: SplitTable<u32>,
    hasher: FixedState,
    /// Slots by connection; [`NOBODY`] where there is none.
    conns: Vec<u32>,
    timers: Timers,
    /// Serial number of the last connection that was accepted.
    last_serial: u64,
    /// Clients that are connected.
    pub(crate) connected: u64,
    /// For the lists of operators.
    pub(crate) tags: Tags,
    pub(crate) counts: BucketCounts,
}

impl Index<u32> for Directory {
    type Output = Client;

    #[inline]
    fn index(&self, slot: u32) -> &Client {
        &self.clients[slot as usize]
    }
}

impl IndexMut<u32> for Directory {
    #[inline]
    fn index_mut(&mut self, slot: u32) -> &mut Client {
        &mut self.clients[slot as usize]
    }
}

impl Directory {
    /// An empty directory; `seed` decides how it hashes client ids.
    pub(crate) fn new(seed: u64) -> Directory {
        Directory { hasher: FixedState::with_seed(seed), ..Default::default() }
    }

    /// Frees the memory that is left over from a peak in the number of clients.
    pub(crate) fn shrink(&mut self) {
        self.clients.shrink();
        self.tags.shrink();
        self.conns.truncate(self.conns.iter().rposition(|slot| *slot != NOBODY).map_or(0, |last| last + 1));
        self.conns.shrink();
        self.prune_stale_timers();
        self.timers.shrink();
    }

    #[inline]
    pub(crate) fn get(&self, slot: u32) -> Option<&Client> {
        self.clients.get(slot as usize).map(Box::as_ref)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: u32) -> Option<&mut Client> {
        self.clients.get_mut(slot as usize).map(Box::as_mut)
    }

    /// The exclusive upper bound of the slots in use.
    pub(crate) fn slot_end(&self) -> u32 {
        self.slot_end
    }

    pub(crate) fn contains(&self, slot: u32) -> bool {
        self.clients.contains(slot as usize)
    }

    pub(crate) fn len(&self) -> usize {
        self.clients.len()
    }

    /// Iterates over all clients in a deterministic order, which depends only on earlier insertions and removals.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &Client)> {
        self.clients.iter().map(|(slot, client)| (slot as u32, &**client))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.clients.iter_mut().map(|(_, client)| &mut **client)
    }

    /// The slots of all clients, for loops that change the directory.
    pub(crate) fn slots(&self) -> Vec<u32> {
        self.iter().map(|(slot, _)| slot).collect()
    }

    /// The slot of a client id.
    pub(crate) fn find(&self, id: &str) -> Option<u32> {
        let hash = self.hasher.hash_one(id);
        self.ids.part(hash).find(hash, |&slot| *self[slot].id == *id).copied()
    }

    pub(crate) fn add(&mut self, client: Client) -> u32 {
        let hash = self.hasher.hash_one(&*client.id);
        let slot = self.clients.insert(Box::new(client)) as u32;
        self.slot_end = self.slot_end.max(slot + 1);
        let (clients, hasher) = (&self.clients, &self.hasher);
        self.ids.part_mut(hash).insert_unique(hash, slot, |&s| hasher.hash_one(&*clients[s as usize].id));
        let bucket = self.tag(slot);
        self.counts.add(bucket, 1);
        slot
    }

    /// Has to follow each change of a client's user name. Returns its bucket.
    pub(crate) fn tag(&mut self, slot: u32) -> u16 {
        let client = &self.clients[slot as usize];
        self.tags.set(slot, &client.id, client.username())
    }

    pub(crate) fn remove(&mut self, slot: u32) -> Client {
        let hash = self.hasher.hash_one(&*self[slot].id);
        let rehash = |&s: &u32| self.hasher.hash_one(&*self.clients[s as usize].id);
        remove_and_shrink(self.ids.part_mut(hash), hash, |&s| s == slot, rehash);
        self.counts.subtract(self.tags.clear(slot), 1);
        *self.clients.remove(slot as usize)
    }

    /// The slot of the client that uses the connection, also while the connection still waits for its session.
    #[inline]
    pub(crate) fn slot_of_conn(&self, conn: ConnId) -> Option<u32> {
        self.conns.get(conn.0 as usize).copied().filter(|slot| *slot != NOBODY)
    }

    /// Records that the connection belongs to the client in `slot`.
    pub(crate) fn bind_conn(&mut self, conn: ConnId, slot: u32) {
        let at = conn.0 as usize;
        if self.conns.len() <= at {
            self.conns.resize(at + 1, NOBODY);
        }
        self.conns[at] = slot;
    }

    pub(crate) fn unbind_conn(&mut self, conn: ConnId) {
        if let Some(slot) = self.conns.get_mut(conn.0 as usize) {
            *slot = NOBODY;
        }
    }

    /// The serial number of a connection that is accepted now. Unlike a [`ConnId`] it is never used again.
    pub(crate) fn next_serial(&mut self) -> u64 {
        self.last_serial += 1;
        self.last_serial
    }

    /// The connection of a client, if it is still the one with this serial number.
    pub(crate) fn conn_with_serial(&self, slot: u32, serial: u64) -> Option<ConnId> {
        let client = self.get(slot).filter(|client| client.serial == serial)?;
        if let State::Connected { conn, .. } = client.state { Some(conn) } else { None }
    }

    /// Sets the timer of a client to its earliest deadline.
    pub(crate) fn arm_timer(&mut self, slot: u32) {
        if let Some(client) = self.clients.get_mut(slot as usize) {
            self.timers.arm(slot, client.wake_at(), &mut client.armed);
        }
        self.prune_stale_timers();
    }

    #[inline]
    fn prune_stale_timers(&mut self) {
        let clients = &self.clients;
        self.timers.drop_outdated(clients.len(), |slot, at| clients.get(slot as usize).is_some_and(|c| c.armed == at));
    }

    /// Returns the slot of a client whose timer has fired. The caller must arm the timer again.
    pub(crate) fn pop_due_client(&mut self, now: Now) -> Option<u32> {
        while let Some((at, slot)) = self.timers.pop_due(now) {
            let Some(client) = self.clients.get_mut(slot as usize) else { continue };
            if client.armed == at {
                client.armed = timers::NEVER;
            }
            return Some(slot);
        }
        None
    }

    /// When the next timer fires.
    pub(crate) fn wake_at(&self) -> Option<Now> {
        self.timers.wake_at()
    }

    #[cfg(test)]
    pub(crate) fn timer_count(&self) -> usize {
        self.timers.entry_count()
    }
}
