//! The state of unfinished QoS 1 and 2 exchanges. It outlives the connection and moves to another node with the session.
//! The state is encoded as follows, with all numbers big-endian:
//!
//! ```text
//! layout u8 = 1 · last packet identifier u16
//! count u16 · identifiers of received QoS 2 messages that wait for PUBREL, u16 each
//! count u16 · messages in the order of sending, each:
//!     identifier u16 · flags u8 (bits 0–1: QoS, bit 2: retain, bit 3: PUBREC received)
//!     tag u32 · count u8 · subscription identifiers, u32 each
//!     only without bit 3: length u32 · message in its canonical encoding
//! ```

use std::collections::{BTreeSet, VecDeque};

use super::DeliveryOptions;
use crate::codec::{Reader, Writer};
use crate::{Message, QoS};

const LAYOUT: u8 = 1;
const RETAIN: u8 = 0x04;
const RELEASED: u8 = 0x08;
/// The largest subscription identifier.
const SUBSCRIPTION_ID_MAX: u32 = 268_435_455;

/// A message that the client has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InflightEntry {
    pub(super) id: u16,
    /// QoS of the delivery: 1 or 2.
    pub(super) qos: QoS,
    pub(super) retain: bool,
    /// The message, or `None` after the PUBREC. From then on only the PUBREL is retransmitted.
    pub(super) message: Option<Message>,
    pub(super) subscription_ids: SubscriptionIds,
    /// See [`super::DeliveryOptions::tag`].
    pub(super) tag: u32,
}

/// Subscription identifiers of a delivery. The common cases, no identifier or a single one, need no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SubscriptionIds {
    None,
    One([u32; 1]),
    Many(Box<[u32]>),
}

impl SubscriptionIds {
    pub(super) fn new(ids: &[u32]) -> SubscriptionIds {
        match ids {
            [] => SubscriptionIds::None,
            [id] => SubscriptionIds::One([*id]),
            many => SubscriptionIds::Many(many.into()),
        }
    }

    pub(super) fn as_slice(&self) -> &[u32] {
        match self {
            SubscriptionIds::None => &[],
            SubscriptionIds::One(id) => id,
            SubscriptionIds::Many(ids) => ids,
        }
    }
}

/// Unfinished QoS 1 and 2 exchanges of a disconnected session. The default value is the state of a new session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InflightState {
    /// Messages to the client, in the order of sending.
    pub(super) entries: VecDeque<InflightEntry>,
    /// Packet identifiers of QoS 2 messages from the client that wait for PUBREL.
    pub(super) awaiting_rel: Vec<u16>,
    /// Packet identifier of the last message to the client.
    pub(super) last_id: u16,
}

impl InflightState {
    /// Returns the number of messages that the client has not acknowledged.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the client has acknowledged all messages.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Rebuilds the inflight state from its stored parts. New packet identifiers continue after that of the last entry.
    pub fn from_parts(entries: VecDeque<InflightEntry>, awaiting_rel: Vec<u16>) -> InflightState {
        let last_id = entries.back().map_or(0, |entry| entry.id);
        InflightState { entries, awaiting_rel, last_id }
    }

    /// Returns the messages that the client has not acknowledged, in the order of sending.
    pub fn entries(&self) -> impl Iterator<Item = &InflightEntry> {
        self.entries.iter()
    }

    /// Returns the packet identifiers of QoS 2 messages from the client that wait for PUBREL.
    pub fn awaiting_rel(&self) -> &[u16] {
        &self.awaiting_rel
    }

    /// Returns the messages that may not have reached the client, in the order of sending.
    pub fn messages(&self) -> impl Iterator<Item = &Message> {
        self.entries.iter().filter_map(|e| e.message.as_ref())
    }

    /// Returns the unacknowledged QoS 1 messages with their tags. These messages may also be given to another client,
    /// because QoS 1 allows duplicates.
    pub fn messages_qos1(&self) -> impl Iterator<Item = (u32, &Message)> {
        let qos1 = self.entries.iter().filter(|e| e.qos == QoS::AtLeastOnce);
        qos1.filter_map(|e| Some((e.tag, e.message.as_ref()?)))
    }

    /// Removes the QoS 1 messages that have one of `tags`, because they are redelivered to other clients.
    pub fn remove_qos1(&mut self, tags: &[u32]) {
        self.entries.retain(|entry| entry.qos != QoS::AtLeastOnce || !tags.contains(&entry.tag));
    }

    /// Marks all QoS 2 messages as released. They are not sent again, because the client may have received them from
    /// another node. Only a PUBREL is sent for each, which completes the exchange even if the client does not know the
    /// message [MQTT-4.3.3-4].
    pub fn mark_qos2_released(&mut self) {
        for entry in self.entries.iter_mut().filter(|entry| entry.qos == QoS::ExactlyOnce) {
            entry.message = None;
        }
    }

    /// Gives up a message, like [`super::Session::withdraw`].
    pub fn withdraw(&mut self, id: u16) {
        match self.entries.iter().position(|entry| entry.id == id) {
            Some(at) if self.entries[at].qos == QoS::ExactlyOnce => self.entries[at].message = None,
            Some(at) => drop(self.entries.remove(at)),
            None => {}
        }
    }

    /// Appends the encoded state.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(LAYOUT);
        out.put_u16(self.last_id);
        out.put_u16(self.awaiting_rel.len() as u16);
        for id in &self.awaiting_rel {
            out.put_u16(*id);
        }
        out.put_u16(self.entries.len() as u16);
        for entry in &self.entries {
            entry.encode_head(out);
            if let Some(message) = &entry.message {
                out.put_u32(message.as_bytes().len() as u32);
                out.extend_from_slice(message.as_bytes());
            }
        }
    }

    /// Decodes and validates bytes that may come from the network. Returns `None` if they are invalid.
    pub fn decode(bytes: &[u8]) -> Option<InflightState> {
        let mut reader = Reader::new(bytes);
        if reader.u8().ok()? != LAYOUT {
            return None;
        }
        let last_id = reader.u16().ok()?;
        let mut seen = BTreeSet::new();
        let mut awaiting_rel = Vec::new();
        for _ in 0..reader.u16().ok()? {
            let id = reader.packet_id().ok().filter(|id| seen.insert(*id))?;
            awaiting_rel.push(id);
        }
        seen.clear();
        let mut entries = VecDeque::new();
        for _ in 0..reader.u16().ok()? {
            let entry = InflightEntry::decode(&mut reader).filter(|e| seen.insert(e.id))?;
            entries.push_back(entry);
        }
        reader.is_empty().then_some(InflightState { entries, awaiting_rel, last_id })
    }
}

impl InflightEntry {
    /// Creates an entry for a message that may have been sent with packet identifier `id`. `message` is `None` after PUBREC.
    pub fn new(id: u16, message: Option<Message>, options: &DeliveryOptions<'_>) -> InflightEntry {
        let DeliveryOptions { qos, retain, subscription_ids, tag } = *options;
        InflightEntry { id, qos, retain, message, subscription_ids: SubscriptionIds::new(subscription_ids), tag }
    }

    /// Returns the options with which the message was sent.
    pub fn options(&self) -> DeliveryOptions<'_> {
        DeliveryOptions {
            qos: self.qos,
            retain: self.retain,
            subscription_ids: self.subscription_ids.as_slice(),
            tag: self.tag,
        }
    }

    /// Returns the packet identifier of the message.
    pub fn packet_id(&self) -> u16 {
        self.id
    }

    /// Returns the message, or `None` after a PUBREC.
    pub fn message(&self) -> Option<&Message> {
        self.message.as_ref()
    }

    /// Appends all fields of the entry except the message.
    pub fn encode_head(&self, out: &mut Vec<u8>) {
        let retain = if self.retain { RETAIN } else { 0 };
        let released = if self.message.is_none() { RELEASED } else { 0 };
        out.put_u16(self.id);
        out.put_u8(self.qos as u8 | retain | released);
        out.put_u32(self.tag);
        let ids = self.subscription_ids.as_slice();
        let count = u8::try_from(ids.len()).unwrap_or(u8::MAX);
        out.put_u8(count);
        for id in ids.iter().take(usize::from(count)) {
            out.put_u32(*id);
        }
    }

    /// Rebuilds an entry from the bytes of [`InflightEntry::encode_head`] and its message. Returns `None` if they are
    /// invalid.
    pub fn from_head(head: &[u8], message: Option<Message>) -> Option<InflightEntry> {
        let mut reader = Reader::new(head);
        let (entry, is_released) = InflightEntry::decode_head(&mut reader)?;
        let message = message.filter(|_| !is_released);
        (reader.is_empty() && (is_released || message.is_some())).then_some(InflightEntry { message, ..entry })
    }

    fn decode(reader: &mut Reader<'_>) -> Option<InflightEntry> {
        let (entry, is_released) = InflightEntry::decode_head(reader)?;
        if is_released {
            return Some(entry);
        }
        let length = reader.u32().ok()?;
        let message = Some(Message::from_bytes(reader.take(length as usize).ok()?).ok()?);
        Some(InflightEntry { message, ..entry })
    }

    /// Decodes all fields of an entry except the message. Also returns whether a PUBREC has released the message.
    fn decode_head(reader: &mut Reader<'_>) -> Option<(InflightEntry, bool)> {
        let id = reader.packet_id().ok()?;
        let flags = reader.u8().ok()?;
        let qos = QoS::from_bits(flags & 3).filter(|q| *q > QoS::AtMostOnce)?;
        let is_released = flags & RELEASED != 0;
        if flags & !(3 | RETAIN | RELEASED) != 0 || (is_released && qos != QoS::ExactlyOnce) {
            return None;
        }
        let tag = reader.u32().ok()?;
        let mut ids = Vec::new();
        for _ in 0..reader.u8().ok()? {
            ids.push(reader.u32().ok().filter(|id| (1..=SUBSCRIPTION_ID_MAX).contains(id))?);
        }
        let retain = flags & RETAIN != 0;
        let subscription_ids = SubscriptionIds::new(&ids);
        Some((InflightEntry { id, qos, retain, message: None, subscription_ids, tag }, is_released))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Epoch, MessageRef, Properties};

    fn sample() -> InflightState {
        let view = MessageRef {
            topic: "a",
            payload: b"p",
            properties: Properties::NONE,
            qos: QoS::ExactlyOnce,
            retain: false,
            created: Epoch(5),
            expiry: None,
            publisher: b"c",
        };
        let entry = |id, qos, message, ids: &[u32]| InflightEntry {
            id,
            qos,
            retain: id == 7,
            message,
            subscription_ids: SubscriptionIds::new(ids),
            tag: u32::from(id),
        };
        InflightState {
            entries: [
                entry(7, QoS::AtLeastOnce, Some(view.to_message()), &[]),
                entry(8, QoS::ExactlyOnce, Some(view.to_message()), &[9]),
                entry(9, QoS::ExactlyOnce, None, &[]),
                entry(10, QoS::AtLeastOnce, Some(view.to_message()), &[1, 2, 268_435_455]),
            ]
            .into(),
            awaiting_rel: vec![3, 1],
            last_id: 10,
        }
    }

    #[test]
    fn the_state_is_unchanged_after_encoding_and_decoding() {
        for inflight in [sample(), InflightState::default()] {
            let mut bytes = Vec::new();
            inflight.encode(&mut bytes);
            assert_eq!(InflightState::decode(&bytes), Some(inflight));
        }
    }

    #[test]
    fn released_qos_2_messages_are_not_sent_again() {
        let mut inflight = sample();
        inflight.mark_qos2_released();
        let messages: Vec<_> = inflight.entries.iter().map(|entry| (entry.id, entry.message.is_some())).collect();
        assert_eq!(messages, [(7, true), (8, false), (9, false), (10, true)]);
    }

    #[test]
    fn invalid_bytes_are_refused() {
        let mut bytes = Vec::new();
        sample().encode(&mut bytes);
        for cut in 0..bytes.len() {
            assert_eq!(InflightState::decode(&bytes[..cut]), None, "cut at {cut}");
        }
        for position in 0..bytes.len() {
            for value in [0, 1, 3, 0x0F, 0x80, 0xFF] {
                let mut changed = bytes.clone();
                changed[position] = value;
                if let Some(inflight) = InflightState::decode(&changed) {
                    let mut again = Vec::new();
                    inflight.encode(&mut again);
                    assert_eq!(again, changed, "byte {position} = {value}");
                }
            }
        }
        let mut twice = sample();
        twice.entries[1].id = 7;
        bytes.clear();
        twice.encode(&mut bytes);
        assert_eq!(InflightState::decode(&bytes), None, "a packet identifier occurs twice");
    }
}
