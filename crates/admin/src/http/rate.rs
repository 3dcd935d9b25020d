//! Rate limit per address for unauthenticated requests. The metrics need no login, but take time to compute.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::guard::client_network;

/// Maximum number of unauthenticated requests per second from one address.
pub(super) const REQUESTS_MAX: u32 = 100;
/// Maximum number of dashboard file requests per second from one address. A page needs dozens, and a proxy has many users.
pub(super) const FILES_MAX: u32 = 2_000;
/// Maximum number of addresses with a counter of their own. Further addresses share one counter.
const ADDRESSES_MAX: usize = 4_096;
const SECOND: Duration = Duration::from_secs(1);

/// Counts the requests of each address in the current second, and allows `MAX` of them.
#[derive(Default)]
pub(super) struct RateLimiter<const MAX: u32> {
    began: Option<Instant>,
    requests: HashMap<Option<IpAddr>, u32>,
}

impl<const MAX: u32> RateLimiter<MAX> {
    /// Counts a request. Returns `false` if there were too many from this address.
    pub fn try_admit(&mut self, address: IpAddr, now: Instant) -> bool {
        if self.began.is_none_or(|began| now.duration_since(began) >= SECOND) {
            self.began = Some(now);
            self.requests.clear();
        }
        let network = Some(client_network(address));
        let has_capacity = self.requests.len() < ADDRESSES_MAX || self.requests.contains_key(&network);
        let requests = self.requests.entry(network.filter(|_| has_capacity)).or_default();
        *requests = requests.saturating_add(1);
        *requests <= MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_make_so_many_requests_in_a_second() {
        let (mut rate, start) = (RateLimiter::<REQUESTS_MAX>::default(), Instant::now());
        let [one, other] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from);
        for _ in 0..REQUESTS_MAX {
            assert!(rate.try_admit(one, start));
        }
        assert!(!rate.try_admit(one, start + SECOND / 2) && rate.try_admit(other, start));
        assert!(rate.try_admit(one, start + SECOND));
    }

    #[test]
    fn more_addresses_than_can_be_counted_share_a_limit() {
        let (mut rate, start) = (RateLimiter::<REQUESTS_MAX>::default(), Instant::now());
        let allowed = (0..10_000_u32).filter(|number| rate.try_admit(number.to_be_bytes().into(), start));
        assert_eq!(allowed.count(), ADDRESSES_MAX + REQUESTS_MAX as usize);
    }
}
