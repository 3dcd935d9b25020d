//! The id by which a receiver recognizes a record that comes twice.

use std::fmt;

use mqtt::Epoch;

/// The second of its creation (4 bytes) and a counter that each thread starts at random (8), big endian. So ids are roughly in the order
/// of time, which suits an index, and are valid as ObjectIds of MongoDB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordId(pub [u8; 12]);

thread_local! {
    static COUNTER: std::cell::Cell<u64> = u64::from_ne_bytes(platform::random::bytes()).into();
}

impl RecordId {
    pub fn next(now: Epoch) -> RecordId {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&((now.0 / 1_000) as u32).to_be_bytes());
        bytes[4..].copy_from_slice(&COUNTER.replace(COUNTER.get().wrapping_add(1)).to_be_bytes());
        RecordId(bytes)
    }
}

/// 24 hexadecimal digits.
impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:024x}", self.0.iter().fold(0u128, |number, byte| number << 8 | u128::from(*byte)))
    }
}
