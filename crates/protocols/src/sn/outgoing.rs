//! Messages to a device (§6.10): their queue, the REGISTER of their topics, and retransmission (§6.13).
//!
//! The broker hands over one QoS 1 or 2 message at a time, so nearly all of the queue has QoS 0.

use std::collections::VecDeque;

use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Property, QoS};

use super::io::DeviceIo;
use super::packet::{Flags, PAYLOAD_BYTES_MAX, Packet, TopicKind, code};
use super::topics::{TopicFlag, TopicIdTable};
use crate::session::{EndReason, LossReason, Request};

const QUEUE_BYTES_MAX: usize = 1 << 20;
const REGISTER_RETRY_MS: u64 = 5_000;
/// Maximum number of attempts for a REGISTER, and for a message whose topic id the device rejects.
const TRIES_MAX: u8 = 4;
/// The message id of the REGISTER packets that the setting `subs_resume` sends when a session is resumed.
const RESUME_ID: u16 = 0xFFFF;
/// A device that has woken up gets this many messages at a time, so that its buffers do not overflow.
const BATCH_MESSAGES: usize = 16;
const BATCH_PAUSE_MS: u64 = 5;
/// Maximum time that messages wait for the acknowledgement of the device's own PUBLISH, which back-pressure may delay
/// forever.
const HOLD_MS: u64 = 500;
const HOLD_MESSAGES: usize = 8;
/// The pause in sending while the amplification limit is used up. `CHALLENGE_PAUSE_MS` is the time between two packets that
/// verify the device's address.
const UNPAID_PAUSE_MS: u64 = 500;
const CHALLENGE_PAUSE_MS: u64 = 5_000;
/// Maximum length of the topic or payload in a packet that verifies the device's address (a challenge).
const CHALLENGE_BYTES_MAX: usize = 128;
/// The topic for the REGISTER that verifies the address of a device, if the device knows no suitable topic.
const CHALLENGE_TOPIC: (u16, &[u8]) = (0xFFFE, b"$SN/address");

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SendPace {
    AtOnce,
    InBatches,
}

#[derive(Default)]
pub struct OutgoingMessages {
    queue: VecDeque<Delivery>,
    queue_bytes: usize,
    /// The QoS 1 or 2 message in flight. Messages with QoS 0 do not wait for its acknowledgement.
    inflight: Option<Delivery>,
    retry_at: Now,
    /// The REGISTER in flight. All messages wait until it is answered or given up.
    registration: Option<PendingRegister>,
    paused_until: Option<Now>,
    /// The pending check of the device's address. It is set once the amplification limit has delayed a message.
    challenge: Option<AddressChallenge>,
}

/// A REGISTER with a random message id. An answer to it proves that the device receives at its address.
#[derive(Clone, Copy)]
struct AddressChallenge {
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
    /// The broker's packet id, if `id` was replaced by a random id to verify the device's address.
    original_id: Option<u16>,
    step: DeliveryState,
    rejections: u8,
    expires_at: Option<Now>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum DeliveryState {
    #[default]
    Publish,
    /// The payload does not fit in a datagram, and was not kept.
    TooLarge,
    /// The device has sent PUBREC, and the broker's PUBREL is awaited.
    Received,
    /// Waiting for the broker's PUBREL, which the device does not need: the message was dropped, or it has sent PUBACK.
    Finished,
    Release,
}

#[derive(Clone, Copy)]
struct PendingRegister {
    topic_id: u16,
    id: u16,
    tries: u8,
    due: Now,
}

impl PendingRegister {
    fn for_subs_resume(topic_id: u16) -> PendingRegister {
        PendingRegister { topic_id, id: RESUME_ID, tries: 0, due: Now(0) }
    }

    /// Creates the REGISTER for a message's topic. Some clients fail at message ids above 32,767, so the id stays lower.
    fn for_message(topic_id: u16, id: u16) -> PendingRegister {
        let id = if id == 0 { topic_id } else { id };
        PendingRegister { topic_id, id: (id & 0x7FFF).max(1), tries: 0, due: Now(0) }
    }
}

impl Delivery {
    fn bytes(&self) -> usize {
        size_of::<Delivery>() + self.topic.len() + self.payload.len()
    }

    fn is_qos0(&self) -> bool {
        self.flags.qos() == QoS::AtMostOnce
    }

    fn send(&mut self, io: &mut DeviceIo<'_>) {
        let Delivery { flags, topic_id, id, .. } = *self;
        match self.step {
            DeliveryState::Publish => io.send(Packet::Publish { flags, topic_id, id, payload: &self.payload }),
            DeliveryState::Release => io.send(Packet::Pubrel { id }),
            DeliveryState::TooLarge | DeliveryState::Received | DeliveryState::Finished => {}
        }
        self.flags = flags.with(Flags::DUP, true);
    }
}

/// Sends a QoS 0 message directly, if it needs no REGISTER and no queueing. Returns false if it was not sent.
pub fn try_send_directly(message: &Publish<'_>, topics: &TopicIdTable, io: &mut DeviceIo<'_>) -> bool {
    let Publish { qos: qos @ QoS::AtMostOnce, topic, payload, retain, .. } = *message else { return false };
    let address = topics.topic_id_for_publish(topic.as_bytes(), io);
    let address = address.filter(|_| payload.len() <= PAYLOAD_BYTES_MAX && io.try_charge_datagram(payload.len()));
    if let Some((kind, topic_id)) = address {
        io.send(Packet::Publish { flags: Flags::new(qos, kind).with(Flags::RETAIN, retain), topic_id, id: 0, payload });
    }
    address.is_some()
}

/// Returns whether the gateway has the memory to queue a message.
pub fn has_memory_for(message: &Publish<'_>, io: &DeviceIo<'_>) -> bool {
    io.has_memory_for(size_of::<Delivery>() + message.topic.len() + message.payload.len())
}

impl OutgoingMessages {
    /// Creates an empty queue that first sends a REGISTER for each subscribed topic.
    pub fn for_subs_resume(topics: &TopicIdTable) -> OutgoingMessages {
        OutgoingMessages {
            registration: topics.next_subscribed_id(0).map(PendingRegister::for_subs_resume),
            ..OutgoingMessages::default()
        }
    }

    /// Queues a message. A full queue drops its oldest QoS 0 messages.
    pub fn push(&mut self, message: &Publish<'_>, io: &mut DeviceIo<'_>) {
        let Publish { dup, qos, retain, topic, packet_id, properties, payload } = *message;
        let fits = payload.len().max(topic.len()) <= PAYLOAD_BYTES_MAX;
        let expiry = properties.find(|p| if let Property::MessageExpiry(seconds) = p { Some(seconds) } else { None });
        let before = self.queue_bytes;
        self.enqueue(Delivery {
            topic: topic.into(),
            payload: if fits { payload.into() } else { Box::default() },
            flags: Flags::new(qos, TopicKind::Normal).with(Flags::RETAIN, retain).with(Flags::DUP, dup),
            id: packet_id,
            step: if fits { DeliveryState::Publish } else { DeliveryState::TooLarge },
            expires_at: expiry.filter(|_| !dup).map(|seconds| io.now.plus(u64::from(seconds) * 1_000)),
            ..Delivery::default()
        });
        let bytes_max = if io.has_memory_for(self.queue_bytes - before) { QUEUE_BYTES_MAX } else { before };
        let length_max = io.fx.zone().max_mqueue_len.unwrap_or(usize::MAX);
        while (self.queue_bytes > bytes_max || self.queue.len() > length_max)
            && self.drop_oldest_qos0(LossReason::QueueFull, io)
        {}
    }

    /// Drops the oldest message with QoS 0. Returns false if there is none.
    pub fn drop_oldest_qos0(&mut self, loss: LossReason, io: &mut DeviceIo<'_>) -> bool {
        let oldest = self.queue.iter().position(Delivery::is_qos0).and_then(|index| self.dequeue(index));
        oldest.map(|delivery| self.discard(delivery, loss, io)).is_some()
    }

    /// Handles a PUBREL of the broker, which may belong to an earlier connection.
    pub fn handle_broker_pubrel(&mut self, id: u16, io: &mut DeviceIo<'_>) {
        let release = Delivery {
            flags: Flags::new(QoS::ExactlyOnce, TopicKind::Normal),
            id,
            step: DeliveryState::Release,
            ..Delivery::default()
        };
        match self.inflight.take_if(|delivery| delivery.id == id) {
            Some(Delivery { step: DeliveryState::Finished, .. }) => {
                io.request(Request::Ack { kind: AckKind::Pubcomp, packet_id: id })
            }
            Some(_) => (self.inflight, self.retry_at) = (Some(release), io.now),
            None => self.enqueue(release),
        }
    }

    /// Handles an answer of the device. The broker gets each acknowledgement once.
    pub fn receive(&mut self, packet: Packet<'_>, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) {
        if self.check_challenge_answer(packet, io) {
            return;
        }
        match packet {
            Packet::Regack { topic_id, id, code } => self.handle_regack(topic_id, id, code, topics, io),
            Packet::Puback { id, code: code::ACCEPTED, .. } => self.handle_ack(AckKind::Puback, id, io),
            Packet::Puback { code: code::CONGESTION, .. } => {}
            Packet::Puback { topic_id, id, code } => self.handle_rejection(topic_id, id, code, topics, io),
            Packet::Pubrec { id } => self.handle_ack(AckKind::Pubrec, id, io),
            Packet::Pubcomp { id } => self.handle_ack(AckKind::Pubcomp, id, io),
            _ => {}
        }
    }

    /// Checks whether an answer verifies the device's address. Returns true if it is the REGACK of the challenge.
    fn check_challenge_answer(&mut self, packet: Packet<'_>, io: &mut DeviceIo<'_>) -> bool {
        let random = self.inflight.as_ref().filter(|sent| sent.original_id.is_some());
        let is_right = match (packet, self.challenge, random) {
            (Packet::Regack { id, .. }, Some(challenge), _) => id == challenge.id,
            (Packet::Puback { id, .. } | Packet::Pubrec { id }, _, Some(sent)) => id == sent.id,
            _ => return false,
        };
        io.record_challenge_answer(is_right);
        if is_right {
            self.end_pause();
        }
        is_right && matches!(packet, Packet::Regack { .. })
    }

    /// Charges a datagram to the amplification limit. If that fails, all messages wait, and the device is asked to prove its
    /// address.
    fn try_charge_or_verify_address(&mut self, bytes: usize, topics: &TopicIdTable, io: &mut DeviceIo<'_>) -> bool {
        let is_paid = io.try_charge_datagram(bytes);
        if !is_paid {
            self.challenge_address(topics, io);
        }
        is_paid
    }

    fn challenge_address(&mut self, topics: &TopicIdTable, io: &mut DeviceIo<'_>) {
        self.paused_until = Some(io.now.plus(UNPAID_PAUSE_MS));
        let challenge = self.challenge.get_or_insert_with(|| AddressChallenge { id: io.random_id(), due: io.now });
        let (topic_id, topic) = topics.any_known_topic(CHALLENGE_BYTES_MAX).unwrap_or(CHALLENGE_TOPIC);
        if challenge.due <= io.now && (io.trust.take_free_challenge() || io.try_charge_datagram(topic.len())) {
            challenge.due = io.now.plus(CHALLENGE_PAUSE_MS);
            io.send(Packet::Register { topic_id, id: challenge.id, topic });
        }
    }

    /// Charges the first queued message to the amplification limit. If the limit is used up, a short QoS 1 message may
    /// itself serve to verify the address, for firmware that does not support REGISTER.
    fn charge_next_message(&mut self, topics: &TopicIdTable, io: &mut DeviceIo<'_>) -> Option<()> {
        let next = self.queue.front()?;
        let (bytes, is_qos1) = (next.payload.len(), next.flags.qos() == QoS::AtLeastOnce);
        let is_paid = io.try_charge_datagram(bytes);
        if !(is_paid || (is_qos1 && bytes <= CHALLENGE_BYTES_MAX && io.trust.take_free_challenge())) {
            self.challenge_address(topics, io);
            return None;
        }
        if is_qos1 && (!is_paid || (self.challenge.is_some() && !io.is_address_verified())) {
            let next = self.queue.front_mut()?;
            next.original_id = Some(std::mem::replace(&mut next.id, io.random_id()));
        }
        Some(())
    }

    /// Handles an acknowledgement. EMQ X 4.4 accepts PUBACK and PUBREC for either QoS, so firmware may use one for all
    /// messages.
    fn handle_ack(&mut self, answer: AckKind, id: u16, io: &mut DeviceIo<'_>) {
        let Some(sent) = self.inflight.as_ref().filter(|sent| sent.id == id) else { return };
        let (kind, next) = match (sent.step, sent.flags.qos(), answer) {
            (DeliveryState::Publish, QoS::AtLeastOnce, AckKind::Puback) => (AckKind::Puback, None),
            (DeliveryState::Publish, QoS::AtLeastOnce, AckKind::Pubrec) => {
                io.send(Packet::Pubrel { id });
                (AckKind::Puback, None)
            }
            (DeliveryState::Publish, _, AckKind::Puback) => (AckKind::Pubrec, Some(DeliveryState::Finished)),
            (DeliveryState::Publish, _, AckKind::Pubrec) => (AckKind::Pubrec, Some(DeliveryState::Received)),
            (DeliveryState::Release, _, AckKind::Pubrec) => return io.send(Packet::Pubrel { id }),
            (DeliveryState::Release, _, AckKind::Pubcomp) => (AckKind::Pubcomp, None),
            _ => return,
        };
        io.request(Request::Ack { kind, packet_id: sent.original_id.unwrap_or(id) });
        self.inflight = next.map(|step| Delivery { id, step, ..Delivery::default() });
    }

    fn handle_rejection(&mut self, topic_id: u16, id: u16, code: u8, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) {
        let may_register = code == code::INVALID_TOPIC_ID
            && topics.topic_name(TopicKind::Normal, topic_id, &io.shared.settings).is_some();
        if let Some(mut sent) = self.inflight.take_if(|sent| (sent.id, sent.step) == (id, DeliveryState::Publish)) {
            // A duplicate of this PUBACK may arrive while the topic is being registered, and is not counted.
            sent.rejections += u8::from(self.registration.is_none());
            if !may_register || sent.rejections >= TRIES_MAX {
                return self.discard(sent, LossReason::Rejected, io);
            }
            sent.flags = sent.flags.with(Flags::DUP, false);
            (self.inflight, self.retry_at) = (Some(sent), io.now);
        }
        if may_register {
            topics.clear_flag(topic_id, TopicFlag::Known, io);
            self.registration.get_or_insert(PendingRegister::for_message(topic_id, id));
        }
    }

    fn handle_regack(&mut self, topic_id: u16, id: u16, code: u8, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) {
        let is_answered = |sent: &mut PendingRegister| {
            (sent.topic_id == topic_id || (topic_id, id) == (0, sent.id))
                && (code != code::CONGESTION || sent.id == RESUME_ID)
        };
        let Some(sent) = self.registration.take_if(is_answered) else { return };
        if code == code::ACCEPTED {
            topics.set_flag(sent.topic_id, TopicFlag::Known, io);
        } else if sent.id != RESUME_ID {
            let qos_max = if self.inflight.is_some() { QoS::AtMostOnce } else { QoS::ExactlyOnce };
            self.drop_topic(sent.topic_id, qos_max, LossReason::Rejected, topics, io);
        }
        if sent.id == RESUME_ID {
            self.registration = topics.next_subscribed_id(sent.topic_id).map(PendingRegister::for_subs_resume);
        }
    }

    /// Drops the queued messages of a topic whose REGISTER the device has refused or not answered.
    fn drop_topic(
        &mut self,
        topic_id: u16,
        qos_max: QoS,
        loss: LossReason,
        topics: &TopicIdTable,
        io: &mut DeviceIo<'_>,
    ) {
        let settings = io.shared.settings.clone();
        let name = topics.topic_name(TopicKind::Normal, topic_id, &settings).filter(|name| !name.is_empty());
        self.queue_bytes = 0;
        for delivery in std::mem::take(&mut self.queue) {
            if name == Some(delivery.topic.as_bytes()) && delivery.flags.qos() <= qos_max {
                self.discard(delivery, loss, io);
            } else {
                self.enqueue(delivery);
            }
        }
    }

    /// Pauses the queue after [`OutgoingMessages::push`], so that the acknowledgement of the device's own PUBLISH is sent
    /// first. A long queue ends the pause, so that no messages are dropped.
    pub fn pause_for_ack(&mut self, io: &DeviceIo<'_>) {
        if self.queue.len() >= io.fx.zone().max_mqueue_len.unwrap_or(usize::MAX).min(HOLD_MESSAGES) {
            self.end_pause();
        } else {
            self.paused_until.get_or_insert(io.now.plus(HOLD_MS));
        }
    }

    /// Ends the pause that [`OutgoingMessages::pause_for_ack`] has begun.
    pub fn end_pause(&mut self) {
        self.paused_until = None;
    }

    /// Makes the retransmission of the unanswered packet due at once.
    pub fn retransmit_now(&mut self) {
        self.retry_at = Now(0);
        if let Some(registration) = &mut self.registration {
            (registration.tries, registration.due) = (0, Now(0));
        }
    }

    /// Sends all packets that are due. The device must be able to receive messages.
    pub fn flush(&mut self, pace: SendPace, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) -> Result<(), EndReason> {
        self.paused_until.take_if(|until| *until <= io.now);
        let mut count = 0;
        while self.paused_until.is_none() && !io.is_saving() {
            if let Some(registration) = self.registration {
                if io.now < registration.due {
                    break;
                }
                self.send_register(registration, topics, io)?;
                continue;
            }
            if let Some(inflight) = self.inflight.as_ref().filter(|_| self.retry_at <= io.now) {
                if !self.try_charge_or_verify_address(inflight.payload.len(), topics, io) {
                    break;
                }
                self.inflight.iter_mut().for_each(|inflight| inflight.send(io));
                self.retry_at = io.now.plus(io.retry_ms());
            }
            if self.process_next_message(topics, io).is_none() {
                break;
            }
            count += 1;
            if pace == SendPace::InBatches && count == BATCH_MESSAGES {
                self.paused_until = Some(io.now.plus(BATCH_PAUSE_MS));
            }
        }
        Ok(())
    }

    fn send_register(
        &mut self,
        PendingRegister { topic_id, id, tries, .. }: PendingRegister,
        topics: &TopicIdTable,
        io: &mut DeviceIo<'_>,
    ) -> Result<(), EndReason> {
        let settings = io.shared.settings.clone();
        let name = topics.topic_name(TopicKind::Normal, topic_id, &settings);
        if let Some(topic) = name.filter(|name| tries < TRIES_MAX && name.len() <= PAYLOAD_BYTES_MAX) {
            if !self.try_charge_or_verify_address(topic.len(), topics, io) {
                return Ok(());
            }
            io.send(Packet::Register { topic_id, id, topic });
            let due = io.now.plus(REGISTER_RETRY_MS.min(io.retry_ms()));
            self.registration = Some(PendingRegister { topic_id, id, tries: tries + 1, due });
        } else if id == RESUME_ID {
            return Err(EndReason::Lost);
        } else {
            // A message with QoS 1 or 2 stays in the queue, and starts a new REGISTER.
            self.registration = None;
            self.drop_topic(topic_id, QoS::AtMostOnce, LossReason::Expired, topics, io);
        }
        Ok(())
    }

    /// Sends or drops the first queued message, or starts a REGISTER for it. Returns `None` if nothing can be done now.
    fn process_next_message(&mut self, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) -> Option<()> {
        let next = self.queue.front().filter(|next| next.is_qos0() || self.inflight.is_none())?;
        let address = match next.step {
            DeliveryState::Release => Ok((TopicKind::Normal, 0)),
            DeliveryState::TooLarge => Err(LossReason::TooLarge),
            _ if next.expires_at.is_some_and(|at| at < io.now) => Err(LossReason::Expired),
            _ => topics.topic_id_for_publish(next.topic.as_bytes(), io).ok_or(LossReason::QueueFull),
        };
        if address == Err(LossReason::QueueFull)
            && let Some(topic_id) = topics.register(next.topic.as_bytes(), io)
        {
            self.registration = Some(PendingRegister::for_message(topic_id, next.id));
            return Some(());
        }
        if address.is_ok() {
            self.charge_next_message(topics, io)?;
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

    /// Reports a lost message, and acknowledges it to the broker on behalf of the device.
    fn discard(&mut self, delivery: Delivery, loss: LossReason, io: &mut DeviceIo<'_>) {
        let Delivery { topic, flags, id, original_id, .. } = delivery;
        let id = original_id.unwrap_or(id);
        io.request(Request::Dropped { topic: &topic, qos: flags.qos(), loss });
        match flags.qos() {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => io.request(Request::Ack { kind: AckKind::Puback, packet_id: id }),
            QoS::ExactlyOnce => {
                io.request(Request::Ack { kind: AckKind::Pubrec, packet_id: id });
                self.inflight = Some(Delivery { id, step: DeliveryState::Finished, ..Delivery::default() });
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

    /// Returns whether the gateway waits for a PUBREL from the broker, which it will answer without the device.
    pub fn awaits_broker_pubrel(&self) -> bool {
        self.inflight.as_ref().is_some_and(|delivery| delivery.step == DeliveryState::Finished)
    }

    pub fn is_idle(&self) -> bool {
        !self.is_blocked() && self.inflight.is_none()
    }

    /// The time for the next [`OutgoingMessages::flush`].
    pub fn wake_at(&self) -> Option<Now> {
        self.paused_until.or(self.registration.map(|sent| sent.due)).or(self.inflight.as_ref().map(|_| self.retry_at))
    }

    pub fn bytes(&self) -> usize {
        self.queue_bytes + self.inflight.as_ref().map_or(0, Delivery::bytes)
    }
}
