//! Threads for login checks that take time, such as comparing passwords.
//!
//! Client addresses are served round-robin: a client that tries many passwords delays only the checks of its own address.
//! The queue has a limit; when it is full, new clients are told that the server is busy.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex, MutexGuard};
use platform::background;

/// Maximum number of queued login checks.
const QUEUE_MAX: usize = 10_000;

/// A login check that waits for a worker thread.
pub struct LoginCheckJob {
    /// Address of the client.
    pub address: IpAddr,
    /// A weak reference to a value that the connection owns. Once the connection has ended, the check is skipped.
    pub is_wanted: Weak<()>,
    pub run: Box<dyn FnOnce() + Send>,
}

/// The worker threads for slow login checks. They start with the first check.
#[derive(Default)]
pub struct WorkerPool(Mutex<Option<Arc<SharedJobQueue>>>);

#[derive(Default)]
struct SharedJobQueue {
    queue: Mutex<FairQueue>,
    job_added: Condvar,
}

/// Queued login checks, grouped by client address. The address that is served next comes first.
#[derive(Default)]
struct FairQueue {
    addresses: VecDeque<(IpAddr, VecDeque<LoginCheckJob>)>,
    count: usize,
}

impl FairQueue {
    /// Adds a check. Returns `false` if the queue is full.
    fn push(&mut self, job: LoginCheckJob) -> bool {
        if self.count >= QUEUE_MAX {
            self.remove_cancelled();
        }
        if self.count >= QUEUE_MAX {
            return false;
        }
        self.count += 1;
        let network = network_of(job.address);
        match self.addresses.iter_mut().find(|(address, _)| *address == network) {
            Some((_, jobs)) => jobs.push_back(job),
            None => self.addresses.push_back((network, [job].into())),
        }
        true
    }

    /// Removes the checks of connections that have ended.
    fn remove_cancelled(&mut self) {
        self.addresses.iter_mut().for_each(|(_, jobs)| jobs.retain(|job| job.is_wanted.strong_count() > 0));
        self.addresses.retain(|(_, jobs)| !jobs.is_empty());
        self.count = self.addresses.iter().map(|(_, jobs)| jobs.len()).sum();
    }

    fn pop(&mut self) -> Option<LoginCheckJob> {
        let (address, mut jobs) = self.addresses.pop_front()?;
        let job = jobs.pop_front();
        self.count -= usize::from(job.is_some());
        if !jobs.is_empty() {
            self.addresses.push_back((address, jobs));
        }
        job
    }
}

/// Returns the address itself for IPv4 and the /64 network for IPv6, where one client has a whole network of addresses.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !u128::from(u64::MAX)).into(),
        ip @ IpAddr::V4(_) => ip,
    }
}

impl WorkerPool {
    /// Queues a login check. Returns `false`, and does not run the check, if the queue is full.
    pub fn submit(&self, job: LoginCheckJob) -> bool {
        let shared = self.0.lock().get_or_insert_with(start_threads).clone();
        let is_queued = shared.queue.lock().push(job);
        shared.job_added.notify_one();
        is_queued
    }
}

fn start_threads() -> Arc<SharedJobQueue> {
    let shared = Arc::new(SharedJobQueue::default());
    // Leave half of the cores to the shards.
    let threads = std::thread::available_parallelism().map_or(1, |n| n.get().div_ceil(2));
    for number in 0..threads {
        let shared = shared.clone();
        let spawned =
            std::thread::Builder::new().name(format!("passwords-{number}")).spawn(move || run_worker(&shared));
        if let Err(error) = spawned {
            tracing::error!(%error, "a thread that compares passwords cannot start");
        }
    }
    shared
}

fn run_worker(shared: &SharedJobQueue) {
    background::lower_thread_priority();
    let mut queue = shared.queue.lock();
    loop {
        let Some(job) = queue.pop() else {
            shared.job_added.wait(&mut queue);
            background::record_wake_up();
            continue;
        };
        if job.is_wanted.strong_count() > 0 {
            MutexGuard::unlocked(&mut queue, || {
                background::yield_if_busy();
                (job.run)();
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_take_turns_and_ended_connections_take_no_space() {
        let open = Arc::new(());
        let job = |address: &str, connection: &Arc<()>| LoginCheckJob {
            address: address.parse().expect("an address"),
            is_wanted: Arc::downgrade(connection),
            run: Box::new(|| {}),
        };
        let mut queue = FairQueue::default();
        for address in ["10.0.0.1", "10.0.0.1", "10.0.0.1", "fd00::1", "fd00::2", "10.0.0.2"] {
            assert!(queue.push(job(address, &open)));
        }
        let order: Vec<String> = std::iter::from_fn(|| queue.pop()).map(|j| j.address.to_string()).collect();
        assert_eq!(order, ["10.0.0.1", "fd00::1", "10.0.0.2", "10.0.0.1", "fd00::2", "10.0.0.1"]);
        let ended = Arc::new(());
        for _ in 0..QUEUE_MAX {
            assert!(queue.push(job("10.0.0.1", &ended)));
        }
        assert!(!queue.push(job("10.0.0.2", &open)));
        drop(ended);
        assert!(queue.push(job("10.0.0.2", &open)));
        assert_eq!(queue.count, 1);
    }
}
