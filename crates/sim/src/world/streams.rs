//! Streams between nodes: their segments, and their end.

use std::collections::BTreeSet;

use cluster::LinkId;
use control::wire_ids::{FRAME_FORWARD, FRAME_REPLICA};

use super::{Event, World};
use crate::network::{End, InFlight, Role, Segment, Stream};

impl World {
    /// Breaks the streams that have such an end. Segments in flight are lost.
    pub fn break_streams(&mut self, hit: impl Fn(&End) -> bool) {
        let broken = self.network.streams.extract_if(.., |_, stream| stream.ends.iter().any(&hit));
        for (stream, Stream { ends, .. }) in Vec::from_iter(broken) {
            for end in ends {
                let delay = self.network.delay(&mut self.rng);
                self.push(self.now + delay, Event::Broken { stream, end });
            }
        }
    }

    /// Ends all cuts of the network.
    pub fn end_cuts(&mut self) {
        if !self.network.cuts.is_empty() {
            self.disturb("all cuts end".into());
            self.set_cuts(BTreeSet::new());
        }
    }

    /// Cuts these hosts off from all others, and ends the cuts between them.
    pub fn isolate(&mut self, side: &[usize]) {
        self.disturb(format!("{side:?} are cut off"));
        let mut cuts = self.network.cuts.clone();
        cuts.extend(side.iter().flat_map(|a| (0..self.hosts.len()).flat_map(|b| [(*a, b), (b, *a)])));
        cuts.retain(|(a, b)| !(side.contains(a) && side.contains(b)));
        self.set_cuts(cuts);
    }

    /// Ends the cuts only for the segments that this host sends.
    pub fn end_cuts_from(&mut self, host: usize) {
        self.set_cuts(self.network.cuts.iter().copied().filter(|(from, _)| *from != host).collect());
    }

    fn set_cuts(&mut self, cuts: BTreeSet<(usize, usize)>) {
        self.network.cuts = cuts;
        for InFlight { at, stream, to, segment } in self.network.release(self.now, &mut self.rng) {
            self.push(at, Event::Arrive { stream, to, segment });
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
                self.stream_ended(stream, end);
            }
        }
    }

    fn receive(&mut self, stream: u64, end: End, bytes: &[u8]) {
        let Some((process, now)) = self.process(end.host) else { return };
        match end.role {
            Role::Control => process.node_input(now, |node, fx| node.receive(LinkId(stream), bytes, now, fx)),
            Role::Lane(shard) => self.receive_on_lane(end.host, shard, stream, bytes),
        }
        self.drain(end.host);
    }

    pub(super) fn receive_on_lane(&mut self, host: usize, shard: usize, stream: u64, bytes: &[u8]) {
        let Some((process, now)) = self.process(host) else { return };
        let io = &mut process.workers[shard].io;
        let Some((lane, frames)) = io.lanes.receive(stream, bytes, now, &mut io.to_control) else { return };
        for (kind, frame) in frames.0 {
            if kind == FRAME_FORWARD {
                process.shard_input(shard, now, |shard, _, fx| shard.handle_forwarded(lane.peer, &frame, fx));
            } else if let (FRAME_REPLICA, Some((peer, _))) = (kind, lane.from) {
                process.replicated.frames.push((peer, frame.into()));
            }
        }
    }

    /// Tells a node that its stream has ended.
    pub(super) fn stream_ended(&mut self, stream: u64, end: End) {
        let Some((process, now)) = self.process(end.host).filter(|(process, _)| process.run == end.run) else { return };
        match end.role {
            Role::Control => process.node_input(now, |node, fx| node.link_down(LinkId(stream), now, fx)),
            Role::Lane(shard) => self.lane_ended(end.host, shard, stream),
        }
        self.drain(end.host);
    }

    pub(super) fn lane_ended(&mut self, host: usize, shard: usize, stream: u64) {
        let Some(io) = self.hosts[host].process.as_mut().map(|process| &mut process.workers[shard].io) else { return };
        io.to_control.extend(io.lanes.stream_ended(stream));
    }

    /// Sends bytes from the end of a stream that this host has.
    pub(super) fn write(&mut self, stream: u64, host: usize, bytes: Vec<u8>) {
        if let Some(end) = self.network.end_index(stream, host, self.hosts[host].run) {
            self.send(stream, 1 - end, Segment::Data(bytes));
        }
    }

    /// Closes the end of a stream that this host has.
    pub fn close(&mut self, stream: u64, host: usize) {
        let Some(end) = self.network.end_index(stream, host, self.hosts[host].run) else { return };
        self.send(stream, 1 - end, Segment::Fin);
        // Run 0 exists nowhere, so segments that still arrive at this end are dropped.
        if let Some(stream) = self.network.streams.get_mut(&stream) {
            stream.ends[end].run = 0;
        }
    }
}
