//! The timer that ends a long wait of a shard (decisions/speed.md#fewer-wake-ups-and-system-calls). With a poll timeout, the kernel would start and
//! cancel a timer for each poll. This timer instead keeps running while messages wake the shard.
#![allow(unsafe_code, reason = "the standard library has no timerfd")]

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

/// Minimum wait that uses the timer. Shorter waits use the poll's timeout, because the timer would rarely span several
/// polls.
const WAIT_MIN: Duration = Duration::from_millis(10);

/// A timer that wakes a poll. It is never cancelled, so it may cause a loop iteration without work.
pub struct WakeTimer {
    timer: OwnedFd,
    /// The time at which the timer expires. If this is in the past, the timer is not running.
    runs_until: Instant,
}

impl WakeTimer {
    pub fn open(registry: &Registry, token: Token) -> io::Result<WakeTimer> {
        // SAFETY: the call takes no pointer.
        let timer = match unsafe { libc::timerfd_create(libc::CLOCK_MONOTONIC, libc::TFD_CLOEXEC) } {
            ..0 => return Err(io::Error::last_os_error()),
            // SAFETY: the descriptor is new, and has no other owner.
            raw => unsafe { OwnedFd::from_raw_fd(raw) },
        };
        // The poll is edge-triggered, so the timer need not be read.
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(WakeTimer { timer, runs_until: Instant::now() })
    }

    /// Arms the timer if needed. Returns true if it ends the next poll within `wait`; otherwise the poll needs its own
    /// timeout.
    pub fn wakes_within(&mut self, wait: Duration) -> bool {
        if wait < WAIT_MIN {
            return false;
        }
        let now = Instant::now();
        now.checked_add(wait).is_some_and(|due| self.wakes_by(due, now))
    }

    /// Like [`WakeTimer::wakes_within`], but also for a short wait, which the timeout of a poll would round up to milliseconds.
    pub fn wakes_by(&mut self, due: Instant, now: Instant) -> bool {
        if due <= now {
            return false;
        }
        if self.runs_until <= now || due < self.runs_until {
            self.runs_until = if self.start(due - now) { due } else { now };
        }
        self.runs_until > now
    }

    fn start(&self, wait: Duration) -> bool {
        let Ok(tv_sec) = wait.as_secs().try_into() else { return false };
        let once = libc::itimerspec {
            it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: libc::timespec { tv_sec, tv_nsec: wait.subsec_nanos() as _ },
        };
        // SAFETY: the kernel reads `once` during the call, and accepts null for the old value.
        unsafe { libc::timerfd_settime(self.timer.as_raw_fd(), 0, &raw const once, std::ptr::null_mut()) == 0 }
    }
}

#[cfg(test)]
mod tests {
    use mio::{Events, Poll};

    use super::*;

    #[test]
    fn only_an_earlier_time_or_its_expiry_starts_the_timer_again() {
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
        let mut timer = WakeTimer::open(poll.registry(), Token(0)).unwrap();
        let hour = Duration::from_secs(3600);
        assert!(timer.wakes_within(hour));
        let first = timer.runs_until;
        assert!(timer.wakes_within(2 * hour) && !timer.wakes_within(Duration::ZERO));
        assert!(!timer.wakes_by(first, first), "a wait of no time would stop the timer");
        assert_eq!(timer.runs_until, first);
        for _ in 0..2 {
            assert!(timer.wakes_within(WAIT_MIN));
            while poll.poll(&mut events, Some(Duration::from_secs(60))).is_err() {}
            assert!(!events.is_empty() && timer.runs_until <= Instant::now());
        }
    }
}
