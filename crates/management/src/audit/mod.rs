//! The audit log of this node: the changes that operators have requested from it, in a separate file.

pub mod change;
mod files;

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use config::Audit as Settings;
use parking_lot::Mutex;

use change::Change;
use files::{AuditFiles, rotated_file_path};

/// The path under which a login by single sign-on is recorded.
pub const SSO_CALLBACK: &str = "/api/v4/sso/callback";

/// Maximum number of audit entries that are kept in memory.
const CHANGES_MAX: usize = 1_000;

/// Number of bytes that are read from the end of an audit file at the start. `CHANGES_MAX` entries rarely need more.
const TAIL_BYTES: u64 = 1 << 20;

/// Maximum time that the answer to a change waits for its audit entry to be written to disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

/// The audit log: the latest entries in memory, and the file with older entries too.
pub struct Audit {
    latest: Mutex<VecDeque<Change>>,
    /// The audit file; `None` if none is configured.
    file: Option<Arc<tokio::sync::Mutex<AuditFiles>>>,
}

impl Audit {
    /// Opens the audit log, and loads the latest entries from its files.
    pub fn open(settings: Option<&Settings>) -> Audit {
        let mut latest = VecDeque::new();
        let file = settings.map(|settings| {
            for path in [rotated_file_path(&settings.file, 1), settings.file.clone()] {
                latest.extend(read_last_entries(&path).unwrap_or_default());
            }
            AuditFiles::new(settings.clone())
        });
        latest.drain(..latest.len().saturating_sub(CHANGES_MAX));
        Audit { latest: Mutex::new(latest), file: file.map(|file| Arc::new(tokio::sync::Mutex::new(file))) }
    }

    /// Applies a new directory and new limits. Only a restart switches the file on or off.
    pub async fn configure(&self, settings: Option<Settings>) {
        if let Some((file, settings)) = self.file.as_ref().zip(settings) {
            *file.lock().await = AuditFiles::new(settings);
        }
    }

    /// Returns the latest changes, the newest first.
    pub fn latest(&self) -> Vec<Change> {
        self.latest.lock().iter().rev().cloned().collect()
    }

    /// Adds an audit entry. It is in the file when this returns, unless the disk is slow. `tenant` is that of the account.
    pub async fn record(&self, change: Change, tenant: Option<String>) {
        let line = format!("{}\n", serde_json::json!(change));
        {
            let mut latest = self.latest.lock();
            latest.push_back(change);
            if latest.len() > CHANGES_MAX {
                let displaced = displaced_entry(&latest);
                latest.remove(displaced);
            }
        }
        let Some(file) = &self.file else { return };
        let written = async {
            // At most one thread waits for the disk.
            let mut file = file.clone().lock_owned().await;
            platform::task::spawn_blocking(move || file.write(&line, tenant)).await.unwrap_or(Ok(()))
        };
        match tokio::time::timeout(DISK_TIMEOUT, written).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "a change by an operator is missing in the audit file"),
            Err(_) => {
                tracing::error!("a change by an operator may be missing in the audit file: the disk is slow")
            }
        }
    }
}

/// Returns the position of the entry that a full list loses. If tenants have more than half of the entries, it is the oldest of
/// their busiest account. So the script of one tenant cannot displace the entries of everybody else.
fn displaced_entry(latest: &VecDeque<Change>) -> usize {
    // Nor can a script that pages through a queue displace the changes.
    let reads = || latest.iter().enumerate().filter(|(_, change)| change.method == "GET" && change.tenant.is_none());
    if let Some((oldest, _)) = reads().next().filter(|_| reads().count() > CHANGES_MAX / 4) {
        return oldest;
    }
    // Nor can logins, which strangers may try too.
    let logins = || latest.iter().enumerate().filter(|(_, change)| change.path == SSO_CALLBACK);
    if let Some((oldest, _)) = logins().next().filter(|_| logins().count() > CHANGES_MAX / 4) {
        return oldest;
    }
    let mut accounts = HashMap::<_, (usize, _)>::new();
    for (position, change) in latest.iter().enumerate().filter(|(_, change)| change.tenant.is_some()) {
        accounts.entry(&change.account).or_insert((0, Reverse(position))).0 += 1;
    }
    let is_crowded = accounts.values().map(|(count, _)| count).sum::<usize>() > CHANGES_MAX / 2;
    accounts.into_values().max().filter(|_| is_crowded).map_or(0, |(_, Reverse(oldest))| oldest)
}

/// Returns the last audit entries of a file.
fn read_last_entries(path: &Path) -> io::Result<Vec<Change>> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    // Invalid lines are skipped: the first line may be incomplete, and so may the last line after a power failure.
    Ok(bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn change(at: u64) -> Change {
        Change {
            at,
            node: "emqx@h".into(),
            account: "night".into(),
            tenant: None,
            from: "10.0.0.1:5".into(),
            method: "DELETE".into(),
            path: "/api/v4/clients/c1".into(),
            status: 200,
            code: Some(0),
            details: None,
        }
    }

    #[tokio::test]
    async fn the_files_have_a_limit_and_are_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("log/audit.log");
        let settings = Settings { file: file.clone(), size_max: 400, count_max: 3 };
        let audit = Audit::open(Some(&settings));
        for at in 0..9 {
            audit.record(change(at), None).await;
        }
        let mut names: Vec<_> = fs::read_dir(dir.path().join("log"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert_eq!(names, ["audit.log", "audit.log.1", "audit.log.2"]);
        let found = fs::metadata(&file).unwrap();
        assert!(found.permissions().mode() & 0o777 == 0o600 && found.len() <= 400);

        OpenOptions::new().append(true).open(&file).unwrap().write_all(b"{\"at\":").unwrap();
        let again = Audit::open(Some(&settings)).latest();
        assert_eq!(again, audit.latest()[..again.len()]);
        assert!(again.len() >= 3, "of two files: {again:?}");

        fs::rename(&file, dir.path().join("moved")).unwrap();
        audit.record(change(9), None).await;
        assert_eq!(read_last_entries(&file).unwrap(), [change(9)], "as after a rotation by another program");
    }

    #[tokio::test]
    async fn the_memory_has_a_limit_and_no_file_is_needed() {
        let audit = Audit::open(None);
        for at in 0..1_005 {
            audit.record(change(at), None).await;
        }
        let latest = audit.latest();
        assert_eq!((latest.len(), latest[0].at, latest[999].at), (1_000, 1_004, 5));
        let quiet = Change { tenant: Some("bolt".into()), account: "quiet".into(), ..change(0) };
        audit.record(quiet.clone(), None).await;
        for at in 0..1_005 {
            audit.record(Change { tenant: Some("acme".into()), ..change(at) }, None).await;
        }
        assert_eq!(audit.latest().iter().filter(|it| it.tenant.is_none()).count(), 500);
        assert!(audit.latest().contains(&quiet));
    }

    #[tokio::test]
    async fn logins_do_not_displace_the_changes() {
        let audit = Audit::open(None);
        audit.record(change(0), None).await;
        for at in 1..1_005 {
            audit.record(Change { path: SSO_CALLBACK.into(), ..change(at) }, None).await;
        }
        assert_eq!(audit.latest().last(), Some(&change(0)));
    }
}
