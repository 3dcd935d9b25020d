//! The clocks and sleeps that a procedure gets from its driver, so that it also runs in simulated time.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use mqtt::{Epoch, Now};

/// The clocks of a driver. The driver trait of each procedure extends this one.
pub trait Timer {
    /// The monotonic time.
    fn now(&self) -> Now;

    /// The wall-clock time.
    fn epoch(&self) -> Epoch;

    /// Waits for this time.
    async fn sleep(&self, time: Duration);

    /// The monotonic time that is so far ahead.
    fn after(&self, time: Duration) -> Now {
        Now(self.now().0.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time that has passed since then.
    fn since(&self, then: Now) -> Duration {
        Duration::from_millis(self.now().since(then))
    }

    /// The time that is left until a deadline.
    fn until(&self, deadline: Now) -> Duration {
        Duration::from_millis(deadline.since(self.now()))
    }

    /// Runs `work` for this time at most. Returns `None` if it was cut short.
    async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let expiry = async {
            self.sleep(limit).await;
            None
        };
        race(async { Some(work.await) }, expiry).await
    }
}

/// Runs two futures until one of them ends. The first one wins a tie.
pub async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    select(pin!(first), pin!(second)).await.factor_first().0
}
