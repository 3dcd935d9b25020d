//! Upper bounds on time. A busy machine can exceed any of them, so only `make soak` enforces those on the clock. In every run a test
//! shows the same by the order of events, by a limit that is far too long to end the wait, or by the CPU time of the node.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use crate::node::Node;

/// Fails with `TIMED=1` if something has taken too long.
#[track_caller]
pub fn on_a_quiet_machine(took: Duration, limit: Duration) {
    let is_timed = std::env::var("TIMED").is_ok_and(|value| value == "1");
    assert!(!is_timed || took < limit, "it took {took:?}, and the limit is {limit:?}");
}

/// The CPU time of each thread of a node, by its id. Other processes do not add to it.
#[derive(Default)]
pub struct CpuTimes(BTreeMap<String, Duration>);

impl CpuTimes {
    pub fn of(node: &Node) -> CpuTimes {
        let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).expect("the node runs").flatten();
        let read = |thread: fs::DirEntry| {
            let nanos = fs::read_to_string(thread.path().join("schedstat")).ok()?.split(' ').next()?.parse().ok()?;
            Some((thread.file_name().into_string().ok()?, Duration::from_nanos(nanos)))
        };
        CpuTimes(threads.filter_map(read).collect())
    }

    /// Returns the time that the busiest thread has used since then. No machine could have done that work sooner.
    pub fn longest_since(&self, node: &Node) -> Duration {
        self.each_since(node).max().expect("a process has a thread")
    }

    pub fn sum_since(&self, node: &Node) -> Duration {
        self.each_since(node).sum()
    }

    fn each_since(&self, node: &Node) -> impl Iterator<Item = Duration> {
        let used = |(id, now): (String, Duration)| now.saturating_sub(self.0.get(&id).copied().unwrap_or_default());
        CpuTimes::of(node).0.into_iter().map(used)
    }
}
