//! Passwords that have matched their hash since the start of this process. argon2id takes tens of milliseconds, so without this a
//! fleet that comes back at once would need minutes.
//!
//! An entry is a digest of a random key, the stored hash and the password. So it counts for nothing once the password has changed.

use std::collections::HashSet;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::passwords::verify;

/// Entries of each of the two generations. When the newer one is full, the older one is forgotten.
const GENERATION_MAX: usize = 400_000;

pub(crate) struct Verified {
    key: [u8; 32],
    /// The newer one first.
    generations: Mutex<[HashSet<[u8; 16]>; 2]>,
}

impl Verified {
    pub fn new() -> Verified {
        Verified { key: platform::random::bytes(), generations: Mutex::default() }
    }

    /// True if the password matches one of the hashes. Only a right password is quicker the second time.
    pub fn matches_one(&self, hashes: &[String], password: &[u8]) -> bool {
        let is_known = |hash: &&String| {
            let entry = self.entry(hash, password);
            self.generations.lock().iter().any(|generation| generation.contains(&entry))
        };
        let matching =
            hashes.iter().find(is_known).or_else(|| hashes.iter().find(|hash| verify(hash, password)));
        matching.inspect(|hash| self.remember(self.entry(hash, password))).is_some()
    }

    fn remember(&self, entry: [u8; 16]) {
        let [newer, older] = &mut *self.generations.lock();
        if newer.len() >= GENERATION_MAX {
            *older = std::mem::take(newer);
        }
        newer.insert(entry);
    }

    fn entry(&self, hash: &str, password: &[u8]) -> [u8; 16] {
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
        let (verified, [old, new]) = (Verified::new(), [b"old", b"new"].map(|it| [hash(it).expect("short")]));
        assert!(verified.matches_one(&old, b"old"));
        assert!(!verified.matches_one(&old, b"new") && !verified.matches_one(&new, b"old"));
        assert_eq!(verified.generations.lock()[0].len(), 1, "wrong passwords take no room");
    }

    #[test]
    fn a_remembered_password_is_not_hashed_again() {
        let (verified, unreadable) = (Verified::new(), ["no hash".to_owned()]);
        assert!(!verified.matches_one(&unreadable, b"secret"));
        verified.remember(verified.entry(&unreadable[0], b"secret"));
        assert!(verified.matches_one(&unreadable, b"secret"));
    }
}
