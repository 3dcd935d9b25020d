//! The id by which a receiver can detect a duplicate record.

use std::fmt;

use mqtt::Epoch;

/// A record id: the creation time in seconds (4 bytes), and a per-thread counter with a random start (8 bytes), big endian.
/// So ids are roughly ordered by time, which suits a database index, and are valid ObjectIds of MongoDB.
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

/// Formats the id as 24 hexadecimal digits.
impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:024x}", self.0.iter().fold(0u128, |number, byte| number << 8 | u128::from(*byte)))
    }
}
