//! Streams between nodes: dials, handshakes, arriving segments, and the end of a stream.

use broker::routing::routes::Destination;
use cluster::bus::handshake::{ConnectionPurpose, Handshake, HandshakeIdentity, HandshakeProgress, Peer};
use cluster::bus::lane::Lane;
use cluster::{Cause, DialId, Identity, LinkId, NodeName, Now};
use rand::RngExt;

use super::{EPOCH, Event, World};
use crate::network::{End, InFlight, Role, Segment, Stream};
use crate::process::Process;
use crate::shard_io::{Frames, LANE_LIMITS, LaneIn};

/// Time until a dial fails that gets no answer, in milliseconds.
const DIAL_LIMIT: u64 = 3_000;
/// Pause before a data lane is dialled again, in milliseconds.
const LANE_RETRY: u64 = 200;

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
    /// Breaks the streams between the pairs of hosts that `hit` selects. Segments in flight are lost.
    pub fn break_streams_between(&mut self, hit: impl Fn(usize, usize) -> bool) {
        let hit = |stream: &Stream| hit(stream.ends[0].host, stream.ends[1].host);
        let streams: Vec<_> = self.network.streams.iter().filter(|(_, s)| hit(s)).map(|(id, _)| *id).collect();
        self.break_streams(&streams);
    }

    /// Returns the streams with such an end.
    pub(super) fn streams_with(&self, hit: impl Fn(&End) -> bool) -> Vec<u64> {
        self.network.streams.iter().filter(|(_, s)| s.ends.iter().any(&hit)).map(|(id, _)| *id).collect()
    }

    pub(super) fn break_streams(&mut self, streams: &[u64]) {
        for id in streams {
            let Some(stream) = self.network.streams.remove(id) else { continue };
            for end in stream.ends {
                let delay = self.network.delay(&mut self.rng);
                self.push(self.now + delay, Event::Broken { end });
            }
        }
    }

    /// Ends all cuts of the network.
    pub fn end_cuts(&mut self) {
        if !self.network.cuts.is_empty() {
            self.disturb("all cuts end".into());
            self.network.cuts.clear();
            let sent = self.network.release(self.now, &mut self.rng);
            for InFlight { at, stream, to, segment } in sent {
                self.push(at, Event::Arrive { stream, to, segment });
            }
        }
    }

    /// Sends a segment to end `to` of a stream.
    pub(super) fn send(&mut self, stream: u64, to: usize, segment: Segment) {
        let sent = self.network.send(stream, to, segment, self.now, &mut self.rng);
        if let Some(InFlight { at, stream, to, segment }) = sent {
            self.push(at, Event::Arrive { stream, to, segment });
        }
    }

    pub(super) fn arrive(&mut self, stream: u64, to: usize, segment: Segment) {
        let Some((end, segment)) = self.network.arrive(stream, to, segment) else { return };
        if !self.runs(end.host, end.run) {
            return;
        }
        match segment {
            Segment::Data(bytes) => self.receive(stream, end, &bytes),
            Segment::Fin => {
                self.network.streams.remove(&stream);
                self.stream_ended(end);
            }
        }
    }

    fn receive(&mut self, stream: u64, end: End, bytes: &[u8]) {
        let Some((process, now)) = self.process(end.host) else { return };
        match end.role {
            Role::Control(id) => process.node_input(now, |node, fx| node.receive(id, bytes, now, fx)),
            Role::LaneOut { shard, .. } | Role::LaneIn { shard, .. } => {
                let Some((from, frames)) = receive_on_lane(process, shard, stream, end.role, bytes, now) else {
                    return;
                };
                if let (Role::LaneIn { peer, .. }, Some(replicated)) = (end.role, &mut process.replicated) {
                    replicated.frames.extend(frames.replica.into_iter().map(|frame| (peer, frame.into())));
                }
                for frame in frames.forwarded {
                    process.shard_input(shard, now, |shard, _, fx| shard.receive_forwarded(from, &frame, fx));
                }
            }
        }
        self.drain(end.host);
    }

    /// Tells a node that its stream has ended.
    pub(super) fn stream_ended(&mut self, end: End) {
        if !self.runs(end.host, end.run) {
            return;
        }
        let now_at = self.now;
        let streams = &self.network.streams;
        let exists = |stream: Option<u64>| stream.is_some_and(|stream| streams.contains_key(&stream));
        let now = Now::new(self.now, EPOCH + self.now + self.hosts[end.host].skew);
        let Some(process) = &mut self.hosts[end.host].process else { return };
        match end.role {
            Role::Control(id) => process.node_input(now, |node, fx| node.link_down(id, now, fx)),
            Role::LaneOut { shard, slot } => {
                if let Some(lane) = process.workers[shard].io.lanes_out.get_mut(&slot)
                    && !exists(lane.stream)
                {
                    lane.lane.disconnected();
                    lane.stream = None;
                    lane.retry_at = now_at;
                }
            }
            Role::LaneIn { shard, peer, lane } => {
                if let Some(lane) = process.workers[shard].io.lanes_in.get_mut(&(peer, lane))
                    && !exists(lane.stream)
                {
                    lane.lane.disconnected();
                    lane.stream = None;
                }
            }
        }
        self.drain(end.host);
    }

    /// Closes a stream at one end.
    pub(super) fn close(&mut self, stream: u64, end: usize) {
        self.send(stream, 1 - end, Segment::Fin);
        // Run 0 exists nowhere, so segments that still arrive at this end are dropped.
        if let Some(stream) = self.network.streams.get_mut(&stream) {
            stream.ends[end].run = 0;
        }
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
            capabilities: 1,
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

    pub(super) fn dialled(&mut self, host: usize, run: u64, dial: DialId, name: &NodeName, timed_out: bool) {
        if !self.runs(host, run) {
            return;
        }
        if !timed_out && self.is_unreachable(host, name) {
            let event = Event::Dialled { host, run, dial, name: name.clone(), timed_out: true };
            return self.push(self.now + DIAL_LIMIT, event);
        }
        let result =
            if timed_out { Err(Cause::TimedOut) } else { self.handshake(host, name, ConnectionPurpose::Control) };
        match result {
            Err(cause) => {
                let Some((process, now)) = self.process(host) else { return };
                process.node_input(now, |node, fx| node.dial_failed(dial, cause, now, fx));
            }
            Ok(Handshaken { to, dialled, dialling }) => {
                let stream = self.network.new_id();
                let link = LinkId(stream);
                let role = Role::Control(link);
                let ends = [End { host, run, role }, End { host: to, run: self.hosts[to].run, role }];
                self.network.connect(stream, ends);
                if let Some((process, now)) = self.process(host) {
                    process.node_input(now, |node, fx| node.link_up(link, Some(dial), &dialled, now, fx));
                }
                if let Some((process, now)) = self.process(to) {
                    process.node_input(now, |node, fx| node.link_up(link, None, &dialling, now, fx));
                }
                self.drain(to);
            }
        }
        self.drain(host);
    }

    pub(super) fn lane_dialled(&mut self, host: usize, run: u64, shard: usize, slot: u16, timed_out: bool) {
        if !self.runs(host, run) {
            return;
        }
        let Some(process) = &self.hosts[host].process else { return };
        let Some(peer) = process.workers[shard].io.lanes_out.get(&slot).map(|lane| lane.peer) else {
            return;
        };
        let Some(name) = process.node.member(peer).map(|member| member.name.clone()) else {
            return self.lane_failed(host, shard, slot);
        };
        if !timed_out && self.is_unreachable(host, &name) {
            let event = Event::LaneDialled { host, run, shard, slot, timed_out: true };
            return self.push(self.now + DIAL_LIMIT, event);
        }
        let purpose = ConnectionPurpose::Data(shard as u16);
        let result = if timed_out { Err(Cause::TimedOut) } else { self.handshake(host, &name, purpose) };
        let Some(result) = result.ok().filter(|result| result.dialled.id == peer) else {
            return self.lane_failed(host, shard, slot);
        };
        let dialling = &result.dialling;
        let is_accepted = self.process(result.to).is_some_and(|(process, _)| {
            process.node.member(dialling.id).is_some() && process.identity().cluster == dialling.cluster
        });
        if !is_accepted {
            return self.lane_failed(host, shard, slot);
        }
        self.connect_lane(host, shard, slot, &result);
        self.drain(result.to);
        self.drain(host);
    }

    /// Connects both ends of a data lane with a new stream.
    fn connect_lane(&mut self, host: usize, shard: usize, slot: u16, result: &Handshaken) {
        let Handshaken { to, dialled, dialling } = result;
        let lane = shard as u16;
        let target = shard % self.shards;
        let stream = self.network.new_id();
        let end = |host: usize, role| End { host, run: self.hosts[host].run, role };
        let ends = [
            end(host, Role::LaneOut { shard, slot }),
            end(*to, Role::LaneIn { shard: target, peer: dialling.id, lane }),
        ];
        self.network.connect(stream, ends);
        let mut old = None;
        if let Some((process, now)) = self.process(*to) {
            let epoch = process.lane_epoch(now.at);
            let lanes = &mut process.workers[target].io.lanes_in;
            let key = (dialling.id, lane);
            if lanes.get(&key).is_some_and(|known| known.incarnation != dialling.incarnation) {
                old = lanes.remove(&key).and_then(|lane| lane.stream);
            }
            let known = lanes.entry(key).or_insert_with(|| LaneIn {
                incarnation: dialling.incarnation,
                lane: Lane::new(epoch, LANE_LIMITS),
                stream: None,
            });
            old = known.stream.replace(stream).or(old);
            known.lane.disconnected();
            known.lane.connected();
        }
        if let Some((process, _)) = self.process(host)
            && let Some(known) = process.workers[shard].io.lanes_out.get_mut(&slot)
        {
            known.dialling = false;
            known.renew(dialled.incarnation);
            known.stream = Some(stream);
            known.lane.disconnected();
            known.lane.connected();
        }
        if let Some(old) = old {
            self.close(old, 1);
        }
    }

    fn lane_failed(&mut self, host: usize, shard: usize, slot: u16) {
        let retry_at = self.now + LANE_RETRY;
        if let Some((process, _)) = self.process(host)
            && let Some(lane) = process.workers[shard].io.lanes_out.get_mut(&slot)
        {
            lane.dialling = false;
            lane.retry_at = retry_at;
        }
        self.drain(host);
    }
}

/// Gives received bytes to a lane. Returns the sender and the complete frames, or `None` if the lane has a newer stream.
fn receive_on_lane(
    process: &mut Process,
    shard: usize,
    stream: u64,
    role: Role,
    bytes: &[u8],
    now: Now,
) -> Option<(Destination, Frames)> {
    let slot = match role {
        Role::LaneIn { peer, .. } => process.control.slot(peer),
        Role::LaneOut { slot, .. } => slot,
        Role::Control(_) => return None,
    };
    let io = &mut process.workers[shard].io;
    let (current, lane) = match role {
        Role::LaneIn { peer, lane, .. } => io.lanes_in.get_mut(&(peer, lane)).map(|l| (l.stream, &mut l.lane))?,
        _ => io.lanes_out.get_mut(&slot).map(|l| (l.stream, &mut l.lane))?,
    };
    if current != Some(stream) {
        return None;
    }
    let mut frames = Frames::default();
    lane.receive(bytes, now, &mut frames).expect("lanes understand one another");
    Some((Destination::peer(slot), frames))
}
