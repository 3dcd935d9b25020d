//! Faults of processes, disks, clocks and the network. They overlap, but a disk loses synced records only while the group is whole.

use consensus::NodeKey;
use mqtt::Now;
use rand::RngExt;
use rand::seq::IteratorRandom;

use super::disk::Disk;
use super::host::Input;
use super::{Event, Phase, World};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    PowerCut,
    PowerCutEverywhere,
    Stop,
    Pause,
    StuckDisk,
    ClockJump,
    Isolate,
    CutLinks,
    LoseFrames,
    DamageRecord,
    LoseJournal,
    /// The host returns as a new member.
    Replace,
}

const FAULTS: [Fault; 13] = {
    use Fault::*;
    [
        Kill,
        PowerCut,
        PowerCutEverywhere,
        Stop,
        Pause,
        StuckDisk,
        ClockJump,
        Isolate,
        CutLinks,
        LoseFrames,
        DamageRecord,
        LoseJournal,
        Replace,
    ]
};

impl World {
    pub(super) fn fault(&mut self) {
        if self.phase != Phase::Chaos {
            return;
        }
        self.after(1..3_000, Event::Fault);
        let (fault, count) = (FAULTS[self.rng.random_range(0..FAULTS.len())], self.hosts.len());
        let (n, until) = (self.rng.random_range(0..count), self.now + self.rng.random_range(10..4_000));
        let is_loss = matches!(fault, Fault::DamageRecord | Fault::LoseJournal | Fault::Replace);
        // A node may give up its vote when it stops. It has forgotten that at its start, and lacks what another one did alone.
        let has_one_disk = count == 1 || !self.hosts.iter().all(|host| host.is_ready(self.now));
        if is_loss && (has_one_disk || self.has_rot || self.is_pair || !self.is_healthy()) {
            return;
        }
        self.trace(format_args!("n{n} {fault:?} until {until}"));
        self.history.counts.faults += 1;
        let host = &mut self.hosts[n];
        match fault {
            Fault::Kill => self.kill(n),
            Fault::PowerCut => self.cut_power(n),
            Fault::PowerCutEverywhere => (0..count).for_each(|n| self.cut_power(n)),
            Fault::Stop => self.stop(n),
            Fault::Pause => {
                host.paused_until = until;
                self.at(until, Event::Input(n, Input::Wake));
            }
            Fault::StuckDisk => host.disk.busy_until = host.disk.busy_until.max(until),
            Fault::ClockJump => host.epoch = host.epoch + self.rng.random_range(0..600_000) - 300_000,
            Fault::Isolate | Fault::CutLinks => {
                let links = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
                let is_cut = |(from, to): &_| {
                    if let Fault::Isolate = fault {
                        *from == n || *to == n
                    } else {
                        self.rng.random_ratio(1, 3)
                    }
                };
                self.cuts = links.filter(is_cut).collect();
                self.update_views(500..2_500);
                self.after(10..7_000, Event::Heal);
            }
            Fault::LoseFrames => {
                self.loss = 0.15;
                self.at(until, Event::Heal);
            }
            Fault::DamageRecord => {
                let number = host.disk.records.keys().copied().choose(&mut self.rng).unwrap_or(0);
                host.disk.lose_record(number);
                let old = self.rng.random_range(0..=host.disk.collected);
                host.disk.erase(old..host.disk.collected);
                self.has_rot = true;
                host.disk.is_torn |= host.disk.records.range(number..).next().is_none();
            }
            Fault::LoseJournal => host.disk = Disk::default(),
            Fault::Replace => {
                host.disk = Disk::default();
                self.gone.push(std::mem::replace(&mut host.key, NodeKey::of(self.rng.random())));
            }
        }
        if is_loss {
            self.kill(n);
        }
    }

    /// Random faults seldom hit the milliseconds in which one of two nodes changes its history.
    pub(super) fn aim_at(&mut self, n: usize, event: &consensus::Event) {
        use consensus::Event::{Alone, Merged, Recovered};
        let is_change = matches!(event, Alone { .. } | Merged | Recovered { .. });
        if is_change && self.is_pair && self.phase == Phase::Chaos && self.rng.random_ratio(1, 4) {
            self.trace(format_args!("n{n} is about to lose power"));
            self.history.counts.faults += 1;
            self.after(1..20, Event::PowerCut(n));
        }
    }

    /// The process ends when the others can do without it.
    pub(super) fn stop(&mut self, n: usize) {
        if let Some(process) = &mut self.hosts[n].process {
            process.shard.drain(Now(self.now), &mut process.io);
            process.is_stopping = true;
        }
    }

    /// Any of the unsynced records may have reached the disk, or a part of one.
    pub(super) fn cut_power(&mut self, n: usize) {
        let disk = &mut self.hosts[n].disk;
        for address in disk.records.range(disk.synced..).map(|(address, _)| *address).collect::<Vec<_>>() {
            let fate = self.rng.random_range(0..6);
            disk.is_torn |= fate == 0;
            if fate < 4 {
                disk.lose_record(address);
            }
        }
        self.kill(n);
    }

    pub(super) fn heal(&mut self) {
        self.trace(format_args!("the network heals"));
        (self.cuts, self.loss) = Default::default();
        self.update_views(1..500);
    }

    pub(super) fn end_faults(&mut self) {
        self.phase = Phase::Healing;
        self.heal();
        for n in 0..self.hosts.len() {
            if self.hosts[n].process.as_ref().is_some_and(|process| process.is_stopping) {
                self.kill(n);
            }
            self.start(n);
        }
        let until = self.hosts.iter().map(|host| host.paused_until.max(host.disk.busy_until)).max();
        self.run_for(until.unwrap_or(0).saturating_sub(self.now) + 1_500);
    }
}
