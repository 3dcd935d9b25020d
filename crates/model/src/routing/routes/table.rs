//! A table from topic filters to sets. Exact filters are found by one look-up in a hash table, wildcard filters in a trie. Both
//! are entries of one slab, identified by a [`FilterId`].

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use mqtt::topic::has_wildcard;

use super::set::{Member, Set};
use super::trie::Trie;
use crate::collections::shrink::remove_and_shrink;
use crate::collections::slots::Slots;
use crate::collections::split_table::SplitTable;

/// Identifies a filter within one table, as long as the filter has members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilterId(pub u32);

/// The members of each filter. With members of 8 bytes an exact filter takes about 50 bytes beyond its text.
pub struct Table<T> {
    hasher: FixedState,
    entries: Slots<FilterEntry<T>>,
    numbers: SplitTable<u32>,
    trie: Trie,
    members: usize,
    version: u64,
}

struct FilterEntry<T> {
    /// The text of the filter, shared with its other owners.
    filter: Arc<str>,
    members: Set<T>,
}

/// The result of an insertion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inserted<T> {
    pub id: FilterId,
    /// The filter is new in the table.
    pub first: bool,
    /// The previous member with the same key, which was replaced.
    pub replaced: Option<T>,
}

impl<T: Member> Default for Table<T> {
    fn default() -> Table<T> {
        Table::new(0)
    }
}

impl<T: Member> Table<T> {
    /// Creates an empty table. `seed` randomizes the hashes of filters, so that no client can choose filters that collide.
    pub fn new(seed: u64) -> Table<T> {
        Table {
            hasher: FixedState::with_seed(seed),
            entries: Slots::default(),
            numbers: SplitTable::new(),
            trie: Trie::new(seed),
            members: 0,
            version: 0,
        }
    }

    /// Adds a member to a filter, or replaces the one with the same key.
    pub fn insert(&mut self, filter: impl AsRef<str> + Into<Arc<str>>, member: T) -> Inserted<T> {
        self.version += 1;
        let hash = self.hasher.hash_one(filter.as_ref());
        if let Some(id) = self.find_hashed(hash, filter.as_ref()) {
            let replaced = self.entries[id.0 as usize].members.insert(member);
            self.members += usize::from(replaced.is_none());
            return Inserted { id, first: false, replaced };
        }
        self.members += 1;
        let filter = filter.into();
        let is_wildcard = has_wildcard(&filter);
        let id = self.entries.insert(FilterEntry { filter, members: Set::One(member) });
        let (entries, hasher) = (&self.entries, &self.hasher);
        let rehash = |&n: &u32| hasher.hash_one(&*entries[n as usize].filter);
        let number = id as u32;
        self.numbers.part_mut(hash).insert_unique(hash, number, rehash);
        if is_wildcard {
            self.trie.insert(&entries[id].filter, number);
        }
        Inserted { id: FilterId(number), first: true, replaced: None }
    }

    /// Removes a member by its key. The returned flag is true if it was the last member, so that the filter is removed too.
    pub fn remove(&mut self, id: FilterId, key: u64) -> Option<(T, bool)> {
        let entry = self.entries.get_mut(id.0 as usize)?;
        match entry.members.remove(key) {
            Ok(None) => None,
            Ok(Some(gone)) => {
                self.version += 1;
                self.members -= 1;
                Some((gone, false))
            }
            Err(gone) => {
                self.version += 1;
                self.members -= 1;
                self.remove_filter(id);
                Some((gone, true))
            }
        }
    }

    /// The id of a filter that has members.
    pub fn find(&self, filter: &str) -> Option<FilterId> {
        self.find_hashed(self.hasher.hash_one(filter), filter)
    }

    #[inline]
    fn find_hashed(&self, hash: u64, filter: &str) -> Option<FilterId> {
        self.numbers.part(hash).find(hash, |&n| *self.entries[n as usize].filter == *filter).map(|&n| FilterId(n))
    }

    /// The text of a filter.
    pub fn filter(&self, id: FilterId) -> &str {
        self.entries.get(id.0 as usize).map_or("", |e| &e.filter)
    }

    /// The text of a filter as an `Arc`, which the caller can clone.
    pub fn filter_arc(&self, id: FilterId) -> Option<&Arc<str>> {
        self.entries.get(id.0 as usize).map(|e| &e.filter)
    }

    /// The members of a filter.
    pub fn members(&self, id: FilterId) -> &[T] {
        self.entries.get(id.0 as usize).map_or(&[], |e| e.members.as_slice())
    }

    /// The member of a filter with this key.
    pub fn member(&self, id: FilterId, key: u64) -> Option<&T> {
        self.entries.get(id.0 as usize)?.members.find(key)
    }

    /// Calls `sink` with each filter that matches the topic, and its members. Topics of up to 24 levels need no allocation.
    pub fn matches(&self, topic: &str, mut sink: impl FnMut(FilterId, &[T])) {
        let mut found = |id: u32| sink(FilterId(id), self.entries[id as usize].members.as_slice());
        if let Some(id) = self.find(topic) {
            found(id.0);
        }
        self.trie.matches(topic, found);
    }

    /// Iterates over all filters with their members, in a deterministic order that depends only on earlier changes.
    pub fn iter(&self) -> impl Iterator<Item = (FilterId, &str, &[T])> {
        self.entries.iter().map(|(n, e)| (FilterId(n as u32), &*e.filter, e.members.as_slice()))
    }

    /// Returns the filters in a range of ids that have a member which passes `test`, and whether there may be higher ids.
    pub fn filters_with(&self, ids: std::ops::Range<usize>, test: impl Fn(&T) -> bool) -> (Vec<Arc<str>>, bool) {
        let has_more = ids.end < self.entries.key_bound();
        let entries = ids.filter_map(|id| self.entries.get(id)).filter(|e| e.members.as_slice().iter().any(&test));
        (entries.map(|e| e.filter.clone()).collect(), has_more)
    }

    /// The number of filters.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// True if there are no filters.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of members of all filters.
    pub fn members_len(&self) -> usize {
        self.members
    }

    /// A counter that increases with every change of the table. Results that were looked up with the same version are still
    /// valid.
    pub fn version(&self) -> u64 {
        self.version
    }

    fn remove_filter(&mut self, id: FilterId) {
        let entry = self.entries.remove(id.0 as usize);
        let hash = self.hasher.hash_one(&*entry.filter);
        let rehash = |&n: &u32| self.hasher.hash_one(&*self.entries[n as usize].filter);
        remove_and_shrink(self.numbers.part_mut(hash), hash, |&n| n == id.0, rehash);
        if has_wildcard(&entry.filter) {
            self.trie.remove(&entry.filter);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq)]
    struct M(u32);

    impl Member for M {
        fn key(&self) -> u64 {
            u64::from(self.0)
        }
    }

    fn matching(table: &Table<M>, topic: &str) -> Vec<String> {
        let mut found = Vec::new();
        table.matches(topic, |id, _| found.push(table.filter(id).to_owned()));
        found.sort();
        found
    }

    fn table(filters: &[&str]) -> Table<M> {
        let mut table = Table::new(7);
        for (n, filter) in filters.iter().enumerate() {
            assert!(table.insert(*filter, M(n as u32)).first);
        }
        table
    }

    #[test]
    fn filters_match_as_the_specification_says() {
        let table = table(&[
            "sport/tennis/player1/#",
            "sport/#",
            "#",
            "sport/tennis/+",
            "+",
            "+/tennis/#",
            "/finance",
            "/+",
            "+/+",
            "sport/tennis/player1",
            "sport/+",
        ]);
        let cases: &[(&str, &[&str])] = &[
            (
                "sport/tennis/player1",
                &["#", "+/tennis/#", "sport/#", "sport/tennis/+", "sport/tennis/player1", "sport/tennis/player1/#"],
            ),
            ("sport/tennis/player1/ranking", &["#", "+/tennis/#", "sport/#", "sport/tennis/player1/#"]),
            ("sport", &["#", "+", "sport/#"]),
            ("sport/", &["#", "+/+", "sport/#", "sport/+"]),
            ("/finance", &["#", "+/+", "/+", "/finance"]),
            ("x", &["#", "+"]),
        ];
        for (topic, expected) in cases {
            assert_eq!(matching(&table, topic), *expected, "{topic}");
        }
    }

    #[test]
    fn leading_wildcards_do_not_match_dollar_topics() {
        let table = table(&["#", "+/monitor/Clients", "$SYS/#", "$SYS/monitor/+", "+", "$SYS/+/Clients"]);
        assert_eq!(matching(&table, "$SYS/monitor/Clients"), ["$SYS/#", "$SYS/+/Clients", "$SYS/monitor/+"]);
        assert_eq!(matching(&table, "$SYS"), ["$SYS/#"]);
        assert_eq!(matching(&table, "a/monitor/Clients"), ["#", "+/monitor/Clients"]);
    }

    #[test]
    fn a_filter_is_removed_with_its_last_member() {
        let mut table: Table<M> = Table::new(7);
        let id = table.insert("a/+", M(1)).id;
        assert!(!table.insert("a/+", M(2)).first);
        assert_eq!(table.insert("a/+", M(2)).replaced, Some(M(2)));
        assert_eq!((table.len(), table.members_len()), (1, 2));
        assert_eq!(table.remove(id, 1), Some((M(1), false)));
        assert_eq!(table.remove(id, 1), None);
        assert_eq!(table.remove(id, 2), Some((M(2), true)));
        assert!(table.is_empty() && matching(&table, "a/b").is_empty());
        assert_eq!(table.find("a/+"), None);
    }

    #[test]
    fn random_filters_match_as_a_naive_comparison_says() {
        fn plain(filter: &str, topic: &str) -> bool {
            let (mut f, mut t) = (filter.split('/'), topic.split('/'));
            loop {
                match (f.next(), t.next()) {
                    (Some("#"), _) => return true,
                    (Some("+"), Some(_)) => {}
                    (Some(a), Some(b)) if a == b => {}
                    (None, None) => return true,
                    _ => return false,
                }
            }
        }
        let mut state = 1u32;
        let mut next = |n: u32| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 16) % n
        };
        let mut filters: Vec<String> = Vec::new();
        for _ in 0..300 {
            let mut levels: Vec<&str> = (0..1 + next(4)).map(|_| ["a", "b", "", "+"][next(4) as usize]).collect();
            if next(3) == 0 {
                levels.push("#");
            }
            filters.push(levels.join("/"));
        }
        filters.sort();
        filters.dedup();
        let mut table: Table<M> = Table::new(3);
        let ids: Vec<FilterId> =
            filters.iter().enumerate().map(|(n, f)| table.insert(f.as_str(), M(n as u32)).id).collect();
        for half in [false, true] {
            for _ in 0..300 {
                let topic: Vec<&str> = (0..1 + next(5)).map(|_| ["a", "b", "", "c"][next(4) as usize]).collect();
                let topic = topic.join("/");
                let mut expected: Vec<String> = filters.iter().filter(|f| plain(f, &topic)).cloned().collect();
                if half {
                    expected.retain(|f| filters.iter().position(|g| g == f).is_some_and(|n| n % 2 == 1));
                }
                assert_eq!(matching(&table, &topic), expected, "{topic}");
            }
            if !half {
                for n in (0..ids.len()).step_by(2) {
                    table.remove(ids[n], n as u64);
                }
            }
        }
    }

    #[test]
    fn an_entry_of_an_exact_filter_takes_at_most_32_bytes() {
        #[derive(Clone, Copy)]
        struct Eight(u32, #[allow(dead_code, reason = "stands for the options of a subscription")] u32);
        impl Member for Eight {
            fn key(&self) -> u64 {
                u64::from(self.0)
            }
        }
        // In addition the hash table has 5 bytes for each slot, and is at least 7/16 full after it has grown.
        assert!(size_of::<FilterEntry<Eight>>() <= 32, "{}", size_of::<FilterEntry<Eight>>());
    }
}
