//! The thread that reads and encodes queued messages, and packs archives. It has a low priority, and starts with the first job.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use tokio::sync::{mpsc, oneshot};

const JOBS_MAX: usize = 16;

type Job = Box<dyn FnOnce() + Send>;

static JOBS: LazyLock<mpsc::Sender<Job>> = LazyLock::new(|| {
    let (jobs, mut inbox) = mpsc::channel::<Job>(JOBS_MAX);
    let started = std::thread::Builder::new().name("queue-view".into()).spawn(move || {
        platform::background::lower_thread_priority();
        while let Some(job) = inbox.blocking_recv() {
            platform::background::record_wake_up();
            // A panic fails only its own request.
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    });
    if let Err(error) = started {
        tracing::error!(%error, "the thread that reads queues for operators cannot start");
    }
    jobs
});

/// Returns the result of the work; `None` if the thread has failed.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = oneshot::channel();
    JOBS.send(Box::new(move || drop(done.send(work())))).await.ok()?;
    result.await.ok()
}
