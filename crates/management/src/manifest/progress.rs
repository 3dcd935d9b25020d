//! The progress of the run on this node.

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::hashing;
use crate::refusal::{Result, run_blocking};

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
    run_blocking(move || {
        let results = hashing::map_in_parallel(&items, |item| {
            advance();
            map(item)
        });
        items.into_iter().zip(results).collect()
    })
    .await
}
