//! Messages to the remote broker: the inflight window, and the outcomes of a batch.
//!
//! The caller decides whether a suspect message is given up (decisions/rules.md#bad-records).

use std::collections::BTreeMap;

use mqtt::packet::{Ack, AckKind, ForwardedPublish};
use mqtt::{Epoch, Message, Now, QoS, Reason, Version};

use super::denials::DenialTracker;
use super::options::{Limits, reason_text};
use super::pace::Pace;

/// High watermark of the output buffer: at this size no further message is encoded.
const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Highest packet identifier for PUBLISH. Higher identifiers are reserved for SUBSCRIBE and UNSUBSCRIBE.
pub(super) const MESSAGE_ID_MAX: u16 = 60_000;
/// A message that has had no answer in the full time gets this long for each further attempt, or ten times as long as the slowest
/// recent answer. Otherwise it would stop all other messages for the full time again.
const REPEAT_ANSWER_MS: u64 = 2_000;
/// Number of such messages that are remembered.
const UNANSWERED_MAX: usize = 32;
/// After this many time-outs of QoS 2 without any PUBREC, the broker is taken not to support it. AWS IoT Core is such a broker.
const QOS2_SILENCES_MAX: u8 = 2;
/// Inflight window for QoS 2 before MQTT 5.0, where a broker cannot announce its limit. Mosquitto's default is 20.
const OLD_QOS2_WINDOW: u16 = 16;

/// The reason why a message was not published at the remote broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// Another attempt may succeed. The broker may also have the message already.
    Failed(String),
    /// The same, but this message may be the cause: the broker has denied or ignored it, or closed the connection.
    Suspect(String),
    /// The broker will never accept this message.
    Refused(String),
}

pub(super) type Outcomes = Vec<Result<(), PublishError>>;

#[derive(Default)]
pub(super) struct OutgoingBatch {
    batch: Vec<Message>,
    /// One outcome for each message whose sending has started. The outcome is `Ok` while the message is in flight.
    outcomes: Outcomes,
    /// For each packet identifier: the message's index in the batch, and the acknowledgement that it waits for.
    inflight: BTreeMap<u16, (usize, AckKind)>,
    /// Unfinished QoS 2 exchanges of an earlier connection. Each resumes when its message is retried, to avoid a duplicate.
    interrupted: Vec<(u16, Message, AckKind)>,
    last_id: u16,
    /// The cause for which the rest of the batch is not sent: it must not overtake a message that a throttle has refused.
    throttled: Option<String>,
    /// True if the broker has answered a message of the batch with an error.
    pub has_refusal: bool,
    /// The last messages that had no answer at a time-out.
    unanswered: Vec<Message>,
    /// Number of time-outs of QoS 2; `None` once the broker has answered such a message.
    qos2_silences: Option<u8>,
    /// The longest recent wait for an acknowledgement, and the start of the present one.
    answer_ms: u64,
    waits_since: Now,
    pace: Pace,
    denials: DenialTracker,
}

impl OutgoingBatch {
    /// `last_id` should be random, to avoid packet identifiers that a persistent session still has from before a node
    /// restart.
    pub fn new(last_id: u16) -> OutgoingBatch {
        OutgoingBatch { last_id, qos2_silences: Some(0), ..OutgoingBatch::default() }
    }

    pub fn begin(&mut self, batch: Vec<Message>) {
        self.batch = batch;
    }

    pub fn has_inflight_messages(&self) -> bool {
        !self.inflight.is_empty()
    }

    /// The time limit for an answer if it is shorter than usual. See [`REPEAT_ANSWER_MS`].
    pub fn short_answer_ms(&self) -> Option<u64> {
        let is_repeat = self.has_inflight_messages()
            && self.inflight.values().all(|(at, _)| self.unanswered.contains(&self.batch[*at]));
        is_repeat.then(|| REPEAT_ANSWER_MS.max(10 * self.answer_ms))
    }

    /// The time at which the pace allows the next message, if that is later than `now`.
    pub fn paused_until(&self, now: Now) -> Option<Now> {
        Some(self.pace.next_at()).filter(|at| *at > now && self.outcomes.len() < self.batch.len())
    }

    pub fn forget_session(&mut self) {
        self.interrupted.clear();
    }

    /// Encodes messages while the window and the output have capacity.
    pub fn encode_pending(&mut self, limits: &Limits, now: Now, epoch: Epoch, out: &mut Vec<u8>) {
        if let Some(why) = self.throttled.take() {
            self.outcomes.resize(self.batch.len(), Err(PublishError::Failed(why)));
        }
        if self.inflight.is_empty() {
            self.waits_since = now;
        }
        while out.len() < OUTPUT_BYTES_HIGH
            && self.pace.next_at() <= now
            && let Some(message) = self.batch.get(self.outcomes.len()).cloned()
            && self.inflight.len() < self.inflight_limit_for(&message, limits).into()
        {
            let outcome = self.start_publish(&message, limits, epoch, out);
            self.outcomes.push(outcome.map_err(PublishError::Refused));
            self.pace.record_sent(now);
        }
    }

    fn inflight_limit_for(&self, next: &Message, limits: &Limits) -> u16 {
        match next.view().qos {
            QoS::ExactlyOnce if !limits.version.is_v5() => limits.window.min(OLD_QOS2_WINDOW),
            _ => limits.window,
        }
    }

    fn start_publish(
        &mut self,
        owned: &Message,
        limits: &Limits,
        epoch: Epoch,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (message, version) = (&owned.view(), limits.version);
        let ignores_qos2 = self.qos2_silences >= Some(QOS2_SILENCES_MAX);
        let mut packet = ForwardedPublish {
            message,
            dup: false,
            qos: message.qos.min(limits.qos_max).min(if ignores_qos2 { QoS::AtLeastOnce } else { QoS::ExactlyOnce }),
            retain: message.retain && limits.retains,
            packet_id: 0,
            expiry: message.seconds_left(epoch),
            subscription_ids: &[],
            alias: None,
        };
        if message.is_expired(epoch) {
            return Err("the message has expired".into());
        }
        if packet.encoded_len(version) > limits.packet_bytes_max as usize {
            return Err(format!("the broker takes packets of at most {} bytes", limits.packet_bytes_max));
        }
        if packet.qos > QoS::AtMostOnce {
            let is_qos2 = packet.qos == QoS::ExactlyOnce;
            let resumed = is_qos2.then(|| self.take_interrupted(owned, version, out)).flatten();
            let first = if is_qos2 { AckKind::Pubrec } else { AckKind::Puback };
            let (id, awaited) = resumed.unwrap_or_else(|| (self.next_id(), first));
            self.inflight.insert(id, (self.outcomes.len(), awaited));
            if awaited == AckKind::Pubcomp {
                encode_pubrel(id, version, out);
                return Ok(());
            }
            (packet.packet_id, packet.dup) = (id, resumed.is_some());
        }
        packet.encode_head(version, out);
        out.extend_from_slice(message.payload);
        Ok(())
    }

    /// Takes the interrupted QoS 2 exchange of a message. If the message has none, the caller has given up all interrupted
    /// messages, so a PUBREL is sent for each of them.
    fn take_interrupted(&mut self, message: &Message, version: Version, out: &mut Vec<u8>) -> Option<(u16, AckKind)> {
        let Some(at) = self.interrupted.iter().position(|(_, earlier, _)| earlier == message) else {
            self.interrupted.drain(..).for_each(|(id, ..)| encode_pubrel(id, version, out));
            return None;
        };
        let (id, _, awaited) = self.interrupted.remove(at);
        Some((id, awaited))
    }

    fn next_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id % MESSAGE_ID_MAX + 1;
            if !self.inflight.contains_key(&self.last_id) && self.interrupted.iter().all(|(id, ..)| *id != self.last_id)
            {
                return self.last_id;
            }
        }
    }

    /// Handles a PUBACK, PUBREC or PUBCOMP. Returns false if no message is waiting for it.
    pub fn handle_ack(
        &mut self,
        kind: AckKind,
        (id, code): (u16, u8),
        version: Version,
        now: Now,
        out: &mut Vec<u8>,
    ) -> bool {
        let Some((at, awaited)) = self.inflight.get_mut(&id).filter(|(_, awaited)| *awaited == kind) else {
            // Mosquitto repeats the PUBREC of an exchange that this node has forgotten in a restart.
            if kind == AckKind::Pubrec && self.interrupted.iter().all(|(other, ..)| *other != id) {
                encode_pubrel(id, version, out);
            }
            return false;
        };
        let (at, waited_ms) = (*at, now.since(std::mem::replace(&mut self.waits_since, now)));
        self.answer_ms = waited_ms.max(self.answer_ms - self.answer_ms / 64);
        self.qos2_silences.take_if(|_| kind == AckKind::Pubrec);
        // After a reconnection, an error in a PUBCOMP only means that the first PUBREL had arrived.
        if code >= 0x80 && kind != AckKind::Pubcomp {
            self.outcomes[at] = Err(self.error_for(code, at));
            self.has_refusal = true;
        } else if kind == AckKind::Pubrec {
            *awaited = AckKind::Pubcomp;
            encode_pubrel(id, version, out);
            return true;
        } else {
            self.denials.record_accepted(&self.batch[at]);
            self.pace.record_accepted(now);
        }
        self.unanswered.retain(|message| *message != self.batch[at]);
        self.inflight.remove(&id);
        true
    }

    fn error_for(&mut self, code: u8, at: usize) -> PublishError {
        let why = format!("the broker has answered {}", reason_text(code));
        match Reason::from_code(code) {
            Some(Reason::TopicNameInvalid | Reason::PayloadFormatInvalid | Reason::PacketTooLarge) => {
                PublishError::Refused(why)
            }
            Some(Reason::NotAuthorized) if self.denials.record_denied(&self.batch[at]) => PublishError::Refused(why),
            reason if reason.is_some_and(is_throttle) || reason == Some(Reason::PacketIdInUse) => {
                self.pace.slow_down();
                self.throttled = Some(why.clone());
                PublishError::Failed(why)
            }
            _ => PublishError::Suspect(why),
        }
    }

    pub fn is_complete(&self) -> bool {
        self.inflight.is_empty() && self.outcomes.len() == self.batch.len()
    }

    /// Takes the outcomes of the batch, if all are known.
    pub fn take_outcomes(&mut self) -> Option<Outcomes> {
        self.is_complete().then(|| {
            (self.batch, self.throttled, self.has_refusal) = (Vec::new(), None, false);
            std::mem::take(&mut self.outcomes)
        })
    }

    pub fn slow_down(&mut self) {
        self.pace.slow_down();
    }

    /// Handles a time-out at a broker that answers pings. It has dropped the messages in flight, because of them or of their rate.
    pub fn record_silence(&mut self) {
        let is_repeat = self.short_answer_ms().is_some();
        for message in self.inflight.values().take(UNANSWERED_MAX).map(|(at, _)| &self.batch[*at]) {
            self.unanswered.retain(|known| known != message);
            self.unanswered.push(message.clone());
        }
        self.unanswered.drain(..self.unanswered.len().saturating_sub(UNANSWERED_MAX));
        if self.inflight.values().any(|(_, awaited)| *awaited == AckKind::Pubrec)
            && let Some(silences) = &mut self.qos2_silences
        {
            *silences += 1;
            if *silences == QOS2_SILENCES_MAX {
                tracing::warn!("another broker does not answer messages with QoS 2, so they go with QoS 1");
            }
        } else if self.batch.len() > 1 && !is_repeat {
            self.pace.slow_down();
        }
    }

    /// Ends the batch because its connection has ended. The messages in flight get this error, and the unsent ones fail.
    pub fn abort(&mut self, error: &PublishError) -> Outcomes {
        let (PublishError::Failed(why) | PublishError::Suspect(why) | PublishError::Refused(why)) = error;
        let failed = Err(PublishError::Failed(why.clone()));
        for (id, (at, awaited)) in std::mem::take(&mut self.inflight) {
            self.outcomes[at] = Err(error.clone());
            if awaited != AckKind::Puback {
                self.interrupted.push((id, self.batch[at].clone(), awaited));
            }
        }
        self.outcomes.resize(self.batch.len(), failed);
        self.take_outcomes().unwrap_or_default()
    }
}

pub(super) fn is_throttle(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::QuotaExceeded | Reason::MessageRateTooHigh | Reason::ReceiveMaximumExceeded | Reason::ServerBusy
    )
}

fn encode_pubrel(id: u16, version: Version, out: &mut Vec<u8>) {
    Ack::new(AckKind::Pubrel, id, Reason::Success).encode(version, out);
}
