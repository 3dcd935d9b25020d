//! The nodes of a run, as their operator sees them: their starts and ends, their joins, and their health.

use broker::replica::{DivisionStage, Replica, ReplicaMetrics, SessionGroup};
use cluster::Command;
use consensus::{GroupReport, NodeKey, Role};
use rand::RngExt;

use super::check::placement;
use super::plan::Layout;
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
            let is_idle =
                self.world.hosts[host].process.as_ref().is_some_and(|process| !process.control.node.is_joining())
                    && self.world.hosts[host].replicated().is_some_and(|own| own.stop.is_none())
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

    pub(super) fn seats(&self, host: usize) -> impl Iterator<Item = (SessionGroup, &Replica)> {
        self.world.hosts[host].replicas().into_iter().flat_map(|replicas| replicas.seats())
    }

    pub(super) fn metrics(&self, host: usize, group: SessionGroup) -> Option<ReplicaMetrics> {
        self.world.hosts[host].replicas()?.seat(group)?.metrics(self.world.log_clock(host))
    }

    /// Tells for each session group whether a node knows its leader.
    pub(super) fn known_leaders(&self, host: usize) -> impl Iterator<Item = bool> {
        let groups = self.world.hosts[host].disk.journals.groups().iter();
        groups.map(move |group| self.metrics(host, group).is_some_and(|metrics| metrics.group.leader.is_some()))
    }

    pub(super) fn has_leaders(&self, host: usize) -> bool {
        self.known_leaders(host).all(|is_known| is_known)
    }

    pub(super) fn is_ready(&self, host: usize) -> bool {
        let is_ready = |replicas: &broker::replica::Replicas| replicas.is_ready(self.world.log_clock(host));
        self.is_member(host)
            && self.world.admits_clients(host)
            && self.world.hosts[host].replicas().is_some_and(is_ready)
    }

    /// True if all hosts are ready members with the same session groups, and each group is complete.
    pub(super) fn is_whole(&self) -> bool {
        let stage = if self.is_divided() { DivisionStage::Divided } else { DivisionStage::Undivided };
        (self.is_divided() || self.plan.layout != Layout::Divided)
            && (0..self.plan.hosts).all(|host| self.is_ready(host) && self.stage(host) == Some(stage))
            && self.world.hosts[0].disk.journals.groups().iter().all(|group| self.is_complete(group))
    }

    pub(super) fn is_divided(&self) -> bool {
        self.world.hosts[0].disk.journals.is_divided
    }

    pub(super) fn stage(&self, host: usize) -> Option<DivisionStage> {
        Some(self.world.hosts[host].replicas()?.division_stage())
    }

    /// True if all hosts follow one leader of the group, and as many vote as should.
    fn is_complete(&self, group: SessionGroup) -> bool {
        let groups: Vec<_> = (0..self.plan.hosts).filter_map(|host| Some(self.metrics(host, group)?.group)).collect();
        let votes = groups.iter().filter(|group| matches!(group.role, Role::Leader | Role::Voter));
        let is_part = |group: &GroupReport| {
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

    pub(super) fn hosts_in_rack(&self, host: usize) -> Vec<usize> {
        let rack = placement::rack_of(self.world, host);
        (0..self.plan.hosts).filter(|other| placement::rack_of(self.world, *other) == rack).collect()
    }

    pub(super) fn key_of(&self, host: usize) -> Option<NodeKey> {
        Some(NodeKey::from_uuid(self.world.hosts[host].process.as_ref()?.identity().id.0))
    }

    pub(super) fn log_replicas(&mut self) {
        for host in 0..self.plan.hosts {
            let (is_member, admits, stage) = (self.is_member(host), self.world.admits_clients(host), self.stage(host));
            let key = self.key_of(host);
            self.world.log(|| format!("n{host}: {key:?}, member {is_member}, open {admits}, {stage:?}"));
            for group in self.world.hosts[host].disk.journals.groups().iter() {
                let metrics = self.metrics(host, group).map(|it| (it.queued, it.is_waiting, it.server, it.group));
                self.world.log(|| format!("n{host} g{group}: queued, waiting, server and report {metrics:?}"));
            }
        }
    }
}
