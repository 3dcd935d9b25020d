//! The MQTT of one device. It keeps its session between connections, and has no socket: its bytes and reports wait for the generator.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::lines::{Report, Spec, Will};
use super::message::{Message, PROBE, Presence, Publication, unix_micros};
use crate::dice::Dice;
use crate::wire::{self, Ack, Connect, Packet, PublishTemplate, Version};

/// Packet identifiers. Messages have those below.
const SUBSCRIPTION: u16 = 60_001;
const ANNOUNCEMENT: u16 = 60_002;
/// Messages have only so many identifiers more than the window needs, so that stale QoS 2 state in the broker shows as a loss.
const SPARE_IDS: u16 = 8;
const DUP: u8 = 0x08;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// It has no connection, or waits for its CONNACK.
    Greeting,
    /// It subscribes, and announces itself.
    Preparing,
    Ready,
}

pub(super) struct Device {
    pub spec: Spec,
    pub dice: Dice,
    pub out: Vec<u8>,
    pub reports: Vec<Report>,
    pub step: Step,
    /// The number of the last connection, and its node.
    pub connection: u64,
    pub node: usize,
    /// The node that has accepted its session last.
    pub home: Option<usize>,
    version: Version,
    has_subscribed: bool,
    /// The time of the next change of its subscription. `None` while the last one waits for its answer.
    change_at: Option<Instant>,
    queue: VecDeque<Publication>,
    window: Vec<Exchange>,
    packet_id: u16,
    /// Identifiers of received QoS 2 messages that wait for their PUBREL.
    unreleased: BTreeSet<u16>,
    asked_at: Instant,
    is_pinging: bool,
    /// Since this time it has waited for the node and heard nothing.
    waits_since: Option<Instant>,
    patience: Duration,
}

struct Exchange {
    id: u16,
    message: Message,
    sent_at: u64,
    packet: PublishTemplate,
    awaits: Ack,
}

impl Device {
    pub fn new(spec: Spec, seed: u64, now: Instant) -> Device {
        Device {
            dice: Dice::new(seed, &spec.client_id),
            version: if spec.speaks_v5 { Version::V5 } else { Version::V4 },
            spec,
            out: Vec::new(),
            reports: Vec::new(),
            step: Step::Greeting,
            connection: 0,
            node: 0,
            home: None,
            has_subscribed: false,
            change_at: None,
            queue: VecDeque::new(),
            window: Vec::new(),
            packet_id: 0,
            unreleased: BTreeSet::new(),
            asked_at: now,
            is_pinging: false,
            waits_since: None,
            patience: Duration::ZERO,
        }
    }

    /// Begins a connection with its CONNECT.
    pub fn greet(&mut self, node: usize, now: Instant) {
        (self.connection, self.node, self.is_pinging) = (self.connection + 1, node, false);
        (self.waits_since, self.patience) = (Some(now), self.dice.millis(self.spec.patience.clone()));
        let Spec { client_id, login, is_clean: clean, session_expiry, keep_alive, will, .. } = &self.spec;
        let payload = match will {
            Some(Will::Once(it, _)) => it.message.payload(unix_micros(), it.bytes),
            _ => Presence::Offline(self.connection).payload(),
        };
        let plain = |topic| wire::Will { topic, payload: payload.as_bytes(), qos: 1, delay: 0, retain: false };
        let will = will.as_ref().map(|will| match will {
            Will::Plain(topic) => plain(topic),
            Will::Announced(topic) => wire::Will { retain: true, ..plain(topic) },
            Will::Once(it, delay) => wire::Will { qos: it.qos, delay: *delay, ..plain(&it.topic) },
        });
        let (username, password) = login.as_ref().map(|(user, password)| (&**user, &**password)).unzip();
        let (version, clean, keep_alive, session_expiry) = (self.version, *clean, *keep_alive, *session_expiry);
        let options = Connect { version, client_id, clean, keep_alive, username, password, session_expiry, will };
        wire::connect(&mut self.out, &options);
    }

    /// An error is the cause for which the connection has to end.
    pub fn receive(&mut self, packet: Packet<'_>, now: Instant) -> Result<(), String> {
        let granted = self.spec.subscription.as_ref().map(|(_, qos)| std::slice::from_ref(qos));
        match packet {
            Packet::ConnAck { reason: 0, session_present } => self.resume(session_present, now),
            Packet::SubAck { reasons, .. } if Some(reasons) == granted => {
                self.has_subscribed = true;
                self.reports.push(Report::Subscribed);
                self.prepare(now);
            }
            Packet::UnsubAck { reasons } if reasons.iter().all(|reason| *reason < 0x80) => {
                self.reports.push(Report::Unsubscribed);
            }
            Packet::SubAck { .. } | Packet::UnsubAck { .. } if self.step == Step::Ready => {}
            Packet::Ack { kind: Ack::PubRel, id, .. } => {
                self.unreleased.remove(&id);
                wire::ack(&mut self.out, Ack::PubComp, id);
            }
            Packet::Ack { id: ANNOUNCEMENT, reason: ..0x80, .. } => self.become_ready(now),
            Packet::Ack { kind, id: id @ ..ANNOUNCEMENT, reason } if reason < 0x80 || !self.spec.insists => {
                self.take_answer(kind, id, reason < 0x80, now);
            }
            Packet::Publish { qos, id, topic, payload, .. } => self.take_delivery(qos, id, topic, payload),
            Packet::PingResp => {
                self.is_pinging = false;
                self.reports.push(Report::Pong);
            }
            _ => return Err(format!("{packet:x?}")),
        }
        if self.spec.changes
            && matches!(packet, Packet::ConnAck { .. } | Packet::SubAck { .. } | Packet::UnsubAck { .. })
        {
            self.change_at = Some(now + self.dice.millis(0..1_500));
        }
        self.waits_since = (self.step < Step::Ready || self.is_pinging || !self.window.is_empty()).then_some(now);
        Ok(())
    }

    fn resume(&mut self, session_present: bool, now: Instant) {
        self.step = Step::Preparing;
        self.reports.push(Report::Connected(session_present));
        // After the loss of its node a device may find the empty session of an attempt that it gave up.
        if self.home.replace(self.node).is_none() || !session_present {
            self.has_subscribed = false;
            self.unreleased.clear();
            for lost in self.window.extract_if(.., |_| !self.spec.insists) {
                self.reports.extend((lost.awaits != Ack::PubComp).then_some(Report::Abandoned));
            }
        }
        if let Some(Will::Once(it, _)) = &self.spec.will {
            self.reports.push(Report::Acknowledged { message: it.message, micros: 0 });
        }
        self.prepare(now);
    }

    /// Takes the next step after a CONNACK or a SUBACK.
    fn prepare(&mut self, now: Instant) {
        match &self.spec.will {
            _ if self.step == Step::Ready => {}
            _ if self.spec.subscription.is_some() && !self.has_subscribed => self.change(true, now),
            Some(Will::Announced(topic)) => {
                let payload = Presence::Online(self.connection).payload();
                PublishTemplate::new(self.version, topic, 1, true, payload.as_bytes())
                    .write(self.ask(now), ANNOUNCEMENT);
            }
            _ => self.become_ready(now),
        }
    }

    /// Sends the window again, in its order and with its identifiers. [MQTT-4.4.0-1]
    fn become_ready(&mut self, now: Instant) {
        (self.step, self.asked_at) = (Step::Ready, now);
        self.reports.push(Report::Ready { node: self.node, connection: self.connection });
        for exchange in &self.window {
            if exchange.awaits == Ack::PubComp {
                wire::ack(&mut self.out, Ack::PubRel, exchange.id);
            } else {
                let start = self.out.len();
                exchange.packet.write(&mut self.out, exchange.id);
                self.out[start] |= DUP;
            }
        }
        self.fill_window(now);
    }

    fn change(&mut self, subscribes: bool, now: Instant) {
        let Some((filter, qos)) = self.spec.subscription.clone() else { return };
        self.reports.extend(self.spec.changes.then_some(Report::Changing));
        let (version, out) = (self.version, self.ask(now));
        if subscribes {
            wire::subscribe(out, version, SUBSCRIPTION, &[&filter], qos);
        } else {
            wire::unsubscribe(out, version, SUBSCRIPTION, &filter);
        }
    }

    /// Returns the output for a packet that needs an answer.
    fn ask(&mut self, now: Instant) -> &mut Vec<u8> {
        self.asked_at = now;
        self.waits_since.get_or_insert(now);
        &mut self.out
    }

    pub fn publish(&mut self, publication: Publication, now: Instant) {
        self.queue.push_back(publication);
        self.fill_window(now);
    }

    fn fill_window(&mut self, now: Instant) {
        while self.step == Step::Ready
            && self.window.len() < self.spec.window
            && let Some(Publication { message, topic, qos, bytes }) = self.queue.pop_front()
        {
            let (id, sent_at) = (self.free_packet_id(), unix_micros());
            let packet =
                PublishTemplate::new(self.version, &topic, qos, false, message.payload(sent_at, bytes).as_bytes());
            packet.write(self.ask(now), id);
            let awaits = if qos == 2 { Ack::PubRec } else { Ack::PubAck };
            self.window.push(Exchange { id, message, sent_at, packet, awaits });
        }
    }

    fn free_packet_id(&mut self) -> u16 {
        loop {
            self.packet_id = self.packet_id % (self.spec.window as u16 + SPARE_IDS) + 1;
            if self.window.iter().all(|exchange| exchange.id != self.packet_id) {
                return self.packet_id;
            }
        }
    }

    fn take_answer(&mut self, kind: Ack, id: u16, is_positive: bool, now: Instant) {
        let Some(at) = self.window.iter().position(|exchange| exchange.id == id && exchange.awaits == kind) else {
            let report = if kind == Ack::PubAck { Report::Corrupt } else { Report::Note };
            return self.reports.push(report(format!("an unexpected {kind:?} {id}")));
        };
        let Exchange { message, sent_at, .. } = self.window[at];
        let acknowledged = Report::Acknowledged { message, micros: unix_micros().saturating_sub(sent_at) };
        self.reports.extend((kind != Ack::PubComp).then_some(if is_positive { acknowledged } else { Report::Refused }));
        if kind == Ack::PubRec && is_positive {
            self.window[at].awaits = Ack::PubComp;
            wire::ack(self.ask(now), Ack::PubRel, id);
        } else {
            self.window.remove(at);
            self.fill_window(now);
        }
    }

    fn take_delivery(&mut self, qos: u8, id: u16, topic: &[u8], payload: &[u8]) {
        // The identifier alone marks a repetition until its PUBREL. [MQTT-4.3.3-10]
        let (is_new, report) = (qos < 2 || self.unreleased.insert(id), delivery(topic, payload, qos));
        if is_new || matches!(report, Report::Corrupt(_)) {
            self.reports.push(report);
        }
        if qos > 0 {
            wire::ack(&mut self.out, if qos == 2 { Ack::PubRec } else { Ack::PubAck }, id);
        }
    }

    pub fn probe(&mut self, topic: &str) {
        if self.step == Step::Ready {
            PublishTemplate::new(self.version, topic, 0, false, PROBE).write(&mut self.out, 0);
        }
    }

    pub fn ping(&mut self, now: Instant) {
        if self.step == Step::Ready {
            self.is_pinging = true;
            wire::ping(self.ask(now));
        }
    }

    /// Sends the packets that are due. Returns false if the node is silent, as after the loss of its host.
    pub fn run_timers(&mut self, now: Instant) -> bool {
        if now >= self.asked_at + self.spec.ping_after {
            self.ping(now);
        }
        if self.step == Step::Ready && self.change_at.take_if(|at| *at <= now).is_some() {
            let subscribes = self.dice.roll(0..2) == 0;
            self.change(subscribes, now);
        }
        self.waits_since.is_none_or(|since| now < since + self.patience)
    }
}

/// Returns the report of a received message, or of a row in a table.
pub(crate) fn delivery(topic: &[u8], payload: &[u8], qos: u8) -> Report {
    let topic = String::from_utf8_lossy(topic).into_owned();
    if let Some((message, sent_at)) = Message::parse(payload) {
        Report::Delivered { message, topic, qos, micros: unix_micros().saturating_sub(sent_at) }
    } else if let Some(presence) = Presence::parse(payload) {
        Report::Saw(topic, presence)
    } else if payload == PROBE {
        Report::Probed
    } else {
        Report::Corrupt(format!("{:.200} on {topic}", payload.escape_ascii().to_string()))
    }
}

#[cfg(test)]
mod tests;
