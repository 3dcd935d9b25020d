//! Random requests, some of them damaged: the machine never fails, and an image can stand in for the entries before it.

mod jobs;

use std::iter::from_fn;

use consensus::codec::{self, Raw};
use consensus::{AddressMap, Image as _, LiveBlobSet, Machine};
use model::routing::frame::{self, FrameHeader, FrameRecipients, PublicationId};
use model::routing::groups::{MemberSelector, Rng};
use mqtt::{Epoch, MessageRef, Properties, QoS};

use super::*;
use crate::queues::item::QueueItem;
use crate::queues::queue::packet_id;
use crate::request::{
    AdoptedSession, AttachRequest, CheckedMessage, CheckedMessageBytes, ConnAddress, Extension, ImportedSessionState,
    Publisher, Request, SessionParameters, SessionRules, Will,
};
use crate::unreleased::Fingerprint;

fn one_of<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len() as u64) as usize]
}

fn body(rng: &mut Rng) -> CheckedMessage {
    let (topic, qos) = (one_of(rng, &["a/b", "a/c", "d"]), QoS::from_bits(rng.below(3) as u8).unwrap());
    let (payload, properties) = (&rng.next_u64().to_be_bytes(), Properties::NONE);
    CheckedMessage(
        MessageRef {
            topic,
            payload,
            properties,
            qos,
            retain: true,
            created: Epoch(0),
            expiry: one_of(rng, &[None, Some(30)]),
            publisher: b"x",
        }
        .to_message(),
    )
}

/// A request that mostly fits the state.
fn request(rng: &mut Rng, sessions: &Sessions) -> Vec<u8> {
    let (slot, id, packet_id) = (rng.below(4) as u32, one_of(rng, &["w", "x", "y", "z"]), rng.below(12) as u16);
    let attachment = match sessions.table.pages.get(slot).map(|session| session.presence) {
        Some(SessionPresence::Attached { attachment, .. }) => attachment,
        _ => 0,
    };
    let change = |change| Request::Session(AttachmentToken { slot, attachment }, change);
    let [keeps_qos0, upgrades_qos, clean_start] = [2, 4, 8].map(|n| rng.below(n) == 0);
    let rules = SessionRules {
        expiry: one_of(rng, &[0, 3, u32::MAX]),
        queue_max: rng.below(5) as u32,
        keeps_qos0,
        upgrades_qos,
    };
    let (terms, filter) =
        (SessionParameters { id, rules, facts: Raw(&[]) }, one_of(rng, &["a/b", "a/+", "#", "$share/g/#"]));
    let subscription = Subscription { filter: filter.into(), options: rng.below(64) as u32, is_exclusive: false };
    let will = Some(Will { message: body(rng), delay: rng.below(3) as u32 });
    let (mut frame, mut bytes) = (Vec::new(), Vec::new());
    frame::write_header(
        &mut frame,
        FrameHeader {
            publication: PublicationId(0),
            reach: FrameRecipients::Everyone,
            retained: None,
            is_burst: false,
            is_ordered: false,
        },
    );
    frame::append_selected_member(
        &mut frame,
        "g",
        "#",
        one_of(rng, &[MemberSelector::Index(slot), MemberSelector::Sticky(slot.into())]),
    );
    frame.extend_from_slice(body(rng).0.as_bytes());
    let bodies = [body(rng), body(rng)];
    let [first, second] = bodies.each_ref().map(|body| CheckedMessageBytes(body.0.as_bytes()));
    match rng.below(24) {
        0 => Extension::Passed(AttachmentToken { slot, attachment }, rng.below(20)).encode_into(&mut bytes),
        1 => Extension::Yield(filter, 0).encode_into(&mut bytes),
        2 => Extension::Abandon(filter).encode_into(&mut bytes),
        3 => Extension::Expire(slot).encode_into(&mut bytes),
        4 => Extension::Fingerprint(AttachmentToken { slot, attachment }, Fingerprint { id: 1, sum: slot })
            .encode_into(&mut bytes),
        _ => {}
    }
    let request = match rng.below(16) {
        0 | 1 => Request::Attach(AttachRequest {
            address: ConnAddress { shard: 0, slot: u32::from(id.as_bytes()[0]), serial: 1 },
            terms,
            clean_start,
            creates: true,
            will,
        }),
        2 | 3 => change(SessionUpdate::Subscribe(subscription)),
        4 => change(SessionUpdate::Unsubscribe(filter)),
        5 => change(SessionUpdate::Taken(packet_id)),
        6 => change(SessionUpdate::Received(packet_id)),
        7 => change(SessionUpdate::Detach { sent: rng.below(20), expiry: rules.expiry, will }),
        8 => change(SessionUpdate::Retained { message: first, options: 1, since: rng.below(20) }),
        9 => Request::Absent(id, SessionUpdate::Subscribe(subscription)),
        10 => Request::Prepare(terms, vec![subscription]),
        11 => {
            if rng.below(2) == 0 {
                let past = ImportedSessionState {
                    fork: rng.below(400),
                    used_on: None,
                    is_disconnected: upgrades_qos,
                    absent_ms: rng.below(4_000),
                    fingerprints: vec![Fingerprint { id: packet_id, sum: slot }],
                    dropped: slot,
                };
                Extension::Import { subscribes: keeps_qos0, past: Some(past) }.encode_into(&mut bytes);
            }
            let messages = vec![(packet_id, Some(first), 1, 0), (0, Some(second), 2, 0)];
            Request::Adopt(Box::new(AdoptedSession {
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

/// A request about the copy of a will or of a delayed message.
fn copy_request(rng: &mut Rng, nodes: &[NodeKey]) -> Vec<u8> {
    use crate::request::DelayedRequest;
    use crate::request::WillRequest;

    let (id, stamp, node, message) = (one_of(rng, &["u", "v", "w"]), rng.below(4), one_of(rng, nodes), body(rng));
    let ([old, new], mut bytes) = ([(); 2].map(|()| u128::from(rng.below(4)) << 79), Vec::new());
    match rng.below(10) {
        0 | 1 => Extension::Will(WillRequest::Keep {
            id,
            stamp,
            message: body(rng),
            renewed_by: one_of(rng, &[None, Some(0)]),
        }),
        2 => Extension::Will(WillRequest::Remove { id, stamp }),
        3 => Extension::Will(WillRequest::Published(node, stamp)),
        4 | 5 => Extension::Delayed(DelayedRequest::Keep(old, CheckedMessageBytes(message.0.as_bytes()))),
        6 => Extension::Delayed(DelayedRequest::Remove(old)),
        7 | 8 => Extension::Delayed(DelayedRequest::Inherit { owner: node, old, new }),
        _ => Extension::Delayed(DelayedRequest::Forget(node)),
    }
    .encode_into(&mut bytes);
    bytes
}

#[test]
fn an_image_has_the_copies_of_wills_and_delayed_messages() {
    let nodes = [1, 2, 3].map(|n| NodeKey::from_uuid([n; 16]));
    for seed in 0..100 {
        let (mut rng, mut all, mut late) = (Rng::new(seed), Sessions::new(1, 0), Sessions::new(1, 1));
        let mut journal = Vec::new();
        for index in 1..300 {
            let (from, lost) = (one_of(&mut rng, &nodes), nodes.get(rng.below(12) as usize));
            let bytes = [copy_request(&mut rng, &nodes), request(&mut rng, &all)].concat();
            let machine_version = if rng.below(60) == 0 { 0 } else { Sessions::MACHINE_VERSION };
            let (before, frozen) = (all.image().into_comparable_pieces(), all.image());
            for (sessions, own) in [(&mut all, Some(nodes[0])), (&mut late, None)] {
                let proposal = JournaledBytes { bytes: &bytes, address: journal.len() as u64 };
                journal.extend_from_slice(&bytes);
                let (time, new_blobs) = (index * 1_000, journal.len() as u64);
                let position = EntryInfo {
                    index,
                    time,
                    unix: time,
                    own,
                    is_author: false,
                    machine_version,
                    new_blobs,
                    history: 0,
                };
                sessions.begin(position);
                sessions.apply(from, index - 1, proposal, position);
                lost.into_iter().for_each(|node| _ = sessions.apply_node_loss(*node, Some(position.unix), position));
                assert!(sessions.finish(position));
                journal.extend(sessions.take_blobs());
            }
            let state =
                |of: &Sessions| (of.image().into_comparable_pieces(), of.due_at(), of.size().image, of.size().blobs);
            assert!(
                frozen.into_comparable_pieces() == before && state(&all) == state(&late),
                "seed {seed}, entry {index}"
            );
            for (_, blob) in late.delayed.copies.iter() {
                assert!(blob.matches(&journal[blob.address as usize..][..blob.len as usize]));
                assert_eq!(late.locate_blobs(None, [blob.sum].into()), [*blob]);
            }
            if machine_version == 0 || rng.below(20) == 0 {
                late = copy_of(&late, rng.next_u64());
            }
        }
    }
}

/// Applies an entry, and writes it to a journal. A replica that did not write it takes it in the shortest slices.
fn apply(sessions: &mut Sessions, journal: &mut Vec<u8>, seen: u64, bytes: &[u8], position: EntryInfo) {
    let proposal = JournaledBytes { bytes, address: journal.len() as u64 };
    journal.extend_from_slice(bytes);
    let mut position = EntryInfo { new_blobs: journal.len() as u64, ..position };
    sessions.begin(position);
    sessions.set_budget(if position.is_author { u64::MAX } else { 0 });
    while !sessions.apply(NodeKey::from_uuid([1; 16]), seen, proposal, position) {
        journal.extend(sessions.take_blobs());
        position.new_blobs = journal.len() as u64;
    }
    while !sessions.finish(position) {
        journal.extend(sessions.take_blobs());
        position.new_blobs = journal.len() as u64;
    }
    journal.extend(sessions.take_blobs());
}

fn copy_of(sessions: &Sessions, seed: u64) -> Sessions {
    let (mut loader, mut image) = (Sessions::new(1, seed).loader(), sessions.image());
    let mut pieces = from_fn(|| image.next_piece(&mut LiveBlobSet::default()));
    assert!(pieces.all(|piece| Sessions::load_image_piece(&mut loader, &piece, &AddressMap::default())));
    loader.sessions
}

#[test]
fn a_replica_that_began_with_an_image_has_the_same_state_as_one_that_applied_all() {
    let node = NodeKey::from_uuid([1; 16]);
    for seed in 0..200 {
        let (mut rng, mut all, mut late) = (Rng::new(seed), Sessions::new(1, 0), Sessions::new(1, 1));
        let (mut journal, mut machine_version) = (Vec::new(), 0);
        for index in 1..400 {
            let (bytes, seen) = (request(&mut rng, &all), index - rng.below(2));
            if rng.below(20) == 0 {
                machine_version = Sessions::MACHINE_VERSION - machine_version;
            }
            let (before, frozen) = (all.image().into_comparable_pieces(), all.image());
            for (sessions, own) in [(&mut all, Some(node)), (&mut late, None)] {
                let position = EntryInfo {
                    history: 0,
                    index,
                    time: index * 200,
                    unix: index * 200,
                    own,
                    is_author: own.is_some(),
                    machine_version,
                    new_blobs: 0,
                };
                apply(sessions, &mut journal, seen, &bytes, position);
            }
            assert!(
                frozen.into_comparable_pieces() == before
                    && all.image().into_comparable_pieces() == late.image().into_comparable_pieces(),
                "seed {seed}, entry {index}"
            );
            let detached =
                |it: &Sessions| Vec::from_iter(it.detached.clone().into_iter().filter(|(_, it)| it.0.total() > 0));
            assert_eq!((all.queued, &all.timers, detached(&all)), (late.queued, &late.timers, detached(&late)));
            assert_eq!((all.queued_bytes, all.session_bytes), (late.queued_bytes, late.session_bytes));
            if rng.below(30) == 0 {
                late = copy_of(&late, rng.next_u64());
            }
        }
    }
}

/// Requests that mostly make a run: messages with one head, or acknowledgements of one session.
fn run(rng: &mut Rng, sessions: &Sessions) -> Vec<Vec<u8>> {
    let (slot, are_messages, mut head) = (rng.below(4) as u32, rng.below(2) == 0, Vec::new());
    let session = sessions.table.pages.get(slot);
    let handle = match session.map(|session| session.presence) {
        Some(SessionPresence::Attached { attachment, .. }) => AttachmentToken { slot, attachment },
        _ => AttachmentToken { slot, attachment: 0 },
    };
    let first = session.and_then(|session| session.queue().window.front().copied()).map_or(0, |item| item.position);
    frame::write_header(
        &mut head,
        FrameHeader {
            publication: PublicationId(0),
            reach: FrameRecipients::Everyone,
            retained: None,
            is_burst: false,
            is_ordered: false,
        },
    );
    if rng.below(8) == 0 {
        frame::append_selected_member(&mut head, "g", "#", MemberSelector::Index(slot));
    }
    head.extend_from_slice(body(rng).0.as_bytes());
    let by = one_of(rng, &[Publisher::Any, Publisher::Connection(200), Publisher::Once(1, handle, 5)]);
    let next = |n| {
        let (frame, mut bytes) = ([&head[..], &vec![n as u8; one_of(rng, &[0, 1, 200])]].concat(), Vec::new());
        let request = match are_messages {
            true => Request::Publish { by, frame: Raw(&frame) },
            false => Request::Session(handle, SessionUpdate::Taken(packet_id(first + n + rng.below(2)))),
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
    let node = NodeKey::from_uuid([1; 16]);
    // Only the order of the deliveries to different connections may differ.
    let notices = |sessions: &mut Sessions| {
        let mut all = std::mem::take(&mut sessions.notices[0]);
        all.sort_by_key(|notice| if let Notice::Deliver(to, _) = notice { Some(to.slot) } else { None });
        all.iter().map(|notice| format!("{notice:?}")).collect::<Vec<_>>()
    };
    for seed in 0..100 {
        let (mut rng, mut batched, mut single) = (Rng::new(seed), Sessions::new(1, 0), Sessions::new(1, 0));
        for index in 1..200 {
            let is_run = rng.below(4) == 0;
            let requests = if is_run { run(&mut rng, &batched) } else { vec![request(&mut rng, &batched)] };
            let position = EntryInfo {
                history: 0,
                index,
                time: index * 200,
                unix: 0,
                own: Some(node),
                is_author: true,
                machine_version: (seed % 2) as u8 * Sessions::MACHINE_VERSION,
                new_blobs: 0,
            };
            let all = JournaledBytes { bytes: &requests.concat(), address: 0 };
            [&mut batched, &mut single].into_iter().for_each(|sessions| sessions.begin(position));
            batched.apply(node, index, all, position);
            requests.iter().fold(0, |address, bytes| {
                single.apply(node, index, JournaledBytes { bytes, address }, position);
                address + bytes.len() as u64
            });
            assert!(
                batched.image().into_comparable_pieces() == single.image().into_comparable_pieces(),
                "seed {seed}, entry {index}"
            );
            assert_eq!(
                (batched.queued, batched.dropped, batched.work.effort),
                (single.queued, single.dropped, single.work.effort)
            );
            assert_eq!(notices(&mut batched), notices(&mut single), "seed {seed}, entry {index}");
        }
    }
}

#[test]
fn long_queues_make_small_images() {
    let (mut sessions, mut rng, mut journal) = (Sessions::new(1, 0), Rng::new(0), Vec::new());
    let mut write = |_| {
        let (body, address) = (body(&mut rng), journal.len() as u64);
        journal.extend_from_slice(body.0.as_bytes());
        CheckedMessageBytes(body.0.as_bytes()).to_journal_message(JournaledBytes { bytes: body.0.as_bytes(), address })
    };
    let items: Vec<QueueItem> = (0..70_000)
        .map(|position| QueueItem { position, stored: write(position), options: 1, ..QueueItem::default() })
        .collect();
    let rules = SessionRules { expiry: 9, queue_max: 0, keeps_qos0: true, upgrades_qos: false };
    for id in ["a", "b", "c", "d"] {
        let slot = sessions.prepare_adoption(
            NodeKey::from_uuid([1; 16]),
            SessionParameters { id, rules, facts: Raw(&[]) },
            Vec::new(),
        );
        sessions.restore_items(&QueueOwner::Session(slot), items.clone());
    }
    for machine_version in [0, Sessions::MACHINE_VERSION] {
        sessions.counters.machine_version = machine_version;
        assert!(sessions.image().into_comparable_pieces() == copy_of(&sessions, 1).image().into_comparable_pieces());
    }
    assert!(sessions.image().into_comparable_pieces().concat().len() < 4 * items.len() * 26);
}

#[test]
fn version_6_skips_a_change_whose_condition_fails() {
    use ::streams::declaration::{Declaration, StreamTerms, Terms};
    use ::streams::log::{Change, Condition, Expected};

    let stream = |max_bytes| Terms::Stream(StreamTerms { max_age_secs: 0, max_bytes, refuses: false });
    let queue = jobs::terms();
    let declare = |name: &str, filter: &str, terms, changed_at| {
        Change::Declare(Declaration { name: name.into(), filter: filter.into(), terms, created_at: 1, changed_at })
    };
    let request = |change, expects, keeps_data| {
        let mut bytes = Vec::new();
        Extension::Declared(crate::request::DeclaredRequest::Change(
            change,
            Condition { expects, keeps_data },
            queue.pacing,
        ))
        .encode_into(&mut bytes);
        bytes
    };
    let (mut frame, mut publish) = (Vec::new(), Vec::new());
    let (publication, reach) = (PublicationId(0), FrameRecipients::Everyone);
    frame::write_header(
        &mut frame,
        FrameHeader { publication, reach, retained: None, is_burst: false, is_ordered: false },
    );
    frame.extend_from_slice(body(&mut Rng::new(1)).0.as_bytes());
    codec::put(&mut publish, &Request::Publish { by: Publisher::Any, frame: Raw(&frame) });
    let start = [
        request(declare("full", "#", stream(1 << 20), 1), Expected::Absent, true),
        request(declare("empty", "none", stream(1 << 20), 1), Expected::Absent, true),
        request(declare("$tenants/a/q", "$tenants/a/j", Terms::Queue(queue), 1), Expected::Absent, true),
        publish,
    ];
    for (number, (change, holds)) in [
        (request(declare("full", "other", stream(1 << 20), 2), Expected::Absent, false), false),
        (request(declare("full", "#", stream(1 << 19), 3), Expected::ChangedAt(2), false), false),
        (request(declare("full", "#", stream(1 << 19), 2), Expected::ChangedAt(1), true), true),
        (request(declare("full", "#", stream(1), 2), Expected::ChangedAt(1), true), false),
        (request(declare("full", "#", stream(1), 2), Expected::ChangedAt(1), false), true),
        (request(declare("q", "$tenants/a/j", Terms::Queue(queue), 1), Expected::Absent, true), false),
        (request(declare("q", "j", Terms::Queue(queue), 1), Expected::Absent, true), true),
        (request(Change::Delete("\0stream full", 1), Expected::Any, true), false),
        (request(Change::Delete("\0stream full", 1), Expected::Any, false), true),
        (request(Change::Delete("\0stream empty", 1), Expected::Any, true), true),
    ]
    .into_iter()
    .enumerate()
    {
        for machine_version in [5, 6] {
            let (mut sessions, node, mut states) = (Sessions::new(1, 0), NodeKey::from_uuid([1; 16]), Vec::new());
            for (bytes, index) in start.iter().chain([&change]).zip(1..) {
                let (history, own) = (0, Some(node));
                let at = EntryInfo {
                    history,
                    index,
                    time: index,
                    unix: 9,
                    own,
                    is_author: true,
                    machine_version,
                    new_blobs: 0,
                };
                sessions.begin(at);
                sessions.apply(node, index, JournaledBytes { bytes, address: index << 10 }, at);
                states.push(Vec::from_iter(sessions.declared.by_slot.values().map(|it| it.declaration.clone())));
            }
            let is_applied = holds || machine_version == 5;
            assert_eq!(
                (states[3] != states[4], sessions.work.needs_new_version),
                (is_applied, !is_applied),
                "case {number}"
            );
        }
    }
}
