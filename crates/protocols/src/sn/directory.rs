//! The devices of the gateway by session, address and client id. The indexes hold only session ids.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::net::IpAddr;

use hashbrown::HashTable;
use slab::Slab;

use super::device::{Device, Reachability};
use crate::datagram::Peer;
use crate::seed::Seed;
use crate::session::SessionId;

/// Maximum number of IP addresses that have a session for QoS -1.
const CONNECTIONLESS_MAX: usize = 10_000;

pub struct DeviceDirectory {
    seed: Seed,
    devices: Slab<Device>,
    /// The devices that own their address, indexed by that address.
    by_peer: HashTable<SessionId>,
    /// The latest login of each client id.
    by_client: HashTable<SessionId>,
    connectionless: BTreeMap<IpAddr, SessionId>,
}

impl DeviceDirectory {
    pub fn new(seed: Seed) -> DeviceDirectory {
        DeviceDirectory {
            seed,
            devices: Slab::new(),
            by_peer: HashTable::new(),
            by_client: HashTable::new(),
            connectionless: BTreeMap::new(),
        }
    }

    /// The session id that the next device gets.
    pub fn next_session(&self) -> SessionId {
        SessionId(self.devices.vacant_key() as u32)
    }

    pub fn insert(&mut self, device: Device) {
        let (session, peer, reach) = (self.next_session(), device.peer, device.reach);
        self.devices.insert(device);
        if reach == Reachability::Connectionless {
            self.connectionless.insert(peer.ip, session);
        } else {
            self.assign_address(session, &peer);
        }
    }

    pub fn device(&mut self, session: SessionId) -> Option<&mut Device> {
        self.devices.get_mut(session.0 as usize)
    }

    pub fn find_by_peer(&self, peer: &Peer) -> Option<(SessionId, &Device)> {
        self.find(&self.by_peer, self.seed.hash_one(peer.address()), |device| device.peer == *peer)
    }

    /// Finds the device with this id that a peer may act for. Devices of several tenants may have the same id.
    pub fn find_by_client_id(&self, id: &str, from: &Peer) -> Option<(SessionId, &Device)> {
        self.find(&self.by_client, self.seed.hash_one(id), |it| it.own_id() == id && it.peer.may_move_to(from))
    }

    pub fn connectionless_session(&self, ip: IpAddr) -> Option<SessionId> {
        self.connectionless.get(&ip).copied()
    }

    /// Returns the QoS -1 session to evict for a new IP address, if the limit is reached. It is the session of the next
    /// higher address, so a flood mostly evicts its own sessions.
    pub fn connectionless_to_evict(&self, ip: IpAddr) -> Option<SessionId> {
        let next = self.connectionless.range(ip..).chain(&self.connectionless).next();
        next.filter(|_| self.connectionless.len() >= CONNECTIONLESS_MAX).map(|(_, session)| *session)
    }

    /// Gives an address to a device, and takes the address from any other device.
    pub fn assign_address(&mut self, session: SessionId, peer: &Peer) {
        for old in self.find_by_peer(peer).map(|(old, _)| old).into_iter().chain([session]) {
            let device = &mut self.devices[old.0 as usize];
            device.reach = Reachability::Displaced;
            remove_from_index(&mut self.by_peer, self.seed.hash_one(device.peer.address()), old);
        }
        let device = &mut self.devices[session.0 as usize];
        (device.peer, device.reach) = (*peer, Reachability::Attached);
        let hash = |session: &SessionId| self.seed.hash_one(self.devices[session.0 as usize].peer.address());
        self.by_peer.insert_unique(hash(&session), session, hash);
    }

    /// Makes a device that has logged in the owner of its client id.
    pub fn index_by_client_id(&mut self, session: SessionId) {
        let name = |session: &SessionId| self.devices[session.0 as usize].client_id.as_bytes();
        let hash = |session: &SessionId| self.seed.hash_one(self.devices[session.0 as usize].own_id());
        if !name(&session).is_empty() {
            self.by_client.entry(hash(&session), |other| name(other) == name(&session), hash).insert(session);
        }
    }

    pub fn remove(&mut self, session: SessionId) -> Option<Device> {
        let device = self.devices.try_remove(session.0 as usize)?;
        remove_from_index(&mut self.by_peer, self.seed.hash_one(device.peer.address()), session);
        remove_from_index(&mut self.by_client, self.seed.hash_one(device.own_id()), session);
        if device.reach == Reachability::Connectionless {
            self.connectionless.remove(&device.peer.ip);
        }
        if self.devices.is_empty() {
            *self = DeviceDirectory::new(self.seed);
        }
        Some(device)
    }

    fn find(
        &self,
        index: &HashTable<SessionId>,
        hash: u64,
        matches: impl Fn(&Device) -> bool,
    ) -> Option<(SessionId, &Device)> {
        let session = *index.find(hash, |session| matches(&self.devices[session.0 as usize]))?;
        Some((session, &self.devices[session.0 as usize]))
    }
}

fn remove_from_index(index: &mut HashTable<SessionId>, hash: u64, session: SessionId) {
    if let Ok(entry) = index.find_entry(hash, |other| *other == session) {
        entry.remove();
    }
}
