//! Messages from the broker. They wait here for the consumer, and are acknowledged after it, in their order.

use std::collections::{BTreeSet, VecDeque};

use mqtt::codec::Reader;
use mqtt::message::is_forwarded;
use mqtt::packet::{Ack, AckKind, Publish};
use mqtt::{Epoch, Message, MessageRef, Properties, Property, QoS, Reason, Version};

use super::identifiers::Copies;
use super::options::Options;

/// The socket is not read while so many bytes wait.
const WAITING_BYTES_MAX: usize = 8 << 20;
const BATCH_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Incoming {
    waiting: VecDeque<Entry>,
    bytes: usize,
    /// The consumer has the messages of so many entries at the front.
    taken: usize,
    /// Identifiers of QoS 2 between PUBLISH and PUBREL.
    unreleased: BTreeSet<u16>,
    /// See [`Options::is_source`].
    is_source: bool,
    pub copies: Copies,
}

struct Entry {
    /// `None` for a duplicate, and for a message that is too large.
    message: Option<Message>,
    ack: Option<(AckKind, u16)>,
}

impl Entry {
    fn bytes(&self) -> usize {
        size_of::<Entry>() + self.message.as_ref().map_or(0, |message| message.as_bytes().len())
    }
}

impl Incoming {
    pub fn new(options: &Options) -> Incoming {
        Incoming { is_source: options.is_source, ..Incoming::default() }
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= WAITING_BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// True if no message has a place in the inflight window of the broker.
    pub fn is_settled(&self) -> bool {
        self.is_empty() && self.unreleased.is_empty()
    }

    pub fn forget_session(&mut self) {
        self.unreleased.clear();
    }

    pub fn receive(&mut self, packet: &Publish<'_>, created: Epoch) -> Result<(), Reason> {
        let Publish { topic, payload, qos, retain, packet_id, .. } = *packet;
        // The CONNECT has allowed no topic aliases.
        if !mqtt::topic::valid_name(topic, None) {
            return Err(Reason::TopicNameInvalid);
        }
        let (mut forwarded, mut identifiers, mut expiry) = (Vec::new(), Vec::new(), None);
        for property in packet.properties.iter() {
            match property {
                Property::MessageExpiry(seconds) => expiry = Some(seconds),
                Property::SubscriptionId(identifier) if self.is_source => identifiers.push(identifier),
                _ if is_forwarded(&property) => property.write(&mut forwarded),
                _ => {}
            }
        }
        let properties = Properties::trusted(&forwarded);
        let message = MessageRef { topic, payload, properties, qos, retain, created, expiry, publisher: b"" };
        // Another node may have completed an exchange that this one has begun.
        let is_new =
            qos != QoS::ExactlyOnce || self.unreleased.insert(packet_id) || (self.is_source && !packet.dup);
        let is_new = is_new && (identifiers.is_empty() || !self.copies.is_copy(&message, identifiers));
        self.push(is_new.then(|| message.to_message()), qos, packet_id);
        Ok(())
    }

    /// Acknowledges a PUBLISH by its first bytes alone, so that the broker does not repeat it for ever. Returns its topic.
    pub fn skip<'a>(&mut self, head: &'a [u8]) -> Result<&'a str, Reason> {
        let mut reader = Reader::new(head);
        let qos = QoS::from_bits(reader.u8()? >> 1 & 3).ok_or(Reason::MalformedPacket)?;
        let (_length, topic, packet_id) = (reader.varint()?, reader.string()?, reader.u16()?);
        self.push(None, qos, packet_id);
        Ok(topic)
    }

    fn push(&mut self, message: Option<Message>, qos: QoS, id: u16) {
        let kind = if qos == QoS::ExactlyOnce { AckKind::Pubrec } else { AckKind::Puback };
        let entry = Entry { message, ack: (qos > QoS::AtMostOnce).then_some((kind, id)) };
        self.bytes += entry.bytes();
        self.waiting.push_back(entry);
    }

    pub fn release(&mut self, id: u16, version: Version, out: &mut Vec<u8>) {
        self.unreleased.remove(&id);
        Ack::new(AckKind::Pubcomp, id, Reason::Success).encode(version, out);
    }

    /// The next messages for the consumer, unless it still has some.
    pub fn take(&mut self) -> Option<Vec<Message>> {
        (self.taken == 0 && !self.is_empty()).then(|| {
            self.taken = self.waiting.len().min(BATCH_MAX);
            self.waiting.range(..self.taken).filter_map(|entry| entry.message.clone()).collect()
        })
    }

    /// Acknowledges the messages of the last [`Incoming::take`].
    pub fn consumed(&mut self, version: Version, out: &mut Vec<u8>) {
        for entry in self.waiting.drain(..std::mem::take(&mut self.taken)) {
            self.bytes -= entry.bytes();
            if let Some((kind, id)) = entry.ack {
                Ack::new(kind, id, Reason::Success).encode(version, out);
            }
        }
    }

    /// The messages stay for the consumer. On the next connection their identifiers may be those of others.
    pub fn disconnected(&mut self) {
        self.waiting.iter_mut().for_each(|entry| entry.ack = None);
    }
}
