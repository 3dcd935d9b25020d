//! The simulated network between nodes: streams that are slow, stall and break, and cuts in one direction or both. The bytes of a
//! stream keep their order, as with TCP. Segments that a cut holds back arrive after the cut, unless the stream was closed
//! meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::RngExt;
use rand::rngs::StdRng;

/// Purpose of a stream, as one of its ends sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The control link to another node.
    Control,
    /// A data lane of this shard.
    Lane(usize),
}

/// One end of a stream: a node, in one run of its process.
#[derive(Clone, Copy, Debug)]
pub struct End {
    pub host: usize,
    pub run: u64,
    pub role: Role,
}

/// A unit of transmission.
#[derive(Clone, Debug)]
pub enum Segment {
    Data(Vec<u8>),
    /// The sender has closed the stream.
    Fin,
}

/// A connection between two nodes.
pub struct Stream {
    pub ends: [End; 2],
    /// Arrival time of the last segment towards each end.
    last_arrival: [u64; 2],
    /// Segments towards each end that were in flight when a cut began.
    interrupted: [VecDeque<Segment>; 2],
    /// Segments towards each end that were sent during the cut.
    unsent: [VecDeque<Segment>; 2],
}

/// Delay and loss of the whole network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// Shortest and longest time that a segment takes, in milliseconds.
    pub delay: (u64, u64),
    /// Segments of a thousand that are lost and sent again.
    pub loss: u32,
}

impl Conditions {
    pub const GOOD: Conditions = Conditions { delay: (1, 3), loss: 0 };
    pub const INSTANT: Conditions = Conditions { delay: (0, 0), loss: 0 };
}

impl Default for Conditions {
    fn default() -> Conditions {
        Conditions::GOOD
    }
}

#[derive(Default)]
pub struct Network {
    pub streams: BTreeMap<u64, Stream>,
    /// Pairs of hosts (from, to) that are cut in this direction.
    pub cuts: BTreeSet<(usize, usize)>,
    pub conditions: Conditions,
    last_id: u64,
}

/// A segment on its way to end `to` of a stream, where it arrives at time `at`.
pub struct InFlight {
    pub at: u64,
    pub stream: u64,
    pub to: usize,
    pub segment: Segment,
}

impl Network {
    /// Returns the id for a new stream.
    pub fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn connect(&mut self, stream: u64, ends: [End; 2]) {
        let (interrupted, unsent) = Default::default();
        self.streams.insert(stream, Stream { ends, last_arrival: [0; 2], interrupted, unsent });
    }

    /// True if the network is cut between two hosts in at least one direction.
    pub fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cuts.contains(&(a, b)) || self.cuts.contains(&(b, a))
    }

    /// Draws the transmission time of the next segment.
    pub fn delay(&self, rng: &mut StdRng) -> u64 {
        let Conditions { delay: (min, max), loss } = self.conditions;
        // A lost segment is sent again after TCP's retransmission time-out, and delays the segments behind it.
        let is_lost = rng.random_range(0..1000) < loss;
        rng.random_range(min..=max) + if is_lost { rng.random_range(200..600) } else { 0 }
    }

    /// Sends a segment to end `to` of a stream. Returns `None` if a cut holds it back.
    pub fn send(&mut self, stream: u64, to: usize, segment: Segment, now: u64, rng: &mut StdRng) -> Option<InFlight> {
        let delay = self.delay(rng);
        let known = self.streams.get_mut(&stream)?;
        let direction = (known.ends[1 - to].host, known.ends[to].host);
        if self.cuts.contains(&direction) {
            known.unsent[to].push_back(segment);
            return None;
        }
        let at = (now + delay).max(known.last_arrival[to]);
        known.last_arrival[to] = at;
        Some(InFlight { at, stream, to, segment })
    }

    /// Delivers a segment to its end. Returns `None` if a cut has begun since it was sent.
    pub fn arrive(&mut self, stream: u64, to: usize, segment: Segment) -> Option<(End, Segment)> {
        let known = self.streams.get_mut(&stream)?;
        let direction = (known.ends[1 - to].host, known.ends[to].host);
        if self.cuts.contains(&direction) {
            known.interrupted[to].push_back(segment);
            return None;
        }
        Some((known.ends[to], segment))
    }

    /// Sends the segments that former cuts held back.
    pub fn release(&mut self, now: u64, rng: &mut StdRng) -> Vec<InFlight> {
        let mut sent = Vec::new();
        for (id, stream) in &mut self.streams {
            for to in 0..2 {
                if self.cuts.contains(&(stream.ends[1 - to].host, stream.ends[to].host)) {
                    continue;
                }
                let pause = if self.conditions == Conditions::INSTANT { 0 } else { rng.random_range(1..400) };
                let at = (now + pause).max(stream.last_arrival[to]);
                stream.last_arrival[to] = at;
                for segment in stream.interrupted[to].drain(..).chain(stream.unsent[to].drain(..)) {
                    sent.push(InFlight { at, stream: *id, to, segment });
                }
            }
        }
        sent
    }

    /// Index of the stream's end that a node has.
    pub fn end_index(&self, stream: u64, host: usize, run: u64) -> Option<usize> {
        let ends = &self.streams.get(&stream)?.ends;
        ends.iter().position(|end| end.host == host && end.run == run)
    }
}
