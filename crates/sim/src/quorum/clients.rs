//! Clients with persistent sessions, which connect to any host.

use mqtt::{QoS, Version};
use rand::RngExt;

use super::history::Audience;
use super::host::{CLIENT_MS, Input};
use super::{Event, Phase, World};
use crate::client::{Client, ClientEvent};

const PUBLISHERS: usize = 3;
/// Messages that a publisher has in flight.
const PENDING_MAX: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Subscribes, and the first ones publish.
    Regular(Audience),
    /// Connects once with a will and is lost. Then it takes a new client id.
    Mortal,
    /// Publishes with a clean session, in runs with a sink.
    Clean,
}

pub(super) struct Device {
    client: Client,
    kind: Kind,
    has_subscribed: bool,
}

impl Device {
    pub fn has_connection(&self, attempt: u64) -> bool {
        self.client.conn.as_ref().is_some_and(|conn| conn.attempt == attempt)
    }
}

impl World {
    pub(super) fn add_devices(&mut self) {
        let audiences = Audience::ALL.into_iter().chain([Audience::Group]);
        let clean = self.sink.is_some().then_some(Kind::Clean);
        for (n, kind) in audiences.map(Kind::Regular).chain([Kind::Mortal]).chain(clean).enumerate() {
            let (version, is_mortal) =
                (if self.rng.random() { Version::V5 } else { Version::V311 }, kind == Kind::Mortal);
            let client = Client::new(format!("c{n}"), version, kind != Kind::Clean, is_mortal);
            self.devices.push(Device { client, kind, has_subscribed: !matches!(kind, Kind::Regular(_)) });
            self.after(1..50, Event::Act(n));
        }
        self.run_until("all clients have subscribed", |world| {
            world.devices.iter().all(|device| device.has_subscribed)
        });
    }

    pub(super) fn act(&mut self, n: usize) {
        self.after(1..400, Event::Act(n));
        let (device, is_chaos) = (&self.devices[n], self.phase == Phase::Chaos);
        let has_traffic = is_chaos || self.phase == Phase::Switching;
        let is_wanted = match device.kind {
            Kind::Mortal => is_chaos,
            // It reads when the faults are over, so its wills outlast them in its queue.
            Kind::Regular(Audience::Wills) => !device.has_subscribed || self.phase == Phase::Recovery,
            Kind::Regular(_) | Kind::Clean => true,
        };
        let Some(conn) = &device.client.conn else {
            if is_wanted {
                self.connect(n);
            }
            return;
        };
        if !is_wanted || (has_traffic && self.rng.random_ratio(1, 12)) {
            // The node may notice long after the client is back.
            let delay = if is_wanted && self.rng.random() { 3_000 } else { 1 };
            self.after(CLIENT_MS..CLIENT_MS + delay, Event::Input(conn.host, Input::Close(conn.attempt)));
            self.devices[n].client.conn = None;
        } else if has_traffic && conn.accepted && (n < PUBLISHERS || device.kind == Kind::Clean) {
            let capacity = PENDING_MAX - device.client.pending.len();
            let mut bytes = Vec::new();
            for _ in 0..self.rng.random_range(0..=capacity.min(3)) {
                let qos = if self.rng.random() || !is_chaos { QoS::AtLeastOnce } else { QoS::ExactlyOnce };
                // Without a subscriber, only its record makes a message wait for the log.
                let root = if self.sink.is_some() && self.rng.random() { 'r' } else { 't' };
                let (message, topic) = self.history.publish(root, n, qos);
                self.trace(format_args!("c{n} publishes {message} to {topic}"));
                bytes.extend(self.devices[n].client.publish(
                    message,
                    &topic,
                    qos,
                    false,
                    &message.to_be_bytes(),
                ));
                if !self.has_bursts {
                    self.send(n, std::mem::take(&mut bytes));
                }
            }
            self.send(n, bytes);
        }
    }

    fn connect(&mut self, n: usize) {
        self.history.counts.connects += 1;
        let (attempt, host) = (self.history.counts.connects, self.rng.random_range(0..self.hosts.len()));
        self.trace(format_args!("c{n} connects to n{host}, attempt {attempt}"));
        let Device { client, kind, .. } = &mut self.devices[n];
        if *kind == Kind::Mortal {
            client.id = attempt.to_string();
        }
        let input =
            Input::Connect(attempt, client.version, client.connect(attempt, host, *kind == Kind::Clean));
        self.at(self.now + CLIENT_MS, Event::Input(host, input));
    }

    fn send(&mut self, n: usize, bytes: Vec<u8>) {
        if let Some(conn) = self.devices[n].client.conn.as_ref().filter(|_| !bytes.is_empty()) {
            self.at(self.now + CLIENT_MS, Event::Input(conn.host, Input::Bytes(conn.attempt, bytes)));
        }
    }

    pub(super) fn output(&mut self, attempt: u64, bytes: &[u8], is_closed: bool) {
        let Some(n) = self.devices.iter().position(|device| device.has_connection(attempt)) else { return };
        let (mut out, mut acks) = (Vec::new(), Vec::new());
        for event in self.devices[n].client.receive(bytes, &mut out, &mut acks) {
            self.trace(format_args!("c{n} {event:?}"));
            let device = &mut self.devices[n];
            match (event, device.kind) {
                (ClientEvent::Connected { .. }, Kind::Mortal) => self.history.expect_will(&device.client.id),
                (ClientEvent::Connected { .. }, Kind::Regular(audience)) if !device.has_subscribed => {
                    out.extend(device.client.subscribe(vec![(audience.filter().into(), QoS::ExactlyOnce)]));
                }
                (ClientEvent::Connected { session_present }, Kind::Regular(_)) => {
                    assert!(session_present, "c{n} keeps its session")
                }
                (ClientEvent::Subscribed(_), _) => device.has_subscribed = true,
                (ClientEvent::Acknowledged { message }, _) => self.history.acknowledge(message),
                (ClientEvent::Message { topic, packet_id, .. }, Kind::Regular(Audience::Wills)) => {
                    self.history.deliver_will(&topic, packet_id)
                }
                (ClientEvent::Message { topic, payload, .. }, Kind::Regular(audience)) => {
                    self.history.deliver(audience, &topic, &payload)
                }
                _ => {}
            }
        }
        self.send(n, [out, acks].concat());
        self.devices[n].client.conn.take_if(|_| is_closed);
    }
}
