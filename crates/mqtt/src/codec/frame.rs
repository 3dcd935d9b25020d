//! The fixed header (§2.1), which delimits packets in a stream of bytes.

use crate::{Reason, Version};

/// A complete packet whose body is not decoded yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Packet type, 1 to 15.
    pub kind: u8,
    /// The four flag bits.
    pub flags: u8,
    /// Variable header and payload.
    pub body: &'a [u8],
    /// Bytes of the whole packet, fixed header included.
    pub length: usize,
}

/// Bytes of the largest packet that the protocol allows, fixed header included (§2.1.4).
pub const PACKET_BYTES_MAX: u32 = 268_435_460;

/// An invalid fixed header. The connection has to be closed with this reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameError(pub Reason);

/// Reads the first packet of `bytes` by the rules of MQTT 5.0. Returns `None` if the packet is not complete yet. A
/// packet larger than `bytes_max` is refused as soon as its length is known, before its body is buffered.
#[inline]
pub fn frame(bytes: &[u8], bytes_max: usize) -> Result<Option<Frame<'_>>, FrameError> {
    frame_for_version(Version::V5, bytes, bytes_max)
}

/// Reads the first packet of `bytes` by the rules of `version`.
///
/// The version of a CONNECT is not known before its body is decoded. So read it by the rules of 3.1, which are the
/// loosest, and check it again by the rules of its own version.
#[inline]
pub fn frame_for_version(version: Version, bytes: &[u8], bytes_max: usize) -> Result<Option<Frame<'_>>, FrameError> {
    let Some(&first) = bytes.first() else { return Ok(None) };
    let (kind, flags) = (first >> 4, first & 0x0F);
    let is_valid = flags_are_valid(kind, flags) || (version == Version::V31 && flags_are_unused(kind));
    if !is_valid {
        return Err(FrameError(Reason::MalformedPacket));
    }
    let mut length = 0usize;
    let mut header = 1;
    loop {
        let Some(&byte) = bytes.get(header) else { return Ok(None) };
        length |= usize::from(byte & 0x7F) << (7 * (header - 1));
        header += 1;
        if byte & 0x80 == 0 {
            // Only MQTT 5.0 requires the shortest encoding of the length [MQTT-1.5.5-1]. Some modems always use two bytes.
            if byte == 0 && header > 2 && version.is_v5() {
                return Err(FrameError(Reason::MalformedPacket));
            }
            break;
        }
        if header == 5 {
            return Err(FrameError(Reason::MalformedPacket));
        }
    }
    let total = header + length;
    if total > bytes_max {
        return Err(FrameError(Reason::PacketTooLarge));
    }
    Ok(bytes.get(header..total).map(|body| Frame { kind, flags, body, length: total }))
}

/// Returns the size in bytes that the fixed header announces for the packet at the start of `bytes`, or `None` if the
/// header is incomplete or invalid.
pub fn announced_bytes(bytes: &[u8]) -> Option<usize> {
    let length = bytes.get(1..)?;
    let header = 1 + length.iter().take(4).position(|byte| byte & 0x80 == 0)?;
    let digits = length.iter().take(header).rev();
    Some(1 + header + digits.fold(0, |total, byte| total << 7 | usize::from(byte & 0x7F)))
}

/// Returns whether 3.1.1 and 5.0 allow these flags. Reserved flags have one valid value [MQTT-2.1.3-1], and a PUBLISH
/// must not set both QoS bits [MQTT-3.3.1-4].
#[inline]
fn flags_are_valid(kind: u8, flags: u8) -> bool {
    // A bit set: bit `n` is set if the flags may have the value `n`.
    let fitting: u16 = match kind {
        0 => 0,
        3 => !(1 << 0b0110 | 1 << 0b0111 | 1 << 0b1110 | 1 << 0b1111),
        6 | 8 | 10 => 1 << 0b0010,
        _ => 1 << 0,
    };
    fitting >> (flags & 0x0F) & 1 != 0
}

/// Returns whether a broker can ignore the flags of this packet type in 3.1. Clients of 3.1 set DUP in a repeated
/// SUBSCRIBE, and some set QoS or RETAIN in any packet.
fn flags_are_unused(kind: u8) -> bool {
    !matches!(kind, 0 | 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MALFORMED: Result<Option<Frame<'_>>, FrameError> = Err(FrameError(Reason::MalformedPacket));

    fn length(version: Version, bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        frame_for_version(version, bytes, 1 << 20).map(|frame| frame.map(|frame| frame.length))
    }

    #[test]
    fn a_length_has_up_to_four_bytes() {
        assert_eq!(frame(&[0xC0], 100), Ok(None));
        assert_eq!(frame(&[0xC0, 0], 100).map(|f| f.map(|f| (f.kind, f.length))), Ok(Some((12, 2))));
        assert_eq!(frame(&[0x30, 0xFF, 0xFF, 0xFF, 0xFF, 1], 100), MALFORMED);
        assert_eq!(frame(&[0x30, 0xFF, 0xFF, 0xFF, 0x7F], 100), Err(FrameError(Reason::PacketTooLarge)));
        assert_eq!(frame(&[0x30, 5, 1, 2], 100), Ok(None));
    }

    /// Encodes the lengths 0 and 2 in each form that is longer than necessary.
    #[test]
    fn only_5_0_refuses_a_length_that_is_not_in_its_shortest_form() {
        let forms: [(&[u8], usize); 6] = [
            (&[0xC0, 0x80, 0], 3),
            (&[0xC0, 0x80, 0x80, 0], 4),
            (&[0xC0, 0x80, 0x80, 0x80, 0], 5),
            (&[0x40, 0x82, 0, 0, 1], 5),
            (&[0x40, 0x82, 0x80, 0, 0, 1], 6),
            (&[0x40, 0x82, 0x80, 0x80, 0, 0, 1], 7),
        ];
        for (bytes, expected) in forms {
            for version in [Version::V31, Version::V311] {
                assert_eq!(length(version, bytes), Ok(Some(expected)), "{version:?} {bytes:x?}");
            }
            assert_eq!(length(Version::V5, bytes), Err(FrameError(Reason::MalformedPacket)), "{bytes:x?}");
        }
        for version in [Version::V31, Version::V311, Version::V5] {
            let five_bytes = [0xC0, 0x80, 0x80, 0x80, 0x80, 0];
            assert_eq!(length(version, &five_bytes), Err(FrameError(Reason::MalformedPacket)));
        }
    }

    #[test]
    fn reserved_flags_have_one_valid_value_except_in_3_1() {
        for kind in 0..16u8 {
            let fitting = |version| {
                let is_taken = |flags: &u8| length(version, &[kind << 4 | flags, 0]).is_ok();
                (0..16u8).filter(is_taken).count()
            };
            let expected = match kind {
                0 => [0, 0, 0],
                3 => [12, 12, 12],
                _ => [16, 1, 1],
            };
            assert_eq!([Version::V31, Version::V311, Version::V5].map(fitting), expected, "type {kind}");
        }
    }
}
