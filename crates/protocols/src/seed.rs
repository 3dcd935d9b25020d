//! Random numbers and hash tables from a secret seed. Devices can predict neither tokens nor collisions, and tests are
//! repeatable.

use std::hash::BuildHasher;

use siphasher::sip::SipHasher13;

/// A hash table for keys that devices choose: `Map::with_hasher(seed)`.
pub type Map<K, V> = hashbrown::HashMap<K, V, Seed>;

/// The secret key from which a gateway derives its hashes and random numbers.
#[derive(Clone, Copy)]
pub struct Seed(pub [u8; 16]);

impl BuildHasher for Seed {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_key(&self.0)
    }
}

/// A sequence of unpredictable numbers.
pub struct Random {
    seed: Seed,
    count: u64,
}

impl Random {
    /// Creates a generator. The same seed gives the same sequence.
    pub fn new(seed: Seed) -> Random {
        Random { seed, count: 0 }
    }

    /// Returns the next number.
    pub fn next_u64(&mut self) -> u64 {
        self.count += 1;
        self.seed.hash_one(("random", self.count))
    }
}
