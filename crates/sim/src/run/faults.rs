//! Faults of processes, disks, clocks and the network. They overlap, but a disk loses synced records only while the group is whole.

use broker::replica::SessionGroup;
use cluster::Command;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::plan::{Fault, Layout, SKEW};
use super::troubles::{SLOW_SYNC_MS, STALL_MS};
use super::{Phase, Run, Timer};
use crate::journals::Journals;
use crate::network::Conditions;
use crate::process::{Disk, Host};
use crate::world::AfterStop;

/// The times of a sync on a slow disk.
const SLOW_SYNCS_MS: [u64; 4] = [SLOW_SYNC_MS, 600, 1_500, 1_500];

/// The first so many bytes of a journal have messages of the absent clients.
const COLLECTED_BYTES: u64 = 100_000;

impl Run<'_> {
    pub(super) fn fault(&mut self) {
        if self.phase != Phase::Traffic {
            return;
        }
        self.has_faults = !self.plan.faults.is_empty();
        self.after(1..if self.plan.is_focused { 20_000 } else { 3_000 }, Timer::Fault);
        let (count, rng) = (self.plan.hosts, &mut self.world.rng);
        let (Some(&fault), n) = (self.plan.faults.choose(rng), rng.random_range(0..count)) else { return };
        let (now, until) = (self.world.now, self.world.now + rng.random_range(10..4_000));
        let is_loss = matches!(fault, Fault::DamageRecord | Fault::LoseJournal | Fault::Replace | Fault::Leave);
        // A node may give up its vote when it stops. It has forgotten that at its start, and lacks what another one did alone.
        if is_loss && (count == 1 || self.has_rot || self.plan.is_pair || !self.is_whole()) {
            return;
        }
        // A run damages only one disk. Mostly it waits for a checkpoint, behind which only the messages of queues are left.
        let least = if self.plan.damages_only_messages { COLLECTED_BYTES } else { 0 };
        let has_checkpoint = {
            let all = &self.world.hosts[n].disk.journals;
            all.groups().iter().any(|group| all[group].collected > least)
        };
        if fault == Fault::DamageRecord
            && !has_checkpoint
            && (self.plan.damages_only_messages || self.world.rng.random_ratio(3, 4))
        {
            return;
        }
        self.world.log(|| format!("-- n{n} {fault:?} until {until}"));
        self.history.counts.faults += 1;
        match fault {
            Fault::Kill => self.kill(n),
            Fault::PowerCut => self.cut_power(n),
            Fault::PowerCutEverywhere => (0..count).for_each(|n| self.cut_power(n)),
            Fault::Stop => self.stop(n, AfterStop::Exit),
            Fault::Pause => {
                let is_long = until - now > STALL_MS || self.world.hosts[n].paused_until > now;
                self.world.pause(n, until - now);
                self.troubles.hosts[n].frozen_until = if is_long { self.world.hosts[n].paused_until } else { 0 };
            }
            Fault::Remove if self.world.hosts[n].paused_until > now => {}
            Fault::Remove => {
                let other = self.world.rng.random_range(0..count);
                self.troubles.removal.note(now);
                self.troubles.hosts[other].is_removed |= other != n;
                self.world.command(n, Command::ForceLeave(self.world.hosts[other].name.clone()));
            }
            Fault::StuckDisk => {
                let journals = &mut self.world.hosts[n].disk.journals;
                journals.busy_until = journals.busy_until.max(until);
            }
            Fault::SlowDisk => self.slow_down_disks(n..n + 1),
            Fault::SlowDisksEverywhere => self.slow_down_disks(0..count),
            Fault::ClockJump => {
                let skew = self.world.hosts[n].skew + self.world.rng.random_range(0..2 * SKEW);
                self.set_clock(n, skew.saturating_sub(SKEW));
                self.after(500..8_000, Timer::MendClocks);
            }
            Fault::Isolate
            | Fault::Split
            | Fault::CutLinks
            | Fault::BreakLinks
            | Fault::SlowNetwork
            | Fault::LoseFrames => self.disturb_network(fault, n),
            Fault::DamageRecord | Fault::LoseJournal | Fault::Replace => self.damage_disk(fault, n),
            Fault::LoseRack => self.hosts_in_rack(n).into_iter().for_each(|n| self.cut_power(n)),
            Fault::KillUpstream => {
                let upstream = self.participants(n).find_map(|(_, participant)| participant.upstream());
                self.kill(
                    (0..count)
                        .find(|other| upstream.is_some() && self.world.hosts[*other].key() == upstream)
                        .unwrap_or(n),
                );
            }
            Fault::Leave => {
                self.is_outside[n] = true;
                self.stop(n, AfterStop::Leave);
            }
        }
        self.troubles.update(self.world);
    }

    fn slow_down_disks(&mut self, hosts: std::ops::Range<usize>) {
        let sync_ms = SLOW_SYNCS_MS[self.world.rng.random_range(0..SLOW_SYNCS_MS.len())];
        let duration = if self.plan.is_focused { 10_000..25_000 } else { 1_000..10_000 };
        let until = self.world.now + self.world.rng.random_range(duration);
        for n in hosts {
            let usual = self.world.hosts[n].sync_ms;
            if usual.1 < SLOW_SYNC_MS {
                self.world.hosts[n].sync_ms = (sync_ms, sync_ms);
                self.world.log(|| format!("-- n{n} takes {sync_ms} ms for a sync until {until}"));
                self.at(until, Timer::MendDisk(n, usual));
            }
        }
    }

    pub(super) fn set_clock(&mut self, host: usize, skew: u64) {
        self.skew_max = self.skew_max.max(skew).max(self.world.hosts[host].skew);
        let former = std::mem::replace(&mut self.world.hosts[host].skew, skew);
        self.troubles.hosts[host].former_skews.push((former, self.world.now));
        self.troubles.clocks_differ.note(self.world.now);
    }

    /// All clocks take the time of the one that has been furthest ahead, as stamps and delayed messages may have that time.
    pub(super) fn mend_clocks(&mut self) {
        for n in 0..self.plan.hosts {
            if self.world.hosts[n].skew < self.skew_max {
                self.set_clock(n, self.skew_max);
            }
        }
    }

    /// A node evicts a client now and then, and pushes absent sessions to the others. This is no fault, so it allows no loss.
    pub(super) fn evacuate(&mut self) {
        if self.phase != Phase::Traffic {
            return;
        }
        self.after(1..100, Timer::Evacuate);
        let (host, clients) = (self.world.rng.random_range(0..self.plan.hosts), self.world.rng.random_ratio(1, 6));
        self.world.evacuate(host, clients.into(), usize::MAX);
        self.history.counts.pushed = self.world.sessions_pushed;
    }

    fn disturb_network(&mut self, fault: Fault, n: usize) {
        let (world, count) = (&mut *self.world, self.plan.hosts);
        let links = (0..count).flat_map(|from| (0..count).map(move |to| (from, to))).filter(|(from, to)| from != to);
        match fault {
            Fault::Isolate => world.network.cuts.extend(links.filter(|(from, to)| *from == n || *to == n)),
            Fault::CutLinks => world.network.cuts.extend(links.filter(|_| world.rng.random_ratio(1, 3))),
            Fault::Split => {
                let sides: Vec<bool> = (0..count).map(|_| world.rng.random()).collect();
                world.network.cuts.extend(links.filter(|(from, to)| sides[*from] != sides[*to]));
            }
            Fault::SlowNetwork if !self.plan.is_quorum() => {
                let delay = [(1, 3), (1, 40), (20, 60), (50, 200)][world.rng.random_range(0..4)];
                world.network.conditions = Conditions { delay, loss: [0, 20, 100][world.rng.random_range(0..3)] };
            }
            Fault::BreakLinks => {
                world.break_streams(|end| end.host == n);
                self.troubles.frame_loss.note(world.now);
            }
            Fault::SlowNetwork => {
                world.network.conditions = Conditions { delay: (1, 40), loss: world.rng.random_range(0..20) }
            }
            _ => world.hosts.iter_mut().for_each(|host| host.frame_loss = 0.15),
        }
        let cuts = self.world.network.cuts.clone();
        self.world.log(|| format!("-- the cuts are {cuts:?}"));
        self.troubles.is_impaired = true;
        self.troubles.delay.note(self.world.now);
        // With the shipped times, only a long split lets a node go on alone.
        let longest = if self.plan.is_pair && self.plan.has_shipped_times { 20_000 } else { 7_000 };
        self.after(10..longest, Timer::Heal);
    }

    fn damage_disk(&mut self, fault: Fault, n: usize) {
        self.kill(n);
        let (disk, rng) = (&mut self.world.hosts[n].disk, &mut self.world.rng);
        match fault {
            Fault::DamageRecord => {
                let all = &mut disk.journals;
                let used = all.groups().iter().filter(|group| group.is_subgroup() && !all[*group].is_empty());
                let group = if all.is_divided {
                    used.choose(rng).unwrap_or(SessionGroup::FIRST)
                } else {
                    SessionGroup::UNDIVIDED
                };
                let journal = &mut all[group];
                self.has_rot = true;
                if self.plan.damages_only_messages {
                    journal.erase(0..journal.collected);
                    return self.start(n);
                }
                let address = journal.records.keys().copied().choose(rng).unwrap_or(0);
                journal.lose_record(address);
                journal.erase(rng.random_range(0..=journal.collected)..journal.collected);
                journal.is_torn |= journal.records.range(address..).next().is_none();
            }
            Fault::LoseJournal => disk.journals = Journals::default(),
            _ => (*disk, self.is_outside[n]) = (Disk::default(), true),
        }
    }

    /// Random faults seldom hit the milliseconds in which one of two nodes changes its history, or in which a replica moves.
    pub(super) fn aim_at(&mut self, n: usize, event: &consensus::Event) {
        use consensus::Event::{Alone, Installed, Merged, Recovered, Removed};
        let is_change = matches!(event, Alone { .. } | Merged | Recovered { .. });
        let is_move = matches!(event, Installed { .. } | Removed) && self.plan.layout != Layout::Small;
        let odds = match (is_change && self.plan.is_pair, is_move && !self.plan.is_focused && self.has_faults) {
            (true, _) => 4,
            (_, true) => 40,
            _ => return,
        };
        if self.phase == Phase::Traffic && self.world.rng.random_ratio(1, odds) {
            self.history.counts.faults += 1;
            self.after(1..20, Timer::PowerCut(n));
        }
    }

    pub(super) fn heal(&mut self) {
        self.world.log(|| "-- the network is healed".to_owned());
        self.world.network.conditions = Conditions::GOOD;
        self.world.hosts.iter_mut().for_each(|host| host.frame_loss = 0.0);
        self.world.end_cuts();
    }

    pub(super) fn end_faults(&mut self) {
        self.world.log(|| "-- no more faults".into());
        self.phase = Phase::Healing;
        self.mend_clocks();
        self.heal();
        for (_, timer) in
            self.timers.extract_if(.., |_, timer| matches!(timer, Timer::MendDisk(..))).collect::<Vec<_>>()
        {
            self.take_timer(timer);
        }
        for n in 0..self.plan.hosts {
            // The crowd takes all its messages now, within the time limit of a run. So applying is quick from now on.
            let Host { replication, process, .. } = &mut self.world.hosts[n];
            let running = process.iter_mut().map(|process| &mut process.replicated.settings);
            running.chain([replication]).for_each(|settings| settings.item_micros = 1);
            self.start(n);
        }
        let until = self.world.hosts.iter().map(|host| host.paused_until.max(host.disk.journals.busy_until)).max();
        self.run_for(until.unwrap_or(0).saturating_sub(self.world.now));
    }
}
