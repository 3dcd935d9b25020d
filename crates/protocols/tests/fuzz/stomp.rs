//! STOMP: the decoder, and sequences of inputs to a connection.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::gateways::Stomp;
use mqtt::codec::property::on;
use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Properties, Property, QoS, Reason};
use protocols::recorder::{Call, Recorder};
use protocols::session::{Event, SessionId};
use protocols::stomp::{Connection, Decoder, Fault};

use crate::harness::{Random, fuzz};

const SPECIAL: &[u8] = b"\0\n\r:\\#9";
const FRAMES: [&str; 11] = [
    "SEND\r\ndestination:a\\cb\r\ncontent-length:3\r\ncontent-type:x\r\nk:v\r\n\r\na\0b\0\n",
    "SEND\ndestination:t\ntransaction:T\nreceipt:r\n\nsome longer body\0",
    "SUBSCRIBE\nid:1\ndestination:t\nack:client\n\n\0",
    "SUBSCRIBE\nid:2\ndestination:t\nack:client-individual\nreceipt:s\n\n\0",
    "SUBSCRIBE\ndestination:$share/g/#\n\n\0",
    "UNSUBSCRIBE\nid:1\n\n\0",
    "UNSUBSCRIBE\ndestination:t\n\n\0",
    "ACK\nid:3\ntransaction:T\n\n\0",
    "NACK\nmessage-id:2\nreceipt:n\n\n\0",
    "COMMIT\ntransaction:T\nreceipt:c\n\n\0BEGIN\ntransaction:T\n\n\0",
    "ABORT\ntransaction:T\n\n\0BEGIN\ntransaction:T\n\n\0",
];

fn decode(bytes: &[u8], piece: usize, limits: &Stomp) -> (Vec<String>, Option<Fault>) {
    let (mut decoder, mut kept, mut frames) = (Decoder::default(), Vec::new(), Vec::new());
    for piece in bytes.chunks(piece) {
        kept.extend_from_slice(piece);
        let mut rest = &kept[..];
        while let Some(outcome) = decoder.decode(&mut rest, limits).transpose() {
            match outcome {
                Ok(frame) => frames.push(format!("{frame:?}")),
                Err(fault) => return (frames, Some(fault)),
            }
        }
        kept = rest.to_vec();
        assert!(kept.len() < 160, "the limits bound an incomplete frame");
    }
    (frames, None)
}

#[test]
fn stomp_frames_do_not_depend_on_the_pieces_of_the_stream() {
    let limits = Stomp { max_headers: 4, max_header_length: 22, max_body_length: 16, ..Stomp::default() };
    let samples = FRAMES.map(Vec::from);
    fuzz("stomp frames", 10_000, |random| {
        let (piece, bytes) = (1 + random.below(8), random.bytes(&samples, SPECIAL));
        assert_eq!(decode(&bytes, piece, &limits), decode(&bytes, usize::MAX, &limits));
    });
}

struct World {
    machine: Connection,
    fx: Recorder,
    now: Now,
    /// Packet ids of requests without a verdict, and of messages without an acknowledgement.
    asked: Vec<u16>,
    in_flight: BTreeSet<u16>,
    identifiers: Vec<u32>,
}

impl World {
    fn step(&mut self, random: &mut Random) {
        let World { machine, fx, now, .. } = self;
        match random.below(40) {
            0 => machine.receive(&random.bytes(&FRAMES.map(Vec::from), SPECIAL), *now, fx),
            1 => *now = now.plus(random.below(40_000) as u64),
            2..5 => fx.is_full = random.below(3) == 0,
            5..8 => machine.consume_output(random.below(machine.output().len() + 1), *now),
            8..20 if !self.asked.is_empty() => {
                let reason = if random.below(30) == 0 { Reason::NotAuthorized } else { Reason::Success };
                let packet_id = self.asked.remove(random.below(self.asked.len()));
                machine.handle(Event::Ack { kind: AckKind::Puback, packet_id, reason }, *now, fx);
            }
            20..28 => {
                let (mut list, packet_id) = (Vec::new(), 1 + random.below(8) as u16);
                Property::SubscriptionId(random.choose(&self.identifiers)).write(&mut list);
                let qos = if self.in_flight.insert(packet_id) { QoS::AtLeastOnce } else { QoS::AtMostOnce };
                let (properties, retain) = (Properties::from_trusted_bytes(&list), random.below(4) == 0);
                let publish = Publish { dup: false, qos, retain, topic: "t", packet_id, properties, payload: b"x" };
                machine.handle(Event::Message(publish), *now, fx);
            }
            _ => machine.receive(random.choose(&FRAMES).as_bytes(), *now, fx),
        }
        self.advance();
    }

    fn advance(&mut self) {
        let comes_to_rest = (0..1_000).any(|_| {
            self.machine.advance(self.now, &mut self.fx);
            self.machine.wake_at().is_none_or(|at| at > self.now)
        });
        assert!(comes_to_rest);
        for (_, call) in self.fx.calls.drain(..) {
            match call {
                Call::Publish { packet_id, properties, .. } => {
                    assert!(!self.fx.is_full && Properties::check(&properties, on::PUBLISH).is_ok());
                    self.asked.push(packet_id);
                }
                Call::Subscribe { packet_id, subscription_id, .. } => {
                    self.identifiers.extend(subscription_id);
                    self.asked.push(packet_id);
                }
                Call::Unsubscribe { packet_id, .. } | Call::Authorize { packet_id, .. } => self.asked.push(packet_id),
                Call::Ack { packet_id, .. } => {
                    assert!(self.in_flight.remove(&packet_id), "acknowledged twice")
                }
                _ => {}
            }
        }
    }
}

#[test]
fn a_stomp_connection_keeps_the_contract_and_ends_after_its_input() {
    let (settings, zone) = (Arc::new(Stomp::default()), config::Zone::default());
    fuzz("stomp connection", 1_000, |random| {
        let zone = config::Zone { max_inflight: random.choose(&[None, Some(2)]), ..zone.clone() };
        let (mut fx, now) = (Recorder { zone, ..Recorder::default() }, Now(0));
        let mut machine = Connection::new(SessionId(0), settings.clone(), now);
        let greeting = format!("STOMP\naccept-version:1.{}\nheart-beat:20000,1\n\n\0", random.below(3));
        machine.receive((greeting + "BEGIN\ntransaction:T\n\n\0").as_bytes(), now, &mut fx);
        machine.handle(Event::Connected { session_present: false, assigned_id: None, mountpoint: "" }, now, &mut fx);
        let mut world = World { machine, fx, now, asked: Vec::new(), in_flight: BTreeSet::new(), identifiers: vec![1] };
        random.list(100, |random| world.step(random));
        world.fx.is_full = false;
        world.machine.end_input();
        world.advance();
        while let Some(packet_id) = world.asked.pop() {
            world.machine.handle(Event::Unsubscribed { packet_id }, world.now, &mut world.fx);
            world.advance();
        }
        assert!(world.machine.is_closed() && world.fx.open.is_empty());
    });
}
