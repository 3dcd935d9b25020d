//! Fuzz tests on stable Rust: packets, encoded records and the packets that a client sends to its session.
//!
//! An ordinary test run uses the stored inputs and a fixed number of random ones. `make fuzz SECONDS=n` searches for
//! more.
#![allow(clippy::disallowed_types, reason = "only the crate itself must not read the clock")]
#![allow(clippy::unwrap_used, reason = "a test should panic on unexpected results")]

#[path = "fuzz/harness.rs"]
mod harness;

use config::Zone;
use harness::{Random, fuzz, unhex};
use mqtt::codec::PACKET_BYTES_MAX;
use mqtt::packet::{Ack, AckKind, Connect, Publish};
use mqtt::session::{DeliveryOptions, DeliveryOutcome, EncodeCache, InflightState, OutputBuffer, Request, Session};
use mqtt::{Epoch, MessageRef, Now, Packet, Properties, QoS, Reason, Version, frame};

const VERSIONS: [Version; 3] = [Version::V31, Version::V311, Version::V5];
/// Number of random inputs in an ordinary test run.
const RUNS: u64 = 20_000;

/// One valid packet of every type, and some that were found by earlier fuzzing.
const SAMPLES: [&str; 16] = [
    "101a00044d51545404ce003c000178000177000362796500036100016e",
    "101000044d5154540502003c000003626164",
    "2003000000",
    "320a0003612f620001000178",
    "320f0003612f62000107020000000a0178",
    "4004000100001f",
    "50020001",
    "62020001",
    "70020001",
    "820b00010003612f2b01000162",
    "82080001020b0500016100",
    "90040001000a",
    "a206000100026162",
    "c000",
    "e00704051100000005",
    "f0091807150001611600017a",
];

/// Creates an input by changing the samples.
fn packet(random: &mut Random, samples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = random.bytes(samples, &[0, 0x7f, 0x80, 0xff, 0x26]);
    // Correct the length in most inputs. Otherwise almost all of them would fail at the fixed header.
    if random.below(4) > 0 && (2..130).contains(&bytes.len()) {
        bytes[1] = bytes.len() as u8 - 2;
    }
    bytes
}

/// Decoding never panics. A valid packet stays the same when it is encoded and decoded again.
#[test]
fn packets_survive_a_round_trip() {
    let samples: Vec<Vec<u8>> = SAMPLES.iter().map(|s| unhex(s)).collect();
    fuzz("decode and round trip", RUNS, |random| {
        let bytes = packet(random, &samples);
        for version in VERSIONS {
            let Ok(Some(whole)) = frame(&bytes, PACKET_BYTES_MAX as usize) else { continue };
            let Ok(packet) = Packet::decode(version, &whole) else { continue };
            let version = if let Packet::Connect(c) = &packet { c.version } else { version };
            let mut again = Vec::new();
            packet.encode(version, &mut again);
            let whole = frame(&again, PACKET_BYTES_MAX as usize).unwrap().unwrap();
            let mut twice = Vec::new();
            Packet::decode(version, &whole).unwrap().encode(version, &mut twice);
            assert_eq!(twice, again, "{bytes:02x?}");
        }
    });
}

/// Decodes records as they come from the disk or from another node. A valid record is encoded to the same bytes.
#[test]
fn records_survive_a_round_trip() {
    let message = view(2, "a/b").to_message();
    let mut inflight = Vec::new();
    InflightState::default().encode(&mut inflight);
    let samples = [message.as_bytes().to_vec(), inflight];
    fuzz("records", RUNS, |random| {
        let bytes = random.bytes(&samples, &[0, 1, 0xff]);
        if let Some(inflight) = InflightState::decode(&bytes) {
            let mut again = Vec::new();
            inflight.encode(&mut again);
            assert_eq!(again, bytes);
        }
        if let Ok(view) = mqtt::message::decode(&bytes) {
            assert_eq!(mqtt::message::decode(view.to_message().as_bytes()), Ok(view));
        }
    });
}

fn view(qos: u8, topic: &str) -> MessageRef<'_> {
    MessageRef {
        topic,
        payload: b"x",
        properties: Properties::NONE,
        qos: QoS::from_bits(qos).unwrap(),
        retain: false,
        created: Epoch(0),
        expiry: None,
        publisher: b"p",
    }
}

/// A slow and simple model of a session.
#[derive(Default)]
struct Model {
    /// Messages in flight to the client: packet identifier, QoS, and whether PUBREC has arrived.
    window: Vec<(u16, u8, bool)>,
    inflight_max: usize,
    last_id: u16,
    /// Identifiers of QoS 2 messages from the client that wait for PUBREL.
    awaiting_rel: Vec<u16>,
    is_closed: bool,
}

/// Maximum number of QoS 2 messages from the client that wait for PUBREL.
const AWAITING_REL_MAX: u16 = 3;

impl Model {
    fn deliver(&mut self, qos: u8) -> DeliveryOutcome {
        if self.window.len() >= self.inflight_max {
            return DeliveryOutcome::WindowFull;
        }
        self.last_id += 1;
        self.window.push((self.last_id, qos, false));
        DeliveryOutcome::Sent
    }

    /// Returns whether a QoS 2 PUBLISH is a new message that the session accepts.
    fn receive_publish(&mut self, id: u16) -> bool {
        if self.awaiting_rel.contains(&id) {
            return false;
        }
        self.is_closed |= self.awaiting_rel.len() == usize::from(AWAITING_REL_MAX);
        if !self.is_closed {
            self.awaiting_rel.push(id);
        }
        !self.is_closed
    }

    /// Returns whether an acknowledgement completes the exchange of a message.
    fn receive_ack(&mut self, kind: AckKind, id: u16) -> bool {
        if kind == AckKind::Pubrel {
            self.awaiting_rel.retain(|waiting| *waiting != id);
            return false;
        }
        let Some(position) = self.window.iter().position(|(inflight, ..)| *inflight == id) else {
            return false;
        };
        let (_, qos, is_released) = &mut self.window[position];
        match (kind, *qos, *is_released) {
            (AckKind::Puback, 1, _) | (AckKind::Pubcomp, 2, true) => {
                self.window.remove(position);
                return true;
            }
            (AckKind::Pubrec, 2, _) => *is_released = true,
            _ => self.is_closed = true,
        }
        false
    }
}

/// The session accepts the same messages as its model. The same acknowledgements complete an exchange, have no effect
/// or close the connection.
#[test]
fn a_session_behaves_like_its_model() {
    fuzz("session", RUNS, |random| {
        let mut model = Model { inflight_max: 1 + random.below(4), ..Model::default() };
        let mut session = open_session(model.inflight_max as u16);
        let mut out = OutputBuffer::default();
        for _ in 0..30 {
            let id = 1 + random.below(5) as u16;
            match random.below(7) {
                0 | 1 => {
                    let qos = 1 + random.below(2) as u8;
                    assert_eq!(deliver(&mut session, qos, &mut out), model.deliver(qos));
                }
                2 => {
                    let request = session.receive(Packet::Publish(publish_qos2(id)), Now(0), &mut out);
                    assert_eq!(request.is_some(), model.receive_publish(id));
                    if let Some(Request::Publish(published)) = request {
                        session.acknowledge(published.ticket, Reason::Success, &mut out);
                    }
                }
                kind => {
                    let kinds = [AckKind::Puback, AckKind::Pubrec, AckKind::Pubrel, AckKind::Pubcomp];
                    let kind = kinds[kind - 3];
                    let ack = Packet::Ack(Ack::new(kind, id, Reason::Success));
                    let request = session.receive(ack, Now(0), &mut out);
                    let is_completed = matches!(request, Some(Request::Acked));
                    assert_eq!(is_completed, model.receive_ack(kind, id), "{kind:?} {id}");
                }
            }
            assert_eq!(out.close_cause().is_some(), model.is_closed);
            if model.is_closed {
                return;
            }
            let counts = (session.inflight_count(), session.awaiting_rel_count());
            assert_eq!(counts, (model.window.len(), model.awaiting_rel.len()));
            drop(out.take_bytes());
        }
    });
}

fn open_session(inflight_max: u16) -> Session {
    let zone = Zone { max_inflight: Some(inflight_max), max_awaiting_rel: Some(AWAITING_REL_MAX), ..Zone::default() };
    let connect = Connect {
        version: Version::V5,
        clean_start: true,
        keep_alive: 0,
        client_id: "c",
        username: None,
        password: None,
        will: None,
        properties: Properties::NONE,
        bridge: false,
    };
    Session::open(&connect, &zone, InflightState::default(), Now(0))
}

fn deliver(session: &mut Session, qos: u8, out: &mut OutputBuffer) -> DeliveryOutcome {
    let message = view(qos, "t");
    let options = DeliveryOptions { qos: message.qos, retain: false, subscription_ids: &[], tag: 0 };
    session.deliver(&message, &mut EncodeCache::default(), &options, Epoch(0), out)
}

fn publish_qos2(packet_id: u16) -> Publish<'static> {
    Publish {
        dup: false,
        qos: QoS::ExactlyOnce,
        retain: false,
        topic: "t",
        packet_id,
        properties: Properties::NONE,
        payload: b"",
    }
}
