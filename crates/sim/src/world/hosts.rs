//! Queries about the hosts: their clocks, and the processes that run on them.

use cluster::Now;

use super::{EPOCH, World};
use crate::process::Process;

impl World {
    /// Returns the clocks of a host.
    pub fn clock(&self, host: usize) -> Now {
        Now::new(self.now, EPOCH + self.now + self.hosts[host].skew)
    }

    /// True if a host's node is still in that run.
    pub fn runs(&self, host: usize, run: u64) -> bool {
        self.hosts[host].process.as_ref().is_some_and(|process| process.run == run)
    }

    /// True if both nodes run, in the same cluster.
    pub fn in_same_cluster(&self, a: usize, b: usize) -> bool {
        let cluster = |host: usize| self.hosts[host].process.as_ref().map(|p| p.identity().cluster);
        cluster(a).is_some() && cluster(a) == cluster(b)
    }

    /// Returns the running process of a host, and the host's clocks.
    pub fn process(&mut self, host: usize) -> Option<(&mut Process, Now)> {
        let now = self.clock(host);
        self.hosts[host].process.as_mut().map(|process| (process, now))
    }
}
