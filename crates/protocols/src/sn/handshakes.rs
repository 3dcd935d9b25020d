//! CONNECTs that wait for their will (§6.2). Their senders have not logged in, so a flood evicts the oldest handshakes,
//! starting with those from the flooding IP address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use mqtt::Now;

use super::packet::Flags;
use super::will::WillParts;
use crate::datagram::Peer;

/// The fixed memory overhead of one handshake in the tables, which is counted in addition to its texts.
const ENTRY_BYTES: usize = 512;
const BYTES_MAX: usize = 32 << 20;
const ADDRESS_BYTES_MAX: usize = 8 << 20;

/// A CONNECT, with the parts of its will that have arrived so far.
#[derive(Default)]
pub struct Handshake {
    pub client_id: Box<str>,
    pub flags: Flags,
    pub keep_alive: u16,
    pub will: Option<WillParts>,
    /// True if the handshake stands for the PINGREQ of a sleeping device that this gateway does not know.
    pub is_wake_up: bool,
}

impl Handshake {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.client_id.len() + self.will.as_ref().map_or(0, WillParts::bytes)
    }
}

#[derive(Default)]
pub struct Handshakes {
    by_peer: BTreeMap<Peer, (Now, Handshake)>,
    by_deadline: BTreeSet<(Now, Peer)>,
    by_address: BTreeSet<(IpAddr, Option<(Now, Peer)>)>,
    address_bytes: BTreeMap<IpAddr, usize>,
    bytes: usize,
}

impl Handshakes {
    /// Adds the handshake of a peer that has no handshake yet.
    pub fn insert(&mut self, peer: Peer, handshake: Handshake, deadline: Now) {
        let bytes = handshake.bytes();
        while self.address_bytes.get(&peer.ip).is_some_and(|held| held + bytes > ADDRESS_BYTES_MAX)
            && let Some(&(_, Some((_, oldest)))) = self.by_address.range((peer.ip, None)..).next()
        {
            self.remove(&oldest);
        }
        while self.bytes + bytes > BYTES_MAX
            && let Some(&(_, oldest)) = self.by_deadline.first()
        {
            self.remove(&oldest);
        }
        self.by_peer.insert(peer, (deadline, handshake));
        self.by_deadline.insert((deadline, peer));
        self.by_address.insert((peer.ip, Some((deadline, peer))));
        *self.address_bytes.entry(peer.ip).or_default() += bytes;
        self.bytes += bytes;
    }

    pub fn remove(&mut self, peer: &Peer) -> Option<Handshake> {
        let (deadline, handshake) = self.by_peer.remove(peer)?;
        self.by_deadline.remove(&(deadline, *peer));
        self.by_address.remove(&(peer.ip, Some((deadline, *peer))));
        self.bytes -= handshake.bytes();
        if let left @ 1.. = self.address_bytes.remove(&peer.ip)? - handshake.bytes() {
            self.address_bytes.insert(peer.ip, left);
        }
        Some(handshake)
    }

    pub fn expire(&mut self, now: Now) {
        while let Some(&(_, peer)) = self.by_deadline.first().filter(|(deadline, _)| *deadline <= now) {
            self.remove(&peer);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }
}
