use mqtt::{Epoch, MessageRef, Properties, QoS};

use super::*;
use crate::shard::message::{IncomingLaneConnection, OutgoingLaneConnection};

/// The head of a frame without picks.
const HEAD: [u8; 12] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0];

/// Adds an incoming lane whose peer has sent that many bytes of a large frame.
fn begun(lanes: &mut Lanes, peer: u16, number: u16, bytes: usize) -> usize {
    let node = NodeId([peer as u8; 16]);
    let at = lanes.insert_lane(Destination::peer(peer), Some((node, 1, number)));
    let lane = &mut lanes.lanes[at].lane;
    lane.connected();
    let mut said = Vec::new();
    let mut frame = |kind: u8, body: &[u8]| {
        said.extend_from_slice(&(body.len() as u32 + 1).to_be_bytes());
        said.push(kind);
        said.extend_from_slice(body);
    };
    frame(1, &[7; 24]);
    frame(2, &[0; 8]);
    said.extend_from_slice(&(60u32 << 20).to_be_bytes());
    said.resize(said.len() + bytes - 4, FRAME_FORWARD);
    lane.receive(
        &said,
        cluster::Now::new(0, 0),
        &mut FrameCollector { forwarded: &mut FrameBatch::default(), from: None, replica: &mut Vec::new() },
    )
    .expect("sound");
    assert_eq!(lane.partial_frame_bytes(), bytes);
    at
}

#[test]
fn a_peer_must_complete_one_large_frame_before_its_others_are_read() {
    let mut lanes = Lanes::new(0);
    let first = begun(&mut lanes, 0, 0, 40 << 20);
    let other = begun(&mut lanes, 1, 0, 1 << 20);
    assert!(lanes.lanes_with_reading_paused().is_empty(), "one is no more than it may be");
    let second = begun(&mut lanes, 0, 1, 30 << 20);
    let idle = begun(&mut lanes, 0, 2, 4);
    assert_eq!(lanes.lanes_with_reading_paused(), [second, idle]);
    lanes.lanes.remove(first);
    assert!(lanes.lanes_with_reading_paused().is_empty());
    assert!(lanes.lanes.contains(other));
}

#[test]
fn the_lag_is_the_time_for_which_a_frame_waits() {
    let (mut lanes, peer, now) = (Lanes::new(0), Destination::peer(0), |at| cluster::Now::new(at, at));
    lanes.handle_peer_up(peer, 1);
    lanes.flush(now(1_000), &mut Vec::new());
    assert_eq!(lanes.metrics(now(5_000)).lag_ms, 0);
    lanes.push(peer, [b"fra", b"me"]);
    lanes.flush(now(6_000), &mut Vec::new());
    lanes.push(peer, [b"fra", b"me"]);
    lanes.flush(now(7_000), &mut Vec::new());
    let metrics = lanes.metrics(now(8_000));
    assert_eq!((metrics.lag_ms, metrics.bytes_waiting), (2_000, 20));
    // The peer starts anew, and the frames for its old process are dropped.
    lanes.handle_peer_up(peer, 2);
    assert_eq!(lanes.metrics(now(9_000)).lag_ms, 0);
}

/// The lanes of two nodes. A Unix socket between them delivers at once.
struct Link {
    own: Lanes,
    other: Lanes,
    peer: Destination,
    /// Each frame, and whether its message has come in a buffer of its own.
    arrived: Vec<(Vec<u8>, bool)>,
}

impl Link {
    fn new() -> Link {
        let mut link =
            Link { own: Lanes::new(0), other: Lanes::new(0), peer: Destination::peer(0), arrived: Vec::new() };
        link.connect();
        link.turns(3, true);
        link
    }

    fn connect(&mut self) {
        let (here, there) = mio::net::UnixStream::pair().unwrap();
        socket2::SockRef::from(&here).set_send_buffer_size(32 << 10).unwrap();
        let (poll, peer, now) = (mio::Poll::new().unwrap(), self.peer, cluster::Now::new(1, 1));
        let out = OutgoingLaneConnection { incarnation: 1, wire: Wire::plain(here), rest: Vec::new() };
        assert!(self.own.attach_outgoing(peer, out, poll.registry(), now));
        let (node, wire) = (NodeId([1; 16]), Wire::plain(there));
        let lane_in = IncomingLaneConnection { peer, node, incarnation: 1, lane: 0, wire, rest: Vec::new() };
        self.other.attach_incoming(lane_in, poll.registry(), now, &mut FrameBatch::default());
    }

    fn turns(&mut self, count: usize, with_frames: bool) {
        let (mut received, now) = (ReceivedFrames::default(), cluster::Now::new(1, 1));
        for _ in 0..count {
            for lanes in [&mut self.own, &mut self.other] {
                lanes.mark_ready(0, true, true);
                lanes.read(with_frames, now, &mut received, &mut Vec::new(), &mut Vec::new());
                lanes.flush(now, &mut Vec::new());
            }
        }
        let mut note = |bytes: &[u8], shared: Option<Message>| {
            let tail = shared.as_ref().map_or(&[][..], Message::as_bytes);
            self.arrived.push(([bytes, tail].concat(), shared.is_some()));
        };
        received.drain(|_, frames| frames.drain(&mut note));
    }
}

fn message(bytes: usize) -> Message {
    let payload: Vec<u8> = (0..251).cycle().take(bytes).collect();
    let (properties, qos, created) = (Properties::NONE, QoS::AtLeastOnce, Epoch(1));
    MessageRef { topic: "t", payload: &payload, properties, qos, retain: false, created, expiry: None, publisher: b"p" }
        .to_message()
}

#[test]
fn frames_of_peers_are_read_only_while_there_is_capacity() {
    let mut link = Link::new();
    link.own.push(link.peer, [b"fra", b"me"]);
    link.turns(10, false);
    assert!(link.arrived.is_empty());
    link.turns(1, true);
    assert_eq!(link.arrived, [(b"frame".to_vec(), false)]);
}

#[test]
fn large_frames_arrive_once_and_in_their_own_buffers_whenever_the_link_breaks() {
    let large = message(300_000);
    let both = [(b"small".to_vec(), false), ([&HEAD, large.as_bytes()].concat(), true)];
    for turns in 0..20 {
        let mut link = Link::new();
        for _ in 0..2 {
            assert!(link.own.push(link.peer, [b"small", b""]) && link.own.push_shared(link.peer, &HEAD, &large));
        }
        link.own.push_replica_frame(link.peer, large.payload().to_vec());
        assert_eq!(large.reference_count(), 3);
        link.turns(turns, true);
        link.connect();
        link.turns(100, true);
        assert!(link.arrived.iter().eq(both.iter().chain(&both)), "after {turns} turns");
        assert!(link.other.take_replica_frames().iter().map(|(_, frame)| &frame[..]).eq([large.payload()]));
        assert_eq!(large.reference_count(), 1);
    }
}

#[test]
fn a_large_frame_with_an_invalid_message_does_not_stop_the_lane() {
    let mut link = Link::new();
    link.own.push(link.peer, [&HEAD, &vec![0; 300_000]]);
    link.own.push(link.peer, [b"next", b""]);
    link.turns(100, true);
    assert_eq!(link.arrived, [(HEAD.to_vec(), false), (b"next".to_vec(), false)]);
}

#[test]
fn the_end_of_a_link_is_found_behind_its_last_bytes() {
    let mut link = Link::new();
    link.own.push(link.peer, [&[0; IN_PLACE_BYTES_MIN], b""]);
    link.turns(1, true);
    drop(link.other);
    link.own.mark_closed_by_peer(0);
    let mut lost = Vec::new();
    link.own.read(true, cluster::Now::new(1, 1), &mut ReceivedFrames::default(), &mut lost, &mut Vec::new());
    assert_eq!((link.own.unacknowledged_lane_count(), lost), (0, vec![link.peer]));
}

#[test]
fn a_slow_link_is_congested_and_a_stalled_one_is_not() {
    let (mut link, large) = (Link::new(), message(300_000));
    link.own.push_shared(link.peer, &HEAD, &large);
    assert_eq!(link.own.take_blocked_peer(), None);
    link.turns(1, true);
    link.own.push_shared(link.peer, &HEAD, &large);
    assert_eq!(link.own.take_blocked_peer(), Some(link.peer));
    assert!(link.own.is_congested(link.peer, 1) && !link.own.is_congested(link.peer, 1 + STALLED_MS));
    link.turns(100, true);
    assert!(!link.own.is_congested(link.peer, 1));
}
