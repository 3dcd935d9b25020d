//! Protection of passwords: wrong ones are slowed down, and right ones are remembered, because a check takes milliseconds and HTTP
//! clients send the password with each request.
//!
//! Many clients share the address of a proxy or NAT. So a repeated password pauses only itself, different passwords pause their
//! account for that address, and only different names pause the whole address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use super::sessions::{Digest, digest};

/// Repetitions of a wrong password, and different wrong passwords for an account, that an address may send without a pause.
const FREE_ATTEMPTS: u32 = 5;
/// Names for which an address may send wrong passwords without a pause.
const FREE_NAMES: u32 = 10;
/// Longest pause after a wrong password.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Time after which wrong passwords are forgotten.
const MEMORY: Duration = Duration::from_secs(600);
/// Counters of failures, and right passwords, that are remembered. At the limit the oldest are forgotten.
const ENTRIES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Guard {
    failures: HashMap<Digest, Failures>,
    verified: HashMap<Digest, Instant>,
}

struct Failures {
    count: u32,
    last: Instant,
}

/// A login, as the keys of its counters. Each key includes the address.
pub(super) struct Attempt {
    password: Digest,
    account: Digest,
    address: Digest,
}

impl Attempt {
    /// `secret` belongs to the process. `hash` is that of the account, so that a new password makes another key.
    pub fn new(secret: &str, address: IpAddr, name: &str, password: &str, hash: &str) -> Attempt {
        let network = network(address).to_string();
        Attempt {
            password: digest(&[secret, &network, name, password, hash]),
            account: digest(&[&network, name]),
            address: digest(&[&network]),
        }
    }

    /// The keys from the narrowest to the widest, each with the failures that cause no pause.
    fn counters(&self) -> [(Digest, u32); 3] {
        [(self.password, FREE_ATTEMPTS), (self.account, FREE_ATTEMPTS), (self.address, FREE_NAMES)]
    }
}

impl Guard {
    /// Returns the time until the password may be checked; zero if it may now.
    pub fn pause(&self, attempt: &Attempt, now: Instant) -> Duration {
        let pauses = attempt.counters().into_iter().filter_map(|(key, free)| {
            let failures = self.failures.get(&key).filter(|failures| failures.count > free)?;
            let pause = Duration::from_secs(1 << (failures.count - free).min(6)).min(PAUSE_MAX);
            Some((failures.last + pause).saturating_duration_since(now))
        });
        pauses.max().unwrap_or_default()
    }

    /// Remembers a wrong password. Only the first failure of a counter also counts for the next wider one.
    pub fn failed(&mut self, attempt: &Attempt, now: Instant) {
        self.failures.retain(|_, failures| now.duration_since(failures.last) < MEMORY);
        for (key, _) in attempt.counters() {
            if let Some(failures) = self.failures.get_mut(&key) {
                *failures = Failures { count: failures.count.saturating_add(1), last: now };
                return;
            }
            if self.failures.len() >= ENTRIES_MAX {
                let oldest =
                    self.failures.iter().min_by_key(|(_, failures)| failures.last).map(|(key, _)| *key);
                oldest.map(|oldest| self.failures.remove(&oldest));
            }
            self.failures.insert(key, Failures { count: 1, last: now });
        }
    }

    /// True if the password was right a while ago, from this address.
    pub fn is_verified(&self, attempt: &Attempt) -> bool {
        self.verified.contains_key(&attempt.password)
    }

    /// Remembers a right password.
    pub fn verified(&mut self, attempt: &Attempt, now: Instant) {
        self.failures.remove(&attempt.account);
        if self.verified.len() >= ENTRIES_MAX {
            let oldest = self.verified.iter().min_by_key(|(_, since)| **since).map(|(digest, _)| *digest);
            oldest.map(|oldest| self.verified.remove(&oldest));
        }
        self.verified.insert(attempt.password, now);
    }
}

/// Returns the address, or the network of an IPv6 host, which can use all addresses in it.
pub(super) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from(u128::from(address) >> 64 << 64)),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(address: &str, name: &str, password: u32) -> Attempt {
        Attempt::new("", address.parse().unwrap(), name, &password.to_string(), "")
    }

    #[test]
    fn wrong_passwords_slow_down_an_account_for_an_address_until_a_right_one() {
        let (mut guard, start) = (Guard::default(), Instant::now());
        let right = attempt("fd00::1", "joe", 99);
        for guess in 0..=FREE_ATTEMPTS {
            assert_eq!(guard.pause(&right, start), Duration::ZERO);
            guard.failed(&attempt("fd00::2", "joe", guess), start);
        }
        assert_eq!(guard.pause(&right, start), Duration::from_secs(2));
        assert_eq!(guard.pause(&right, start + Duration::from_secs(2)), Duration::ZERO);
        (0..40).for_each(|guess| guard.failed(&attempt("fd00::1", "joe", guess), start));
        for other in [attempt("10.0.0.1", "joe", 99), attempt("fd00::1", "ann", 99)] {
            assert_eq!(guard.pause(&other, start), Duration::ZERO);
            guard.verified(&other, start);
        }
        assert_eq!((guard.pause(&right, start), guard.is_verified(&right)), (PAUSE_MAX, false));
        guard.verified(&right, start);
        assert_eq!((guard.pause(&right, start), guard.is_verified(&right)), (Duration::ZERO, true));
    }

    #[test]
    fn a_repeated_password_pauses_only_itself_and_many_names_pause_the_address() {
        let (mut guard, start) = (Guard::default(), Instant::now());
        let [stale, right] = [1, 2].map(|password| attempt("10.0.0.1", "joe", password));
        (0..100).for_each(|_| guard.failed(&stale, start));
        assert_eq!((guard.pause(&stale, start), guard.pause(&right, start)), (PAUSE_MAX, Duration::ZERO));
        (0..FREE_NAMES).for_each(|name| guard.failed(&attempt("10.0.0.1", &name.to_string(), 1), start));
        assert_eq!(guard.pause(&right, start), Duration::from_secs(2));
    }

    #[test]
    fn the_memory_of_the_guard_has_a_limit() {
        let (mut guard, start) = (Guard::default(), Instant::now());
        for number in 0..5_000 {
            guard.failed(&attempt("10.0.0.1", "joe", number), start);
            guard.verified(&attempt("10.0.0.1", "ann", number), start);
        }
        assert!(guard.failures.len() <= ENTRIES_MAX && guard.verified.len() <= ENTRIES_MAX);
    }
}
