//! The resource `backend_file`: a directory below `data/files`, where the node stores none of its own data.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use platform::task::spawn_blocking;
use rustix::fs::{Access, access, statvfs};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::line::is_valid_folder;
use super::{Object, ObjectSink, ObjectStore};
use crate::component::ResourceType;
use crate::delivery::{Outcome, Sink};
use crate::environment::Environment;
use crate::form::{Field, FieldKind, Params};

/// The subfolder for files that are being written. It is on the same file system, even if the directory is a mount point.
const UNFINISHED: &str = ".unfinished";
/// An unfinished file of this age was left by a crash. A newer file may still be in use by another resource or node.
const UNFINISHED_AGE_MAX: Duration = Duration::from_secs(3_600);
const THREADS_MAX: usize = 4;
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Minimum number of free inodes. Small files may use up the inodes before the disk space.
const FREE_INODES_MIN: u64 = 1_000;

#[rustfmt::skip]
pub const BACKEND_FILE: ResourceType = ResourceType {
    name: "backend_file",
    provider: "emqx_rule_engine",
    title: ["Files", "文件"],
    description: ["A directory on each node.", "每个节点上的一个目录。"],
    fields: &[
        Field::new("dir", FieldKind::Text, ["Directory", "目录"],
            ["A path below `data/files`.", "`data/files` 之下的路径。"]).default("archive").required(),
        Field::new("min_free_bytes", FieldKind::Bytes, ["Free space", "保留空间"],
            ["Records wait while the disk has less free space, which the node needs itself.", "磁盘可用空间低于此值时记录将等待，以便为节点自身保留空间。"]).default("512MB"),
    ],
    open,
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let dir = config.text("dir").trim().trim_end_matches('/');
    if !is_valid_folder(dir.as_bytes()) {
        return Err(
            "dir must be a relative path below data/files, such as archive, and no part of it may begin with a dot"
                .into(),
        );
    }
    let directory = Directory {
        path: environment.data_dir.join("files").join(dir),
        data_dir: environment.data_dir.clone(),
        free_bytes_min: config.bytes("min_free_bytes"),
    };
    let store = FileStore { directory: Arc::new(directory), threads: Arc::new(Semaphore::new(THREADS_MAX)) };
    Ok(Arc::new(ObjectSink { store, pool_size: THREADS_MAX }))
}

struct FileStore {
    directory: Arc<Directory>,
    /// Limits the blocking threads. A job keeps its permit after a timeout, so a hanging disk cannot occupy more threads.
    threads: Arc<Semaphore>,
}

impl FileStore {
    async fn run_blocking<T: Send + 'static>(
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

impl ObjectStore for FileStore {
    async fn put(&self, object: Object) -> Outcome {
        let put = |directory: &Directory| {
            directory.check()?;
            Ok(directory.put(object).unwrap_or_else(|why| write_error_outcome(&why, &directory.path)))
        };
        self.run_blocking(put).await.unwrap_or_else(Outcome::Retry)
    }

    async fn check(&self) -> Result<(), String> {
        self.run_blocking(Directory::check).await
    }
}

/// Maps a write error to an outcome. Records with an invalid folder name have been rejected earlier.
pub(super) fn write_error_outcome(error: &io::Error, directory: &Path) -> Outcome {
    let cause = format!("{}: {error}", directory.display());
    // A permission error may affect only this folder, while other folders are writable.
    if error.kind() == io::ErrorKind::PermissionDenied { Outcome::Blocked(cause) } else { Outcome::Retry(cause) }
}

/// The target directory of a file sink. All its methods do blocking I/O.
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
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < self.free_bytes_min {
            return Err(io::Error::other("the disk has less free space than min_free_bytes"));
        }
        if disk.f_files > 0 && disk.f_favail < FREE_INODES_MIN {
            return Err(io::Error::other("the disk has too few free inodes"));
        }
        Ok(())
    }

    fn put(&self, object: Object) -> io::Result<Outcome> {
        let (unfinished, path) = (self.new_temporary_path()?, self.path.join(&object.name));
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

    /// Returns a temporary path for a new file, and removes unfinished files that crashes have left.
    fn new_temporary_path(&self) -> io::Result<PathBuf> {
        let folder = self.path.join(UNFINISHED);
        create_folder(&folder)?;
        let age = |entry: &fs::DirEntry| entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        for entry in folder.read_dir()?.flatten().filter(|entry| age(entry) > Some(UNFINISHED_AGE_MAX)) {
            // Errors are ignored, because another job may have removed the file first.
            let _ = fs::remove_file(entry.path());
        }
        Ok(folder.join(format!("{:016x}", u64::from_ne_bytes(platform::random::bytes()))))
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o750).create(path)
}
