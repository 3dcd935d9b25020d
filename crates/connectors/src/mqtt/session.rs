//! The protocol state of a client: packets in, packets out, and the timers. It outlives its connections.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::codec::announced_bytes;
use mqtt::packet::{
    AckKind, Connack, Publish, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe, kind,
};
use mqtt::{Epoch, Frame, FrameError, Now, Packet, Properties, Property, QoS, Reason};

use super::drain::Drain;
use super::identifiers::{filter_of, identifier};
use super::incoming::Incoming;
use super::options::{Limits, Options, Subscriptions, Wanted, reason_text};
use super::outgoing::{MESSAGE_ID_MAX, Outgoing};

/// A larger PUBLISH is skipped, and any other such packet ends the connection.
pub(super) const PACKET_BYTES_MAX: usize = 32 << 20;
/// The longest start of a PUBLISH up to its packet identifier.
const HEAD_BYTES_MAX: usize = 5 + 2 + 65_535 + 2;
/// A broker that sends and does not read is not read either, when so many bytes of answers wait.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Changes of subscriptions in flight. The acknowledgements of messages wait behind them at a slow broker.
const CHANGES_MAX: usize = 256;

/// The answer to each subscription: the reason if it was refused.
pub type Grants = BTreeMap<String, Result<(), String>>;

/// The end of a connection, with its cause.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The broker has closed it, perhaps because of a message.
    ByBroker(String),
    Other(String),
}

impl From<Reason> for End {
    fn from(reason: Reason) -> End {
        End::Other(format!("the broker has sent an invalid packet: {}", reason.name()))
    }
}

pub(super) struct Session {
    pub outgoing: Outgoing,
    pub incoming: Incoming,
    pub drain: Drain,
    pub limits: Limits,
    /// Bytes for the socket.
    pub out: Vec<u8>,
    answer_ms: u64,
    /// The subscriptions that the broker may have.
    subscribed: Subscriptions,
    /// The former filters that were added to them.
    former: BTreeSet<String>,
    removes_strays: bool,
    conn: Conn,
}

/// The state that ends with a connection.
#[derive(Default)]
struct Conn {
    /// Changes of subscriptions that are not sent yet; `None` unsubscribes.
    changes: BTreeMap<String, Option<SubscriptionOptions>>,
    /// The filters of the changes in flight, by packet identifier.
    requests: BTreeMap<u16, String>,
    grants: Grants,
    has_new_grants: bool,
    /// Bytes of a large packet that are still to be discarded.
    skipping: usize,
    /// Bytes of the answers in `out`.
    answer_bytes: usize,
    last_ping: Now,
    /// While a ping is unanswered: the last sign of life.
    pinged: Option<Now>,
    /// While any other answer is due: the last progress.
    waiting: Option<Now>,
}

impl Session {
    pub fn new(options: &Options, answer_ms: u64, random: u16) -> Session {
        Session {
            outgoing: Outgoing::new(random),
            incoming: Incoming::new(options),
            drain: Drain::default(),
            limits: Limits::new(options, Properties::NONE),
            out: Vec::new(),
            answer_ms,
            subscribed: Subscriptions::new(),
            former: BTreeSet::new(),
            removes_strays: false,
            conn: Conn::default(),
        }
    }

    pub fn connected(&mut self, options: &Options, connack: &Connack<'_>, now: Now) {
        self.limits = Limits::new(options, connack.properties);
        (self.conn, self.out) = (Conn { last_ping: now, ..Conn::default() }, Vec::new());
        self.drain.connected();
        if !connack.session_present {
            self.outgoing.forget_session();
            self.incoming.forget_session();
        }
        if self.outgoing.is_probing() {
            self.ping(now);
        }
    }

    /// Notes the differences from the subscriptions that the broker has confirmed on this connection.
    pub fn subscribe(&mut self, Wanted { subscriptions: wanted, former, removes_strays }: &Wanted) {
        for filter in former.difference(&self.former) {
            self.subscribed.entry(filter.clone()).or_default();
        }
        (self.former, self.removes_strays) = (former.clone(), *removes_strays);
        let conn = &mut self.conn;
        conn.grants
            .retain(|filter, grant| grant.is_ok() && wanted.get(filter) == self.subscribed.get(filter));
        let gone = self.subscribed.keys().filter(|filter| !wanted.contains_key(*filter));
        let new = wanted.keys().filter(|filter| !conn.grants.contains_key(*filter));
        conn.changes = gone.chain(new).map(|filter| (filter.clone(), wanted.get(filter).copied())).collect();
        conn.has_new_grants = true;
    }

    fn is_subscribing(&self) -> bool {
        !self.conn.changes.is_empty() || !self.conn.requests.is_empty()
    }

    /// Returns the answers once after each [`Session::subscribe`], when all have come.
    pub fn take_grants(&mut self) -> Option<Grants> {
        (!self.is_subscribing() && std::mem::take(&mut self.conn.has_new_grants))
            .then(|| self.conn.grants.clone())
    }

    /// True if the consumer has had all messages that the broker had at [`Drain::begin`].
    pub fn has_drained(&self) -> bool {
        self.drain.is_answered() && self.incoming.is_empty()
    }

    pub fn wants_input(&self) -> bool {
        !self.incoming.is_full() && self.conn.answer_bytes < ANSWER_BYTES_MAX
    }

    /// Handles the complete packets, and returns the number of used bytes.
    pub fn receive(&mut self, input: &[u8], now: Now, epoch: Epoch) -> Result<usize, End> {
        self.conn.pinged = self.conn.pinged.and(Some(now));
        let (mut rest, before) = (input, self.out.len());
        loop {
            let skipped = self.conn.skipping.min(rest.len());
            (rest, self.conn.skipping) = (&rest[skipped..], self.conn.skipping - skipped);
            match mqtt::frame_of(self.limits.version, rest, PACKET_BYTES_MAX) {
                Ok(None) => break,
                Ok(Some(frame)) => {
                    self.handle(&frame, epoch)?;
                    rest = &rest[frame.length..];
                }
                Err(FrameError(Reason::PacketTooLarge)) if rest[0] >> 4 == kind::PUBLISH => {
                    let Some(bytes) = announced_bytes(rest).filter(|_| rest.len() >= HEAD_BYTES_MAX) else {
                        break;
                    };
                    let topic = self.incoming.skip(rest)?;
                    tracing::error!(topic, bytes, "a message of another broker is too large, and is dropped");
                    self.conn.skipping = bytes;
                }
                Err(FrameError(reason)) => return Err(reason.into()),
            }
        }
        self.conn.answer_bytes += self.out.len() - before;
        Ok(input.len() - rest.len())
    }

    fn handle(&mut self, frame: &Frame<'_>, epoch: Epoch) -> Result<(), End> {
        let version = self.limits.version;
        // Reason codes are read without the codec, because brokers send some that the standard does not allow in the packet.
        let (frame, code) = match (frame.kind, frame.body) {
            (kind::PUBACK..=kind::PUBCOMP, [_, _, code, ..]) => {
                (Frame { body: &frame.body[..2], ..*frame }, *code)
            }
            (kind::DISCONNECT, body) => return Err(disconnection(body.first().copied().unwrap_or_default())),
            _ => (*frame, 0),
        };
        match Packet::decode(version, &frame)? {
            Packet::Publish(packet) => {
                self.incoming.receive(&packet, epoch)?;
                self.remove_strays(&packet);
                if packet.qos > QoS::AtMostOnce {
                    self.drain.note_window_use();
                }
            }
            Packet::Ack(ack) if ack.kind == AckKind::Pubrel => {
                self.incoming.release(ack.packet_id, version, &mut self.out)
            }
            Packet::Ack(ack) => {
                if self.outgoing.acknowledged(ack.kind, ack.packet_id, code, version, &mut self.out) {
                    self.conn.waiting = None;
                }
            }
            Packet::Suback(suback) => {
                let (filter, code) =
                    (self.answered(suback.packet_id)?, *suback.codes.first().ok_or(Reason::ProtocolError)?);
                let refusal =
                    || format!("the broker has refused the subscription {filter}: {}", reason_text(code));
                self.conn.grants.insert(filter.clone(), (code < 0x80).then_some(()).ok_or_else(refusal));
            }
            Packet::Unsuback(unsuback) => {
                let filter = self.answered(unsuback.packet_id)?;
                self.subscribed.remove(&filter);
                self.conn.grants.remove(&filter);
            }
            Packet::Pingresp => {
                self.conn.pinged = None;
                self.drain.note_answer();
            }
            _ => return Err(Reason::ProtocolError.into()),
        }
        Ok(())
    }

    /// Unsubscribes the filters of a message that an earlier client has left in the session.
    fn remove_strays(&mut self, packet: &Publish<'_>) {
        for property in packet.properties.iter().filter(|_| self.removes_strays) {
            if let Property::SubscriptionId(identifier) = property
                && let Some(filter) = filter_of(identifier, packet.topic)
                && !self.subscribed.contains_key(&filter)
                && self.conn.changes.len() < CHANGES_MAX
            {
                self.conn.changes.entry(filter).or_insert(None);
            }
        }
    }

    fn answered(&mut self, id: u16) -> Result<String, Reason> {
        self.conn.waiting = None;
        self.conn.requests.remove(&id).ok_or(Reason::ProtocolError)
    }

    /// Acknowledges the messages that the consumer had.
    pub fn consumed(&mut self, now: Now) {
        // The answers of the broker may have waited behind these messages.
        if self.incoming.is_full() {
            self.extend_deadlines(now);
        }
        let before = self.out.len();
        self.incoming.consumed(self.limits.version, &mut self.out);
        self.conn.answer_bytes += self.out.len() - before;
    }

    pub fn written(&mut self, bytes: usize, now: Now) {
        self.out.drain(..bytes);
        self.conn.answer_bytes = self.conn.answer_bytes.min(self.out.len());
        if self.out.is_empty() {
            self.out.shrink_to(ANSWER_BYTES_MAX);
        } else {
            // A large message on a slow link is no silence.
            self.extend_deadlines(now);
        }
    }

    fn extend_deadlines(&mut self, now: Now) {
        (self.conn.waiting, self.conn.pinged) = (None, self.conn.pinged.and(Some(now)));
    }

    /// Sends the packets that are due. It follows each input, and [`Session::wake_at`].
    pub fn advance(&mut self, now: Now, epoch: Epoch) -> Result<(), End> {
        if self.deadline().is_some_and(|at| at <= now) {
            self.outgoing.refuse_ignored();
            return Err(End::Other(format!("no answer in {} s", self.answer_ms.div_ceil(1_000))));
        }
        if self.next_ping().is_some_and(|at| at <= now) {
            self.ping(now);
        }
        if self.incoming.is_settled() && self.drain.takes_ping() {
            self.ping(now);
        }
        if self.conn.requests.is_empty() && !self.conn.changes.is_empty() {
            self.send_changes();
        }
        let must_prove_health = self.outgoing.is_probing() && self.conn.pinged.is_some();
        if !self.is_subscribing() && !must_prove_health {
            self.outgoing.fill(&self.limits, now, epoch, &mut self.out);
        }
        let waits = self.is_subscribing() || self.outgoing.is_waiting() || !self.out.is_empty();
        self.conn.waiting = waits.then(|| self.conn.waiting.unwrap_or(now));
        Ok(())
    }

    /// Each filter has its own packet, as cloud services limit the filters in one. Removals go first: EMQ X 4.4 takes `t` and
    /// `$share/g/t` for one subscription.
    fn send_changes(&mut self) {
        let version = self.limits.version;
        let mut changes: Vec<_> =
            std::iter::from_fn(|| self.conn.changes.pop_first()).take(CHANGES_MAX).collect();
        changes.sort_by_key(|(_, options)| options.is_some());
        let ended = changes.iter().filter(|(_, options)| options.is_none());
        self.incoming.copies.forget(&ended.filter_map(|(filter, _)| identifier(filter)).collect());
        for (id, (filter, options)) in (MESSAGE_ID_MAX + 1..=u16::MAX).zip(changes) {
            if let Some(all) = options {
                let options = if version.is_v5() {
                    all
                } else {
                    SubscriptionOptions { qos: all.qos, ..Default::default() }
                };
                let mut list = Vec::new();
                if let Some(identifier) = identifier(&filter).filter(|_| self.limits.identifies) {
                    Property::SubscriptionId(identifier).write(&mut list);
                }
                Subscribe::encode_for(
                    version,
                    id,
                    Properties::trusted(&list),
                    &[SubscribeFilter { filter: &filter, options }],
                    &mut self.out,
                );
                self.subscribed.insert(filter.clone(), all);
            } else {
                Unsubscribe::encode_for(version, id, &[&filter], &mut self.out);
            }
            self.conn.requests.insert(id, filter);
        }
    }

    fn ping(&mut self, now: Now) {
        Packet::Pingreq.encode(self.limits.version, &mut self.out);
        self.conn.last_ping = now;
        self.drain.note_ping();
        self.conn.pinged.get_or_insert(now);
    }

    /// Pings do not pause for other traffic: messages of QoS 0 would hide a dead broker.
    fn next_ping(&self) -> Option<Now> {
        (self.limits.keep_alive_secs > 0)
            .then(|| self.conn.last_ping.plus(u64::from(self.limits.keep_alive_secs) * 900))
    }

    fn deadline(&self) -> Option<Now> {
        let since = self.conn.waiting.into_iter().chain(self.conn.pinged).min();
        since.filter(|_| !self.incoming.is_full()).map(|since| since.plus(self.answer_ms))
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.deadline().into_iter().chain(self.next_ping()).min()
    }
}

fn disconnection(code: u8) -> End {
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
        ) => End::ByBroker(why),
        _ => End::Other(why),
    }
}
