//! The course of a run: the founding, the stories, the faults, and the recovery with its checks.

use super::history::{Audience, Counts};
use super::plan::Layout;
use super::troubles::Troubles;
use super::{Phase, Run, Timer, WATCH_MS, check};

/// Operator stories in one run, before the faults.
const STORIES: usize = 3;

impl Run<'_> {
    pub(super) fn play(mut self, chaos: u64) -> Counts {
        self.at(WATCH_MS, Timer::Watch);
        if self.plan.switches {
            self.switch_to_quorum();
        } else {
            (0..self.plan.hosts).for_each(|host| self.start(host));
            self.run_until("the group is founded", Run::is_whole);
            let founding = std::mem::replace(&mut self.troubles, Troubles::new(self.plan.hosts));
            self.troubles.division = founding.division;
            self.add_devices();
        }
        self.phase = Phase::Chaos;
        if self.sink.is_some() {
            // Requests wait behind broadcasts, so no time is promised with them.
            if !self.plan.has_stories && self.plan.crowd == 0 {
                self.check_fail_over();
            }
            self.disturb_sink();
        }
        if self.plan.has_stories {
            (0..STORIES).for_each(|_| self.story());
        }
        self.after(100..500, Timer::Fault);
        if self.plan.layout == Layout::Dividing {
            self.after(0..1 + chaos * 2 / 3, Timer::Divide);
        }
        self.run_for(chaos);
        self.end_faults();
        self.run_until("the group is whole again", Run::is_whole);
        if self.plan.layout == Layout::Dividing {
            self.run_until("the log is divided", |run| run.is_divided() && run.is_whole());
        }
        self.recover();
        self.history.counts
    }

    /// All devices connect and stay. Everything that was promised has to arrive, and the nodes have to agree.
    fn recover(&mut self) {
        self.phase = Phase::Recovery;
        self.wake_absent_devices();
        // A full buffer keeps a client of MQTT 3.1.1 that publishes from taking its own messages, so the sink recovers first.
        if self.sink.is_some() {
            self.check_sink();
        }
        self.run_until_it_holds(|run| check::acked::all_arrived(&run.history, &run.plan, &run.troubles));
        self.run_until_it_holds(|run| check::delayed::all_arrived(&run.history));
        self.run_until_it_holds(|run| run.checks.wills.all_arrived());
        self.run_until("all devices are back", Run::are_all_connected);
        if self.plan.layout != Layout::Small {
            self.check_sharing();
        }
        let voters = self.await_placement();
        self.run_until_it_holds(|run| check::replicas::relays_are_empty(run.world));
        self.run_until("all replicas have no message left", |run| check::replicas::is_at_rest(run.world));
        self.judge(check::replicas::are_equal(self.world));
        self.judge(self.checks.queue_limit.holds(
            &self.history,
            self.plan.queue_limit,
            self.is_divided(),
            &self.troubles,
        ));
        let limited = self.history.acknowledged().filter(|(_, message)| Audience::Limited.wants(&message.topic));
        self.history.counts.overflows = limited.filter(|(_, message)| message.receivers.is_empty()).count() as u64;
        self.run_until_it_holds(|run| check::replicas::nodes_agree(run.world));
        self.run_for(check::presence::SETTLE_MS);
        self.judge(check::presence::is_online(self.world, &self.online_topics(), &self.troubles));
        self.judge(voters.map_or(Ok(()), |voters| check::placement::has_rested(self.world, &voters)));
    }
}
