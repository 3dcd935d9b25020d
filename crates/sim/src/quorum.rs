//! Runs of the shipped mode: sessions on a quorum of disks. The nodes of the [`World`] have replicas, and this module adds the devices,
//! the faults, the operator and the sink. `check/` has the properties.

mod check;
mod cluster;
mod devices;
mod faults;
mod groups;
mod history;
mod outages;
mod phases;
mod plan;
mod sink;
mod stories;
mod troubles;

use std::collections::BTreeMap;
use std::ops::Range;

use ::cluster::CommandId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::failure::{self, Failure};
use crate::rule::Row;
use crate::violation::{Verdict, require};
use crate::world::{Report, World};
use check::Checks;
use devices::Device;
pub use history::Counts;
use history::History;
use plan::Plan;
use sink::Sink;
use troubles::Troubles;

/// Milliseconds in which a cluster without faults has to be whole, and clients have to have all their messages.
const PATIENCE_MS: u64 = 30_000;
/// Interval of [`Timer::Watch`].
const WATCH_MS: u64 = 100;

enum Timer {
    Act(usize),
    /// The operator joins nodes, and the checks look at the cluster.
    Watch,
    Fault,
    PowerCut(usize),
    Start(usize),
    /// The network is good again.
    Heal,
    /// The disk of a host syncs within these times again.
    MendDisk(usize, (u64, u64)),
    /// The sink commits a batch of this host.
    Insert(usize, Vec<Row>),
    DisturbSink,
    /// The operator asks for the division, again and again until it is done.
    Divide,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Subscribing,
    /// Clients publish with QoS 1 only and have no wills, as the switch to `quorum` may repeat a message and ends connections.
    Switching,
    Chaos,
    Healing,
    Recovery,
}

struct Run<'a> {
    world: &'a mut World,
    plan: Plan,
    phase: Phase,
    /// By time, and then in the order in which they were made.
    timers: BTreeMap<(u64, u64), Timer>,
    last_timer: u64,
    /// Hosts whose node has not joined the cluster yet.
    is_outside: Vec<bool>,
    /// Hosts that the operator keeps down, or out of the cluster.
    is_retired: Vec<bool>,
    /// The join that runs on each host, and the run of its process.
    joins: BTreeMap<usize, (CommandId, u64)>,
    devices: Vec<Device>,
    history: History,
    troubles: Troubles,
    checks: Checks,
    /// See [`crate::WITH_SINK`].
    sink: Option<Sink>,
    /// Messages may be damaged on one disk, and its node does not know. No other disk must fail then.
    has_rot: bool,
    /// The random faults have begun, after the stories.
    has_faults: bool,
    /// The furthest that a wall clock has been ahead after a jump.
    skew_max: u64,
}

/// Runs one seed with so many milliseconds of faults.
///
/// # Errors
/// A property is violated.
pub fn run(seed: u64, chaos: u64) -> Result<Counts, Box<Failure>> {
    let new_world = |is_traced| {
        let mut rng = StdRng::seed_from_u64(seed);
        let shards = rng.random_range(1..=2);
        World::empty(seed, rng, shards, is_traced)
    };
    failure::watch(new_world, |world| Run::new(world).play(chaos))
}

impl Run<'_> {
    fn new(world: &mut World) -> Run<'_> {
        let plan = Plan::draw(world.seed, &mut world.rng);
        world.log(|| format!("-- {plan:?}"));
        world.has_bursts = plan.has_bursts;
        world.hosts = (0..plan.hosts).map(|n| plan.host(n, &mut world.rng)).collect();
        Run {
            phase: Phase::Subscribing,
            timers: BTreeMap::new(),
            last_timer: 0,
            is_outside: (0..plan.hosts).map(|host| host > 0).collect(),
            is_retired: vec![false; plan.hosts],
            joins: BTreeMap::new(),
            devices: Vec::new(),
            history: History::default(),
            troubles: Troubles::new(plan.hosts),
            checks: Checks::default(),
            sink: plan.replication.buffer_bytes_max.map(|_| Sink::default()),
            has_rot: false,
            has_faults: false,
            skew_max: 0,
            plan,
            world,
        }
    }

    fn at(&mut self, time: u64, timer: Timer) {
        self.last_timer += 1;
        self.timers.insert((time, self.last_timer), timer);
    }

    fn after(&mut self, delay: Range<u64>, timer: Timer) {
        let time = self.world.now + self.world.rng.random_range(delay);
        self.at(time, timer);
    }

    /// Ends the run if a check has failed.
    fn judge(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            self.log_replicas();
            violation.raise();
        }
    }

    fn run_for(&mut self, time: u64) {
        let end = self.world.now + time;
        loop {
            while let Some(report) = self.world.reports.pop_front() {
                self.take_report(report);
            }
            self.judge(self.world.oracle.violation.clone().map_or(Ok(()), Err));
            let next = self.timers.first_key_value().map_or(end, |((at, _), _)| end.min(*at));
            if self.world.step(next) {
                continue;
            }
            self.world.now = next;
            match self.timers.first_entry().filter(|entry| entry.key().0 <= next).map(|entry| entry.remove()) {
                Some(timer) => self.take_timer(timer),
                None => return,
            }
        }
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        self.run_until_it_holds(|run| require(is_done(run), "progress", || format!("not in time: {what}")));
    }

    fn run_until_it_holds(&mut self, check: impl Fn(&Self) -> Verdict) {
        self.run_within(PATIENCE_MS, check);
    }

    fn run_within(&mut self, time: u64, check: impl Fn(&Self) -> Verdict) {
        let end = self.world.now + time;
        while let Err(violation) = check(self) {
            if self.world.now >= end {
                return self.judge(Err(violation));
            }
            self.run_for(WATCH_MS);
        }
    }

    fn take_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Act(device) => self.act(device),
            Timer::Watch => self.watch(),
            Timer::Fault => self.fault(),
            Timer::PowerCut(host) => self.cut_power(host),
            Timer::Start(host) => self.start(host),
            Timer::Heal => self.heal(),
            Timer::MendDisk(host, sync_ms) => self.world.hosts[host].sync_ms = sync_ms,
            Timer::Insert(host, rows) => self.insert(host, &rows),
            Timer::DisturbSink => self.disturb_sink(),
            Timer::Divide => self.divide(),
        }
    }

    fn take_report(&mut self, report: Report) {
        match report {
            Report::Arrived { attempt, bytes, is_end } => self.device_receives(attempt, &bytes, is_end),
            Report::Served { host } => self.note_client(host),
            Report::Closed { attempt, cause } => self.connection_closed(attempt, cause),
            Report::EndSeen { attempt } => self.end_is_seen(attempt),
            Report::Refused(payload) if payload == check::presence::ONLINE => {}
            Report::Refused(payload) => self.history.message_mut(&payload).was_refused = true,
            Report::Unrecorded(payload) => self.history.message_mut(&payload).awaits_row = false,
            Report::BufferFull => {
                self.history.counts.full_buffers += 1;
                self.troubles.full_buffer.note(self.world.now);
            }
            Report::Group { host, event, .. } => {
                self.history.count(&event);
                self.history.forks.note_event(host, &event);
                if matches!(event, consensus::Event::Alone { .. }) && self.has_devices(host) {
                    self.history.forks.note_service(host);
                }
                self.aim_at(host, &event);
            }
            Report::Division { host, stage } => self.note_stage(host, stage),
            Report::Attempt { host, number, rows } => self.send_to_sink(host, number, rows),
            Report::SinkCheck { host } => self.answer_sink_check(host),
            Report::Stopped { host } => self.start_later(host),
        }
    }

    fn watch(&mut self) {
        let now = self.world.now;
        self.at(now + WATCH_MS, Timer::Watch);
        self.join_outsiders();
        self.make_room_for_replicas();
        // The state of all groups is costly to collect, and matters only after a trouble.
        let is_whole = (self.troubles.has_impairment() || self.plan.is_pair) && self.is_whole();
        self.troubles.update(self.world, is_whole);
        if is_whole && self.world.hosts.iter().all(|host| host.disk.journals.set_aside.is_empty()) {
            self.history.forks.close(now);
        }
        self.checks.wills.expect_copied(now, &self.troubles);
        self.judge(check::memory::is_within_limit(self.world));
        if now.is_multiple_of(10 * WATCH_MS) {
            self.judge(check::homes::are_right(self.world));
        }
    }
}
