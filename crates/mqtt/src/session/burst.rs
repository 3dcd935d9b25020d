//! A burst: consecutive PUBLISH packets that differ only in their payloads and packet identifiers. Fast publishers send
//! such packets, and handling them together costs much less than handling each one.

use super::output_buffer::LARGE_PAYLOAD_BYTES;
use crate::codec::Reader;
use crate::packet::{Publish, kind};
use crate::{Properties, QoS, Version, frame};

/// Maximum size of a burst in bytes.
const BURST_BYTES_MAX: usize = 64 << 10;
/// Size of the header that [`Burst::write`] puts before the packets.
const HEADER_BYTES: usize = 5;

/// Consecutive PUBLISH packets that differ only in their payloads and packet identifiers. They have the same topic, QoS
/// 0 or 1, no properties and no retain flag.
#[derive(Clone, Copy, Debug)]
pub struct Burst<'a> {
    header: CommonHeader<'a>,
    /// The encoded packets, as received.
    bytes: &'a [u8],
    count: usize,
    /// Size of the largest payload in bytes.
    payload_max: usize,
}

/// The limits at which a burst ends.
#[derive(Clone, Copy, Debug)]
pub struct BurstLimits {
    /// Maximum size of one packet in bytes.
    pub packet_bytes_max: usize,
    /// Maximum number of packets in the burst.
    pub count_max: usize,
    /// True if the burst is forwarded to other shards or nodes. Such a burst must not contain large payloads.
    pub is_forwarded: bool,
}

/// The fields that all packets of a burst have in common.
#[derive(Clone, Copy, Debug)]
struct CommonHeader<'a> {
    topic: &'a str,
    qos: QoS,
    is_v5: bool,
}

/// One packet of a burst.
#[derive(Clone, Copy, Debug)]
struct BurstPacket<'a> {
    /// Packet identifier; 0 with QoS 0.
    packet_id: u16,
    payload: &'a [u8],
    /// Size of the whole packet in bytes.
    length: usize,
}

impl<'a> Burst<'a> {
    /// Collects the packets at the start of `bytes` that form one burst with this topic and QoS. `version` is the client's
    /// protocol version. With QoS 2 the burst is always empty.
    pub fn scan(topic: &'a str, qos: QoS, version: Version, bytes: &'a [u8], limits: BurstLimits) -> Burst<'a> {
        let header = CommonHeader { topic, qos, is_v5: version.is_v5() };
        header.scan(&bytes[..bytes.len().min(BURST_BYTES_MAX)], limits)
    }

    /// Decodes and validates a burst that [`Burst::write`] has encoded. Returns `None` if it is invalid.
    pub fn decode(topic: &'a str, qos: QoS, bytes: &'a [u8]) -> Option<Burst<'a>> {
        let announced = Burst::decode_trusted(topic, qos, bytes)?;
        let limits = BurstLimits { packet_bytes_max: usize::MAX, count_max: usize::MAX, is_forwarded: true };
        let found = announced.header.scan(announced.bytes, limits);
        let is_consistent = found.count == announced.count && found.payload_max == announced.payload_max;
        (is_consistent && found.count > 0 && found.bytes.len() == announced.bytes.len()).then_some(found)
    }

    /// Like [`Burst::decode`], but does not validate the packets. Only for bytes that this process has encoded itself.
    pub fn decode_trusted(topic: &'a str, qos: QoS, bytes: &'a [u8]) -> Option<Burst<'a>> {
        let (header, bytes) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let [is_v5 @ 0..=1, count @ .., a, b] = *header else { return None };
        let [count, payload_max] = [count, [a, b]].map(|n| usize::from(u16::from_be_bytes(n)));
        Some(Burst { header: CommonHeader { topic, qos, is_v5: is_v5 == 1 }, bytes, count, payload_max })
    }

    /// Returns the number of messages.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the total size of the packets in bytes.
    pub fn total_bytes(&self) -> usize {
        self.bytes.len()
    }

    fn iter(&self) -> impl Iterator<Item = BurstPacket<'a>> + use<'a> {
        let (header, mut rest) = (self.header, self.bytes);
        std::iter::from_fn(move || {
            let packet = header.next_packet(rest)?;
            rest = &rest[packet.length..];
            Some(packet)
        })
    }

    /// Iterates over the payloads in order.
    pub fn payloads(&self) -> impl Iterator<Item = &'a [u8]> {
        self.iter().map(|packet| packet.payload)
    }

    /// Iterates over the packet identifiers in order. They are 0 with QoS 0.
    pub(super) fn packet_ids(&self) -> impl Iterator<Item = u16> {
        self.iter().map(|packet| packet.packet_id)
    }

    /// Encodes the burst for another shard or node, with `topic` in place of its own topic. The receiver gets the topic
    /// and the QoS separately.
    ///
    /// The encoding is: 1 if the packets have the format of 5.0 or else 0 (1 byte), number of packets (2 bytes), size
    /// of the largest payload (2 bytes), packets. To avoid a copy, the packets are returned instead of appended if they
    /// can be used unchanged. The caller has to send them after `out`.
    pub fn write(&self, topic: &str, out: &mut Vec<u8>) -> &'a [u8] {
        out.push(u8::from(self.header.is_v5));
        // The packet count and the largest payload size fit in two bytes each, because of `BURST_BYTES_MAX` and
        // `LARGE_PAYLOAD_BYTES`.
        for number in [self.count, self.payload_max] {
            out.extend_from_slice(&(number as u16).to_be_bytes());
        }
        if topic == self.header.topic {
            return self.bytes;
        }
        self.encode(&CommonHeader { topic, ..self.header }, out);
        &[]
    }

    fn encode(&self, header: &CommonHeader<'_>, out: &mut Vec<u8>) {
        let CommonHeader { topic, qos, is_v5 } = *header;
        let version = if is_v5 { Version::V5 } else { Version::V311 };
        for BurstPacket { packet_id, payload, .. } in self.iter() {
            let (dup, retain, properties) = (false, false, Properties::NONE);
            Publish { dup, qos, retain, topic, packet_id, properties, payload }.encode(version, out);
        }
    }

    /// Returns an upper bound for the size of any packet of the burst when it is sent with this topic and QoS 0.
    pub(super) fn packet_bytes_max(&self, topic: &str) -> usize {
        1 + 4 + 2 + topic.len() + 1 + self.payload_max
    }

    /// Returns the packets with this topic and QoS 0 in the format of `version`. Returns the received bytes if they
    /// already have that form. Otherwise encodes the packets into `buffer`, unless an earlier call has done that.
    pub(super) fn qos0_packets<'b>(&'b self, topic: &str, version: Version, buffer: &'b mut Vec<u8>) -> &'b [u8] {
        let CommonHeader { topic: published_topic, qos, is_v5 } = self.header;
        if qos == QoS::AtMostOnce && is_v5 == version.is_v5() && published_topic == topic {
            return self.bytes;
        }
        if buffer.is_empty() {
            self.encode(&CommonHeader { topic, qos: QoS::AtMostOnce, is_v5: version.is_v5() }, buffer);
        }
        buffer
    }
}

impl<'a> CommonHeader<'a> {
    /// Collects the packets at the start of `bytes` that have this header. QoS 2 messages are never collected, because
    /// each of them may be a duplicate.
    fn scan(self, bytes: &'a [u8], limits: BurstLimits) -> Burst<'a> {
        let BurstLimits { packet_bytes_max, count_max, is_forwarded } = limits;
        let (mut count, mut payload_max, mut length) = (0, 0, 0);
        let count_max = if self.qos == QoS::ExactlyOnce { 0 } else { count_max };
        while count < count_max
            && let rest = &bytes[length..]
            && let Some((start, packet_length)) = self.parse_through_topic(rest, packet_bytes_max)
            && let Some(payload) = packet_length.checked_sub(start.len() + self.bytes_after_topic())
            && (payload < LARGE_PAYLOAD_BYTES || !is_forwarded)
        {
            // Most packets have the same length as the previous packet and so start with the same bytes. Count such packets
            // without parsing them.
            let packets = rest.chunks_exact(packet_length).take(count_max - count);
            let run =
                packets.take_while(|p| starts_with(p, start) && self.is_valid_after_topic(&p[start.len()..])).count();
            if run == 0 {
                break;
            }
            count += run;
            payload_max = payload_max.max(payload);
            length += run * packet_length;
        }
        Burst { header: self, bytes: &bytes[..length], count, payload_max }
    }

    /// Parses a PUBLISH up to the end of its topic. Returns these bytes and the size of the packet, or `None` if the
    /// packet is incomplete or does not have this header.
    fn parse_through_topic(&self, bytes: &'a [u8], packet_bytes_max: usize) -> Option<(&'a [u8], usize)> {
        if *bytes.first()? != kind::PUBLISH << 4 | (self.qos as u8) << 1 {
            return None;
        }
        let packet = frame(bytes, packet_bytes_max).ok()??;
        let (topic_length, rest) = packet.body.split_first_chunk::<2>()?;
        if usize::from(u16::from_be_bytes(*topic_length)) != self.topic.len() {
            return None;
        }
        let rest = rest.strip_prefix(self.topic.as_bytes())?;
        Some((&bytes[..packet.length - rest.len()], packet.length))
    }

    /// Returns the number of bytes between topic and payload: the packet identifier and an empty property list.
    fn bytes_after_topic(&self) -> usize {
        usize::from(self.is_v5) + if self.qos == QoS::AtMostOnce { 0 } else { 2 }
    }

    /// Returns whether a valid packet identifier [MQTT-2.2.1-3] and an empty property list follow the topic.
    #[inline(always)]
    fn is_valid_after_topic(&self, bytes: &[u8]) -> bool {
        let between = &bytes[..self.bytes_after_topic()];
        let has_id = self.qos == QoS::AtMostOnce || between[..2] != [0, 0];
        has_id && (!self.is_v5 || between.ends_with(&[0]))
    }

    /// Parses the first packet in `bytes`, which [`CommonHeader::scan`] must have validated.
    #[inline]
    fn next_packet(&self, bytes: &'a [u8]) -> Option<BurstPacket<'a>> {
        let mut reader = Reader::new(bytes.get(1..)?);
        let body = reader.varint().ok()? as usize;
        let length = bytes.len() - reader.rest().len() + body;
        let packet_id_offset = length - body + 2 + self.topic.len();
        let packet_id = match self.qos {
            QoS::AtMostOnce => 0,
            _ => u16::from_be_bytes(*bytes.get(packet_id_offset..)?.first_chunk()?),
        };
        let payload = bytes.get(packet_id_offset + self.bytes_after_topic()..length)?;
        Some(BurstPacket { packet_id, payload, length })
    }
}

/// Like the method of slices. A prefix of the usual length is compared in two overlapping pieces, without a call of `memcmp`.
#[inline(always)]
fn starts_with(bytes: &[u8], prefix: &[u8]) -> bool {
    #[inline(always)]
    fn have_equal_ends<const N: usize>(a: &[u8], b: &[u8]) -> bool {
        a.first_chunk::<N>() == b.first_chunk() && a.last_chunk::<N>() == b.last_chunk()
    }
    let Some(start) = bytes.get(..prefix.len()) else { return false };
    match prefix.len() {
        8..16 => have_equal_ends::<8>(start, prefix),
        16..=32 => have_equal_ends::<16>(start, prefix),
        _ => start == prefix,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_of_a_prefix_counts() {
        for (length, changed) in (0..40).flat_map(|length| (0..40).map(move |changed| (length, changed))) {
            let mut bytes = [7; 40];
            bytes[changed] = 8;
            assert_eq!(starts_with(&bytes, &vec![7; length]), changed >= length, "{length} {changed}");
        }
        assert!(!starts_with(&[7; 15], &[7; 16]));
    }
}
