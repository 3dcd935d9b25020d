//! The progress and the cancellation of the imports of users that run on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::Namespace;

/// The imports whose requests wait for their answers, the oldest first.
static JOBS: Mutex<Vec<Arc<ImportJob>>> = Mutex::new(Vec::new());

pub struct ImportJob {
    namespace: Namespace,
    id: Option<String>,
    phase: watch::Sender<Phase>,
    hashed: AtomicUsize,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// The import waits for its turn, or reads its file.
    Waiting,
    Hashing {
        total: usize,
        since: Instant,
    },
    /// The import can no longer be cancelled.
    Writing,
    Cancelled,
}

/// A row of `GET /auth_import`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImportProgress {
    /// `waiting`, `hashing`, `writing` or `cancelled`.
    pub phase: String,
    /// Number of passwords that are hashed.
    pub done: usize,
    pub total: usize,
    /// An estimate for the remaining hashes.
    pub seconds_left: Option<u64>,
}

/// Lists a job until it is dropped. That also ends the hashing, so an import cannot delay a stop.
pub struct ListedJob(pub(super) Arc<ImportJob>);

impl ListedJob {
    /// Lists a new import. Its caller chooses the `id`.
    pub fn new(namespace: &Namespace, id: Option<&str>) -> ListedJob {
        let job = ImportJob::new(namespace, id);
        JOBS.lock().push(job.clone());
        ListedJob(job)
    }

    /// Returns a job that no request can find or cancel, for a bootstrap file.
    pub(super) fn hidden() -> ListedJob {
        ListedJob(ImportJob::new(&Namespace::PLATFORM, None))
    }
}

impl Drop for ListedJob {
    fn drop(&mut self) {
        self.0.cancel();
        JOBS.lock().retain(|job| !Arc::ptr_eq(job, &self.0));
    }
}

impl ImportJob {
    fn new(namespace: &Namespace, id: Option<&str>) -> Arc<ImportJob> {
        let (id, phase) = (id.map(str::to_owned), watch::Sender::new(Phase::Waiting));
        Arc::new(ImportJob { namespace: namespace.clone(), id, phase, hashed: AtomicUsize::new(0) })
    }

    /// Returns the imports of a namespace with this id, or all.
    pub fn find(namespace: &Namespace, id: Option<&str>) -> Vec<Arc<ImportJob>> {
        JOBS.lock()
            .iter()
            .filter(|job| namespace.includes(job.namespace.tenant()) && (id.is_none() || job.id.as_deref() == id))
            .cloned()
            .collect()
    }

    pub fn progress(&self) -> ImportProgress {
        let done = self.hashed.load(Ordering::Relaxed);
        let (phase, total, seconds_left) = match *self.phase.borrow() {
            Phase::Waiting => ("waiting", done, None),
            Phase::Hashing { total, since } => {
                let left_ms = (since.elapsed().as_millis() as u64 * (total - done) as u64).checked_div(done as u64);
                ("hashing", total, left_ms.map(|ms| ms.div_ceil(1_000)))
            }
            Phase::Writing => ("writing", done, None),
            Phase::Cancelled => ("cancelled", done, None),
        };
        ImportProgress { phase: phase.into(), done, total, seconds_left }
    }

    /// Returns `true` if this call has ended the import before it wrote a user.
    pub fn cancel(&self) -> bool {
        self.advance(Phase::Cancelled)
    }

    pub(super) async fn cancelled(&self) {
        drop(self.phase.subscribe().wait_for(|phase| *phase == Phase::Cancelled).await);
    }

    pub(super) fn begin_hashing(&self, total: usize) {
        self.advance(Phase::Hashing { total, since: Instant::now() });
    }

    /// Counts a hash. Returns `false` if the import was cancelled.
    pub(super) fn begin_hash(&self) -> bool {
        self.hashed.fetch_add(1, Ordering::Relaxed);
        *self.phase.borrow() != Phase::Cancelled
    }

    /// Returns `false` if the import was cancelled.
    pub(super) fn begin_writing(&self) -> bool {
        self.advance(Phase::Writing)
    }

    fn advance(&self, next: Phase) -> bool {
        self.phase.send_if_modified(|phase| {
            let is_open = !matches!(phase, Phase::Writing | Phase::Cancelled);
            if is_open {
                *phase = next;
            }
            is_open
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_finds_the_import_of_a_bootstrap_file() {
        let hidden = ListedJob::hidden();
        assert!(!ImportJob::find(&Namespace::PLATFORM, None).iter().any(|job| Arc::ptr_eq(job, &hidden.0)));
    }

    #[test]
    fn an_import_is_either_cancelled_or_written() {
        let [first, second] = ["first", "second"].map(|id| ListedJob::new(&Namespace::PLATFORM, Some(id)));
        assert!(ImportJob::find(&Namespace::new(Some("acme")), None).is_empty());
        assert!(ImportJob::find(&Namespace::PLATFORM, Some("first")).iter().all(|job| job.cancel()));
        assert!(!first.0.begin_writing() && second.0.begin_writing() && !second.0.cancel());
        drop(second);
        assert!(ImportJob::find(&Namespace::PLATFORM, Some("second")).is_empty());
    }
}
