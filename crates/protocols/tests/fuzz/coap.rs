//! CoAP: the parser, and the gateway under sequences of datagrams, verdicts, messages and pauses.

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Properties, Property, QoS, Reason};
use protocols::coap::message::{CoapOption, Header, Kind, Message, Refusal};
use protocols::coap::{Gateway, code};
use protocols::datagram::{Machine, Peer};
use protocols::recorder::{Call, Recorder};
use protocols::seed::Seed;
use protocols::session::{Event, SessionId};

use crate::harness::{Random, fuzz};

const SPECIAL: &[u8] = b"\0\x0D\x0E\x0F\xD0\xE0\xFF%+#";

fn samples() -> Vec<Vec<u8>> {
    let samples: [&[u8]; 4] = [
        b"\x41\x03idt\xB4mqtt\x01a\x43c=d\xC1\x08\xFF0123456789abcdef",
        b"\x50\x01id\x60\x54mqtt\x01#\x43c=d\x03u=e\x03p=f\x81\x10",
        b"\x40\x02id\xB2ps\x01a\x11\x28\x33c=d\xFF<b%2Fc>;ct=42",
        b"\x40\x01id\xBB.well-known\x04core",
    ];
    samples.map(Vec::from).into()
}

#[test]
fn a_datagram_is_read_without_loss_or_refused_briefly() {
    let samples = samples();
    fuzz("coap message", 20_000, |random| {
        let datagram = random.bytes(&samples, SPECIAL);
        match Message::parse(&datagram) {
            Ok(message) => assert_eq!(message.encode(), datagram),
            Err(Refusal(answer)) => assert!(answer.unwrap_or_default().len() <= datagram.len()),
        }
    });
}

#[test]
fn the_gateway_keeps_its_contract_and_comes_to_rest() {
    let samples = samples();
    fuzz("coap gateway", 300, |random| {
        let mut run =
            Run { gateway: Gateway::new(Seed([1; 16])), fx: Recorder::default(), now: Now(0), connected: Vec::new() };
        run.fx.zone.max_mqueue_len = Some(3);
        random.list(400, |random| {
            let peer = Peer::plain(([10, 0, 0, 1], random.choose(&[1, 1, 2])).into(), 0);
            match random.below(16) {
                0 => run.receive(&peer, &random.bytes(&samples, SPECIAL)),
                1..=4 => run.receive(&peer, &request(random)),
                5 | 6 => {
                    if let Some((to, sent)) = run.fx.sent.pop() {
                        run.receive(&to, &[random.choose(&[0x60, 0x60, 0x70]), 0, sent[2], sent[3]]);
                    }
                }
                7 => run.wait(random.choose(&[1, 3_000, 7_000, 50_000])),
                8 | 9 => run.news(random),
                _ => run.answer(random),
            }
        });
        while !run.fx.calls.is_empty() {
            run.answer(random);
        }
        run.wait(10_000_000);
        assert_eq!(run.gateway.wake_at(), None);
    });
}

fn request(random: &mut Random) -> Vec<u8> {
    let kind = random.choose(&[Kind::Confirmable, Kind::NonConfirmable]);
    let code = random.choose(&[code::GET, code::GET, code::GET, code::PUT, code::PUT, code::POST, code::DELETE]);
    let blocks = [None, None, None, None, Some(0), Some(0x08), Some(0x10), Some(0x18), Some(0x16), Some(0xFF_FFF6)];
    Message::new(Header { kind, code, id: random.below(4) as u16, token: [random.below(2) as u8; 8].into() })
        .with_option(CoapOption::UriPath, random.choose(&["mqtt", "ps"]).as_bytes())
        .with_option(CoapOption::UriPath, random.choose(&["a", "a", "a/b", "#"]).as_bytes())
        .with_option(CoapOption::UriQuery, random.choose(&["c=d", "c=d", "c=d", "c=e", "x"]).as_bytes())
        .with_number(CoapOption::Observe, random.choose(&[None, Some(0), Some(0), Some(1)]))
        .with_number(CoapOption::ContentFormat, random.choose(&[42, 42, 40, 50]))
        .with_number(if code == code::GET { CoapOption::Block2 } else { CoapOption::Block1 }, random.choose(&blocks))
        .with_payload(random.choose(&[&[0; 16][..], &[1; 1100], b"<b>;ct=42"]))
        .encode()
}

struct Run {
    gateway: Gateway,
    fx: Recorder,
    now: Now,
    connected: Vec<SessionId>,
}

impl Run {
    fn receive(&mut self, from: &Peer, datagram: &[u8]) {
        self.gateway.receive(from, datagram, self.now, &mut self.fx);
        self.forget_ended();
    }

    fn wait(&mut self, ms: u64) {
        let end = self.now.plus(ms);
        while let Some(at) = self.gateway.wake_at().filter(|at| *at <= end) {
            self.gateway.expire(at, &mut self.fx);
            assert_ne!(self.gateway.wake_at(), Some(at), "a timer does not advance");
        }
        self.now = end;
        self.forget_ended();
    }

    fn answer(&mut self, random: &mut Random) {
        let Some((session, call)) = (!self.fx.calls.is_empty()).then(|| self.fx.calls.remove(0)) else {
            return;
        };
        assert_ne!(matches!(call, Call::Open { .. }), self.connected.contains(&session), "requests follow the login");
        let refusal = (random.below(8) == 0).then_some(Reason::NotAuthorized);
        let event = match call {
            Call::Open { .. } => {
                self.connected.push(session);
                refusal.map_or(
                    Event::Connected { session_present: false, assigned_id: None, mountpoint: "" },
                    Event::Ended,
                )
            }
            Call::Publish { packet_id, .. } | Call::Authorize { packet_id, .. } => {
                Event::Ack { kind: AckKind::Puback, packet_id, reason: refusal.unwrap_or(Reason::Success) }
            }
            Call::Subscribe { packet_id, .. } => {
                Event::Subscribed { packet_id, outcome: refusal.map_or(Ok(QoS::AtMostOnce), Err) }
            }
            _ => return,
        };
        self.handle(session, event);
    }

    fn news(&mut self, random: &mut Random) {
        let Some(&session) = self.connected.get(random.below(self.connected.len())) else { return };
        let mut list = Vec::new();
        Property::SubscriptionId(1 + random.below(3) as u32).write(&mut list);
        let (properties, payload) =
            (Properties::from_trusted_bytes(&list), &[2; 1100][..random.choose(&[0, 20, 1100])]);
        let message =
            Publish { dup: false, qos: QoS::AtMostOnce, retain: false, topic: "a", packet_id: 0, properties, payload };
        self.fx.is_full = random.below(8) == 0;
        self.handle(
            session,
            if random.below(30) == 0 { Event::Ended(Reason::Unspecified) } else { Event::Message(message) },
        );
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>) {
        if let Event::Ended(_) = event {
            self.fx.open.remove(&session);
        }
        self.gateway.handle(session, event, self.now, &mut self.fx);
        self.forget_ended();
    }

    fn forget_ended(&mut self) {
        self.connected.retain(|session| self.fx.open.contains(session));
        self.fx.calls.retain(|(session, _)| self.fx.open.contains(session));
    }
}
