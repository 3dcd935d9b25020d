//! The nodes of a run, as their operator sees them: their starts and ends, their joins, and their health.

use broker::replica::{DivisionStage, Replica, SessionGroup};
use cluster::{Command, NodeName};
use consensus::{GroupReport, Role};
use rand::RngExt;

use super::check::placement;
use super::plan::Layout;
use super::{Phase, Run, Timer};
use crate::process::Disk;
use crate::world::AfterStop;

impl Run<'_> {
    /// True if a node joins the cluster, or an operator has removed it.
    pub(super) fn changes_cluster(&self, host: usize) -> bool {
        self.joins.contains_key(&host) || self.troubles.hosts[host].is_removed
    }

    pub(super) fn start(&mut self, host: usize) {
        if !self.is_retired[host] {
            self.world.start(host);
        }
    }

    pub(super) fn start_all(&mut self) {
        self.is_retired.fill(false);
        (0..self.plan.hosts).for_each(|host| self.start(host));
    }

    pub(super) fn kill(&mut self, host: usize) {
        self.crash(host, false);
    }

    pub(super) fn cut_power(&mut self, host: usize) {
        self.crash(host, true);
    }

    /// Ends a process, and starts the next one later.
    fn crash(&mut self, host: usize, loses_power: bool) {
        if self.world.hosts[host].process.is_some() {
            self.locate_sessions();
            self.world.crash(host, loses_power);
            self.troubles.hosts[host].lost.note(self.world.now);
            self.troubles.hosts[host].frozen_until = 0;
            self.start_later(host);
        }
    }

    pub(super) fn stop(&mut self, host: usize, after: AfterStop) {
        self.world.stop_in_steps(host, after);
        self.troubles.hosts[host].leaving.note_if(after == AfterStop::Leave, self.world.now);
        self.troubles.update(self.world);
    }

    /// Starts a new node with a new address and an empty disk in place of one that is down.
    pub(super) fn replace_host(&mut self, n: usize) {
        let host = &mut self.world.hosts[n];
        host.name = NodeName::parse(&format!("n{n}@h{}", host.run)).expect("it is a name");
        (host.disk, self.is_retired[n], self.is_outside[n]) = (Disk::default(), false, true);
        self.start(n);
    }

    pub(super) fn start_later(&mut self, host: usize) {
        self.troubles.update(self.world);
        let is_long = self.plan.is_focused || self.world.rng.random_ratio(1, 8);
        let longest = if is_long && self.phase == Phase::Traffic { 14_000 } else { 2_000 };
        self.after(1..longest, Timer::Start(host));
    }

    /// True if a node runs in the cluster. The load balancer sends no client to any other.
    pub(super) fn is_member(&self, host: usize) -> bool {
        let is_wiped = self.troubles.removal.since(0) && self.troubles.hosts[host].wiped.since(self.world.now);
        !self.is_outside[host] && !is_wiped && self.world.hosts[host].process.is_some()
    }

    /// Runs `cluster join` on each node that is outside the cluster, again and again.
    pub(super) fn join_outsiders(&mut self) {
        self.find_removed_nodes();
        let world = &self.world;
        self.joins.retain(|host, (command, run)| world.runs(*host, *run) && !world.outcomes.contains_key(command));
        for host in 0..self.plan.hosts {
            let is_idle =
                self.world.hosts[host].process.as_ref().is_some_and(|process| !process.control.node.is_joining())
                    && !self.world.is_departing(host)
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

    /// A node that was removed begins a cluster of its own when it hears of that. The oldest cluster goes on.
    fn find_removed_nodes(&mut self) {
        let running = || (0..self.plan.hosts).filter(|n| self.world.hosts[*n].process.is_some());
        let wiped_at = |n: usize| self.troubles.wiped_at(self.world, n);
        let oldest = running().find(|n| (0..self.plan.hosts).all(|other| wiped_at(*n) <= wiped_at(other)));
        if let Some(oldest) = oldest.filter(|_| self.troubles.removal.since(0)) {
            for n in running() {
                self.is_outside[n] = !self.world.in_same_cluster(n, oldest);
            }
        }
    }

    /// The numbers of running and of stopped members, as a node sees them.
    pub(super) fn member_counts(&self, host: usize) -> (usize, usize) {
        let status = self.world.hosts[host].process.as_ref().map(|process| process.control.node.status());
        status.map_or((0, 0), |status| (status.running.len(), status.stopped.len()))
    }

    /// True if a node is ready, has applied all entries, and knows of no move.
    pub(super) fn is_settled(&self, host: usize) -> bool {
        let mut reports =
            self.participants(host).filter_map(|(group, _)| self.world.metrics(host, group)).map(|it| it.group);
        let voters = self.member_counts(host).0.min(3);
        self.is_ready(host)
            && reports.all(|it| it.leader.is_some() && it.lag == 0 && it.moves.is_empty() && it.voters.len() == voters)
    }

    pub(super) fn participants(&self, host: usize) -> impl Iterator<Item = (SessionGroup, &Replica)> {
        self.world.hosts[host].replicas().into_iter().flat_map(|replicas| replicas.participants())
    }

    /// Tells for each session group whether a node knows its leader.
    pub(super) fn known_leaders(&self, host: usize) -> impl Iterator<Item = bool> {
        let groups = self.world.hosts[host].disk.journals.groups().iter();
        groups.map(move |group| self.world.metrics(host, group).is_some_and(|metrics| metrics.group.leader.is_some()))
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
            && (0..self.plan.hosts).all(|host| self.member_counts(host).0 == self.plan.hosts)
            && (!self.plan.is_quorum()
                || self.world.hosts[0].disk.journals.groups().iter().all(|group| self.is_complete(group)))
    }

    pub(crate) fn is_divided(&self) -> bool {
        self.world.hosts[0].disk.journals.is_divided
    }

    pub(super) fn stage(&self, host: usize) -> Option<DivisionStage> {
        Some(self.world.hosts[host].replicas()?.division_stage())
    }

    /// True if all hosts follow one leader of the group, and as many vote as should.
    fn is_complete(&self, group: SessionGroup) -> bool {
        let groups: Vec<_> =
            (0..self.plan.hosts).filter_map(|host| Some(self.world.metrics(host, group)?.group)).collect();
        let votes = groups.iter().filter(|group| matches!(group.role, Role::Leader | Role::Voter));
        let is_subgroup = |group: &GroupReport| {
            let is_same = (group.generation, group.term, &group.voters)
                == (groups[0].generation, groups[0].term, &groups[0].voters);
            is_same && group.leader.is_some() && group.role != Role::Waiting && !group.is_stuck
        };
        let wanted = self.plan.hosts.min(3);
        groups.len() == self.plan.hosts
            && groups.iter().all(is_subgroup)
            && votes.count() == wanted
            && groups[0].voters.len() == wanted
    }

    pub(super) fn hosts_in_rack(&self, host: usize) -> Vec<usize> {
        let rack = placement::rack_of(self.world, host);
        (0..self.plan.hosts).filter(|other| placement::rack_of(self.world, *other) == rack).collect()
    }

    pub(super) fn log_replicas(&mut self) {
        for host in 0..self.plan.hosts {
            let (is_member, admits, stage) = (self.is_member(host), self.world.admits_clients(host), self.stage(host));
            let key = self.world.hosts[host].key();
            self.world.log(|| format!("n{host}: {key:?}, member {is_member}, open {admits}, {stage:?}"));
            for group in self.world.hosts[host].disk.journals.groups().iter() {
                let metrics = self
                    .world
                    .metrics(host, group)
                    .map(|it| (it.queued, it.is_waiting, it.upstream, it.group, it.survey.oldest));
                self.world
                    .log(|| format!("n{host} g{group}: queued, waiting, server, report and oldest queue {metrics:?}"));
            }
        }
    }
}
