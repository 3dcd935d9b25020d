//! The session groups of a run: their division, their placement, and the work of a shared group across them.

use broker::replica::{DivisionRefusal, DivisionStage};
use rand::RngExt;

use super::check::{placement, sharing};
use super::periods::WATCH_MS;
use super::plan::Layout;
use super::{Phase, Run, Timer};
use crate::process::Host;

/// Messages for the workers in each step of [`Run::check_sharing`]. Half of them are more than two inflight windows.
const JOBS: u64 = 24;
/// Milliseconds between the operator's looks for replicas that wait for memory. A node tries again within this time.
const ROOM_MS: u64 = 6_000;

impl Run<'_> {
    /// Runs `durable divide` on a random member. A request may be refused, or lost with its node.
    pub(super) fn divide(&mut self) {
        if (0..self.plan.hosts).all(|host| self.stage(host) == Some(DivisionStage::Divided)) {
            return;
        }
        self.after(100..600, Timer::Divide);
        let host = self.world.rng.random_range(0..self.plan.hosts);
        let (now, is_ready) = (self.world.log_clock(host), self.is_ready(host));
        let known = &mut self.world.hosts[host];
        if !is_ready || known.paused_until > now.at || !known.disk.journals.set_aside.is_empty() {
            return;
        }
        let outcome = known.replicated_mut().and_then(|own| own.replicas_mut()).map(|replicas| replicas.divide(now));
        self.world.log(|| format!("-- n{host} is asked to divide: {outcome:?}"));
        self.world.drain(host);
        if matches!(outcome, Some(Err(DivisionRefusal::LacksMemory { .. }))) {
            self.add_memory();
        }
    }

    /// Adds memory if a node has too little for a further replica, or for its sessions without any message. The empty relay
    /// queues of twelve groups take half of the small memory of a simulated node.
    pub(super) fn make_room_for_replicas(&mut self) {
        if self.plan.memory_max.is_none() || self.world.now % ROOM_MS >= WATCH_MS {
            return;
        }
        let lacks_room = |host: usize| {
            let mut reports =
                self.participants(host).filter_map(|(group, _)| self.world.metrics(host, group)).map(|it| it.group);
            reports.any(|it| it.role == consensus::Role::Guest && it.unfit_snapshot.is_some())
        };
        let lacks_base = |host: &Host| {
            let both = host.replicas().map(|it| it.size()).zip(host.memory.limit);
            both.is_some_and(|(size, limit)| size.backlog < limit / 100 && size.memory >= limit / 100 * 75)
        };
        if (0..self.plan.hosts).any(lacks_room) || self.world.hosts.iter().any(lacks_base) {
            self.add_memory();
        }
    }

    /// The operator gives all nodes half as much memory again.
    fn add_memory(&mut self) {
        self.troubles.update(self.world);
        for host in &mut self.world.hosts {
            host.memory.limit = host.memory.limit.map(|max| max + max / 2);
        }
    }

    /// Random faults seldom hit the short stages of the division, so some are aimed at them.
    pub(super) fn note_stage(&mut self, host: usize, stage: DivisionStage) {
        if stage == DivisionStage::Undivided {
            return;
        }
        self.troubles.slow.note(self.world.now);
        self.history.counts.divisions += u64::from(stage == DivisionStage::Writing);
        // A divided node also reports its stage at each start.
        let is_step = stage != DivisionStage::Divided;
        let is_aimed =
            is_step && self.plan.layout == Layout::Dividing && self.phase == Phase::Traffic && !self.plan.is_focused;
        if is_aimed && self.world.rng.random_ratio(1, 3 * self.plan.hosts as u32) {
            let longest = [5, 50, 500][self.world.rng.random_range(0..3)];
            self.history.counts.faults += 1;
            self.after(0..longest, Timer::PowerCut(host));
        }
    }

    /// Returns the voters of each subgroup when they are in place, or `None` if there is one group.
    pub(super) fn await_placement(&mut self) -> Option<placement::Voters> {
        self.is_divided().then(|| {
            self.run_until_it_holds(|run| placement::is_reached(run.world));
            placement::voters(self.world)
        })
    }

    /// Messages wait for two absent workers, of which one returns. Then the other one returns too, but acknowledges nothing.
    pub(super) fn check_sharing(&mut self) {
        let [first, second] = self.workers();
        [first, second].into_iter().for_each(|n| self.send_away(n));
        self.run_for(200);
        let jobs = self.dispatch(JOBS);
        self.call_back(first);
        self.run_within(sharing::WAIT_MS, |run| sharing::all_delivered(&run.history, jobs.clone(), 0));
        self.call_back(second);
        self.run_for(500);
        self.devices[second].client.is_busy = true;
        let jobs = self.dispatch(JOBS);
        self.run_within(sharing::WAIT_MS, |run| {
            sharing::all_delivered(&run.history, jobs.clone(), sharing::RESERVED_MAX)
        });
        self.send_away(second);
        self.devices[second].client.is_busy = false;
        self.call_back(second);
    }
}
