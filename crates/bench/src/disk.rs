//! The speed of a disk, and the bytes that a broker puts on it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use crate::Fallible;
use crate::histogram::Histogram;

fn unnamed_file(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!("emqx_bench-{}-sync", std::process::id()));
    let file = File::create(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

/// Writes a new file and syncs it, as `dd bs=1M conv=fdatasync` does. Returns the bytes per second, and the file, which has no name.
pub(crate) fn sequential_rate(dir: &Path, mebibytes: usize) -> io::Result<(f64, File)> {
    let (mut file, block) = (unnamed_file(dir)?, vec![1; 1 << 20]);
    let begun = Instant::now();
    for _ in 0..mebibytes {
        file.write_all(&block)?;
    }
    file.sync_data()?;
    Ok(((mebibytes * block.len()) as f64 / begun.elapsed().as_secs_f64(), file))
}

/// Appends pages to a file in the directory, and returns the times of their syncs.
pub(crate) fn sync_times(dir: &Path) -> io::Result<Histogram> {
    let mut file = unnamed_file(dir)?;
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
pub(crate) fn stored(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| stored(&entry.path())).sum(),
        Err(_) => data_length(path).unwrap_or(0),
    }
}

/// Returns the bytes of all blocks of a file or a tree.
pub(crate) fn allocated(path: &Path) -> u64 {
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

/// Puts a program into an installation.
pub(crate) fn place_program(original: &Path, program: &Path) -> Fallible<()> {
    // A copy would be written to the disk during the measurement.
    if fs::hard_link(fs::canonicalize(original)?, program).is_err() {
        fs::copy(original, program)?;
        fs::File::open(program)?.sync_all()?;
    }
    Ok(())
}

/// Copies a directory, and follows symbolic links.
pub(crate) fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}
