//! Limits what callers without a login can cause: requests to the provider, waiting connections and entries of the audit log.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::http::guard::client_network;
use crate::http::rate::RateLimiter;

/// Maximum number of codes that a port sends to the provider in a second: for one address, and in all.
const CODES_OF_ADDRESS_MAX: u32 = 5;
const CODES_MAX: u32 = 20;
/// Maximum number of requests that wait for the provider: for one address, and in all. The other connections of the port stay
/// free for local accounts.
const WAITING_OF_ADDRESS_MAX: usize = 8;
const WAITING_MAX: usize = 24;
/// Maximum number of refused people that the audit log gets in one period. A public provider confirms anybody.
const REFUSED_MAX: usize = 50;
const REFUSED_PERIOD: Duration = Duration::from_secs(600);

/// The counters of one port.
#[derive(Default)]
pub struct Limits {
    codes: Mutex<(RateLimiter<CODES_OF_ADDRESS_MAX>, RateLimiter<CODES_MAX>)>,
    /// The network of each waiting request.
    waiting: Mutex<Vec<IpAddr>>,
    /// The start of the period, and the ids of its refused people.
    refused: Mutex<(Option<Instant>, HashSet<String>)>,
}

/// The right of one request to wait for the provider.
pub struct Permit<'a> {
    limits: &'a Limits,
    network: IpAddr,
}

impl Limits {
    pub fn try_wait(&self, address: IpAddr) -> Option<Permit<'_>> {
        let (network, mut waiting) = (client_network(address), self.waiting.lock());
        let own = waiting.iter().filter(|it| **it == network).count();
        if waiting.len() >= WAITING_MAX || own >= WAITING_OF_ADDRESS_MAX {
            return None;
        }
        waiting.push(network);
        Some(Permit { limits: self, network })
    }

    /// Counts a code. One that exceeds the limit of its address takes nothing from the others.
    pub fn admits_code(&self, address: IpAddr, now: Instant) -> bool {
        let (of_address, of_all) = &mut *self.codes.lock();
        of_address.try_admit(address, now) && of_all.try_admit(Ipv4Addr::UNSPECIFIED.into(), now)
    }

    /// Counts a refused person. True for the first refusal in a period, which goes into the audit log.
    pub fn audits_refusal(&self, subject: &str, now: Instant) -> bool {
        let (began, subjects) = &mut *self.refused.lock();
        if began.is_none_or(|began| now.duration_since(began) >= REFUSED_PERIOD) {
            *began = Some(now);
            subjects.clear();
        }
        subjects.len() < REFUSED_MAX && subjects.insert(subject.to_owned())
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut waiting = self.limits.waiting.lock();
        if let Some(position) = waiting.iter().position(|it| *it == self.network) {
            waiting.swap_remove(position);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    #[test]
    fn a_second_has_20_codes_and_one_address_gets_5_of_them() {
        let (limits, now) = (Limits::default(), Instant::now());
        assert_eq!((0..99).filter(|_| limits.admits_code(address(0), now)).count(), 5);
        assert_eq!((1..99).filter(|number| limits.admits_code(address(*number), now)).count(), 15);
        assert!(limits.admits_code(address(0), now + Duration::from_secs(1)));
    }

    #[test]
    fn of_24_waiting_requests_one_address_has_8() {
        let limits = Limits::default();
        let mut own: Vec<_> = (0..99).filter_map(|_| limits.try_wait(address(0))).collect();
        let others: Vec<_> = (1..99).filter_map(|number| limits.try_wait(address(number))).collect();
        assert_eq!((own.len(), others.len()), (8, 16));
        own.pop();
        assert!(limits.try_wait(address(0)).is_some());
    }

    #[test]
    fn refused_people_cannot_flood_the_audit_log() {
        let (limits, now) = (Limits::default(), Instant::now());
        assert_eq!(["ann"; 2].map(|id| limits.audits_refusal(id, now)), [true, false]);
        assert_eq!((0..99).filter(|id| limits.audits_refusal(&id.to_string(), now)).count(), REFUSED_MAX - 1);
        assert!(limits.audits_refusal("ann", now + REFUSED_PERIOD));
    }
}
