//! Finds a running Mosquitto. Its latest messages and sessions are in its memory, and reach its database only when it stops.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Returns the id of a visible process of Mosquitto that was started with this configuration file.
pub(super) fn find_mosquitto(conf: &Path) -> Option<u32> {
    let identity = |file: &Path| fs::metadata(file).map(|file| (file.dev(), file.ino())).ok();
    let wanted = identity(conf)?;
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut pids = processes.filter_map(|process| process.file_name().to_str()?.parse::<u32>().ok());
    pids.find(|pid| conf_of_process(*pid).is_some_and(|file| identity(&file) == Some(wanted)))
}

/// Returns the path by which this process reaches the configuration file of a Mosquitto, also of one in a container.
fn conf_of_process(pid: u32) -> Option<PathBuf> {
    let dir = PathBuf::from(format!("/proc/{pid}"));
    let line = fs::read_to_string(dir.join("cmdline")).ok()?;
    let mut words = line.split('\0');
    words.next().filter(|program| Path::new(program).ends_with("mosquitto"))?;
    let path = words.skip_while(|word| !["-c", "--config-file"].contains(word)).nth(1)?;
    Some(match path.strip_prefix('/') {
        Some(below_root) if dir.join("root").exists() => dir.join("root").join(below_root),
        // The root directory of another user's process is not visible.
        Some(_) => PathBuf::from(path),
        None => dir.join("cwd").join(path),
    })
}
