//! The first datagram of each registration whose login is pending. The driver limits their number, also for each IP address.

use std::collections::BTreeMap;

use crate::datagram::Peer;

/// Only bytes beyond this datagram size count for the limit, so that long datagrams cannot keep out normal registrations.
const ORDINARY_BYTES: usize = 1_500;
const EXCESS_BYTES_MAX: usize = 16 << 20;

/// The first datagram of each pending login, by peer. An address has one login at a time.
#[derive(Default)]
pub struct PendingLogins {
    datagrams: BTreeMap<Peer, Box<[u8]>>,
    excess_bytes: usize,
}

impl PendingLogins {
    pub fn contains(&self, from: &Peer) -> bool {
        self.datagrams.contains_key(from)
    }

    pub fn has_capacity(&self, datagram: &[u8]) -> bool {
        self.excess_bytes + excess_length(datagram) <= EXCESS_BYTES_MAX
    }

    pub fn insert(&mut self, from: &Peer, datagram: &[u8]) {
        self.excess_bytes += excess_length(datagram);
        self.datagrams.insert(*from, datagram.into());
    }

    pub fn take(&mut self, from: &Peer) -> Option<Box<[u8]>> {
        self.datagrams.remove(from).inspect(|datagram| self.excess_bytes -= excess_length(datagram))
    }
}

fn excess_length(datagram: &[u8]) -> usize {
    datagram.len().saturating_sub(ORDINARY_BYTES)
}
