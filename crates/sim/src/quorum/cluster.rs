//! The nodes of a run, as their operator sees them: their starts and ends, their joins, and their health.

use broker::replica::ReplicaMetrics;
use cluster::Command;
use consensus::Role;
use rand::RngExt;

use super::{Run, Timer};
use crate::world::AfterStop;

impl Run<'_> {
    pub(super) fn start(&mut self, host: usize) {
        if !self.is_retired[host] {
            self.world.start(host);
        }
    }

    /// Ends a process, and starts the next one later.
    pub(super) fn kill(&mut self, host: usize) {
        if self.world.hosts[host].process.is_some() {
            self.world.crash(host, false);
            self.start_later(host);
        }
    }

    pub(super) fn cut_power(&mut self, host: usize) {
        if self.world.hosts[host].process.is_some() {
            self.world.crash(host, true);
            self.start_later(host);
        }
    }

    pub(super) fn stop(&mut self, host: usize, after: AfterStop) {
        self.troubles.impair(host, self.world.now);
        self.world.stop_in_steps(host, after);
    }

    pub(super) fn start_later(&mut self, host: usize) {
        self.troubles.impair(host, self.world.now);
        let longest = if self.plan.is_focused || self.world.rng.random_ratio(1, 8) { 14_000 } else { 2_000 };
        self.after(1..longest, Timer::Start(host));
    }

    /// True if a node runs in the cluster. The load balancer sends no client to any other.
    pub(super) fn is_member(&self, host: usize) -> bool {
        !self.is_outside[host] && self.world.hosts[host].process.is_some()
    }

    /// Runs `cluster join` on each node that is outside the cluster, again and again.
    pub(super) fn join_outsiders(&mut self) {
        let world = &self.world;
        self.joins.retain(|host, (command, run)| world.runs(*host, *run) && !world.outcomes.contains_key(command));
        for host in 0..self.plan.hosts {
            let is_idle = self.world.hosts[host].process.as_ref().is_some_and(|process| !process.node.is_joining())
                && self.world.hosts[host].paused_until <= self.world.now;
            if !is_idle || self.is_member(host) || self.is_retired[host] || self.joins.contains_key(&host) {
                continue;
            }
            let target = self.world.rng.random_range(0..self.plan.hosts);
            if self.is_member(target) && self.world.in_same_cluster(host, target) {
                self.is_outside[host] = false;
            } else if self.is_member(target) {
                let command = self.world.command(host, Command::Join(self.world.hosts[target].name.clone()));
                self.joins.insert(host, (command, self.world.hosts[host].run));
            }
        }
    }

    pub(super) fn metrics(&self, host: usize) -> Option<ReplicaMetrics> {
        self.world.hosts[host].replica()?.metrics(self.world.log_clock(host))
    }

    pub(super) fn has_leader(&self, host: usize) -> bool {
        self.metrics(host).is_some_and(|metrics| metrics.group.leader.is_some())
    }

    pub(super) fn is_only_voter(&self, host: usize) -> bool {
        self.metrics(host).is_some_and(|metrics| metrics.group.role == Role::Leader && metrics.group.voters.len() == 1)
    }

    pub(super) fn is_ready(&self, host: usize) -> bool {
        let is_ready = |replica: &broker::replica::Replica| replica.is_ready(self.world.log_clock(host));
        self.is_member(host)
            && self.world.admits_clients(host)
            && self.world.hosts[host].replica().is_some_and(is_ready)
    }

    /// True if all hosts are ready members that follow one leader, and as many vote as should.
    pub(super) fn is_whole(&self) -> bool {
        let hosts = 0..self.plan.hosts;
        if !hosts.clone().all(|host| self.is_ready(host)) {
            return false;
        }
        let groups: Vec<_> = hosts.filter_map(|host| Some(self.metrics(host)?.group)).collect();
        let votes = groups.iter().filter(|group| matches!(group.role, Role::Leader | Role::Voter));
        let is_part = |group: &consensus::GroupReport| {
            let is_same = (group.generation, group.term, &group.voters)
                == (groups[0].generation, groups[0].term, &groups[0].voters);
            is_same && group.leader.is_some() && group.role != Role::Waiting && !group.is_stuck
        };
        let wanted = self.plan.hosts.min(3);
        groups.len() == self.plan.hosts
            && groups.iter().all(is_part)
            && votes.count() == wanted
            && groups[0].voters.len() == wanted
    }

    pub(super) fn log_replicas(&mut self) {
        for host in 0..self.plan.hosts {
            let metrics = self.metrics(host).map(|metrics| (metrics.queued, metrics.group));
            let (is_member, admits) = (self.is_member(host), self.world.admits_clients(host));
            self.world.log(|| format!("n{host}: member {is_member}, open {admits}, queued and group {metrics:?}"));
        }
    }
}
