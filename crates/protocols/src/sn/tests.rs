//! The test plays the devices and the broker.

mod addresses;
mod connections;
mod limits;
mod lossy;
mod messages;
mod persistence;
mod tenants;

use std::mem::take;
use std::net::SocketAddr;
use std::sync::Arc;

use config::gateways::Sn;
use mqtt::packet::AckKind;
use mqtt::{Now, Properties, QoS, Reason};

use super::Gateway;
use super::packet::Flags;
use super::packet::Packet::{self, *};
use crate::datagram::{Machine, Peer};
use crate::recorder::{Call, Recorder};
use crate::seed::Seed;
use crate::session::{EndReason, Event, LossReason, SessionId};

const ACCEPTED: Packet<'_> = Connack { code: 0 };
const BYE: Packet<'_> = Packet::DISCONNECT;
/// The short topic `ab`.
const AB: u16 = 0x6162;

struct World {
    gateway: Gateway,
    fx: Recorder,
    now: Now,
    /// The device and the session of the next steps.
    peer: Peer,
    session: SessionId,
}

impl World {
    fn new() -> World {
        World::with(Sn::default())
    }

    fn with(settings: Sn) -> World {
        let gateway = Gateway::new(Arc::new(settings), Seed([7; 16]), Now(0));
        World { gateway, fx: Recorder::default(), now: Now(0), peer: peer(1, 1), session: SessionId(0) }
    }

    fn connected() -> World {
        let mut world = World::new();
        world.send(connect("dev", Flags::CLEAN)).admit().gets(&[ACCEPTED]);
        world
    }

    fn at(&mut self, host: u8, port: u16) -> &mut World {
        self.peer = peer(host, port);
        self
    }

    fn send(&mut self, packet: Packet<'_>) -> &mut World {
        self.gateway.receive(&self.peer, packet.encode(&mut Vec::new()), self.now, &mut self.fx);
        self
    }

    fn event(&mut self, event: Event<'_>) -> &mut World {
        if let Event::Ended(_) = event {
            self.fx.open.remove(&self.session);
        }
        self.gateway.handle(self.session, event, self.now, &mut self.fx);
        self
    }

    /// Answers the latest login.
    #[track_caller]
    fn verdict(&mut self, event: Event<'_>) -> &mut World {
        let Some((session, Call::Open { .. })) = self.fx.calls.pop() else { panic!("no login") };
        self.session = session;
        self.event(event)
    }

    #[track_caller]
    fn admit(&mut self) -> &mut World {
        self.verdict(Event::Connected { session_present: false, assigned_id: None, mountpoint: "" })
    }

    fn ack(&mut self, kind: AckKind, packet_id: u16) -> &mut World {
        self.event(Event::Ack { kind, packet_id, reason: Reason::Success })
    }

    fn deliver(&mut self, topic: &str, qos: u8, packet_id: u16, payload: &[u8]) -> &mut World {
        let (qos, properties) = (QoS::from_bits(qos).unwrap(), Properties::NONE);
        self.event(Event::Message(mqtt::packet::Publish {
            dup: false,
            qos,
            retain: false,
            topic,
            packet_id,
            properties,
            payload,
        }))
    }

    fn wait(&mut self, ms: u64) -> &mut World {
        let end = self.now.plus(ms);
        while let Some(at) = self.gateway.wake_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.gateway.expire(self.now, &mut self.fx);
        }
        self.now = end;
        self
    }

    /// Checks all datagrams since the last check. None may go to another peer.
    #[track_caller]
    fn gets(&mut self, packets: &[Packet<'_>]) -> &mut World {
        let (peers, sent): (Vec<_>, Vec<_>) = take(&mut self.fx.sent).into_iter().unzip();
        let all = [take(&mut self.fx.answers), sent].concat();
        assert_eq!(Vec::from_iter(all.iter().map(|datagram| Packet::decode(datagram).unwrap())), packets);
        assert!(peers.iter().all(|peer| *peer == self.peer), "{peers:?}");
        self
    }

    #[track_caller]
    fn calls(&mut self, calls: &[Call]) -> &mut World {
        assert_eq!(Vec::from_iter(self.fx.calls.drain(..).map(|(_, call)| call)), calls);
        self
    }

    /// Checks the messages among the calls, and forgets the other calls.
    #[track_caller]
    fn published(&mut self, lines: &[&str]) -> &mut World {
        let all = self.fx.calls.drain(..).filter_map(|(_, call)| match call {
            Call::Publish { topic, payload, .. } => Some(format!("{topic} {}", payload.escape_ascii())),
            _ => None,
        });
        assert_eq!(Vec::from_iter(all), lines);
        self
    }
}

fn peer(host: u8, port: u16) -> Peer {
    Peer::plain(SocketAddr::from(([10, 0, 0, host], port)), 0)
}

fn connect(client_id: &str, flags: u8) -> Packet<'_> {
    Connect { flags: Flags(flags), protocol_id: 1, keep_alive: 600, client_id: client_id.as_bytes() }
}

fn publish(flags: u8, topic_id: u16, id: u16, payload: &[u8]) -> Packet<'_> {
    Publish { flags: Flags(flags), topic_id, id, payload }
}

fn register(topic_id: u16, id: u16, topic: &str) -> Packet<'_> {
    Register { topic_id, id, topic: topic.as_bytes() }
}

fn regack(topic_id: u16, id: u16, code: u8) -> Packet<'static> {
    Regack { topic_id, id, code }
}

fn puback(topic_id: u16, id: u16, code: u8) -> Packet<'static> {
    Puback { topic_id, id, code }
}

fn sleep(seconds: u16) -> Packet<'static> {
    Disconnect { sleep_seconds: Some(seconds) }
}

fn acked(kind: AckKind, packet_id: u16) -> Call {
    Call::Ack { kind, packet_id }
}

fn dropped(topic: &str, loss: LossReason) -> Call {
    Call::Dropped { topic: topic.into(), loss }
}

#[test]
fn a_packet_has_exactly_the_length_that_it_declares() {
    for (bytes, head) in [(248, &[255, 0x0C][..]), (249, &[1, 1, 2, 0x0C])] {
        let (payload, mut datagram) = (vec![9; bytes], Vec::new());
        let packet = publish(0x22, AB, 0x0102, &payload);
        assert_eq!(packet.encode(&mut datagram), [head, b"\x22ab\x01\x02", &payload].concat());
        assert_eq!(Packet::decode(&datagram), Some(packet));
        assert!((0..datagram.len()).all(|length| Packet::decode(&datagram[..length]).is_none()));
    }
    assert_eq!(Packet::decode(b"\x01\x00\x04\x18"), Some(BYE));
}

#[test]
fn an_idle_device_is_small() {
    assert!(size_of::<super::device::Device>() <= 176, "{}", size_of::<super::device::Device>());
}
