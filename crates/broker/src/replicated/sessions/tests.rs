//! Random requests, some of them damaged: the machine never fails, and an image can stand in for the entries before it.

use consensus::codec::{self, Raw};
use mqtt::{Epoch, MessageRef, Properties, QoS};

use super::*;
use crate::frame::{self, Head, Publication, Reach};
use crate::groups::{Pick, Rng};
use crate::replicated::queue::packet_id;
use crate::replicated::request::{Address, Adopted, Attach, Body, Publisher, Rules, Terms, Will};

fn one_of<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len() as u64) as usize]
}

fn body(rng: &mut Rng) -> Body {
    let (topic, qos) = (one_of(rng, &["a/b", "a/c", "d"]), QoS::from_bits(rng.below(3) as u8).unwrap());
    let (payload, properties) = (&rng.next().to_be_bytes(), Properties::NONE);
    Body(
        MessageRef {
            topic,
            payload,
            properties,
            qos,
            retain: true,
            created: Epoch(0),
            expiry: None,
            publisher: b"x",
        }
        .to_message(),
    )
}

/// A request that mostly fits the state.
fn request(rng: &mut Rng, sessions: &Sessions) -> Vec<u8> {
    let (slot, id, packet_id) =
        (rng.below(4) as u32, one_of(rng, &["w", "x", "y", "z"]), rng.below(12) as u16);
    let attachment = match sessions.table.pages.get(slot).map(|session| session.presence) {
        Some(Presence::Attached { attachment, .. }) => attachment,
        _ => 0,
    };
    let change = |change| Request::Session(Handle { slot, attachment }, change);
    let [keeps_qos0, upgrades_qos, clean_start] = [2, 4, 8].map(|n| rng.below(n) == 0);
    let rules = Rules {
        expiry: one_of(rng, &[0, 3, u32::MAX]),
        queue_max: rng.below(5) as u32,
        keeps_qos0,
        upgrades_qos,
    };
    let (terms, filter) =
        (Terms { id, rules, facts: Raw(&[]) }, one_of(rng, &["a/b", "a/+", "#", "$share/g/#"]));
    let subscription =
        Subscription { filter: filter.into(), options: rng.below(64) as u32, is_exclusive: false };
    let will = Some(Will { message: body(rng), delay: rng.below(3) as u32 });
    let (mut frame, mut bytes) = (Vec::new(), Vec::new());
    frame::begin(
        &mut frame,
        Head { publication: Publication(0), reach: Reach::Everyone, retained: None, is_burst: false },
    );
    frame::pick(&mut frame, "g", "#", Pick::Index(slot));
    frame.extend_from_slice(body(rng).0.as_bytes());
    let request = match rng.below(16) {
        0 | 1 => Request::Attach(Attach {
            address: Address { shard: 0, slot: u32::from(id.as_bytes()[0]), serial: 1 },
            terms,
            clean_start,
            creates: true,
            will,
        }),
        2 | 3 => change(Change::Subscribe(subscription)),
        4 => change(Change::Unsubscribe(filter)),
        5 => change(Change::Taken(packet_id)),
        6 => change(Change::Received(packet_id)),
        7 => change(Change::Detach { sent: rng.below(20), expiry: rules.expiry, will }),
        8 => change(Change::Retained { message: body(rng), options: 1, since: rng.below(20) }),
        9 => Request::Absent(id, Change::Subscribe(subscription)),
        10 => Request::Prepare(terms, vec![subscription]),
        11 => {
            let messages = vec![(packet_id, Some(body(rng)), 1, 0), (0, Some(body(rng)), 2, 0)];
            Request::Adopt(Box::new(Adopted {
                terms,
                subscriptions: Vec::new(),
                will,
                awaiting_rel: vec![1],
                messages,
            }))
        }
        _ => Request::Publish { by: Publisher::Any, frame: Raw(&frame) },
    };
    codec::put(&mut bytes, &request);
    if rng.below(8) == 0 {
        let at = rng.below(bytes.len() as u64) as usize;
        bytes[at] = rng.below(16) as u8;
    }
    bytes
}

fn copy_of(sessions: &Sessions, seed: u64) -> Sessions {
    let mut loader = Sessions::new(1, seed).loader();
    assert!(sessions.image().all(|piece| Sessions::load(&mut loader, &piece)));
    loader.sessions
}

#[test]
fn a_replica_that_began_with_an_image_has_the_same_state_as_one_that_applied_all() {
    let node = NodeKey::of([1; 16]);
    for seed in 0..200 {
        let (mut rng, mut all, mut late) = (Rng::new(seed), Sessions::new(1, 0), Sessions::new(1, 1));
        for index in 1..400 {
            let (bytes, seen) = (request(&mut rng, &all), index - rng.below(2));
            let rules = one_of(&mut rng, &[0, Sessions::RULES]);
            let (before, frozen): (Vec<_>, _) = (all.image().collect(), all.image());
            for (sessions, own) in [(&mut all, Some(node)), (&mut late, None)] {
                let position =
                    Position { index, time: index * 200, unix: 0, own, is_author: own.is_some(), rules };
                sessions.apply(node, seen, &bytes, position);
                sessions.expire(position);
            }
            assert!(frozen.eq(before) && all.image().eq(late.image()), "seed {seed}, entry {index}");
            assert_eq!((all.queued, &all.timers, &all.detached), (late.queued, &late.timers, &late.detached));
            if rng.below(30) == 0 {
                late = copy_of(&late, rng.next());
            }
        }
    }
}

/// Requests that mostly make a run: messages with one head, or acknowledgements of one session.
fn run(rng: &mut Rng, sessions: &Sessions) -> Vec<Vec<u8>> {
    let (slot, are_messages, mut head) = (rng.below(4) as u32, rng.below(2) == 0, Vec::new());
    let session = sessions.table.pages.get(slot);
    let handle = match session.map(|session| session.presence) {
        Some(Presence::Attached { attachment, .. }) => Handle { slot, attachment },
        _ => Handle { slot, attachment: 0 },
    };
    let first = session.and_then(|session| session.queue.items.front()).map_or(0, |item| item.position);
    frame::begin(
        &mut head,
        Head { publication: Publication(0), reach: Reach::Everyone, retained: None, is_burst: false },
    );
    if rng.below(8) == 0 {
        frame::pick(&mut head, "g", "#", Pick::Index(slot));
    }
    head.extend_from_slice(body(rng).0.as_bytes());
    let by = one_of(rng, &[Publisher::Any, Publisher::Connection(200), Publisher::Once(1, handle, 5)]);
    let next = |n| {
        let (frame, mut bytes) =
            ([&head[..], &vec![n as u8; one_of(rng, &[0, 1, 200])]].concat(), Vec::new());
        let request = match are_messages {
            true => Request::Publish { by, frame: Raw(&frame) },
            false => Request::Session(handle, Change::Taken(packet_id(first + n + rng.below(2)))),
        };
        codec::put(&mut bytes, &request);
        if are_messages && rng.below(20) == 0 {
            let at = bytes.len() - frame.len() + rng.below(head.len() as u64) as usize;
            bytes[at] ^= 1;
        }
        bytes
    };
    let count = 1 + first % 7 + u64::from(slot) * 25;
    (0..count).map(next).collect()
}

#[test]
fn a_run_has_the_same_effect_as_its_requests_one_by_one() {
    let node = NodeKey::of([1; 16]);
    // Only the order of the deliveries to different connections may differ.
    let notices = |sessions: &mut Sessions| {
        let mut all = std::mem::take(&mut sessions.notices[0]);
        all.sort_by_key(|notice| if let Notice::Deliver(to, _) = notice { Some(to.slot) } else { None });
        all.iter().map(|notice| format!("{notice:?}")).collect::<Vec<_>>()
    };
    for seed in 0..100 {
        let (mut rng, mut whole, mut single) = (Rng::new(seed), Sessions::new(1, 0), Sessions::new(1, 0));
        for index in 1..200 {
            let is_run = rng.below(4) == 0;
            let requests = if is_run { run(&mut rng, &whole) } else { vec![request(&mut rng, &whole)] };
            let position = Position {
                index,
                time: index * 200,
                unix: 0,
                own: Some(node),
                is_author: true,
                rules: Sessions::RULES,
            };
            whole.apply(node, index, &requests.concat(), position);
            requests.iter().for_each(|request| single.apply(node, index, request, position));
            assert!(whole.image().eq(single.image()), "seed {seed}, entry {index}");
            assert_eq!(
                (whole.queued, whole.dropped, whole.work),
                (single.queued, single.dropped, single.work)
            );
            assert_eq!(notices(&mut whole), notices(&mut single), "seed {seed}, entry {index}");
        }
    }
}

#[test]
fn an_image_has_a_message_once_however_many_sessions_wait_for_it() {
    let (mut sessions, mut rng) = (Sessions::new(1, 0), Rng::new(0));
    let messages: Vec<Body> = (0..70_000).map(|_| body(&mut rng)).collect();
    let rules = Rules { expiry: 9, queue_max: 0, keeps_qos0: true, upgrades_qos: false };
    for id in ["a", "b", "c", "d"] {
        let slot = sessions.prepare(NodeKey::of([1; 16]), Terms { id, rules, facts: Raw(&[]) }, Vec::new());
        sessions
            .change_queue(slot, |queue| messages.iter().for_each(|body| queue.push(body.0.clone(), 1, 0)));
    }
    assert!(sessions.image().map(|piece| piece.len()).sum::<usize>() < 70_000 * 26);
    assert!(sessions.image().eq(copy_of(&sessions, 1).image()));
}
