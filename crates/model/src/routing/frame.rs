//! The frame that one destination sends to another for one PUBLISH. It has the *picks*, which are the selected members of
//! shared groups, and the message in its canonical encoding. The receiving destination looks up the non-shared subscribers
//! itself.
//!
//! Layout: kind of contents (1), flags (1), publication (8), number of picks (2), the stamp if the message is retained (16);
//! each pick: kind (1), value (8), length of the group's name (2), name, length of its filter (2), filter; the rest is the
//! message. Numbers are big endian.

use cluster::ByteReader;
use cluster::Stamp;

use crate::routing::groups::MemberSelector;

/// Frame kind: a single message.
const MESSAGE: u8 = 1;
/// Frame kind: the messages of a [`mqtt::session::Burst`], packed as the payload of one message.
const BURST: u8 = 2;
/// Flag: only the selected shared-group members get the message, as non-shared subscribers have already got it.
const PICKS_ONLY: u8 = 1;
/// Flag: the message is retained, and its stamp follows.
const RETAINED: u8 = 2;
/// Flag for [`FrameHeader::is_ordered`]. It is never set together with [`PICKS_ONLY`].
const ORDERED: u8 = 0x80;
/// With [`PICKS_ONLY`], the upper six bits of the flags hold the number of hops that the message has left.
const HOPS_SHIFT: u32 = 2;
/// Maximum number of times that a shared-group message is forwarded again because the selected member has gone. Destinations
/// learn of that with a delay, so without a limit a message could circle for ever when several members leave at once.
pub const HOPS_MAX: u8 = 8;

/// Size of a frame header in bytes, without the timestamp of a retained message.
pub const HEAD_BYTES: usize = 12;

const INDEX: u8 = 0;
const STICKY: u8 = 1;

/// Identifies a published message in the cluster, so that a session in handoff gets it only once even if both nodes have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicationId(pub u64);

/// The receivers of a frame's message at its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameRecipients {
    /// Every non-shared subscriber, and the selected members of shared groups.
    Everyone,
    /// Only the selected members of shared groups. If they have gone, the message may be forwarded this many more times.
    Picks(u8),
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    pub publication: PublicationId,
    pub reach: FrameRecipients,
    /// The stamp of the message if it is retained.
    pub retained: Option<Stamp>,
    /// True if the payload holds a burst of messages. `publication` is then the id of the first message.
    pub is_burst: bool,
    /// True if replicated subscriptions with QoS 1 or 2 get the message through the Raft log even though it has QoS 0. On a
    /// message with QoS 1 or 2, the flag marks a will, which later messages of its client must not overtake.
    pub is_ordered: bool,
}

/// Clears `into` and writes the frame header. The caller appends the selected group members, then the encoded message.
#[inline]
pub fn write_header(into: &mut Vec<u8>, head: FrameHeader) {
    let FrameHeader { publication, reach, retained, is_burst, is_ordered } = head;
    let mut head = [0; HEAD_BYTES];
    head[0] = if is_burst { BURST } else { MESSAGE };
    head[1] = match reach {
        FrameRecipients::Everyone => u8::from(is_ordered) * ORDERED,
        FrameRecipients::Picks(left) => PICKS_ONLY | left.min(HOPS_MAX) << HOPS_SHIFT,
    };
    head[2..10].copy_from_slice(&publication.0.to_be_bytes());
    into.clear();
    into.extend_from_slice(&head);
    if let Some(stamp) = retained {
        into[1] |= RETAINED;
        into.extend_from_slice(&stamp.encode());
    }
}

/// Appends a selected shared group member to a frame. An overlong name or filter is skipped; valid filters always fit.
pub fn append_selected_member(into: &mut Vec<u8>, name: &str, filter: &str, pick: MemberSelector) {
    let (Ok(name_len), Ok(filter_len)) = (u16::try_from(name.len()), u16::try_from(filter.len())) else {
        return;
    };
    let count = u16::from_be_bytes([into[10], into[11]]).saturating_add(1).to_be_bytes();
    into[10..12].copy_from_slice(&count);
    let (kind, value) = match pick {
        MemberSelector::Index(index) => (INDEX, u64::from(index)),
        MemberSelector::Sticky(token) => (STICKY, token),
    };
    into.push(kind);
    into.extend_from_slice(&value.to_be_bytes());
    into.extend_from_slice(&name_len.to_be_bytes());
    into.extend_from_slice(name.as_bytes());
    into.extend_from_slice(&filter_len.to_be_bytes());
    into.extend_from_slice(filter.as_bytes());
}

/// A frame that was received.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    pub head: FrameHeader,
    picks: &'a [u8],
    pub message: &'a [u8],
}

/// Parses a frame and validates its list of selected shared group members; `None` if the frame is malformed.
#[inline(always)]
pub fn parse(bytes: &[u8]) -> Option<Frame<'_>> {
    let mut reader = ByteReader(bytes);
    let is_burst = match reader.byte()? {
        MESSAGE => false,
        BURST => true,
        _ => return None,
    };
    let flags = reader.byte()?;
    let reach = match flags & PICKS_ONLY {
        0 => FrameRecipients::Everyone,
        _ => FrameRecipients::Picks((flags >> HOPS_SHIFT).min(HOPS_MAX)),
    };
    let publication = PublicationId(reader.u64()?);
    let count = reader.u16()?;
    let retained = if flags & RETAINED == 0 { None } else { Some(Stamp::decode(reader.take(16)?)?) };
    let start = reader.0;
    for _ in 0..count {
        read_selected_member(&mut reader)?;
    }
    let picks = &start[..start.len() - reader.0.len()];
    let is_ordered = flags & (ORDERED | PICKS_ONLY) == ORDERED;
    Some(Frame { head: FrameHeader { publication, reach, retained, is_burst, is_ordered }, picks, message: reader.0 })
}

/// True if the bytes of a frame name members of shared groups.
pub fn has_selected_members(bytes: &[u8]) -> bool {
    parse(bytes).is_some_and(|frame| frame.has_selected_members())
}

/// True if the message of a frame is redispatched to other members of its shared groups when the target node is lost.
/// `shared` is the whole message if the frame holds it by reference, and otherwise empty.
pub fn is_redispatchable([bytes, shared]: [&[u8]; 2]) -> bool {
    let is_qos1 = |message| mqtt::message::decode(message).is_ok_and(|m| m.qos == mqtt::QoS::AtLeastOnce);
    parse(bytes).is_some_and(|frame| frame.has_selected_members() && (is_qos1(frame.message) || is_qos1(shared)))
}

/// The offset of the message in a frame that begins with `bytes`. `None` if `bytes` is too short, or the frame is a burst.
pub fn message_offset(bytes: &[u8]) -> Option<usize> {
    parse(bytes).filter(|frame| !frame.head.is_burst).map(|frame| bytes.len() - frame.message.len())
}

impl<'a> Frame<'a> {
    /// True if the frame names selected members of shared groups.
    pub fn has_selected_members(&self) -> bool {
        !self.picks.is_empty()
    }

    /// Iterates over the selected shared-group members, as group name, filter and member selector.
    pub fn selected_members(&self) -> impl Iterator<Item = (&'a str, &'a str, MemberSelector)> + use<'a> {
        let mut reader = ByteReader(self.picks);
        std::iter::from_fn(move || read_selected_member(&mut reader))
    }
}

fn read_selected_member<'a>(reader: &mut ByteReader<'a>) -> Option<(&'a str, &'a str, MemberSelector)> {
    let kind = reader.byte()?;
    let value = reader.u64()?;
    let pick = match kind {
        INDEX => MemberSelector::Index(u32::try_from(value).ok()?),
        STICKY => MemberSelector::Sticky(value),
        _ => return None,
    };
    Some((reader.text()?, reader.text()?, pick))
}

/// Appends bytes with a four-byte length prefix.
pub fn put_bytes(into: &mut Vec<u8>, bytes: &[u8]) {
    into.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    into.extend_from_slice(bytes);
}

/// Appends a text of at most 65,535 bytes with a two-byte length prefix.
pub fn put_text(into: &mut Vec<u8>, text: &str) {
    let len = u16::try_from(text.len()).unwrap_or(0);
    into.extend_from_slice(&len.to_be_bytes());
    into.extend_from_slice(&text.as_bytes()[..len.into()]);
}

/// The message of a frame as `PeerEffects::forward` gets it. The message of a burst has no payload.
pub fn decode_frame_message<'a>([head, payload]: [&'a [u8]; 2]) -> Option<mqtt::MessageRef<'a>> {
    let frame = parse(head)?;
    let payload = if frame.head.is_burst { &[] } else { payload };
    Some(mqtt::MessageRef { payload, ..mqtt::message::decode(frame.message).ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parsed_frame_equals_the_written_one_and_a_truncated_head_is_refused() {
        let stamp = Stamp { time: 5 << 16, node: 9 };
        for (reach, retained, is_burst) in [
            (FrameRecipients::Everyone, Some(stamp), false),
            (FrameRecipients::Everyone, None, true),
            (FrameRecipients::Picks(0), None, false),
            (FrameRecipients::Picks(HOPS_MAX), None, false),
        ] {
            let head = FrameHeader {
                publication: PublicationId(7),
                reach,
                retained,
                is_burst,
                is_ordered: reach == FrameRecipients::Everyone,
            };
            let mut bytes = Vec::new();
            write_header(&mut bytes, head);
            append_selected_member(&mut bytes, "g", "a/+", MemberSelector::Index(3));
            append_selected_member(&mut bytes, "$queue", "a/b", MemberSelector::Sticky(u64::MAX));
            let length = bytes.len();
            bytes.extend_from_slice(b"message");
            let frame = parse(&bytes).unwrap();
            assert_eq!((frame.head, frame.message), (head, &b"message"[..]));
            let picks: Vec<_> = frame.selected_members().collect();
            assert_eq!(
                picks,
                [("g", "a/+", MemberSelector::Index(3)), ("$queue", "a/b", MemberSelector::Sticky(u64::MAX))]
            );
            for cut in 0..length {
                assert!(parse(&bytes[..cut]).is_none(), "{cut}");
            }
        }
        assert!(parse(&[3, 0, 0]).is_none());
    }
}
