//! The data lanes of a simulated shard, and the streams that they use.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use broker::routing::routes::Destination;
use cluster::bus::lane::{FrameSink, Lane};
use cluster::{Incarnation, NodeId, Now};
use control::wire_ids::{FRAME_ALIVE, FRAME_FORWARD, FRAME_REPLICA, LANE_LIMITS};
use control::{ShardInput, ShardNotification};

/// The two ends of a lane, as one shard sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LaneId {
    pub peer: Destination,
    /// The sending node and the number of its shard, unless the own shard sends.
    pub from: Option<(NodeId, u16)>,
}

pub struct DataLane {
    pub id: LaneId,
    pub lane: Lane,
    pub stream: Option<u64>,
    /// The process of the sender of an incoming lane.
    sender: Incarnation,
    pub is_peer_down: bool,
    is_probed: bool,
}

/// The frames that a lane has received, with their kinds.
#[derive(Default)]
pub struct Frames(pub Vec<(u8, Vec<u8>)>);

impl FrameSink for Frames {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        self.0.push((kind, body.to_vec()));
    }
}

#[derive(Default)]
pub struct Lanes {
    pub all: Vec<DataLane>,
    /// The bytes that have arrived on streams which are still on their way to the shard.
    pub unread: BTreeMap<u64, Vec<u8>>,
    /// The streams that the shard has dropped.
    pub closed: Vec<u64>,
    /// Frames for members of shared groups on peers that are down.
    pub orphans: Vec<(Destination, Vec<u8>)>,
    /// Each flush with the number of frames that it awaits of each lane.
    flushes: Vec<(u64, Vec<(LaneId, u64)>)>,
    /// A peer must not mistake a new lane for one that has ended here.
    pub last_epoch: u64,
}

impl Lanes {
    fn position(&self, id: LaneId) -> Option<usize> {
        self.all.iter().position(|it| it.id == id)
    }

    fn outgoing(&self, peer: Destination) -> Option<usize> {
        self.position(LaneId { peer, from: None })
    }

    fn disconnect(&mut self, at: usize) {
        self.closed.extend(self.all[at].stream.take());
        self.all[at].lane.disconnected();
    }

    fn remove(&mut self, is_gone: impl Fn(&DataLane) -> bool) {
        for gone in self.all.extract_if(.., |it| is_gone(it)) {
            self.closed.extend(gone.stream);
            self.flushes.iter_mut().for_each(|(_, marks)| marks.retain(|(id, _)| *id != gone.id));
        }
    }

    /// Finds or creates the lane for this process of a peer. Returns `None` if a later process is known.
    fn renew(&mut self, id: LaneId, run: Incarnation) -> Option<usize> {
        self.remove(|it| it.id == id && id.from.is_some() && it.sender != run);
        let at = self.position(id).unwrap_or_else(|| {
            self.last_epoch = self.last_epoch.wrapping_add(1);
            let lane = Lane::new(self.last_epoch, LANE_LIMITS);
            self.all.push(DataLane { id, lane, stream: None, sender: run, is_peer_down: false, is_probed: false });
            self.all.len() - 1
        });
        let order = if id.from.is_some() { Ordering::Equal } else { self.all[at].lane.update_peer_incarnation(run) };
        if order == Ordering::Greater {
            self.disconnect(at);
        }
        (order != Ordering::Less).then_some(at)
    }

    pub fn attach(&mut self, id: LaneId, run: Incarnation, stream: u64) {
        let Some(at) = self.renew(id, run) else { return self.closed.push(stream) };
        self.disconnect(at);
        self.all[at].lane.connected();
        self.all[at].stream = Some(stream);
    }

    pub fn stream_ended(&mut self, stream: u64) -> Option<ShardNotification> {
        let at = self.all.iter().position(|it| it.stream == Some(stream))?;
        self.disconnect(at);
        let LaneId { peer, from } = self.all[at].id;
        from.is_none().then_some(ShardNotification::LaneLost { peer })
    }

    pub fn apply(&mut self, input: &ShardInput) {
        match *input {
            ShardInput::Masked(peer, _) => {
                let Some(at) = self.outgoing(peer) else { return };
                self.disconnect(at);
                if !std::mem::replace(&mut self.all[at].is_peer_down, true) {
                    let of_groups = self.all[at]
                        .lane
                        .frames()
                        .filter(|(kind, body)| *kind == FRAME_FORWARD && broker::frame_has_picks(body[0]));
                    self.orphans.extend(of_groups.map(|(_, body)| (peer, body.concat())));
                }
            }
            ShardInput::Unmasked(peer, run) => {
                self.renew(LaneId { peer, from: None }, run);
                self.outgoing(peer).into_iter().for_each(|at| self.all[at].is_peer_down = false);
            }
            ShardInput::Forgotten(peer) => self.remove(|it| it.id.peer == peer),
            ShardInput::AskAlive(peer) => {
                let Some(out) = self.connected_to(peer) else { return };
                out.is_probed = true;
                if out.lane.unacknowledged_bytes() == 0 {
                    let _ = out.lane.push(FRAME_ALIVE, &[]);
                }
            }
            ShardInput::AwaitFlush(flush) => {
                let outgoing = self.all.iter().filter(|it| it.id.from.is_none());
                self.flushes.push((flush, outgoing.map(|it| (it.id, it.lane.stats().pushed)).collect()));
            }
            _ => {}
        }
    }

    fn connected_to(&mut self, peer: Destination) -> Option<&mut DataLane> {
        self.outgoing(peer).map(|at| &mut self.all[at]).filter(|out| out.stream.is_some())
    }

    /// Queues a message for a peer. Returns false if there is no lane, or no capacity in it.
    pub fn push(&mut self, peer: Destination, frame: [&[u8]; 2]) -> bool {
        let Some(DataLane { lane, stream, is_peer_down, .. }) = self.outgoing(peer).map(|at| &mut self.all[at]) else {
            return false;
        };
        if stream.is_none() && *is_peer_down && broker::frame_has_picks(frame[0]) {
            self.orphans.push((peer, frame.concat()));
        }
        while stream.is_none()
            && !lane.has_capacity_for(frame[0].len() + frame[1].len())
            && lane.drop_oldest().is_some()
        {}
        lane.push_pieces(FRAME_FORWARD, frame).is_ok()
    }

    /// The replica repeats lost frames, so they do not wait for a connection.
    pub fn push_replica_frame(&mut self, peer: Destination, frame: &[u8]) {
        self.connected_to(peer).into_iter().for_each(|out| _ = out.lane.push(FRAME_REPLICA, frame));
    }

    /// True if a running peer has not acknowledged a message.
    pub fn has_unacknowledged_messages(&self) -> bool {
        self.all.iter().any(|it| !it.is_peer_down && it.lane.frames().any(|(kind, _)| kind == FRAME_FORWARD))
    }

    pub fn receive(
        &mut self,
        stream: u64,
        bytes: &[u8],
        now: Now,
        notes: &mut Vec<ShardNotification>,
    ) -> Option<(LaneId, Frames)> {
        let Some(known) = self.all.iter_mut().find(|it| it.stream == Some(stream)) else {
            self.unread.get_mut(&stream)?.extend_from_slice(bytes);
            return None;
        };
        let mut frames = Frames::default();
        known.lane.receive(bytes, now, &mut frames).expect("lanes understand one another");
        notes.extend(std::mem::take(&mut known.is_probed).then_some(ShardNotification::Alive { peer: known.id.peer }));
        Some((known.id, frames))
    }

    /// Reports the flushes whose frames have all arrived. Peers that are down are not waited for.
    pub fn report_flushes(&mut self, notes: &mut Vec<ShardNotification>) {
        let is_open = |(id, frames): &(LaneId, u64)| {
            self.all.iter().any(|it| it.id == *id && !it.is_peer_down && it.lane.acked_or_dropped_frames() < *frames)
        };
        let ended = self.flushes.extract_if(.., |(_, marks)| !marks.iter().any(is_open));
        notes.extend(ended.map(|(flush, _)| ShardNotification::LanesFlushed(flush)));
    }

    /// Takes the bytes for each stream.
    pub fn flush(&mut self, now: Now, output: &mut Vec<(u64, Vec<u8>)>) {
        for DataLane { lane, stream, .. } in &mut self.all {
            let Some(stream) = *stream else { continue };
            lane.expire(now);
            let mut bytes = Vec::new();
            while lane.has_output() && !lane.to_write().is_empty() {
                bytes.extend_from_slice(lane.to_write());
                lane.wrote(lane.to_write().len());
            }
            if !bytes.is_empty() {
                output.push((stream, bytes));
            }
        }
    }

    pub fn wake_at(&self) -> Option<u64> {
        self.all.iter().filter(|it| it.stream.is_some()).filter_map(|it| it.lane.wake_at()).min()
    }
}
