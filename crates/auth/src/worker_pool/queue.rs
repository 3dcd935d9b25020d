//! The queue of the workers. Client addresses take turns, and so do the users behind one address.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Weak;
use std::time::Instant;

use super::LoginAttempt;
use crate::method::{Answer, CheckWork, Comparison};

/// Number of queued checks from which a user gets no second one. At twice that number the queue is full.
const QUEUE_MAX: usize = 10_000;
/// A crowded queue is searched for ended connections once in so many pushes.
const SWEEP_EVERY: usize = 256;
/// Number of checks without a hash that end the turn of an address. Together they take less time than one hash.
const TURN_CHECKS_MAX: usize = 500;

/// A login check that waits for a worker thread.
pub struct LoginCheckJob {
    pub attempt: LoginAttempt,
    pub queued: Instant,
    /// A weak reference to a value that the connection owns. Once the connection has ended, the check is skipped.
    pub is_wanted: Weak<()>,
    pub comparison: Comparison,
    pub work: CheckWork,
    pub callback: Box<dyn FnOnce(Answer, LoginAttempt) + Send>,
}

#[derive(Default)]
pub(super) struct FairQueue {
    addresses: RoundRobin<IpAddr, RoundRobin<Comparison, VecDeque<LoginCheckJob>>>,
    /// The numbers of checks without a hash and with one. The former take no capacity from the latter.
    counts: [usize; 2],
    crowded_pushes: usize,
    /// Number of checks that the first address has had in its turn.
    turn_checks: usize,
}

impl FairQueue {
    /// Adds a check. Returns `false` if the queue is full.
    pub fn push(&mut self, job: LoginCheckJob) -> bool {
        let (network, class) = (network_of(job.attempt.peer.ip()), usize::from(job.comparison.needs_hash));
        // A queue full of hashes refuses unknown users too, so that the reason code is the same.
        let load = |counts: [usize; 2]| counts[class].max(counts[1]);
        if load(self.counts) >= QUEUE_MAX {
            if self.crowded_pushes.is_multiple_of(SWEEP_EVERY) {
                self.remove_cancelled();
            }
            self.crowded_pushes += 1;
        }
        let key = job.comparison.queue_key();
        let is_waiting = self.addresses.values.get(&network).is_some_and(|it| it.values.contains_key(&key));
        let limit = if is_waiting { QUEUE_MAX } else { 2 * QUEUE_MAX };
        if load(self.counts) >= limit {
            return false;
        }
        self.counts[class] += 1;
        self.addresses.entry(network).entry(key).push_back(job);
        true
    }

    /// Takes the next check whose client still waits.
    pub fn pop(&mut self) -> Option<LoginCheckJob> {
        loop {
            let users = self.addresses.first()?;
            let jobs = users.first()?;
            let job = jobs.pop_front()?;
            let (is_wanted, needs_hash) = (job.is_wanted.strong_count() > 0, job.comparison.needs_hash);
            self.counts[usize::from(needs_hash)] -= 1;
            if jobs.is_empty() {
                users.remove_first();
            } else if is_wanted {
                users.order.rotate_left(1);
            }
            self.turn_checks += 1;
            if users.order.is_empty() {
                self.turn_checks = 0;
                self.addresses.remove_first();
            } else if (is_wanted && needs_hash) || self.turn_checks >= TURN_CHECKS_MAX {
                // One quick check does not end the turn of an address, which may be that of a load balancer.
                self.turn_checks = 0;
                self.addresses.order.rotate_left(1);
            }
            if is_wanted {
                return Some(job);
            }
        }
    }

    /// Removes the checks of connections that have ended.
    fn remove_cancelled(&mut self) {
        self.counts = [0; 2];
        self.addresses.retain(|_, users| {
            users.retain(|comparison, jobs| {
                jobs.retain(|job| job.is_wanted.strong_count() > 0);
                self.counts[usize::from(comparison.needs_hash)] += jobs.len();
                !jobs.is_empty()
            });
            !users.order.is_empty()
        });
    }
}

/// A map whose entries take turns. A new entry is the last.
struct RoundRobin<K, V> {
    order: VecDeque<K>,
    values: HashMap<K, V>,
}

impl<K, V> Default for RoundRobin<K, V> {
    fn default() -> Self {
        RoundRobin { order: VecDeque::new(), values: HashMap::new() }
    }
}

impl<K: Copy + Eq + Hash, V: Default> RoundRobin<K, V> {
    fn entry(&mut self, key: K) -> &mut V {
        self.values.entry(key).or_insert_with(|| {
            self.order.push_back(key);
            V::default()
        })
    }

    fn first(&mut self) -> Option<&mut V> {
        self.values.get_mut(self.order.front()?)
    }

    fn remove_first(&mut self) {
        if let Some(key) = self.order.pop_front() {
            self.values.remove(&key);
        }
    }

    fn retain(&mut self, stays: impl FnMut(&K, &mut V) -> bool) {
        self.values.retain(stays);
        if self.values.len() < self.order.len() {
            self.order.retain(|key| self.values.contains_key(key));
        }
    }
}

/// Returns the address itself for IPv4 and the /64 network for IPv6, where one client has a whole network of addresses.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !u128::from(u64::MAX)).into(),
        ip @ IpAddr::V4(_) => ip,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn job(address: &str, user: &str, connection: &Arc<()>) -> LoginCheckJob {
        let mut comparison = Comparison::with_hash(user.as_bytes());
        comparison.needs_hash = !user.starts_with("unknown");
        let (address, is_wanted) = (address.parse().expect("an address"), Arc::downgrade(connection));
        let attempt = LoginAttempt::new(std::net::SocketAddr::new(address, 1), "c", Some(user));
        LoginCheckJob {
            attempt,
            queued: Instant::now(),
            is_wanted,
            comparison,
            work: Box::new(drop),
            callback: Box::new(|_, _| {}),
        }
    }

    #[test]
    fn addresses_take_turns_and_ended_connections_take_no_space() {
        let (mut queue, open, ended) = (FairQueue::default(), Arc::new(()), Arc::new(()));
        for address in ["10.0.0.1", "10.0.0.1", "10.0.0.1", "fd00::1", "fd00::2", "10.0.0.2"] {
            assert!(queue.push(job(address, "u", &open)));
        }
        let order: Vec<String> = std::iter::from_fn(|| queue.pop()).map(|j| j.attempt.peer.ip().to_string()).collect();
        assert_eq!(order, ["10.0.0.1", "fd00::1", "10.0.0.2", "10.0.0.1", "fd00::2", "10.0.0.1"]);
        assert!((0..2 * QUEUE_MAX).all(|n| queue.push(job("10.0.0.1", &n.to_string(), &ended))));
        assert!(["u", "unknown"].iter().all(|user| !queue.push(job("10.0.0.2", user, &open))));
        drop(ended);
        assert!((0..SWEEP_EVERY).any(|_| queue.push(job("10.0.0.2", "u", &open))));
        assert_eq!(queue.counts, [0, 1]);
    }

    #[test]
    fn floods_from_its_own_address_and_another_cost_a_device_few_hashes() {
        let (mut queue, open) = (FairQueue::default(), Arc::new(()));
        for n in 0..=2 * QUEUE_MAX {
            queue.push(job("10.0.0.1", &format!("unknown-{n}"), &open));
            queue.push(job("10.0.0.1", "guessed", &open));
            queue.push(job("10.0.0.2", "guessed", &open));
        }
        assert!(queue.push(job("10.0.0.1", "device", &open)));
        let mut hashes = std::iter::from_fn(|| queue.pop()).map(|job| job.comparison).filter(|it| it.needs_hash);
        let position = hashes.position(|it| it == Comparison::with_hash(b"device")).expect("it is queued");
        assert!(position <= 2 + 2 * QUEUE_MAX / TURN_CHECKS_MAX, "{position}");
    }

    #[test]
    fn checks_without_a_hash_end_the_turn_of_their_address_too() {
        let (mut queue, open) = (FairQueue::default(), Arc::new(()));
        assert!((0..2 * TURN_CHECKS_MAX).all(|_| queue.push(job("10.0.0.1", "unknown", &open))));
        assert!(queue.push(job("10.0.0.2", "device", &open)));
        assert_eq!(std::iter::from_fn(|| queue.pop()).position(|job| job.comparison.needs_hash), Some(TURN_CHECKS_MAX));
    }
}
