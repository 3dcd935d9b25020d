//! Signals for a server that consists of several processes.

use std::path::Path;
use std::process::Command;

use super::wait_for;

/// Stops a process and its descendants, and returns their ids. A parent stops first, so that it starts no more children.
pub fn freeze(pid: u32) -> Vec<u32> {
    signal("STOP", &[pid]);
    wait_for("the stop", || all_threads_are(pid, "TZX"));
    std::iter::once(pid).chain(children(pid).into_iter().flat_map(freeze)).collect()
}

pub fn thaw(pid: u32) {
    children(pid).into_iter().for_each(thaw);
    signal("CONT", &[pid]);
}

/// Kills a process and its descendants, and waits for their end.
pub fn kill(pid: u32) {
    let all = freeze(pid);
    signal("KILL", &all);
    wait_for("the end", || all.iter().all(|&pid| all_threads_are(pid, "ZX")));
}

pub fn children(pid: u32) -> Vec<u32> {
    let all = std::fs::read_dir("/proc").expect("Linux lists them").flatten();
    all.filter(|entry| state_and_parent(&entry.path()).is_some_and(|(_, parent)| parent == pid))
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

/// A process that has ended meanwhile is no error.
pub fn signal(name: &str, pids: &[u32]) {
    Command::new("kill").args(["-s", name]).args(pids.iter().map(u32::to_string)).output().expect("kill runs");
}

fn all_threads_are(pid: u32, states: &str) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| state_and_parent(&thread.path())).all(|(state, _)| states.contains(state))
}

fn state_and_parent(dir: &Path) -> Option<(char, u32)> {
    let stat = std::fs::read_to_string(dir.join("stat")).ok()?;
    let mut words = stat.rsplit_once(") ")?.1.split(' ');
    Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?))
}
