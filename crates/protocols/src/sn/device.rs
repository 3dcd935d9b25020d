//! One device with its session: login, sleep (§6.14), supervision, and the order of its requests.

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, QoS};

use super::backlog::Backlog;
use super::handshakes::Handshake;
use super::incoming::{self, Incoming};
use super::io::{GATEWAY_BYTES_MAX, Io};
use super::outgoing::{self, Outgoing, Pace};
use super::packet::{Flags, Packet, client_text, code};
use super::repeats::Repeats;
use super::sleep;
use super::topics::Topics;
use super::trust::Trust;
use super::will::WillParts;
use crate::datagram::Peer;
use crate::session::{End, Event, Loss, Request, SessionId};

/// The limit on datagrams that wait for logins, and the bytes that each login may hold beyond it.
const STRANGERS_BYTES_MAX: usize = 16 << 20;
const STRANGER_BYTES_GRANTED: usize = 1 << 10;
/// Messages with QoS 1 and 2 are not dropped for memory. From here on they end the connection, and stay in its session.
const INFLIGHT_BYTES_MAX: usize = 4 * GATEWAY_BYTES_MAX;

pub struct Device {
    pub peer: Peer,
    pub reach: Reach,
    pub client_id: Box<str>,
    pub state: State,
    /// Its memory, as the gateway has counted it.
    pub counted_bytes: u32,
    pub trust: Trust,
    /// Its login stands for a PINGREQ, and so gets no CONNACK.
    pub is_waking: bool,
    flags: Flags,
    keep_alive: u16,
    heard_at: Now,
    probe: Probe,
    topics: Topics,
    incoming: Incoming,
    outgoing: Option<Box<Outgoing>>,
    backlog: Option<Box<Backlog>>,
    will: Option<Box<WillParts>>,
}

/// The meaning of a device's `peer`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    Attached,
    /// Another device has spoken from there since.
    Displaced,
    /// The device stands for all senders of QoS -1 at that IP address, and gets nothing.
    Connectionless,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// `displaced` had the address before, and gets it back if the login fails.
    LoggingIn {
        displaced: Option<SessionId>,
    },
    /// The device has said nothing since its CONNACK, which may be lost.
    Accepted,
    Active,
    Asleep {
        seconds: u16,
    },
    Awake {
        seconds: u16,
    },
}

/// The Ping that asks the broker whether more waits for a device that is awake.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    None,
    Sent,
    /// A message has come since, and more may wait behind it.
    Outdated,
}

impl Device {
    pub fn new(
        peer: Peer,
        reach: Reach,
        handshake: Handshake,
        displaced: Option<SessionId>,
        now: Now,
    ) -> Device {
        Device {
            peer,
            reach,
            client_id: handshake.client_id,
            state: State::LoggingIn { displaced },
            counted_bytes: 0,
            trust: Trust::NEW,
            is_waking: handshake.is_wake_up,
            flags: handshake.flags,
            keep_alive: handshake.keep_alive,
            heard_at: now,
            probe: Probe::None,
            topics: Topics::default(),
            incoming: Incoming::default(),
            outgoing: None,
            backlog: None,
            will: handshake.will.and_then(WillParts::boxed),
        }
    }

    pub fn is_logging_in(&self) -> bool {
        matches!(self.state, State::LoggingIn { .. })
    }

    pub fn is_sleeper(&self) -> bool {
        matches!(self.state, State::Asleep { .. } | State::Awake { .. })
    }

    /// Returns whether a CONNECT only asks again for the CONNACK.
    pub fn is_repeated_by(&self, new: &Handshake) -> bool {
        self.state == State::Accepted
            && (self.flags, self.keep_alive, &self.client_id) == (new.flags, new.keep_alive, &new.client_id)
    }

    /// Answers a CONNECT without a new login.
    pub fn reconnect(&mut self, handshake: Handshake, io: &mut Io<'_>) {
        if handshake
            .will
            .is_some_and(|will| !io.fx.has_capacity(io.session) || self.set_will(will, io) != code::ACCEPTED)
        {
            return io.send(Packet::Connack { code: code::CONGESTION });
        }
        (self.flags, self.keep_alive) = (handshake.flags, handshake.keep_alive);
        // The device may have restarted, and then counts its messages anew.
        self.incoming.repeats = Repeats::default();
        self.accept(io);
    }

    pub fn accept(&mut self, io: &mut Io<'_>) {
        (self.state, self.heard_at) = (State::Accepted, io.now);
        self.topics.end_sleep(io);
        io.send(Packet::Connack { code: code::ACCEPTED });
        self.hurry();
    }

    /// Sends the datagrams that have waited for the disk. A sleep begins only with its answer.
    pub fn release(&mut self, held: &[Vec<u8>], io: &mut Io<'_>) {
        held.iter().filter_map(|datagram| Packet::decode(datagram)).for_each(|packet| io.send(packet));
        if let State::Asleep { .. } = self.state {
            self.heard_at = io.now;
        }
    }

    /// Sends an unanswered packet again without waiting for its timer.
    pub fn hurry(&mut self) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.hurry();
        }
    }

    pub fn receive(&mut self, packet: Packet<'_>, datagram: &[u8], io: &mut Io<'_>) -> Result<(), End> {
        io.trust.note_datagram(datagram.len());
        if self.state == State::Accepted {
            self.state = State::Active;
        }
        if !matches!(self.state, State::Asleep { .. }) {
            self.heard_at = io.now;
        }
        if let Packet::Regack { .. }
        | Packet::Puback { .. }
        | Packet::Pubrec { .. }
        | Packet::Pubcomp { .. } = packet
        {
            if !self.is_logging_in() {
                self.outgoing.get_or_insert_default().receive(packet, &mut self.topics, io);
            }
        } else if self.backlog.is_none() && self.is_ready_for(packet, io) {
            return self.serve(packet, io);
        } else if self.is_logging_in() {
            let fits = io.shared.stranger_bytes < STRANGERS_BYTES_MAX
                || io.bytes + datagram.len() <= STRANGER_BYTES_GRANTED;
            if !(fits && self.backlog.get_or_insert_default().push(datagram)) {
                tracing::debug!(peer = %self.peer.address(), "too many MQTT-SN datagrams wait for a login");
            }
        } else if !(io.may_grow(datagram.len()) && self.backlog.get_or_insert_default().push(datagram)) {
            incoming::shed(packet, &self.topics, io);
        }
        Ok(())
    }

    fn is_ready_for(&self, packet: Packet<'_>, io: &mut Io<'_>) -> bool {
        !self.is_logging_in()
            && !io.is_saving()
            && match packet {
                Packet::Pingreq { .. } => true,
                // Otherwise the next connection would begin with a PUBREL that the device does not expect.
                Packet::Disconnect { .. } if self.outgoing.as_deref().is_some_and(Outgoing::owes_pubcomp) => {
                    false
                }
                Packet::Disconnect { .. } => self.incoming.is_idle(),
                _ => !self.incoming.is_full() && io.fx.has_capacity(io.session),
            }
    }

    fn serve(&mut self, packet: Packet<'_>, io: &mut Io<'_>) -> Result<(), End> {
        match (packet, self.state) {
            // A NAT may have given the port of a sleeper to another device.
            (_, State::Asleep { .. }) if packet.needs_connection() => io.send(Packet::DISCONNECT),
            (Packet::Pingreq { client_id }, State::Asleep { seconds } | State::Awake { seconds }) => {
                if *client_text(client_id) == *self.client_id {
                    (self.state, self.heard_at) = (State::Awake { seconds }, io.now);
                    self.hurry();
                }
            }
            (Packet::Pingreq { .. }, _) => io.send(Packet::Pingresp),
            (Packet::Disconnect { sleep_seconds }, _) => {
                if let Some(seconds @ 1..) = sleep_seconds {
                    self.topics.note_sleep(seconds, self.will.as_deref(), io);
                }
                io.send(Packet::DISCONNECT);
                (self.state, self.heard_at) =
                    (State::Asleep { seconds: sleep_seconds.ok_or(End::Normal)? }, io.now);
            }
            (Packet::WillTopicUpd { flags, topic }, _) => {
                let payload = self.will.as_ref().and_then(|old| old.payload.clone());
                let will = flags.map(|flags| WillParts { flags, topic: topic.into(), payload });
                let code = self.set_will(will.unwrap_or_default(), io);
                io.send(Packet::WillTopicResp { code });
            }
            (Packet::WillMsgUpd { payload }, _) => {
                let old = self.will.as_deref().cloned().unwrap_or_default();
                let code = self.set_will(WillParts { payload: Some(payload.into()), ..old }, io);
                io.send(Packet::WillMsgResp { code });
            }
            // EMQ X 4.4 does not retain these either.
            (Packet::Publish { flags, topic_id, id, payload }, _) if self.reach == Reach::Connectionless => {
                let flags = flags.with(Flags::RETAIN, false);
                self.incoming.receive(Packet::Publish { flags, topic_id, id, payload }, &mut self.topics, io);
            }
            _ => self.incoming.receive(packet, &mut self.topics, io),
        }
        Ok(())
    }

    /// Returns the code for the device.
    fn set_will(&mut self, will: WillParts, io: &mut Io<'_>) -> u8 {
        if !will.is_valid(io.fx.zone()) {
            return code::NOT_SUPPORTED;
        }
        if will.bytes() > self.will.as_deref().map_or(0, WillParts::bytes) && !io.may_grow(will.bytes()) {
            return code::CONGESTION;
        }
        io.request(Request::SetWill(will.whole()));
        self.will = will.boxed();
        if let Some(sleep) = self.topics.sleep() {
            self.topics.note_sleep(sleep.seconds, self.will.as_deref(), io);
        }
        code::ACCEPTED
    }

    pub fn handle(&mut self, event: Event<'_>, io: &mut Io<'_>) -> Result<(), End> {
        match event {
            Event::Connected { session_present, .. } if self.is_waking => {
                return self.wake(session_present, io);
            }
            Event::Connected { session_present, .. } => return self.begin(session_present, io),
            // The node may subscribe for each of its clients.
            Event::Message(_) if self.reach == Reach::Connectionless => {}
            Event::Message(message) => {
                if message.qos > QoS::AtMostOnce {
                    if io.shared.bytes > INFLIGHT_BYTES_MAX
                        && !io.may_grow(message.topic.len() + message.payload.len())
                    {
                        return Err(End::Lost);
                    }
                    if self.probe == Probe::Sent {
                        self.probe = Probe::Outdated;
                    }
                }
                self.deliver(&message, io)?;
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                self.outgoing.get_or_insert_default().release(packet_id, io)
            }
            Event::Ack { kind: AckKind::Puback | AckKind::Pubrec, .. } => {
                self.incoming.handle(event, &mut self.topics, io);
                // The held messages must leave before a DISCONNECT in the backlog is served.
                self.end_hold(io)?;
            }
            Event::Pong => {
                let probe = std::mem::replace(&mut self.probe, Probe::None);
                if let (Probe::Sent, State::Awake { seconds }, None) = (probe, self.state, &self.outgoing) {
                    io.send(Packet::Pingresp);
                    (self.state, self.heard_at) = (State::Asleep { seconds }, io.now);
                }
            }
            _ => self.incoming.handle(event, &mut self.topics, io),
        }
        Ok(())
    }

    fn deliver(&mut self, message: &Publish<'_>, io: &mut Io<'_>) -> Result<(), End> {
        // In EMQ X 4.4 a PUBACK precedes the echo of its message and any reply. Blocking firmware relies on that.
        if self.incoming.awaits_confirmation() {
            if outgoing::has_memory_for(message, io) {
                let outgoing = self.outgoing.get_or_insert_default();
                outgoing.push(message, io);
                outgoing.hold(io);
                return Ok(());
            }
            self.end_hold(io)?;
        }
        let is_next = self.is_listening(io) && !self.outgoing.as_deref().is_some_and(Outgoing::is_blocked);
        if !(is_next && outgoing::send_at_once(message, &self.topics, io)) {
            self.outgoing.get_or_insert_default().push(message, io);
        }
        Ok(())
    }

    /// Sends the messages that have waited for a confirmation.
    fn end_hold(&mut self, io: &mut Io<'_>) -> Result<(), End> {
        let Some(outgoing) = &mut self.outgoing else { return Ok(()) };
        outgoing.proceed();
        self.flush(io)
    }

    fn flush(&mut self, io: &mut Io<'_>) -> Result<(), End> {
        if self.is_listening(io)
            && let Some(outgoing) = &mut self.outgoing
        {
            let pace = if let State::Awake { .. } = self.state { Pace::InBatches } else { Pace::AtOnce };
            outgoing.flush(pace, &mut self.topics, io)?;
        }
        Ok(())
    }

    fn begin(&mut self, session_present: bool, io: &mut Io<'_>) -> Result<(), End> {
        self.topics = if self.flags.has(Flags::CLEAN) || self.client_id.is_empty() {
            Topics::clean(&self.client_id, io)
        } else {
            Topics::load(&self.client_id, session_present, io)
        };
        if self.reach != Reach::Connectionless && !io.may_grow(0) {
            io.shared.storage.forget(io.session);
            io.send(Packet::Connack { code: code::CONGESTION });
            return Err(End::Normal);
        }
        self.outgoing = io.shared.settings.subs_resume.then(|| Box::new(Outgoing::resuming(&self.topics)));
        self.accept(io);
        if self.backlog.is_some() {
            self.state = State::Active;
        }
        Ok(())
    }

    /// Goes on with a sleep that has begun at another node, or before a restart.
    fn wake(&mut self, session_present: bool, io: &mut Io<'_>) -> Result<(), End> {
        if session_present {
            self.topics = Topics::load(&self.client_id, true, io);
        }
        let Some(sleep) = self.topics.sleep().filter(|_| io.may_grow(0)) else {
            io.send(Packet::DISCONNECT);
            return Err(if session_present { End::Normal } else { End::Unwanted });
        };
        (self.state, self.heard_at) = (State::Awake { seconds: sleep.seconds }, io.now);
        Ok(())
    }

    /// Does all that has become possible or due. Returns the time for the next call.
    pub fn advance(&mut self, io: &mut Io<'_>) -> Result<Option<Now>, End> {
        while self
            .backlog
            .as_deref()
            .and_then(Backlog::first)
            .and_then(Packet::decode)
            .is_some_and(|next| self.is_ready_for(next, io))
            && let Some(datagram) = self.backlog.as_deref_mut().and_then(Backlog::pop)
            && let Some(packet) = Packet::decode(&datagram)
        {
            self.serve(packet, io)?;
        }
        self.backlog.take_if(|backlog| backlog.first().is_none());
        let deadline = self.deadline(io);
        if let Some((_, end)) = deadline.filter(|(at, _)| *at <= io.now) {
            return Err(end);
        }
        let is_awake = matches!(self.state, State::Awake { .. });
        self.flush(io)?;
        self.outgoing.take_if(|outgoing| outgoing.is_idle());
        if is_awake && self.outgoing.is_none() && self.probe == Probe::None {
            io.request(Request::Ping);
            self.probe = Probe::Sent;
        }
        io.shared.storage.save(io.session, &self.client_id, || self.topics.encode());
        self.incoming.repeats.expire(io.now);
        let retry_at = self.outgoing.as_deref().filter(|_| self.is_listening(io)).and_then(Outgoing::wake_at);
        Ok([deadline.map(|(at, _)| at), retry_at, self.incoming.repeats.wake_at(io.now)]
            .into_iter()
            .flatten()
            .min())
    }

    /// Messages also wait for a SUBACK, which tells the device their topic id.
    fn is_listening(&self, io: &Io<'_>) -> bool {
        self.reach == Reach::Attached
            && !matches!(self.state, State::Asleep { .. })
            && !self.incoming.awaits_suback()
            && !io.is_saving()
    }

    /// The time at which silence ends the session.
    fn deadline(&self, io: &Io<'_>) -> Option<(Now, End)> {
        let (ms, end) = match self.state {
            State::LoggingIn { .. } => return None,
            State::Asleep { .. } if io.is_saving() => return None,
            State::Asleep { seconds } => (sleep::limit_ms(seconds), End::Overslept),
            State::Awake { seconds } => (sleep::limit_ms(seconds).max(2 * io.retry_ms()), End::Overslept),
            _ if self.reach == Reach::Connectionless && self.backlog.is_none() => {
                (io.shared.settings.idle_timeout.as_millis() as u64, End::Normal)
            }
            _ if self.keep_alive == 0 => return None,
            _ => (
                (f64::from(self.keep_alive) * 2_000.0 * io.fx.zone().keepalive_backoff) as u64,
                End::TimedOut,
            ),
        };
        Some((self.heard_at.plus(ms), end))
    }

    /// Reports the messages that end with the connection, and closes that.
    pub fn close(&mut self, end: End, io: &mut Io<'_>) {
        io.shared.storage.forget(io.session);
        if end == End::Lost {
            io.send(Packet::DISCONNECT);
        }
        io.peer = None;
        while self.outgoing.as_mut().is_some_and(|outgoing| outgoing.drop_oldest(Loss::Expired, io)) {}
        while !self.is_logging_in()
            && let Some(datagram) = self.backlog.as_deref_mut().and_then(Backlog::pop)
            && let Some(packet) = Packet::decode(&datagram)
        {
            incoming::shed(packet, &self.topics, io);
        }
        io.fx.close(io.session, end);
    }

    /// The memory whose size the device or its messages decide.
    pub fn bytes(&self) -> usize {
        self.client_id.len()
            + self.topics.bytes()
            + self.incoming.repeats.bytes()
            + self.outgoing.as_deref().map_or(0, Outgoing::bytes)
            + self.backlog.as_deref().map_or(0, Backlog::bytes)
            + self.will.as_deref().map_or(0, WillParts::bytes)
    }
}
