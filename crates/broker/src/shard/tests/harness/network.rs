//! The way of frames, claims and handoffs from machine to machine, and what happens to them in a network split.

use std::sync::Arc;

use cluster::Stamp;
use model::Destination;
use model::routing::routes::Change;
use mqtt::{Now, Reason};

use super::{Harness, peer};
use crate::sessions::handoff::registry::AbsenceReason;

impl Harness {
    /// Splits the network: nodes on different sides count as out of reach. Everything that was in flight is delivered before.
    pub fn split(&mut self, sides: &[usize]) {
        self.settle();
        self.separate(sides);
        self.settle();
    }

    /// Splits the network while messages are in flight.
    pub fn separate(&mut self, sides: &[usize]) {
        self.separate_as(sides, AbsenceReason::OutOfReach);
    }

    /// Splits the network; nodes on different sides count as ended or out of reach.
    pub fn separate_as(&mut self, sides: &[usize], absence: AbsenceReason) {
        self.sides = sides.to_vec();
        for (node, other) in self.pairs().filter(|(node, other)| sides[*node] != sides[*other]) {
            self.mask(node, other, absence);
        }
    }

    /// Ends the split. Frames that have waited are delivered before the claims, or after them.
    pub fn heal(&mut self, frames_first: bool) {
        self.sides.fill(0);
        self.pairs().for_each(|(node, other)| self.unmask(node, other));
        if frames_first {
            self.deliver_late_forwards();
        }
        self.deliver_late();
        for m in &mut self.machines {
            (0..self.sides.len())
                .for_each(|other| m.shard.handoff().handle_peer_claims_known(peer(other), &mut m.driver));
        }
        self.settle();
    }

    /// Each node with each other one.
    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.sides.len();
        (0..nodes).flat_map(move |a| (0..nodes).map(move |b| (a, b))).filter(|(a, b)| a != b)
    }

    /// The positions of a node's machines.
    fn machines_of(&self, node: usize) -> std::ops::Range<usize> {
        let shards = self.machines.len() / self.sides.len();
        node * shards..(node + 1) * shards
    }

    /// Tells a node that another one is down.
    fn mask(&mut self, node: usize, other: usize, absence: AbsenceReason) {
        let (destination, now) = (peer(other), Now(self.now));
        let (own, others) = (self.machines_of(node), self.machines_of(other));
        let was_up = self.masked.insert((node, other), absence).is_none();
        self.exclusive[node].mark_unreachable(destination);
        self.late_handoffs.retain(|(from, to, _)| !(own.contains(from) && others.contains(to)));
        for at in own {
            let m = &mut self.machines[at];
            if absence == AbsenceReason::OutOfReach {
                m.driver.interest.apply(&Change::OutOfReach { destination });
                let filters = m.lasting.values().flatten().map(|filter| Arc::from(filter.as_str()));
                self.holders[node].begin_absence(destination, filters.collect::<Vec<_>>().iter(), now);
            } else {
                m.driver.interest.apply(&Change::Mask { destination });
                self.holders[node].end_absence(destination);
            }
            m.shard.handle_peer_down(destination, absence, now, &mut m.driver);
            for (from, to, frame) in self.late_forwards.iter().filter(|_| was_up) {
                if *from == at && others.contains(to) && crate::frame_has_picks(frame) {
                    m.shard.redispatch_unacked_frame(destination, frame, &mut m.driver);
                }
            }
        }
    }

    /// Tells a node that another one is up, if it counts that as down.
    fn unmask(&mut self, node: usize, other: usize) {
        if self.masked.remove(&(node, other)).is_none() {
            return;
        }
        let (destination, own) = (peer(other), self.machines_of(node));
        self.holders[node].end_absence(destination);
        self.decide(node, |exclusive, out| exclusive.mark_reachable(destination, out));
        for m in &mut self.machines[own] {
            m.driver.interest.apply(&Change::Unmask { destination });
            m.shard.handle_peer_back(destination, 0, Now(self.now), &mut m.driver);
        }
    }

    pub(super) fn are_separated(&self, a: usize, b: usize) -> bool {
        self.sides[self.machines[a].node] != self.sides[self.machines[b].node]
    }

    /// Delivers everything that has waited for a split which is over.
    fn deliver_late(&mut self) {
        for (from, to, client, stamp) in std::mem::take(&mut self.late_claims) {
            self.send_claim(from, to, &client, stamp);
        }
        for (from, to, bytes) in std::mem::take(&mut self.late_handoffs) {
            self.send_handoff(from, to, bytes);
        }
        self.deliver_late_forwards();
    }

    fn deliver_late_forwards(&mut self) {
        for (from, to, bytes) in std::mem::take(&mut self.late_forwards) {
            self.forward(from, to, bytes);
        }
    }

    fn send_claim(&mut self, from: usize, to: usize, client: &str, stamp: Option<Stamp>) {
        if self.are_separated(from, to) {
            return self.late_claims.push((from, to, client.to_owned(), stamp));
        }
        let (peer, now) = (self.destination(to, from), Now(self.now));
        let m = &mut self.machines[to];
        match stamp {
            Some(stamp) => m.shard.handle_peer_claim(peer, &client.into(), stamp, now, &mut m.driver),
            None => m.shard.handoff().handle_peer_release(peer, client, now, &m.driver),
        }
    }

    /// A handoff survives a split only until its sender counts the peer as down.
    fn send_handoff(&mut self, from: usize, to: usize, bytes: Vec<u8>) {
        let pair = (self.machines[from].node, self.machines[to].node);
        if self.are_separated(from, to) {
            self.late_handoffs.extend((!self.masked.contains_key(&pair)).then_some((from, to, bytes)));
        } else if self.machines[to].up {
            let (back, m) = (self.destination(to, from), &mut self.machines[to]);
            m.shard.handle_handoff(back, &bytes, Now(self.now), &mut m.driver);
        }
    }

    fn forward(&mut self, from: usize, to: usize, bytes: Vec<u8>) {
        if self.are_separated(from, to) {
            return self.late_forwards.push((from, to, bytes));
        }
        let (back, m) = (self.destination(to, from), &mut self.machines[to]);
        m.shard.handle_forwarded(back, &bytes, &mut m.driver);
    }

    pub fn destination(&self, from: usize, to: usize) -> Destination {
        let (from, to) = (&self.machines[from], &self.machines[to]);
        if from.node == to.node { Destination::shard(to.number) } else { Destination::peer(to.node as u16) }
    }

    /// The machine of a destination; for a peer that of its first shard.
    fn machine(&self, from: usize, destination: Destination) -> usize {
        let node = if destination.is_peer() { usize::from(destination.number()) } else { self.machines[from].node };
        let number = if destination.is_peer() { 0 } else { destination.number() };
        self.machines.iter().position(|m| m.node == node && m.number == number).unwrap()
    }

    /// The home of a client id on a node. Its last byte decides.
    fn home(&self, node: usize, client: &str) -> usize {
        let machines = self.machines_of(node);
        machines.start + client.bytes().last().map_or(0, usize::from) % machines.len()
    }

    /// Delivers everything once. Returns false if nothing was in flight.
    pub(super) fn step(&mut self) -> bool {
        let now = Now(self.now);
        let mut moved = self.step_exclusive();
        self.step_holders();
        for from in 0..self.machines.len() {
            let m = &mut self.machines[from];
            while let Some((_, ticket)) = m.driver.tickets.pop_front() {
                m.shard.on_routes_synced(ticket, now, &mut m.driver);
                moved = true;
            }
            while let Some(ticket) = m.driver.stored.pop_front() {
                m.shard.on_hold_released(ticket, Reason::Success, now, &mut m.driver);
                moved = true;
            }
            moved |= !self.cut && self.send_all(from);
        }
        moved
    }

    fn send_all(&mut self, from: usize) -> bool {
        let (node, mut moved) = (self.machines[from].node, false);
        while let Some((client, stamp)) = self.machines[from].driver.claims.pop_front() {
            moved = true;
            for other in (0..self.sides.len()).filter(|other| *other != node) {
                self.send_claim(from, self.home(other, &client), &client, stamp);
            }
        }
        while let Some((destination, bytes)) = self.machines[from].driver.handoffs.pop_front() {
            moved = true;
            let other = self.machines[self.machine(from, destination)].node;
            self.send_handoff(from, self.home(other, crate::handoff_client_id(&bytes).unwrap()), bytes);
        }
        while let Some((destination, bytes)) = self.machines[from].driver.forwards.pop_front() {
            moved = true;
            self.forward(from, self.machine(from, destination), bytes);
        }
        moved
    }
}
