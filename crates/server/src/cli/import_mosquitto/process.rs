//! Finds the Mosquitto of this host. The latest messages and sessions of a running one reach its database only when it stops.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use mosquitto::Version;

use crate::files::{find_process, identity};

/// Returns the id of a visible process of Mosquitto that was started with this configuration file.
pub(super) fn find_mosquitto(conf: &Path) -> Option<u32> {
    let wanted = identity(conf)?;
    find_process(|dir| conf_of_process(dir).is_some_and(|file| identity(&file) == Some(wanted)))
}

/// Returns the path by which this process reaches the configuration file of a Mosquitto, also of one in a container.
fn conf_of_process(dir: &Path) -> Option<PathBuf> {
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

/// Returns the version of the Mosquitto that is installed on this host. `PATH` is not searched, as root runs the import.
pub(super) fn installed_version() -> Option<Version> {
    let help = |program| Command::new(program).arg("-h").output().ok();
    let help = ["/usr/local/sbin/mosquitto", "/usr/sbin/mosquitto"].into_iter().find_map(help)?;
    Version::parse(str::from_utf8(&help.stdout).ok()?.lines().next()?.strip_prefix("mosquitto version ")?)
}
