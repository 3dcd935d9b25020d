//! A cache of the passwords that have matched their hash since this process started. argon2id takes tens of milliseconds, so
//! without the cache a mass reconnect would take minutes.
//!
//! A cache entry is a digest of a random key, the stored hash and the password. So a password change invalidates it.

use std::collections::HashSet;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::passwords::verify;

/// Maximum number of entries in each of the two cache generations. When the newer one is full, the older one is dropped.
const GENERATION_MAX: usize = 400_000;

pub(crate) struct VerifiedPasswordCache {
    key: [u8; 32],
    /// The two generations of cache entries, the newer generation first.
    generations: Mutex<[HashSet<[u8; 16]>; 2]>,
}

impl VerifiedPasswordCache {
    pub fn new() -> VerifiedPasswordCache {
        VerifiedPasswordCache { key: platform::random::bytes(), generations: Mutex::default() }
    }

    /// Returns the index of a hash that the password matches. Only correct passwords are cached, so wrong ones stay slow.
    pub fn matching_hash(&self, hashes: &[String], password: &[u8]) -> Option<usize> {
        let is_known = |hash: &String| {
            let entry = self.cache_key(hash, password);
            self.generations.lock().iter().any(|generation| generation.contains(&entry))
        };
        let matching = hashes.iter().position(is_known).or_else(|| hashes.iter().position(|it| verify(it, password)));
        matching.inspect(|index| self.remember(self.cache_key(&hashes[*index], password)))
    }

    fn remember(&self, entry: [u8; 16]) {
        let [newer, older] = &mut *self.generations.lock();
        if newer.len() >= GENERATION_MAX {
            *older = std::mem::take(newer);
        }
        newer.insert(entry);
    }

    fn cache_key(&self, hash: &str, password: &[u8]) -> [u8; 16] {
        let parts = [&self.key, &hash.len().to_be_bytes()[..], hash.as_bytes(), password];
        let digest = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
        std::array::from_fn(|at| digest[at])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::passwords::hash;

    #[test]
    fn a_remembered_password_counts_for_its_hash_alone() {
        let (verified, [old, new]) =
            (VerifiedPasswordCache::new(), [b"old", b"new"].map(|it| [hash(it).expect("short")]));
        assert!(verified.matching_hash(&old, b"old").is_some());
        assert!(verified.matching_hash(&old, b"new").is_none() && verified.matching_hash(&new, b"old").is_none());
        assert_eq!(verified.generations.lock()[0].len(), 1, "wrong passwords take no room");
    }

    #[test]
    fn a_remembered_password_is_not_hashed_again() {
        let (verified, unreadable) = (VerifiedPasswordCache::new(), ["no hash".to_owned()]);
        assert!(verified.matching_hash(&unreadable, b"secret").is_none());
        verified.remember(verified.cache_key(&unreadable[0], b"secret"));
        assert!(verified.matching_hash(&unreadable, b"secret").is_some());
    }
}
