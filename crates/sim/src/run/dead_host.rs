//! A story of sessions in memory: a host dies for good, and one of its clients goes elsewhere. Another one stays away until the lane to
//! the host is full. Meanwhile a busy member leaves its shared group again and again, and other nodes restart.

use cluster::Command;
use rand::RngExt;

use super::check::live;
use super::device::Role;
use super::history::Audience;
use super::{Phase, Run};
use crate::world::AfterStop;

impl Run<'_> {
    /// The last host dies, and the first one never stops.
    pub(super) fn cast_for_dead_host(&mut self) {
        let (doomed, [first, second]) = (self.plan.hosts - 1, self.workers());
        let steady = self.world.rng.random_range(0..doomed.min(2));
        let mut homes = vec![(first, steady), (second, doomed), (self.position_of(Role::Dispatcher), 0)];
        let subscribers = [(Audience::Crowd(0), doomed), (Audience::Bystander, doomed), (Audience::Readings, steady)];
        for (role, home) in
            subscribers.map(|(it, home)| (Role::Subscriber(it), home)).into_iter().chain([(Role::Meter, 0)])
        {
            homes.push((self.devices.len(), home));
            self.add_device(role);
        }
        for (n, home) in homes {
            (self.devices[n].home, self.devices[n].is_steady) = (Some(home), true);
        }
        let quitter = self.add_device(Role::Subscriber(Audience::Workers));
        (quitter.client.is_busy, quitter.client.persistent, quitter.home) = (true, false, Some(0));
    }

    pub(super) fn lose_host_for_good(&mut self, time: u64) {
        let (doomed, end, quitter) = (self.plan.hosts - 1, self.world.now + time, self.devices.len() - 1);
        let pause = self.world.rng.random_range(time / 8..=time / 3);
        self.run_for(pause);
        self.is_retired[doomed] = true;
        self.cut_power(doomed);
        self.history.counts.faults += 1;
        let mover = self.position_of(Role::Subscriber(Audience::Bystander));
        (self.devices[mover].home, self.devices[quitter].home) = (Some(0), None);
        while self.world.now < end {
            let (host, pause) = (self.world.rng.random_range(0..doomed), self.world.rng.random_range(500..5_000));
            if self.devices.iter().all(|device| device.home != Some(host)) {
                self.stop(host, AfterStop::Exit);
            }
            self.run_for(pause);
        }
        self.phase = Phase::Healing;
        self.end_connection(quitter, super::traffic::Ending::Disconnect);
        self.send_away(quitter);
        self.run_within(live::WAIT_MS, live::all_got_past_dead_host);
        self.world.command(0, Command::ForceLeave(self.world.hosts[doomed].name.clone()));
        self.replace_host(doomed);
    }
}
