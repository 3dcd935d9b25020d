//! Operator stories: procedures of the manual, one at a time and under traffic. Each begins with a whole group and checks what it
//! promises; the history checks the messages.

use broker::SessionDurability;
use broker::replicated::Sessions;
use consensus::{Capacity, NodeKey};
use rand::RngExt;
use rand::seq::SliceRandom;

use super::disk::Disk;
use super::host::Input;
use super::{Phase, World};

/// Milliseconds after which the nodes that run have noticed a change.
const NOTICE_MS: u64 = 3_000;

impl World {
    pub(super) fn story(&mut self) {
        self.run_until("the group is whole before a story", |world| {
            world.is_healthy() && world.hosts.iter().all(|host| host.is_ready(world.now))
        });
        let mut order: Vec<usize> = (0..self.hosts.len()).collect();
        order.shuffle(&mut self.rng);
        let story = self.rng.random_range(0..7);
        self.trace(format_args!("story {story} with {order:?}"));
        self.history.counts.faults += 1;
        match (story, &order[..]) {
            (0, [_, _, ..]) => self.scale_down(&order),
            (1, [_, _, ..]) => self.replace_all(&order),
            (2, &[restored, behind, current]) => self.restore_backup(restored, behind, current),
            (3, _) => self.restart_with_wrong_clock(order[0]),
            (4, _) => self.stall(order[0]),
            (5, [_, _, ..]) => self.downgrade_and_upgrade(&order),
            _ => self.run_short(order[0]),
        }
        (0..self.hosts.len()).for_each(|n| self.start(n));
    }

    /// Begins a run with one node that has its sessions in memory. They move into the log, and then the other nodes come.
    pub(super) fn switch_to_quorum(&mut self) {
        let others = self.hosts.split_off(1);
        self.hosts[0].durability = SessionDurability::Memory;
        self.start(0);
        self.add_devices();
        self.phase = Phase::Switching;
        let pause = self.rng.random_range(500..5_000);
        self.run_for(pause);
        let deadline = self.now + NOTICE_MS;
        while self.adopt_all(0) > 0 {
            assert!(self.now < deadline, "all sessions move into the log");
            self.run_for(20);
        }
        self.hosts[0].durability = SessionDurability::Quorum;
        self.kill(0);
        self.start(0);
        self.hosts.extend(others);
        (1..self.hosts.len()).for_each(|n| self.start(n));
    }

    /// Returns the number of sessions that are still in memory.
    fn adopt_all(&mut self, n: usize) -> usize {
        let process = self.hosts[n].process.as_mut().expect("the node runs");
        process.replica.want();
        let left = process.shard.adopt_all();
        self.input(n, Input::Wake);
        left
    }

    /// Two rolling restarts: to the release with the first rules, and back.
    fn downgrade_and_upgrade(&mut self, order: &[usize]) {
        for rules in [0, Sessions::RULES] {
            for &n in order {
                self.hosts[n].rules = rules;
                self.hosts[n].is_retired = true;
                self.stop(n);
                self.await_stop(&[n]);
                if rules == 0 {
                    // That release does not see the files of this one.
                    self.hosts[n].disk = Disk::default();
                }
                self.hosts[n].is_retired = false;
                self.start(n);
                self.run_until("the node is back", World::is_healthy);
            }
        }
    }

    fn scale_down(&mut self, order: &[usize]) {
        let (stopping, staying) = order.split_at(self.rng.random_range(1..order.len()));
        let at_once = self.rng.random();
        for (done, n) in stopping.iter().enumerate() {
            self.hosts[*n].is_retired = true;
            self.stop(*n);
            if at_once {
                let pause = self.rng.random_range(0..700);
                self.run_for(pause);
            } else {
                self.await_stop(&stopping[..=done]);
            }
        }
        self.await_stop(stopping);
        self.run_for(NOTICE_MS);
        assert!(staying.iter().all(|n| self.has_leader(*n)), "an orderly stop does not cost the quorum");
        self.hosts.iter_mut().for_each(|host| host.is_retired = false);
    }

    /// Each node returns with a new address and an empty disk. Its former self stays a member that is down.
    fn replace_all(&mut self, order: &[usize]) {
        for &n in order {
            self.hosts[n].is_retired = true;
            self.stop(n);
            self.await_stop(&[n]);
            let host = &mut self.hosts[n];
            (host.disk, host.is_retired) = (Disk::default(), false);
            self.down.push(std::mem::replace(&mut host.key, NodeKey::of(self.rng.random())));
            self.start(n);
            self.run_until("a new node is ready", |world| world.hosts[n].is_ready(world.now));
        }
        self.run_until("the new nodes have the votes", World::is_healthy);
        self.gone.append(&mut self.down);
        self.update_views(1..300);
    }

    /// A voter starts on its backup while one other node is behind and the third one is down.
    fn restore_backup(&mut self, restored: usize, behind: usize, current: usize) {
        let backup = self.hosts[restored].disk.clone();
        // Only the node that is behind can recognise a snapshot of the volume, and only by entries that are not in it.
        let is_copy: bool = self.rng.random();
        if !is_copy {
            let applied = |world: &World| world.hosts[restored].metrics(world.now).map(|f| f.group.applied);
            let before = applied(self);
            self.run_until("the log grows", |world| applied(world) > before.map(|index| index + 8));
            self.run_for(500);
        }
        for (down, time) in [(&[behind][..], NOTICE_MS), (&[current, restored], 100)] {
            for &n in down {
                self.hosts[n].is_retired = true;
                self.kill(n);
            }
            self.run_for(time);
        }
        self.hosts[restored].disk = backup;
        self.hosts[restored].disk.is_copy = is_copy;
        for n in [restored, behind] {
            self.hosts[n].is_retired = false;
            self.start(n);
        }
        self.run_for(NOTICE_MS);
        assert!(!self.has_leader(restored), "a node on a backup makes no quorum");
        self.hosts[current].is_retired = false;
    }

    fn restart_with_wrong_clock(&mut self, n: usize) {
        (0..self.hosts.len()).for_each(|n| self.kill(n));
        self.hosts[n].epoch += 1 << 42;
    }

    fn stall(&mut self, n: usize) {
        // Requests may wait for a second, and a new leader takes some of that.
        self.run_for(NOTICE_MS);
        let before = self.history.counts.dismissed;
        // Nodes that are short of disk keep less log for others, so this one may need a snapshot. It has missed the frames.
        self.set_capacity(
            0..self.hosts.len(),
            Capacity { disk_free: 0, disk_reserve: 1, ..Capacity::default() },
        );
        self.cuts = (0..self.hosts.len()).map(|other| (other, n)).collect();
        self.hosts[n].paused_until = self.now + 500;
        self.at(self.now + 500, super::Event::Input(n, Input::Wake));
        self.run_for(500);
        self.cuts.clear();
        self.set_capacity(0..self.hosts.len(), Capacity::default());
        self.run_for(NOTICE_MS);
        assert_eq!(self.history.counts.dismissed, before, "a short stall disconnects nobody");
    }

    /// The queue of a consumer that stays away reaches the limit of one node's memory or disk.
    fn run_short(&mut self, n: usize) {
        self.run_until("a message waits", |world| {
            world.hosts[n].metrics(world.now).is_some_and(|f| f.queued > 0)
        });
        let short = [
            Capacity { backlog_max: Some(0), ..Capacity::default() },
            Capacity { disk_free: 0, disk_reserve: 1, ..Capacity::default() },
        ];
        for capacity in [short[self.rng.random_range(0..2)], Capacity::default()] {
            self.set_capacity(n..n + 1, capacity);
            self.run_for(NOTICE_MS);
            assert!(self.is_healthy(), "a shortage does not cost the quorum");
        }
    }

    fn set_capacity(&mut self, hosts: std::ops::Range<usize>, capacity: Capacity) {
        let processes = self.hosts[hosts].iter_mut().flat_map(|host| &mut host.process);
        processes.for_each(|process| process.replica.set_capacity(capacity));
    }

    fn await_stop(&mut self, hosts: &[usize]) {
        let began = self.now;
        self.run_until("nodes stop", |world| hosts.iter().all(|n| world.hosts[*n].process.is_none()));
        assert!(self.now - began < 7_000, "a stop ends within its time limit");
    }

    fn has_leader(&self, n: usize) -> bool {
        self.hosts[n].metrics(self.now).is_some_and(|metrics| metrics.group.leader.is_some())
    }
}
