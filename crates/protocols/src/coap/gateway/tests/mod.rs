//! The gateway between scripted devices and a small broker. That refuses the password `wrong` and topics with `secret`.

mod blocks;
mod loss;
mod observers;
mod requests;

use std::collections::BTreeMap;

use mqtt::packet::{AckKind, Publish};
use mqtt::{Properties, Property, QoS, Reason};

use super::*;
use crate::coap::block::Block;
use crate::coap::code::*;
use crate::coap::message::CoapOption::*;
use crate::recorder::{Call, Recorder};
use crate::session::LossReason;

struct World {
    gateway: Gateway,
    fx: Recorder,
    now: Now,
    /// The sender of the next datagram.
    peer: Peer,
    last_id: u16,
    subscriptions: BTreeMap<(SessionId, String), u32>,
    published: Vec<(String, Vec<u8>)>,
    dropped: Vec<LossReason>,
}

impl World {
    fn new() -> World {
        World {
            gateway: Gateway::new(Seed([7; 16])),
            fx: Recorder::default(),
            now: Now(1),
            peer: Peer::plain(([10, 0, 0, 1], 1).into(), 0),
            last_id: 0,
            subscriptions: BTreeMap::new(),
            published: Vec::new(),
            dropped: Vec::new(),
        }
    }

    fn encode(&mut self, mut request: Message) -> Vec<u8> {
        self.last_id += 1;
        request.header.id = self.last_id;
        request.encode()
    }

    /// Passes a datagram in, without a turn of the broker.
    fn inject(&mut self, datagram: &[u8]) {
        self.gateway.receive(&self.peer, datagram, self.now, &mut self.fx);
        for answer in self.fx.answers.drain(..) {
            assert!(answer.len() <= datagram.len(), "the driver would drop this answer");
            self.fx.sent.push((self.peer, answer));
        }
    }

    fn send(&mut self, datagram: &[u8]) {
        self.inject(datagram);
        self.broker();
    }

    fn ask(&mut self, request: Message) -> Message {
        let datagram = self.encode(request);
        self.send(&datagram);
        self.next()
    }

    fn code(&mut self, request: Message) -> u8 {
        self.ask(request).header.code
    }

    /// Takes the next datagram, which must be for the present peer.
    fn next(&mut self) -> Message {
        let (to, datagram) = self.fx.sent.remove(0);
        assert_eq!(to, self.peer);
        Message::parse(&datagram).unwrap()
    }

    fn acknowledged(&mut self) -> Message {
        assert_eq!(self.fx.sent.len(), 1, "one CON is in flight");
        let notification = self.next();
        assert_eq!(notification.header.kind, Kind::Confirmable);
        self.send(&message::ack(notification.header.id));
        notification
    }

    fn answer_ping(&mut self) {
        let [0x40, 0, high, low] = self.fx.sent.pop().unwrap().1[..] else { panic!("no ping") };
        self.send(&[0x70, 0, high, low]);
    }

    fn event(&mut self, session: SessionId, event: Event<'_>) {
        if let Event::Ended(_) = event {
            self.fx.open.remove(&session);
            self.subscriptions.retain(|(owner, _), _| *owner != session);
        }
        self.gateway.handle(session, event, self.now, &mut self.fx);
    }

    fn broker(&mut self) {
        let verdict = |packet_id, topic: &str| {
            let reason = if topic.contains("secret") { Reason::NotAuthorized } else { Reason::NoMatchingSubscribers };
            Event::Ack { kind: AckKind::Puback, packet_id, reason }
        };
        while !self.fx.calls.is_empty() {
            let (session, call) = self.fx.calls.remove(0);
            match call {
                Call::Open { password: Some(password), .. } if password == b"wrong" => {
                    self.event(session, Event::Ended(Reason::BadUserNameOrPassword))
                }
                // A back end gives each tenant a mount point.
                Call::Open { username, .. } => {
                    let mountpoint = username.as_deref().filter(|name| name.starts_with("tenant")).unwrap_or_default();
                    self.event(session, Event::Connected { session_present: false, assigned_id: None, mountpoint })
                }
                Call::Publish { packet_id, topic, payload, .. } => {
                    self.event(session, verdict(packet_id, &topic));
                    self.published.extend((!topic.contains("secret")).then_some((topic, payload)));
                }
                Call::Authorize { packet_id, topic, .. } => self.event(session, verdict(packet_id, &topic)),
                Call::Subscribe { packet_id, filter, .. } if filter.contains("secret") => {
                    self.event(session, Event::Subscribed { packet_id, outcome: Err(Reason::NotAuthorized) });
                }
                Call::Subscribe { packet_id, filter, subscription_id, .. } => {
                    self.subscriptions.insert((session, filter), subscription_id.unwrap());
                    self.event(session, Event::Subscribed { packet_id, outcome: Ok(QoS::AtMostOnce) });
                }
                Call::Unsubscribe { filter, .. } => {
                    assert!(self.subscriptions.remove(&(session, filter)).is_some())
                }
                Call::Dropped { loss, .. } => self.dropped.push(loss),
                _ => {}
            }
        }
    }

    /// A message from MQTT.
    fn deliver(&mut self, topic: &str, payload: &[u8]) {
        for ((session, filter), id) in self.subscriptions.clone() {
            if mqtt::topic::matches(&filter, topic) {
                let mut list = Vec::new();
                Property::SubscriptionId(id).write(&mut list);
                let (qos, properties) = (QoS::AtMostOnce, Properties::from_trusted_bytes(&list));
                self.event(
                    session,
                    Event::Message(Publish {
                        dup: false,
                        qos,
                        retain: false,
                        topic,
                        packet_id: 0,
                        properties,
                        payload,
                    }),
                );
            }
        }
        self.broker();
    }

    fn wait(&mut self, ms: u64) {
        let end = self.now.plus(ms);
        while let Some(at) = self.gateway.wake_at().filter(|at| *at <= end) {
            self.now = at;
            self.gateway.expire(at, &mut self.fx);
            self.broker();
        }
        self.now = end;
    }

    fn assert_nothing_remains(&mut self) {
        self.wait(1_000_000);
        let Gateway { clients, index, shared, .. } = &self.gateway;
        assert!(clients.is_empty() && index.is_empty() && self.fx.open.is_empty() && !shared.peers.awaits_replies());
        let mut budgets = shared.unverified.iter().chain([&shared.incoming, &shared.outgoing, &shared.observations]);
        assert!(budgets.all(|budget| budget.used() == 0) && self.gateway.wake_at().is_none());
    }
}

/// A CON. Without `?` the query is `c=d`.
fn request(code: u8, uri: &str) -> Message {
    let (path, query) = uri.split_once('?').unwrap_or((uri, "c=d"));
    let options =
        path.split('/').map(|text| (UriPath, text)).chain(query.split_terminator('&').map(|text| (UriQuery, text)));
    let header = Header { kind: Kind::Confirmable, code, id: 0, token: [1; 8].into() };
    options.fold(Message::new(header), |message, (option, text)| message.with_option(option, text.as_bytes()))
}

fn put(uri: &str, payload: &[u8]) -> Message {
    request(PUT, uri).with_number(ContentFormat, 42).with_payload(payload)
}

fn observe(uri: &str, action: u32) -> Message {
    request(GET, uri).with_number(Observe, action)
}

fn non(mut request: Message) -> Message {
    request.header.kind = Kind::NonConfirmable;
    request
}
