//! Stories of a divided cluster in which hosts fail together: a rack, or most voters of one group.

use broker::replica::{SessionGroup, SessionGroups};
use rand::seq::IteratorRandom;

use super::Run;
use super::check::placement;
use super::history::Audience;
use crate::violation::{Check, require};

/// Milliseconds after which each group that has a quorum has a leader again, and its guests have upstreams.
const FAIL_OVER_MS: u64 = 4_000;
/// Milliseconds in which clients beside a group without a quorum get their messages through.
const BYSTANDER_MS: u64 = 4_000;

impl Run<'_> {
    /// With three racks, the loss of one costs no group its quorum and no client elsewhere its connection.
    pub(super) fn lose_rack_in_story(&mut self, host: usize) {
        self.await_placement();
        let all = 0..self.plan.hosts;
        if placement::rack_count(self.world, all.clone()) < 3 {
            return;
        }
        self.run_for(FAIL_OVER_MS);
        let (lost, before) = (self.hosts_in_rack(host), self.history.counts.dismissed);
        self.keep_down(&lost);
        self.run_for(FAIL_OVER_MS);
        self.expect(
            all.filter(|n| !lost.contains(n)).all(|n| self.has_leaders(n)),
            Check::Quorum,
            "a rack does not cost a quorum",
        );
        self.run_for(FAIL_OVER_MS);
        let is_patient = self.plan.has_shipped_times;
        self.expect(
            !is_patient || self.history.counts.dismissed == before,
            Check::Quorum,
            "a lost rack disconnects nobody elsewhere",
        );
    }

    /// Two voters of one group fail. New clients in groups that keep their quorum subscribe and publish meanwhile.
    pub(super) fn lose_quorum_of_one_group(&mut self) {
        let Some(voters) =
            self.await_placement().filter(|_| self.devices.iter().all(|it| it.audience() != Some(Audience::Bystander)))
        else {
            return;
        };
        let Some(lost) = voters.values().choose(&mut self.world.rng).and_then(|voters| voters.get(..2)) else { return };
        let has_quorum = |group: &SessionGroup| !lost.iter().all(|host| voters[group].contains(host));
        let healthy: SessionGroups = SessionGroups::SUBGROUPS.iter().filter(has_quorum).collect();
        if healthy.is_empty() {
            return;
        }
        self.keep_down(lost);
        self.run_for(FAIL_OVER_MS);
        let first = self.history.messages.len() as u64;
        self.add_bystanders(healthy);
        self.run_within(BYSTANDER_MS, |run| {
            let own = run.history.acknowledged().filter(|(n, message)| *n >= first && message.topic.starts_with("i/"));
            let count = own.filter(|(_, message)| !message.receivers.is_empty()).count();
            require(count >= 4, Check::Quorum, || {
                format!("the groups {healthy:?} have delivered only {count} messages")
            })
        });
        self.history.counts.outages += 1;
    }

    fn keep_down(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.is_retired[host] = true;
            self.cut_power(host);
        }
    }
}
