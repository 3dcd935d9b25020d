//! Threads that compare passwords with slow hashes (decisions/access.md#password-hashes-and-keyed-digests).
//!
//! A password that is known to be wrong passes the same queue, but takes no time there. Each refusal is then held back. So its
//! time does not tell whether a hash was computed, and a flood of wrong passwords leaves the threads to the right ones.

mod attempt;
mod queue;
mod refusals;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};
use platform::background;

use crate::method::Answer;
pub use attempt::LoginAttempt;
use queue::FairQueue;
pub use queue::LoginCheckJob;
pub(crate) use queue::network_of;
use refusals::{HeldAnswer, HeldRefusals};

/// The worker threads for slow login checks. They start with the first check.
#[derive(Default)]
pub struct WorkerPool {
    shared: OnceLock<Arc<SharedJobQueue>>,
    unhashed: AtomicU64,
    unsent: Arc<AtomicU64>,
}

struct SharedJobQueue {
    queue: Mutex<FairQueue>,
    job_added: Condvar,
    refusals: HeldRefusals,
}

impl WorkerPool {
    /// Queues a login check. Returns `false`, and does not run the check, if the queue is full.
    pub fn submit(&self, mut job: LoginCheckJob) -> bool {
        job.attempt.has_unsent_refusal = !job.comparison.needs_hash && !job.comparison.is_right;
        self.unhashed.fetch_add(u64::from(job.attempt.has_unsent_refusal), Ordering::Relaxed);
        job.attempt.unsent_refusals = Some(self.unsent.clone());
        let shared = self.shared.get_or_init(start_threads);
        let is_queued = shared.queue.lock().push(job);
        shared.job_added.notify_one();
        is_queued
    }

    /// Returns the number of refusals that needed no hash, also of clients that did not wait for the answer.
    pub fn unhashed(&self) -> u64 {
        self.unhashed.load(Ordering::Relaxed)
    }

    /// Returns the number of wrong passwords whose connections have ended before the refusal.
    pub fn unsent(&self) -> u64 {
        self.unsent.load(Ordering::Relaxed)
    }
}

fn start_threads() -> Arc<SharedJobQueue> {
    // Leave half of the cores to the shards.
    let threads = std::thread::available_parallelism().map_or(1, |n| n.get().div_ceil(2));
    let refusals = HeldRefusals::new(threads as u32);
    let shared = Arc::new(SharedJobQueue { queue: Mutex::default(), job_added: Condvar::new(), refusals });
    let spawn = |name: String, run: fn(&Arc<SharedJobQueue>)| {
        let shared = shared.clone();
        if let Err(error) = std::thread::Builder::new().name(name).spawn(move || run(&shared)) {
            tracing::error!(%error, "a thread that compares passwords cannot start");
        }
    };
    (0..threads).for_each(|number| spawn(format!("passwords-{number}"), run_worker));
    spawn("refusals".into(), |shared| shared.refusals.release_when_due());
    shared
}

fn run_worker(shared: &Arc<SharedJobQueue>) {
    background::lower_thread_priority();
    let mut queue = shared.queue.lock();
    loop {
        let Some(LoginCheckJob { mut attempt, queued, is_wanted, comparison, work, callback }) = queue.pop() else {
            shared.job_added.wait(&mut queue);
            background::record_wake_up();
            continue;
        };
        MutexGuard::unlocked(&mut queue, || {
            background::yield_if_busy();
            let (shared, began) = (shared.clone(), Instant::now());
            work(Box::new(move |answer| {
                attempt.has_unsent_refusal = matches!(answer, Answer::Deny(_));
                if attempt.has_unsent_refusal || comparison.is_right {
                    let send = Box::new(|attempt| callback(answer, attempt));
                    shared.refusals.hold(queued, began, HeldAnswer { attempt, is_wanted, send });
                } else {
                    callback(answer, attempt);
                }
            }));
        });
    }
}
