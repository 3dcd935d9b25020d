//! The LwM2M machine under any order of datagrams, commands, verdicts and timers.

use std::sync::Arc;

use config::gateways::{AutoObserve, Lwm2m};
use mqtt::packet::AckKind;
use mqtt::{Now, Reason};
use protocols::coap::block::Block;
use protocols::coap::code::*;
use protocols::coap::message::{CoapOption, Header, Kind, Message, Token};
use protocols::datagram::{Machine, Peer};
use protocols::lwm2m::{Gateway, Objects};
use protocols::recorder::{Call, Recorder};
use protocols::seed::Seed;
use protocols::session::{Event, Request, SessionId};
use serde_json::{Value, json};

use crate::harness::{Random, fuzz};

const PACKET_BYTES_MAX: usize = 1000;

struct World {
    gateway: Gateway,
    fx: Recorder,
    now: Now,
}

impl World {
    fn new(objects: &Arc<Objects>) -> World {
        let settings = Arc::new(Lwm2m { auto_observe: AutoObserve::On, ..Lwm2m::default() });
        let mut fx = Recorder::default();
        fx.zone.max_packet_size = Some(PACKET_BYTES_MAX as u32);
        World { gateway: Gateway::new(settings, objects.clone(), Seed([1; 16]), Now(0)), fx, now: Now(0) }
    }

    fn receive(&mut self, port: u16, datagram: &[u8]) {
        self.gateway.receive(&Peer::plain(([10, 0, 0, 1], port).into(), 0), datagram, self.now, &mut self.fx);
        assert!(self.fx.answers.drain(..).all(|answer| answer.len() <= datagram.len()));
    }

    fn event(&mut self, session: SessionId, event: Event) {
        if self.fx.open.contains(&session) {
            self.fx.open.retain(|open| *open != session || !matches!(event, Event::Ended(_)));
            self.gateway.handle(session, event, self.now, &mut self.fx);
            assert!(self.fx.answers.is_empty(), "only a datagram has an answer");
        }
    }

    /// Answers the calls to the broker, and then the calls that follow from that.
    fn broker(&mut self, rounds: usize, reason: Reason) {
        for _ in 0..rounds {
            for (session, call) in std::mem::take(&mut self.fx.calls) {
                let event = match call {
                    Call::Open { .. } => Event::Connected { session_present: false, assigned_id: None, mountpoint: "" },
                    Call::Subscribe { packet_id, qos, filter, .. } => {
                        assert!(filter.split('/').count() == 4 && !filter.contains('+'));
                        Event::Subscribed { packet_id, outcome: Ok(qos) }
                    }
                    Call::Publish { packet_id, topic, payload, .. } => {
                        assert!(topic.len() + payload.len() < PACKET_BYTES_MAX);
                        serde_json::from_slice::<Value>(&payload).unwrap();
                        Event::Ack { kind: AckKind::Puback, packet_id, reason }
                    }
                    _ => continue,
                };
                self.event(session, event);
            }
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        self.gateway.expire(self.now, &mut self.fx);
        assert!(self.gateway.wake_at().is_none_or(|at| at > self.now));
    }

    fn step(&mut self, random: &mut Random) {
        let (port, session) = (random.choose(&[1, 1, 1, 2, 3]), SessionId(random.choose(&[0, 0, 1, 2])));
        match random.below(20) {
            0..=2 => {
                let uris = ["rd ep=a lwm2m=1", "rd ep=a lwm2m=1 Q", "rd ep=b lwm2m=1 lt=5", "rd/a", "rd/b b=UQ", "dp"];
                let message =
                    request(random.choose(&[POST, POST, POST, DELETE]), random.below(9) as u16, random.choose(&uris));
                self.receive(port, &message.with_block(CoapOption::Block1, block(random)).encode());
            }
            3..=6 => {
                let data =
                    json!({"path": "/3/0/0", "type": "String", "value": "x".repeat(random.choose(&[1, 40, 1100]))});
                let msg_type = random.choose(&["read", "write", "observe", "observe", "cancel-observe", "?"]);
                let command = json!({"msgType": msg_type, "data": data}).to_string();
                if let Request::Publish(message) = Request::publish("dn", command.as_bytes(), None) {
                    self.event(session, Event::Message(message));
                }
            }
            7..=13 => {
                let sent = self.fx.sent.iter().rev().map(|(_, datagram)| Message::parse(datagram).unwrap().header);
                if let Some(request) = sent.filter(|it| is_request(it.code)).nth(random.choose(&[0, 0, 1, 2])) {
                    self.receive(port, &response(request, random).encode());
                }
            }
            14..=16 => self.broker(1 + random.below(3), Reason::Success),
            17 => self.broker(1, random.choose(&[Reason::NotAuthorized, Reason::QuotaExceeded])),
            18 => self.wait(random.choose(&[100, 2_000, 50_000, 250_000])),
            _ if random.below(4) == 0 => self.event(session, Event::Ended(Reason::SessionTakenOver)),
            _ => self.fx.is_full = random.below(4) == 0,
        }
    }
}

/// `uri` is the path and the parts of the query, with spaces between them.
fn request(code: u8, id: u16, uri: &str) -> Message {
    let mut words = uri.split(' ');
    let path = words.next().unwrap().split('/').map(|it| (CoapOption::UriPath, it));
    let message = Message::new(Header { kind: Kind::Confirmable, code, id, token: Token::default() });
    (path.chain(words.map(|it| (CoapOption::UriQuery, it))))
        .fold(message, |it, (option, text)| it.with_option(option, text.as_bytes()))
        .with_payload(b"</3/0/0>,</1/0>,")
}

fn response(request: Header, random: &mut Random) -> Message {
    let kind = random.choose(&[Kind::Acknowledgement, Kind::Confirmable, Kind::NonConfirmable]);
    let code = random.choose(&[CONTENT, CONTENT, CONTENT, CONTINUE, TOO_LARGE, BAD_OPTION, EMPTY]);
    if code == EMPTY {
        let kind = random.choose(&[Kind::Acknowledgement, Kind::Reset]);
        return Message::new(Header { kind, code, token: Token::default(), ..request });
    }
    Message::new(Header { kind, code, ..request })
        .with_number(CoapOption::Observe, random.choose(&[None, Some(0), Some(1), Some(2), Some(u32::MAX)]))
        .with_number(CoapOption::ETag, random.choose(&[1, 1, 2]))
        .with_block(CoapOption::Block1, block(random))
        .with_block(CoapOption::Block2, block(random))
        .with_payload(&[b'x'; 16])
}

fn block(random: &mut Random) -> Option<Block> {
    let (number, exponent) = (random.choose(&[0, 0, 1, 0xF_FFFF]), random.choose(&[0, 0, 0, 6]));
    (random.below(2) == 0).then(|| Block { number, more: random.below(3) > 0, exponent })
}

#[test]
fn any_registration_gets_topics_of_its_own_or_a_short_refusal() {
    let objects = Arc::new(Objects::standard());
    let samples = ["rd ep=device lt=300 lwm2m=1.0 b=UQ", "rd lwm2m=1.1 Q ep=urn:imei:1"]
        .map(|uri| request(POST, 1, uri).encode());
    fuzz("lwm2m registrations", 5_000, |random| {
        let mut world = World::new(&objects);
        world.receive(1, &random.bytes(&samples, b"\0\xff+#/$%=\"<>,;"));
        world.broker(3, Reason::Success);
        world.wait(2_000);
    });
}

#[test]
fn any_sequence_of_inputs_leaves_no_device_behind() {
    let objects = Arc::new(Objects::standard());
    fuzz("lwm2m machine", 1_000, |random| {
        let mut world = World::new(&objects);
        world.receive(1, &request(POST, 1, "rd ep=a lwm2m=1").encode());
        world.broker(3, Reason::Success);
        random.list(150, |random| world.step(random));
        world.broker(3, Reason::Success);
        world.wait(86_493_000);
        assert!(world.fx.open.is_empty() && world.gateway.registered_devices(0).next().is_none());
    });
}
