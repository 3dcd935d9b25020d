//! Tokio's functions that start tasks, with the type of the task erased.
//!
//! Tokio compiles about a hundred functions for each type of task. With a box around the task, all tasks of a crate that have the
//! same result share them. That costs one allocation, and keeps the program small and its build short.

use std::any::Any;
use std::cell::Cell;
use std::pin::Pin;
use std::time::{Duration, Instant};

use tokio::task::{JoinError, JoinHandle};

use crate::allocator::{RELEASE_EVERY, release_free_memory};

/// Waits for the next turn of a periodic task: see [`mqtt::Epoch::until_tick`]. An idle node spends its CPU time on wake-ups.
pub async fn tick(period: Duration) {
    tokio::time::sleep(crate::Clock::epoch().until_tick(period)).await;
}

/// Erases the type of a task for a `JoinSet` or a runtime.
pub fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// Like [`boxed`], for a task that stays on this thread.
pub fn boxed_local<T>(task: impl Future<Output = T> + 'static) -> Pin<Box<dyn Future<Output = T>>> {
    Box::pin(task)
}

/// See [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// See [`tokio::task::spawn_local`].
pub fn spawn_local<T: 'static>(task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(boxed_local(task))
}

/// See [`tokio::task::spawn_blocking`]. The work begins at once, and goes on if the returned future is dropped.
pub fn spawn_blocking<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(
    work: F,
) -> impl Future<Output = Result<T, JoinError>> + use<T, F> {
    typed(spawn_any_blocking(Box::new(move || Box::new(work()))))
}

thread_local! {
    /// The time at which this thread of the blocking pool last returned its free memory.
    static RELEASED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

type AnyResult = Box<dyn Any + Send>;

fn spawn_any_blocking(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(|| {
        let result = work();
        // Small jobs keep a thread of the pool alive, and with it the memory of an earlier large one.
        if RELEASED_AT.get().is_none_or(|at| at.elapsed() >= RELEASE_EVERY) {
            RELEASED_AT.set(Some(Instant::now()));
            release_free_memory();
        }
        result
    })
}

async fn typed<T: Any>(work: JoinHandle<AnyResult>) -> Result<T, JoinError> {
    Ok(*work.await?.downcast().expect("the work returns this type"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_work_begins_without_a_poll_and_gives_its_result_or_its_panic() {
        let (began, has_begun) = tokio::sync::oneshot::channel();
        let work = spawn_blocking(move || began.send(()).map(|()| "done"));
        has_begun.await.unwrap();
        assert_eq!(work.await.unwrap(), Ok("done"));
        assert!(spawn_blocking::<(), _>(|| panic!("the panic of this test")).await.unwrap_err().is_panic());
    }
}
