//! Sync time of a disk, and the bytes that a broker puts on it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use crate::Fallible;
use crate::histogram::Histogram;

/// Appends pages to a file in the directory, and returns the times of their syncs.
pub(super) fn sync_times(dir: &Path) -> io::Result<Histogram> {
    let path = dir.join(format!("emqx_bench-{}-sync", std::process::id()));
    let mut file = File::create(&path)?;
    fs::remove_file(path)?;
    let mut times = Histogram::default();
    for _ in 0..200 {
        file.write_all(&[1; 4096])?;
        let begun = Instant::now();
        file.sync_data()?;
        times.record(begun.elapsed().as_nanos() as u64);
    }
    Ok(times)
}

/// Returns the bytes of data in a file or a tree. Files that vanish meanwhile do not count.
pub(super) fn stored(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| stored(&entry.path())).sum(),
        Err(_) => data_length(path).unwrap_or(0),
    }
}

/// Returns the bytes of all blocks of a file or a tree.
pub(super) fn allocated(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| allocated(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}

/// Returns the length of a file without the zeros at its end. Journals are created at their full length, and the kernel
/// allocates their blocks in steps of up to megabytes.
fn data_length(path: &Path) -> io::Result<u64> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    (&file).take(file.metadata()?.blocks() * 512).read_to_end(&mut bytes)?;
    Ok(bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last as u64 + 1))
}

/// Returns the bytes of page cache that a process has made dirty. The kernel counts whole folios, and again after each sync.
pub(super) fn written(pid: u32) -> Fallible<u64> {
    io_count(pid, "write_bytes: ")
}

/// Returns the bytes that a process has passed to `write` and its relatives. Some writes to sockets count too.
pub(super) fn passed(pid: u32) -> Fallible<u64> {
    io_count(pid, "wchar: ")
}

fn io_count(pid: u32, key: &str) -> Fallible<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io"))?;
    Ok(text.lines().find_map(|line| line.strip_prefix(key)).ok_or("the kernel counts no I/O")?.parse()?)
}
