//! The progress of the run on this node.

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
