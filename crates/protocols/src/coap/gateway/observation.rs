//! One observation (RFC 7641): its queue, and its notification in flight.

use std::collections::VecDeque;
use std::sync::Arc;

use mqtt::Now;

use super::budget::{Body, BudgetLease};
use super::downloads::{Downloads, ResponseContent};
use super::exchange::{Exchange, OCTET_STREAM, Resource};
use super::flight::{InflightConfirmable, PING_COPY, ReplyOutcome};
use super::peers::UnconfirmedNotification;
use super::turn::ClientEnvironment;
use crate::allowance::HEADER_BYTES;
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::message::{self, CoapOption, Header, Kind, Message, Token};
use crate::coap::retransmission::RetransmitAction;
use crate::datagram::Peer;
use crate::session::LossReason;

/// Without an ACK for this long, and for `SILENCE_NOTIFICATIONS`, or for a day, a notification is confirmable (§4.5).
const SILENCE_MS: u64 = 300_000;
const SILENCE_NOTIFICATIONS: u8 = 20;
const SILENCE_MS_MAX: u64 = 86_400_000;
/// Confirmable messages with at most this payload are exempt from the amplification limit, as they are about ping size.
const SMALL_PAYLOAD_BYTES: usize = 32;
const CON_COPIES: usize = 5;

/// A CoAP observation (RFC 7641): the subscription of a peer to a resource.
pub struct Observation {
    pub resource: Resource,
    pub subscription_id: u32,
    pub peer: Peer,
    pub token: Token,
    /// The peer has answered a CON, or uses DTLS.
    pub is_verified: bool,
    /// The Observe number of the response to the registration.
    pub first_sequence: u32,
    /// The content format of the response to the registration, and of all notifications (§4.2).
    pub format: u16,
    next_sequence: u32,
    kind: Kind,
    block_exponent: u8,
    ignores_duplicates: bool,
    heard_at: Now,
    sent_since_heard: u8,
    backlog: Option<Box<Backlog>>,
    pub lease: BudgetLease,
}

#[derive(Default)]
struct Backlog {
    queue: VecDeque<Notification>,
    bytes: usize,
    sent: Option<InflightNotification>,
}

struct Notification {
    body: Arc<Body>,
    arrival: u64,
    _lease: BudgetLease,
}

/// A confirmable notification or ping that has no answer yet.
struct InflightNotification {
    flight: InflightConfirmable,
    /// The notification that was sent; `None` for a ping.
    notification: Option<Notification>,
    allowance_bytes: usize,
}

/// The state of an observation after an input.
#[derive(PartialEq, Eq)]
pub enum ObservationStatus {
    Alive,
    Gone,
}

impl Observation {
    /// Creates an observation. The caller must call [`Observation::renew`] next.
    pub fn new(exchange: &Exchange, subscription_id: u32, lease: BudgetLease) -> Observation {
        Observation {
            resource: exchange.resource.clone(),
            subscription_id,
            peer: exchange.peer,
            token: exchange.header.token,
            is_verified: false,
            first_sequence: 0,
            format: OCTET_STREAM,
            next_sequence: 0,
            kind: exchange.header.kind,
            block_exponent: 0,
            ignores_duplicates: false,
            heard_at: Now(0),
            sent_since_heard: 0,
            backlog: None,
            lease,
        }
    }

    /// Applies an Observe request. A notification in flight is queued again, as its token or sequence number is outdated.
    pub fn renew(&mut self, exchange: &Exchange, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        self.requeue_inflight(downloads, turn);
        let Exchange { peer, header, .. } = *exchange;
        // The address of a request may be forged, so only an ACK counts as a sign of life from a known peer.
        if self.peer != peer || self.next_sequence == 0 {
            (self.is_verified, self.heard_at, self.sent_since_heard) = (peer.association.is_some(), turn.now, 0);
        }
        (self.peer, self.token, self.kind, self.resource.root) =
            (peer, header.token, header.kind, exchange.resource.root);
        self.block_exponent = exchange.block2.unwrap_or(Block::FIRST).exponent;
        self.first_sequence = self.take_sequence();
    }

    /// Queues a message. A full queue drops its oldest message. `held` is the bytes queued for the client's other
    /// observations.
    pub fn push(&mut self, topic: &str, payload: &[u8], held: usize, turn: &mut ClientEnvironment<'_>) {
        let zone = turn.fx.zone();
        let (length_max, bytes_max) =
            (zone.max_mqueue_len.unwrap_or(usize::MAX), zone.mqueue_bytes_in_memory().unwrap_or(u64::MAX));
        let backlog = self.backlog.get_or_insert_default();
        loop {
            let fits = backlog.queue.is_empty()
                || (backlog.queue.len() < length_max && (backlog.bytes + payload.len()) as u64 <= bytes_max);
            // One small message is exempt from the client's limit, so a dead observation cannot block the others.
            let held =
                if backlog.queue.is_empty() && payload.len() <= Block::FIRST.size() { 0 } else { held + backlog.bytes };
            if fits && let Some(notification) = Notification::new(topic, payload, held, turn) {
                backlog.bytes += notification.body.lease.bytes();
                return backlog.queue.push_back(notification);
            }
            let Some(oldest) = backlog.pop() else { break };
            turn.report_dropped(&oldest.body.topic, LossReason::QueueFull);
        }
        turn.report_dropped(topic, LossReason::QueueFull);
        self.free_empty_backlog();
    }

    pub fn queued_bytes(&self) -> usize {
        self.backlog.as_ref().map_or(0, |backlog| backlog.bytes)
    }

    /// The arrival number of the next notification, and the earliest time at which it may be sent.
    pub fn peek_next_notification(&self, downloads: &Downloads) -> Option<(u64, Now)> {
        let next = self.backlog.as_ref()?.queue.front()?;
        let blocks = next.body.payload.len().div_ceil(self.first_block().size());
        Some((
            next.arrival,
            downloads.delays_notification_until(&self.peer, &self.resource, blocks).unwrap_or_default(),
        ))
    }

    /// Sends the next notification, or a ping if the peer must first prove that it receives at this address.
    pub fn send(&mut self, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        let Some(mut backlog) = self.backlog.take() else { return };
        let silence_ms = if self.sent_since_heard < SILENCE_NOTIFICATIONS { SILENCE_MS_MAX } else { SILENCE_MS };
        let wants_ack = self.kind == Kind::Confirmable || turn.now.since(self.heard_at) >= silence_ms;
        let bytes = backlog.queue.front().map_or(0, |next| next.body.payload.len()).min(self.first_block().size());
        let cost = if self.is_verified { 0 } else { (HEADER_BYTES + bytes) * if wants_ack { CON_COPIES } else { 1 } };
        let is_allowed = cost == 0 || turn.shared.allowance.try_spend(self.peer.ip, cost, turn.now);
        let kind = if wants_ack || !is_allowed { Kind::Confirmable } else { Kind::NonConfirmable };
        let id = turn.shared.peers.next_id(&self.peer);
        let notification = if is_allowed || bytes <= SMALL_PAYLOAD_BYTES { backlog.pop() } else { None };
        let datagram = match &notification {
            Some(Notification { body, .. }) => {
                let message = Message::new(Header { kind, code: code::CONTENT, id, token: self.token })
                    .with_number(CoapOption::Observe, self.take_sequence());
                let content = ResponseContent { body: body.clone(), format: self.format, is_notification: true };
                downloads.begin(message, content, self.first_block(), (&self.peer, &self.resource), turn).encode()
            }
            None => message::ping(id).to_vec(),
        };
        turn.fx.send(&self.peer, &datagram);
        if kind == Kind::Confirmable {
            let allowance_bytes = if is_allowed { cost } else { 0 };
            backlog.sent = Some(InflightNotification {
                flight: InflightConfirmable::new(self.peer, datagram, turn),
                notification,
                allowance_bytes,
            });
        } else {
            let Observation { subscription_id, token, .. } = *self;
            turn.shared.peers.record_unconfirmed(UnconfirmedNotification {
                session: turn.session,
                subscription_id,
                id,
                token,
            });
            self.sent_since_heard = self.sent_since_heard.saturating_add(1);
        }
        self.backlog = Some(backlog);
        self.free_empty_backlog();
    }

    /// Returns whether a reply belongs to the CON in flight.
    pub fn matches_reply(&self, from: &Peer, reply: Header) -> bool {
        self.inflight_confirmable().is_some_and(|flight| flight.matches_reply(from, reply))
    }

    /// Handles the ACK or RST of the confirmable message in flight.
    pub fn handle_reply(
        &mut self,
        from: &Peer,
        reply: Header,
        downloads: &mut Downloads,
        turn: &mut ClientEnvironment<'_>,
    ) -> ObservationStatus {
        let Some(sent) = self.inflight_mut() else { return ObservationStatus::Alive };
        match (sent.flight.handle_reply(reply, turn), &sent.notification) {
            (ReplyOutcome::Open, _) => return ObservationStatus::Alive,
            (ReplyOutcome::Reset, Some(_)) => return ObservationStatus::Gone,
            (ReplyOutcome::Ignored, Some(notification)) => {
                // Counts as dropped: the peer probably has the notification, but it may have been too large to arrive.
                turn.report_dropped(&notification.body.topic, LossReason::Expired);
                self.ignores_duplicates = true;
            }
            (ReplyOutcome::Acknowledged, Some(_)) => (self.heard_at, self.sent_since_heard) = (turn.now, 0),
            (_, None) => {}
        }
        if let Some(InflightNotification { notification: Some(notification), allowance_bytes, .. }) =
            self.take_inflight(turn)
        {
            downloads.confirm_first_block(from, &self.resource, &notification.body, turn.now);
            if allowance_bytes > 0 {
                turn.shared.allowance.refund(from.ip, allowance_bytes);
            }
        }
        (self.peer, self.is_verified) = (*from, true);
        self.free_empty_backlog();
        ObservationStatus::Alive
    }

    /// Repeats the CON in flight if that is due. `latest` is the peer of the client's latest request.
    pub fn retransmit(&mut self, latest: &Peer, turn: &mut ClientEnvironment<'_>) -> ObservationStatus {
        let ping_copy = if self.ignores_duplicates { 2 } else { PING_COPY };
        match self.inflight_mut().map(|sent| sent.flight.retransmit(latest, ping_copy, turn)) {
            Some(RetransmitAction::GiveUp) => ObservationStatus::Gone,
            _ => ObservationStatus::Alive,
        }
    }

    /// The time of the next retransmission, if a CON is in flight.
    pub fn retransmit_at(&self) -> Option<Now> {
        self.inflight_confirmable().map(InflightConfirmable::retransmit_at)
    }

    /// Sends an error response code, which tells the observer that the observation has ended (§3.2).
    pub fn send_end(&self, code: u8, turn: &mut ClientEnvironment<'_>) {
        let id = turn.shared.peers.next_id(&self.peer);
        let header = Header { kind: Kind::NonConfirmable, code, id, token: self.token };
        turn.fx.send(&self.peer, &Message::new(header).encode());
    }

    /// Ends the observation, and reports its undelivered notifications as lost.
    pub fn end(&mut self, loss: LossReason, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        self.requeue_inflight(downloads, turn);
        for notification in self.backlog.take().into_iter().flat_map(|backlog| backlog.queue) {
            turn.report_dropped(&notification.body.topic, loss);
        }
    }

    fn requeue_inflight(&mut self, downloads: &mut Downloads, turn: &mut ClientEnvironment<'_>) {
        if let Some(notification) = self.take_inflight(turn).and_then(|sent| sent.notification) {
            downloads.cancel_download(&self.resource, &notification.body);
            let backlog = self.backlog.get_or_insert_default();
            backlog.bytes += notification.body.lease.bytes();
            backlog.queue.push_front(notification);
        }
    }

    fn inflight_confirmable(&self) -> Option<&InflightConfirmable> {
        Some(&self.backlog.as_ref()?.sent.as_ref()?.flight)
    }

    fn inflight_mut(&mut self) -> Option<&mut InflightNotification> {
        self.backlog.as_mut()?.sent.as_mut()
    }

    fn take_inflight(&mut self, turn: &mut ClientEnvironment<'_>) -> Option<InflightNotification> {
        self.backlog.as_mut()?.sent.take().inspect(|sent| sent.flight.stop_awaiting_replies(turn))
    }

    /// Returns the next Observe number. The numbers wrap, because the option has 24 bits.
    fn take_sequence(&mut self) -> u32 {
        let sequence = self.next_sequence;
        self.next_sequence = sequence % 0xFF_FFFF + 1;
        sequence
    }

    fn first_block(&self) -> Block {
        Block { exponent: self.block_exponent, ..Block::FIRST }
    }

    fn free_empty_backlog(&mut self) {
        self.backlog.take_if(|backlog| backlog.queue.is_empty() && backlog.sent.is_none());
    }
}

impl Backlog {
    fn pop(&mut self) -> Option<Notification> {
        self.queue.pop_front().inspect(|oldest| self.bytes -= oldest.body.lease.bytes())
    }
}

impl Notification {
    fn new(topic: &str, payload: &[u8], held: usize, turn: &mut ClientEnvironment<'_>) -> Option<Notification> {
        let shared = &mut *turn.shared;
        let lease = shared.outgoing.try_reserve(2 * size_of::<Notification>(), held)?;
        let latest = shared.latest.upgrade().filter(|body| *body.topic == *topic && *body.payload == *payload);
        let body = latest.or_else(|| Body::new(topic, payload, &shared.outgoing, held))?;
        shared.latest = Arc::downgrade(&body);
        shared.arrivals += 1;
        Some(Notification { body, arrival: shared.arrivals, _lease: lease })
    }
}
