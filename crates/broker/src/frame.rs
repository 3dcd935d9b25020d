//! The frame that one destination sends to another for one PUBLISH: the members of shared groups that were picked there, and the
//! message in its canonical encoding. Plain subscribers are not in it; the receiving destination looks them up.
//!
//! Layout: kind of contents (1), flags (1), publication (8), number of picks (2), the stamp if the message is retained (16);
//! each pick: kind (1), value (8), length of the group's name (2), name, length of its filter (2), filter; the rest is the
//! message. Numbers are big endian.

use cluster::Stamp;

use crate::groups::Pick;

/// Contents: a message.
const MESSAGE: u8 = 1;
/// Contents: the messages of a [`mqtt::session::Burst`], as the payload of one message.
const BURST: u8 = 2;
/// Flag: only the picks get the message, as plain subscribers have had it.
const PICKS_ONLY: u8 = 1;
/// Flag: the message is retained, and its stamp follows.
const RETAINED: u8 = 2;
/// Flag, never with [`PICKS_ONLY`]. Earlier releases ignore it.
const ORDERED: u8 = 0x80;
/// With [`PICKS_ONLY`], the upper six bits of the flags: how often the message may still move on to another destination.
const HOPS_SHIFT: u32 = 2;
/// Moves of a group message to another destination, at most, if picked members have gone. A destination learns of that a moment later than
/// the others: when members of several destinations end at the same time, the message must not go round for ever.
pub(crate) const HOPS_MAX: u8 = 8;

/// Bytes of a frame before its picks, without a stamp.
pub(crate) const HEAD_BYTES: usize = 12;

const INDEX: u8 = 0;
const STICKY: u8 = 1;

/// Identifies a publication in the cluster. A session that moves between two nodes gets it once, though both have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Publication(pub(crate) u64);

/// The receivers of a frame's message at its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Every plain subscriber, and the picks.
    Everyone,
    /// Only the picks. If they have gone, the message may move on to another destination this many times.
    Picks(u8),
}

/// The beginning of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) publication: Publication,
    pub(crate) reach: Reach,
    /// The stamp of the message if it is retained.
    pub(crate) retained: Option<Stamp>,
    /// The payload is a burst; the publication is that of its first message.
    pub(crate) is_burst: bool,
    /// Replicated subscriptions with QoS 1 or 2 get the message through the Raft log, even if it has QoS 0. With another QoS it is a
    /// will, which no message of its client overtakes.
    pub(crate) is_ordered: bool,
}

/// Clears `into` and begins a frame there. Picks follow, then the encoded message.
pub(crate) fn begin(into: &mut Vec<u8>, head: Head) {
    let Head { publication, reach, retained, is_burst, is_ordered } = head;
    let mut head = [0; HEAD_BYTES];
    head[0] = if is_burst { BURST } else { MESSAGE };
    head[1] = match reach {
        Reach::Everyone => u8::from(is_ordered) * ORDERED,
        Reach::Picks(left) => PICKS_ONLY | left.min(HOPS_MAX) << HOPS_SHIFT,
    };
    head[2..10].copy_from_slice(&publication.0.to_be_bytes());
    into.clear();
    into.extend_from_slice(&head);
    if let Some(stamp) = retained {
        into[1] |= RETAINED;
        into.extend_from_slice(&stamp.encode());
    }
}

/// Adds a pick. A pick with a name too long for its field is left out; no filter is that long.
pub(crate) fn pick(into: &mut Vec<u8>, name: &str, filter: &str, pick: Pick) {
    let (Ok(name_len), Ok(filter_len)) = (u16::try_from(name.len()), u16::try_from(filter.len())) else {
        return;
    };
    let count = u16::from_be_bytes([into[10], into[11]]).saturating_add(1).to_be_bytes();
    into[10..12].copy_from_slice(&count);
    let (kind, value) = match pick {
        Pick::Index(index) => (INDEX, u64::from(index)),
        Pick::Sticky(token) => (STICKY, token),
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
pub(crate) struct Frame<'a> {
    pub(crate) head: Head,
    picks: &'a [u8],
    pub(crate) message: &'a [u8],
}

/// Parses a frame and checks all its picks; `None` if it is malformed.
pub(crate) fn parse(bytes: &[u8]) -> Option<Frame<'_>> {
    let mut reader = Reader(bytes);
    let is_burst = match reader.byte()? {
        MESSAGE => false,
        BURST => true,
        _ => return None,
    };
    let flags = reader.byte()?;
    let reach = match flags & PICKS_ONLY {
        0 => Reach::Everyone,
        _ => Reach::Picks((flags >> HOPS_SHIFT).min(HOPS_MAX)),
    };
    let publication = Publication(reader.u64()?);
    let count = reader.u16()?;
    let retained = if flags & RETAINED == 0 { None } else { Some(Stamp::decode(reader.take(16)?)?) };
    let start = reader.0;
    for _ in 0..count {
        read_pick(&mut reader)?;
    }
    let picks = &start[..start.len() - reader.0.len()];
    let is_ordered = flags & (ORDERED | PICKS_ONLY) == ORDERED;
    Some(Frame {
        head: Head { publication, reach, retained, is_burst, is_ordered },
        picks,
        message: reader.0,
    })
}

/// True if the bytes of a frame name members of shared groups.
pub fn has_picks(bytes: &[u8]) -> bool {
    parse(bytes).is_some_and(|frame| frame.has_picks())
}

/// True if the message of a frame goes to other members of its groups when its node is lost.
/// The second piece is empty, or the whole message.
pub fn is_regrouped([bytes, shared]: [&[u8]; 2]) -> bool {
    let is_qos1 = |message| mqtt::message::decode(message).is_ok_and(|m| m.qos == mqtt::QoS::AtLeastOnce);
    parse(bytes).is_some_and(|frame| frame.has_picks() && (is_qos1(frame.message) || is_qos1(shared)))
}

/// The offset of the message in a frame that begins with these bytes. `None` if they are too few, and for a burst.
pub fn message_offset(bytes: &[u8]) -> Option<usize> {
    parse(bytes).filter(|frame| !frame.head.is_burst).map(|frame| bytes.len() - frame.message.len())
}

impl<'a> Frame<'a> {
    /// True if members of groups were picked.
    pub(crate) fn has_picks(&self) -> bool {
        !self.picks.is_empty()
    }

    /// The picks: group, filter, which member.
    pub(crate) fn picks(&self) -> impl Iterator<Item = (&'a str, &'a str, Pick)> + use<'a> {
        let mut reader = Reader(self.picks);
        std::iter::from_fn(move || read_pick(&mut reader))
    }
}

fn read_pick<'a>(reader: &mut Reader<'a>) -> Option<(&'a str, &'a str, Pick)> {
    let kind = reader.byte()?;
    let value = reader.u64()?;
    let pick = match kind {
        INDEX => Pick::Index(u32::try_from(value).ok()?),
        STICKY => Pick::Sticky(value),
        _ => return None,
    };
    Some((reader.text()?, reader.text()?, pick))
}

/// Reads numbers and texts; `None` where the bytes end too early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(head)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|b| b[0])
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(self.take(8)?.try_into().ok()?))
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.u32()?;
        self.take(len as usize)
    }

    pub(crate) fn text(&mut self) -> Option<&'a str> {
        let len = self.u16()?;
        std::str::from_utf8(self.take(len.into())?).ok()
    }
}

/// Appends bytes behind their length in four bytes.
pub(crate) fn put_bytes(into: &mut Vec<u8>, bytes: &[u8]) {
    into.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    into.extend_from_slice(bytes);
}

/// Appends a text of at most 65,535 bytes behind its length in two.
pub(crate) fn put_text(into: &mut Vec<u8>, text: &str) {
    let len = u16::try_from(text.len()).unwrap_or(0);
    into.extend_from_slice(&len.to_be_bytes());
    into.extend_from_slice(&text.as_bytes()[..len.into()]);
}

/// The message of a frame as [`crate::Effects::forward`] gets it. The message of a burst has no payload.
pub fn message<'a>([head, payload]: [&'a [u8]; 2]) -> Option<mqtt::MessageRef<'a>> {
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
            (Reach::Everyone, Some(stamp), false),
            (Reach::Everyone, None, true),
            (Reach::Picks(0), None, false),
            (Reach::Picks(HOPS_MAX), None, false),
        ] {
            let head = Head {
                publication: Publication(7),
                reach,
                retained,
                is_burst,
                is_ordered: reach == Reach::Everyone,
            };
            let mut bytes = Vec::new();
            begin(&mut bytes, head);
            pick(&mut bytes, "g", "a/+", Pick::Index(3));
            pick(&mut bytes, "$queue", "a/b", Pick::Sticky(u64::MAX));
            let length = bytes.len();
            bytes.extend_from_slice(b"message");
            let frame = parse(&bytes).unwrap();
            assert_eq!((frame.head, frame.message), (head, &b"message"[..]));
            let picks: Vec<_> = frame.picks().collect();
            assert_eq!(picks, [("g", "a/+", Pick::Index(3)), ("$queue", "a/b", Pick::Sticky(u64::MAX))]);
            for cut in 0..length {
                assert!(parse(&bytes[..cut]).is_none(), "{cut}");
            }
        }
        assert!(parse(&[3, 0, 0]).is_none());
    }
}
