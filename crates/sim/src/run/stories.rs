//! Operator stories: procedures of the manual, one at a time and under traffic. Each begins with a whole group and checks what it
//! promises; the checks look at the messages.

use std::ops::Range;

use broker::SessionDurability;
use broker::replica::SessionGroup;
use cluster::Command;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::{Phase, Run, Timer};
use crate::violation::{Check, require};
use crate::world::AfterStop;

/// Milliseconds after which the nodes that run have noticed a change.
const NOTICE_MS: u64 = 3_000;
/// Milliseconds within which the hand-overs of leaders end.
const HAND_OVER_MS: u64 = 1_000;

impl Run<'_> {
    pub(super) fn story(&mut self) {
        self.run_until("the group is whole before a story", Run::is_whole);
        let mut order: Vec<usize> = (0..self.plan.hosts).collect();
        order.shuffle(&mut self.world.rng);
        let story = self.world.rng.random_range(0..if self.is_divided() { 11 } else { 8 });
        self.world.log(|| format!("-- story {story} with {order:?}"));
        self.history.counts.faults += 1;
        match (story, &order[..]) {
            (0, [_, _, ..]) => self.scale_down(&order),
            (1, [_, _, ..]) => self.replace_all(&order),
            (2, &[restored, behind, current]) => self.restore_backup(restored, behind, current),
            (3, _) => self.restart_with_wrong_clock(order[0]),
            (4, _) => self.stall(order[0]),
            (5, [_, _, ..]) if !self.is_divided() => self.restart_in_turn(&order),
            (6, [leaving, staying, ..]) => self.leave_and_join(*leaving, *staying),
            (5 | 8, _) if self.is_divided() => self.lose_rack_in_story(order[0]),
            (9 | 10, _) => self.lose_quorum_of_one_group(),
            _ => self.run_short(order[0]),
        }
        self.start_all();
    }

    /// Begins a run with one node that has its sessions in memory. They move into the log, and then the other nodes come.
    pub(super) fn switch_to_quorum(&mut self) {
        self.world.hosts[0].replication.durability = SessionDurability::Memory;
        self.start(0);
        self.add_devices();
        self.phase = Phase::Switching;
        let pause = self.world.rng.random_range(500..5_000);
        self.run_for(pause);
        let deadline = self.world.now + NOTICE_MS;
        while self.adopt_all(0) > 0 {
            self.expect(self.world.now < deadline, Check::Progress, "all sessions move into the log");
            self.run_for(20);
        }
        self.world.hosts[0].replication.durability = SessionDurability::Quorum;
        self.kill(0);
        (0..self.plan.hosts).for_each(|n| self.start(n));
    }

    /// Returns the number of sessions that are still in memory.
    fn adopt_all(&mut self, n: usize) -> usize {
        self.world.hosts[n]
            .replicated_mut()
            .and_then(|own| own.replicas_mut())
            .expect("the node runs")
            .request_replication();
        let workers = self.world.hosts[n].process.iter_mut().flat_map(|process| &mut process.workers);
        let left = workers.map(|worker| worker.shard.quorum().replicate_all_sessions()).sum();
        self.world.drain(n);
        left
    }

    pub(super) fn scale_down(&mut self, order: &[usize]) {
        let (stopping, staying) = order.split_at(self.world.rng.random_range(1..order.len()));
        let at_once = self.world.rng.random();
        for (done, n) in stopping.iter().enumerate() {
            self.retire(*n);
            if at_once {
                let pause = self.world.rng.random_range(0..700);
                self.run_for(pause);
            } else {
                self.await_stop(&stopping[..=done]);
            }
        }
        self.await_stop(stopping);
        self.run_for(NOTICE_MS);
        self.expect(
            staying.iter().all(|n| self.has_leaders(*n)),
            Check::Quorum,
            "an orderly stop does not cost the quorum",
        );
    }

    /// Each node returns with a new address and an empty disk. Its former self stays a member that is down, until `force-leave`.
    fn replace_all(&mut self, order: &[usize]) {
        let mut former = Vec::new();
        for &n in order {
            self.stop_all(&[n]);
            former.push(self.world.hosts[n].name.clone());
            self.replace_host(n);
            self.run_until("a new node is ready", |run| run.is_ready(n));
        }
        self.run_until("the new nodes have the votes", Run::is_whole);
        for name in former {
            self.world.command(order[0], Command::ForceLeave(name));
        }
    }

    /// A node leaves, and joins again later as a new member.
    pub(super) fn leave_and_join(&mut self, leaving: usize, staying: usize) {
        (self.is_retired[leaving], self.is_outside[leaving]) = (true, true);
        self.stop(leaving, AfterStop::Leave);
        self.run_until("the node has left", |run| !run.world.in_same_cluster(leaving, staying));
        self.run_for(NOTICE_MS);
        self.expect(self.has_leaders(staying), Check::Quorum, "a leave does not cost the quorum");
    }

    /// A voter starts on its backup while one other node is behind and the third one is down.
    fn restore_backup(&mut self, restored: usize, behind: usize, current: usize) {
        let backup = self.world.hosts[restored].disk.journals.clone();
        // Only the node that is behind can recognise a snapshot of the volume, and only by entries that are not in it.
        // An idle subgroup gets no such entries.
        let is_copy = self.world.rng.random::<bool>() || self.is_divided();
        if !is_copy {
            let applied =
                |run: &Self| run.world.metrics(restored, SessionGroup::UNDIVIDED).map(|metrics| metrics.group.applied);
            let before = applied(self);
            self.run_until("the log grows", |run| applied(run) > before.map(|index| index + 8));
            self.run_for(500);
        }
        for (down, time) in [(&[behind][..], NOTICE_MS), (&[current, restored], 100)] {
            for &n in down {
                self.is_retired[n] = true;
                self.kill(n);
            }
            self.run_for(time);
        }
        self.world.hosts[restored].disk.journals = backup;
        self.world.hosts[restored].disk.journals.mark_copied(is_copy);
        for n in [restored, behind] {
            self.is_retired[n] = false;
            self.start(n);
        }
        self.run_for(NOTICE_MS);
        let has_leader = self.known_leaders(restored).any(|is_known| is_known);
        self.expect(!has_leader, Check::Quorum, "a node on a backup makes no quorum");
    }

    fn restart_with_wrong_clock(&mut self, n: usize) {
        (0..self.plan.hosts).for_each(|n| self.kill(n));
        self.set_clock(n, self.world.hosts[n].skew + (1 << 42));
        self.after(3_000..8_000, Timer::MendClocks);
    }

    fn stall(&mut self, n: usize) {
        // Requests may wait for a second, and a new leader takes some of that.
        self.run_for(NOTICE_MS);
        let (before, all) = (self.history.counts.dismissed, 0..self.plan.hosts);
        // Nodes that are short of disk keep less log for others, so this one may need a snapshot. It has missed the frames.
        self.set_capacity(all.clone(), (None, Some(10)));
        self.world.hosts[n].frame_loss = 1.0;
        self.world.pause(n, 500);
        self.run_for(500);
        self.world.hosts[n].frame_loss = 0.0;
        self.set_capacity(all, (None, None));
        self.run_for(NOTICE_MS);
        self.expect(self.history.counts.dismissed == before, Check::Refusals, "a short stall disconnects nobody");
    }

    /// The queue of a consumer that stays away reaches the limit of one node's memory or disk.
    fn run_short(&mut self, n: usize) {
        self.run_until("a message waits", |run| {
            run.participants(n).any(|(group, _)| run.world.metrics(n, group).is_some_and(|metrics| metrics.queued > 0))
        });
        let short = [(Some((0, 0)), None), (None, Some(10))];
        for capacity in [short[self.world.rng.random_range(0..2)], (None, None)] {
            self.set_capacity(n..n + 1, capacity);
            self.run_for(NOTICE_MS);
            // A replica may be on its way to another node, or hand over its leadership, at any moment.
            self.run_within(if self.is_divided() { HAND_OVER_MS } else { 0 }, |run| {
                let has_leaders =
                    || run.is_divided() && (0..run.plan.hosts).all(|n| run.is_ready(n) && run.has_leaders(n));
                require(run.is_whole() || has_leaders(), Check::Quorum, || "a shortage has cost the quorum".into())
            });
        }
    }

    fn set_capacity(&mut self, hosts: Range<usize>, (backlog_limit, disk_size): (Option<(u64, u64)>, Option<u64>)) {
        self.troubles.shortage.note(self.world.now);
        self.troubles.no_room.note(self.world.now);
        for host in &mut self.world.hosts[hosts] {
            (host.backlog_limit, host.disk_space.size) = (backlog_limit, disk_size);
        }
    }

    /// Stops a node in order, and keeps it down.
    fn retire(&mut self, n: usize) {
        self.is_retired[n] = true;
        self.stop(n, AfterStop::Exit);
    }

    pub(super) fn stop_all(&mut self, hosts: &[usize]) {
        hosts.iter().for_each(|n| self.retire(*n));
        self.await_stop(hosts);
    }

    fn await_stop(&mut self, hosts: &[usize]) {
        let began = self.world.now;
        self.run_until("nodes stop", |run| hosts.iter().all(|n| run.world.hosts[*n].process.is_none()));
        self.expect(self.world.now - began < 7_000, Check::Progress, "a stop ends within its time limit");
    }
}
