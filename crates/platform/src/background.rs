//! Threads whose work must not delay the messages of connected clients where processors are short (ADR 0022).
//!
//! A low priority alone does not do that: the kernel gives such a thread its share in pieces of a whole tick, which has up to 10 ms.
//! So the thread also offers its processor between the steps of its work.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// A tenth of the time of a processor that others want too.
const NICE: i32 = 10;
/// Time of work after which the processor is offered.
const SLICE: Duration = Duration::from_micros(150);

thread_local! {
    static HAS_ENTERED: Cell<bool> = const { Cell::new(false) };
    /// The time of the first step since this thread has slept or has offered its processor.
    static BUSY_SINCE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes the calling thread such a thread. If the system refuses, it runs as before.
#[allow(unsafe_code, reason = "no safe library has this system call")]
pub fn enter() {
    HAS_ENTERED.set(true);
    // A batch thread that wakes up interrupts no other. An offer costs the rest of the slice, so that has to be short. Linux before 6.12 ignores its length.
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

/// Notes that the thread has slept.
pub fn woke_up() {
    BUSY_SINCE.set(None);
}

/// Called before each step of the work: lets other threads run if this one has been busy for a while.
pub fn give_way() {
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

/// Runs a task. On such a thread each poll is a step.
pub fn in_steps<T>(task: impl Future<Output = T>) -> impl Future<Output = T> {
    // An `async fn` would hold the task twice.
    let mut task = Box::pin(task);
    std::future::poll_fn(move |context| {
        if HAS_ENTERED.get() {
            give_way();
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
            enter();
            getpriority_process(None).unwrap()
        });
        assert!(other.join().unwrap() >= NICE);
        assert_eq!(getpriority_process(None).unwrap(), before);
    }
}
