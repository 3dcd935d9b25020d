//! Queries about the hosts: their clocks, and the processes that run on them.

use broker::Shard;
use broker::replica::{ReplicaMetrics, SessionGroup};
use cluster::Now;
use control::lifecycle::LifecyclePhase;

use super::{EPOCH, World};
use crate::life::Life;
use crate::process::Process;
use crate::shard_io::ShardEffects;

impl World {
    /// Returns the clocks of a host.
    pub fn clock(&self, host: usize) -> Now {
        Now::new(self.now, EPOCH + self.now + self.hosts[host].skew)
    }

    /// The same, as a replica takes them.
    pub fn log_clock(&self, host: usize) -> consensus::Now {
        let now = self.clock(host);
        consensus::Now { at: now.at, unix: now.unix }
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

    /// The running processes, each with the number of its host.
    pub fn processes(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.hosts.iter().enumerate().filter_map(|(n, host)| Some((n, host.process.as_ref()?)))
    }

    /// Gives an input to a shard of a node, if that runs.
    pub(super) fn shard_input<T>(
        &mut self,
        host: usize,
        shard: usize,
        input: impl FnOnce(&mut Shard, mqtt::Now, &mut ShardEffects<'_>) -> T,
    ) -> Option<T> {
        self.process(host).map(|(process, now)| process.shard_input(shard, now, input))
    }

    pub fn metrics(&self, host: usize, group: SessionGroup) -> Option<ReplicaMetrics> {
        self.hosts[host].replicas()?.participant(group)?.metrics(self.log_clock(host))
    }

    pub(super) fn life(&self, host: usize) -> Option<&Life> {
        Some(self.hosts[host].process.as_ref()?.tasks.handle.life())
    }

    /// True if the listeners of a node are open, and it is neither evacuated nor changes its cluster.
    pub fn admits_clients(&self, host: usize) -> bool {
        let Some(process) = &self.hosts[host].process else { return false };
        let life = process.tasks.handle.life();
        life.is_listening.get() && life.service.borrow().refusal_reason().is_none() && !process.control.is_closed()
    }

    pub fn phase(&self, host: usize) -> Option<LifecyclePhase> {
        Some(self.life(host)?.service.borrow().phase())
    }

    /// True during the stop or the leave of a node.
    pub fn is_departing(&self, host: usize) -> bool {
        self.life(host).is_some_and(|life| life.is_leaving.get() || life.stop_signal.borrow().is_none())
    }
}
