use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

#[derive(Default)]
struct Seen {
    frames: Vec<(u8, Vec<u8>)>,
    resumed: Vec<ResumeInfo>,
}

impl FrameSink for Seen {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        self.frames.push((kind, body.to_vec()));
    }
    fn resumed(&mut self, resumed: ResumeInfo) {
        self.resumed.push(resumed);
    }
}

struct Pair {
    a: Lane,
    b: Lane,
    at_a: Seen,
    at_b: Seen,
}

impl Pair {
    fn new(limits: LaneLimits) -> Self {
        Self { a: Lane::new(1, limits), b: Lane::new(2, limits), at_a: Seen::default(), at_b: Seen::default() }
    }

    fn connect(&mut self) {
        self.a.connected();
        self.b.connected();
    }

    fn disconnect(&mut self) {
        self.a.disconnected();
        self.b.disconnected();
    }

    /// Moves at most `most` bytes in each direction. Returns whether any were moved.
    fn step(&mut self, most: usize, now: u64) -> bool {
        let now = Now::new(now, 0);
        self.a.expire(now);
        self.b.expire(now);
        let ab = self.a.pieces_to_write().flatten().take(most).copied().collect::<Vec<_>>();
        assert_eq!(self.a.has_output(), !self.a.to_write().is_empty());
        self.a.wrote(ab.len());
        self.b.receive(&ab, now, &mut self.at_b).expect("sound");
        let ba = self.b.to_write().iter().take(most).copied().collect::<Vec<_>>();
        self.b.wrote(ba.len());
        self.a.receive(&ba, now, &mut self.at_a).expect("sound");
        !ab.is_empty() || !ba.is_empty()
    }

    fn settle(&mut self) {
        for now in 0..1_000_000 {
            if !self.step(4096, now * 100) && self.a.wake_at().is_none() && self.b.wake_at().is_none() {
                return;
            }
        }
        panic!("does not settle");
    }
}

#[test]
fn frames_arrive_in_order_and_are_dropped_once_acknowledged() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.a.push(20, b"before the first connection").expect("capacity");
    pair.connect();
    for i in 0..1000u32 {
        pair.a.push(16, &i.to_be_bytes()).expect("capacity");
        pair.b.push(17, b"").expect("capacity");
    }
    pair.settle();
    assert_eq!(pair.at_b.frames.len(), 1001);
    assert_eq!(pair.at_b.frames[1000], (16, 999u32.to_be_bytes().to_vec()));
    assert_eq!(pair.at_a.frames.len(), 1000);
    assert_eq!((pair.a.unacknowledged_bytes(), pair.b.unacknowledged_bytes()), (0, 0));
}

/// A peer that was slow for a moment must not cost memory forever, neither on an idle lane nor on one that is always
/// busy.
#[test]
fn the_memory_of_a_backlog_is_freed_once_it_is_sent() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.connect();
    let full = |lane: &mut Lane| while lane.push(16, &[0; 1000]).is_ok() {};
    full(&mut pair.a);
    pair.settle();
    assert!(pair.a.buffer.capacity() <= CAPACITY_KEPT, "{}", pair.a.buffer.capacity());
    full(&mut pair.a);
    for now in 0..20_000 {
        pair.step(4096, now * 100);
        // There is no capacity at first.
        let _ = pair.a.push(16, &[0; 1000]);
    }
    assert!(pair.a.unacknowledged_bytes() > 0);
    assert!(pair.a.buffer.capacity() <= 2 * CAPACITY_KEPT, "{}", pair.a.buffer.capacity());
}

#[test]
fn broken_connections_neither_lose_nor_duplicate_frames() {
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut pair = Pair::new(LaneLimits { buffer_bytes_max: 2_000, frame_bytes_max: 1_000 });
        let (mut sent_a, mut sent_b) = (Vec::new(), Vec::new());
        let mut up = false;
        for now in 0..2_000u64 {
            match rng.random_range(0..40) {
                0 => {
                    // One end may notice the failure, and even the next connection, before the other.
                    pair.disconnect();
                    up = false;
                }
                1 | 2 if !up => {
                    pair.connect();
                    up = true;
                }
                3..20 => {
                    let body: Vec<u8> = (0..=255).cycle().skip(now as usize).take(rng.random_range(0..200)).collect();
                    let kind = rng.random_range(16..=255);
                    let pushed = match body.split_at_checked(rng.random_range(0..300)) {
                        Some((head, tail)) => pair.a.push_shared(kind, head, Bytes::copy_from_slice(tail)),
                        None => pair.a.push(kind, &body),
                    };
                    if pushed.is_ok() {
                        sent_a.push((kind, body.clone()));
                    }
                    if rng.random_bool(0.3) && pair.b.push(kind, &body).is_ok() {
                        sent_b.push((kind, body));
                    }
                }
                _ if up => {
                    pair.step(rng.random_range(1..300), now * 7);
                }
                _ => {}
            }
            assert!(pair.a.unacknowledged_bytes() < 2_000 + 1_000, "bounded");
        }
        if !up {
            pair.connect();
        }
        pair.settle();
        assert!(pair.at_b.frames == sent_a, "seed {seed}");
        assert!(pair.at_a.frames == sent_b, "seed {seed}");
        assert_eq!(pair.a.stats().lost + pair.b.stats().missed, 0);
        assert_eq!(pair.a.stats().pushed, sent_a.len() as u64);
    }
}

#[test]
fn frames_for_a_replaced_process_are_dropped_and_counted() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.connect();
    pair.settle();
    for _ in 0..3 {
        pair.a.push(16, b"x").expect("capacity");
        pair.settle();
    }
    pair.disconnect();
    pair.a.push(16, b"to the old one").expect("capacity");
    pair.b = Lane::new(3, LaneLimits::default());
    pair.at_b.frames.clear();
    pair.connect();
    pair.a.push(16, b"also, it may be").expect("capacity");
    pair.settle();
    assert_eq!(pair.at_a.resumed.last(), Some(&ResumeInfo { fresh: true, lost: 2 }));
    pair.a.push(16, b"to the new one").expect("capacity");
    pair.settle();
    assert_eq!(pair.at_b.frames, [(16, b"to the new one".to_vec())]);
    assert_eq!(pair.a.stats().lost, 2);
}

#[test]
fn frames_pushed_for_a_new_process_before_it_connects_reach_it() {
    let mut pair = Pair::new(LaneLimits::default());
    assert_eq!(pair.a.update_peer_incarnation(7), Ordering::Greater);
    pair.connect();
    pair.settle();
    pair.disconnect();
    pair.a.push(16, b"to the old one").expect("capacity");
    pair.b = Lane::new(3, LaneLimits::default());
    assert_eq!(pair.a.update_peer_incarnation(8), Ordering::Greater);
    pair.a.push(16, b"to the new one").expect("capacity");
    pair.connect();
    pair.settle();
    assert_eq!(pair.a.update_peer_incarnation(8), Ordering::Equal, "the incarnation is the known one");
    assert_eq!(pair.a.update_peer_incarnation(7), Ordering::Less, "a late report of the old incarnation");
    pair.a.push(16, b"and more").expect("capacity");
    pair.settle();
    assert_eq!(pair.at_b.frames, [(16, b"to the new one".to_vec()), (16, b"and more".to_vec())]);
    assert_eq!(pair.a.stats().lost, 1);
}

/// This happens if a virtual machine is reset to a snapshot.
#[test]
fn an_end_that_was_reset_to_a_snapshot_can_send_again() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.connect();
    (0..9).for_each(|_| pair.a.push(16, b"before").expect("capacity"));
    pair.settle();
    pair.disconnect();
    pair.a = Lane::new(1, LaneLimits::default());
    pair.a.push(16, b"after").expect("capacity");
    pair.connect();
    let greeting = pair.b.to_write().to_vec();
    assert_eq!(pair.a.receive(&greeting, Now::default(), &mut pair.at_a), Err(LaneError::Malformed));
    pair.disconnect();
    pair.connect();
    pair.settle();
    assert_eq!(pair.at_b.frames.last(), Some(&(16, b"after".to_vec())));
}

#[test]
fn a_full_lane_refuses_frames_and_counts_them() {
    let mut lane = Lane::new(1, LaneLimits { buffer_bytes_max: 100, frame_bytes_max: 1_000 });
    lane.push(16, &[0; 70]).expect("capacity");
    lane.push(16, &[0; 500]).expect("a quarter is free");
    assert_eq!(lane.push(16, &[0; 1]), Err(LaneFull));
    assert_eq!(lane.stats().refused, 1);
    assert_eq!(Lane::new(1, LaneLimits::default()).push(16, &vec![0; 17 << 20]), Err(LaneFull));
}

#[test]
fn malformed_bytes_are_reported_and_never_panic() {
    let bad: [&[u8]; 6] = [
        &[0, 0, 0, 0],
        &[0xFF, 0xFF, 0xFF, 0xFF, 1],
        &[0, 0, 0, 1, 16],
        &[0, 0, 0, 3, 1, 0, 0],
        &[0, 0, 0, 9, 2, 0, 0, 0, 0, 0, 0, 0, 0],
        &[0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 9],
    ];
    for bytes in bad {
        let mut lane = Lane::new(1, LaneLimits::default());
        lane.connected();
        assert!(lane.receive(bytes, Now::default(), &mut Seen::default()).is_err(), "{bytes:?}");
    }
    for seed in 0..2_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut pair = Pair::new(LaneLimits::default());
        pair.connect();
        pair.settle();
        let noise: Vec<u8> = (0..rng.random_range(0..60)).map(|_| rng.random_range(0..20)).collect();
        let _ = pair.a.receive(&noise, Now::default(), &mut pair.at_a);
    }
}

#[test]
fn a_stream_of_frames_keeps_the_buffer_small() {
    let mut pair = Pair::new(LaneLimits { buffer_bytes_max: 200_000, frame_bytes_max: 1_000 });
    pair.connect();
    let mut pushed = 0;
    for now in 0..5_000 {
        while pair.a.push(16, &[1; 500]).is_ok() {
            pushed += 1;
        }
        pair.step(20_000, now * 30);
    }
    pair.settle();
    assert_eq!(pair.at_b.frames.len(), pushed);
    assert!(pair.a.buffer.capacity() < 2_000_000, "{}", pair.a.buffer.capacity());
}

#[test]
fn a_peer_that_never_reads_does_not_make_buffers_grow() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.b.push(16, b"is never acknowledged").expect("capacity");
    pair.connect();
    pair.settle();
    pair.b.push(16, b"stays").expect("capacity");
    let backlog = pair.b.unacknowledged_bytes();
    let mut stream = Vec::new();
    for _ in 0..1_000 {
        write_header(&mut stream, 16, 1_000);
        stream.resize(stream.len() + 1_000, 0);
    }
    for now in 0..100 {
        pair.b.receive(&stream, Now::new(now * 1_000, 0), &mut pair.at_b).expect("sound");
        pair.b.expire(Now::new(now * 1_000 + 500, 0));
        // The socket accepts part of a frame, then nothing for a long time.
        let some = pair.b.to_write().len().min(3);
        pair.b.wrote(if now == 50 { some } else { 0 });
        assert_eq!(pair.b.unacknowledged_bytes(), backlog);
        assert!(pair.b.ack.len() <= HEADER + 8 && pair.b.partial_frame_bytes() == 0);
    }
    assert_eq!(pair.at_b.frames.len(), 100_000);
}

#[test]
fn acknowledgements_are_sent_between_frames_for_any_size_of_writes() {
    let mut pair = Pair::new(LaneLimits::default());
    pair.connect();
    for n in 0..200u32 {
        pair.a.push(16, &vec![1; 3_000 + n as usize]).expect("capacity");
        pair.b.push(17, &vec![2; 2_000 + n as usize]).expect("capacity");
    }
    let mut now = 0;
    while pair.a.unacknowledged_bytes() + pair.b.unacknowledged_bytes() > 0
        || pair.a.wake_at().is_some()
        || pair.b.wake_at().is_some()
    {
        now += 3;
        pair.step(7 + now as usize % 900, now);
        assert!(now < 3_000_000, "does not settle");
    }
    assert_eq!((pair.at_a.frames.len(), pair.at_b.frames.len()), (200, 200));
    assert!(pair.at_b.frames.iter().zip(0u32..).all(|((_, body), n)| body.len() == 3_000 + n as usize));
}

#[test]
fn the_memory_of_a_large_frame_is_freed() {
    let mut pair = Pair::new(LaneLimits { buffer_bytes_max: 8 << 20, frame_bytes_max: 8 << 20 });
    pair.connect();
    pair.a.push(16, &vec![0; 4 << 20]).expect("capacity");
    pair.settle();
    assert_eq!(pair.at_b.frames.len(), 1);
    assert!(pair.b.partial.capacity() <= CAPACITY_KEPT, "{}", pair.b.partial.capacity());
}

#[test]
fn a_lane_can_be_renewed_after_any_number_of_bytes() {
    for bytes in 0..200 {
        let mut pair = Pair::new(LaneLimits { buffer_bytes_max: 1 << 20, frame_bytes_max: 1 << 17 });
        pair.connect();
        pair.settle();
        // The later frames are not at the beginning of the queue.
        pair.a.push(16, &vec![1; 100_000]).expect("capacity");
        pair.settle();
        for _ in 0..20 {
            pair.a.push(16, &[1; 10]).expect("capacity");
        }
        pair.step(bytes, 1);
        assert_eq!(pair.a.update_peer_incarnation(1), Ordering::Greater);
        pair.a.push(16, b"for the new one").expect("capacity");
        pair.b = Lane::new(3, LaneLimits::default());
        pair.at_b = Seen::default();
        pair.connect();
        pair.settle();
        assert_eq!(pair.at_b.frames, [(16, b"for the new one".to_vec())]);
    }
}

#[test]
fn a_lane_without_a_connection_can_drop_its_oldest_frames_and_resumes_behind_them() {
    // The other side has received two frames without acknowledging them.
    for (dropped, expected, missed) in [(1, vec![0, 1, 2, 3, 4], 0), (3, vec![0, 1, 3, 4], 1)] {
        let mut pair = Pair::new(LaneLimits::default());
        pair.connect();
        (0..2).for_each(|n| pair.a.push(KIND_MIN, &[n]).expect("room in the lane"));
        while pair.step(100, 0) {}
        assert_eq!(pair.a.drop_oldest(), None, "the frame may be half written");
        pair.disconnect();
        (2..5).for_each(|n| pair.a.push(KIND_MIN, &[n]).expect("room in the lane"));
        (0..dropped).for_each(|_| assert_eq!(pair.a.drop_oldest(), Some(KIND_MIN)));
        assert_eq!(pair.a.frames().map(|(_, [body, _])| body[0]).collect::<Vec<_>>(), Vec::from_iter(dropped..5));
        pair.connect();
        while pair.step(100, 0) {}
        let received: Vec<u8> = pair.at_b.frames.iter().map(|(_, body)| body[0]).collect();
        assert_eq!((received, pair.b.stats().missed), (expected, missed));
    }
}

#[test]
fn a_shared_tail_is_written_from_its_buffer_and_held_until_it_is_acknowledged() {
    let (mut pair, tail) = (Pair::new(LaneLimits::default()), Bytes::from(vec![7; 1_000]));
    pair.connect();
    pair.settle();
    pair.a.push(16, b"before").expect("capacity");
    pair.a.push_shared(17, b"head", tail.clone()).expect("capacity");
    pair.a.push(18, b"behind").expect("capacity");
    assert!(pair.a.pieces_to_write().any(|piece| std::ptr::eq(piece, &*tail)));
    while pair.step(100, 0) {}
    let kept: [(u8, [&[u8]; 2]); 3] = [(16, [b"before", b""]), (17, [b"head", &tail]), (18, [b"behind", b""])];
    assert!(pair.a.frames().eq(kept) && !tail.is_unique());
    pair.settle();
    assert_eq!(pair.at_b.frames, kept.map(|(kind, body)| (kind, body.concat())));
    assert!(tail.is_unique());
}
