//! Handles an ACL URL or query that still has its default (shipped) value and has never been answered.
//!
//! Many installations of EMQ X 4.4 configure only authentication, and 4.4 ignores failures of the default ACL query. This
//! node ignores them until the first answer. From then on a failure is an outage, even after a restart and on
//! the other nodes (decisions/management.md#changes-in-two-phases, decisions/access.md#circuit-breaker-and-fair-queue).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use config::UnchangedDefaultSetting;
use connectors::Fault;
use model::access::{Operation, Verdict};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::limiter::BackEndLimiter;
use super::{BackEnd, ClientProfile};

/// The ending of a marker file, behind the key of its setting.
const MARKER: &str = ".answered";

/// Signals a new marker file.
pub(crate) static FIRST_ANSWER: Notify = Notify::const_new();

/// The state of a default ACL query or URL, whose failures are ignored until its first answer.
pub(crate) struct DefaultAclProbe {
    /// A separate limiter, so that failures of this ACL query do not open the circuit breaker for logins.
    pub limiter: BackEndLimiter,
    line: UnchangedDefaultSetting,
    /// An empty file that records the first answer.
    marker: PathBuf,
    is_answered: AtomicBool,
    /// The version of all ACL entries. Incrementing it invalidates the ACL caches of the clients.
    acl_version: Arc<AtomicU32>,
    first_error: Mutex<Option<String>>,
}

/// A default ACL query or URL that has never succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingDefaultAcl {
    pub back_end: &'static str,
    pub line: UnchangedDefaultSetting,
    pub error: String,
}

impl DefaultAclProbe {
    /// Returns `None` if the marker file shows that the query was answered before, or if the marker cannot be checked.
    pub fn new(
        back_end: &Arc<dyn BackEnd>,
        line: UnchangedDefaultSetting,
        data_dir: &Path,
        acl_version: Arc<AtomicU32>,
    ) -> Option<DefaultAclProbe> {
        let marker = data_dir.join(format!("{}{MARKER}", line.key));
        matches!(marker.try_exists(), Ok(false)).then(|| DefaultAclProbe {
            limiter: BackEndLimiter::new(back_end.clone()),
            line,
            marker,
            is_answered: AtomicBool::new(false),
            acl_version,
            first_error: Mutex::default(),
        })
    }

    pub fn has_been_answered(&self) -> bool {
        self.is_answered.load(Ordering::Relaxed)
    }

    /// Queries the back end. A failure before its first answer leaves the decision to the next ACL source.
    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let answer = self.limiter.authorize(client, operation, topic).await;
        match &answer {
            _ if self.has_been_answered() => {}
            Ok(None) if !self.limiter.back_end.looks_up_acl_of(client) => {}
            Ok(_) => {
                self.set_answered();
                // This blocks the back-end thread, but only once in the life of an installation.
                write_marker(&self.marker);
                FIRST_ANSWER.notify_one();
            }
            // Invalid ACL rows of this client may be deny rules, so keep the error. But do not count them as the first
            // answer, or one client's rows would make failures of this query refuse all other clients.
            Err(Fault::BadAnswer(_)) => {}
            Err(fault) => {
                self.first_error.lock().get_or_insert_with(|| fault.reason().to_owned());
                return Ok(None);
            }
        }
        answer
    }

    fn set_answered(&self) {
        if !self.is_answered.swap(true, Ordering::Relaxed) && self.first_error.lock().is_some() {
            // Invalidate the ACL caches: they hold decisions that other sources made while this query failed.
            self.acl_version.fetch_add(1, Ordering::Release);
        }
    }

    pub fn failure_report(&self) -> Option<FailingDefaultAcl> {
        let error = self.first_error.lock().clone().filter(|_| !self.has_been_answered())?;
        Some(FailingDefaultAcl { back_end: self.limiter.back_end.name(), line: self.line.clone(), error })
    }
}

/// Marks the queries with the keys `of_cluster` as answered. Returns the other keys that have a marker file.
pub(crate) fn exchange_answered<'a>(
    probes: impl Iterator<Item = &'a DefaultAclProbe>,
    data_dir: &Path,
    of_cluster: &[&str],
) -> Vec<String> {
    let files = fs::read_dir(data_dir).into_iter().flatten().flatten();
    let mut own: Vec<_> =
        files.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(MARKER)?.to_owned())).collect();
    for key in of_cluster.iter().filter(|key| !key.contains('/') && own.iter().all(|known| known != **key)) {
        write_marker(&data_dir.join(format!("{key}{MARKER}")));
    }
    probes.filter(|probe| of_cluster.contains(&probe.line.key)).for_each(DefaultAclProbe::set_answered);
    own.retain(|key| !of_cluster.contains(&key.as_str()));
    own
}

fn write_marker(marker: &Path) {
    let written = File::create(marker).and_then(|_| marker.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all()));
    if let Err(error) = written {
        tracing::error!(file = %marker.display(), %error, "the first answer about rights cannot be recorded");
    }
}
