//! The MESSAGE frames that wait for ACK or NACK. The broker keeps their messages in flight, and a shared group gets them back when
//! the connection ends.
//!
//! EMQ X 4.4 ignores acknowledgements, so some applications send none. The gateway waives the oldest ones to keep those served.
//! It waives none of a persistent session, whose window limits them.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, QoS};

use super::subscriptions::{AckMode, Subscription};
use crate::session::{Loss, Request, SessionId, Sessions};

const FRAMES_MAX: usize = 10_000;
/// Limit for the messages that the broker keeps.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Milliseconds for which the zone's `max_inflight` may hold up a client that acknowledges nothing.
const STALL_MS: u64 = 30_000;

/// The answer of a client to the MESSAGE with this `message-id`.
#[derive(Clone, Copy)]
pub(super) enum Answer {
    Ack(u64),
    Nack(u64),
}

pub(super) struct Unacknowledged {
    session: SessionId,
    is_persistent: bool,
    /// By `message-id`.
    frames: BTreeMap<u64, Sent>,
    /// The frames of subscriptions with `ack:client`: their identifier and `message-id`.
    cumulative: BTreeSet<(u32, u64)>,
    /// By packet id.
    messages: BTreeMap<u16, InFlight>,
    message_bytes: usize,
    /// The end of the wait for a client whose inflight window has filled. Only an answer clears it.
    patience: Option<Now>,
    is_stalled: bool,
    /// Some message was acknowledged in the client's place.
    pub has_waived: bool,
}

struct Sent {
    /// `None`: the client had unsubscribed, and has not got the frame.
    subscription: Option<u32>,
    /// `None` with QoS 0. Such a frame matters only because its ACK covers earlier ones.
    packet_id: Option<u16>,
}

struct InFlight {
    topic: Box<str>,
    qos: QoS,
    bytes: usize,
    frames: usize,
}

impl Unacknowledged {
    pub fn persistent(session: SessionId) -> Unacknowledged {
        Unacknowledged { is_persistent: true, ..Unacknowledged::new(session) }
    }

    pub fn new(session: SessionId) -> Unacknowledged {
        let (frames, cumulative, messages) = Default::default();
        Unacknowledged {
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

    /// Notes a frame that needs an answer. A message without a subscription stays in flight too, for the sake of its shared group.
    pub fn add(&mut self, number: u64, to: Option<&Subscription>, publish: &Publish<'_>) {
        let packet_id = (publish.qos > QoS::AtMostOnce).then_some(publish.packet_id);
        let cumulative = to.filter(|to| to.mode == AckMode::Cumulative).map(|to| to.identifier);
        if let Some(packet_id) = packet_id {
            let message = self.messages.entry(packet_id).or_insert_with(|| {
                let bytes = publish.topic.len() + publish.properties.raw().len() + publish.payload.len();
                self.message_bytes += bytes;
                InFlight { topic: publish.topic.into(), qos: publish.qos, bytes, frames: 0 }
            });
            message.frames += 1;
        } else if cumulative.and_then(|identifier| self.oldest_of(identifier, number)).is_none()
            || (self.is_persistent && self.frames.len() >= FRAMES_MAX)
        {
            return;
        }
        self.cumulative.extend(cumulative.map(|identifier| (identifier, number)));
        self.frames.insert(number, Sent { subscription: to.map(|to| to.identifier), packet_id });
    }

    /// Acknowledges a message unless one of its frames needs an answer.
    pub fn finish(&self, publish: &Publish<'_>, fx: &mut dyn Sessions) {
        if publish.qos > QoS::AtMostOnce && !self.messages.contains_key(&publish.packet_id) {
            fx.request(self.session, acknowledgement(publish.qos, publish.packet_id));
        }
    }

    /// Handles ACK or NACK. An unknown id is no fault: its message had QoS 0, or was acknowledged before.
    pub fn answer(&mut self, answer: Answer, fx: &mut dyn Sessions) {
        let (number, loss) = match answer {
            Answer::Ack(number) => (number, None),
            Answer::Nack(number) => (number, Some(Loss::Rejected)),
        };
        let Some(identifier) = self.frames.get(&number).and_then(|sent| sent.subscription) else { return };
        while let Some(earlier) = self.oldest_of(identifier, number) {
            self.remove(earlier, loss, fx);
        }
        self.remove(number, loss, fx);
        self.patience = None;
    }

    fn oldest_of(&self, identifier: u32, before: u64) -> Option<u64> {
        self.cumulative.range((identifier, 0)..(identifier, before)).next().map(|(_, number)| *number)
    }

    /// Acknowledges the oldest messages in the client's place, as far as the limits demand.
    pub fn waive(&mut self, now: Now, fx: &mut dyn Sessions) {
        self.is_stalled = false;
        while !self.is_persistent
            && let Some((&oldest, sent)) = self.frames.first_key_value()
        {
            let is_full = fx.zone().max_inflight.is_some_and(|max| self.messages.len() >= usize::from(max));
            let is_overdue = is_full
                && (sent.subscription.is_none() || now >= *self.patience.get_or_insert(now.plus(STALL_MS)));
            let is_too_much = self.frames.len() > FRAMES_MAX
                || (self.message_bytes > MESSAGE_BYTES_MAX && self.messages.len() > 1);
            if !is_overdue && !is_too_much {
                self.is_stalled = is_full;
                return;
            }
            self.has_waived |= sent.subscription.is_some();
            self.remove(oldest, sent.subscription.is_none().then_some(Loss::Expired), fx);
        }
    }

    fn remove(&mut self, number: u64, loss: Option<Loss>, fx: &mut dyn Sessions) {
        let Some(Sent { subscription, packet_id }) = self.frames.remove(&number) else { return };
        if let Some(identifier) = subscription {
            self.cumulative.remove(&(identifier, number));
        }
        let Some((packet_id, message)) = packet_id.and_then(|id| Some((id, self.messages.get_mut(&id)?)))
        else {
            return;
        };
        if let Some(loss) = loss {
            fx.request(self.session, Request::Dropped { topic: &message.topic, qos: message.qos, loss });
        }
        message.frames -= 1;
        if message.frames == 0 {
            fx.request(self.session, acknowledgement(message.qos, packet_id));
            self.message_bytes -= message.bytes;
            self.messages.remove(&packet_id);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.patience.filter(|_| self.is_stalled)
    }
}

/// QoS 2 comes only from a zone with `upgrade_qos`, or from a subscription that the node has made.
fn acknowledgement(qos: QoS, packet_id: u16) -> Request<'static> {
    Request::Ack { kind: if qos == QoS::ExactlyOnce { AckKind::Pubrec } else { AckKind::Puback }, packet_id }
}
