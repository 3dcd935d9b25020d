//! The protocol state of one connected client: it handles packets, acknowledges messages in order, limits the number of
//! messages in flight and checks the keep-alive.
//!
//! Each received packet may append bytes to the output buffer and may return one request to the broker.

mod ack_queue;
mod alias;
mod burst;
mod connect;
mod deliveries;
mod encode_cache;
mod incoming;
mod inflight;
mod limits;
mod outgoing;
mod output_buffer;

use std::borrow::Cow;
use std::sync::Arc;

use config::Zone;

pub use ack_queue::AckTicket;
pub use burst::{Burst, BurstLimits};
pub use connect::{
    ClientCapabilities, ConnackParams, check_connect, check_will, refuse_connect, refuse_connect_with, send_auth_packet,
};
pub use encode_cache::EncodeCache;
pub use inflight::{InflightEntry, InflightState};
pub use limits::check_publish;
pub use outgoing::{DeliveryOptions, DeliveryOutcome};
pub use output_buffer::{CloseCause, LARGE_PAYLOAD_BYTES, OutputBuffer};

use crate::codec::property::on;
use crate::codec::{PACKET_BYTES_MAX, Properties, Property};
use crate::packet::{Ack, AckKind, Connect, Disconnect, Packet, Publish, Suback, Subscribe, Unsuback, Unsubscribe};
use crate::{Epoch, MessageRef, Now, QoS, Reason, Version, topic};
use ack_queue::AckQueue;
use incoming::{IncomingState, PublishRejection};
use limits::PacketLimits;
use outgoing::{AckOutcome, OutgoingState};

/// Returns the maximum size in bytes of a packet from the clients of a zone.
pub fn packet_bytes_max(zone: &Zone) -> usize {
    zone.max_packet_size.unwrap_or(PACKET_BYTES_MAX) as usize
}

/// Returns the milliseconds without a packet after which the connection is closed; 0: no limit.
fn keep_alive_timeout_ms(connect: &Connect<'_>, zone: &Zone) -> u32 {
    // Clients before 5.0 cannot be told the keep-alive of the server.
    let asked = connect.keep_alive;
    keep_alive_to_timeout_ms(if connect.version.is_v5() { zone.granted_keepalive(asked) } else { asked }, zone)
}

fn keep_alive_to_timeout_ms(keep_alive: u16, zone: &Zone) -> u32 {
    (f64::from(keep_alive) * 2000.0 * zone.keepalive_backoff) as u32
}

/// A PUBLISH that the session has accepted. The broker decides who receives it.
#[derive(Clone, Debug)]
pub struct AcceptedPublish<'p> {
    /// Topic from the packet or from its alias.
    pub topic: Topic<'p>,
    /// QoS of the message. The QoS of the PUBLISH packet may be higher, see [`Session::configure_for_gateway`].
    pub qos: QoS,
    /// True if the broker should retain the message.
    pub retain: bool,
    /// True if the packet may be a retransmission.
    pub dup: bool,
    /// Properties for the subscribers, in the encoding of MQTT 5.0.
    pub properties: Cow<'p, [u8]>,
    /// Lifetime in seconds.
    pub expiry: Option<u32>,
    /// Application payload, which may contain any bytes.
    pub payload: &'p [u8],
    /// Ticket for [`Session::acknowledge`].
    pub ticket: AckTicket,
}

impl<'p> AcceptedPublish<'p> {
    /// Returns the message for the subscribers. `topic` includes the client's mountpoint.
    #[inline]
    pub fn message<'m>(&'m self, topic: &'m str, publisher: &'m [u8], created: Epoch) -> MessageRef<'m> {
        MessageRef {
            topic,
            payload: self.payload,
            properties: Properties::from_trusted_bytes(&self.properties),
            qos: self.qos,
            retain: self.retain,
            created,
            expiry: self.expiry,
            publisher,
        }
    }
}

/// The topic of a PUBLISH.
#[derive(Clone, Debug)]
pub enum Topic<'p> {
    /// Topic from the packet.
    Packet(&'p str),
    /// Topic of an alias that an earlier packet has set.
    Alias(Arc<str>),
}

impl std::ops::Deref for Topic<'_> {
    type Target = str;
    fn deref(&self) -> &str {
        match self {
            Topic::Packet(text) => text,
            Topic::Alias(text) => text,
        }
    }
}

/// A request to the broker that results from a packet.
#[derive(Clone, Debug)]
pub enum Request<'p> {
    /// Route the message, then call [`Session::acknowledge`]. To acknowledge later, call [`Session::defer_ack`] now.
    Publish(AcceptedPublish<'p>),
    /// A SUBSCRIBE. Respond with [`Session::send_suback`].
    Subscribe(Subscribe<'p>),
    /// An UNSUBSCRIBE. Respond with [`Session::send_unsuback`].
    Unsubscribe(Unsubscribe<'p>),
    /// The client has acknowledged a message, so the inflight window may have a free slot.
    Acked,
    /// The client has acknowledged an unknown packet identifier. The broker only counts this in its metrics.
    Missed,
    /// The client disconnects.
    Disconnect {
        /// True if the will has to be published.
        will: bool,
        /// New Session Expiry Interval in seconds, if the client changes it.
        session_expiry: Option<u32>,
    },
}

/// The protocol state of one connected client.
#[derive(Debug)]
pub struct Session {
    rules: PacketLimits,
    /// Milliseconds without a packet after which the connection is closed; 0: no limit.
    keep_alive_timeout_ms: u32,
    /// Session Expiry Interval of the CONNECT. If it is 0, a DISCONNECT must not set another value.
    session_expiry: u32,
    last_packet_at: Now,
    /// Wall clock time at which the monotonic clock was 0.
    epoch_at_zero: Epoch,
    incoming: IncomingState,
    outgoing: OutgoingState,
    acks: AckQueue,
}

/// Returns the maximum number of QoS 1 and 2 messages in the inflight window of a connection.
pub fn inflight_max(connect: &Connect<'_>, zone: &Zone) -> u16 {
    receive_max(connect).min(zone.max_inflight.unwrap_or(u16::MAX))
}

fn receive_max(connect: &Connect<'_>) -> u16 {
    let own = |property| if let Property::ReceiveMax(max) = property { Some(max) } else { None };
    connect.properties.iter().find_map(own).unwrap_or(u16::MAX)
}

impl Session {
    /// Creates the session state after a valid CONNECT. `inflight` has the unfinished messages of an earlier connection.
    /// Call [`Session::resend_inflight`] after the CONNACK to send them again.
    pub fn open(connect: &Connect<'_>, zone: &Zone, inflight: InflightState, now: Now) -> Session {
        let version = connect.version;
        let mut client_packet_max = PACKET_BYTES_MAX;
        let mut alias_max = 0;
        for property in connect.properties.iter() {
            match property {
                Property::MaxPacketSize(max) => client_packet_max = max.min(PACKET_BYTES_MAX),
                Property::TopicAliasMax(max) => alias_max = max,
                _ => {}
            }
        }
        let (outgoing, awaiting_rel) = OutgoingState::resume(inflight, inflight_max(connect, zone), alias_max);
        let rules = PacketLimits {
            client_receive_max: receive_max(connect),
            ..PacketLimits::new(version, zone, client_packet_max)
        };
        Session {
            rules,
            keep_alive_timeout_ms: keep_alive_timeout_ms(connect, zone),
            session_expiry: connect.session_expiry().unwrap_or(0),
            last_packet_at: now,
            epoch_at_zero: Epoch(0),
            incoming: IncomingState::new(zone.max_awaiting_rel, zone.max_topic_alias, awaiting_rel, now),
            outgoing,
            acks: AckQueue::default(),
        }
    }

    /// Configures the session for a gateway client; the gateway checks the keep-alive. If `publish_qos` is below 2, messages
    /// are downgraded to that QoS and to the zone's limit, but are still acknowledged according to the QoS of their packet.
    pub fn configure_for_gateway(&mut self, publish_qos: u8) {
        self.keep_alive_timeout_ms = 0;
        self.rules.lowers_qos = publish_qos < QoS::ExactlyOnce as u8;
        self.rules.qos_max = self.rules.qos_max.min(publish_qos);
    }

    /// Returns the QoS of the message that a PUBLISH with this QoS becomes.
    pub fn message_qos(&self, qos: QoS) -> QoS {
        self.rules.check_qos_and_retain(qos, false).unwrap_or(qos)
    }

    /// Sets the mountpoint, a prefix that the broker adds to the client's topics and filters. The session removes it
    /// from the topics of messages to the client. Call this before the first delivery.
    pub fn set_mountpoint(&mut self, mountpoint: &str) {
        self.outgoing.set_mountpoint(mountpoint);
    }

    /// Returns the inflight entry with this packet identifier.
    pub fn inflight_entry(&self, packet_id: u16) -> Option<&InflightEntry> {
        self.outgoing.entry(packet_id)
    }

    /// Replaces the keep-alive of the client, in seconds; 0 switches it off.
    pub fn set_keep_alive(&mut self, seconds: u16, zone: &Zone, now: Now) {
        self.keep_alive_timeout_ms = keep_alive_to_timeout_ms(seconds, zone);
        self.last_packet_at = now;
    }

    /// Applies the limits of a new zone, which must keep the values announced in the CONNACK: see [`Zone::for_connection`].
    /// An inflight window above its new limit shrinks as acknowledgements arrive.
    pub fn change_zone(&mut self, before: &Zone, zone: &Zone, epoch: Epoch, out: &mut OutputBuffer) {
        let PacketLimits { version, is_resumed, client_packet_max, client_receive_max, qos_max, lowers_qos, .. } =
            self.rules;
        self.rules =
            PacketLimits { is_resumed, client_receive_max, ..PacketLimits::new(version, zone, client_packet_max) };
        if lowers_qos {
            self.configure_for_gateway(qos_max);
        }
        let factor = zone.keepalive_backoff / before.keepalive_backoff;
        self.keep_alive_timeout_ms = (f64::from(self.keep_alive_timeout_ms) * factor).round() as u32;
        self.outgoing.set_inflight_max(client_receive_max.min(zone.max_inflight.unwrap_or(u16::MAX)));
        // If the inflight window has grown, fill it first with the unsent messages of an earlier connection.
        self.outgoing.resend_messages(self.capabilities(), epoch, out);
    }

    /// Returns the protocol version of the client.
    pub fn version(&self) -> Version {
        self.rules.version
    }

    /// Handles a packet. Packets are ignored once the connection is closing.
    pub fn receive<'p>(&mut self, packet: Packet<'p>, now: Now, out: &mut OutputBuffer) -> Option<Request<'p>> {
        match packet {
            Packet::Publish(publish) => {
                return self.receive_publish(&publish, now, out).map(Request::Publish);
            }
            Packet::Ack(ack) => return self.receive_ack(&ack, now, out),
            _ if out.close_cause().is_some() => return None,
            _ => self.last_packet_at = now,
        }
        match packet {
            // An invalid filter closes the connection. A filter that is valid but not allowed gets an error code in the
            // SUBACK [MQTT-4.7.1-1] [MQTT-4.7.3-1].
            Packet::Subscribe(subscribe) => match subscribe.filters().find_map(|f| self.filter_error(f.filter)) {
                None => return Some(Request::Subscribe(subscribe)),
                Some(reason) => self.close(reason, out),
            },
            Packet::Unsubscribe(unsubscribe) => match unsubscribe.filters().find_map(|f| self.filter_error(f)) {
                None => return Some(Request::Unsubscribe(unsubscribe)),
                Some(reason) => self.close(reason, out),
            },
            Packet::Pingreq => self.send_packet(out, |bytes| Packet::Pingresp.encode(self.version(), bytes)),
            Packet::Disconnect(disconnect) => return self.receive_disconnect(&disconnect, out),
            // Protocol error: a second CONNECT [MQTT-3.1.0-2], an AUTH although the CONNECT had no authentication method
            // [MQTT-4.12.0-7], or a packet that only servers may send.
            _ => self.close(Reason::ProtocolError, out),
        }
        None
    }

    /// Like [`Session::receive`], for a PUBLISH. Returns the content of [`Request::Publish`]. Separate functions for
    /// PUBLISH and its acknowledgements make these frequent packets faster.
    #[inline]
    pub fn receive_publish<'p>(
        &mut self,
        publish: &Publish<'p>,
        now: Now,
        out: &mut OutputBuffer,
    ) -> Option<AcceptedPublish<'p>> {
        if out.close_cause().is_some() {
            return None;
        }
        self.last_packet_at = now;
        match self.incoming.handle_publish(publish, &self.rules, &mut self.acks, now) {
            Ok(published) => return Some(published),
            Err(PublishRejection::Duplicate(id)) => self.send_ack(Ack::new(AckKind::Pubrec, id, Reason::Success), out),
            Err(PublishRejection::DuplicatePending) => {}
            Err(PublishRejection::Violation(reason)) => self.close(reason, out),
        }
        None
    }

    /// Returns the error in a filter of a SUBSCRIBE or UNSUBSCRIBE, or `None` if the filter is valid.
    fn filter_error(&self, filter: &str) -> Option<Reason> {
        if filter.is_empty() || topic::has_discouraged_characters(filter) {
            return Some(Reason::MalformedPacket);
        }
        (!topic::valid_subscription(filter)).then_some(Reason::TopicFilterInvalid)
    }

    /// Like [`Session::receive`], for PUBACK, PUBREC, PUBREL and PUBCOMP. Returns [`Request::Acked`],
    /// [`Request::Missed`] or `None`.
    #[inline(always)]
    pub fn receive_ack<'p>(&mut self, ack: &Ack<'_>, now: Now, out: &mut OutputBuffer) -> Option<Request<'p>> {
        if out.close_cause().is_some() {
            return None;
        }
        self.last_packet_at = now;
        let id = ack.packet_id;
        let outcome = match ack.kind {
            AckKind::Pubrel => {
                // After a reconnect the client may not know that the message was already released. This is not an error
                // (§3.7.2.1).
                let is_known = self.incoming.handle_pubrel(id);
                let is_expected = is_known || self.rules.is_resumed;
                let reason = if is_expected { Reason::Success } else { Reason::PacketIdNotFound };
                self.send_ack(Ack::new(AckKind::Pubcomp, id, reason), out);
                return (!is_known).then_some(Request::Missed);
            }
            AckKind::Pubrec => match self.outgoing.handle_pubrec(id, ack.reason) {
                AckOutcome::SendPubrel(reason) => {
                    self.send_ack(Ack::new(AckKind::Pubrel, id, reason), out);
                    return (reason != Reason::Success).then_some(Request::Missed);
                }
                outcome => outcome,
            },
            AckKind::Puback | AckKind::Pubcomp => self.outgoing.handle_final_ack(id, ack.kind),
        };
        match outcome {
            AckOutcome::Completed => {
                if self.outgoing.has_unsent() {
                    let epoch = Epoch(self.epoch_at_zero.0.saturating_add(now.0));
                    self.outgoing.resend_messages(self.capabilities(), epoch, out);
                }
                Some(Request::Acked)
            }
            AckOutcome::UnknownId => Some(Request::Missed),
            AckOutcome::Violation => {
                self.close(Reason::ProtocolError, out);
                None
            }
            AckOutcome::SendPubrel(_) => None,
        }
    }

    fn receive_disconnect<'p>(&mut self, packet: &Disconnect<'_>, out: &mut OutputBuffer) -> Option<Request<'p>> {
        let session_expiry = packet.session_expiry();
        let is_server_only = packet.properties.iter().any(|p| matches!(p, Property::ServerReference(_)));
        // A session that expires with its connection cannot be extended (§3.14.2.2.2).
        let is_prolonged = self.session_expiry == 0 && session_expiry.is_some_and(|s| s > 0);
        let Some(reason) = packet.client_reason().ok().filter(|_| !is_server_only && !is_prolonged) else {
            self.close(Reason::ProtocolError, out);
            return None;
        };
        out.close(CloseCause::ByClient);
        // Only a normal DISCONNECT discards the will [MQTT-3.14.4-3].
        Some(Request::Disconnect { will: reason != Reason::Success, session_expiry })
    }

    /// Acknowledges a PUBLISH. Acknowledgements are sent in the order of the messages [MQTT-4.6.0-2].
    pub fn acknowledge(&mut self, ticket: AckTicket, reason: Reason, out: &mut OutputBuffer) {
        let Session { acks, incoming, rules, .. } = self;
        acks.acknowledge(ticket, reason, |ticket, reason| {
            let Some(kind) = ticket.kind() else { return };
            // After an error the client sends no PUBREL and may reuse the packet identifier [MQTT-4.3.3-9]. In 3.x the
            // PUBREC cannot contain an error, so the client still sends a PUBREL.
            if kind == AckKind::Pubrec && reason.is_error() {
                incoming.handle_pubrel(ticket.packet_id());
            }
            let ack = Ack::new(kind, ticket.packet_id(), reason.or_unspecified(kind.packet_flag()));
            send_packet(rules, out, |bytes| ack.encode(rules.version, bytes));
        });
    }

    /// Acknowledges all QoS 1 messages of a burst except the first one. No earlier acknowledgement may be pending.
    pub fn acknowledge_burst(&self, burst: &Burst<'_>, reason: Reason, out: &mut OutputBuffer) {
        let (ids, version) = (burst.packet_ids().skip(1), self.version());
        if reason == Reason::Success && self.rules.client_packet_max as usize >= Ack::PLAIN_BYTES {
            let plain = |id| Ack::new(AckKind::Puback, id, Reason::Success);
            return out.append_packet(|bytes| ids.for_each(|id| plain(id).encode(version, bytes)));
        }
        ids.for_each(|id| self.send_ack(Ack::new(AckKind::Puback, id, reason), out));
    }

    /// Forgets a PUBLISH that the server has not accepted and will not acknowledge, because it closes the connection.
    /// If the client sends the message again, it counts as a new one [MQTT-4.3.3-8].
    pub fn forget_publish(&mut self, ticket: AckTicket) {
        if ticket.kind() == Some(AckKind::Pubrec) {
            self.incoming.handle_pubrel(ticket.packet_id());
        }
    }

    /// Announces that [`Session::acknowledge`] for this PUBLISH follows later. Call this before handling the next
    /// packet.
    pub fn defer_ack(&mut self, ticket: AckTicket) {
        self.acks.defer(ticket);
    }

    /// Like [`Session::defer_ack`], for a QoS 1 burst of at most [`AckTicket::MESSAGES_MAX`] messages. `first` is the ticket
    /// of the first message. Returns one ticket that acknowledges the whole burst.
    pub fn defer_burst_acks(&mut self, first: AckTicket, burst: &Burst<'_>) -> AckTicket {
        self.acks.defer_batch(first, burst.packet_ids().skip(1))
    }

    /// Restores a deferred PUBLISH acknowledgement from the client's previous connection. Returns its new ticket, or `None`
    /// if the client will resend the message as a new message.
    pub fn restore_deferred_ack(&mut self, previous: AckTicket) -> Option<AckTicket> {
        let packet_id = previous.packet_id();
        if previous.kind() != Some(AckKind::Pubrec) || !self.incoming.is_awaiting_rel(packet_id) {
            return None;
        }
        let ticket = self.acks.issue_ticket(QoS::ExactlyOnce, packet_id);
        self.acks.defer(ticket);
        Some(ticket)
    }

    /// Returns whether the acknowledgement of a PUBLISH is pending.
    pub fn has_pending_acks(&self) -> bool {
        self.acks.len() > 0
    }

    /// Sends a SUBACK with a reason code for each filter, in order.
    pub fn send_suback(&mut self, packet_id: u16, codes: &[u8], out: &mut OutputBuffer) {
        let suback = Suback { packet_id, properties: Properties::NONE, codes };
        self.send_packet(out, |bytes| suback.encode(self.version(), bytes));
    }

    /// Sends an UNSUBACK with a reason code for each filter, in order.
    pub fn send_unsuback(&mut self, packet_id: u16, codes: &[u8], out: &mut OutputBuffer) {
        let unsuback = Unsuback { packet_id, properties: Properties::NONE, codes };
        self.send_packet(out, |bytes| unsuback.encode(self.version(), bytes));
    }

    /// Returns whether there is capacity in the window for a QoS 1 or 2 message.
    pub fn has_inflight_capacity(&self) -> bool {
        self.outgoing.has_capacity()
    }

    /// Returns the number of messages that the client has not acknowledged.
    pub fn inflight_count(&self) -> usize {
        self.outgoing.inflight_count()
    }

    /// Returns the messages that the client has not acknowledged, in the order of sending.
    pub fn inflight_entries(&self) -> impl Iterator<Item = &InflightEntry> {
        self.outgoing.entries()
    }

    /// Returns the packet identifiers of QoS 2 messages from the client that wait for PUBREL.
    pub fn awaiting_rel_ids(&self) -> Vec<u16> {
        self.incoming.awaiting_rel_ids()
    }

    /// Returns the total size of the messages that the client has not acknowledged.
    pub fn inflight_bytes(&self) -> usize {
        self.outgoing.inflight_bytes()
    }

    /// Returns the maximum number of unacknowledged messages to the client.
    pub fn inflight_max(&self) -> u16 {
        self.outgoing.inflight_max()
    }

    /// Returns the number of QoS 2 messages from the client that wait for PUBREL.
    pub fn awaiting_rel_count(&self) -> usize {
        self.incoming.awaiting_rel_count()
    }

    /// Sends unacknowledged messages of an earlier connection again [MQTT-4.4.0-1]. Messages that do not fit in the inflight
    /// window follow when the client acknowledges others. Call this once, after [`Session::send_connack`].
    pub fn resend_inflight(&mut self, epoch: Epoch, out: &mut OutputBuffer) {
        self.epoch_at_zero = Epoch(epoch.0.saturating_sub(self.last_packet_at.0));
        self.outgoing.resend_messages(self.capabilities(), epoch, out);
        self.outgoing.resend_pubrels(self.capabilities(), out);
    }

    /// Closes the connection. Clients of 5.0 get a DISCONNECT with the reason [MQTT-3.14.1-1].
    pub fn close(&mut self, reason: Reason, out: &mut OutputBuffer) {
        self.redirect(reason, None, out);
    }

    /// Like [`Session::close`], but the DISCONNECT also carries the Server Reference.
    pub fn redirect(&mut self, reason: Reason, reference: Option<&str>, out: &mut OutputBuffer) {
        if self.version().is_v5() {
            let reason = reason.or_unspecified(on::DISCONNECT);
            let bytes_max = self.rules.client_packet_max as usize;
            let fits = connect::send_with_optional_property(
                reference.map(crate::Property::ServerReference),
                bytes_max,
                out,
                |properties, bytes| {
                    Disconnect { reason, properties }.encode(self.version(), bytes);
                },
            );
            if !fits {
                out.close(CloseCause::ByServer(Reason::PacketTooLarge));
            }
        }
        out.close(CloseCause::ByServer(reason));
    }

    /// Returns the time for the next call of [`Session::handle_timeouts`]: the keep-alive deadline or a PUBREL deadline,
    /// whichever is first. Packets that arrive before then can postpone this time.
    pub fn next_deadline(&self) -> Option<Now> {
        let keep_alive = self.keep_alive_deadline();
        let pubrel = self.incoming.next_pubrel_deadline(self.rules.await_rel_timeout_ms);
        match (keep_alive, pubrel) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    /// Restarts the keep-alive timeout without a complete packet: because part of a packet has arrived, or because the
    /// server has paused reading.
    pub fn restart_keep_alive(&mut self, now: Now) {
        self.last_packet_at = now;
    }

    fn keep_alive_deadline(&self) -> Option<Now> {
        (self.keep_alive_timeout_ms > 0).then(|| self.last_packet_at.plus(u64::from(self.keep_alive_timeout_ms)))
    }

    /// Closes the connection if the keep-alive has timed out [MQTT-3.1.2-22], and forgets QoS 2 messages whose PUBREL
    /// is overdue. It is harmless to call this too early.
    pub fn handle_timeouts(&mut self, now: Now, out: &mut OutputBuffer) {
        self.incoming.expire(now, self.rules.await_rel_timeout_ms);
        self.outgoing.shrink();
        if self.keep_alive_deadline().is_some_and(|at| now >= at) {
            self.close(Reason::KeepAliveTimeout, out);
        }
    }

    /// Ends the connection and returns the state that the session keeps.
    pub fn into_inflight_state(self) -> InflightState {
        let awaiting_rel = self.incoming.awaiting_rel_ids();
        self.outgoing.into_inflight_state(awaiting_rel)
    }

    fn capabilities(&self) -> ClientCapabilities {
        let PacketLimits { version, client_packet_max: packet_bytes_max, .. } = self.rules;
        ClientCapabilities { version, packet_bytes_max }
    }

    fn send_ack(&self, ack: Ack<'_>, out: &mut OutputBuffer) {
        self.send_packet(out, |bytes| ack.encode(self.version(), bytes));
    }

    fn send_packet(&self, out: &mut OutputBuffer, write: impl FnOnce(&mut Vec<u8>)) {
        send_packet(&self.rules, out, write);
    }
}

/// Sends a packet, unless it is larger than the client accepts [MQTT-3.1.2-24]. In that case the connection is closed,
/// because a client that cannot receive responses cannot be served.
fn send_packet(rules: &PacketLimits, out: &mut OutputBuffer, write: impl FnOnce(&mut Vec<u8>)) {
    if !out.append_packet_within(rules.client_packet_max as usize, write) {
        out.close(CloseCause::ByServer(Reason::PacketTooLarge));
    }
}

#[cfg(test)]
mod tests;
