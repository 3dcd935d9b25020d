//! Chooses the entry to evict from a full table. One IP address may fill three quarters of the table; beyond that it evicts
//! only its own entries.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

/// The keys of a table ordered by age, overall and for each host.
pub(super) struct EvictionOrder<K> {
    capacity: usize,
    entries: BTreeMap<K, (u64, IpAddr)>,
    all: BTreeSet<(u64, K)>,
    by_host: BTreeMap<IpAddr, BTreeSet<(u64, K)>>,
}

impl<K: Copy + Ord> EvictionOrder<K> {
    pub fn new(capacity: usize) -> EvictionOrder<K> {
        EvictionOrder { capacity, entries: BTreeMap::new(), all: BTreeSet::new(), by_host: BTreeMap::new() }
    }

    /// Returns the entries (time, key) of which one must be evicted before `ip` can add another; `None` if there is
    /// capacity.
    pub fn eviction_candidates(&self, ip: IpAddr) -> Option<&BTreeSet<(u64, K)>> {
        let own = self.by_host.get(&host_prefix(ip)).filter(|own| own.len() >= self.capacity / 4 * 3);
        own.or((self.all.len() >= self.capacity).then_some(&self.all))
    }

    /// Adds a key, which must not be present yet.
    pub fn insert(&mut self, key: K, ip: IpAddr, now: u64) {
        self.entries.insert(key, (now, host_prefix(ip)));
        self.all.insert((now, key));
        self.by_host.entry(host_prefix(ip)).or_default().insert((now, key));
    }

    pub fn remove(&mut self, key: K) {
        let Some((since, host)) = self.entries.remove(&key) else { return };
        self.all.remove(&(since, key));
        if self.by_host.get_mut(&host).is_some_and(|own| own.remove(&(since, key)) && own.is_empty()) {
            self.by_host.remove(&host);
        }
    }

    pub fn oldest(&self) -> Option<K> {
        self.all.first().map(|(_, key)| *key)
    }

    /// Returns the oldest key if it has reached this age.
    pub fn oldest_expired(&self, age_ms: u64, now: u64) -> Option<K> {
        self.all.first().filter(|(since, _)| now.saturating_sub(*since) >= age_ms).map(|(_, key)| *key)
    }
}

/// Returns the address that identifies a host: for IPv6 the /64 prefix, as a host can use all addresses in it.
fn host_prefix(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_at_its_limit_evicts_only_its_own_entries() {
        let (mut order, ip) = (EvictionOrder::new(4), |text: &str| text.parse().unwrap());
        for (key, from) in ["192.0.2.1", "2001:db8::1", "2001:db8::2", "2001:db8::3"].into_iter().enumerate() {
            assert_eq!(order.eviction_candidates(ip(from)), None);
            order.insert(key, ip(from), key as u64);
        }
        assert_eq!(order.eviction_candidates(ip("2001:db8::4")).unwrap().first(), Some(&(1, 1)));
        assert_eq!(order.eviction_candidates(ip("192.0.2.2")).unwrap().first(), Some(&(0, 0)));
        (0..4).for_each(|key| order.remove(key));
        assert!(order.by_host.is_empty() && order.oldest().is_none());
    }
}
