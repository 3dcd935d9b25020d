//! A URL or query for the ACL that is still the shipped one and was never answered.
//!
//! Many installations of EMQ X 4.4 set up logins only, and 4.4 passes over the failure of the shipped ACL line. This node does
//! so until the first answer. From then on a failure is an outage, also after a restart (ADR 0029).

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use broker::access::{Operation, Verdict};
use config::ShippedLine;
use connectors::Fault;
use parking_lot::Mutex;

use super::limiter::Limiter;
use super::{BackEnd, ClientProfile};

/// A shipped ACL line until its first answer.
pub(crate) struct Trial {
    /// A limiter of its own: the failures of this line must not pause the logins.
    pub limiter: Limiter,
    line: ShippedLine,
    /// An empty file that records the first answer.
    marker: PathBuf,
    is_answered: AtomicBool,
    /// The version of all ACL entries. A new one empties the caches of the clients.
    acl_version: Arc<AtomicU32>,
    first_error: Mutex<Option<String>>,
}

/// A shipped ACL line that has only failed so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnansweredAcl {
    pub back_end: &'static str,
    pub line: ShippedLine,
    pub error: String,
}

impl Trial {
    /// Returns `None` if the line was answered before, or if the disk cannot tell.
    pub fn new(
        back_end: &Arc<dyn BackEnd>,
        line: ShippedLine,
        data_dir: &Path,
        acl_version: Arc<AtomicU32>,
    ) -> Option<Trial> {
        let marker = data_dir.join(format!("{}.answered", line.key));
        matches!(marker.try_exists(), Ok(false)).then(|| Trial {
            limiter: Limiter::new(back_end.clone()),
            line,
            marker,
            is_answered: AtomicBool::new(false),
            acl_version,
            first_error: Mutex::default(),
        })
    }

    pub fn is_over(&self) -> bool {
        self.is_answered.load(Ordering::Relaxed)
    }

    /// Asks the back end. A failure before the first answer leaves the decision to the next source.
    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let answer = self.limiter.authorize(client, operation, topic).await;
        match &answer {
            _ if self.is_over() => {}
            Ok(None) if !self.limiter.back_end.looks_up_acl_of(client) => {}
            Ok(_) => {
                self.is_answered.store(true, Ordering::Relaxed);
                if self.first_error.lock().is_some() {
                    // The other sources have decided instead so far.
                    self.acl_version.fetch_add(1, Ordering::Release);
                }
                if let Err(error) = self.write_marker() {
                    let file = self.marker.display();
                    tracing::error!(%file, %error, "the first answer about rights cannot be recorded");
                }
            }
            // The unusable rows of this client may be denials. They do not end the trial, or one client could lock out all.
            Err(Fault::BadAnswer(_)) => {}
            Err(fault) => {
                self.first_error.lock().get_or_insert_with(|| fault.why().to_owned());
                return Ok(None);
            }
        }
        answer
    }

    /// Blocks the thread of the back ends, once in the life of an installation.
    fn write_marker(&self) -> io::Result<()> {
        File::create(&self.marker)?;
        self.marker.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    pub fn unanswered(&self) -> Option<UnansweredAcl> {
        let error = self.first_error.lock().clone().filter(|_| !self.is_over())?;
        Some(UnansweredAcl { back_end: self.limiter.back_end.name(), line: self.line.clone(), error })
    }
}
