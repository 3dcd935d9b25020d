//! The start and the end of a node's process, and its move to another cluster. The steps of a stop are those of
//! `server/run/stopping.rs`.

use std::sync::Arc;

use consensus::{Fork, NodeKey, Setup, Uptime};
use mqtt::Now;

use super::super::{Machine, peer};
use super::host::Phase;
use super::world::World;
use crate::StoredSessions;
use crate::effects::Completion;
use crate::replica::{Recoveries, Replicas, Sessions};
use crate::sessions::handoff::registry::AbsenceReason;
use crate::{EvictionOptions, RemainingClientCounts};

/// Milliseconds after which a node that stops gives up on the sessions and wills that no other node takes.
const PATIENCE_MS: u64 = 5_000;

/// The key of the node with this number. The first node founds the Raft log, as it has the lowest key.
pub(super) fn key(number: usize) -> NodeKey {
    NodeKey::from_uuid(((number as u128 + 1) << 96).to_be_bytes())
}

impl World {
    pub fn start(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        assert!(host.phase == Phase::Down, "a node starts only when it is down");
        (host.phase, host.config) = (Phase::Serving, host.next_config.clone());
        self.renew_machines(node);
        let (shards, seed) = (self.harness.machines_of(node).len(), self.next_seed());
        let disk = &mut self.hosts[node].disk;
        let mut recovery = disk.journals.recover(shards, seed);
        for (journal, fork) in &mut disk.set_aside {
            recovery.salvage(journal.recover(shards, seed), *fork);
        }
        self.begin_replica(node, recovery);
    }

    /// Gives a node new shards, with the retained messages and the stored sessions of the last ones.
    fn renew_machines(&mut self, node: usize) {
        let (nodes, now) = (self.hosts.len(), self.harness.now);
        (self.harness.exclusive[node], self.harness.holders[node]) = Default::default();
        for at in self.harness.machines_of(node) {
            let (seed, host, m) = (self.next_seed(), &self.hosts[node], &mut self.harness.machines[at]);
            let old = std::mem::replace(m, Machine::new(node, m.number, nodes, seed, &host.config.of_shards()));
            host.config.rules.iter().for_each(|rules| m.shard.set_access(Box::new(rules.clone())));
            let driver = &mut m.driver;
            (driver.retained, driver.stamps, driver.epoch) =
                (old.driver.retained, old.driver.stamps, host.clock(now).unix);
            (driver.disk, driver.unsynced, driver.delayed_max) = (Completion::Later, Some(Vec::new()), usize::MAX);
            let mut stored = StoredSessions::default();
            assert!(old.log.iter().all(|entry| stored.apply(&entry.bytes)));
            for session in stored.into_sessions() {
                m.shard.restore_session(session, Arc::new(host.config.zone.clone()), Now(now), &mut m.driver);
            }
        }
        self.harness.spread_routes();
        (0..nodes)
            .filter(|other| *other != node)
            .for_each(|other| self.harness.mask(node, other, AbsenceReason::Ended));
    }

    fn begin_replica(&mut self, node: usize, recovery: Recoveries) {
        let (seed, host) = (self.next_seed(), &mut self.hosts[node]);
        (host.run, host.links, host.importing) = (host.run + 1, Default::default(), 0);
        host.delayed.begin_anew();
        let setup = Setup {
            node: host.key,
            run: host.run,
            seed,
            is_wanted: host.config.is_quorum(),
            voters: host.config.voters,
            rack: host.config.rack.map(consensus::Rack::from_name),
            log_bytes: host.config.log_bytes,
            slice: host.config.slice,
            move_rate: host.config.move_rate,
            alone_after: host.config.alone_after_ms,
            is_placed: false,
            pace_ms: consensus::PACE_MS,
            rules: Sessions::RULES,
            uptime: Uptime { boot: node as u64 + 1, ms: 0 },
        };
        let mut replicas = Replicas::new(setup, recovery, host.clock(self.harness.now));
        replicas.set_wants_division(host.config.is_divided());
        host.replica = Some(replicas);
        host.give_acl_to_replica();
    }

    /// Ends the process at once.
    pub fn kill(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        (host.phase, host.is_frozen, host.replica, host.wake_at) = (Phase::Down, false, None, None);
        host.disk.drop_jobs();
        self.sockets.close_all(self.harness.machines_of(node));
        self.drop_frames(node);
    }

    fn drop_frames(&mut self, node: usize) {
        let own = self.harness.machines_of(node);
        self.frames.retain(|frame| frame.from != node && frame.to != node);
        for late in [&mut self.harness.late_forwards, &mut self.harness.late_handoffs] {
            late.retain(|(from, to, _)| !own.contains(from) && !own.contains(to));
        }
    }

    pub fn begin_stop(&mut self, node: usize) {
        let (now, host) = (self.harness.now, &mut self.hosts[node]);
        host.phase = Phase::HandingOver { until: now + PATIENCE_MS };
        self.is_dispensable(node);
    }

    /// Tells the replica that its node is about to go. Returns true if the other nodes can do without it.
    pub fn is_dispensable(&mut self, node: usize) -> bool {
        let clock = self.hosts[node].clock(self.harness.now);
        self.hosts[node].replica_mut().set_stopping(true, clock)
    }

    /// Tells the replicas that their node is about to leave. Returns true if they have moved to the other nodes.
    pub fn has_moved_out(&mut self, node: usize) -> bool {
        let clock = self.hosts[node].clock(self.harness.now);
        self.hosts[node].replica_mut().set_leaving(true, clock)
    }

    /// Does the next step of a node that stops.
    pub fn continue_stop(&mut self, node: usize) {
        let now = Now(self.harness.now);
        let phase = self.hosts[node].phase;
        match phase {
            Phase::HandingOver { until } if now.0 >= until || !self.hand_over(node) => {
                self.hosts[node].phase = Phase::Drained;
                self.each_machine(node, |m| m.shard.drain(now, &mut m.driver));
            }
            Phase::Drained if self.is_dispensable(node) => self.kill(node),
            _ => {}
        }
    }

    /// Sends clients, wills and sessions to the nodes that stay. Returns false if there are none of either.
    fn hand_over(&mut self, node: usize) -> bool {
        let stays = |other: &usize| {
            *other != node
                && self.hosts[*other].phase == Phase::Serving
                && !self.harness.masked.contains_key(&(node, *other))
        };
        let recipients: Vec<_> = (0..self.hosts.len()).filter(stays).map(peer).collect();
        let will_grace_secs = self.hosts[node].config.stop_will_delay_secs;
        let eviction = EvictionOptions { is_stop: true, server_reference: None, will_grace_secs };
        let (now, mut has_work) = (Now(self.harness.now), false);
        self.each_machine(node, |Machine { shard, driver, .. }| {
            if recipients.is_empty() || shard.remaining_client_counts() == RemainingClientCounts::default() {
                return;
            }
            has_work = true;
            shard.evict_clients(usize::MAX, &eviction, now, driver);
            shard.pass_on_wills(&recipients, now, driver);
            if shard.continue_session_push(usize::MAX, now, driver).is_none() {
                shard.begin_session_push(shard.remaining_client_counts().sessions as usize, recipients.clone());
            }
        });
        has_work
    }

    /// Empties a running node, which goes on under a new key as a member of that cluster, or else of its own. It takes its
    /// replicated sessions along into another cluster.
    pub fn change_cluster(&mut self, node: usize, joined: Option<usize>) {
        let now = Now(self.harness.now);
        self.each_machine(node, |m| {
            m.shard.wipe(now, &mut m.driver);
            m.driver.retained.wipe();
        });
        self.settle();
        let replica = self.hosts[node].replica.take().expect("the node runs");
        let (recovery, output) = replica.wipe(joined.map(|_| Fork::default()));
        self.carry_out(node, output);
        self.hosts[node].disk.finish_wipe();
        self.expel(node, joined);
        self.begin_replica(node, recovery);
    }

    /// Ends the membership of a node for good.
    pub fn expel(&mut self, node: usize, joined: Option<usize>) {
        let (unused, host) = (self.hosts.len() + self.gone.len(), &mut self.hosts[node]);
        self.gone.push((host.cluster, host.key));
        (host.cluster, host.key) = (joined.unwrap_or(unused), key(unused));
        self.drop_frames(node);
    }
}
