//! Order-independent digests, updated with each change: the wrapping sum of a hash per entry. The hash is SipHash-1-3
//! with a fixed key, because all nodes of all versions must agree on it.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

/// The digest of a set, and the number of its entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Digest {
    /// The wrapping sum of the hashes.
    pub sum: u64,
    /// The number of entries.
    pub count: u64,
}

impl Digest {
    pub(crate) fn add(&mut self, hash: u64) {
        self.sum = self.sum.wrapping_add(hash);
        self.count += 1;
    }

    pub(crate) fn remove(&mut self, hash: u64) {
        self.sum = self.sum.wrapping_sub(hash);
        self.count = self.count.wrapping_sub(1);
    }
}

/// Hashes one entry.
pub(crate) fn hash(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(0x666c_6f63, 0x6b6d_7121);
    hasher.write_u64((key.len() as u64).to_le());
    hasher.write(key);
    hasher.write(value);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_releases_hash_the_same_bytes() {
        let bytes = b"\x03\0\0\0\0\0\0\0keyvalue";
        assert_eq!(hash(b"key", b"value"), SipHasher13::new_with_keys(0x666c_6f63, 0x6b6d_7121).hash(bytes));
    }
}
