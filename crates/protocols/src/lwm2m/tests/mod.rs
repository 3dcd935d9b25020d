//! Stories of devices, with the test as their network and their broker.

mod blocks;
mod commands;
mod identities;
mod lossy;
mod observations;
mod registrations;
mod restarts;
mod store;
mod tenants;

use std::mem::take;
use std::sync::Arc;

use config::gateways::Lwm2m;
use mqtt::packet::AckKind;
use mqtt::{Now, Reason};
use serde_json::{Value, json};

use super::{Gateway, Objects};
use crate::coap::block::{Block, BlockAssembly};
use crate::coap::code::*;
use crate::coap::message::CoapOption::{self, Block1, Block2, Observe, UriPath, UriQuery};
use crate::coap::message::Kind::{self, Acknowledgement, Confirmable, NonConfirmable, Reset};
use crate::coap::message::{Header, Message, Token};
use crate::datagram::{Machine, Peer};
use crate::recorder::{Call, Recorder};
use crate::seed::Seed;
use crate::session::{EndReason, Event, LossReason, Request, SessionId};

struct World {
    gateway: Gateway,
    fx: Recorder,
    /// Of the next logins.
    mountpoint: &'static str,
    now: Now,
    /// The sender of the next datagram.
    peer: Peer,
    message_id: u16,
    /// The session that has subscribed last. It gets the commands.
    session: SessionId,
    /// The broker's answer to each uplink.
    verdict: Reason,
    uplinks: Vec<(String, Value)>,
    losses: Vec<LossReason>,
    ends: Vec<EndReason>,
}

impl World {
    fn new(settings: Lwm2m) -> World {
        World {
            gateway: Gateway::new(Arc::new(settings), Arc::new(Objects::standard()), Seed([7; 16]), Now(0)),
            fx: Recorder::default(),
            mountpoint: "",
            now: Now(1),
            peer: Peer::plain(([10, 0, 0, 1], 1000).into(), 0),
            message_id: 0,
            session: SessionId(0),
            verdict: Reason::NoMatchingSubscribers,
            uplinks: Vec::new(),
            losses: Vec::new(),
            ends: Vec::new(),
        }
    }

    /// The shipped settings, and the device `d` with further parameters.
    fn with_device(query: &str) -> World {
        let mut world = World::new(Lwm2m::default());
        assert_eq!(world.post(&format!("rd?ep=d&lwm2m=1.0{query}"), "</3/0>"), CREATED);
        world.uplinks.clear();
        world
    }

    fn message(&mut self, kind: Kind, code: u8, token: Token) -> Message {
        self.message_id += 1;
        Message::new(Header { kind, code, id: self.message_id, token })
    }

    fn request(&mut self, method: u8, uri: &str) -> Message {
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let options =
            path.split('/').map(|it| (UriPath, it)).chain(query.split_terminator('&').map(|it| (UriQuery, it)));
        options.fold(self.message(Confirmable, method, Token::default()), |it, (option, text)| {
            it.with_option(option, text.as_bytes())
        })
    }

    fn notification(&mut self, kind: Kind, token: Token, number: u32) -> Message {
        self.message(kind, CONTENT, token).with_number(Observe, number).with_payload(b"1")
    }

    /// Delivers a message while the broker does nothing.
    fn deliver(&mut self, message: &Message) {
        self.gateway.receive(&self.peer, &message.clone().encode(), self.now, &mut self.fx);
    }

    fn event(&mut self, session: SessionId, event: Event) {
        if let Event::Ended(_) = event {
            self.fx.open.remove(&session);
        }
        self.gateway.handle(session, event, self.now, &mut self.fx);
    }

    /// Answers the calls that the broker has got so far.
    fn step(&mut self) {
        for (session, call) in take(&mut self.fx.calls) {
            match call {
                Call::Open { .. } => self.event(
                    session,
                    Event::Connected { session_present: false, assigned_id: None, mountpoint: self.mountpoint },
                ),
                Call::Subscribe { packet_id, qos, .. } => {
                    self.session = session;
                    self.event(session, Event::Subscribed { packet_id, outcome: Ok(qos) });
                }
                Call::Publish { packet_id, topic, payload, .. } => {
                    if !self.verdict.is_error() {
                        self.uplinks.push((topic, serde_json::from_slice(&payload).unwrap()));
                    }
                    if packet_id != 0 {
                        self.event(session, Event::Ack { kind: AckKind::Puback, packet_id, reason: self.verdict });
                    }
                }
                Call::Dropped { loss, .. } => self.losses.push(loss),
                Call::Close(end) => self.ends.push(end),
                _ => {}
            }
        }
    }

    /// Lets the broker finish, and returns the messages that have gone to `peer`.
    fn received(&mut self) -> Vec<Message> {
        loop {
            // The store and the restorations have no input of their own.
            self.gateway.advance_storage(self.now, &mut self.fx);
            if self.fx.calls.is_empty() {
                break;
            }
            self.step();
        }
        let sent = self.fx.sent.drain(..).filter(|(to, _)| *to == self.peer).map(|(_, datagram)| datagram);
        sent.chain(self.fx.answers.drain(..)).map(|datagram| Message::parse(&datagram).unwrap()).collect()
    }

    #[track_caller]
    fn expect<const N: usize>(&mut self) -> [Message; N] {
        self.received().try_into().unwrap()
    }

    #[track_caller]
    fn send<const N: usize>(&mut self, message: &Message) -> [Message; N] {
        self.deliver(message);
        self.expect()
    }

    #[track_caller]
    fn ask(&mut self, message: &Message) -> Header {
        self.send::<1>(message)[0].header
    }

    #[track_caller]
    fn post(&mut self, uri: &str, body: &str) -> u8 {
        let request = self.request(POST, uri).with_payload(body.as_bytes());
        self.ask(&request).code
    }

    fn publish(&mut self, command: &Value) {
        let payload = command.to_string();
        self.event(self.session, Event::Message(publication(&payload)));
    }

    #[track_caller]
    fn command<const N: usize>(&mut self, msg_type: &str, path: &str) -> [Message; N] {
        self.publish(&json!({"reqID": 7, "msgType": msg_type, "data": {"path": path}}));
        self.expect()
    }

    fn write(&mut self, text: &str) {
        let data = json!({"path": "/5/0/1", "type": "String", "value": text, "contentFormat": "text"});
        self.publish(&json!({"msgType": "write", "data": data}));
    }

    fn observe(&mut self, path: &str) -> Token {
        let [request] = self.command("observe", path);
        let [] = self.send(&content(&request, "0").with_number(Observe, 0));
        assert_eq!(self.reported("/msgType"), ["observe"]);
        request.header.token
    }

    fn wait(&mut self, ms: u64) -> Vec<Message> {
        let until = self.now.plus(ms);
        while let Some(at) = self.gateway.wake_at().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            self.gateway.expire(self.now, &mut self.fx);
        }
        self.now = until;
        self.received()
    }

    /// Takes the uplinks, and returns one field of each.
    fn reported(&mut self, pointer: &str) -> Vec<Value> {
        self.uplinks.drain(..).map(|(_, json)| json.pointer(pointer).cloned().unwrap_or_default()).collect()
    }
}

fn publication(payload: &str) -> mqtt::packet::Publish<'_> {
    let Request::Publish(message) = Request::publish("lwm2m/d/dn", payload.as_bytes(), None) else { unreachable!() };
    message
}

fn content(request: &Message, text: &str) -> Message {
    request.header.response(CONTENT).with_payload(text.as_bytes())
}

fn empty(kind: Kind, request: &Message) -> Message {
    Message::new(Header { kind, code: EMPTY, id: request.header.id, token: Token::default() })
}

fn paths(requests: &[Message]) -> Vec<String> {
    requests.iter().map(|request| request.option_texts(UriPath).unwrap().join("/")).collect()
}

/// Adds one block of 16 bytes.
fn part(message: Message, option: CoapOption, number: u32, body: &str) -> Message {
    let (block, payload) = Block { number, more: false, exponent: 0 }.slice_body(body.as_bytes()).unwrap();
    message.with_block(option, block).with_payload(payload)
}
