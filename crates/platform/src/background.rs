//! Low-priority threads, whose work must not delay the messages of connected clients when CPU is scarce (decisions/speed.md#fewer-wake-ups-and-system-calls).
//!
//! A low priority alone is not enough: the kernel runs such a thread for a whole scheduler tick, which is up to 10 ms. So
//! the thread also yields the CPU between the steps of its work.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The nice value of background threads. It gives them about a tenth of a contended CPU.
const NICE: i32 = 10;
/// Working time after which a background thread yields the CPU.
const SLICE: Duration = Duration::from_micros(150);

thread_local! {
    static HAS_ENTERED: Cell<bool> = const { Cell::new(false) };
    /// The time of the first work step since this thread last slept or yielded the CPU.
    static BUSY_SINCE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes the calling thread a low-priority background thread. If the system refuses, its priority is unchanged.
#[allow(unsafe_code, reason = "no safe library has this system call")]
pub fn lower_thread_priority() {
    HAS_ENTERED.set(true);
    // A `SCHED_BATCH` thread does not preempt others when it wakes. A yield forfeits the rest of the time slice, so the
    // slice must be short. Linux before 6.12 ignores the slice length.
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: NICE,
        sched_priority: 0,
        sched_runtime: SLICE.as_nanos() as u64,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the attributes live through the call, and state their size.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}

/// Records that the thread has just woken up, which restarts its time slice.
pub fn record_wake_up() {
    BUSY_SINCE.set(None);
}

/// Yields the CPU if the calling thread has been busy for a whole time slice. Call it before each step of work.
pub fn yield_if_busy() {
    let now = Instant::now();
    match BUSY_SINCE.get() {
        None => BUSY_SINCE.set(Some(now)),
        Some(since) if now - since < SLICE => {}
        Some(_) => {
            std::thread::yield_now();
            BUSY_SINCE.set(Some(Instant::now()));
        }
    }
}

/// Wraps a task so that, on a background thread, it yields the CPU before a poll once its time slice is used up.
pub fn with_cpu_yields<T>(task: impl Future<Output = T>) -> impl Future<Output = T> {
    // An `async fn` would store the task twice in its future.
    let mut task = Box::pin(task);
    std::future::poll_fn(move |context| {
        if HAS_ENTERED.get() {
            yield_if_busy();
        }
        task.as_mut().poll(context)
    })
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[test]
    fn only_the_calling_thread_gets_a_low_priority() {
        let before = getpriority_process(None).unwrap();
        let other = std::thread::spawn(|| {
            lower_thread_priority();
            getpriority_process(None).unwrap()
        });
        assert!(other.join().unwrap() >= NICE);
        assert_eq!(getpriority_process(None).unwrap(), before);
    }
}
