//! A fleet of devices that survive the faults of their nodes, and the ledger that checks what they get. `chaos`, `operations` and
//! `soak` describe their devices, let them publish, and act on the cluster meanwhile.
//!
//! The devices live in generators, which are processes of their own, since one process may have too few open files. A message is
//! in the ledger before its device hears of it, so no delivery can be reported too early.

mod balancer;
mod device;
mod findings;
mod generator;
mod ledger;
mod lines;
mod message;
mod roster;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::cluster::is_ready;
pub(crate) use balancer::{Choice, Roaming, Steering, share};
pub(crate) use device::delivery;
pub(crate) use findings::{Findings, Rule};
pub(crate) use generator::run as run_generator;
pub(crate) use ledger::{Account, Counts, Duty, Ledger, Mark, View};
pub(crate) use lines::{Order, Report, Sequence, Setup, Spec, TURN, Will};
pub(crate) use message::{PAYLOAD_BYTES, Presence};
pub(crate) use roster::{DEVICES_PER_GENERATOR, Roster};

const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The handle of a fleet for all threads. The generators end when it is dropped.
pub(crate) struct Fleet {
    roster: Arc<Mutex<Roster>>,
    /// A wait gives up when it has made no progress for so long.
    pub patience: Duration,
    /// The limit of a wait that makes progress.
    pub wait_max: Duration,
}

/// Work that is repeated with this pause. Its failure ends all waits.
pub(crate) struct Job<'a>(Duration, Box<dyn FnMut() -> Fallible<()> + Send + 'a>);

impl<'a> Job<'a> {
    pub fn every(pause: Duration, work: impl FnMut() -> Fallible<()> + Send + 'a) -> Job<'a> {
        Job(pause, Box::new(work))
    }
}

impl Fleet {
    pub fn new(setup: Setup, patience: Duration) -> Fleet {
        let roster = Arc::new_cyclic(|shared| Mutex::new(Roster::new(setup, shared.clone())));
        Fleet { roster, patience, wait_max: Duration::MAX }
    }

    pub fn lock(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock().expect("no holder panics")
    }

    /// Changes the steering, and waits until all generators follow it.
    pub fn steer(&self, change: impl FnOnce(&mut Steering)) -> Fallible<()> {
        self.lock().steer(change);
        self.require("the steering", |findings| {
            (0..self.lock().unconfirmed).for_each(|_| findings.stall(|| "a generator does not answer".into()));
        })
    }

    /// Runs an operation, and meanwhile each job in a thread.
    pub fn during<T>(&self, jobs: Vec<Job<'_>>, operation: impl FnOnce() -> Fallible<T>) -> Fallible<T> {
        thread::scope(|scope| {
            // The jobs end when these are dropped, also by a panic.
            let mut leashes = Vec::new();
            for Job(pause, mut work) in jobs {
                let (leash, end) = mpsc::sync_channel::<()>(0);
                leashes.push(leash);
                scope.spawn(move || {
                    while end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                        if let Err(e) = work() {
                            return self.lock().fail(e.to_string());
                        }
                    }
                });
            }
            operation()
        })
    }

    /// Returns the jobs that tell the balancer which nodes answer `GET /ready` at these addresses.
    pub fn health_checks(&self, apis: impl Iterator<Item = SocketAddr>, pause: Duration) -> Vec<Job<'_>> {
        let check = |(node, api): (usize, SocketAddr)| {
            Job::every(pause, move || {
                let (is_ready, mut roster) = (is_ready(api), self.lock());
                if roster.steering.nodes[node].is_ready != is_ready {
                    roster.note("balancer", format_args!("{} ready: {is_ready}", api.ip()));
                    roster.steer(|steering| steering.nodes[node].is_ready = is_ready);
                }
                Ok(())
            })
        };
        apis.enumerate().map(check).collect()
    }

    /// Repeats a check until it finds nothing, as long as its findings become fewer within `patience`. Returns the last ones.
    pub fn wait(&self, what: &str, patience: Duration, mut check: impl FnMut(&mut Findings)) -> Findings {
        let begun = Instant::now();
        let (mut fewest, mut since, mut said_at) = (usize::MAX, begun, begun);
        loop {
            let (asked_at, mut findings) = (Instant::now(), Findings::default());
            check(&mut findings);
            if let Some(failure) = self.lock().failure.clone() {
                findings.stall(|| failure);
                return findings;
            }
            if findings.total() < fewest {
                (fewest, since) = (findings.total(), Instant::now());
            }
            if fewest == 0 || since.elapsed() > patience || begun.elapsed() > self.wait_max {
                return findings;
            }
            if said_at.elapsed() > self.patience / 2 {
                let example = findings.0.values().flat_map(|(_, examples)| examples).next();
                example.inspect(|example| eprintln!("waiting for {what}: {} left, as {example}", findings.total()));
                said_at = Instant::now();
            }
            // An expensive check leaves the cores to the nodes for a while.
            thread::sleep((begun.elapsed() / 8).clamp(TURN, PAUSE_MAX) + asked_at.elapsed().min(10 * PAUSE_MAX));
        }
    }

    /// Fails unless a wait for the check ends without findings.
    pub fn require(&self, what: &str, check: impl FnMut(&mut Findings)) -> Fallible<()> {
        let (begun, findings) = (Instant::now(), self.wait(what, self.patience, check));
        match findings.total() {
            0 => Ok(()),
            _ => Err(format!("{what}, after {} s: {findings}", begun.elapsed().as_secs()).into()),
        }
    }

    /// Waits until each of these accounts is done. `fault` describes the others.
    pub fn require_each(&self, accounts: Range<usize>, fault: &str, is_done: fn(&Account) -> bool) -> Fallible<()> {
        self.require("the devices", |findings| {
            let roster = self.lock();
            for account in roster.ledger.accounts[accounts.clone()].iter().filter(|account| !is_done(account)) {
                findings.stall(|| format!("{} {fault}", account.spec.client_id));
            }
        })
    }
}

/// Counts the turns that are due at a steady rate.
pub(crate) struct Pace {
    per_second: f64,
    begun: Instant,
    done: usize,
}

impl Pace {
    pub fn new(per_second: f64) -> Pace {
        Pace { per_second, begun: Instant::now(), done: 0 }
    }

    /// Returns the numbers of the turns since the last call.
    pub fn due(&mut self) -> Range<usize> {
        let total = (self.begun.elapsed().as_secs_f64() * self.per_second) as usize;
        std::mem::replace(&mut self.done, total)..total
    }
}
