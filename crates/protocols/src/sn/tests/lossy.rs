//! Messages with QoS 1 and 2 in both directions, on a network that loses, repeats and reorders a fifth of all datagrams.

use std::collections::BTreeMap;

use super::*;
use crate::seed::Random;

const MESSAGES: u16 = 120;

/// One direction of the network.
struct Wire {
    random: Random,
    datagrams: Vec<(Now, Vec<u8>)>,
}

impl Wire {
    fn send(&mut self, packet: Packet<'_>, now: Now) {
        for _ in 0..[0, 1, 1, 1, 2][self.random.next_u64() as usize % 5] {
            let delay = if self.random.next_u64().is_multiple_of(5) { self.random.next_u64() % 3_000 } else { 0 };
            self.datagrams.push((now.plus(delay), packet.encode(&mut Vec::new()).into()));
        }
    }

    fn arrivals(&mut self, now: Now) -> Vec<Vec<u8>> {
        self.datagrams.extract_if(.., |(at, _)| *at <= now).map(|(_, datagram)| datagram).collect()
    }
}

fn qos(id: u16) -> u8 {
    1 + id as u8 % 2
}

fn topic(id: u16) -> String {
    format!("down/{}", id % 30)
}

/// The request with which the device begins its message.
fn reading(id: u16) -> Option<Packet<'static>> {
    (id <= MESSAGES).then(|| publish(qos(id) << 5 | 2, AB, id, b"the same"))
}

/// Plays the broker, and returns the message ids that it has published.
fn serve(world: &mut World, received: &BTreeMap<u16, String>) -> Vec<u16> {
    let mut published = Vec::new();
    for (_, call) in take(&mut world.fx.calls) {
        match call {
            Call::Publish { packet_id, .. } => {
                published.push(packet_id);
                world.ack(if qos(packet_id) == 1 { AckKind::Puback } else { AckKind::Pubrec }, packet_id)
            }
            Call::Ack { kind: AckKind::Pubrel, packet_id } => world.ack(AckKind::Pubcomp, packet_id),
            Call::Ack { kind: AckKind::Pubrec, packet_id } => world.ack(AckKind::Pubrel, packet_id),
            Call::Ack { packet_id: id, .. } => {
                assert_eq!(received.last_key_value(), Some((&id, &topic(id))));
                world.deliver(&topic(id + 1), qos(id + 1), id + 1, b"")
            }
            other => panic!("{other:?}"),
        };
    }
    published
}

#[test]
fn no_confirmed_message_is_lost_or_published_twice() {
    for seed in 0..10 {
        let [mut up, mut down] =
            [seed, !seed].map(|seed| Wire { random: Random::new(Seed([seed; 16])), datagrams: Vec::new() });
        let (mut world, mut published) = (World::connected(), Vec::new());
        let (mut names, mut received) = (BTreeMap::<u16, String>::new(), BTreeMap::new());
        // The first two messages show that the device counts its ids.
        for id in [1_001, 1_002] {
            world.send(publish(0x22, AB, id, b"")).published(&["ab "]).ack(AckKind::Puback, id);
        }
        world.fx.zone.retry_interval = std::time::Duration::from_secs(1);
        world.deliver(&topic(1), qos(1), 1, b"");
        let (mut request, mut due) = (reading(1), Now(0));
        while request.is_some() || received.len() < MESSAGES.into() {
            let now = world.wait(100).now;
            assert!(now < Now(3_600_000), "seed {seed} is stuck");
            if let Some(packet) = request.as_mut().filter(|_| due <= now) {
                up.send(*packet, now);
                due = now.plus(1_000);
                if let Publish { flags, .. } = packet {
                    flags.0 |= Flags::DUP;
                }
            }
            for datagram in up.arrivals(now) {
                world.send(Packet::decode(&datagram).unwrap());
            }
            published.extend(serve(&mut world, &received));
            world.fx.sent.drain(..).for_each(|(_, datagram)| down.send(Packet::decode(&datagram).unwrap(), now));
            for datagram in down.arrivals(now) {
                match (Packet::decode(&datagram).unwrap(), request) {
                    (Register { topic_id, id, topic }, _) => {
                        names.insert(topic_id, topic.escape_ascii().to_string());
                        up.send(regack(topic_id, id, 0), now);
                    }
                    (Publish { topic_id, id, .. }, _) => {
                        received.insert(id, names[&topic_id].clone());
                        up.send(if qos(id) == 1 { puback(topic_id, id, 0) } else { Pubrec { id } }, now);
                    }
                    (Pubrel { id }, _) => up.send(Pubcomp { id }, now),
                    (Pubrec { id }, Some(Publish { id: sent, .. })) if id == sent => {
                        (request, due) = (Some(Pubrel { id }), now)
                    }
                    (Puback { id, code: 0, .. }, Some(Publish { id: sent, .. }))
                    | (Pubcomp { id }, Some(Pubrel { id: sent }))
                        if id == sent =>
                    {
                        (request, due) = (reading(id + 1), now);
                    }
                    _ => {}
                }
            }
        }
        assert_eq!(published, Vec::from_iter(1..=MESSAGES), "seed {seed}");
    }
}
