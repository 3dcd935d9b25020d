//! Advice after a start that has failed on a full disk: the space that the node needs, and the files that may be deleted.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use platform::format;

use crate::files::entries;

/// Space for the directories and first files of a node, with a margin, in bytes.
const START_BYTES: u64 = 4 << 20;
/// Maximum number of files that the advice lists.
const LISTED_MAX: usize = 10;

/// Adds the advice to the error text of a failed start, if the cause is a full disk.
pub(super) fn with_advice(why: String, data_dir: &Path, log: &config::Log) -> String {
    // A full disk is recognised by the error text, because the storage libraries report their errors only as text.
    let is_cause = |code: i32| why.contains(&format!("os error {code})")) || why.contains(&format!("code: {code},"));
    if !is_cause(libc::ENOSPC) && !is_cause(libc::EDQUOT) {
        return why;
    }
    // A repair or a flush of the record store writes a copy of its records.
    let needed =
        format::size(START_BYTES + size_on_disk(&data_dir.join("store")) + size_on_disk(&data_dir.join("retained")));
    let mut text = format!(
        "{why}\nThe disk of {} is full. The node needs {needed} of free space and 100 free inodes there to start.\n",
        data_dir.display()
    );
    let mut files = deletable_files(data_dir, log);
    files.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    if files.is_empty() {
        text.push_str(
            "It has no backups, traces or logs there: delete files of other programs, or enlarge the disk.\n",
        );
    } else {
        text.push_str("You can delete these backups, traces and logs, or files of other programs:\n");
    }
    for (bytes, path) in files.iter().take(LISTED_MAX) {
        let _ = writeln!(text, "  {} ({})", path.display(), format::size(*bytes));
    }
    text + "Delete nothing else in the data directory."
}

/// Returns the files and directories that the node does not need and that are on the disk of its data, with their sizes.
fn deletable_files(data_dir: &Path, log: &config::Log) -> Vec<(u64, PathBuf)> {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    let is_log = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(log.file.as_str()) || name == "stderr.log"
    };
    let logs = entries(&log.dir).filter(is_log);
    let all = entries(&data_dir.join("backup")).chain(entries(&data_dir.join("trace"))).chain(logs);
    let here = all.filter(|path| device(path) == device(data_dir));
    here.map(|path| (size_on_disk(&path), path)).filter(|(bytes, _)| *bytes > 0).collect()
}

/// Returns the bytes that a file, or a directory with its files, takes on disk.
fn size_on_disk(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => entries(path).map(|path| size_on_disk(&path)).sum(),
        Ok(found) => found.blocks() * 512,
        Err(_) => 0,
    }
}
