//! The gateway's devices by session, endpoint name and address. The indexes hold only session ids, to keep idle devices
//! small.

use std::collections::BTreeSet;
use std::hash::BuildHasher;

use hashbrown::HashTable;
use slab::Slab;

use super::activity::DeviceActivity;
use super::store::name_tag;
use super::turn::Endpoint;
use crate::coap::message::Token;
use crate::datagram::Peer;
use crate::seed::Seed;
use crate::session::SessionId;

/// All devices of the gateway. A device enters the indexes by name and by address after its login.
pub struct Devices {
    slots: Slab<Device>,
    /// Keyed by the tag (32-bit hash) of the endpoint name. Tokens contain the tag, so a token also finds its device.
    by_name: HashTable<SessionId>,
    logging_in: BTreeSet<(u32, SessionId)>,
    by_address: HashTable<SessionId>,
    seed: Seed,
}

pub struct Device {
    pub endpoint: Endpoint,
    pub activity: Option<Box<DeviceActivity>>,
}

const _: () = assert!(size_of::<Device>() <= 152, "each idle device takes this size");

impl Devices {
    pub fn new(seed: Seed) -> Devices {
        Devices {
            slots: Slab::new(),
            by_name: HashTable::new(),
            logging_in: BTreeSet::new(),
            by_address: HashTable::new(),
            seed,
        }
    }

    pub fn insert(&mut self, endpoint: Endpoint) -> SessionId {
        let tag = name_tag(&endpoint.name);
        let session = SessionId(self.slots.insert(Device { endpoint, activity: None }) as u32);
        self.logging_in.insert((tag, session));
        session
    }

    /// Removes a device that owns no address.
    pub fn remove(&mut self, session: SessionId) {
        let Device { endpoint, .. } = self.slots.remove(session.0 as usize);
        let tag = name_tag(&endpoint.name);
        self.logging_in.remove(&(tag, session));
        remove_from_index(&mut self.by_name, self.seed.hash_one(tag), session);
        if self.slots.is_empty() {
            *self = Devices::new(self.seed);
        }
    }

    pub fn get_mut(&mut self, session: SessionId) -> Option<&mut Device> {
        self.slots.get_mut(session.0 as usize)
    }

    pub fn endpoint(&self, session: SessionId) -> Option<&Endpoint> {
        self.slots.get(session.0 as usize).map(|device| &device.endpoint)
    }

    /// The endpoints with their session numbers, starting at the number `first`.
    pub fn endpoints(&self, first: usize) -> impl Iterator<Item = (usize, &Endpoint)> {
        (first..self.slots.capacity()).filter_map(|number| Some((number, &self.slots.get(number)?.endpoint)))
    }

    pub fn find_by_name(&self, name: &str) -> Option<SessionId> {
        self.by_name
            .find(self.seed.hash_one(name_tag(name)), |it| *self.slots[it.0 as usize].endpoint.name == *name)
            .copied()
    }

    /// Returns the devices that send this name: at most one of each tenant, and one without a tenant.
    pub fn with_own_name(&self, name: &str) -> impl Iterator<Item = (SessionId, &Endpoint)> {
        let all = self.by_name.iter_hash(self.seed.hash_one(name_tag(name)));
        all.map(|it| (*it, &self.slots[it.0 as usize].endpoint)).filter(move |(_, it)| it.own_name() == name)
    }

    /// Returns a device that waits for its login under this name, or whose login may still give it this name.
    pub fn find_pending_login(&self, name: &str) -> Option<SessionId> {
        let tag = name_tag(name);
        let all = self.logging_in.range((tag, SessionId(0))..=(tag, SessionId(u32::MAX)));
        all.map(|(_, it)| *it)
            .find(|it| [name, mqtt::tenant::device_name(name)].contains(&&*self.slots[it.0 as usize].endpoint.name))
    }

    /// Finds the device whose name hash is `tag`, among those that the peer may act for. Two names may have the same hash.
    pub fn find_by_tag(&self, tag: u32, token: Token, from: &Peer) -> Option<SessionId> {
        let device = |it: &SessionId| &self.slots[it.0 as usize];
        let knows = |it: &SessionId| device(it).activity.as_ref().is_some_and(|it| it.inflight.has_token(token));
        let is_fit =
            |it: &SessionId| device(it).endpoint.peer.may_move_to(from) && name_tag(&device(it).endpoint.name) == tag;
        let all = self.by_name.iter_hash(self.seed.hash_one(tag)).copied().filter(is_fit);
        all.reduce(|first, other| if knows(&first) { first } else { other })
    }

    pub fn find_by_peer(&self, peer: &Peer) -> Option<SessionId> {
        self.by_address.find(self.seed.hash_one(peer), |it| self.slots[it.0 as usize].endpoint.peer == *peer).copied()
    }

    /// Adds a device to the index by name. No other device in that index may have the same name.
    pub fn index_by_name(&mut self, session: SessionId) {
        let tag = |it: &SessionId| name_tag(&self.slots[it.0 as usize].endpoint.name);
        self.logging_in.remove(&(tag(&session), session));
        let hash = |it: &SessionId| self.seed.hash_one(tag(it));
        self.by_name.insert_unique(hash(&session), session, hash);
    }

    /// Records a change of the address that a device owns. An earlier owner of the new address loses it.
    pub fn change_address(&mut self, session: SessionId, old: Option<Peer>, new: Option<Peer>) {
        if let Some(old) = old {
            remove_from_index(&mut self.by_address, self.seed.hash_one(old), session);
        }
        let Some(new) = new else { return };
        if let Some(earlier) = self.find_by_peer(&new) {
            remove_from_index(&mut self.by_address, self.seed.hash_one(new), earlier);
            self.slots[earlier.0 as usize].endpoint.owns_address = false;
        }
        let hash = |it: &SessionId| self.seed.hash_one(self.slots[it.0 as usize].endpoint.peer);
        self.by_address.insert_unique(hash(&session), session, hash);
    }
}

fn remove_from_index(index: &mut HashTable<SessionId>, hash: u64, session: SessionId) {
    if let Ok(entry) = index.find_entry(hash, |it| *it == session) {
        entry.remove();
    }
}
