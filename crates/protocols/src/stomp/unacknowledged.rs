//! The MESSAGE frames that wait for ACK or NACK. The broker keeps their messages in flight, and a shared group gets them back when
//! the connection ends.
//!
//! EMQ X 4.4 ignores acknowledgements, so some applications send none. To keep serving them, the gateway itself acknowledges
//! the oldest messages. It does not do so for a persistent session, where the inflight window limits the messages.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, QoS};

use super::subscriptions::{AckMode, Subscription};
use crate::session::{LossReason, Request, SessionId, Sessions};

const FRAMES_MAX: usize = 10_000;
/// Maximum number of bytes of unacknowledged messages that the broker keeps.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Milliseconds for which a full inflight window (`max_inflight`) may block a client that acknowledges nothing.
const STALL_MS: u64 = 30_000;

/// The answer of a client to the MESSAGE with this `message-id`.
#[derive(Clone, Copy)]
pub(super) enum AckOrNack {
    Ack(u64),
    Nack(u64),
}

pub(super) struct UnacknowledgedFrames {
    session: SessionId,
    is_persistent: bool,
    /// The frames that wait for ACK or NACK, by `message-id`.
    frames: BTreeMap<u64, SentFrame>,
    /// The subscription identifier and `message-id` of each frame whose subscription has `ack:client`.
    cumulative: BTreeSet<(u32, u64)>,
    /// The messages that the broker keeps in flight, by packet id.
    messages: BTreeMap<u16, InflightMessage>,
    message_bytes: usize,
    /// The time until which the gateway waits for a client whose inflight window is full. Only an ACK or NACK clears it.
    patience: Option<Now>,
    is_stalled: bool,
    /// True if the gateway has acknowledged a message on behalf of the client.
    pub has_waived: bool,
}

struct SentFrame {
    /// The subscription identifier; `None` if the client had unsubscribed, and so has not got the frame.
    subscription: Option<u32>,
    /// The packet id; `None` with QoS 0. Such a frame is tracked only because a cumulative ACK of it covers earlier frames.
    packet_id: Option<u16>,
}

struct InflightMessage {
    topic: Box<str>,
    qos: QoS,
    bytes: usize,
    frames: usize,
}

impl UnacknowledgedFrames {
    pub fn persistent(session: SessionId) -> UnacknowledgedFrames {
        UnacknowledgedFrames { is_persistent: true, ..UnacknowledgedFrames::new(session) }
    }

    pub fn new(session: SessionId) -> UnacknowledgedFrames {
        let (frames, cumulative, messages) = Default::default();
        UnacknowledgedFrames {
            session,
            is_persistent: false,
            frames,
            cumulative,
            messages,
            message_bytes: 0,
            patience: None,
            is_stalled: false,
            has_waived: false,
        }
    }

    /// Records a frame that needs an ACK or NACK. A message that has no subscription also stays unacknowledged, so that the
    /// broker returns it to its shared group later.
    pub fn add(&mut self, number: u64, to: Option<&Subscription>, publish: &Publish<'_>) {
        let packet_id = (publish.qos > QoS::AtMostOnce).then_some(publish.packet_id);
        let cumulative = to.filter(|to| to.mode == AckMode::Cumulative).map(|to| to.identifier);
        if let Some(packet_id) = packet_id {
            let message = self.messages.entry(packet_id).or_insert_with(|| {
                let bytes = publish.topic.len() + publish.properties.raw().len() + publish.payload.len();
                self.message_bytes += bytes;
                InflightMessage { topic: publish.topic.into(), qos: publish.qos, bytes, frames: 0 }
            });
            message.frames += 1;
        } else if cumulative.and_then(|identifier| self.oldest_cumulative_frame(identifier, number)).is_none()
            || (self.is_persistent && self.frames.len() >= FRAMES_MAX)
        {
            return;
        }
        self.cumulative.extend(cumulative.map(|identifier| (identifier, number)));
        self.frames.insert(number, SentFrame { subscription: to.map(|to| to.identifier), packet_id });
    }

    /// Acknowledges a message to the broker, unless one of its frames waits for the client's ACK or NACK.
    pub fn ack_unless_tracked(&self, publish: &Publish<'_>, fx: &mut dyn Sessions) {
        if publish.qos > QoS::AtMostOnce && !self.messages.contains_key(&publish.packet_id) {
            fx.request(self.session, ack_request(publish.qos, publish.packet_id));
        }
    }

    /// Handles ACK or NACK. An unknown id is not an error: its message had QoS 0, or was acknowledged before.
    pub fn handle_ack_or_nack(&mut self, answer: AckOrNack, fx: &mut dyn Sessions) {
        let (number, loss) = match answer {
            AckOrNack::Ack(number) => (number, None),
            AckOrNack::Nack(number) => (number, Some(LossReason::Rejected)),
        };
        let Some(identifier) = self.frames.get(&number).and_then(|sent| sent.subscription) else { return };
        while let Some(earlier) = self.oldest_cumulative_frame(identifier, number) {
            self.remove(earlier, loss, fx);
        }
        self.remove(number, loss, fx);
        self.patience = None;
    }

    fn oldest_cumulative_frame(&self, identifier: u32, before: u64) -> Option<u64> {
        self.cumulative.range((identifier, 0)..(identifier, before)).next().map(|(_, number)| *number)
    }

    /// Acknowledges the oldest messages on behalf of the client, until the limits are met.
    pub fn auto_ack_oldest(&mut self, now: Now, fx: &mut dyn Sessions) {
        self.is_stalled = false;
        while !self.is_persistent
            && let Some((&oldest, sent)) = self.frames.first_key_value()
        {
            let is_full = fx.zone().max_inflight.is_some_and(|max| self.messages.len() >= usize::from(max));
            let is_overdue =
                is_full && (sent.subscription.is_none() || now >= *self.patience.get_or_insert(now.plus(STALL_MS)));
            let is_too_much =
                self.frames.len() > FRAMES_MAX || (self.message_bytes > MESSAGE_BYTES_MAX && self.messages.len() > 1);
            if !is_overdue && !is_too_much {
                self.is_stalled = is_full;
                return;
            }
            self.has_waived |= sent.subscription.is_some();
            self.remove(oldest, sent.subscription.is_none().then_some(LossReason::Expired), fx);
        }
    }

    fn remove(&mut self, number: u64, loss: Option<LossReason>, fx: &mut dyn Sessions) {
        let Some(SentFrame { subscription, packet_id }) = self.frames.remove(&number) else { return };
        if let Some(identifier) = subscription {
            self.cumulative.remove(&(identifier, number));
        }
        let Some((packet_id, message)) = packet_id.and_then(|id| Some((id, self.messages.get_mut(&id)?))) else {
            return;
        };
        if let Some(loss) = loss {
            fx.request(self.session, Request::Dropped { topic: &message.topic, qos: message.qos, loss });
        }
        message.frames -= 1;
        if message.frames == 0 {
            fx.request(self.session, ack_request(message.qos, packet_id));
            self.message_bytes -= message.bytes;
            self.messages.remove(&packet_id);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.patience.filter(|_| self.is_stalled)
    }
}

/// The request that acknowledges a message. QoS 2 occurs only with `upgrade_qos`, or from a subscription made by the node.
fn ack_request(qos: QoS, packet_id: u16) -> Request<'static> {
    Request::Ack { kind: if qos == QoS::ExactlyOnce { AckKind::Pubrec } else { AckKind::Puback }, packet_id }
}
