use model::routing::groups::Rng;
use mqtt::codec::frame;
use mqtt::packet::{Ack, AckKind, Packet, Publish, SubscriptionOptions};
use mqtt::{Now, Properties, Reason, Version};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5, q};
use crate::PacketInput;

const V3: ConnectOptions<'static> = ConnectOptions { version: Version::V311, ..V5 };

/// Clients with different versions, limits and options on several shards and nodes. The first four also publish.
fn subscribers_of_all_kinds() -> (Harness, Vec<Conn>) {
    let mut harness = Harness::new(2, 2);
    let mut clients = Vec::new();
    for (n, options) in [V3, V5, V5, V3, V3, V5, ConnectOptions { packet_max: 40, ..V5 }, PERSISTENT, PERSISTENT]
        .into_iter()
        .enumerate()
    {
        harness.zone.mountpoint = (n == 2).then(|| "m/".to_owned());
        // The last one is absent.
        harness.zone.max_mqueue_len = Some(if n == 8 { 100 } else { 1_000 });
        // Even digits are at home on the first shard.
        clients.push(harness.connect(0, &format!("c{}", 2 * n), options));
    }
    (harness.zone.mountpoint, harness.zone.max_mqueue_len) = (None, Some(1_000));
    clients.push(harness.connect(1, "other-shard1", V3));
    clients.push(harness.connect(2, "other-node0", V5));
    for (n, c) in clients.iter().enumerate() {
        let options = |no_local| SubscriptionOptions { qos: q(n as u8 % 3), no_local, ..Default::default() };
        // One client gets some messages twice.
        for filter in ["t", "m/#", if n == 7 { "m/+" } else { "shared" }] {
            harness.subscribe_with(*c, filter, options(n == 5), if n == 1 { 7 } else { 0 });
        }
    }
    // Only a burst that stays in its shard has large payloads.
    for (c, qos) in clients[3..].iter().zip([0, 1, 2, 0]) {
        harness.subscribe_with(*c, "here", SubscriptionOptions { qos: q(qos), ..Default::default() }, 0);
    }
    harness.subscribe_with(clients[4], "$share/g/shared", SubscriptionOptions::default(), 0);
    harness.lose(clients[8]);
    (harness, clients)
}

/// Random PUBLISH packets. Most have the same topic and flags as the one before.
fn some_packets(rng: &mut Rng, version: Version) -> Vec<u8> {
    let mut bytes = Vec::new();
    let (mut topic, mut qos, mut retain) = ("t", 0, false);
    for n in 0..40u8 {
        if rng.next_u64().is_multiple_of(6) {
            topic = ["t", "t", "m/t", "nobody/t", "shared", "$SYS/t", "here"][rng.next_u64() as usize % 7];
            (qos, retain) = ([0, 0, 1, 1, 2][rng.next_u64() as usize % 5], rng.next_u64().is_multiple_of(8));
        }
        let length = [0, 5, 30, 130, 130, 900, 900, 1_500, 1_500][rng.next_u64() as usize % 9];
        let (packet_id, payload) = (if qos > 0 { 100 + u16::from(n) } else { 0 }, vec![n; length]);
        let properties = Properties::NONE;
        let publish = Publish { dup: false, qos: q(qos), retain, topic, packet_id, properties, payload: &payload };
        Packet::Publish(publish).encode(version, &mut bytes);
    }
    bytes
}

/// Sends packets, each with those behind it if `together`. Returns the bytes that were handled with an earlier packet.
pub fn send(harness: &mut Harness, c: Conn, mut bytes: &[u8], together: bool) -> usize {
    let mut used = 0;
    while let Some(packet) = frame(bytes, 10_000).unwrap() {
        let length = packet.length;
        let input = PacketInput { bytes: if together { bytes } else { &bytes[..length] }, packet: length };
        let packet = Packet::decode(c.version, &packet).unwrap();
        let m = &mut harness.machines[c.at];
        let also = m.shard.handle_packets(c.conn, packet, input, Now(harness.now), &mut m.driver);
        bytes = &bytes[length + also..];
        used += also;
    }
    harness.settle();
    used
}

/// Returns the acknowledgements of a client, and the bytes that it has received.
fn heard(harness: &mut Harness, c: Conn) -> (Vec<u8>, Vec<u8>) {
    let Some(out) = harness.machines[c.at].driver.outs.get_mut(&c.conn) else { return Default::default() };
    let (got, mut answers) = (out.take_bytes(), Vec::new());
    let mut rest = &got[..];
    while let Some(packet) = frame(rest, rest.len().max(1)).unwrap() {
        rest = &rest[packet.length..];
        let (kind, id) = match Packet::decode(c.version, &packet).unwrap() {
            Packet::Publish(p) if p.qos == q(1) => (AckKind::Puback, p.packet_id),
            Packet::Publish(p) if p.qos == q(2) => (AckKind::Pubrec, p.packet_id),
            Packet::Ack(Ack { kind: AckKind::Pubrec, packet_id, .. }) => (AckKind::Pubrel, packet_id),
            Packet::Ack(Ack { kind: AckKind::Pubrel, packet_id, .. }) => (AckKind::Pubcomp, packet_id),
            _ => continue,
        };
        Packet::Ack(Ack::new(kind, id, Reason::Success)).encode(c.version, &mut answers);
    }
    (answers, got)
}

#[test]
fn packets_handled_together_have_the_same_results_as_single_ones() {
    let ((mut one, clients), (mut other, _)) = (subscribers_of_all_kinds(), subscribers_of_all_kinds());
    let (mut rng, mut used, mut answered) = (Rng::new(5), 0, 0);
    for round in 0..300 {
        let from = clients[round % 4];
        let bytes = some_packets(&mut rng, from.version);
        send(&mut one, from, &bytes, false);
        used += send(&mut other, from, &bytes, true);
        for c in &clients {
            // Now and then a client does not read.
            if !rng.next_u64().is_multiple_of(20) {
                let (answers, got) = heard(&mut one, *c);
                assert!(heard(&mut other, *c).1 == got, "round {round}, {c:?}");
                send(&mut one, *c, &answers, false);
                answered += send(&mut other, *c, &answers, true);
            }
        }
        for (one, other) in one.machines.iter().zip(&other.machines) {
            assert_eq!(one.shard.stats(), other.shard.stats(), "round {round}");
        }
    }
    let counts = |harness: &Harness| {
        let of = |id: &str| harness.machines[0].shard.directory().client(id).map(|client| format!("{client:?}"));
        clients.iter().enumerate().map(|(n, _)| of(&format!("c{}", 2 * n))).collect::<Vec<_>>()
    };
    assert_eq!(counts(&one), counts(&other));
    assert!(used > 100_000 && answered > 50_000, "{used} {answered}");
}

#[test]
fn a_topic_that_is_too_long_with_its_mountpoint_reaches_no_subscriber() {
    let mut harness = Harness::new(2, 2);
    let subscribers = [(0, "c0"), (1, "other-shard1"), (2, "other-node0")];
    let subscribers = subscribers.map(|(at, id)| harness.connect(at, id, V3));
    for subscriber in subscribers {
        harness.subscribe_with(subscriber, "#", SubscriptionOptions::default(), 0);
        heard(&mut harness, subscriber);
    }
    harness.zone.mountpoint = Some("m".repeat(62_000) + "/");
    let publisher = harness.connect(0, "c2", V3);
    let (topic, payload, mut bytes) = ("t".repeat(5_000), b"payload", Vec::new());
    for _ in 0..3 {
        let properties = Properties::NONE;
        let publish =
            Publish { dup: false, qos: q(0), retain: false, topic: &topic, packet_id: 0, properties, payload };
        Packet::Publish(publish).encode(Version::V311, &mut bytes);
    }
    for together in [false, true] {
        send(&mut harness, publisher, &bytes, together);
    }
    assert!(subscribers.iter().all(|subscriber| heard(&mut harness, *subscriber).1.is_empty()));
}
