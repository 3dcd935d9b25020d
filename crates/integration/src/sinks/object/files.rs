//! The resource `backend_file`: a directory below `data/files`, where the node keeps nothing of its own.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Access, access, statvfs};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::line::is_folder;
use super::{Object, ObjectSink, Store};
use crate::component::ResourceType;
use crate::delivery::{Outcome, Sink};
use crate::environment::Environment;
use crate::form::{Field, Kind, Params};

/// The folder in which files are written. It is on the same file system, also if the directory is a mount point.
const UNFINISHED: &str = ".unfinished";
/// An older unfinished file was left by a crash. A younger one may be that of another resource or node.
const UNFINISHED_AGE_MAX: Duration = Duration::from_secs(3_600);
const THREADS_MAX: usize = 4;
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Small files may use up the inodes before the bytes.
const FREE_INODES_MIN: u64 = 1_000;

#[rustfmt::skip]
pub const BACKEND_FILE: ResourceType = ResourceType {
    name: "backend_file",
    provider: "emqx_rule_engine",
    title: ["Files", "文件"],
    description: ["A directory on each node.", "每个节点上的一个目录。"],
    fields: &[
        Field::new("dir", Kind::Text, ["Directory", "目录"],
            ["A path below `data/files`.", "`data/files` 之下的路径。"]).default("archive").required(),
        Field::new("min_free_bytes", Kind::Bytes, ["Free space", "保留空间"],
            ["Records wait while the disk has less free space, which the node needs itself.", "磁盘可用空间低于此值时记录将等待，以便为节点自身保留空间。"]).default("512MB"),
    ],
    open,
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let dir = config.text("dir").trim().trim_end_matches('/');
    if !is_folder(dir.as_bytes()) {
        return Err("dir must be a relative path below data/files, such as archive, and no part of it may begin with a dot".into());
    }
    let directory = Directory {
        path: environment.data_dir.join("files").join(dir),
        data_dir: environment.data_dir.clone(),
        free_bytes_min: config.bytes("min_free_bytes"),
    };
    let store = Files { directory: Arc::new(directory), threads: Arc::new(Semaphore::new(THREADS_MAX)) };
    Ok(Arc::new(ObjectSink { store, pool_size: THREADS_MAX }))
}

struct Files {
    directory: Arc<Directory>,
    /// A job keeps its permit after a time-out, so a disk that hangs takes no further threads.
    threads: Arc<Semaphore>,
}

impl Files {
    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Directory) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let running = async {
            let (permit, directory) = (self.threads.clone().acquire_owned().await, self.directory.clone());
            spawn_blocking(move || (job(&directory), permit).0).await?
        };
        let result = timeout(TIME_LIMIT, running).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.map_err(|why| format!("{}: {why}", self.directory.path.display()))
    }
}

impl Store for Files {
    async fn put(&self, object: Object) -> Outcome {
        let put = |directory: &Directory| {
            directory.check()?;
            Ok(directory.put(object).unwrap_or_else(|why| outcome_of(&why, &directory.path)))
        };
        self.run(put).await.unwrap_or_else(Outcome::Retry)
    }

    async fn check(&self) -> Result<(), String> {
        self.run(Directory::check).await
    }
}

/// The outcome for an error of a write. A name that cannot be a folder is rejected before that.
pub(super) fn outcome_of(error: &io::Error, directory: &Path) -> Outcome {
    let cause = format!("{}: {error}", directory.display());
    // The other folders may be writable.
    if error.kind() == io::ErrorKind::PermissionDenied {
        Outcome::Blocked(cause)
    } else {
        Outcome::Retry(cause)
    }
}

/// Its methods block.
struct Directory {
    path: PathBuf,
    data_dir: PathBuf,
    free_bytes_min: u64,
}

impl Directory {
    fn check(&self) -> io::Result<()> {
        let existing = self.path.ancestors().find(|path| path.symlink_metadata().is_ok());
        let existing = existing.filter(|path| path.is_dir()).ok_or(io::ErrorKind::NotADirectory)?;
        access(existing, Access::WRITE_OK | Access::EXEC_OK)?;
        let disk = statvfs(existing)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.free_bytes_min {
            return Err(io::Error::other("the disk has less free space than min_free_bytes"));
        }
        if disk.f_files > 0 && disk.f_favail < FREE_INODES_MIN {
            return Err(io::Error::other("the disk has too few free inodes"));
        }
        Ok(())
    }

    fn put(&self, object: Object) -> io::Result<Outcome> {
        let (unfinished, path) = (self.unfinished_path()?, self.path.join(&object.name));
        let folder = path.parent().unwrap_or(&self.path);
        if let Err(why) = create_folder(folder) {
            use io::ErrorKind::{AlreadyExists, InvalidFilename, NotADirectory};
            return match why.kind() {
                AlreadyExists | InvalidFilename | NotADirectory => {
                    Ok(Outcome::Rejected(format!("the key cannot be a folder: {why}")))
                }
                _ => Err(why),
            };
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o640).open(&unfinished)?;
        file.write_all(&object.into_bytes())
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&unfinished, &path))
            .inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
        // Another job may have created any of these folders without having synced it yet.
        for folder in folder.ancestors().take_while(|folder| folder.starts_with(&self.data_dir)) {
            File::open(folder)?.sync_all()?;
        }
        Ok(Outcome::Delivered)
    }

    /// Returns a path for a new file, and removes the remains of crashes.
    fn unfinished_path(&self) -> io::Result<PathBuf> {
        let folder = self.path.join(UNFINISHED);
        create_folder(&folder)?;
        let age = |entry: &fs::DirEntry| entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        for entry in folder.read_dir()?.flatten().filter(|entry| age(entry) > Some(UNFINISHED_AGE_MAX)) {
            // Another job may be faster.
            let _ = fs::remove_file(entry.path());
        }
        Ok(folder.join(format!("{:016x}", u64::from_ne_bytes(platform::random::bytes()))))
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o750).create(path)
}
