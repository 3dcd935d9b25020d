//! The protocol state of a client: packets in, packets out, and the timers. It outlives its connections.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::codec::announced_bytes;
use mqtt::packet::{AckKind, Connack, Publish, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe, kind};
use mqtt::{Epoch, Frame, FrameError, Now, Packet, Properties, Property, QoS, Reason};

use super::drain::DrainDetector;
use super::identifiers::{filter_from_identifier, identifier_for_filter};
use super::incoming::IncomingQueue;
use super::options::{DesiredSubscriptions, Limits, Options, Subscriptions, reason_text};
use super::outgoing::{MESSAGE_ID_MAX, Outcomes, OutgoingBatch, is_throttle};

/// Maximum size of an incoming packet. A larger PUBLISH is skipped, and any other larger packet ends the connection.
pub(super) const PACKET_BYTES_MAX: usize = 32 << 20;
/// Maximum length of a PUBLISH up to the end of its packet identifier.
const HEAD_BYTES_MAX: usize = 5 + 2 + 65_535 + 2;
/// Maximum number of bytes of unsent acknowledgements. At this limit the client stops reading from the broker.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Maximum number of subscription changes in flight. With a slow broker, more would delay the acknowledgements of messages.
const CHANGES_MAX: usize = 256;
/// The UNSUBSCRIBE before a renewed subscription has the packet identifier of its SUBSCRIBE plus this number.
const RENEWAL_OFFSET: u16 = CHANGES_MAX as u16;

/// The broker's answer for each subscribed filter: `Ok`, or the reason why it was refused.
pub type SubscribeResults = BTreeMap<String, Result<(), String>>;

/// The end of a connection, with its cause.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DisconnectCause {
    /// The broker has closed the connection, or has answered only pings. A message in flight may be the cause.
    ByBroker(String),
    Other(String),
}

impl From<Reason> for DisconnectCause {
    fn from(reason: Reason) -> DisconnectCause {
        DisconnectCause::Other(format!("the broker has sent an invalid packet: {}", reason.name()))
    }
}

pub(super) struct Session {
    pub outgoing: OutgoingBatch,
    pub incoming: IncomingQueue,
    pub drain: DrainDetector,
    pub limits: Limits,
    /// Bytes for the socket.
    pub out: Vec<u8>,
    answer_ms: u64,
    /// The subscriptions that the broker may have.
    subscribed: Subscriptions,
    /// The filters left by an earlier client that have already been added to `subscribed`.
    former: BTreeSet<String>,
    /// The filters that the broker may still have with the options of an earlier client.
    outdated: BTreeSet<String>,
    removes_strays: bool,
    conn: ConnectionState,
}

/// The state that ends with a connection.
#[derive(Default)]
struct ConnectionState {
    /// Changes of subscriptions that are not sent yet; `None` unsubscribes.
    changes: BTreeMap<String, Option<SubscriptionOptions>>,
    /// The filters of the changes in flight, by packet identifier.
    requests: BTreeMap<u16, String>,
    grants: SubscribeResults,
    has_new_grants: bool,
    /// Bytes of a large packet that are still to be discarded.
    skipping: usize,
    /// Number of bytes in `out` that are acknowledgements.
    answer_bytes: usize,
    last_ping: Now,
    /// While a ping is unanswered: the time of the broker's last sign of life.
    pinged: Option<Now>,
    /// True if the outcomes of the batch wait for the answer to a ping.
    holds_outcomes: bool,
    /// While any other answer is outstanding: the time of the last progress.
    waiting: Option<Now>,
    /// The time at which the pace allows the next message.
    paused_until: Option<Now>,
}

impl Session {
    pub fn new(options: &Options, answer_ms: u64, random: u16) -> Session {
        Session {
            outgoing: OutgoingBatch::new(random),
            incoming: IncomingQueue::new(options),
            drain: DrainDetector::default(),
            limits: Limits::new(options, Properties::NONE),
            out: Vec::new(),
            answer_ms,
            subscribed: Subscriptions::new(),
            former: BTreeSet::new(),
            outdated: BTreeSet::new(),
            removes_strays: false,
            conn: ConnectionState::default(),
        }
    }

    pub fn on_connected(&mut self, options: &Options, connack: &Connack<'_>, now: Now) {
        self.limits = Limits::new(options, connack.properties);
        (self.conn, self.out) = (ConnectionState { last_ping: now, ..ConnectionState::default() }, Vec::new());
        self.drain.on_connected();
        if !connack.session_present {
            self.outgoing.forget_session();
            self.incoming.forget_session();
        }
    }

    /// Queues the changes between the desired subscriptions and those that the broker has confirmed on this connection.
    pub fn subscribe(&mut self, desired: &DesiredSubscriptions) {
        let DesiredSubscriptions { subscriptions: wanted, former, are_former_outdated, removes_strays } = desired;
        for filter in former.difference(&self.former) {
            self.subscribed.entry(filter.clone()).or_default();
            if *are_former_outdated {
                self.outdated.insert(filter.clone());
                self.conn.grants.remove(filter);
            }
        }
        (self.former, self.removes_strays) = (former.clone(), *removes_strays);
        let conn = &mut self.conn;
        conn.grants.retain(|filter, grant| grant.is_ok() && wanted.get(filter) == self.subscribed.get(filter));
        let gone = self.subscribed.keys().filter(|filter| !wanted.contains_key(*filter));
        let new = wanted.keys().filter(|filter| !conn.grants.contains_key(*filter));
        conn.changes = gone.chain(new).map(|filter| (filter.clone(), wanted.get(filter).copied())).collect();
        conn.has_new_grants = true;
    }

    fn is_subscribing(&self) -> bool {
        !self.conn.changes.is_empty() || !self.conn.requests.is_empty()
    }

    /// Returns the subscription results once after each [`Session::subscribe`], when all have arrived.
    pub fn take_subscribe_results(&mut self) -> Option<SubscribeResults> {
        (!self.is_subscribing() && std::mem::take(&mut self.conn.has_new_grants)).then(|| self.conn.grants.clone())
    }

    /// True if the consumer has received all messages that the broker held at [`DrainDetector::begin`].
    pub fn has_drained(&self) -> bool {
        self.drain.is_drain_confirmed() && self.incoming.is_empty()
    }

    pub fn wants_input(&self) -> bool {
        !self.incoming.is_full() && self.conn.answer_bytes < ANSWER_BYTES_MAX
    }

    /// Handles the complete packets, and returns the number of bytes consumed.
    pub fn receive(&mut self, input: &[u8], now: Now, epoch: Epoch) -> Result<usize, DisconnectCause> {
        self.conn.pinged = self.conn.pinged.and(Some(now));
        let (mut rest, before) = (input, self.out.len());
        loop {
            let skipped = self.conn.skipping.min(rest.len());
            (rest, self.conn.skipping) = (&rest[skipped..], self.conn.skipping - skipped);
            match mqtt::frame_for_version(self.limits.version, rest, PACKET_BYTES_MAX) {
                Ok(None) => break,
                Ok(Some(frame)) => {
                    self.handle_packet(&frame, now, epoch)?;
                    rest = &rest[frame.length..];
                }
                Err(FrameError(Reason::PacketTooLarge)) if rest[0] >> 4 == kind::PUBLISH => {
                    let Some(bytes) = announced_bytes(rest).filter(|_| rest.len() >= HEAD_BYTES_MAX) else {
                        break;
                    };
                    let topic = self.incoming.skip_oversized(rest)?;
                    tracing::error!(topic, bytes, "a message of another broker is too large, and is dropped");
                    self.conn.skipping = bytes;
                }
                Err(FrameError(reason)) => return Err(reason.into()),
            }
        }
        self.conn.answer_bytes += self.out.len() - before;
        Ok(input.len() - rest.len())
    }

    fn handle_packet(&mut self, frame: &Frame<'_>, now: Now, epoch: Epoch) -> Result<(), DisconnectCause> {
        let version = self.limits.version;
        // Reason codes are read without the codec, because brokers send some that the standard does not allow in the packet.
        let (frame, code) = match (frame.kind, frame.body) {
            (kind::PUBACK..=kind::PUBCOMP, [_, _, code, ..]) => (Frame { body: &frame.body[..2], ..*frame }, *code),
            (kind::DISCONNECT, body) => {
                let code = body.first().copied().unwrap_or_default();
                if Reason::from_code(code).is_some_and(is_throttle) {
                    self.outgoing.slow_down();
                }
                return Err(disconnect_cause(code));
            }
            _ => (*frame, 0),
        };
        match Packet::decode(version, &frame)? {
            Packet::Publish(packet) => {
                self.incoming.receive(&packet, epoch)?;
                self.unsubscribe_unknown_filters(&packet);
                if packet.qos > QoS::AtMostOnce {
                    self.drain.record_inflight_message();
                }
            }
            Packet::Ack(ack) if ack.kind == AckKind::Pubrel => {
                self.incoming.handle_pubrel(ack.packet_id, version, &mut self.out)
            }
            Packet::Ack(ack) => {
                if self.outgoing.handle_ack(ack.kind, (ack.packet_id, code), version, now, &mut self.out) {
                    self.conn.waiting = None;
                }
            }
            Packet::Suback(suback) => {
                let (filter, code) =
                    (self.take_answered_filter(suback.packet_id)?, *suback.codes.first().ok_or(Reason::ProtocolError)?);
                let refusal = || format!("the broker has refused the subscription {filter}: {}", reason_text(code));
                self.conn.grants.insert(filter.clone(), (code < 0x80).then_some(()).ok_or_else(refusal));
            }
            Packet::Unsuback(unsuback) => {
                let filter = self.take_answered_filter(unsuback.packet_id)?;
                self.outdated.remove(&filter);
                if unsuback.packet_id <= MESSAGE_ID_MAX + RENEWAL_OFFSET {
                    self.subscribed.remove(&filter);
                    self.conn.grants.remove(&filter);
                }
            }
            Packet::Pingresp => {
                self.conn.pinged = None;
                self.drain.record_ping_response();
            }
            _ => return Err(Reason::ProtocolError.into()),
        }
        Ok(())
    }

    /// Unsubscribes the unknown filters through which a message has arrived. An earlier client has left them in the session.
    fn unsubscribe_unknown_filters(&mut self, packet: &Publish<'_>) {
        for property in packet.properties.iter().filter(|_| self.removes_strays) {
            if let Property::SubscriptionId(identifier) = property
                && let Some(filter) = filter_from_identifier(identifier, packet.topic)
                && !self.subscribed.contains_key(&filter)
                && self.conn.changes.len() < CHANGES_MAX
            {
                self.conn.changes.entry(filter).or_insert(None);
            }
        }
    }

    fn take_answered_filter(&mut self, id: u16) -> Result<String, Reason> {
        self.conn.waiting = None;
        self.conn.requests.remove(&id).ok_or(Reason::ProtocolError)
    }

    /// Acknowledges the messages that the consumer has finished.
    pub fn acknowledge_consumed(&mut self, now: Now) {
        // Extend the deadlines: the socket was not read while the queue was full, so the broker's answers are not overdue.
        if self.incoming.is_full() {
            self.extend_deadlines(now);
        }
        let before = self.out.len();
        self.incoming.acknowledge_batch(self.limits.version, &mut self.out);
        self.conn.answer_bytes += self.out.len() - before;
    }

    pub fn on_bytes_written(&mut self, bytes: usize, now: Now) {
        self.out.drain(..bytes);
        self.conn.answer_bytes = self.conn.answer_bytes.min(self.out.len());
        if self.out.is_empty() {
            self.out.shrink_to(ANSWER_BYTES_MAX);
        } else {
            // Writing makes progress, so a large message on a slow link must not cause a timeout.
            self.extend_deadlines(now);
        }
    }

    fn extend_deadlines(&mut self, now: Now) {
        (self.conn.waiting, self.conn.pinged) = (None, self.conn.pinged.and(Some(now)));
    }

    /// Sends the packets that are due. Call it after each input, and at [`Session::wake_at`].
    pub fn send_due_packets(&mut self, now: Now, epoch: Epoch) -> Result<(), DisconnectCause> {
        if self.response_deadline().is_some_and(|at| at <= now) {
            let why = format!("no answer in {} s", self.answer_limit_ms().div_ceil(1_000));
            if self.conn.pinged.is_some() || !self.outgoing.has_inflight_messages() {
                return Err(DisconnectCause::Other(why));
            }
            self.outgoing.record_silence();
            return Err(DisconnectCause::ByBroker(why));
        }
        if self.next_ping().is_some_and(|at| at <= now) {
            self.ping(now);
        }
        if self.incoming.is_all_acknowledged() && self.drain.take_due_ping() {
            self.ping(now);
        }
        if self.conn.requests.is_empty() && !self.conn.changes.is_empty() {
            self.send_changes();
        }
        if !self.is_subscribing() {
            self.outgoing.encode_pending(&self.limits, now, epoch, &mut self.out);
        }
        self.conn.paused_until = self.outgoing.paused_until(now);
        let waits = self.is_subscribing() || self.outgoing.has_inflight_messages() || !self.out.is_empty();
        self.conn.waiting = waits.then(|| self.conn.waiting.unwrap_or(now));
        Ok(())
    }

    /// Sends queued subscription changes, one packet for each filter, as cloud services limit the filters in a packet.
    /// Removals go first, because EMQ X 4.4 treats `t` and `$share/g/t` as the same subscription.
    fn send_changes(&mut self) {
        let version = self.limits.version;
        let mut changes: Vec<_> = std::iter::from_fn(|| self.conn.changes.pop_first()).take(CHANGES_MAX).collect();
        changes.sort_by_key(|(_, options)| options.is_some());
        let ended = changes.iter().filter(|(_, options)| options.is_none());
        self.incoming
            .copies
            .forget_subscriptions(&ended.filter_map(|(filter, _)| identifier_for_filter(filter)).collect());
        for (id, (filter, options)) in (MESSAGE_ID_MAX + 1..=u16::MAX).zip(changes) {
            if let Some(all) = options {
                // Both packets leave together, because the broker queues nothing between them.
                if self.outdated.contains(&filter) {
                    Unsubscribe::encode_with_filters(version, id + RENEWAL_OFFSET, &[&filter], &mut self.out);
                    self.conn.requests.insert(id + RENEWAL_OFFSET, filter.clone());
                }
                let options =
                    if version.is_v5() { all } else { SubscriptionOptions { qos: all.qos, ..Default::default() } };
                let mut list = Vec::new();
                if let Some(identifier) = identifier_for_filter(&filter).filter(|_| self.limits.identifies) {
                    Property::SubscriptionId(identifier).write(&mut list);
                }
                Subscribe::encode_with_filters(
                    version,
                    id,
                    Properties::from_trusted_bytes(&list),
                    &[SubscribeFilter { filter: &filter, options }],
                    &mut self.out,
                );
                self.subscribed.insert(filter.clone(), all);
            } else {
                Unsubscribe::encode_with_filters(version, id, &[&filter], &mut self.out);
            }
            self.conn.requests.insert(id, filter);
        }
    }

    /// Takes the outcomes of the batch. A broker may close the connection after a refusal, and the next message must not get the blame for
    /// that. So these outcomes wait for a ping.
    pub fn take_outcomes(&mut self, now: Now) -> Option<Outcomes> {
        if self.outgoing.has_refusal
            && self.outgoing.is_complete()
            && !std::mem::replace(&mut self.conn.holds_outcomes, true)
        {
            self.ping(now);
        }
        self.conn.holds_outcomes &= self.conn.pinged.is_some();
        if self.conn.holds_outcomes { None } else { self.outgoing.take_outcomes() }
    }

    fn ping(&mut self, now: Now) {
        Packet::Pingreq.encode(self.limits.version, &mut self.out);
        self.conn.last_ping = now;
        self.drain.record_ping();
        self.conn.pinged.get_or_insert(now);
    }

    /// Returns the time of the next ping. Other traffic does not postpone it, as QoS 0 messages would hide a dead broker.
    fn next_ping(&self) -> Option<Now> {
        let keep_alive_ms = u64::from(self.limits.keep_alive_secs) * 900;
        let regular = (keep_alive_ms > 0).then(|| self.conn.last_ping.plus(keep_alive_ms));
        // A ping halfway to a time-out tells a broker that ignores a message from one that hangs.
        let halfway = self.conn.waiting.map(|since| since.plus(self.answer_limit_ms() / 2));
        regular.into_iter().chain(halfway.filter(|at| *at > self.conn.last_ping)).min()
    }

    fn answer_limit_ms(&self) -> u64 {
        self.outgoing.short_answer_ms().map_or(self.answer_ms, |short| short.min(self.answer_ms))
    }

    fn response_deadline(&self) -> Option<Now> {
        let for_answer = self.conn.waiting.map(|since| since.plus(self.answer_limit_ms()));
        let for_ping = self.conn.pinged.map(|since| since.plus(self.answer_ms));
        for_answer.into_iter().chain(for_ping).min().filter(|_| !self.incoming.is_full())
    }

    pub fn wake_at(&self) -> Option<Now> {
        [self.response_deadline(), self.next_ping(), self.conn.paused_until].into_iter().flatten().min()
    }
}

fn disconnect_cause(code: u8) -> DisconnectCause {
    let why = format!("the broker has disconnected: {}", reason_text(code));
    match Reason::from_code(code) {
        Some(
            Reason::NotAuthorized
            | Reason::MalformedPacket
            | Reason::ProtocolError
            | Reason::TopicNameInvalid
            | Reason::PacketTooLarge
            | Reason::PayloadFormatInvalid
            | Reason::RetainNotSupported
            | Reason::QosNotSupported,
        ) => DisconnectCause::ByBroker(why),
        _ => DisconnectCause::Other(why),
    }
}
