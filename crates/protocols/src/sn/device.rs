//! One device with its session: login, sleep (§6.14), supervision, and the order of its requests.

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, QoS, tenant};

use super::backlog::Backlog;
use super::handshakes::Handshake;
use super::incoming::{self, IncomingRequests};
use super::io::{DeviceIo, GATEWAY_BYTES_MAX};
use super::outgoing::{self, OutgoingMessages, SendPace};
use super::packet::{Flags, Packet, client_id_text, code};
use super::repeats::DuplicateDetector;
use super::sleep;
use super::topics::TopicIdTable;
use super::trust::AddressVerification;
use super::will::WillParts;
use crate::datagram::Peer;
use crate::session::{EndReason, Event, LossReason, Request, SessionId};

/// Maximum total bytes of the datagrams that wait for pending logins. Each login may use `UNVERIFIED_BYTES_GRANTED` even
/// when this limit is reached.
const UNVERIFIED_BYTES_MAX: usize = 16 << 20;
const UNVERIFIED_BYTES_GRANTED: usize = 1 << 10;
/// If the gateway uses more memory than this, a new QoS 1 or 2 message closes the device's connection. The message is not
/// dropped, but stays in the session.
const INFLIGHT_BYTES_MAX: usize = 4 * GATEWAY_BYTES_MAX;

pub struct Device {
    pub peer: Peer,
    pub reach: Reachability,
    /// The client id as the cluster stores it. The login qualifies it for the device of a tenant.
    pub client_id: Box<str>,
    pub state: State,
    /// The memory of the device in bytes, as it is included in the gateway's total.
    pub counted_bytes: u32,
    pub trust: AddressVerification,
    /// True if the login was started by a PINGREQ of a sleeping device, and so gets no CONNACK.
    pub is_waking: bool,
    flags: Flags,
    keep_alive: u16,
    heard_at: Now,
    probe: PendingMessagesProbe,
    topics: TopicIdTable,
    incoming: IncomingRequests,
    outgoing: Option<Box<OutgoingMessages>>,
    backlog: Option<Box<Backlog>>,
    will: Option<Box<WillParts>>,
}

/// Says whether a device can be reached at the address in its `peer` field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reachability {
    Attached,
    /// Another device has taken over the address of this device.
    Displaced,
    /// A pseudo-device that stands for all senders of QoS -1 messages at one IP address. Nothing is sent to it.
    Connectionless,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The login is pending. `displaced` is the previous owner of the address, which gets it back if the login fails.
    LoggingIn {
        displaced: Option<SessionId>,
    },
    /// The device has sent nothing since its CONNACK, which may have been lost.
    Accepted,
    Active,
    Asleep {
        seconds: u16,
    },
    Awake {
        seconds: u16,
    },
}

impl State {
    /// The announced duration of the sleep; 0 if the device is no sleeper.
    fn sleep_secs(self) -> u16 {
        if let State::Asleep { seconds } | State::Awake { seconds } = self { seconds } else { 0 }
    }
}

/// The state of the Ping that checks whether the broker has more messages for a device that has woken up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingMessagesProbe {
    None,
    Sent,
    /// A message has arrived since the Ping was sent to the broker, so more messages may be queued there.
    Outdated,
}

impl Device {
    pub fn new(
        peer: Peer,
        reach: Reachability,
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
            trust: AddressVerification::NEW,
            is_waking: handshake.is_wake_up,
            flags: handshake.flags,
            keep_alive: handshake.keep_alive,
            heard_at: now,
            probe: PendingMessagesProbe::None,
            topics: TopicIdTable::default(),
            incoming: IncomingRequests::default(),
            outgoing: None,
            backlog: None,
            will: handshake.will.and_then(WillParts::boxed_unless_empty),
        }
    }

    /// The client id that the device sends.
    pub fn own_id(&self) -> &str {
        tenant::device_name(&self.client_id)
    }

    /// Qualifies the client id if the mount point of the login is that of a tenant.
    pub fn enter_tenant(&mut self, mountpoint: &str) {
        if let Some(name) = tenant::of(mountpoint).filter(|_| !self.client_id.is_empty()) {
            self.client_id = tenant::qualify(name, &self.client_id).into();
        }
    }

    pub fn is_logging_in(&self) -> bool {
        matches!(self.state, State::LoggingIn { .. })
    }

    pub fn is_in_sleep_mode(&self) -> bool {
        matches!(self.state, State::Asleep { .. } | State::Awake { .. })
    }

    /// Returns whether a CONNECT is only a retransmission, sent because the CONNACK was lost.
    pub fn is_repeated_connect(&self, new: &Handshake) -> bool {
        self.state == State::Accepted
            && (self.flags, self.keep_alive, self.own_id()) == (new.flags, new.keep_alive, &*new.client_id)
    }

    /// Answers a CONNECT without a new login.
    pub fn reconnect_without_login(&mut self, handshake: Handshake, io: &mut DeviceIo<'_>) {
        if handshake
            .will
            .is_some_and(|will| !io.fx.has_capacity(io.session) || self.set_will(will, io) != code::ACCEPTED)
        {
            return io.send(Packet::Connack { code: code::CONGESTION });
        }
        (self.flags, self.keep_alive) = (handshake.flags, handshake.keep_alive);
        // The device may have restarted, and then reuses its message ids.
        self.incoming.repeats = DuplicateDetector::default();
        self.accept_connect(io);
    }

    pub fn accept_connect(&mut self, io: &mut DeviceIo<'_>) {
        (self.state, self.heard_at) = (State::Accepted, io.now);
        self.topics.end_sleep(io);
        io.send(Packet::Connack { code: code::ACCEPTED });
        self.retransmit_now();
    }

    /// Sends the datagrams that have waited for a write to disk. A sleep period starts only when its confirmation is sent.
    pub fn send_withheld_datagrams(&mut self, held: &[Vec<u8>], io: &mut DeviceIo<'_>) {
        held.iter().filter_map(|datagram| Packet::decode(datagram)).for_each(|packet| io.send(packet));
        if let State::Asleep { .. } = self.state {
            self.heard_at = io.now;
        }
    }

    /// Sends an unanswered packet again without waiting for its timer.
    pub fn retransmit_now(&mut self) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.retransmit_now();
        }
    }

    pub fn receive(&mut self, packet: Packet<'_>, datagram: &[u8], io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        io.trust.credit_received_datagram(datagram.len());
        if self.state == State::Accepted {
            self.state = State::Active;
        }
        if !matches!(self.state, State::Asleep { .. }) {
            self.heard_at = io.now;
        }
        if let Packet::Regack { .. } | Packet::Puback { .. } | Packet::Pubrec { .. } | Packet::Pubcomp { .. } = packet {
            if !self.is_logging_in() {
                self.outgoing.get_or_insert_default().receive(packet, &mut self.topics, io);
            }
        } else if self.backlog.is_none() && self.is_ready_for(packet, io) {
            return self.handle_packet(packet, io);
        } else if self.is_logging_in() {
            let fits = io.shared.unverified_bytes < UNVERIFIED_BYTES_MAX
                || io.bytes + datagram.len() <= UNVERIFIED_BYTES_GRANTED;
            if !(fits && self.backlog.get_or_insert_default().push(datagram)) {
                tracing::debug!(peer = %self.peer.address(), "too many MQTT-SN datagrams wait for a login");
            }
        } else if !(io.has_memory_for(datagram.len()) && self.backlog.get_or_insert_default().push(datagram)) {
            incoming::refuse_congested(packet, &self.topics, io);
        }
        Ok(())
    }

    fn is_ready_for(&self, packet: Packet<'_>, io: &mut DeviceIo<'_>) -> bool {
        !self.is_logging_in()
            && !io.is_saving()
            && match packet {
                Packet::Pingreq { .. } => true,
                // A DISCONNECT waits for the broker's PUBREL. Otherwise the next connection would begin with that PUBREL.
                Packet::Disconnect { .. }
                    if self.outgoing.as_deref().is_some_and(OutgoingMessages::awaits_broker_pubrel) =>
                {
                    false
                }
                Packet::Disconnect { .. } => self.incoming.is_idle(),
                _ => !self.incoming.is_full() && io.fx.has_capacity(io.session),
            }
    }

    fn handle_packet(&mut self, packet: Packet<'_>, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        match (packet, self.state) {
            // A NAT may have given the port of a sleeping device to another device.
            (_, State::Asleep { .. }) if packet.needs_connection() => io.send(Packet::DISCONNECT),
            (Packet::Pingreq { client_id }, State::Asleep { seconds } | State::Awake { seconds }) => {
                if *client_id_text(client_id) == *self.own_id() {
                    (self.state, self.heard_at) = (State::Awake { seconds }, io.now);
                    self.retransmit_now();
                }
            }
            (Packet::Pingreq { .. }, _) => io.send(Packet::Pingresp),
            (Packet::Disconnect { sleep_seconds }, _) => {
                if let Some(seconds @ 1..) = sleep_seconds {
                    self.topics.record_sleep(seconds, self.will.as_deref(), io);
                }
                io.send(Packet::DISCONNECT);
                (self.state, self.heard_at) =
                    (State::Asleep { seconds: sleep_seconds.ok_or(EndReason::Normal)? }, io.now);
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
            // QoS -1 messages are not retained, as in EMQ X 4.4.
            (Packet::Publish { flags, topic_id, id, payload }, _) if self.reach == Reachability::Connectionless => {
                let flags = flags.with(Flags::RETAIN, false);
                self.incoming.receive(Packet::Publish { flags, topic_id, id, payload }, &mut self.topics, io);
            }
            _ => self.incoming.receive(packet, &mut self.topics, io),
        }
        Ok(())
    }

    /// Replaces the will, and returns the MQTT-SN return code for the device.
    fn set_will(&mut self, will: WillParts, io: &mut DeviceIo<'_>) -> u8 {
        if !will.is_valid(io.fx.zone()) {
            return code::NOT_SUPPORTED;
        }
        if will.bytes() > self.will.as_deref().map_or(0, WillParts::bytes) && !io.has_memory_for(will.bytes()) {
            return code::CONGESTION;
        }
        io.request(Request::SetWill(will.will_if_complete()));
        self.will = will.boxed_unless_empty();
        if let Some(sleep) = self.topics.last_sleep() {
            self.topics.record_sleep(sleep.seconds, self.will.as_deref(), io);
        }
        code::ACCEPTED
    }

    pub fn handle(&mut self, event: Event<'_>, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        match event {
            Event::Connected { session_present, .. } if self.is_waking => {
                return self.resume_sleeping_session(session_present, io);
            }
            Event::Connected { session_present, .. } => return self.start_session(session_present, io),
            // The node may add subscriptions for each of its clients, but nothing can be sent to senders of QoS -1.
            Event::Message(_) if self.reach == Reachability::Connectionless => {}
            Event::Message(message) => {
                if message.qos > QoS::AtMostOnce {
                    if io.shared.bytes > INFLIGHT_BYTES_MAX
                        && !io.has_memory_for(message.topic.len() + message.payload.len())
                    {
                        return Err(EndReason::Lost);
                    }
                    if self.probe == PendingMessagesProbe::Sent {
                        self.probe = PendingMessagesProbe::Outdated;
                    }
                }
                self.deliver(&message, io)?;
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                self.outgoing.get_or_insert_default().handle_broker_pubrel(packet_id, io)
            }
            Event::Ack { kind: AckKind::Puback | AckKind::Pubrec, .. } => {
                self.incoming.handle(event, &mut self.topics, io);
                // Messages that waited for this acknowledgement must be sent before a DISCONNECT in the backlog is handled.
                self.release_held_messages(io)?;
            }
            Event::Pong => {
                let probe = std::mem::replace(&mut self.probe, PendingMessagesProbe::None);
                if let (PendingMessagesProbe::Sent, State::Awake { seconds }, None) =
                    (probe, self.state, &self.outgoing)
                {
                    io.send(Packet::Pingresp);
                    (self.state, self.heard_at) = (State::Asleep { seconds }, io.now);
                }
            }
            _ => self.incoming.handle(event, &mut self.topics, io),
        }
        Ok(())
    }

    fn deliver(&mut self, message: &Publish<'_>, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        // Messages wait for the PUBACK of the device's own PUBLISH, as in EMQ X 4.4. Blocking firmware relies on that.
        if self.incoming.awaits_publish_ack() {
            if outgoing::has_memory_for(message, io) {
                let outgoing = self.outgoing.get_or_insert_default();
                outgoing.push(message, io);
                outgoing.pause_for_ack(io);
                return Ok(());
            }
            self.release_held_messages(io)?;
        }
        let is_next =
            self.can_receive_messages(io) && !self.outgoing.as_deref().is_some_and(OutgoingMessages::is_blocked);
        if !(is_next && outgoing::try_send_directly(message, &self.topics, io)) {
            self.outgoing.get_or_insert_default().push(message, io);
        }
        Ok(())
    }

    /// Sends the outgoing messages that have waited for the acknowledgement of the device's own PUBLISH.
    fn release_held_messages(&mut self, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        let Some(outgoing) = &mut self.outgoing else { return Ok(()) };
        outgoing.end_pause();
        self.flush(io)
    }

    fn flush(&mut self, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        if self.can_receive_messages(io)
            && let Some(outgoing) = &mut self.outgoing
        {
            let pace = if let State::Awake { .. } = self.state { SendPace::InBatches } else { SendPace::AtOnce };
            outgoing.flush(pace, &mut self.topics, io)?;
        }
        Ok(())
    }

    fn start_session(&mut self, session_present: bool, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        self.topics = if self.flags.has(Flags::CLEAN) || self.client_id.is_empty() {
            TopicIdTable::for_clean_session(&self.client_id, io)
        } else {
            TopicIdTable::load(&self.client_id, session_present, io)
        };
        if self.reach != Reachability::Connectionless && !io.has_memory_for(0) {
            io.shared.storage.forget(io.session);
            io.send(Packet::Connack { code: code::CONGESTION });
            return Err(EndReason::Normal);
        }
        self.outgoing =
            io.shared.settings.subs_resume.then(|| Box::new(OutgoingMessages::for_subs_resume(&self.topics)));
        self.accept_connect(io);
        if self.backlog.is_some() {
            self.state = State::Active;
        }
        Ok(())
    }

    /// Resumes the session of a device that went to sleep on another node, or before a restart.
    fn resume_sleeping_session(&mut self, session_present: bool, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        if session_present {
            self.topics = TopicIdTable::load(&self.client_id, true, io);
        }
        let Some(sleep) = self.topics.last_sleep().filter(|_| io.has_memory_for(0)) else {
            io.send(Packet::DISCONNECT);
            return Err(if session_present { EndReason::Normal } else { EndReason::Unwanted });
        };
        (self.state, self.heard_at) = (State::Awake { seconds: sleep.seconds }, io.now);
        if self.will.is_none()
            && sleep.will.is_valid(io.fx.zone())
            && let Some(will) = sleep.will.boxed_unless_empty()
        {
            io.request(Request::SetWill(will.will_if_complete()));
            self.will = Some(will);
        }
        Ok(())
    }

    /// Handles waiting datagrams, checks timeouts and sends queued messages. Returns the time for the next call. `before`
    /// is the state before the latest input.
    pub fn advance(&mut self, before: State, io: &mut DeviceIo<'_>) -> Result<Option<Now>, EndReason> {
        while self
            .backlog
            .as_deref()
            .and_then(Backlog::first)
            .and_then(Packet::decode)
            .is_some_and(|next| self.is_ready_for(next, io))
            && let Some(datagram) = self.backlog.as_deref_mut().and_then(Backlog::pop)
            && let Some(packet) = Packet::decode(&datagram)
        {
            self.handle_packet(packet, io)?;
        }
        self.backlog.take_if(|backlog| backlog.first().is_none());
        let deadline = self.deadline(io);
        if let Some((_, end)) = deadline.filter(|(at, _)| *at <= io.now) {
            return Err(end);
        }
        let is_awake = matches!(self.state, State::Awake { .. });
        sleep::update_expiry(before.sleep_secs(), self.state.sleep_secs(), io);
        self.flush(io)?;
        self.outgoing.take_if(|outgoing| outgoing.is_idle());
        if is_awake && self.outgoing.is_none() && self.probe == PendingMessagesProbe::None {
            io.request(Request::Ping);
            self.probe = PendingMessagesProbe::Sent;
        }
        io.shared.storage.save(io.session, &self.client_id, || self.topics.encode());
        self.incoming.repeats.expire(io.now);
        let retry_at =
            self.outgoing.as_deref().filter(|_| self.can_receive_messages(io)).and_then(OutgoingMessages::wake_at);
        Ok([deadline.map(|(at, _)| at), retry_at, self.incoming.repeats.wake_at(io.now)].into_iter().flatten().min())
    }

    /// Returns whether messages may be sent to the device now. They also wait for a SUBACK, which tells the device their
    /// topic id.
    fn can_receive_messages(&self, io: &DeviceIo<'_>) -> bool {
        self.reach == Reachability::Attached
            && !matches!(self.state, State::Asleep { .. })
            && !self.incoming.awaits_suback()
            && !io.is_saving()
    }

    /// The time at which the session ends if the device sends nothing, and the reason for that end.
    fn deadline(&self, io: &DeviceIo<'_>) -> Option<(Now, EndReason)> {
        let (ms, end) = match self.state {
            State::LoggingIn { .. } => return None,
            State::Asleep { .. } if io.is_saving() => return None,
            State::Asleep { seconds } => (sleep::timeout_ms(seconds), EndReason::Overslept),
            State::Awake { seconds } => (sleep::timeout_ms(seconds).max(2 * io.retry_ms()), EndReason::Overslept),
            _ if self.reach == Reachability::Connectionless && self.backlog.is_none() => {
                (io.shared.settings.idle_timeout.as_millis() as u64, EndReason::Normal)
            }
            _ if self.keep_alive == 0 => return None,
            _ => ((f64::from(self.keep_alive) * 2_000.0 * io.fx.zone().keepalive_backoff) as u64, EndReason::TimedOut),
        };
        Some((self.heard_at.plus(ms), end))
    }

    /// Closes the connection, and reports the messages that are lost with it. `before`: see [`Device::advance`].
    pub fn close(&mut self, end: EndReason, before: State, io: &mut DeviceIo<'_>) {
        io.shared.storage.forget(io.session);
        if end == EndReason::Lost {
            io.send(Packet::DISCONNECT);
        }
        io.peer = None;
        self.drop_qos0(io);
        while !self.is_logging_in()
            && let Some(datagram) = self.backlog.as_deref_mut().and_then(Backlog::pop)
            && let Some(packet) = Packet::decode(&datagram)
        {
            incoming::refuse_congested(packet, &self.topics, io);
        }
        if end != EndReason::Lost {
            sleep::update_expiry(before.sleep_secs(), 0, io);
        }
        io.fx.close(io.session, end);
    }

    /// Reports the waiting QoS 0 messages as dropped. The session has the others.
    pub fn drop_qos0(&mut self, io: &mut DeviceIo<'_>) {
        while self.outgoing.as_mut().is_some_and(|outgoing| outgoing.drop_oldest_qos0(LossReason::Expired, io)) {}
    }

    /// The bytes of variable-size memory that the device and its messages use.
    pub fn bytes(&self) -> usize {
        self.client_id.len()
            + self.topics.bytes()
            + self.incoming.repeats.bytes()
            + self.outgoing.as_deref().map_or(0, OutgoingMessages::bytes)
            + self.backlog.as_deref().map_or(0, Backlog::bytes)
            + self.will.as_deref().map_or(0, WillParts::bytes)
    }
}
