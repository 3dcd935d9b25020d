//! The sleep of a device (§6.14): its time limit, and the stored data with which another node can resume it (decisions/gateways.md#devices-that-return).

use super::io::DeviceIo;
use super::packet::{Field, Flags};
use super::will::WillParts;
use crate::session::Request;

/// Maximum size of the will that is stored for a sleeping device. A device with a larger will has to connect again.
const WILL_BYTES_MAX: usize = 1 << 10;

/// Milliseconds after which a sleeping device counts as lost: its sleep duration plus the tolerance of §7.2.
pub fn timeout_ms(seconds: u16) -> u64 {
    u64::from(seconds) * if seconds > 60 { 1_100 } else { 1_500 }
}

/// Makes the session outlast a sleep that is longer than its expiry, also if the node stops meanwhile. The arguments are the
/// former and the new duration in seconds, or 0 for no sleep.
pub fn update_expiry(before: u16, after: u16, io: &mut DeviceIo<'_>) {
    let timeout_secs = |seconds| timeout_ms(seconds).div_ceil(1_000);
    let is_long = |seconds| timeout_secs(seconds) > io.fx.zone().session_expiry_interval.as_secs();
    if before != after && (is_long(before) || is_long(after)) {
        io.request(Request::KeepSession(timeout_secs(after) as u32));
    }
}

/// The stored duration and will of the latest sleep period of a device with a persistent session.
pub struct StoredSleep {
    pub seconds: u16,
    pub will: WillParts,
}

impl StoredSleep {
    /// Encodes a sleep period. The bytes start with NUL, unlike any topic. They are empty if the will is too large.
    pub fn encode(seconds: u16, will: Option<&WillParts>) -> Vec<u8> {
        let mut bytes = vec![0];
        seconds.write(&mut bytes);
        if let Some(will) = will.filter(|will| will.will_if_complete().is_some()) {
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

    pub fn decode(bytes: &[u8]) -> Option<StoredSleep> {
        let rest = &mut bytes.strip_prefix(&[0])?;
        let seconds = u16::read(rest)?;
        if rest.is_empty() {
            return Some(StoredSleep { seconds, will: WillParts::default() });
        }
        let (flags, length) = (Flags(u8::read(rest)?), usize::from(u16::read(rest)?));
        let (topic, payload) = rest.split_at_checked(length)?;
        Some(StoredSleep { seconds, will: WillParts { flags, topic: topic.into(), payload: Some(payload.into()) } })
    }
}
