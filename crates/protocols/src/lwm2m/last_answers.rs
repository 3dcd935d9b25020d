//! The last uplink for each endpoint name, `msgType` and path, which the REST API looks up.

use std::hash::BuildHasher;

use hashbrown::HashTable;

use crate::seed::Seed;

const GENERATION_BYTES: usize = 8 << 20;
const ENTRY_BYTES: usize = 64;

/// The endpoint name, the `msgType` and the path.
type Key<'a> = (&'a str, &'a str, &'a str);

/// A cache of uplink messages by a keyed hash, in two generations. When the young generation is full, it replaces the old
/// one.
pub struct LastAnswers {
    seed: Seed,
    young: HashTable<(u64, Vec<u8>)>,
    old: HashTable<(u64, Vec<u8>)>,
    young_bytes: usize,
}

impl LastAnswers {
    pub fn new(seed: Seed) -> LastAnswers {
        LastAnswers { seed, young: HashTable::new(), old: HashTable::new(), young_bytes: 0 }
    }

    pub fn find(&self, key: Key) -> Option<&[u8]> {
        let hash = self.seed.hash_one(key);
        let (_, json) = [&self.young, &self.old].iter().find_map(|table| table.find(hash, |entry| entry.0 == hash))?;
        (!json.is_empty()).then_some(json)
    }

    /// Replaces the stored uplink message for a key. An empty `json` clears the entry.
    pub fn store(&mut self, key: Key, json: &[u8]) {
        if self.young_bytes >= GENERATION_BYTES {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        let hash = self.seed.hash_one(key);
        let entry = self.young.entry(hash, |entry| entry.0 == hash, |entry| entry.0).or_insert_with(|| {
            self.young_bytes += ENTRY_BYTES;
            (hash, Vec::new())
        });
        let (_, stored) = entry.into_mut();
        self.young_bytes -= stored.capacity();
        json.clone_into(stored);
        self.young_bytes += stored.capacity();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_answers_make_room() {
        let mut answers = LastAnswers::new(Seed([1; 16]));
        let names = ["a", "b", "c", "d", "e"];
        for name in names {
            answers.store((name, "read", "/3"), &vec![1; GENERATION_BYTES / 2]);
        }
        answers.store(("d", "read", "/3"), &[]);
        assert_eq!(names.map(|name| answers.find((name, "read", "/3")).is_some()), [false, false, true, false, true]);
    }
}
