//! Cache for the encodings of a message that goes to several clients. It holds the message as a shared buffer and the
//! last encoded PUBLISH packet, which is reused for clients that need the same one.

use super::burst::Burst;
use super::output_buffer::{LARGE_PAYLOAD_BYTES, OutputBuffer};
use crate::message::EncodedMessage;
use crate::packet::ForwardedPublish;
use crate::{Epoch, Message, MessageRef, Properties, QoS, Version};

/// Minimum size of a burst that several clients share by reference. Separate copies for all clients would not fit in the CPU
/// cache.
const SHARED_BYTES_MIN: usize = 4096;

/// Cache of the encodings that all deliveries of one message share. Reuse it for the next message to avoid allocations.
#[derive(Debug, Default)]
pub struct EncodeCache {
    message: Option<Message>,
    /// An existing buffer that may already contain an upcoming large message, so that no copy is needed.
    offered: Option<Message>,
    /// Buffer in which small messages are encoded before they are copied to their own allocation.
    scratch: Vec<u8>,
    /// Number of bytes in `scratch` before the payload; 0 if `scratch` belongs to another message.
    scratch_header: usize,
    /// True if several clients receive the message, or if more messages of the same burst follow. Caching a packet is only
    /// useful in these cases.
    has_several_receivers: bool,
    packet: Vec<u8>,
    packet_key: Option<CacheKey>,
    /// Size of the payload in `packet`.
    payload_bytes: usize,
    /// Position of the packet identifier in `packet`, if it has one.
    packet_id_offset: usize,
    /// The burst re-encoded for clients that cannot take the publisher's original bytes: for MQTT 3.x, and for 5.0.
    bursts: [Vec<u8>; 2],
    /// The burst as a shared buffer that several clients reference: one for MQTT 3.x, one for 5.0.
    shared: [Option<Message>; 2],
}

/// The key of a cached PUBLISH packet. Clients with the same key get the same packet, apart from the packet identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CacheKey {
    pub(super) is_v5: bool,
    pub(super) qos: QoS,
    pub(super) retain: bool,
}

impl EncodeCache {
    /// Creates a cache for a message that already has its own buffer.
    pub fn with_message(message: Message) -> EncodeCache {
        EncodeCache { message: Some(message), ..EncodeCache::default() }
    }

    /// Prepares the cache for another message.
    #[inline]
    pub fn begin_message(&mut self) {
        self.message = None;
        self.scratch_header = 0;
        self.has_several_receivers = false;
        self.packet_key = None;
    }

    /// Prepares the cache for the next message of a burst, which differs from the previous message only in the payload.
    pub fn begin_burst_message(&mut self, payload: &[u8]) {
        self.message = None;
        self.has_several_receivers = true;
        if payload.len() != self.payload_bytes {
            self.packet_key = None;
        } else if self.packet_key.is_some() && payload.len() < LARGE_PAYLOAD_BYTES {
            let start = self.packet.len() - payload.len();
            self.packet[start..].copy_from_slice(payload);
        }
    }

    /// Prepares the cache for another burst.
    pub fn begin_burst(&mut self) {
        self.bursts.iter_mut().for_each(Vec::clear);
        self.shared = [None, None];
    }

    /// Appends a burst with this topic to the output of a client.
    pub(super) fn write_burst(&mut self, burst: &Burst<'_>, topic: &str, version: Version, out: &mut OutputBuffer) {
        let key = usize::from(version.is_v5());
        let packets = burst.qos0_packets(topic, version, &mut self.bursts[key]);
        if !self.has_several_receivers || packets.len() < SHARED_BYTES_MIN {
            return out.append_packet(|bytes| bytes.extend_from_slice(packets));
        }
        let message = MessageRef {
            topic: "",
            payload: packets,
            properties: Properties::NONE,
            qos: QoS::AtMostOnce,
            retain: false,
            created: Epoch(0),
            expiry: None,
            publisher: b"",
        };
        out.append_shared(self.shared[key].get_or_insert_with(|| message.to_message()));
    }

    /// Tells the cache how many sessions will receive the message.
    pub fn expect_receivers(&mut self, count: usize) {
        self.has_several_receivers |= count > 1;
    }

    /// Returns the message as a shared buffer. Only the first call creates it.
    pub fn shared_message(&mut self, message: &MessageRef<'_>) -> &Message {
        self.message.get_or_insert_with(|| match message.payload.len() {
            ..LARGE_PAYLOAD_BYTES => message.message_via_scratch(&mut self.scratch, &mut self.scratch_header),
            _ => reuse_or_copy_large_message(message, self.offered.as_ref()),
        })
    }

    /// Lets [`EncodeCache::shared_message`] reuse `buffer` for a large message that is stored in it. `None` ends the reuse.
    pub fn set_reusable_buffer(&mut self, buffer: Option<Message>) {
        (self.message, self.offered) = (None, buffer);
    }

    /// Like [`EncodeCache::shared_message`], for a message that arrived in its canonical encoding.
    pub fn shared_message_from(&mut self, encoded: &EncodedMessage<'_>) -> &Message {
        self.message.get_or_insert_with(|| encoded.to_message())
    }

    /// Sets the shared buffer of the current message.
    pub fn set_message(&mut self, message: Message) {
        self.message = Some(message);
    }

    pub(super) fn has_several_receivers(&self) -> bool {
        self.has_several_receivers
    }

    /// Returns whether the cached packet was encoded for this key.
    pub(super) fn has_packet(&self, key: CacheKey) -> bool {
        self.packet_key == Some(key)
    }

    /// Returns the cached packet and the offset of its packet identifier. A large payload is not included in the packet.
    pub(super) fn packet(&self) -> (&[u8], usize) {
        (&self.packet, self.packet_id_offset)
    }

    /// Encodes and caches the packet for this key. Returns false if the topic is too long for a packet.
    #[cold]
    pub(super) fn encode_packet(
        &mut self,
        key: CacheKey,
        message: &MessageRef<'_>,
        version: Version,
        epoch: Epoch,
    ) -> bool {
        if message.topic.len() > usize::from(u16::MAX) {
            return false;
        }
        let packet = ForwardedPublish {
            message,
            dup: false,
            qos: key.qos,
            retain: key.retain,
            packet_id: 0,
            expiry: message.seconds_left(epoch),
            subscription_ids: &[],
            alias: None,
        };
        self.packet.clear();
        packet.encode_head(version, &mut self.packet);
        self.packet_id_offset = packet.packet_id_offset(version);
        self.payload_bytes = message.payload.len();
        if message.payload.len() < LARGE_PAYLOAD_BYTES {
            self.packet.extend_from_slice(message.payload);
        }
        self.packet_key = Some(key);
        true
    }
}

/// The source of the buffer that windows and outputs share: a cache that makes it on demand, or a queued message.
pub(super) trait SharedBuffer {
    fn shared_message(&mut self, message: &MessageRef<'_>) -> &Message;

    /// Returns the buffer if it exists already.
    fn message(&self) -> Option<&Message>;
}

impl SharedBuffer for EncodeCache {
    #[inline(always)]
    fn shared_message(&mut self, message: &MessageRef<'_>) -> &Message {
        match self.message {
            Some(ref shared) => shared,
            None => EncodeCache::shared_message(self, message),
        }
    }

    fn message(&self) -> Option<&Message> {
        self.message.as_ref()
    }
}

impl SharedBuffer for &Message {
    fn shared_message(&mut self, _: &MessageRef<'_>) -> &Message {
        self
    }

    fn message(&self) -> Option<&Message> {
        Some(self)
    }
}

#[inline(never)]
fn reuse_or_copy_large_message(message: &MessageRef<'_>, offered: Option<&Message>) -> Message {
    offered.filter(|buffer| buffer.is_buffer_of(message)).cloned().unwrap_or_else(|| message.to_message())
}
