//! The passing of time in a run: its timers, the reports of the world, and the checks that run all the time.

use super::periods::WATCH_MS;
use super::{PATIENCE_MS, Run, Timer, check};
use crate::violation::{Check, Verdict, require};
use crate::world::Report;

/// Events in one interval of [`Timer::Watch`] above which a node is taken to spin.
const STEPS_MAX: u64 = 100_000;

impl Run<'_> {
    pub(super) fn run_for(&mut self, time: u64) {
        let (end, mut steps) = (self.world.now + time, 0);
        loop {
            while let Some(report) = self.world.reports.pop_front() {
                self.take_report(report);
            }
            let next = self.timers.first_key_value().map_or(end, |((at, _), _)| end.min(*at));
            if self.world.step(next) {
                steps += 1;
                assert!(steps < STEPS_MAX, "the nodes come to rest between their inputs");
                continue;
            }
            (self.world.now, steps) = (next, 0);
            match self.timers.first_entry().filter(|entry| entry.key().0 <= next).map(|entry| entry.remove()) {
                Some(timer) => self.take_timer(timer),
                None => return,
            }
        }
    }

    pub(super) fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        self.run_until_it_holds(|run| require(is_done(run), Check::Progress, || format!("not in time: {what}")));
    }

    pub(super) fn run_until_it_holds(&mut self, check: impl Fn(&Self) -> Verdict) {
        // An interrupted handoff of a session in memory ends after a minute.
        self.run_within(if self.plan.is_quorum() { PATIENCE_MS } else { 3 * PATIENCE_MS }, check);
    }

    pub(super) fn run_within(&mut self, time: u64, check: impl Fn(&Self) -> Verdict) {
        let end = self.world.now + time;
        while let Err(violation) = check(self) {
            if self.world.now >= end {
                return self.judge(Err(violation));
            }
            self.run_for(WATCH_MS);
        }
    }

    pub(super) fn take_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Act(device) => self.act(device),
            Timer::Patron(n) => self.patron_acts(n),
            Timer::DropPatron(n) => self.crash_worker(n),
            Timer::Watch => self.watch(),
            Timer::Fault => self.fault(),
            Timer::PowerCut(host) => self.cut_power(host),
            Timer::Start(host) => self.start(host),
            Timer::Heal => self.heal(),
            Timer::MendDisk(host, sync_ms) => self.world.hosts[host].sync_ms = sync_ms,
            Timer::MendClocks => self.mend_clocks(),
            Timer::Evacuate => self.evacuate(),
            Timer::Insert(host, rows) => self.insert(host, &rows),
            Timer::DisturbSink => self.disturb_sink(),
            Timer::Divide => self.divide(),
        }
    }

    fn take_report(&mut self, report: Report) {
        let now = self.world.now;
        match report {
            Report::Arrived { attempt, bytes, is_end } if self.plan.has_streams => {
                self.patron_receives(attempt, &bytes, is_end)
            }
            Report::ConnectRead { .. } | Report::Closed { .. } | Report::EndSeen { .. } | Report::Refused(_)
                if self.plan.has_streams => {}
            Report::Arrived { attempt, bytes, is_end } => self.device_receives(attempt, &bytes, is_end),
            Report::ConnectRead { attempt } => self.connect_is_read(attempt),
            Report::Served { host } => self.note_client(host),
            Report::Closed { attempt, cause } => self.connection_closed(attempt, cause),
            Report::EndSeen { attempt } => self.history.note_end(attempt, now),
            Report::Refused(payload) => self.history.message_mut(&payload).was_refused = true,
            Report::Unrecorded(payload) => self.history.message_mut(&payload).awaits_row = false,
            Report::BufferFull => {
                self.history.counts.full_buffers += 1;
                self.troubles.full_buffer.note(now);
            }
            Report::Group { host, event, .. } => {
                self.history.count(&event);
                self.troubles.hosts[host].merges.note_if(matches!(event, consensus::Event::Merged), now);
                self.history.forks.note_event(host, &event, now);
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
        let is_whole = (self.troubles.is_impaired || self.plan.is_pair) && self.is_whole();
        self.troubles.is_impaired &= !is_whole;
        self.troubles.update(self.world);
        if is_whole && self.world.hosts.iter().all(|host| host.disk.journals.set_aside.is_empty()) {
            self.history.forks.close(now);
        }
        self.locate_sessions();
        self.judge(check::memory::is_within_limit(self.world));
        self.judge(check::limits::are_kept(self.world));
        self.judge(check::exclusive::has_one_client(self));
        check::presence::watch(self);
        if now.is_multiple_of(10 * WATCH_MS) {
            self.judge(check::homes::are_right(self.world));
            check::live::watch(self);
        }
    }
}
