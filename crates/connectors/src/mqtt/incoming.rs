//! Messages from the remote broker. They are queued for the consumer, and acknowledged in order after it has handled them.

use std::collections::{BTreeSet, VecDeque};

use mqtt::codec::Reader;
use mqtt::message::is_forwarded;
use mqtt::packet::{Ack, AckKind, Publish};
use mqtt::{Epoch, Message, MessageRef, Properties, Property, QoS, Reason, Version};

use super::identifiers::OverlapDeduplicator;
use super::options::Options;

/// Maximum number of queued bytes. At this limit the socket is no longer read (back-pressure).
const WAITING_BYTES_MAX: usize = 8 << 20;
const BATCH_MAX: usize = 256;

#[derive(Default)]
pub(super) struct IncomingQueue {
    waiting: VecDeque<IncomingEntry>,
    bytes: usize,
    /// Number of entries at the front of the queue whose messages the consumer is handling.
    taken: usize,
    /// Packet identifiers of QoS 2 messages whose PUBREL has not arrived yet.
    unreleased: BTreeSet<u16>,
    /// See [`Options::is_source`].
    is_source: bool,
    pub copies: OverlapDeduplicator,
}

struct IncomingEntry {
    /// `None` for a duplicate, and for a message that is too large.
    message: Option<Message>,
    ack: Option<(AckKind, u16)>,
}

impl IncomingEntry {
    fn bytes(&self) -> usize {
        size_of::<IncomingEntry>() + self.message.as_ref().map_or(0, |message| message.as_bytes().len())
    }
}

impl IncomingQueue {
    pub fn new(options: &Options) -> IncomingQueue {
        IncomingQueue { is_source: options.is_source, ..IncomingQueue::default() }
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= WAITING_BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// True if no received message still occupies the broker's inflight window.
    pub fn is_all_acknowledged(&self) -> bool {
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
        let properties = Properties::from_trusted_bytes(&forwarded);
        let message = MessageRef { topic, payload, properties, qos, retain, created, expiry, publisher: b"" };
        // A source treats a PUBLISH without DUP as new even if its packet id awaits PUBREL here, because another node may
        // have completed that QoS 2 exchange.
        let is_new = qos != QoS::ExactlyOnce || self.unreleased.insert(packet_id) || (self.is_source && !packet.dup);
        let is_new = is_new && (identifiers.is_empty() || !self.copies.check_duplicate(&message, identifiers));
        self.push(is_new.then(|| message.to_message()), qos, packet_id);
        Ok(())
    }

    /// Acknowledges an oversized PUBLISH from its header alone, so that the broker stops resending it. Returns its topic.
    pub fn skip_oversized<'a>(&mut self, head: &'a [u8]) -> Result<&'a str, Reason> {
        let mut reader = Reader::new(head);
        let qos = QoS::from_bits(reader.u8()? >> 1 & 3).ok_or(Reason::MalformedPacket)?;
        let (_length, topic, packet_id) = (reader.varint()?, reader.string()?, reader.u16()?);
        self.push(None, qos, packet_id);
        Ok(topic)
    }

    fn push(&mut self, message: Option<Message>, qos: QoS, id: u16) {
        let kind = if qos == QoS::ExactlyOnce { AckKind::Pubrec } else { AckKind::Puback };
        let entry = IncomingEntry { message, ack: (qos > QoS::AtMostOnce).then_some((kind, id)) };
        self.bytes += entry.bytes();
        self.waiting.push_back(entry);
    }

    pub fn handle_pubrel(&mut self, id: u16, version: Version, out: &mut Vec<u8>) {
        self.unreleased.remove(&id);
        Ack::new(AckKind::Pubcomp, id, Reason::Success).encode(version, out);
    }

    /// Returns the next batch for the consumer; `None` if the queue is empty or the consumer is still busy.
    pub fn take_batch(&mut self) -> Option<Vec<Message>> {
        (self.taken == 0 && !self.is_empty()).then(|| {
            self.taken = self.waiting.len().min(BATCH_MAX);
            self.waiting.range(..self.taken).filter_map(|entry| entry.message.clone()).collect()
        })
    }

    /// Acknowledges the messages of the last [`IncomingQueue::take_batch`].
    pub fn acknowledge_batch(&mut self, version: Version, out: &mut Vec<u8>) {
        for entry in self.waiting.drain(..std::mem::take(&mut self.taken)) {
            self.bytes -= entry.bytes();
            if let Some((kind, id)) = entry.ack {
                Ack::new(kind, id, Reason::Success).encode(version, out);
            }
        }
    }

    /// Keeps the queued messages, but drops their acknowledgements: the next connection may reuse their packet identifiers.
    pub fn on_disconnected(&mut self) {
        self.waiting.iter_mut().for_each(|entry| entry.ack = None);
    }
}
