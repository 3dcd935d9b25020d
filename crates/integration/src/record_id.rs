//! The id by which a receiver can detect a duplicate record.

use std::fmt;

use mqtt::Epoch;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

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

    /// Returns the id of a message of a stream, whose position is its time in microseconds.
    pub fn of_position(stream: &str, position: u64) -> RecordId {
        RecordId::of_number(u128::from(position / 1_000_000) << 64 | u128::from(position)).derive(stream.as_bytes())
    }

    pub fn parse(text: &str) -> Option<RecordId> {
        u128::from_str_radix(text, 16).ok().map(RecordId::of_number)
    }

    fn of_number(number: u128) -> RecordId {
        RecordId(std::array::from_fn(|at| number.to_be_bytes()[4 + at]))
    }

    /// Returns another id of the same time, which is always the same for this id and this part.
    pub fn derive(mut self, part: &[u8]) -> RecordId {
        let hash = xxh3_64_with_seed(part, xxh3_64(&self.0));
        self.0[4..].copy_from_slice(&hash.to_be_bytes());
        self
    }
}

/// Formats the id as 24 hexadecimal digits.
impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:024x}", self.0.iter().fold(0u128, |number, byte| number << 8 | u128::from(*byte)))
    }
}
