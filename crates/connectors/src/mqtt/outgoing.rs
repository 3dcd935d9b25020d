//! Messages to the broker: the window, the outcomes of one batch, and the search for a message that ends each connection.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::packet::{Ack, AckKind, ForwardedPublish};
use mqtt::{Epoch, Message, Now, QoS, Reason, Version};

use super::denials::Denials;
use super::options::{Limits, reason_text};

/// No further message is encoded while so many bytes wait for the socket.
const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Packet identifiers above this one are those of SUBSCRIBE and UNSUBSCRIBE.
pub(super) const MESSAGE_ID_MAX: u16 = 60_000;
/// A *strike*: the broker has answered a ping, got one message, and closed the connection within this time.
const STRIKE_MS: u64 = 2_000;
const STRIKES_MAX: u8 = 3;
/// Window of QoS 2 before 5.0, where a broker cannot announce its limit. The default of Mosquitto is 20.
const OLD_QOS2_WINDOW: u16 = 16;

/// The reason why the broker does not have a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishError {
    /// Another attempt may succeed. The broker may also have the message already.
    Failed(String),
    /// The account may lack its rights for all topics.
    Denied(String),
    /// The broker will never take it.
    Refused(String),
}

pub(super) type Outcomes = Vec<Result<(), PublishError>>;

#[derive(Default)]
pub(super) struct Outgoing {
    batch: Vec<Message>,
    /// One for each message that was started. It is `Ok` while the message is in flight.
    outcomes: Outcomes,
    /// By packet identifier: the position in the batch, and the packet that it waits for.
    inflight: BTreeMap<u16, (usize, AckKind)>,
    /// QoS 2 exchanges of an earlier connection. Each goes on when the caller repeats its message, which so arrives once.
    interrupted: Vec<(u16, Message, AckKind)>,
    last_id: u16,
    /// So many messages go one by one, as one of them may have ended the last connection.
    probes: usize,
    suspect: Option<(Message, u8)>,
    last_start: Now,
    denials: Denials,
}

impl Outgoing {
    /// A random start avoids the identifiers that a persistent session still has from before a restart of the node.
    pub fn new(last_id: u16) -> Outgoing {
        Outgoing { last_id, ..Outgoing::default() }
    }

    pub fn begin(&mut self, batch: Vec<Message>) {
        self.batch = batch;
    }

    pub fn is_waiting(&self) -> bool {
        !self.inflight.is_empty()
    }

    pub fn is_probing(&self) -> bool {
        self.probes > 0
    }

    pub fn forget_session(&mut self) {
        self.interrupted.clear();
    }

    /// Encodes messages while the window and the output have capacity.
    pub fn fill(&mut self, limits: &Limits, now: Now, epoch: Epoch, out: &mut Vec<u8>) {
        while out.len() < OUTPUT_BYTES_HIGH
            && let Some(message) = self.batch.get(self.outcomes.len()).cloned()
            && self.inflight.len() < self.window(&message, limits).into()
        {
            let outcome = self.start(&message, limits, epoch, out);
            self.outcomes.push(outcome.map_err(PublishError::Refused));
            self.last_start = now;
        }
    }

    fn window(&self, next: &Message, limits: &Limits) -> u16 {
        match next.view().qos {
            _ if self.is_probing() => 1,
            QoS::ExactlyOnce if !limits.version.is_v5() => limits.window.min(OLD_QOS2_WINDOW),
            _ => limits.window,
        }
    }

    fn start(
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
        if packet.bytes(version) > limits.packet_bytes_max as usize {
            return Err(format!("the broker takes packets of at most {} bytes", limits.packet_bytes_max));
        }
        if packet.qos > QoS::AtMostOnce {
            let is_qos2 = packet.qos == QoS::ExactlyOnce;
            let resumed = is_qos2.then(|| self.resume(owned, version, out)).flatten();
            let first = if is_qos2 { AckKind::Pubrec } else { AckKind::Puback };
            let (id, awaited) = resumed.unwrap_or_else(|| (self.next_id(), first));
            self.inflight.insert(id, (self.outcomes.len(), awaited));
            if awaited == AckKind::Pubcomp {
                release(id, version, out);
                return Ok(());
            }
            (packet.packet_id, packet.dup) = (id, resumed.is_some());
        }
        packet.encode_head(version, out);
        out.extend_from_slice(message.payload);
        Ok(())
    }

    /// Takes the interrupted exchange of a message. A new message shows that the caller has given up the others.
    fn resume(&mut self, message: &Message, version: Version, out: &mut Vec<u8>) -> Option<(u16, AckKind)> {
        let Some(at) = self.interrupted.iter().position(|(_, earlier, _)| earlier == message) else {
            self.interrupted.drain(..).for_each(|(id, ..)| release(id, version, out));
            return None;
        };
        let (id, _, awaited) = self.interrupted.remove(at);
        Some((id, awaited))
    }

    fn next_id(&mut self) -> u16 {
        loop {
            self.last_id = self.last_id % MESSAGE_ID_MAX + 1;
            if !self.inflight.contains_key(&self.last_id)
                && self.interrupted.iter().all(|(id, ..)| *id != self.last_id)
            {
                return self.last_id;
            }
        }
    }

    /// Takes a PUBACK, PUBREC or PUBCOMP. Returns false if no message waits for it.
    pub fn acknowledged(
        &mut self,
        kind: AckKind,
        id: u16,
        code: u8,
        version: Version,
        out: &mut Vec<u8>,
    ) -> bool {
        let Some((at, awaited)) = self.inflight.get_mut(&id).filter(|(_, awaited)| *awaited == kind) else {
            // Mosquitto repeats the PUBREC of an exchange that this node has forgotten in a restart.
            if kind == AckKind::Pubrec && self.interrupted.iter().all(|(other, ..)| *other != id) {
                release(id, version, out);
            }
            return false;
        };
        // After a reconnection, an error in a PUBCOMP only means that the first PUBREL had arrived.
        if code >= 0x80 && kind != AckKind::Pubcomp {
            let why = format!("the broker has answered {}", reason_text(code));
            if Reason::from_code(code) == Some(Reason::NotAuthorized) {
                self.denials.denied(*at, why.clone());
            }
            self.outcomes[*at] = Err(match Reason::from_code(code) {
                Some(Reason::QuotaExceeded | Reason::PacketIdInUse | Reason::ReceiveMaximumExceeded) => {
                    PublishError::Failed(why)
                }
                _ => PublishError::Refused(why),
            });
        } else if kind == AckKind::Pubrec {
            *awaited = AckKind::Pubcomp;
            release(id, version, out);
            return true;
        } else if version.is_v5() {
            self.denials.accepted(*at, &self.batch[*at]);
        }
        self.suspect.take_if(|(suspect, _)| *suspect == self.batch[*at]);
        self.inflight.remove(&id);
        self.probes = self.probes.saturating_sub(1);
        true
    }

    /// Takes the outcomes, if all are known.
    pub fn finish(&mut self) -> Option<Outcomes> {
        (self.inflight.is_empty() && self.outcomes.len() == self.batch.len()).then(|| {
            self.denials.settle(&std::mem::take(&mut self.batch), &mut self.outcomes);
            std::mem::take(&mut self.outcomes)
        })
    }

    /// The broker has closed the connection. Before 5.0 it has no other way to refuse a message. Returns true for a strike.
    pub fn blame(&mut self, why: &str, now: Now) -> bool {
        self.denials.make_final();
        let is_strike = self.is_probing() && now.since(self.last_start) <= STRIKE_MS;
        self.probes = self.probes.max(self.inflight.len());
        let Some(&(at, _)) = self.inflight.values().next().filter(|_| is_strike) else { return false };
        let earlier = self.suspect.take().filter(|(suspect, _)| *suspect == self.batch[at]);
        let strikes = earlier.map_or(1, |(_, strikes)| strikes + 1);
        if strikes < STRIKES_MAX {
            self.suspect = Some((self.batch[at].clone(), strikes));
        } else {
            self.inflight.clear();
            self.outcomes[at] =
                Err(PublishError::Refused(format!("this message ends each connection: {why}")));
        }
        true
    }

    /// The time for an answer is over. Refuses the messages that the broker has passed over, as it has to acknowledge those of one QoS
    /// in their order [MQTT-4.6.0-2].
    pub fn refuse_ignored(&mut self) {
        let open = BTreeSet::from_iter(self.inflight.values().map(|(at, _)| *at));
        let qos = |at: usize| self.batch[at].view().qos;
        let answered =
            || (0..self.outcomes.len()).rev().filter(|at| self.outcomes[*at].is_ok() && !open.contains(at));
        let last_of =
            [QoS::AtLeastOnce, QoS::ExactlyOnce].map(|it| (it, answered().find(|at| qos(*at) == it)));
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

    /// Ends the batch together with its connection.
    pub fn abort(&mut self, why: &str) -> Outcomes {
        let failed = Err(PublishError::Failed(why.to_owned()));
        for (id, (at, awaited)) in std::mem::take(&mut self.inflight) {
            self.outcomes[at] = failed.clone();
            if awaited != AckKind::Puback {
                self.interrupted.push((id, self.batch[at].clone(), awaited));
            }
        }
        self.outcomes.resize(self.batch.len(), failed);
        self.finish().unwrap_or_default()
    }
}

fn release(id: u16, version: Version, out: &mut Vec<u8>) {
    Ack::new(AckKind::Pubrel, id, Reason::Success).encode(version, out);
}
