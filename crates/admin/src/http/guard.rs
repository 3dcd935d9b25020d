//! Throttles logins with wrong passwords. Also caches correct passwords, because a check takes milliseconds and HTTP clients
//! send the password with each request.
//!
//! Many clients share the address of a proxy or NAT. So a repeated wrong password blocks only that password, different wrong
//! passwords block the account for that address, and only different account names block the whole address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use management::access::dashboard_sessions::{Digest, digest};

/// Failed logins allowed per address before back-off: repeats of one wrong password, or different ones for one account.
const FREE_ATTEMPTS: u32 = 5;
/// Number of account names for which an address may send wrong passwords without back-off.
const FREE_NAMES: u32 = 10;
/// Maximum back-off after a wrong password.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Time after which wrong passwords are forgotten.
const MEMORY: Duration = Duration::from_secs(600);
/// Maximum number of failure counters, and of cached correct passwords. At the limit the oldest entry is removed.
const ENTRIES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct LoginThrottle {
    failures: HashMap<Digest, Failures>,
    verified: HashMap<Digest, Instant>,
}

struct Failures {
    count: u32,
    last: Instant,
}

/// A login attempt, represented by the keys of its three failure counters. Each key includes the client's address.
pub(super) struct LoginAttempt {
    password: Digest,
    account: Digest,
    address: Digest,
}

impl LoginAttempt {
    /// `secret` is a random value of this process. `hash` is the account's password hash, so a new password gives a new key.
    pub fn new(secret: &str, address: IpAddr, name: &str, password: &str, hash: &str) -> LoginAttempt {
        let network = client_network(address).to_string();
        LoginAttempt {
            password: digest(&[secret, &network, name, password, hash]),
            account: digest(&[&network, name]),
            address: digest(&[&network]),
        }
    }

    /// Returns the counter keys for password, account and address, each with the number of failures allowed without
    /// back-off.
    fn counters(&self) -> [(Digest, u32); 3] {
        [(self.password, FREE_ATTEMPTS), (self.account, FREE_ATTEMPTS), (self.address, FREE_NAMES)]
    }
}

impl LoginThrottle {
    /// Returns the remaining back-off before the password may be checked; zero if it may be checked now.
    pub fn remaining_backoff(&self, attempt: &LoginAttempt, now: Instant) -> Duration {
        let pauses = attempt.counters().into_iter().filter_map(|(key, free)| {
            let failures = self.failures.get(&key).filter(|failures| failures.count > free)?;
            let pause = Duration::from_secs(1 << (failures.count - free).min(6)).min(PAUSE_MAX);
            Some((failures.last + pause).saturating_duration_since(now))
        });
        pauses.max().unwrap_or_default()
    }

    /// Counts a failed login. The account's counter grows only for a wrong password that was not tried before, and the
    /// address's counter only for an account that was not tried before.
    pub fn record_failure(&mut self, attempt: &LoginAttempt, now: Instant) {
        self.failures.retain(|_, failures| now.duration_since(failures.last) < MEMORY);
        for (key, _) in attempt.counters() {
            if let Some(failures) = self.failures.get_mut(&key) {
                *failures = Failures { count: failures.count.saturating_add(1), last: now };
                return;
            }
            if self.failures.len() >= ENTRIES_MAX {
                let oldest = self.failures.iter().min_by_key(|(_, failures)| failures.last).map(|(key, _)| *key);
                oldest.map(|oldest| self.failures.remove(&oldest));
            }
            self.failures.insert(key, Failures { count: 1, last: now });
        }
    }

    /// True if this password was already verified for this address, and is still cached.
    pub fn is_verified(&self, attempt: &LoginAttempt) -> bool {
        self.verified.contains_key(&attempt.password)
    }

    /// Caches a correct password, and resets the failure counter of its account.
    pub fn record_success(&mut self, attempt: &LoginAttempt, now: Instant) {
        self.failures.remove(&attempt.account);
        if self.verified.len() >= ENTRIES_MAX {
            let oldest = self.verified.iter().min_by_key(|(_, since)| **since).map(|(digest, _)| *digest);
            oldest.map(|oldest| self.verified.remove(&oldest));
        }
        self.verified.insert(attempt.password, now);
    }
}

/// Returns an IPv4 address unchanged, and the /64 network of an IPv6 address, because one host can use all addresses in it.
pub(super) fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from(u128::from(address) >> 64 << 64)),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(address: &str, name: &str, password: u32) -> LoginAttempt {
        LoginAttempt::new("", address.parse().unwrap(), name, &password.to_string(), "")
    }

    #[test]
    fn wrong_passwords_slow_down_an_account_for_an_address_until_a_right_one() {
        let (mut guard, start) = (LoginThrottle::default(), Instant::now());
        let right = attempt("fd00::1", "joe", 99);
        for guess in 0..=FREE_ATTEMPTS {
            assert_eq!(guard.remaining_backoff(&right, start), Duration::ZERO);
            guard.record_failure(&attempt("fd00::2", "joe", guess), start);
        }
        assert_eq!(guard.remaining_backoff(&right, start), Duration::from_secs(2));
        assert_eq!(guard.remaining_backoff(&right, start + Duration::from_secs(2)), Duration::ZERO);
        (0..40).for_each(|guess| guard.record_failure(&attempt("fd00::1", "joe", guess), start));
        for other in [attempt("10.0.0.1", "joe", 99), attempt("fd00::1", "ann", 99)] {
            assert_eq!(guard.remaining_backoff(&other, start), Duration::ZERO);
            guard.record_success(&other, start);
        }
        assert_eq!((guard.remaining_backoff(&right, start), guard.is_verified(&right)), (PAUSE_MAX, false));
        guard.record_success(&right, start);
        assert_eq!((guard.remaining_backoff(&right, start), guard.is_verified(&right)), (Duration::ZERO, true));
    }

    #[test]
    fn a_repeated_password_pauses_only_itself_and_many_names_pause_the_address() {
        let (mut guard, start) = (LoginThrottle::default(), Instant::now());
        let [stale, right] = [1, 2].map(|password| attempt("10.0.0.1", "joe", password));
        (0..100).for_each(|_| guard.record_failure(&stale, start));
        assert_eq!(
            (guard.remaining_backoff(&stale, start), guard.remaining_backoff(&right, start)),
            (PAUSE_MAX, Duration::ZERO)
        );
        (0..FREE_NAMES).for_each(|name| guard.record_failure(&attempt("10.0.0.1", &name.to_string(), 1), start));
        assert_eq!(guard.remaining_backoff(&right, start), Duration::from_secs(2));
    }

    #[test]
    fn the_memory_of_the_guard_has_a_limit() {
        let (mut guard, start) = (LoginThrottle::default(), Instant::now());
        for number in 0..5_000 {
            guard.record_failure(&attempt("10.0.0.1", "joe", number), start);
            guard.record_success(&attempt("10.0.0.1", "ann", number), start);
        }
        assert!(guard.failures.len() <= ENTRIES_MAX && guard.verified.len() <= ENTRIES_MAX);
    }
}
