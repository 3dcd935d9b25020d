//! The data lanes of a shard: one outgoing lane to each peer for forwarded messages, and the peers' lanes that end here. A lane
//! outlives its connections, which the control thread makes.

mod absence;
mod data_lane;
mod reader;

use broker::routing::routes::Destination;
use cluster::bus::lane::{Lane, LaneFull};
use cluster::{Incarnation, NodeId};
use consensus::Bytes;
use mio::{Interest, Registry, Token};
use mqtt::Message;
use mqtt::message::IN_PLACE_BYTES_MIN;
use net::wire::Wire;

use super::frame_batch::FrameBatch;
use absence::LaneDropCounts;
use control::wire_ids::{FRAME_ALIVE, FRAME_FORWARD, FRAME_REPLICA, LANE_LIMITS};
use data_lane::DataLane;
use reader::{FrameCollector, LaneReader};

/// Publishers are paused while the connected lane to their peer has fewer free bytes than this. Any message fits into this
/// space.
const FREE_BYTES_MIN: usize = LANE_LIMITS.buffer_bytes_max / 4;
/// Replica frames up to this size, such as heartbeats and votes, are queued even if the lane is more than half full.
const REPLICA_SMALL_BYTES: usize = 4 << 10;
/// Maximum bytes of one read from a lane.
const READ_BYTES: usize = 272 << 10;
/// Maximum total size of the buffers for received frames that are kept for reuse between loop iterations.
const RECEIVED_BUFFER_MAX: usize = 1 << 20;
/// Maximum unsent bytes of a lane in the kernel, besides those in flight. A new frame has to wait behind all of them.
const UNSENT_BYTES_MAX: u32 = 256 << 10;
/// Milliseconds after which a socket that accepts no data counts as stalled.
const STALLED_MS: u64 = 100;
/// Maximum incoming lanes of one peer. A peer has one for each of its shards.
const PEER_LANES_MAX: usize = 256;
/// Maximum bytes of incomplete frames from one peer. Above this, only the lane with the most incomplete bytes is read.
const PEER_UNFINISHED_MAX: usize = 64 << 20;

/// All data lanes of a shard.
#[derive(Default)]
pub struct Lanes {
    lanes: slab::Slab<DataLane>,
    /// For each peer slot, the index of the outgoing data lane to that peer.
    out: Vec<Option<usize>>,
    first_token: usize,
    buffer: Vec<u8>,
    /// Requests of [`Lanes::await_flush`], with the number of frames that each lane must deliver.
    flush_queries: Vec<(u64, Vec<(usize, u64)>)>,
    /// True if some lane has fewer free bytes than [`FREE_BYTES_MIN`].
    is_full: bool,
    /// The last peer for which a message was queued while its socket was not writable.
    blocked: Option<Destination>,
    /// Bytes from and to other nodes since the start.
    bytes: LaneBytes,
    /// Frames for the replica that have arrived in this loop iteration, with their senders.
    replica_frames: Vec<(NodeId, Bytes)>,
    /// Frames for shared group members on peers that are down. They are redirected to other members in this loop iteration.
    orphans: Vec<(Destination, Vec<u8>)>,
    dropped: LaneDropCounts,
}

#[derive(Clone, Copy, Debug, Default)]
struct LaneBytes {
    received: u64,
    sent: u64,
}

/// Metrics of the outgoing lanes of a shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct LaneMetrics {
    pub bytes_received: u64,
    pub bytes_sent: u64,
    /// Bytes of frames that the peers have not acknowledged.
    pub bytes_waiting: u64,
    /// Longest time in milliseconds that a frame has been waiting for its acknowledgement.
    pub lag_ms: u64,
}

/// The amount of data sent or queued to a peer that the peer has not acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct LaneBacklog {
    pub peer: Destination,
    pub bytes: u64,
    pub frames: u64,
    /// The messages that wait while the peer is unreachable.
    pub messages: u64,
}

impl LaneMetrics {
    /// Adds the metrics of another shard.
    pub fn add(&mut self, other: &LaneMetrics) {
        self.bytes_received += other.bytes_received;
        self.bytes_sent += other.bytes_sent;
        self.bytes_waiting += other.bytes_waiting;
        self.lag_ms = self.lag_ms.max(other.lag_ms);
    }
}

/// Frames from peers that were read in one loop iteration. They are handled after all lanes have been read.
#[derive(Default)]
pub struct ReceivedFrames {
    runs: Vec<(Destination, FrameBatch)>,
    spare: Vec<FrameBatch>,
}

impl ReceivedFrames {
    /// Calls `handle` to empty the batch of each lane, and keeps a few buffers for reuse.
    #[inline]
    pub fn drain(&mut self, mut handle: impl FnMut(Destination, &mut FrameBatch)) {
        for (peer, mut frames) in self.runs.drain(..) {
            handle(peer, &mut frames);
            if self.spare.iter().chain([&frames]).map(FrameBatch::capacity).sum::<usize>() <= RECEIVED_BUFFER_MAX {
                self.spare.push(frames);
            }
        }
    }
}

impl Lanes {
    pub fn new(first_token: usize) -> Lanes {
        Lanes { first_token, ..Default::default() }
    }

    /// Queues a frame for a peer. Returns false if there is no lane, or no capacity in it.
    pub fn push(&mut self, peer: Destination, frame: [&[u8]; 2]) -> bool {
        self.push_with(peer, frame, |lane| lane.push_pieces(FRAME_FORWARD, frame))
    }

    /// Like [`Lanes::push`], for a frame that consists of `head` and a message. The message is not copied.
    pub fn push_shared(&mut self, peer: Destination, head: &[u8], message: &Message) -> bool {
        let tail = Bytes::from_owner(message.clone());
        self.push_with(peer, [head, message.as_bytes()], |lane| lane.push_shared(FRAME_FORWARD, head, tail))
    }

    #[inline]
    fn push_with(
        &mut self,
        peer: Destination,
        frame: [&[u8]; 2],
        push: impl FnOnce(&mut Lane) -> Result<(), LaneFull>,
    ) -> bool {
        let Some(at) = self.outgoing_index(peer) else { return false };
        if self.lanes[at].wire.is_none() {
            self.make_room_while_disconnected(at, frame);
        }
        let lane = &mut self.lanes[at];
        let is_taken = push(&mut lane.lane).is_ok();
        self.is_full |= lane.is_full();
        if !lane.writable {
            self.blocked = Some(peer);
        }
        is_taken
    }

    /// Queues a replica frame, or drops it if the lane is disconnected or too full. The replica retransmits lost frames.
    pub fn push_replica_frame(&mut self, peer: Destination, frame: Vec<u8>) {
        let Some(lane) = self.outgoing_index(peer).map(|at| &mut self.lanes[at]) else { return };
        if lane.wire.is_some() && (frame.len() <= REPLICA_SMALL_BYTES || lane.lane.capacity() >= 2 * FREE_BYTES_MIN) {
            let _ = match frame.len() {
                ..IN_PLACE_BYTES_MIN => lane.lane.push(FRAME_REPLICA, &frame),
                _ => lane.lane.push_shared(FRAME_REPLICA, &[], frame.into()),
            };
        }
    }

    pub fn take_replica_frames(&mut self) -> Vec<(NodeId, Bytes)> {
        std::mem::take(&mut self.replica_frames)
    }

    /// Probes whether the peer is alive. If no frame awaits an acknowledgement, an empty frame is sent to trigger one.
    pub fn probe_liveness(&mut self, peer: Destination) {
        let Some(lane) = self.outgoing_index(peer).map(|at| &mut self.lanes[at]).filter(|lane| lane.wire.is_some())
        else {
            return;
        };
        lane.is_alive_asked = true;
        if lane.lane.unacknowledged_bytes() == 0 {
            let _ = lane.lane.push(FRAME_ALIVE, &[]);
        }
    }

    /// Registers a flush request. [`Lanes::take_completed_flushes`] returns it once peers have received all frames queued so
    /// far.
    pub fn await_flush(&mut self, query: u64) {
        let marks = self.out.iter().flatten().map(|at| (*at, self.lanes[*at].lane.stats().pushed));
        self.flush_queries.push((query, marks.collect()));
    }

    /// Returns the flush requests whose frames have all arrived. Peers that are down are ignored.
    pub fn take_completed_flushes(&mut self) -> Vec<u64> {
        let lanes = &self.lanes;
        let is_flushed = |(at, pushed): &(usize, u64)| {
            lanes.get(*at).is_none_or(|l| l.absence.is_some() || l.lane.acked_or_dropped_frames() >= *pushed)
        };
        let over = self.flush_queries.extract_if(.., |(_, marks)| marks.iter().all(is_flushed));
        over.map(|(query, _)| query).collect()
    }

    /// Returns whether the lanes have capacity for the next message, whatever its size. Must be called before each message,
    /// because one loop iteration may handle many messages.
    pub fn have_capacity(&self) -> bool {
        !self.is_full
    }

    /// Returns whether messages for a destination have to wait until its lane has capacity.
    pub fn is_full_to(&self, destination: Destination) -> bool {
        destination.is_peer() && self.outgoing_index(destination).is_some_and(|at| self.lanes[at].is_full())
    }

    /// Returns and clears the last peer for which a message was queued while its socket was not writable.
    pub fn take_blocked_peer(&mut self) -> Option<Destination> {
        self.blocked.take()
    }

    /// Returns whether frames wait because the link to a peer is slow. A stalled link does not count: its frames are just
    /// buffered.
    pub fn is_congested(&self, peer: Destination, now: u64) -> bool {
        let lane = self.outgoing_index(peer).map(|at| &self.lanes[at]);
        lane.is_some_and(|lane| lane.wire.is_some() && !lane.writable && now < lane.written_at + STALLED_MS)
    }

    /// Records that the peer is up with the incarnation `run`. From now on, frames for the peer are queued until it is
    /// connected.
    pub fn handle_peer_up(&mut self, peer: Destination, run: Incarnation) {
        let at = self.outgoing_index_or_insert(peer);
        self.set_peer_incarnation(at, run);
        self.lanes[at].absence = None;
    }

    fn outgoing_index(&self, peer: Destination) -> Option<usize> {
        self.out.get(usize::from(peer.number())).copied().flatten()
    }

    fn outgoing_index_or_insert(&mut self, peer: Destination) -> usize {
        let slot = usize::from(peer.number());
        if self.out.len() <= slot {
            self.out.resize(slot + 1, None);
        }
        if let Some(at) = self.out[slot] {
            return at;
        }
        let at = self.insert_lane(peer, None);
        self.out[slot] = Some(at);
        at
    }

    /// Attaches a new connection to the outgoing lane of a peer. Returns false if the caller must open another connection.
    pub fn attach_outgoing(
        &mut self,
        peer: Destination,
        mut made: super::message::OutgoingLaneConnection,
        registry: &Registry,
        now: cluster::Now,
    ) -> bool {
        let at = self.outgoing_index_or_insert(peer);
        let _ = socket2::SockRef::from(&*made.wire.socket()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        // A peer sends only acknowledgements on this lane.
        !self.set_peer_incarnation(at, made.incarnation)
            || self.attach_connection(at, made.wire, &made.rest, registry, now, &mut FrameBatch::default())
    }

    /// Attaches a new connection to a peer's lane. Frames that came with it are appended to `frames`.
    pub fn attach_incoming(
        &mut self,
        lane_in: super::message::IncomingLaneConnection,
        registry: &Registry,
        now: cluster::Now,
        frames: &mut FrameBatch,
    ) {
        let super::message::IncomingLaneConnection { peer, node, incarnation, lane, wire, rest } = lane_in;
        let known = self.lanes.iter().find(|(_, l)| l.from.is_some_and(|(of, _, number)| of == node && number == lane));
        let known = known.map(|(at, l)| (at, l.from.is_some_and(|(_, of, _)| of == incarnation)));
        let at = match known {
            Some((at, true)) => at,
            Some((at, false)) => {
                self.lanes.remove(at);
                self.insert_lane(peer, Some((node, incarnation, lane)))
            }
            None if self.lanes.iter().filter(|(_, l)| l.is_from(node)).count() >= PEER_LANES_MAX => {
                tracing::warn!(%node, "a peer has more data lanes than any node has shards: one is closed");
                return;
            }
            None => self.insert_lane(peer, Some((node, incarnation, lane))),
        };
        self.attach_connection(at, wire, &rest, registry, now, frames);
    }

    fn insert_lane(&mut self, peer: Destination, from: Option<(NodeId, Incarnation, u16)>) -> usize {
        let entry = self.lanes.vacant_entry();
        let at = entry.key();
        let token = Token(self.first_token + at);
        entry.insert(DataLane {
            peer,
            from,
            // Each lane has a random id, so that a peer cannot confuse a new lane with an earlier lane that this node has
            // closed.
            lane: Lane::new(u64::from_ne_bytes(platform::random::bytes()), LANE_LIMITS),
            name: String::new(),
            absence: None,
            wire: None,
            reader: LaneReader::default(),
            has_ended: false,
            readable: false,
            writable: false,
            written_at: 0,
            token,
            is_alive_asked: false,
            mark: None,
        });
        at
    }

    fn attach_connection(
        &mut self,
        at: usize,
        mut wire: Wire,
        rest: &[u8],
        registry: &Registry,
        now: cluster::Now,
        frames: &mut FrameBatch,
    ) -> bool {
        let lane = &mut self.lanes[at];
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) = registry.register(wire.socket(), lane.token, interest) {
            tracing::error!(%error, "a data lane cannot be polled");
            return false;
        }
        lane.lane.disconnected();
        lane.lane.connected();
        (lane.readable, lane.writable, lane.has_ended) = (true, true, false);
        lane.reader = LaneReader::default();
        lane.wire = Some(wire);
        let mut sink = FrameCollector { forwarded: frames, from: lane.sender(), replica: &mut self.replica_frames };
        if let Err(why) = lane.lane.receive(rest, now, &mut sink) {
            lane.log_protocol_error(why);
            lane.wire = None;
            lane.lane.disconnected();
            return false;
        }
        true
    }

    /// Removes all lanes of a peer that has left the cluster.
    pub fn remove_peer(&mut self, peer: Destination) {
        let gone = self.outgoing_index(peer);
        if let Some(at) = gone {
            self.count_dropped(peer, broker::DropReason::NodeGone, self.lanes[at].queued_for_unreachable_peer());
        }
        self.flush_queries.iter_mut().for_each(|(_, marks)| marks.retain(|(at, _)| Some(*at) != gone));
        self.lanes.retain(|_, lane| lane.peer != peer);
        if let Some(slot) = self.out.get_mut(usize::from(peer.number())) {
            *slot = None;
        }
    }

    /// Records a readiness event of a lane's socket.
    pub fn mark_ready(&mut self, token: usize, readable: bool, writable: bool) {
        if let Some(lane) = self.lanes.get_mut(token - self.first_token) {
            lane.readable |= readable;
            lane.writable |= writable;
        }
    }

    /// Records that the peer has closed a lane's socket. The close event may come with the last bytes, and is not repeated.
    pub fn mark_closed_by_peer(&mut self, token: usize) {
        if let Some(lane) = self.lanes.get_mut(token - self.first_token) {
            (lane.readable, lane.has_ended) = (true, true);
        }
    }

    /// Reads all lanes that have input. Without `with_frames` only acknowledgements are read. Returns whether there is more.
    pub fn read(
        &mut self,
        with_frames: bool,
        now: cluster::Now,
        received: &mut ReceivedFrames,
        lost: &mut Vec<Destination>,
        alive: &mut Vec<Destination>,
    ) -> bool {
        let has_input = |lane: &DataLane| lane.readable && lane.wire.is_some() && (with_frames || lane.from.is_none());
        if !self.is_full && !self.lanes.iter().any(|(_, lane)| has_input(lane)) {
            return false;
        }
        let mut more = false;
        self.buffer.resize(READ_BYTES, 0);
        let waiting = self.lanes_with_reading_paused();
        for (_, lane) in self.lanes.iter_mut().filter(|(at, lane)| has_input(lane) && !waiting.contains(at)) {
            let (mut batch, before) = (received.spare.pop().unwrap_or_default(), self.bytes.received);
            let mut frames =
                FrameCollector { forwarded: &mut batch, from: lane.sender(), replica: &mut self.replica_frames };
            let outcome = lane.read(&mut self.buffer, now, &mut frames, &mut self.bytes.received);
            if self.bytes.received > before && std::mem::take(&mut lane.is_alive_asked) {
                alive.push(lane.peer);
            }
            if batch.is_empty() {
                received.spare.push(batch);
            } else {
                received.runs.push((lane.peer, batch));
            }
            more |= lane.readable;
            if outcome.is_err() {
                lane.handle_disconnect(lost);
            }
        }
        // Recompute `is_full` here, because only received acknowledgements free space in a lane.
        self.is_full = self.lanes.iter().any(|(_, lane)| lane.is_full());
        more
    }

    /// Returns the lanes that must not be read until another lane of the same peer has completed a large frame. This keeps
    /// the memory for one peer's incomplete frames close to the size of one frame.
    fn lanes_with_reading_paused(&self) -> Vec<usize> {
        let unfinished = |l: &DataLane| if l.from.is_some() { l.reader.incomplete_frame_bytes(&l.lane) } else { 0 };
        if self.lanes.iter().map(|(_, l)| unfinished(l)).sum::<usize>() <= PEER_UNFINISHED_MAX {
            return Vec::new();
        }
        let of_peer = |peer: Destination| self.lanes.iter().filter(move |(_, l)| l.peer == peer && l.from.is_some());
        let is_held_back = |(at, lane): &(usize, &DataLane)| {
            let all: usize = of_peer(lane.peer).map(|(_, l)| unfinished(l)).sum();
            let first = of_peer(lane.peer).max_by_key(|(at, l)| (unfinished(l), *at)).map(|(at, _)| at);
            lane.from.is_some() && all > PEER_UNFINISHED_MAX && first != Some(*at)
        };
        self.lanes.iter().filter(is_held_back).map(|(at, _)| at).collect()
    }

    /// Writes the queued frames, as far as the sockets take them.
    pub fn flush(&mut self, now: cluster::Now, lost: &mut Vec<Destination>) {
        for (_, lane) in &mut self.lanes {
            lane.update_lag_sample(now);
            if lane.wire.is_none() {
                continue;
            }
            lane.lane.expire(now);
            if lane.has_output() && lane.write(now, &mut self.bytes.sent).is_err() {
                lane.handle_disconnect(lost);
            }
        }
    }

    /// Returns the traffic and backlog metrics of the lanes.
    pub fn metrics(&self, now: cluster::Now) -> LaneMetrics {
        let out = || self.lanes.iter().map(|(_, lane)| lane).filter(|lane| lane.from.is_none());
        LaneMetrics {
            bytes_received: self.bytes.received,
            bytes_sent: self.bytes.sent,
            bytes_waiting: out().map(|lane| lane.lane.unacknowledged_bytes() as u64).sum(),
            lag_ms: out().map(|lane| lane.lag_ms(now)).max().unwrap_or(0),
        }
    }

    /// Returns the number of lanes with messages that a running peer has not acknowledged. Replica frames do not count,
    /// because they never stop while other nodes have traffic.
    pub fn unacknowledged_lane_count(&self) -> usize {
        let to_running = self.lanes.iter().filter(|(_, l)| l.from.is_none() && l.absence.is_none());
        to_running.filter(|(_, l)| l.lane.frames().any(|(kind, _)| kind == FRAME_FORWARD)).count()
    }

    /// Returns the backlog of each outgoing lane.
    pub fn backlogs(&self) -> Vec<LaneBacklog> {
        let out = self.lanes.iter().map(|(_, lane)| lane).filter(|lane| lane.from.is_none());
        let backlog = |lane: &DataLane| LaneBacklog {
            peer: lane.peer,
            bytes: lane.lane.unacknowledged_bytes() as u64,
            frames: lane.lane.unacknowledged_frames(),
            messages: lane.queued_for_unreachable_peer(),
        };
        out.map(backlog).collect()
    }

    /// Returns for each peer the milliseconds for which a frame has waited for its acknowledgement.
    pub fn lags(&self, now: cluster::Now) -> Vec<(Destination, u64)> {
        let out = self.lanes.iter().map(|(_, lane)| lane).filter(|lane| lane.from.is_none());
        out.map(|lane| (lane.peer, lane.lag_ms(now))).collect()
    }

    /// Returns when a lane must be flushed although no frame is queued, because an acknowledgement is due.
    pub fn wake_at(&self) -> Option<u64> {
        self.lanes.iter().filter(|(_, l)| l.wire.is_some()).filter_map(|(_, l)| l.lane.wake_at()).min()
    }
}

#[cfg(test)]
mod tests;
