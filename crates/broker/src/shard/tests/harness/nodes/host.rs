//! One node beside its shards: its replica, its disk and its clock. The turns are those of `node/shard/worker/replicating.rs`.

use std::sync::Arc;

use consensus::{Blob, Capacity, Effect, Event, JournalRead, NodeKey};
use mqtt::{Now, Reason};

use super::config::Config;
use super::delayed::Delayed;
use super::disk::{Answer, Disk, Job, Waiter};
use super::links::Links;
use super::world::World;
use crate::Drops;
use crate::replica::notice::{AttachAnswer, Notice};
use crate::replica::{Recoveries, Replicas, ReplicasOutput, SeatTurn, SessionGroup};
use crate::routing::routes::Change;

/// The wall clock at the time 0.
const EPOCH: u64 = 1_700_000_000_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    Down,
    Serving,
    /// It stops, and gives its clients and sessions to other nodes until this time at most.
    HandingOver {
        until: u64,
    },
    /// It stops, and waits until the voters can do without it.
    Drained,
}

pub(super) struct Host {
    pub key: NodeKey,
    /// The nodes with the same number are the members of one cluster.
    pub cluster: usize,
    /// The nodes with the same number reach each other.
    pub side: usize,
    /// The other members have cleaned it away, as `cluster.autoclean` does.
    pub is_cleaned: bool,
    /// The settings of its process, and those of the next one.
    pub config: Config,
    pub next_config: Config,
    pub phase: Phase,
    /// Its process gets no turns, as after SIGSTOP.
    pub is_frozen: bool,
    /// Grows with each start and each change of its cluster.
    pub run: u64,
    pub clock_ahead_ms: u64,
    pub loses_ask_again: bool,
    /// See [`Capacity::backlog_max`]. Twice as much is all the memory.
    pub backlog_max: Option<u64>,
    pub memory_reserve: u64,
    pub disk: Disk,
    pub links: Links,
    pub delayed: Delayed,
    /// `None` while it is down.
    pub replica: Option<Replicas>,
    /// The time of the replica's next turn.
    pub wake_at: Option<u64>,
    /// The route changes that its shards get only from `routes_at` on, as with a busy control thread.
    pub late_routes: Vec<Change>,
    pub routes_at: u64,
    /// Proposals of an import that are not applied yet.
    pub importing: usize,
    /// All events of its replicas, and the drops that a story has asked for.
    pub events: Vec<(SessionGroup, Event)>,
    pub drops: Drops,
}

impl Host {
    pub fn give_acl_to_replica(&mut self) {
        let Some(rules) = self.config.rules.clone().filter(|_| self.config.zone.checks_deliveries()) else { return };
        let zones = [(self.config.zone.name.clone(), Arc::new(self.config.zone.clone()))].into();
        self.replica_mut().set_zones(&zones);
        self.replica_mut().set_read_rule_source(Arc::new(move |who| crate::access::Access::read_rules(&rules, who)));
    }

    pub fn new(key: NodeKey, cluster: usize, config: &Config) -> Host {
        Host {
            key,
            cluster,
            side: 0,
            is_cleaned: false,
            config: config.clone(),
            next_config: config.clone(),
            phase: Phase::Down,
            is_frozen: false,
            late_routes: Vec::new(),
            routes_at: 0,
            run: 0,
            clock_ahead_ms: 0,
            loses_ask_again: false,
            backlog_max: None,
            memory_reserve: 0,
            disk: Disk::new(),
            links: Links::default(),
            delayed: Delayed::default(),
            replica: None,
            wake_at: None,
            importing: 0,
            events: Vec::new(),
            drops: Drops::default(),
        }
    }

    /// True if its process gets turns.
    pub fn is_active(&self) -> bool {
        self.phase != Phase::Down && !self.is_frozen
    }

    pub fn clock(&self, now: u64) -> consensus::Now {
        consensus::Now { at: now, unix: EPOCH + now + self.clock_ahead_ms }
    }

    /// For an input. A turn follows.
    pub fn replica_mut(&mut self) -> &mut Replicas {
        self.wake_at = Some(0);
        self.replica.as_mut().expect("the node runs")
    }

    pub fn admits_clients(&self, now: u64) -> bool {
        self.phase == Phase::Serving && self.replica.as_ref().is_some_and(|replica| replica.is_ready(self.clock(now)))
    }

    /// Proposes all of the oldest journal that was set aside, and removes it when that is applied.
    fn continue_import(&mut self, imported: usize, clock: consensus::Now) {
        if self.importing > 0 {
            self.importing -= imported;
            if self.importing == 0 {
                self.disk.imported.push(self.disk.set_aside.remove(0));
            }
            return;
        }
        let may_import = self.replica.as_ref().is_some_and(Replicas::may_import);
        let Some((mut journal, fork)) = self.disk.set_aside.first().filter(|_| may_import).cloned() else {
            return;
        };
        let mut recovery = journal.recover(1, 0);
        let diverged = recovery.final_state().diverged_since(fork);
        let replicas = self.replica.as_mut().expect("the node runs");
        let Some(surviving) = replicas.surviving_queues(&diverged.scope(), clock) else { return };
        let drafts = diverged.into_import(surviving);
        for effect in recovery.take_effects() {
            if let Effect::Append(address, record) = effect {
                journal.append(address, &record);
            }
        }
        let proposals = drafts.map(|draft| {
            let all = journal.read(&JournalRead::Bytes(draft.blobs.iter().map(Blob::range).collect()));
            let intact = draft.blobs.iter().zip(all).map(|(blob, bytes)| blob.matches(&bytes).then_some(bytes));
            (draft.finish)(intact.collect())
        });
        // The empty proposal ends an import that has no others.
        for proposal in proposals.chain([Vec::new()]) {
            self.replica_mut().import(proposal);
            self.importing += 1;
        }
    }
}

/// Each turn returns whether it has done anything.
impl World {
    /// Ends the turns of a node's shards: their requests go to the replica, and their writes to the disk.
    pub fn turn_shards(&mut self, node: usize) -> bool {
        let (now, host, mut moved) = (Now(self.harness.now), &mut self.hosts[node], false);
        for at in self.harness.machines_of(node) {
            let m = &mut self.harness.machines[at];
            while m.shard.open_next_session(now, &mut m.driver) {
                moved = true;
            }
            while let Some(batch) = m.shard.take_batch(now) {
                let clock = host.clock(now.0);
                host.replica_mut().submit(batch, clock);
            }
            m.log.extend(m.shard.take_session_changes());
            m.driver.events.clear();
            host.delayed.store.extend(m.driver.delayed.drain(..));
            let holds = m.driver.stored.drain(..).map(Waiter::Hold);
            let sessions = m.driver.unsynced.iter_mut().flat_map(|all| all.drain(..)).map(Waiter::Sessions);
            holds.chain(sessions).for_each(|waiter| host.disk.queue(Job::Store(at, waiter)));
            for conn in std::mem::take(&mut m.driver.unstored) {
                self.sockets.hold_output(conn);
                host.disk.queue(Job::Store(at, Waiter::Output(conn)));
            }
        }
        moved
    }

    pub fn turn_disk(&mut self, node: usize) -> bool {
        let (now, host) = (Now(self.harness.now), &mut self.hosts[node]);
        let (answers, clock) = (host.disk.work(now.0), host.clock(now.0));
        let moved = !answers.is_empty();
        for answer in answers {
            match answer {
                Answer::Synced(group, address) => host.replica_mut().on_synced(group, address),
                Answer::Read(group, ticket, all) => host.replica_mut().on_read_done(group, ticket, all),
                Answer::CheckpointWritten(group, ticket) => {
                    host.replica_mut().checkpoint_written(group, ticket, true, clock)
                }
                Answer::Divided => {
                    let seed = host.run << 32 | node as u64;
                    let Recoveries::Parts(parts) = host.disk.journals.recover(host.config.shards.into(), seed) else {
                        unreachable!("the disk has the journals of the parts")
                    };
                    host.replica_mut().on_divided(parts, clock);
                }
                Answer::Stored(at, waiter) => {
                    let m = &mut self.harness.machines[at];
                    match waiter {
                        Waiter::Hold(ticket) => m.shard.release_hold(ticket, Reason::Success, now, &mut m.driver),
                        Waiter::Sessions(ticket) => m.shard.on_routes_synced(ticket, now, &mut m.driver),
                        Waiter::Output(conn) => self.sockets.release_output(conn),
                    }
                }
            }
        }
        moved
    }

    pub fn turn_replica(&mut self, node: usize) -> bool {
        let (now, host) = (self.harness.now, &mut self.hosts[node]);
        if host.wake_at.is_none_or(|at| at > now) {
            return false;
        }
        let used = host.replica.as_ref().map_or(0, |replica| replica.size().backlog);
        let memory_free = host.backlog_max.map_or(u64::MAX, |max| (2 * max).saturating_sub(used));
        let capacity = Capacity {
            backlog_max: host.backlog_max,
            memory_free,
            memory_reserve: host.memory_reserve,
            ..host.disk.capacity()
        };
        let clock = host.clock(now);
        let replica = host.replica.as_mut().expect("the node runs");
        replica.set_capacity(capacity);
        host.disk.journals.iter().for_each(|(group, journal)| replica.set_journal_state(group, journal.size(), true));
        // Every second node runs its groups as a driver with threads does, which may end them in any order.
        let backwards = |turns: Vec<SeatTurn>| {
            let mut turns: Vec<SeatTurn> = turns.into_iter().rev().collect();
            turns.iter_mut().for_each(SeatTurn::run);
            turns
        };
        let mut output = if node.is_multiple_of(2) { replica.turn(clock) } else { replica.turn_with(clock, backwards) };
        // Work that takes several turns takes time too.
        host.wake_at = replica.wake_at(clock).map(|at| at.max(now + 1));
        host.late_routes.append(&mut output.routes);
        if now >= host.routes_at {
            output.routes = std::mem::take(&mut host.late_routes);
        }
        if !output.routes.is_empty() {
            host.replica_mut().on_routes_visible();
        }
        host.continue_import(output.imported, clock);
        self.carry_out(node, output);
        true
    }

    pub fn carry_out(&mut self, node: usize, output: ReplicasOutput) {
        let ReplicasOutput { effects, notices, routes, layout, .. } = output;
        for (group, effect) in effects.into_iter().flat_map(|(group, all)| all.into_iter().map(move |one| (group, one)))
        {
            match effect {
                Effect::Send(key, frame) => self.send_frame(node, key, frame),
                Effect::Event(event) => self.hosts[node].events.push((group, event)),
                other => self.hosts[node].disk.queue(Job::Journal(group, other)),
            }
        }
        layout.into_iter().for_each(|change| self.hosts[node].disk.queue(Job::Layout(change)));
        let (now, own) = (Now(self.harness.now), self.harness.machines_of(node));
        let machines = &mut self.harness.machines[own];
        for (shard, mut notices) in notices {
            let is_ask_again = |notice: &Notice| matches!(notice, Notice::Answer(_, AttachAnswer::AskAgain { .. }));
            notices.list.retain(|notice| !(self.hosts[node].loses_ask_again && is_ask_again(notice)));
            let m = &mut machines[shard];
            m.shard.receive_notices(notices, now, &mut m.driver);
        }
        for m in machines {
            routes.iter().for_each(|change| m.driver.interest.apply(change));
        }
    }
}
