//! Messages to the remote broker: the inflight window, the outcomes of a batch, and the detection of poison messages.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::packet::{Ack, AckKind, ForwardedPublish};
use mqtt::{Epoch, Message, Now, QoS, Reason, Version};

use super::denials::DenialTracker;
use super::options::{Limits, reason_text};

/// High watermark of the output buffer: at this size no further message is encoded.
const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Highest packet identifier for PUBLISH. Higher identifiers are reserved for SUBSCRIBE and UNSUBSCRIBE.
pub(super) const MESSAGE_ID_MAX: u16 = 60_000;
/// A message is suspected of causing a disconnect (a *strike*) if the broker has answered a ping, receives only this
/// message, and disconnects within this many milliseconds.
const STRIKE_MS: u64 = 2_000;
const STRIKES_MAX: u8 = 3;
/// Inflight window for QoS 2 before MQTT 5.0, where a broker cannot announce its limit. Mosquitto's default is 20.
const OLD_QOS2_WINDOW: u16 = 16;

/// The reason why a message was not published at the remote broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// Another attempt may succeed. The broker may also have the message already.
    Failed(String),
    /// The account may lack its rights for all topics.
    Denied(String),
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
    /// Number of messages to send one at a time, because one of them may have made the broker close the last connection.
    probes: usize,
    suspect: Option<(Message, u8)>,
    last_start: Now,
    denials: DenialTracker,
}

impl OutgoingBatch {
    /// `last_id` should be random, to avoid packet identifiers that a persistent session still has from before a node
    /// restart.
    pub fn new(last_id: u16) -> OutgoingBatch {
        OutgoingBatch { last_id, ..OutgoingBatch::default() }
    }

    pub fn begin(&mut self, batch: Vec<Message>) {
        self.batch = batch;
    }

    pub fn has_inflight_messages(&self) -> bool {
        !self.inflight.is_empty()
    }

    pub fn is_sending_one_by_one(&self) -> bool {
        self.probes > 0
    }

    pub fn forget_session(&mut self) {
        self.interrupted.clear();
    }

    /// Encodes messages while the window and the output have capacity.
    pub fn encode_pending(&mut self, limits: &Limits, now: Now, epoch: Epoch, out: &mut Vec<u8>) {
        while out.len() < OUTPUT_BYTES_HIGH
            && let Some(message) = self.batch.get(self.outcomes.len()).cloned()
            && self.inflight.len() < self.inflight_limit_for(&message, limits).into()
        {
            let outcome = self.start_publish(&message, limits, epoch, out);
            self.outcomes.push(outcome.map_err(PublishError::Refused));
            self.last_start = now;
        }
    }

    fn inflight_limit_for(&self, next: &Message, limits: &Limits) -> u16 {
        match next.view().qos {
            _ if self.is_sending_one_by_one() => 1,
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
        let mut packet = ForwardedPublish {
            message,
            dup: false,
            qos: message.qos.min(limits.qos_max),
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
    pub fn handle_ack(&mut self, kind: AckKind, id: u16, code: u8, version: Version, out: &mut Vec<u8>) -> bool {
        let Some((at, awaited)) = self.inflight.get_mut(&id).filter(|(_, awaited)| *awaited == kind) else {
            // Mosquitto repeats the PUBREC of an exchange that this node has forgotten in a restart.
            if kind == AckKind::Pubrec && self.interrupted.iter().all(|(other, ..)| *other != id) {
                encode_pubrel(id, version, out);
            }
            return false;
        };
        // After a reconnection, an error in a PUBCOMP only means that the first PUBREL had arrived.
        if code >= 0x80 && kind != AckKind::Pubcomp {
            let why = format!("the broker has answered {}", reason_text(code));
            if Reason::from_code(code) == Some(Reason::NotAuthorized) {
                self.denials.record_denied(*at, why.clone());
            }
            self.outcomes[*at] = Err(match Reason::from_code(code) {
                Some(Reason::QuotaExceeded | Reason::PacketIdInUse | Reason::ReceiveMaximumExceeded) => {
                    PublishError::Failed(why)
                }
                _ => PublishError::Refused(why),
            });
        } else if kind == AckKind::Pubrec {
            *awaited = AckKind::Pubcomp;
            encode_pubrel(id, version, out);
            return true;
        } else if version.is_v5() {
            self.denials.record_accepted(*at, &self.batch[*at]);
        }
        self.suspect.take_if(|(suspect, _)| *suspect == self.batch[*at]);
        self.inflight.remove(&id);
        self.probes = self.probes.saturating_sub(1);
        true
    }

    /// Takes the outcomes of the batch, if all are known.
    pub fn take_outcomes(&mut self) -> Option<Outcomes> {
        (self.inflight.is_empty() && self.outcomes.len() == self.batch.len()).then(|| {
            self.denials.set_denied_outcomes(&std::mem::take(&mut self.batch), &mut self.outcomes);
            std::mem::take(&mut self.outcomes)
        })
    }

    /// Handles a disconnect by the broker, which before MQTT 5.0 is its only way to refuse a message. Returns true if a
    /// single message is suspected of causing it.
    pub fn handle_broker_close(&mut self, why: &str, now: Now) -> bool {
        self.denials.make_denials_final();
        let is_strike = self.is_sending_one_by_one() && now.since(self.last_start) <= STRIKE_MS;
        self.probes = self.probes.max(self.inflight.len());
        let Some(&(at, _)) = self.inflight.values().next().filter(|_| is_strike) else { return false };
        let earlier = self.suspect.take().filter(|(suspect, _)| *suspect == self.batch[at]);
        let strikes = earlier.map_or(1, |(_, strikes)| strikes + 1);
        if strikes < STRIKES_MAX {
            self.suspect = Some((self.batch[at].clone(), strikes));
        } else {
            self.inflight.clear();
            self.outcomes[at] = Err(PublishError::Refused(format!("this message ends each connection: {why}")));
        }
        true
    }

    /// Handles a timeout: marks the messages that the broker has skipped as refused, because a broker must acknowledge the
    /// messages of one QoS in order [MQTT-4.6.0-2].
    pub fn fail_skipped_messages(&mut self) {
        let open = BTreeSet::from_iter(self.inflight.values().map(|(at, _)| *at));
        let qos = |at: usize| self.batch[at].view().qos;
        let answered = || (0..self.outcomes.len()).rev().filter(|at| self.outcomes[*at].is_ok() && !open.contains(at));
        let last_of = [QoS::AtLeastOnce, QoS::ExactlyOnce].map(|it| (it, answered().find(|at| qos(*at) == it)));
        let is_ignored = |at| last_of.iter().any(|(it, last)| qos(at) == *it && Some(at) < *last);
        self.inflight.retain(|_, (at, awaited)| {
            let stays = *awaited == AckKind::Pubcomp || !is_ignored(*at);
            if !stays {
                self.outcomes[*at] =
                    Err(PublishError::Refused("the broker acknowledges only the later messages".into()));
            }
            stays
        });
    }

    /// Ends the batch because its connection has ended. All unfinished messages fail.
    pub fn abort(&mut self, why: &str) -> Outcomes {
        let failed = Err(PublishError::Failed(why.to_owned()));
        for (id, (at, awaited)) in std::mem::take(&mut self.inflight) {
            self.outcomes[at] = failed.clone();
            if awaited != AckKind::Puback {
                self.interrupted.push((id, self.batch[at].clone(), awaited));
            }
        }
        self.outcomes.resize(self.batch.len(), failed);
        self.take_outcomes().unwrap_or_default()
    }
}

fn encode_pubrel(id: u16, version: Version, out: &mut Vec<u8>) {
    Ack::new(AckKind::Pubrel, id, Reason::Success).encode(version, out);
}
