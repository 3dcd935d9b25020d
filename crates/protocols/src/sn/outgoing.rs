//! Messages to a device (§6.10): their queue, the REGISTER of their topics, and retransmission (§6.13).
//!
//! The broker hands over one QoS 1 or 2 message at a time, so nearly all of the queue has QoS 0.

use std::collections::VecDeque;

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Property, QoS};

use super::io::Io;
use super::packet::{Flags, PAYLOAD_BYTES_MAX, Packet, TopicKind, code};
use super::topics::{Mark, Topics};
use crate::session::{End, Loss, Request};

const QUEUE_BYTES_MAX: usize = 1 << 20;
const REGISTER_RETRY_MS: u64 = 5_000;
/// Attempts of a REGISTER, and of a message whose topic id the device rejects.
const TRIES_MAX: u8 = 4;
/// The message id of a REGISTER for `subs_resume`.
const RESUME_ID: u16 = 0xFFFF;
/// A device that has woken up gets so many messages at a time, so that its buffers do not overflow.
const BATCH_MESSAGES: usize = 16;
const BATCH_PAUSE_MS: u64 = 5;
/// The longest wait of messages for the confirmation of a device's own PUBLISH, which back-pressure may delay without end.
const HOLD_MS: u64 = 500;
const HOLD_MESSAGES: usize = 8;
/// The pause of a device without allowance, and the time between its challenges.
const UNPAID_PAUSE_MS: u64 = 500;
const CHALLENGE_PAUSE_MS: u64 = 5_000;
/// The longest topic or payload of a challenge.
const CHALLENGE_BYTES_MAX: usize = 128;
/// The topic of a challenge for a device that knows no other.
const CHALLENGE_TOPIC: (u16, &[u8]) = (0xFFFE, b"$SN/address");

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    AtOnce,
    InBatches,
}

#[derive(Default)]
pub struct Outgoing {
    queue: VecDeque<Delivery>,
    queue_bytes: usize,
    /// Messages with QoS 0 do not wait for its end.
    inflight: Option<Delivery>,
    retry_at: Now,
    /// All messages wait for its end.
    registration: Option<Registration>,
    paused_until: Option<Now>,
    /// Set once the allowance has held the device up.
    challenge: Option<Challenge>,
}

/// The REGISTER whose answer proves the address of the device.
#[derive(Clone, Copy)]
struct Challenge {
    id: u16,
    due: Now,
}

#[derive(Default)]
struct Delivery {
    topic: Box<str>,
    payload: Box<[u8]>,
    flags: Flags,
    topic_id: u16,
    id: u16,
    /// The id of the broker, if `id` is a random one.
    original_id: Option<u16>,
    step: Step,
    rejections: u8,
    expires_at: Option<Now>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Publish,
    /// The payload fits no datagram, and was not kept.
    TooLarge,
    /// The PUBREL of the broker is due.
    Received,
    /// The same, but the device expects no PUBREL: the message was dropped, or has got a PUBACK.
    Finished,
    Release,
}

#[derive(Clone, Copy)]
struct Registration {
    topic_id: u16,
    id: u16,
    tries: u8,
    due: Now,
}

impl Registration {
    fn resuming(topic_id: u16) -> Registration {
        Registration { topic_id, id: RESUME_ID, tries: 0, due: Now(0) }
    }

    /// Some clients fail at message ids above 32,767.
    fn for_message(topic_id: u16, id: u16) -> Registration {
        let id = if id == 0 { topic_id } else { id };
        Registration { topic_id, id: (id & 0x7FFF).max(1), tries: 0, due: Now(0) }
    }
}

impl Delivery {
    fn bytes(&self) -> usize {
        size_of::<Delivery>() + self.topic.len() + self.payload.len()
    }

    fn is_qos0(&self) -> bool {
        self.flags.qos() == QoS::AtMostOnce
    }

    fn send(&mut self, io: &mut Io<'_>) {
        let Delivery { flags, topic_id, id, .. } = *self;
        match self.step {
            Step::Publish => io.send(Packet::Publish { flags, topic_id, id, payload: &self.payload }),
            Step::Release => io.send(Packet::Pubrel { id }),
            Step::TooLarge | Step::Received | Step::Finished => {}
        }
        self.flags = flags.with(Flags::DUP, true);
    }
}

/// Sends a message that needs no state. Returns false for any other.
pub fn send_at_once(message: &Publish<'_>, topics: &Topics, io: &mut Io<'_>) -> bool {
    let Publish { qos: qos @ QoS::AtMostOnce, topic, payload, retain, .. } = *message else { return false };
    let address = topics.address(topic.as_bytes(), io);
    let address = address.filter(|_| payload.len() <= PAYLOAD_BYTES_MAX && io.pay(payload.len()));
    if let Some((kind, topic_id)) = address {
        io.send(Packet::Publish {
            flags: Flags::new(qos, kind).with(Flags::RETAIN, retain),
            topic_id,
            id: 0,
            payload,
        });
    }
    address.is_some()
}

/// Returns whether the gateway has the memory to queue a message.
pub fn has_memory_for(message: &Publish<'_>, io: &Io<'_>) -> bool {
    io.may_grow(size_of::<Delivery>() + message.topic.len() + message.payload.len())
}

impl Outgoing {
    /// Begins with a REGISTER for each subscribed topic.
    pub fn resuming(topics: &Topics) -> Outgoing {
        Outgoing {
            registration: topics.subscribed_after(0).map(Registration::resuming),
            ..Outgoing::default()
        }
    }

    /// Queues a message. A full queue drops its oldest ones with QoS 0.
    pub fn push(&mut self, message: &Publish<'_>, io: &mut Io<'_>) {
        let Publish { dup, qos, retain, topic, packet_id, properties, payload } = *message;
        let fits = payload.len().max(topic.len()) <= PAYLOAD_BYTES_MAX;
        let expiry =
            properties.find(|p| if let Property::MessageExpiry(seconds) = p { Some(seconds) } else { None });
        let before = self.queue_bytes;
        self.enqueue(Delivery {
            topic: topic.into(),
            payload: if fits { payload.into() } else { Box::default() },
            flags: Flags::new(qos, TopicKind::Normal).with(Flags::RETAIN, retain).with(Flags::DUP, dup),
            id: packet_id,
            step: if fits { Step::Publish } else { Step::TooLarge },
            expires_at: expiry.filter(|_| !dup).map(|seconds| io.now.plus(u64::from(seconds) * 1_000)),
            ..Delivery::default()
        });
        let bytes_max = if io.may_grow(self.queue_bytes - before) { QUEUE_BYTES_MAX } else { before };
        let length_max = io.fx.zone().max_mqueue_len.unwrap_or(usize::MAX);
        while (self.queue_bytes > bytes_max || self.queue.len() > length_max)
            && self.drop_oldest(Loss::QueueFull, io)
        {}
    }

    /// Drops the oldest message with QoS 0. Returns false if there is none.
    pub fn drop_oldest(&mut self, loss: Loss, io: &mut Io<'_>) -> bool {
        let oldest = self.queue.iter().position(Delivery::is_qos0).and_then(|index| self.dequeue(index));
        oldest.map(|delivery| self.discard(delivery, loss, io)).is_some()
    }

    /// Handles a PUBREL of the broker, which may belong to an earlier connection.
    pub fn release(&mut self, id: u16, io: &mut Io<'_>) {
        let release = Delivery {
            flags: Flags::new(QoS::ExactlyOnce, TopicKind::Normal),
            id,
            step: Step::Release,
            ..Delivery::default()
        };
        match self.inflight.take_if(|delivery| delivery.id == id) {
            Some(Delivery { step: Step::Finished, .. }) => {
                io.request(Request::Ack { kind: AckKind::Pubcomp, packet_id: id })
            }
            Some(_) => (self.inflight, self.retry_at) = (Some(release), io.now),
            None => self.enqueue(release),
        }
    }

    /// Handles an answer of the device. The broker gets each acknowledgement once.
    pub fn receive(&mut self, packet: Packet<'_>, topics: &mut Topics, io: &mut Io<'_>) {
        if self.judge(packet, io) {
            return;
        }
        match packet {
            Packet::Regack { topic_id, id, code } => self.registered(topic_id, id, code, topics, io),
            Packet::Puback { id, code: code::ACCEPTED, .. } => self.acknowledged(AckKind::Puback, id, io),
            Packet::Puback { code: code::CONGESTION, .. } => {}
            Packet::Puback { topic_id, id, code } => self.rejected(topic_id, id, code, topics, io),
            Packet::Pubrec { id } => self.acknowledged(AckKind::Pubrec, id, io),
            Packet::Pubcomp { id } => self.acknowledged(AckKind::Pubcomp, id, io),
            _ => {}
        }
    }

    /// Takes an answer that may prove the address. Returns true if it is the REGACK of the challenge.
    fn judge(&mut self, packet: Packet<'_>, io: &mut Io<'_>) -> bool {
        let random = self.inflight.as_ref().filter(|sent| sent.original_id.is_some());
        let is_right = match (packet, self.challenge, random) {
            (Packet::Regack { id, .. }, Some(challenge), _) => id == challenge.id,
            (Packet::Puback { id, .. } | Packet::Pubrec { id }, _, Some(sent)) => id == sent.id,
            _ => return false,
        };
        io.judge(is_right);
        if is_right {
            self.proceed();
        }
        is_right && matches!(packet, Packet::Regack { .. })
    }

    /// Pays for a datagram. Without allowance all messages wait, and the device is asked to prove its address.
    fn pay(&mut self, bytes: usize, topics: &Topics, io: &mut Io<'_>) -> bool {
        let is_paid = io.pay(bytes);
        if !is_paid {
            self.ask_for_proof(topics, io);
        }
        is_paid
    }

    fn ask_for_proof(&mut self, topics: &Topics, io: &mut Io<'_>) {
        self.paused_until = Some(io.now.plus(UNPAID_PAUSE_MS));
        let challenge = self.challenge.get_or_insert_with(|| Challenge { id: io.random_id(), due: io.now });
        let (topic_id, topic) = topics.any_known(CHALLENGE_BYTES_MAX).unwrap_or(CHALLENGE_TOPIC);
        if challenge.due <= io.now && (io.trust.take_challenge() || io.pay(topic.len())) {
            challenge.due = io.now.plus(CHALLENGE_PAUSE_MS);
            io.send(Packet::Register { topic_id, id: challenge.id, topic });
        }
    }

    /// The same for the first message of the queue. One with QoS 1 is a challenge itself, for firmware that knows no REGISTER.
    fn pay_for_next(&mut self, topics: &Topics, io: &mut Io<'_>) -> Option<()> {
        let next = self.queue.front()?;
        let (bytes, is_qos1) = (next.payload.len(), next.flags.qos() == QoS::AtLeastOnce);
        let is_paid = io.pay(bytes);
        if !(is_paid || (is_qos1 && bytes <= CHALLENGE_BYTES_MAX && io.trust.take_challenge())) {
            self.ask_for_proof(topics, io);
            return None;
        }
        if is_qos1 && (!is_paid || (self.challenge.is_some() && !io.is_proved())) {
            let next = self.queue.front_mut()?;
            next.original_id = Some(std::mem::replace(&mut next.id, io.random_id()));
        }
        Some(())
    }

    /// EMQ X 4.4 takes PUBACK and PUBREC for either QoS, so firmware may use one of them for all messages.
    fn acknowledged(&mut self, answer: AckKind, id: u16, io: &mut Io<'_>) {
        let Some(sent) = self.inflight.as_ref().filter(|sent| sent.id == id) else { return };
        let (kind, next) = match (sent.step, sent.flags.qos(), answer) {
            (Step::Publish, QoS::AtLeastOnce, AckKind::Puback) => (AckKind::Puback, None),
            (Step::Publish, QoS::AtLeastOnce, AckKind::Pubrec) => {
                io.send(Packet::Pubrel { id });
                (AckKind::Puback, None)
            }
            (Step::Publish, _, AckKind::Puback) => (AckKind::Pubrec, Some(Step::Finished)),
            (Step::Publish, _, AckKind::Pubrec) => (AckKind::Pubrec, Some(Step::Received)),
            (Step::Release, _, AckKind::Pubrec) => return io.send(Packet::Pubrel { id }),
            (Step::Release, _, AckKind::Pubcomp) => (AckKind::Pubcomp, None),
            _ => return,
        };
        io.request(Request::Ack { kind, packet_id: sent.original_id.unwrap_or(id) });
        self.inflight = next.map(|step| Delivery { id, step, ..Delivery::default() });
    }

    fn rejected(&mut self, topic_id: u16, id: u16, code: u8, topics: &mut Topics, io: &mut Io<'_>) {
        let may_register = code == code::INVALID_TOPIC_ID
            && topics.name(TopicKind::Normal, topic_id, &io.shared.settings).is_some();
        if let Some(mut sent) = self.inflight.take_if(|sent| (sent.id, sent.step) == (id, Step::Publish)) {
            // A copy of this PUBACK may come during the registration.
            sent.rejections += u8::from(self.registration.is_none());
            if !may_register || sent.rejections >= TRIES_MAX {
                return self.discard(sent, Loss::Rejected, io);
            }
            sent.flags = sent.flags.with(Flags::DUP, false);
            (self.inflight, self.retry_at) = (Some(sent), io.now);
        }
        if may_register {
            topics.unmark(topic_id, Mark::Known, io);
            self.registration.get_or_insert(Registration::for_message(topic_id, id));
        }
    }

    fn registered(&mut self, topic_id: u16, id: u16, code: u8, topics: &mut Topics, io: &mut Io<'_>) {
        let is_answered = |sent: &mut Registration| {
            (sent.topic_id == topic_id || (topic_id, id) == (0, sent.id))
                && (code != code::CONGESTION || sent.id == RESUME_ID)
        };
        let Some(sent) = self.registration.take_if(is_answered) else { return };
        if code == code::ACCEPTED {
            topics.mark(sent.topic_id, Mark::Known, io);
        } else if sent.id != RESUME_ID {
            let qos_max = if self.inflight.is_some() { QoS::AtMostOnce } else { QoS::ExactlyOnce };
            self.drop_topic(sent.topic_id, qos_max, Loss::Rejected, topics, io);
        }
        if sent.id == RESUME_ID {
            self.registration = topics.subscribed_after(sent.topic_id).map(Registration::resuming);
        }
    }

    /// Drops the queued messages of a topic that the device does not take.
    fn drop_topic(&mut self, topic_id: u16, qos_max: QoS, loss: Loss, topics: &Topics, io: &mut Io<'_>) {
        let settings = io.shared.settings.clone();
        let name = topics.name(TopicKind::Normal, topic_id, &settings).filter(|name| !name.is_empty());
        self.queue_bytes = 0;
        for delivery in std::mem::take(&mut self.queue) {
            if name == Some(delivery.topic.as_bytes()) && delivery.flags.qos() <= qos_max {
                self.discard(delivery, loss, io);
            } else {
                self.enqueue(delivery);
            }
        }
    }

    /// Lets a confirmation overtake the queue after a [`Outgoing::push`]. A burst ends the wait, so that nothing is dropped for it.
    pub fn hold(&mut self, io: &Io<'_>) {
        if self.queue.len() >= io.fx.zone().max_mqueue_len.unwrap_or(usize::MAX).min(HOLD_MESSAGES) {
            self.proceed();
        } else {
            self.paused_until.get_or_insert(io.now.plus(HOLD_MS));
        }
    }

    /// Ends the wait of [`Outgoing::hold`].
    pub fn proceed(&mut self) {
        self.paused_until = None;
    }

    /// Makes the unanswered packet due at once.
    pub fn hurry(&mut self) {
        self.retry_at = Now(0);
        if let Some(registration) = &mut self.registration {
            (registration.tries, registration.due) = (0, Now(0));
        }
    }

    /// Sends all that is due to a device that listens.
    pub fn flush(&mut self, pace: Pace, topics: &mut Topics, io: &mut Io<'_>) -> Result<(), End> {
        self.paused_until.take_if(|until| *until <= io.now);
        let mut count = 0;
        while self.paused_until.is_none() && !io.is_saving() {
            if let Some(registration) = self.registration {
                if io.now < registration.due {
                    break;
                }
                self.register(registration, topics, io)?;
                continue;
            }
            if let Some(inflight) = self.inflight.as_ref().filter(|_| self.retry_at <= io.now) {
                if !self.pay(inflight.payload.len(), topics, io) {
                    break;
                }
                self.inflight.iter_mut().for_each(|inflight| inflight.send(io));
                self.retry_at = io.now.plus(io.retry_ms());
            }
            if self.start_next(topics, io).is_none() {
                break;
            }
            count += 1;
            if pace == Pace::InBatches && count == BATCH_MESSAGES {
                self.paused_until = Some(io.now.plus(BATCH_PAUSE_MS));
            }
        }
        Ok(())
    }

    fn register(
        &mut self,
        Registration { topic_id, id, tries, .. }: Registration,
        topics: &Topics,
        io: &mut Io<'_>,
    ) -> Result<(), End> {
        let settings = io.shared.settings.clone();
        let name = topics.name(TopicKind::Normal, topic_id, &settings);
        if let Some(topic) = name.filter(|name| tries < TRIES_MAX && name.len() <= PAYLOAD_BYTES_MAX) {
            if !self.pay(topic.len(), topics, io) {
                return Ok(());
            }
            io.send(Packet::Register { topic_id, id, topic });
            let due = io.now.plus(REGISTER_RETRY_MS.min(io.retry_ms()));
            self.registration = Some(Registration { topic_id, id, tries: tries + 1, due });
        } else if id == RESUME_ID {
            return Err(End::Lost);
        } else {
            // A message with QoS 1 or 2 stays, and begins the next registration.
            self.registration = None;
            self.drop_topic(topic_id, QoS::AtMostOnce, Loss::Expired, topics, io);
        }
        Ok(())
    }

    /// Takes one step for the first message of the queue; `None` if there is none to take.
    fn start_next(&mut self, topics: &mut Topics, io: &mut Io<'_>) -> Option<()> {
        let next = self.queue.front().filter(|next| next.is_qos0() || self.inflight.is_none())?;
        let address = match next.step {
            Step::Release => Ok((TopicKind::Normal, 0)),
            Step::TooLarge => Err(Loss::TooLarge),
            _ if next.expires_at.is_some_and(|at| at < io.now) => Err(Loss::Expired),
            _ => topics.address(next.topic.as_bytes(), io).ok_or(Loss::QueueFull),
        };
        if address == Err(Loss::QueueFull)
            && let Some(topic_id) = topics.register(next.topic.as_bytes(), io)
        {
            self.registration = Some(Registration::for_message(topic_id, next.id));
            return Some(());
        }
        if address.is_ok() {
            self.pay_for_next(topics, io)?;
        }
        let mut next = self.dequeue(0)?;
        match address {
            Err(loss) => self.discard(next, loss, io),
            Ok((kind, topic_id)) => {
                (next.flags, next.topic_id) = (next.flags.with(kind as u8, true), topic_id);
                next.send(io);
                if !next.is_qos0() {
                    (self.inflight, self.retry_at) = (Some(next), io.now.plus(io.retry_ms()));
                }
            }
        }
        Some(())
    }

    /// Reports a lost message, and acknowledges it in place of the device.
    fn discard(&mut self, delivery: Delivery, loss: Loss, io: &mut Io<'_>) {
        let Delivery { topic, flags, id, original_id, .. } = delivery;
        let id = original_id.unwrap_or(id);
        io.request(Request::Dropped { topic: &topic, qos: flags.qos(), loss });
        match flags.qos() {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => io.request(Request::Ack { kind: AckKind::Puback, packet_id: id }),
            QoS::ExactlyOnce => {
                io.request(Request::Ack { kind: AckKind::Pubrec, packet_id: id });
                self.inflight = Some(Delivery { id, step: Step::Finished, ..Delivery::default() });
            }
        }
    }

    fn enqueue(&mut self, delivery: Delivery) {
        self.queue_bytes += delivery.bytes();
        self.queue.push_back(delivery);
    }

    fn dequeue(&mut self, index: usize) -> Option<Delivery> {
        if self.queue.capacity() > 4 * self.queue.len() + BATCH_MESSAGES {
            self.queue.shrink_to_fit();
        }
        self.queue.remove(index).inspect(|delivery| self.queue_bytes -= delivery.bytes())
    }

    /// Returns whether a new message has to wait behind others.
    pub fn is_blocked(&self) -> bool {
        !self.queue.is_empty() || self.registration.is_some()
    }

    /// Returns whether a PUBREL of the broker is due that the gateway answers itself.
    pub fn owes_pubcomp(&self) -> bool {
        self.inflight.as_ref().is_some_and(|delivery| delivery.step == Step::Finished)
    }

    pub fn is_idle(&self) -> bool {
        !self.is_blocked() && self.inflight.is_none()
    }

    /// The time for the next [`Outgoing::flush`].
    pub fn wake_at(&self) -> Option<Now> {
        self.paused_until
            .or(self.registration.map(|sent| sent.due))
            .or(self.inflight.as_ref().map(|_| self.retry_at))
    }

    pub fn bytes(&self) -> usize {
        self.queue_bytes + self.inflight.as_ref().map_or(0, Delivery::bytes)
    }
}
