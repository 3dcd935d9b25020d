//! The sleep of a device (§6.14): its tolerance, and the facts with which another node lets it go on (ADR 0070).

use super::packet::{Field, Flags};
use super::will::WillParts;

/// A device with a larger will has to connect again.
const WILL_BYTES_MAX: usize = 1 << 10;

/// Milliseconds after which a device has overslept. The tolerance is that of §7.2.
pub fn limit_ms(seconds: u16) -> u64 {
    u64::from(seconds) * if seconds > 60 { 1_100 } else { 1_500 }
}

/// The latest sleep of a device with a persistent session.
pub struct Sleep {
    pub seconds: u16,
    pub will: WillParts,
}

impl Sleep {
    /// The bytes begin with NUL, so they are no valid topic. They are empty for a will that is too large.
    pub fn encode(seconds: u16, will: Option<&WillParts>) -> Vec<u8> {
        let mut bytes = vec![0];
        seconds.write(&mut bytes);
        if let Some(will) = will.filter(|will| will.whole().is_some()) {
            if will.bytes() > WILL_BYTES_MAX {
                return Vec::new();
            }
            will.flags.0.write(&mut bytes);
            (will.topic.len() as u16).write(&mut bytes);
            bytes.extend_from_slice(&will.topic);
            bytes.extend_from_slice(will.payload.as_deref().unwrap_or_default());
        }
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Sleep> {
        let rest = &mut bytes.strip_prefix(&[0])?;
        let seconds = u16::read(rest)?;
        if rest.is_empty() {
            return Some(Sleep { seconds, will: WillParts::default() });
        }
        let (flags, length) = (Flags(u8::read(rest)?), usize::from(u16::read(rest)?));
        let (topic, payload) = rest.split_at_checked(length)?;
        Some(Sleep { seconds, will: WillParts { flags, topic: topic.into(), payload: Some(payload.into()) } })
    }
}
