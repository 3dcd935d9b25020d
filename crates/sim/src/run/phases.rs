//! The course of a run: the founding, the stories, the faults, and the recovery with its checks.

use super::check::{
    acked, converged, delayed, exclusive, owner, placement, presence, queue_limit, replicas, retained, wills,
};
use super::history::Counts;
use super::periods::WATCH_MS;
use super::plan::Layout;
use super::troubles::Troubles;
use super::{Phase, Run, Timer};
use crate::violation::{Verdict, unexplained};

/// Milliseconds for which a run of full size watches the cluster at its end, for late wills and moves.
const AFTERMATH_MS: u64 = 15_000;

impl Run<'_> {
    pub(super) fn play(mut self, chaos: u64) -> Counts {
        self.at(WATCH_MS, Timer::Watch);
        if self.plan.switches {
            self.switch_to_quorum();
        } else {
            self.start_all();
            self.run_until("the cluster is founded", Run::is_whole);
            self.troubles = Troubles::new(self.plan.hosts);
            self.troubles.slow.note_if(self.is_divided(), self.world.now);
            if self.plan.has_streams { self.add_patrons() } else { self.add_devices() }
        }
        self.phase = Phase::Traffic;
        if self.sink.is_some() && !self.plan.is_routine {
            // Requests wait behind broadcasts, so no time is promised with them.
            if !self.plan.has_stories && self.plan.crowd == 0 {
                self.check_fail_over();
            }
            self.disturb_sink();
        }
        let stories = if self.plan.is_full_size { 3 } else { 2 };
        if self.plan.has_stories {
            (0..stories).for_each(|_| self.story());
        }
        if self.plan.is_routine {
            (0..stories).for_each(|_| self.routine());
        }
        self.play_faults(self.plan.fault_time(chaos));
        self.run_until("the cluster is whole again", Run::is_whole);
        if self.plan.layout == Layout::Dividing {
            self.run_until("the log is divided", |run| run.is_divided() && run.is_whole());
        }
        if self.plan.has_streams {
            self.recover_patrons()
        } else {
            self.recover()
        }
        self.history.counts.simulated_ms = self.world.now;
        self.history.counts
    }

    fn play_faults(&mut self, time: u64) {
        self.after(100..500, Timer::Fault);
        if self.plan.layout == Layout::Dividing {
            self.after(0..1 + time * 2 / 3, Timer::Divide);
        }
        if self.plan.has_evacuations {
            self.evacuate();
        }
        if self.plan.has_dead_host {
            self.lose_host_for_good(time)
        } else {
            self.run_for(time)
        }
        self.end_faults();
    }

    /// All devices connect and stay. Everything that was promised has to arrive, and the nodes have to agree.
    fn recover(&mut self) {
        self.phase = Phase::Recovery;
        self.wake_absent_devices();
        // A full buffer keeps a client of MQTT 3.1.1 that publishes from taking its own messages, so the sink recovers first.
        if self.sink.is_some() {
            self.check_sink();
        }
        self.run_until("all devices are back", Run::are_all_connected);
        self.run_until_it_holds(|run| unexplained(run.arrivals()));
        if self.plan.is_quorum() {
            self.check_sharing();
        }
        let voters = self.await_placement();
        self.run_until("all old connections end", wills::are_all_published);
        if self.plan.is_full_size {
            self.run_for(AFTERMATH_MS);
        }
        if self.plan.is_quorum() {
            self.run_until_it_holds(|run| replicas::relays_are_empty(run.world));
            self.run_until("all replicas have no message left", |run| replicas::is_at_rest(run.world));
            self.judge(replicas::are_equal(self.world));
        }
        self.run_until_it_holds(|run| {
            converged::nodes_agree(run.world)?;
            owner::is_single(run.world)?;
            exclusive::claims_match(run.world)?;
            unexplained(presence::last_words(run))?;
            unexplained(run.arrivals())
        });
        self.run_until_it_holds(exclusive::has_one_client);
        self.arrivals()
            .chain(presence::last_words(self))
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|verdict| self.judge(verdict));
        self.judge(queue_limit::is_kept(self));
        self.judge(voters.map_or(Ok(()), |voters| placement::has_rested(self.world, &voters)));
    }

    fn arrivals(&self) -> impl Iterator<Item = Verdict> {
        let messages = acked::all_arrived(self).chain(delayed::all_arrived(self));
        messages.chain(wills::all_arrived(self)).chain(retained::all_are_stored(self))
    }
}
