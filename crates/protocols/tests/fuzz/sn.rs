//! MQTT-SN: packets, records of topic ids, and the machine.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use config::gateways::Sn;
use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Properties, QoS, Reason};
use protocols::datagram::{Machine, Peer};
use protocols::recorder::{Call, Recorder};
use protocols::seed::Seed;
use protocols::session::Event;
use protocols::sn::packet::{Flags, Packet};
use protocols::sn::{Gateway, TopicStore};

use crate::harness::{Random, fuzz};

fn datagram(random: &mut Random) -> Vec<u8> {
    let (flags, code) = (Flags(random.below(256) as u8), random.choose(&[0, 0, 1, 2, 3]));
    let (id, topic_id) = (random.below(3) as u16, random.choose(&[0, 1, 3, 3, 4, 0x6162]));
    let topic = random.choose(&[&b""[..], b"ab", b"t/1", b"t/#", b"\0\x01", b"\xFF", b"$share/\0/t"]);
    let client_id = random.choose(&[&b""[..], b"a", b"b"]);
    let packet = random.choose(&[
        Packet::SearchGw { radius: code },
        Packet::Connect { flags, protocol_id: 1, keep_alive: id * 60, client_id },
        Packet::Connect { flags: Flags(0), protocol_id: 1, keep_alive: 0, client_id },
        Packet::WillTopic { flags: Some(flags), topic },
        Packet::WillMsg { payload: topic },
        Packet::Register { topic_id, id, topic },
        Packet::Regack { topic_id, id, code },
        Packet::Publish { flags, topic_id, id, payload: topic },
        Packet::Puback { topic_id, id, code },
        Packet::Pubrec { id },
        Packet::Pubrel { id },
        Packet::Pubcomp { id },
        Packet::Subscribe { flags, id, topic },
        Packet::Unsubscribe { flags, id, topic },
        Packet::Pingreq { client_id },
        Packet::Disconnect { sleep_seconds: (code < 3).then_some(id * 60) },
        Packet::WillTopicUpd { flags: Some(flags), topic },
        Packet::WillMsgUpd { payload: topic },
    ]);
    packet.encode(&mut Vec::new()).into()
}

fn event(random: &mut Random) -> Event<'static> {
    let (packet_id, topic) = (1 + random.below(2) as u16, random.choose(&["ab", "t/1", "t/2"]));
    let qos = random.choose(&[QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce]);
    let kind = random.choose(&[AckKind::Puback, AckKind::Pubrec, AckKind::Pubrel, AckKind::Pubcomp]);
    let reason = random.choose(&[Reason::Success, Reason::NotAuthorized, Reason::QuotaExceeded]);
    let (payload, properties) = (random.choose(&[&[][..], &[1], &[0; 66_000]]), Properties::NONE);
    random.choose(&[
        Event::Message(Publish { dup: false, qos, retain: false, topic, packet_id, properties, payload }),
        Event::Ack { kind, packet_id, reason },
        Event::Subscribed { packet_id, outcome: if reason.is_error() { Err(reason) } else { Ok(qos) } },
        Event::Unsubscribed { packet_id },
        Event::Pong,
    ])
}

/// One record for all clients, and the number of unfinished writes.
struct Store(Option<Vec<u8>>, usize);

impl TopicStore for Store {
    fn read(&self, _: &str) -> Option<Arc<[u8]>> {
        self.0.as_deref().map(Arc::from)
    }

    fn write(&mut self, _: &str, record: Option<Vec<u8>>) {
        *self = Store(record, self.1 + 1);
    }

    fn poll_written(&mut self) -> bool {
        self.1.checked_sub(1).map(|left| self.1 = left).is_some()
    }

    fn has_capacity(&self) -> bool {
        self.1 < 2
    }

    fn is_complete(&self) -> bool {
        self.1 == 0
    }
}

fn run(record: Option<Vec<u8>>, random: &mut Random) {
    let settings = Sn { enable_qos3: true, subs_resume: random.below(2) == 0, ..Sn::default() };
    let (mut fx, mut now, mut logins) = (Recorder::default(), Now(0), BTreeSet::new());
    let mut gateway = Gateway::new(Arc::new(settings), Seed([1; 16]), now).with_store(Box::new(Store(record, 0)));
    for _ in 0..300 {
        match (random.below(40), fx.open.iter().nth(random.below(fx.open.len())).copied()) {
            (0, Some(session)) => {
                fx.open.remove(&session);
                gateway.handle(session, Event::Ended(Reason::Unspecified), now, &mut fx);
            }
            (1..14, Some(session)) => {
                let connected =
                    Event::Connected { session_present: random.below(4) > 0, assigned_id: None, mountpoint: "" };
                gateway.handle(session, if logins.remove(&session) { connected } else { event(random) }, now, &mut fx);
            }
            (14..20, _) => {
                (now, fx.is_full) = (now.plus(random.choose(&[5, 5, 5_000, 30_000])), random.below(8) == 0);
                gateway.expire(now, &mut fx);
                assert!(gateway.wake_at() > Some(now), "the driver would spin");
            }
            _ => {
                let (host, port) = random.choose(&[(1, 1), (1, 1), (1, 2), (2, 1)]);
                let datagram = datagram(random);
                gateway.receive(&Peer::plain(SocketAddr::from(([10, 0, 0, host], port)), 0), &datagram, now, &mut fx);
                assert!(std::mem::take(&mut fx.answers).concat().len() <= datagram.len());
            }
        }
        assert!(fx.sent.drain(..).all(|(_, datagram)| Packet::decode(&datagram).is_some()));
        for (session, call) in fx.calls.drain(..) {
            match call {
                Call::Open { .. } => drop(logins.insert(session)),
                _ => assert!(!logins.contains(&session), "{call:?} before the login"),
            }
        }
    }
}

#[test]
fn packets_survive_a_round_trip() {
    fuzz("sn-packets", 20_000, |random| {
        let bytes = random.rest().unwrap_or_else(|| {
            let sample = datagram(random);
            random.bytes(&[sample], &[0, 1, 0xFE])
        });
        if let Some(packet) = Packet::decode(&bytes) {
            assert_eq!(Packet::decode(packet.encode(&mut Vec::new())), Some(packet));
        }
    });
}

#[test]
fn any_record_of_topic_ids_is_harmless() {
    let samples = [b"\x01\0\0\x04\0\x03\x03\0\x03t/1\0\x04\x02\0\x02ab".to_vec()];
    fuzz("sn-records", 150, |random| run(Some(random.bytes(&samples, &[0, 1, 0xFF])), random));
}

#[test]
fn the_machine_keeps_its_contract_with_any_inputs() {
    fuzz("sn-machine", 400, |random| run(None, random));
}
