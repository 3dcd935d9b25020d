//! New streams between nodes: dials and handshakes.

use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, Handshake, HandshakeIdentity, HandshakeProgress, Peer};
use cluster::{Cause, DialId, Identity, LinkId, NodeId, NodeName};
use rand::RngExt;

use super::World;
use crate::lanes::LaneId;
use crate::network::{End, Role};
use crate::shard_io::ShardMessage;

/// Time until a dial fails that gets no answer, in milliseconds.
const DIAL_LIMIT: u64 = 3_000;
/// Interval at which TCP repeats an unanswered SYN, in milliseconds.
const SYN_INTERVAL: u64 = 1_000;

/// The result of a handshake.
struct Handshaken {
    /// The host that was dialled.
    to: usize,
    /// The dialled node, as the dialling one sees it.
    dialled: Peer,
    /// The dialling node, as the dialled one sees it.
    dialling: Peer,
}

impl World {
    pub fn dial_link(&mut self, host: usize, dial: DialId, name: NodeName) {
        self.dial(host, name, ConnectionPurpose::Control, 0, move |world, result| match result {
            Err(cause) => {
                _ = world.control(host, |it| it.input(|node, now, fx| node.dial_failed(dial, cause, now, fx)))
            }
            Ok(Handshaken { to, dialled, dialling }) => {
                let link = LinkId(world.new_stream([(host, Role::Control), (to, Role::Control)]));
                for (host, dial, mut peer) in [(host, Some(dial), dialled), (to, None, dialling)] {
                    // The simulated handshake has no TLS.
                    peer.capabilities |= cluster::bus::handshake::ENCRYPTS;
                    world.control(host, |it| it.input(|node, now, fx| node.link_up(link, dial, &peer, now, fx)));
                }
            }
        });
    }

    pub fn dial_lane(&mut self, host: usize, node: NodeId, name: NodeName, shard: usize, pause: Duration) {
        let (lane, pause) = (shard as u16, pause.as_millis() as u64);
        self.dial(host, name, ConnectionPurpose::Data(lane), pause, move |world, result| match result {
            Ok(it) if it.dialled.id == node => world.connect_lane((host, &it.dialling), (it.to, &it.dialled), lane),
            _ => _ = world.control(host, |control| control.lane_failed(node, shard)),
        });
    }

    pub fn dial_reverse_lane(&mut self, host: usize, node: NodeId, name: NodeName, lane: u16) {
        self.dial(host, name, ConnectionPurpose::Reverse(lane), 0, move |world, result| {
            world.control(host, |control| control.reverse_lane_dialled(node, lane));
            if let Ok(it) = result {
                world.connect_lane((it.to, &it.dialled), (host, &it.dialling), lane);
            }
        });
    }

    /// Offers the two ends of a new stream to the control machines, which pass them to their shards or close them.
    fn connect_lane(&mut self, (from, sender): (usize, &Peer), (to, receiver): (usize, &Peer), lane: u16) {
        let shard = usize::from(lane);
        let outgoing = self.control(from, |control| control.lane_connected(receiver.id, shard)).flatten();
        let (target, incoming) = self.control(to, |control| control.accept_lane(sender.id, lane)).flatten().unzip();
        let target = target.unwrap_or(0);
        let stream = self.new_stream([(from, Role::Lane(shard)), (to, Role::Lane(target))]);
        let ends = [(from, shard, outgoing, None, receiver), (to, target, incoming, Some((sender.id, lane)), sender)];
        for (host, shard, peer, from, other) in ends {
            let (Some(peer), Some(process)) = (peer, &mut self.hosts[host].process) else {
                self.close(stream, host);
                continue;
            };
            process.workers[shard].io.lanes.unread.insert(stream, Vec::new());
            let message = ShardMessage::Lane(LaneId { peer, from }, other.incarnation, stream);
            self.tell_shard(host, self.shards, shard, message);
        }
    }

    fn new_stream(&mut self, ends: [(usize, Role); 2]) -> u64 {
        let stream = self.network.new_id();
        self.network.connect(stream, ends.map(|(host, role)| End { host, run: self.hosts[host].run, role }));
        stream
    }

    /// Dials a node after a pause, and passes the outcome to `then`.
    fn dial(
        &mut self,
        host: usize,
        name: NodeName,
        purpose: ConnectionPurpose,
        pause: u64,
        then: impl FnOnce(&mut World, Result<Handshaken, Cause>) + 'static,
    ) {
        let at = self.now + pause + 2 * self.network.delay(&mut self.rng);
        self.call_at(at, host, None, move |world, host| world.send_syn(host, name, purpose, DIAL_LIMIT, then));
    }

    fn send_syn(
        &mut self,
        host: usize,
        name: NodeName,
        purpose: ConnectionPurpose,
        left_ms: u64,
        then: impl FnOnce(&mut World, Result<Handshaken, Cause>) + 'static,
    ) {
        if left_ms == 0 {
            return then(self, Err(Cause::TimedOut));
        }
        if self.is_unreachable(host, &name) {
            let (at, left_ms) = (self.now + SYN_INTERVAL, left_ms - SYN_INTERVAL);
            return self.call_at(at, host, None, move |world, host| world.send_syn(host, name, purpose, left_ms, then));
        }
        let result = self.handshake(host, &name, purpose);
        let to = result.as_ref().map_or(host, |it| it.to);
        then(self, result);
        self.drain(to);
    }

    fn local(&self, host: usize) -> Option<HandshakeIdentity> {
        let process = self.hosts[host].process.as_ref()?;
        let Identity { id, name, incarnation, cluster } = process.identity();
        let cookies = vec![b"cookie".to_vec()];
        Some(HandshakeIdentity {
            id,
            name,
            incarnation,
            cluster,
            cookies,
            capabilities: control::wire_ids::CAPABILITIES,
            standing: Default::default(),
        })
    }

    /// Runs the real handshake between two nodes, without delay.
    fn handshake(&mut self, from: usize, name: &NodeName, purpose: ConnectionPurpose) -> Result<Handshaken, Cause> {
        let to = self.hosts.iter().position(|host| host.name == *name).ok_or(Cause::NodeDown)?;
        let (ours, theirs) = (self.local(from), self.local(to));
        let (Some(ours), Some(theirs)) = (ours, theirs) else { return Err(Cause::NodeDown) };
        let (mut there, mut back) = (Vec::new(), Vec::new());
        let nonces: [[u8; 32]; 2] = [self.rng.random(), self.rng.random()];
        let (a_now, b_now) = (self.clock(from), self.clock(to));
        let mut a = Handshake::dial(ours, name.clone(), purpose, nonces[0], a_now, &mut there);
        let mut b = Handshake::accept(theirs, nonces[1], b_now);
        let mut by_b = b.receive(&there, &mut back);
        loop {
            there.clear();
            let by_a = a.receive(&std::mem::take(&mut back), &mut there);
            match (by_a, &by_b) {
                (HandshakeProgress::Done { peer: dialled, .. }, HandshakeProgress::Done { peer: dialling, .. }) => {
                    return Ok(Handshaken { to, dialled, dialling: dialling.clone() });
                }
                (HandshakeProgress::Close(cause), _) => return Err(cause),
                _ => by_b = b.receive(&there, &mut back),
            }
        }
    }

    /// True if a dial gets no answer, not even a refusal.
    fn is_unreachable(&self, from: usize, name: &NodeName) -> bool {
        let to = self.hosts.iter().position(|host| host.name == *name);
        to.is_some_and(|to| {
            let host = &self.hosts[to];
            self.network.is_cut(from, to) || host.has_no_power || host.paused_until > self.now
        })
    }
}
