//! The connections that have no session yet, or no longer. Eviction takes the oldest connection of the IP address that has
//! the most.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The keys of clients, by their serial numbers.
type ClientKeysBySerial = BTreeMap<u64, usize>;
/// The number of an address's connections, and the serial number of its oldest one.
type EvictionRank = (usize, Reverse<u64>);

#[derive(Default)]
pub struct UnverifiedClients {
    by_address: BTreeMap<IpAddr, ClientKeysBySerial>,
    /// The key of each address's oldest connection.
    ranking: BTreeMap<EvictionRank, usize>,
    count: usize,
}

impl UnverifiedClients {
    pub fn insert(&mut self, address: IpAddr, serial: u64, key: usize) {
        self.update_address(address, |keys| _ = keys.insert(serial, key));
    }

    pub fn remove(&mut self, address: IpAddr, serial: u64) {
        self.update_address(address, |keys| _ = keys.remove(&serial));
    }

    fn update_address(&mut self, address: IpAddr, change: impl FnOnce(&mut ClientKeysBySerial)) {
        let mut keys = self.by_address.remove(&address).unwrap_or_default();
        if let Some((&oldest, _)) = keys.first_key_value() {
            self.count -= keys.len();
            self.ranking.remove(&(keys.len(), Reverse(oldest)));
        }
        change(&mut keys);
        if let Some((&oldest, &key)) = keys.first_key_value() {
            self.count += keys.len();
            self.ranking.insert((keys.len(), Reverse(oldest)), key);
            self.by_address.insert(address, keys);
        }
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn next_to_evict(&self) -> Option<usize> {
        self.ranking.last_key_value().map(|(_, key)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_from_one_address_displaces_itself() {
        let (mut unverified, addresses) =
            (UnverifiedClients::default(), [1, 2, 2, 2].map(|host| IpAddr::from([10, 0, 0, host])));
        (0..4).for_each(|key| unverified.insert(addresses[key], key as u64, key));
        for key in [1, 2, 0, 3] {
            assert_eq!(unverified.next_to_evict(), Some(key));
            unverified.remove(addresses[key], key as u64);
        }
        assert_eq!((unverified.count(), unverified.next_to_evict(), unverified.by_address.len()), (0, None, 0));
    }
}
