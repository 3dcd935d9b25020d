//! The progress of the run on this node, and the threads for its password hashes.

use std::thread;

use parking_lot::Mutex;
use platform::background;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::refusal::{Result, run_blocking};

/// Each thread needs 19 MB for argon2id.
const THREADS_MAX: usize = 8;

/// A node makes one run at a time.
static PROGRESS: Mutex<Progress> = Mutex::new(Progress { step: String::new(), done: 0, total: 0 });

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ApplyProgress")]
pub struct Progress {
    /// Empty while nothing runs.
    pub step: String,
    pub done: usize,
    /// 0 if the step counts nothing.
    pub total: usize,
}

pub fn current() -> Progress {
    PROGRESS.lock().clone()
}

pub fn begin_step(step: &str, total: usize) {
    *PROGRESS.lock() = Progress { step: step.to_owned(), done: 0, total };
}

pub fn advance() {
    PROGRESS.lock().done += 1;
}

/// Maps items on threads of low priority, and counts each as progress.
pub async fn map_in_parallel<T: Send + Sync + 'static, R: Send + 'static>(
    items: Vec<T>,
    map: impl Fn(&T) -> R + Send + Sync + 'static,
) -> Result<Vec<(T, R)>> {
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX));
    run_blocking(move || {
        let map_part = |part: &[T]| {
            background::lower_thread_priority();
            Vec::from_iter(part.iter().map(&map).inspect(|_| advance()))
        };
        let results = thread::scope(|scope| {
            let parts = items.chunks(items.len().div_ceil(threads).max(1));
            let workers = Vec::from_iter(parts.map(|part| scope.spawn(move || map_part(part))));
            Vec::from_iter(workers.into_iter().flat_map(|worker| worker.join().expect("hashing does not panic")))
        });
        items.into_iter().zip(results).collect()
    })
    .await
}
