//! The keys of all entries that a run deals with, and the state of each. A million of them take about 50 MB.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::owners::{EntryKey, Section};

/// The parts of an [`EntryKey`]: section, name, kind and group.
pub type Parts<'a> = (Section, &'a str, &'a str, &'a str);

#[derive(Clone, Copy, PartialEq)]
pub enum State {
    /// The manifest lacks the entry, and the run has not found it in the cluster.
    Absent,
    /// The manifest lacks the entry, and the cluster has it.
    Dropped,
    Declared,
    /// The entry is declared, and the run writes it.
    Written,
}

pub struct Slot {
    /// The end of the key in [`Keys::texts`].
    end: u32,
    /// The position of the first entry with this key in its section, from 1. It is 0 until that entry is checked.
    pub position: u32,
    /// The number of another set that owns the entry, from 1; see [`Keys::other_set`].
    pub other: u32,
    pub section: Section,
    pub state: State,
    /// True if the set has owned the entry before this run.
    pub is_owned: bool,
    /// True if the key goes into a new record at the end of the run.
    pub is_renewed: bool,
}

impl Slot {
    pub fn is_declared(&self) -> bool {
        matches!(self.state, State::Declared | State::Written)
    }
}

/// A key has a number, which is its index in `slots`.
#[derive(Default)]
pub struct Keys {
    pub slots: Vec<Slot>,
    pub other_sets: Vec<String>,
    /// Name, kind and group of each key, with NUL between them.
    texts: String,
    /// The numbers, by the hash of the name alone.
    table: HashTable<u32>,
    hasher: RandomState,
}

fn parts<'a>(texts: &'a str, slots: &[Slot], at: usize) -> Parts<'a> {
    let start = at.checked_sub(1).map_or(0, |before| slots[before].end);
    let split = |text: &'a str| {
        text.bytes().rposition(|byte| byte == 0).map_or((text, ""), |at| (&text[..at], &text[at + 1..]))
    };
    let (rest, group) = split(&texts[start as usize..slots[at].end as usize]);
    let (name, kind) = split(rest);
    (slots[at].section, name, kind, group)
}

impl Keys {
    /// Reserves room for the keys in a text of this size. Growth would copy, and so double the peak.
    pub fn for_text(bytes: usize) -> Keys {
        Keys { slots: Vec::with_capacity(bytes / 16), texts: String::with_capacity(bytes), ..Keys::default() }
    }

    pub fn parts(&self, at: usize) -> Parts<'_> {
        parts(&self.texts, &self.slots, at)
    }

    pub fn key(&self, at: usize) -> EntryKey {
        let (section, name, kind, group) = self.parts(at);
        EntryKey(section, name.to_owned(), kind.to_owned(), group.to_owned())
    }

    pub fn other_set(&self, at: usize) -> Option<&str> {
        Some(&self.other_sets[self.slots[at].other.checked_sub(1)? as usize])
    }

    pub fn select<'a>(&'a self, is_wanted: impl Fn(&Slot) -> bool + 'a) -> impl Iterator<Item = usize> + 'a {
        (0..self.slots.len()).filter(move |at| is_wanted(&self.slots[*at]))
    }

    /// Returns the keys of a section that have this name, of any kind and group.
    pub fn namesakes<'a>(&'a self, section: Section, name: &'a str) -> impl Iterator<Item = usize> + 'a {
        let candidates = self.table.iter_hash(self.hasher.hash_one(name)).map(|at| *at as usize);
        candidates.filter(move |at| self.slots[*at].section == section && self.parts(*at).1 == name)
    }

    pub fn find(&self, key: Parts<'_>) -> Option<usize> {
        self.table.find(self.hasher.hash_one(key.1), |at| self.parts(*at as usize) == key).map(|at| *at as usize)
    }

    /// Returns the number of a key, and adds the key if it is new.
    pub fn add(&mut self, key @ (section, name, kind, group): Parts<'_>) -> usize {
        self.find(key).unwrap_or_else(|| {
            let Keys { slots, texts, table, hasher, .. } = self;
            texts.extend([name, "\0", kind, "\0", group]);
            let (at, end, state) = (slots.len(), texts.len() as u32, State::Absent);
            slots.push(Slot { end, position: 0, other: 0, section, state, is_owned: false, is_renewed: false });
            table.insert_unique(hasher.hash_one(name), at as u32, |at| {
                hasher.hash_one(parts(texts, slots, *at as usize).1)
            });
            at
        })
    }
}
