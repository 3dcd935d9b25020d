//! Fuzz tests of the input from peers: recorded frames and handoff messages, changed at random and in pieces of any length. No
//! input may cause a panic or unlimited memory. Malformed input ends the link with a reason, and clients still get whole packets.

use broker::handoff_client_id;
use broker::routing::routes::{Change, Destination, GroupCount};
use cluster::Now;
use cluster::bus::lane::{FrameSink, KIND_MIN, Lane, LaneError, LaneLimits};
use config::SessionOwner;

use crate::harness::fuzz;
use crate::op::{ConnectOptions, Op, PublishOptions, Rules, SubscribeOptions};
use crate::real::Real;

/// Small limits, so that frames can be too long.
const LIMITS: LaneLimits = LaneLimits { buffer_bytes_max: 4096, frame_bytes_max: 2048 };
const PEER: Destination = Destination::peer(0);
const OTHER: Destination = Destination::peer(1);
const PERSISTENT: ConnectOptions = ConnectOptions {
    v5: true,
    clean: false,
    expiry: 60,
    keep_alive: 0,
    receive_max: 0,
    alias_max: 0,
    packet_max: 0,
    will: None,
};
/// The CONNACK is too large for this client, and its session ends with the connection.
const TINY_PACKETS: ConnectOptions = ConnectOptions { expiry: 0, packet_max: 4, ..PERSISTENT };

/// The frames that a lane has received.
#[derive(Default, PartialEq, Debug)]
struct Frames(Vec<Vec<u8>>);

impl FrameSink for Frames {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        if kind == KIND_MIN {
            self.0.push(body.to_vec());
        }
    }
}

/// Bytes with a special meaning on a lane: kinds of frames, and limits of lengths.
const SPECIAL: [u8; 7] = [0, 1, 2, 16, 17, 0x7f, 0xff];

/// Gives bytes to one end of a lane, in pieces of `piece` bytes.
fn receive(bytes: &[u8], piece: usize) -> (Lane, Frames, Result<(), LaneError>) {
    let (mut lane, mut frames) = (Lane::new(2, LIMITS), Frames::default());
    lane.connected();
    for piece in bytes.chunks(piece) {
        if let Err(why) = lane.receive(piece, Now::new(0, 0), &mut frames) {
            return (lane, frames, Err(why));
        }
    }
    (lane, frames, Ok(()))
}

/// The bytes with which a lane sends these frames.
fn stream_of(epoch: u64, frames: &[Vec<u8>]) -> Vec<u8> {
    let (mut here, mut there) = (Lane::new(epoch, LIMITS), Lane::new(2, LIMITS));
    for frame in frames {
        // The lane refuses frames that are too long.
        let _ = here.push(KIND_MIN, frame);
    }
    here.connected();
    there.connected();
    let mut all = Vec::new();
    for _ in 0..4 {
        let bytes = here.to_write().to_vec();
        here.wrote(bytes.len());
        all.extend_from_slice(&bytes);
        let back = there.to_write().to_vec();
        there.wrote(back.len());
        here.receive(&back, Now::new(0, 0), &mut Frames::default()).unwrap();
    }
    all
}

/// Records the frames and handoff messages between two nodes, while a session moves to the other node and back.
fn recorded() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let rules = Rules { session_owner: SessionOwner::Any, ..Rules::default() };
    let (mut here, mut there) = (Real::new(&rules, 1), Real::new(&rules, 2));
    for filter in ["t", "t/under"] {
        here.machines[0].driver.interest.apply(&Change::Add { destination: PEER, filter: filter.into() });
    }
    let count = GroupCount { members: 2, online: 2 };
    here.machines[0].driver.interest.apply(&Change::Members { destination: PEER, key: "$share/g/t".into(), count });
    for node in [&mut here, &mut there] {
        node.machines[0].driver.interest.apply(&Change::NodeKey { destination: PEER, key: 7 });
    }
    here.step(&Op::Connect { at: 0, id: "a", options: PERSISTENT }, "");
    here.step(
        &Op::Subscribe { at: 0, filter: "#", options: SubscribeOptions { qos: 2, ..SubscribeOptions::default() } },
        "",
    );
    for qos in 0..3 {
        let options =
            PublishOptions { qos, retain: qos == 1, expiry: Some(u32::from(qos)), ..PublishOptions::default() };
        here.step(&Op::Publish { at: 0, topic: "t", packet_id: 1, options }, "payload");
        here.step(&Op::Publish { at: 0, topic: "t/under", packet_id: 2, options }, "payload");
    }
    here.publish_at_once(0, "t/under", 0, &["one", "two", "three"]);
    // Messages with QoS 1 to the publisher itself are handled one by one.
    here.step(&Op::Connect { at: 1, id: "b", options: PERSISTENT }, "");
    here.publish_at_once(1, "t/under", 1, &["one", "two", "three"]);
    there.peer_claim(PEER, "a");
    there.step(&Op::Wait { ms: 10 }, "");
    there.step(&Op::Connect { at: 0, id: "a", options: PERSISTENT }, "");
    let mut handoffs = Vec::new();
    for _ in 0..8 {
        for node in [&mut here, &mut there] {
            node.step(&Op::Wait { ms: 50 }, "");
        }
        let (from_here, from_there) = (
            std::mem::take(&mut here.machines[0].driver.handoffs),
            std::mem::take(&mut there.machines[0].driver.handoffs),
        );
        for (_, bytes) in from_there {
            here.receive_handoff(PEER, &bytes);
            handoffs.push(bytes);
        }
        for (_, bytes) in from_here {
            there.receive_handoff(PEER, &bytes);
            handoffs.push(bytes);
        }
    }
    let frames =
        std::mem::take(&mut here.machines[0].driver.frames).into_iter().map(|(_, frame)| frame).collect::<Vec<_>>();
    assert!(frames.len() >= 8 && handoffs.len() >= 4, "{} frames, {} handoff messages", frames.len(), handoffs.len());
    (frames, handoffs)
}

/// A node with a client of 5.0 and one of 3.1.1, which have subscribed all topics.
fn node() -> Real {
    let mut node = Real::new(&Rules { queue_max: 5, ..Rules::default() }, 3);
    node.machines[0].driver.interest.apply(&Change::NodeKey { destination: PEER, key: 7 });
    for (at, id, options) in [(0, "a", PERSISTENT), (1, "b", ConnectOptions { v5: false, expiry: 0, ..PERSISTENT })] {
        node.step(&Op::Connect { at, id, options }, "");
        for filter in ["#", "$SYS/+", "$share/g/t"] {
            node.step(
                &Op::Subscribe { at, filter, options: SubscribeOptions { qos: 2, ..SubscribeOptions::default() } },
                "",
            );
        }
    }
    node
}

/// Fetches a session from a peer, with any bytes in place of the session. The client must be served nevertheless, with whole
/// packets. With `ask`, another node asks for the session meanwhile, and the client connects again.
fn must_fetch(whole: &[u8], kept: &[u8], options: ConnectOptions, ask: Option<&[u8]>) {
    let mut node = Real::new(&Rules { queue_max: 5, session_owner: SessionOwner::Any, ..Rules::default() }, 4);
    node.machines[0].driver.interest.apply(&Change::NodeKey { destination: PEER, key: 7 });
    node.peer_claim(PEER, "a");
    let first = if ask.is_some() { PERSISTENT } else { options };
    node.step(&Op::Connect { at: 0, id: "a", options: first }, "");
    let (_, asked) = node.machines[0].driver.handoffs.pop().unwrap();
    if let Some(ask) = ask {
        node.receive_handoff(OTHER, ask);
        node.step(&Op::Connect { at: 0, id: "a", options }, "");
    }
    // The answer has the client id, the number of the request, its kind, and a flag for a session that exists.
    let (head, length) = (4, 14);
    assert_eq!(asked[..head], whole[..head]);
    let mut handoff = whole[..length].to_vec();
    handoff[head..head + 8].copy_from_slice(&asked[head..head + 8]);
    handoff.extend_from_slice(&(kept.len() as u32).to_be_bytes());
    handoff.extend_from_slice(kept);
    node.receive_handoff(PEER, &handoff);
    node.step(&Op::Connect { at: 1, id: "b", options: PERSISTENT }, "");
    let is_served = node.shown().iter().any(|s| s.id == "a" && s.connected);
    assert!(is_served || ask.is_some() || options != PERSISTENT, "the client is served");
    for nth in 0..6 {
        node.step(&Op::Publish { at: 1, topic: "t/under", packet_id: 1, options: PublishOptions::default() }, "m");
        if let Some(op) = node.resolve(Op::Answer { at: 0, nth }) {
            node.step(&op, "");
        }
        node.step(&Op::Wait { ms: 10_000 }, "");
    }
}

fn must_survive(bytes: &[u8], piece: usize, node: &mut Real) {
    let (mut lane, frames, outcome) = receive(bytes, piece);
    let (_, whole, same) = receive(bytes, usize::MAX);
    assert_eq!((&frames, outcome), (&whole, same), "the result does not depend on the lengths of the pieces");
    assert!(lane.partial_frame_bytes() <= LIMITS.frame_bytes_max + 4, "{}", lane.partial_frame_bytes());
    assert!(lane.unacknowledged_bytes() == 0 && lane.to_write().len() <= 64, "{}", lane.to_write().len());
    for frame in &frames.0 {
        node.forwarded(PEER, frame);
        // Checks that the clients got whole packets.
        node.take_out();
    }
    // A frame with the flag "picks only" has an inherited message, which may exceed the limit.
    let inherited = frames.0.iter().filter(|frame| frame.get(1).is_some_and(|flags| flags & 1 != 0)).count();
    assert!(node.shown().iter().all(|s| s.queue <= 5 + inherited), "queues are limited");
    if inherited > 0 {
        *node = self::node();
    }
    // After a restart of the peer the same lane works again.
    lane.disconnected();
    lane.connected();
    let mut frames = Frames::default();
    let good = stream_of(0x5EED_0000_5EED_0000, &[vec![1], vec![2; 500]]);
    lane.receive(&good, Now::new(0, 0), &mut frames).unwrap();
    assert_eq!(frames.0, [vec![1], vec![2; 500]]);
}

#[test]
fn kept_lane_inputs_pass() {
    let (frames, handoffs) = recorded();
    let good = stream_of(1, &frames);
    assert_eq!(receive(&good, 7).1.0, frames);
    let whole = handoffs.iter().max_by_key(|handoff| handoff.len()).unwrap();
    // The first message is the request for the session.
    let ask = &handoffs[0];
    for (options, ask) in
        [(PERSISTENT, None), (PERSISTENT, Some(&ask[..])), (TINY_PACKETS, None), (TINY_PACKETS, Some(ask))]
    {
        must_fetch(whole, &whole[18..], options, ask);
        must_fetch(whole, b"", options, ask);
    }
    let resume = "0000001901 0000000000000001 0000000000000000 0000000000000000";
    let start = "0000000902 0000000000000000";
    let table = [
        ("a length of 0", "00000000", LaneError::Malformed),
        ("a frame that is too long", "00000801", LaneError::FrameTooLong),
        ("the greatest length", "ffffffff", LaneError::FrameTooLong),
        ("a message before the resume", "0000000210 00", LaneError::Malformed),
        ("a start before the resume", start, LaneError::Malformed),
        ("a truncated resume", "0000000901 0000000000000001", LaneError::Malformed),
        ("two resumes", &format!("{resume}{resume}"), LaneError::Malformed),
        ("two starts", &format!("{resume}{start}{start}"), LaneError::Malformed),
        ("a truncated start", &format!("{resume}0000000302 0000"), LaneError::Malformed),
        ("a message before the start", &format!("{resume}0000000210 00"), LaneError::Malformed),
        (
            "an acknowledgement of a frame that was never sent",
            &format!("{resume}{start}0000000900 0000000000000001"),
            LaneError::Malformed,
        ),
        ("a truncated acknowledgement", &format!("{resume}{start}0000000200 00"), LaneError::Malformed),
    ];
    let mut node = node();
    for (name, text, why) in table {
        let digits: Vec<char> = text.chars().filter(|c| !c.is_whitespace()).collect();
        let of = |pair: &[char]| u8::from_str_radix(&String::from_iter(pair), 16).unwrap();
        let bytes: Vec<u8> = digits.chunks(2).map(of).collect();
        assert_eq!(receive(&bytes, 3).2, Err(why), "{name}");
        must_survive(&bytes, 1, &mut node);
    }
    for cut in 0..good.len() {
        assert_eq!(receive(&good[..cut], 5).2, Ok(()), "the rest of a truncated stream may follow");
    }
}

#[test]
fn a_shard_survives_any_bytes_on_a_data_lane() {
    let (frames, handoffs) = recorded();
    let good = [stream_of(1, &frames)];
    let whole = handoffs.iter().max_by_key(|handoff| handoff.len()).unwrap();
    let kept = [whole[18..].to_vec()];
    fuzz("data lanes", 3_000, |random| {
        let mut node = node();
        for _ in 0..=random.below(4) {
            match random.below(5) {
                2 => {
                    let options = random.choose(&[PERSISTENT, PERSISTENT, TINY_PACKETS]);
                    let ask = (random.below(3) == 0).then_some(&handoffs[0][..]);
                    must_fetch(whole, &random.bytes(&kept, &SPECIAL), options, ask);
                }
                // The lane is intact, but a frame is malformed.
                0 => {
                    let (piece, mut frames) = (1 + random.below(99), frames.clone());
                    let at = random.below(frames.len());
                    frames[at] = random.bytes(&frames, &SPECIAL);
                    must_survive(&stream_of(1, &frames[at..]), piece, &mut node);
                }
                1 => {
                    let handoff = random.bytes(&handoffs, &SPECIAL);
                    // The node finds the home shard of the client id, and the shard takes the message.
                    let _ = handoff_client_id(&handoff);
                    node.receive_handoff(PEER, &handoff);
                    node.step(&Op::Wait { ms: 40 }, "");
                }
                _ => {
                    let piece = 1 + random.below(99);
                    must_survive(&random.bytes(&good, &SPECIAL), piece, &mut node);
                }
            }
            assert!(node.shown().len() <= 2, "no other sessions appear");
            node.machines[0].driver.frames.clear();
            node.machines[0].driver.handoffs.clear();
        }
    });
}
