//! Holds each refusal back for longer than its slow hashes would take, whether or not they were computed.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::passwords::verify;

/// A dummy hash that no password matches. Comparing with it takes as long as comparing with a newly created hash.
const STAND_IN: &str = "$argon2id$v=19$m=19456,t=2,p=1$c3RhbmRpbnN0YW5kaW4$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Age at which the time of a hash is measured again, as it depends on the load.
const MEASURE_AFTER: Duration = Duration::from_secs(10);
/// A longer measurement is taken for a stall.
const HASH_TIME_MAX: Duration = Duration::from_millis(500);
const DELAY_MIN: Duration = Duration::from_millis(100);
/// A refusal beyond these limits is dropped. The shard ends its connection at the time limit of a login check.
const DELAY_MAX: Duration = Duration::from_secs(14);
const HELD_MAX: usize = 100_000;

type Refusal = Box<dyn FnOnce() + Send>;

pub(super) struct HeldRefusals {
    workers: u32,
    /// The end and the result of the last measurement.
    hash_time: Mutex<Option<(Instant, Duration)>>,
    schedule: Mutex<Schedule>,
    added: Condvar,
}

#[derive(Default)]
struct Schedule {
    held: BTreeMap<(Instant, IpAddr), Refusal>,
    /// The time of the last held refusal of each network.
    last: HashMap<IpAddr, Instant>,
}

impl HeldRefusals {
    pub fn new(workers: u32) -> HeldRefusals {
        HeldRefusals { workers, hash_time: Mutex::default(), schedule: Mutex::default(), added: Condvar::new() }
    }

    /// Holds the refusal of a check that a worker took up at `began`. This may compute a hash.
    pub fn hold(&self, network: IpAddr, began: Instant, refusal: Refusal) {
        let checked = Instant::now();
        let hash_time = self.hash_time();
        // A check has up to two hashes: those of the client id and of the user name.
        let earliest = began + checked.elapsed() + DELAY_MIN.max(3 * hash_time);
        self.schedule.lock().add(network, earliest, 2 * hash_time / self.workers, refusal);
        self.added.notify_one();
    }

    /// Sends the refusals. This never returns.
    pub fn release_when_due(&self) {
        let mut schedule = self.schedule.lock();
        loop {
            if let Some(refusal) = schedule.take_due(Instant::now()) {
                MutexGuard::unlocked(&mut schedule, refusal);
            } else if let Some(&(due, _)) = schedule.held.keys().next() {
                self.added.wait_until(&mut schedule, due);
            } else {
                self.added.wait(&mut schedule);
            }
        }
    }

    /// Returns the time of a hash. Only the dummy hash is measured, so the result tells nothing about users.
    fn hash_time(&self) -> Duration {
        let mut known = self.hash_time.lock();
        known.take_if(|(at, _)| at.elapsed() > MEASURE_AFTER);
        let measure = || {
            let began = Instant::now();
            std::hint::black_box(verify(STAND_IN, b""));
            (Instant::now(), began.elapsed().min(HASH_TIME_MAX))
        };
        known.get_or_insert_with(measure).1
    }
}

impl Schedule {
    /// Adds a refusal at least `gap` after the last one of its network. A burst would otherwise show which checks took work.
    fn add(&mut self, network: IpAddr, earliest: Instant, gap: Duration, refusal: Refusal) {
        let due = self.last.get(&network).map_or(earliest, |last| earliest.max(*last + gap));
        if due <= earliest + DELAY_MAX && self.held.len() < HELD_MAX {
            self.last.insert(network, due);
            self.held.insert((due, network), refusal);
        }
    }

    fn take_due(&mut self, now: Instant) -> Option<Refusal> {
        let ((due, network), refusal) = self.held.first_entry().filter(|it| it.key().0 <= now)?.remove_entry();
        if self.last.get(&network) == Some(&due) {
            self.last.remove(&network);
        }
        Some(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::{hash, is_bounded_argon2id_hash};

    #[test]
    fn the_stand_in_costs_as_much_as_a_new_hash() {
        let new = hash(b"public").expect("short enough");
        assert_eq!(new.rsplitn(3, '$').nth(2), STAND_IN.rsplitn(3, '$').nth(2));
        assert!(is_bounded_argon2id_hash(STAND_IN), "a hash that cannot be parsed would cost nothing");
    }

    #[test]
    fn refusals_leave_at_the_same_times_for_known_and_unknown_users() {
        let (start, hash_time) = (Instant::now(), Duration::from_millis(20));
        let times = |hashes: u32| {
            let mut schedule = Schedule::default();
            for n in 0..100 {
                schedule.add([10, 0, 0, 1].into(), start + n * hashes * hash_time, 2 * hash_time, Box::new(|| {}));
            }
            Vec::from_iter(schedule.held.into_keys())
        };
        assert_eq!([times(1), times(2)], [times(0), times(0)]);
    }

    #[test]
    fn a_flood_is_bounded_and_delays_no_other_network() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        for host in [1; 100].into_iter().chain([2]) {
            schedule.add([10, 0, 0, host].into(), start, Duration::from_secs(1), Box::new(|| {}));
        }
        let due = [start, start + DELAY_MAX].map(|now| std::iter::from_fn(|| schedule.take_due(now)).count());
        assert_eq!((due, schedule.last.len()), ([2, 14], 0));
    }
}
