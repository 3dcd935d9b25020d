//! Plain routine without any fault: restarts, scaling, and a backup with its restore.

use cluster::Command;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::check::{delayed, wills};
use super::device::Role;
use super::{Phase, Run};
use crate::journals::DiskSpace;
use crate::memory::Memory;
use crate::process::Host;
use crate::violation::{Check, require, unexplained};
use crate::world::World;

/// Messages in each queue of the crowd, when the nodes are nearly full.
const BACKLOG: usize = 60;
/// Longest time of the peak of a start, in milliseconds.
const PEAK_MS: u64 = 5_000;
/// The free space that a node wants beside a snapshot. Only a simulated disk is so small that this matters.
const SNAPSHOT_SLACK_BYTES: u64 = 2 << 20;

impl Run<'_> {
    pub(super) fn routine(&mut self) {
        let mut order: Vec<usize> = (0..self.plan.hosts).collect();
        order.shuffle(&mut self.world.rng);
        let (step, pause) = (self.world.rng.random_range(0..8), self.world.rng.random_range(500..3_000));
        self.run_for(pause);
        self.world.log(|| format!("-- routine {step} with {order:?}"));
        match (step, &order[..]) {
            _ if !self.plan.is_quorum() => self.restart_in_turn(&order),
            (0, [_, _, ..]) => self.scale_down(&order),
            (1, [leaving, staying, ..]) => self.leave_and_join(*leaving, *staying),
            (2 | 3, _) => self.back_up_and_restore(&order),
            (4, _) => self.stop_all(&order),
            (5 | 6, _) => self.restart_nearly_full(&order),
            _ => self.restart_in_turn(&order),
        }
        self.start_all();
        self.run_until("the cluster is whole after a routine", Run::is_whole);
        self.phase = Phase::Traffic;
    }

    pub(super) fn restart_in_turn(&mut self, order: &[usize]) {
        for &n in order {
            self.stop_all(&[n]);
            self.start_all();
            self.run_until("the node is back", Run::is_whole);
            self.history.counts.restarts += 1;
        }
    }

    /// The queues of absent clients take much of the memory and of the disk, and each start needs more memory for some seconds.
    fn restart_nearly_full(&mut self, order: &[usize]) {
        let broadcaster = self.position_of(Role::Broadcaster);
        self.call_back(broadcaster);
        self.publish_many(broadcaster, BACKLOG);
        self.run_until("the backlog is acknowledged", |run| run.devices[broadcaster].client.pending.is_empty());
        self.quieten();
        self.await_placement();
        let World { hosts, rng, .. } = &mut *self.world;
        for host in hosts {
            let state = host.replicas().map_or(0, |replicas| replicas.size().memory);
            let (percent, journals) = (state / 40, host.disk.journals.bytes());
            let (start_peak, start_peak_ms) = (percent * rng.random_range(5..30), rng.random_range(500..PEAK_MS));
            host.memory = Memory { limit: Some(100 * percent), base: 25 * percent, start_peak, start_peak_ms };
            host.disk_space =
                DiskSpace { size: Some(4 * journals), foreign_bytes: journals * rng.random_range(15..22) / 10 };
        }
        if self.world.rng.random() {
            self.restart_in_turn(order);
        } else {
            self.stop_all(order);
            self.start_all();
        }
        let is_past_peak = |host: &Host| host.process.as_ref().is_some_and(|it| it.memory.peak_ends_at.get().is_none());
        self.run_until("the peaks of the starts pass", |run| {
            (run.is_whole() || (0..run.plan.hosts).any(|host| run.lacks_slack_for_snapshot(host)))
                && run.world.hosts.iter().all(is_past_peak)
        });
        self.history.counts.tight_restarts += 1;
        self.world.hosts.iter_mut().for_each(|host| (host.memory, host.disk_space) = Default::default());
        self.run_until("the shortage is over", |run| {
            run.is_whole() && !run.troubles.shortage.since(run.world.now - 500)
        });
    }

    /// True if a replica has missed the last entries before a stop, and its disk is too small for any snapshot.
    fn lacks_slack_for_snapshot(&self, host: usize) -> bool {
        let (journals, space) = (&self.world.hosts[host].disk.journals, &self.world.hosts[host].disk_space);
        let is_unfit = |group| self.world.metrics(host, group).is_some_and(|it| it.group.unfit_snapshot.is_some());
        space.size.is_some_and(|size| size < space.foreign_bytes + journals.bytes() + SNAPSHOT_SLACK_BYTES)
            && journals.groups().iter().any(is_unfit)
    }

    /// Sends all clients away, and waits for their wills and delayed messages. No message is new from then on.
    fn quieten(&mut self) {
        self.phase = Phase::Healing;
        self.run_until_it_holds(|run| unexplained(delayed::all_arrived(run)));
        self.phase = Phase::Quiet;
        self.run_until("all devices leave", |run| run.devices.iter().all(|device| device.client.conn.is_none()));
        self.run_until("all connections end", wills::are_all_published);
    }

    /// Follows `docs/guide/backup.md`. With `cluster.autoclean` the cluster has been scaled down before.
    fn back_up_and_restore(&mut self, mut order: &[usize]) {
        self.quieten();
        self.await_placement();
        if let (Some(_), [gone, rest @ ..]) = (self.plan.replication.autoclean, order)
            && !rest.is_empty()
        {
            self.stop_all(&[*gone]);
            self.run_until("autoclean removes a node", |run| {
                rest.iter().all(|n| run.member_counts(*n) == (rest.len(), 0))
            });
            order = rest;
        }
        let (copied, others) = order.split_at(if self.is_divided() { order.len() } else { 1 });
        let mut copies = Vec::new();
        for &n in copied {
            self.run_until("no replica moves", |run| order.iter().all(|n| run.is_settled(*n)));
            self.stop_all(&[n]);
            copies.push((self.world.hosts[n].disk.state.clone(), self.world.hosts[n].disk.journals.clone()));
            self.is_retired[n] = false;
            self.start(n);
        }
        self.run_until("the copied nodes are back", |run| order.iter().all(|n| run.is_settled(*n)));
        self.stop_all(order);
        for (&n, copy) in copied.iter().zip(copies) {
            let disk = &mut self.world.hosts[n].disk;
            (disk.state, disk.journals) = copy;
            disk.journals.mark_copied(true);
            self.is_retired[n] = false;
            self.start(n);
        }
        for &n in others {
            self.world.command(order[0], Command::ForceLeave(self.world.hosts[n].name.clone()));
        }
        self.run_until_it_holds(|run| {
            require(copied.iter().all(|n| run.has_leaders(*n)), Check::Quorum, || {
                "a restored backup has no quorum".into()
            })
        });
        (0..self.plan.hosts).filter(|n| !copied.contains(n)).for_each(|n| self.replace_host(n));
        self.history.counts.restores += 1;
    }
}
