//! Records whose key the engine cannot take: it panics at an empty key, and at one of more than 65,535 bytes (decisions/streams.md#long-keys-and-typed-values).
//!
//! They are in one space of their own, which earlier releases do not read. The key there is the name of the record's space and a
//! digest of its key. The value is the length of the key, the key and the value.

use sha2::{Digest, Sha256};

use crate::{Record, Space};

/// The number is that of the format.
pub const SPACE: &str = "long_keys1";

pub fn is_long(key: &[u8]) -> bool {
    !(1..=usize::from(u16::MAX)).contains(&key.len())
}

/// The start of the stored keys of a space.
pub fn prefix(space: &Space) -> Vec<u8> {
    [space.0.as_bytes(), b"\0"].concat()
}

/// Clients choose keys, so the digest has to resist collisions.
pub fn stored_key(space: &Space, key: &[u8]) -> Vec<u8> {
    [&prefix(space)[..], &Sha256::digest(key)[..]].concat()
}

pub fn stored_value(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&(key.len() as u64).to_be_bytes()[..], key, value].concat()
}

/// The inverse of [`stored_value`].
pub fn decode(stored: &[u8]) -> Option<Record> {
    let (length, rest) = stored.split_first_chunk()?;
    let (key, value) = rest.split_at_checked(u64::from_be_bytes(*length).try_into().ok()?)?;
    Some((key.into(), value.into()))
}
