//! The part of `cluster::Node` that stories need: who is a member, and when a node counts another one as up or down.

use std::collections::BTreeMap;

use consensus::{MemberState, NodeKey};
use mqtt::Now;

use super::super::{Harness, peer};
use super::host::Phase;
use super::world::World;
use crate::sessions::handoff::registry::AbsenceReason;

/// Milliseconds after which a silent node counts as down. A node whose process has ended does so at once, as its host refuses
/// connections.
pub const SILENT_MS: u64 = 2_000;

/// The other nodes as one process knows them.
#[derive(Default)]
pub(super) struct Links {
    /// The run of each node whose tables it has.
    met: BTreeMap<usize, u64>,
    silent_since: BTreeMap<usize, u64>,
    /// As the replica has it.
    view: Option<Vec<(NodeKey, MemberState)>>,
}

/// A frame between two replicas.
pub(super) struct Frame {
    pub from: usize,
    pub to: usize,
    bytes: Vec<u8>,
}

impl World {
    /// Tells all nodes what they can know by now of the others.
    pub fn update_links(&mut self) {
        let hosts = &self.hosts;
        let side = |node: usize| {
            let is_near = |other: &usize| {
                let (a, b) = (&hosts[node], &hosts[*other]);
                a.is_active() && b.is_active() && (a.cluster, a.side) == (b.cluster, b.side)
            };
            (0..node).find(is_near).unwrap_or(node)
        };
        let sides: Vec<usize> = (0..hosts.len()).map(side).collect();
        let has_changed = std::mem::replace(&mut self.harness.sides, sides) != self.harness.sides;
        if has_changed {
            self.harness.spread_routes();
        }
        for (node, other) in self.harness.pairs() {
            if self.harness.sides[node] == self.harness.sides[other] {
                self.reach(node, other);
            } else if self.hosts[node].is_active() {
                self.miss(node, other);
            }
        }
        if has_changed {
            self.harness.deliver_late();
        }
        (0..self.hosts.len()).for_each(|node| self.update_view(node));
    }

    fn reach(&mut self, node: usize, other: usize) {
        let (run, links) = (self.hosts[other].run, &mut self.hosts[node].links);
        links.silent_since.remove(&other);
        if links.met.insert(other, run) != Some(run) {
            self.harness.introduce(node, other);
        } else if self.harness.masked.contains_key(&(node, other)) {
            for at in self.harness.machines_of(other) {
                let m = &mut self.harness.machines[at];
                m.shard.resend_requests_to_peer(peer(node), &mut m.driver);
            }
        }
        self.harness.unmask(node, other);
        self.hosts[other].is_cleaned = false;
    }

    fn miss(&mut self, node: usize, other: usize) {
        let (now, own, missed) = (self.harness.now, &self.hosts[node], &self.hosts[other]);
        let has_ended = own.cluster != missed.cluster || (missed.phase == Phase::Down && own.side == missed.side);
        let since = *self.hosts[node].links.silent_since.entry(other).or_insert(now);
        let absence = match self.harness.masked.get(&(node, other)) {
            None | Some(AbsenceReason::OutOfReach) if has_ended => AbsenceReason::Ended,
            None if now >= since + SILENT_MS => AbsenceReason::OutOfReach,
            _ => return,
        };
        self.frames.retain(|frame| (frame.from, frame.to) != (node, other));
        self.harness.mask(node, other, absence);
    }

    fn update_view(&mut self, node: usize) {
        let own = &self.hosts[node];
        let members =
            self.hosts.iter().enumerate().filter(|(other, host)| *other != node && host.cluster == own.cluster);
        let members = members.map(|(other, host)| match self.harness.masked.get(&(node, other)) {
            None => (host.key, MemberState::Running),
            Some(_) if host.is_cleaned => (host.key, MemberState::Absent),
            Some(AbsenceReason::Ended) if own.links.met.contains_key(&other) => (host.key, MemberState::Ended),
            Some(_) => (host.key, MemberState::Down),
        });
        let gone = self.gone.iter().filter(|(cluster, _)| *cluster == own.cluster);
        let view: Vec<_> = members.chain(gone.map(|(_, key)| (*key, MemberState::Gone))).collect();
        let host = &mut self.hosts[node];
        if host.is_active() && host.links.view.as_ref() != Some(&view) {
            let clock = host.clock(self.harness.now);
            host.replica_mut().set_nodes(&view, clock);
            host.links.view = Some(view);
        }
    }

    /// A frame waits for a silent node until its sender counts that as down.
    pub fn send_frame(&mut self, from: usize, key: NodeKey, bytes: Vec<u8>) {
        let to = self.hosts.iter().position(|host| host.key == key);
        if let Some(to) = to.filter(|to| !self.harness.masked.contains_key(&(from, *to))) {
            self.frames.push(Frame { from, to, bytes });
        }
    }

    /// Returns whether any frame has arrived.
    pub fn deliver_frames(&mut self) -> bool {
        let (sides, mut moved) = (&self.harness.sides, false);
        let arrives =
            |it: &mut Frame| sides[it.from] == sides[it.to] && !self.delayed_links.contains(&(it.from, it.to));
        for Frame { from, to, bytes } in self.frames.extract_if(.., arrives) {
            let (key, clock) = (self.hosts[from].key, self.hosts[to].clock(self.harness.now));
            self.hosts[to].replica_mut().receive(key, &bytes.into(), clock);
            moved = true;
        }
        moved
    }
}

impl Harness {
    /// Replaces a node's copy of the tables of another one, whose process it has not met before. That one still counts as down.
    fn introduce(&mut self, node: usize, other: usize) {
        let (destination, now) = (peer(other), Now(self.now));
        let (own, others) = (self.machines_of(node), self.machines_of(other));
        for m in &mut self.machines[own.clone()] {
            m.shard.handle_peer_left(destination, now, &mut m.driver);
        }
        self.mask(node, other, AbsenceReason::Ended);
        self.late_claims.retain(|(from, to, ..)| !(others.contains(from) && own.contains(to)));
        for from in others {
            for (client, stamp) in self.machines[from].claimed.clone() {
                self.send_claim(from, self.home(node, &client), &client, Some(stamp));
            }
        }

        let (mut holders, mut filters) = (Vec::new(), Vec::new());
        self.holders[other].visit_own_entries(None, &mut collect_into(&mut holders));
        self.exclusive[other].visit_own_entries(None, &mut collect_into(&mut filters));
        self.announcements.retain(|(from, to, _)| (*from, *to) != (other, node));
        self.holders[node].remove_peer(destination);
        self.holders[node].set_node_key(destination, other as u64 + 1);
        holders
            .iter()
            .for_each(|(key, value)| self.holders[node].update_peer_entry(destination, key, Some(value), now));
        self.holders[node].finish_peer_snapshot(destination);
        self.exclusive[node].remove_peer(destination);
        for (filter, value) in filters {
            let filter = String::from_utf8_lossy(&filter).into();
            self.decide(node, |exclusive, out| exclusive.update_peer_claim(destination, &filter, Some(&value), out));
        }
    }
}

fn collect_into(entries: &mut Vec<(Vec<u8>, Vec<u8>)>) -> impl FnMut(&[u8], &[u8]) -> bool {
    |key, value| {
        entries.push((key.to_vec(), value.to_vec()));
        true
    }
}
