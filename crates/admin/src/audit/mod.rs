//! The audit of this node: the changes that operators have requested from it, in a file of their own.

pub mod change;

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::Audit as Settings;
use parking_lot::Mutex;

use change::Change;

/// Changes that are kept in memory.
const CHANGES_MAX: usize = 1_000;

/// Bytes at the end of a file that are read when the node starts. As many changes seldom take more.
const TAIL_BYTES: u64 = 1 << 20;

/// Time that the answer to a change waits for the disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

/// The latest changes, and the file with more of them.
pub struct Audit {
    latest: Mutex<VecDeque<Change>>,
    /// `None` if the settings name none.
    file: Option<Arc<tokio::sync::Mutex<AuditFile>>>,
}

impl Audit {
    /// Reads the latest changes back from the files.
    pub fn open(settings: Option<&Settings>) -> Audit {
        let mut latest = VecDeque::new();
        let file = settings.map(|settings| {
            for path in [numbered(&settings.file, 1), settings.file.clone()] {
                latest.extend(tail(&path).unwrap_or_default());
            }
            AuditFile::new(settings.clone())
        });
        latest.drain(..latest.len().saturating_sub(CHANGES_MAX));
        Audit { latest: Mutex::new(latest), file: file.map(|file| Arc::new(tokio::sync::Mutex::new(file))) }
    }

    /// Applies a new directory and new limits. Only a restart switches the file on or off.
    pub async fn configure(&self, settings: Option<Settings>) {
        if let Some((file, settings)) = self.file.as_ref().zip(settings) {
            *file.lock().await = AuditFile::new(settings);
        }
    }

    /// Returns the latest changes, the newest first.
    pub fn latest(&self) -> Vec<Change> {
        self.latest.lock().iter().rev().cloned().collect()
    }

    /// Adds a change. It is in the file when this returns, unless the disk is slow.
    pub async fn record(&self, change: Change) {
        let line = format!("{}\n", serde_json::json!(change));
        {
            let mut latest = self.latest.lock();
            latest.push_back(change);
            if latest.len() > CHANGES_MAX {
                latest.pop_front();
            }
        }
        let Some(file) = &self.file else { return };
        let written = async {
            // At most one thread waits for the disk.
            let mut file = file.clone().lock_owned().await;
            tokio::task::spawn_blocking(move || file.write(&line)).await.unwrap_or(Ok(()))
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

/// A file for this user only. When it is full it is renamed: `audit.log.1` is the latest of the full ones.
struct AuditFile {
    path: PathBuf,
    size_max: u64,
    /// Number of files, with the present one.
    count_max: u32,
    out: Option<File>,
}

impl AuditFile {
    fn new(Settings { file, size_max, count_max }: Settings) -> AuditFile {
        AuditFile { path: file, size_max, count_max, out: None }
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        let mut out = match self.out.take().filter(|out| is_at(out, &self.path)) {
            Some(out) => out,
            None => self.open()?,
        };
        if out.metadata()?.len() + line.len() as u64 > self.size_max {
            self.rotate();
            out = self.open()?;
        }
        out.write_all(line.as_bytes())?;
        self.out = Some(out);
        Ok(())
    }

    fn open(&self) -> io::Result<File> {
        if let Some(dir) = self.path.parent() {
            fs::create_dir_all(dir)?;
        }
        OpenOptions::new().create(true).append(true).mode(0o600).open(&self.path)
    }

    fn rotate(&self) {
        for number in (1..self.count_max).rev() {
            // Until all files exist, some cannot be renamed.
            let _ = fs::rename(numbered(&self.path, number - 1), numbered(&self.path, number));
        }
        if self.count_max <= 1 {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// True if the open file still has this path. Others may have moved or deleted it.
fn is_at(file: &File, path: &Path) -> bool {
    let id = |found: io::Result<fs::Metadata>| found.map(|found| (found.dev(), found.ino())).ok();
    id(file.metadata()) == id(fs::metadata(path))
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    if number > 0 {
        name.push(format!(".{number}"));
    }
    name.into()
}

/// Returns the last changes in a file.
fn tail(path: &Path) -> io::Result<Vec<Change>> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    // The first line may be incomplete, as may the last one after a power cut.
    Ok(bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn change(at: u64) -> Change {
        Change {
            at,
            node: "emqx@h".into(),
            account: "night".into(),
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
            audit.record(change(at)).await;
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
        audit.record(change(9)).await;
        assert_eq!(tail(&file).unwrap(), [change(9)], "as after a rotation by another program");
    }

    #[tokio::test]
    async fn the_memory_has_a_limit_and_no_file_is_needed() {
        let audit = Audit::open(None);
        for at in 0..1_005 {
            audit.record(change(at)).await;
        }
        let latest = audit.latest();
        assert_eq!((latest.len(), latest[0].at, latest[999].at), (1_000, 1_004, 5));
    }
}
