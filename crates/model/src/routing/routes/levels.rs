//! Interns the topic levels of a trie's filters: each text is stored once, has a number, and is freed with its last
//! reference.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;

/// Maximum length of a text that is stored without an allocation. An IMEI, an EUI-64 and a MAC address fit.
const INLINE_BYTES: usize = 18;

pub(super) struct LevelInterner {
    hasher: FixedState,
    levels: Slots<Level>,
    numbers: HashTable<u32>,
}

impl LevelInterner {
    pub(super) fn new(seed: u64) -> LevelInterner {
        LevelInterner { hasher: FixedState::with_seed(seed), levels: Slots::default(), numbers: HashTable::new() }
    }

    #[inline]
    pub(super) fn find(&self, text: &str) -> Option<u32> {
        let text = text.as_bytes();
        self.numbers.find(self.hasher.hash_one(text), |&n| self.levels[n as usize].text() == text).copied()
    }

    /// Adds a reference to a text, and returns its number.
    pub(super) fn intern(&mut self, text: &str) -> u32 {
        if let Some(number) = self.find(text) {
            *self.levels[number as usize].reference_count_mut() += 1;
            return number;
        }
        let number = self.levels.insert(Level::new(text.as_bytes())) as u32;
        let rehash = |&n: &u32| self.hasher.hash_one(self.levels[n as usize].text());
        self.numbers.insert_unique(rehash(&number), number, rehash);
        number
    }

    pub(super) fn release(&mut self, number: u32) {
        let references = self.levels[number as usize].reference_count_mut();
        *references -= 1;
        if *references == 0 {
            let rehash = |&n: &u32| self.hasher.hash_one(self.levels[n as usize].text());
            remove_and_shrink(&mut self.numbers, rehash(&number), |&n| n == number, rehash);
            self.levels.remove(number as usize);
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.levels.is_empty() && self.numbers.is_empty()
    }
}

/// An interned topic level. The reference count is in both variants, so that it shares a machine word with the enum tag.
enum Level {
    Inline { references: u32, length: u8, bytes: [u8; INLINE_BYTES] },
    Boxed { references: u32, bytes: Box<[u8]> },
}

const _: () = assert!(size_of::<Option<Level>>() == 24, "a device's own filter takes this in three tries");

impl Level {
    fn new(text: &[u8]) -> Level {
        if text.len() > INLINE_BYTES {
            return Level::Boxed { references: 1, bytes: text.into() };
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[..text.len()].copy_from_slice(text);
        Level::Inline { references: 1, length: text.len() as u8, bytes }
    }

    #[inline]
    fn text(&self) -> &[u8] {
        match self {
            Level::Inline { length, bytes, .. } => &bytes[..usize::from(*length)],
            Level::Boxed { bytes, .. } => bytes,
        }
    }

    fn reference_count_mut(&mut self) -> &mut u32 {
        let (Level::Inline { references, .. } | Level::Boxed { references, .. }) = self;
        references
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_of_any_length_keeps_its_own_number_until_its_last_release() {
        let mut levels = LevelInterner::new(1);
        let texts = || (0..300).map(|length| (length, "x".repeat(length as usize)));
        for (number, text) in texts().chain(texts()) {
            assert_eq!(levels.intern(&text), number);
        }
        for (number, text) in texts() {
            for expected in [Some(number), None] {
                levels.release(number);
                assert_eq!(levels.find(&text), expected);
            }
        }
        assert!(levels.is_empty());
    }
}
