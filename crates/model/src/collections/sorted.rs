//! A sorted set that wastes little memory: a list of sorted runs of up to [`RUN_MAX`] items. A `BTreeSet` fills only little more
//! than half of its nodes when items are inserted in order.

use std::ops::Bound;
use std::sync::Arc;

use crate::collections::shrink::Shrink;

/// Maximum number of items in one sorted chunk (run). Inserting into a chunk of this size costs about as much as finding it.
const RUN_MAX: usize = 128;

/// An item with a key that never changes.
pub trait Keyed {
    /// The bytes by which the item is sorted.
    fn key(&self) -> &[u8];

    /// The stored offset-value code of the key, if this item type can store one. With codes, a search reads only a few keys.
    fn code(&self) -> Option<OffsetValueCode> {
        None
    }

    /// Stores the offset-value code of the key.
    fn set_code(&mut self, _: OffsetValueCode) {}
}

/// An offset-value code: the offset at which a key differs from the first key of its run, and its next six bytes. Different
/// codes sort like their keys, which saves a cache miss for each comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetValueCode(u64);

impl OffsetValueCode {
    /// Computes the code of `key` relative to `first`. `key` must not sort before `first`.
    fn new(key: &[u8], first: &[u8]) -> OffsetValueCode {
        let common = key.iter().zip(first).take(u16::MAX.into()).take_while(|(a, b)| a == b).count();
        let append = |code: u64, at: usize| code << 8 | u64::from(key.get(at).copied().unwrap_or(0));
        OffsetValueCode((common..common + 6).fold(u64::from(!(common as u16)), append))
    }
}

impl Keyed for Arc<str> {
    fn key(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl<V> Keyed for (Arc<str>, V) {
    fn key(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl<V> Keyed for (Arc<[u8]>, V) {
    fn key(&self) -> &[u8] {
        &self.0
    }
}

/// A sorted set that stores its items in a list of small sorted vectors (runs).
pub struct SortedSet<T> {
    /// The sorted chunks (runs) of the set, in ascending order. No chunk is empty.
    runs: Vec<Vec<T>>,
    len: usize,
    /// Index of the chunk (run) of the last insertion. It is tried first, as consecutive keys often have the same prefix.
    recent: usize,
}

/// The chunk number and index of a key (`Ok`), or where the key would be inserted (`Err`). Valid until the set changes.
pub type SearchResult = Result<(usize, usize), (usize, usize)>;

impl<T> Default for SortedSet<T> {
    fn default() -> SortedSet<T> {
        SortedSet { runs: Vec::new(), len: 0, recent: 0 }
    }
}

impl<T: Keyed> SortedSet<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The item with this key.
    pub fn get(&self, key: &[u8]) -> Option<&T> {
        self.at(self.find(key))
    }

    /// The item that [`SortedSet::find`] has found.
    pub fn at(&self, position: SearchResult) -> Option<&T> {
        let (run, at) = position.ok()?;
        Some(&self.runs[run][at])
    }

    /// Inserts an item. Returns the one that had the same key.
    pub fn replace(&mut self, item: T) -> Option<T> {
        self.replace_at(self.find(item.key()), item)
    }

    /// Inserts an item at the position that `find` has returned for its key. Returns the item that had the same key.
    pub fn replace_at(&mut self, position: SearchResult, mut item: T) -> Option<T> {
        match position {
            Ok((run, at)) => {
                self.recent = run;
                item.set_code(self.runs[run][at].code().unwrap_or_default());
                Some(std::mem::replace(&mut self.runs[run][at], item))
            }
            Err((run, at)) => {
                (self.len, self.recent) = (self.len + 1, run);
                self.insert(run, at, item);
                None
            }
        }
    }

    /// Removes and returns the item with this key.
    pub fn take(&mut self, key: &[u8]) -> Option<T> {
        let (run, at) = self.find(key).ok()?;
        self.len -= 1;
        let items = &mut self.runs[run];
        let taken = items.remove(at);
        if items.is_empty() {
            self.runs.remove(run);
        } else {
            if at == 0 {
                recompute_offset_codes(items, 0);
            }
            self.merge_with_next_run(run);
            if let Some(before) = run.checked_sub(1) {
                self.merge_with_next_run(before);
            }
        }
        self.runs.shrink();
        Some(taken)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.runs.iter().flatten()
    }

    /// Items from `low` on, in order.
    pub fn iter_from<'a>(&'a self, low: Bound<&[u8]>) -> impl Iterator<Item = &'a T> + use<'a, T> {
        let (run, at) = match low {
            Bound::Unbounded => (0, 0),
            Bound::Included(key) => self.find(key).unwrap_or_else(|position| position),
            Bound::Excluded(key) => match self.find(key) {
                Ok((run, at)) => (run, at + 1),
                Err(position) => position,
            },
        };
        let runs = self.runs.get(run..).unwrap_or_default();
        runs.iter().flatten().skip(at)
    }

    /// Iterates over the items in order, without the first `skip` items. Whole chunks are skipped in one step.
    pub fn iter_skipping(&self, skip: usize) -> impl Iterator<Item = &T> {
        let (mut left, mut first) = (skip, 0);
        while let Some(run) = self.runs.get(first).filter(|run| run.len() <= left) {
            left -= run.len();
            first += 1;
        }
        self.runs[first..].iter().flatten().skip(left)
    }

    /// The number of keys from `low` up to, but without, the greater key `high`. It reads only the lengths of the chunks between.
    pub fn count_between(&self, low: &[u8], high: &[u8]) -> usize {
        let [(first, skipped), (last, taken)] =
            [low, high].map(|key| self.find(key).unwrap_or_else(|position| position));
        self.runs[first..last].iter().map(Vec::len).sum::<usize>() + taken - skipped
    }

    /// Searches for a key.
    pub fn find(&self, key: &[u8]) -> SearchResult {
        let begins_before = |run: &Vec<T>| run[0].key() <= key;
        let is_recent = self.runs.get(self.recent).is_some_and(begins_before)
            && !self.runs.get(self.recent + 1).is_some_and(begins_before);
        let behind = if is_recent { self.recent + 1 } else { self.runs.partition_point(begins_before) };
        // Find the last chunk (run) whose first key is not greater than the searched key.
        let Some(run) = behind.checked_sub(1) else { return Err((0, 0)) };
        let items = &self.runs[run];
        // A start loads its keys in order.
        if behind == self.runs.len() && is_recent && items[items.len() - 1].key() < key {
            return Err((run, items.len()));
        }
        let code = items[0].code().map(|_| OffsetValueCode::new(key, items[0].key()));
        let position = items.binary_search_by(|item| item.code().cmp(&code).then_with(|| item.key().cmp(key)));
        position.map(|at| (run, at)).map_err(|at| (run, at))
    }

    fn insert(&mut self, run: usize, at: usize, item: T) {
        let Some(items) = self.runs.get_mut(run) else {
            self.runs.push(new_run(item));
            return;
        };
        if items.len() < RUN_MAX {
            insert_growing(items, at, item);
            return;
        }
        if at == RUN_MAX {
            // Do not split a full chunk when appending, so that items inserted in order fill their chunks.
            match self.runs.get_mut(run + 1).filter(|next| next.len() < RUN_MAX) {
                Some(next) => insert_growing(next, 0, item),
                None => self.runs.insert(run + 1, new_run(item)),
            }
            return;
        }
        let mut upper = compact_run(items.drain(RUN_MAX / 2..));
        recompute_offset_codes(&mut upper, 0);
        *items = compact_run(items.drain(..));
        match at.checked_sub(RUN_MAX / 2) {
            Some(at) => insert_growing(&mut upper, at, item),
            None => insert_growing(items, at, item),
        }
        self.runs.insert(run + 1, upper);
    }

    /// Merges a sorted chunk (run) with the next chunk if together they fill at most half a chunk. Otherwise frees the
    /// chunk's unused memory if there is much of it.
    fn merge_with_next_run(&mut self, run: usize) {
        let items = &self.runs[run];
        match self.runs.get(run + 1) {
            Some(next) if items.len() + next.len() <= RUN_MAX / 2 => {
                let (seam, next) = (items.len(), self.runs.remove(run + 1));
                self.runs[run] = compact_run(std::mem::take(&mut self.runs[run]).into_iter().chain(next));
                recompute_offset_codes(&mut self.runs[run], seam);
            }
            _ if items.capacity() > items.len() * 2 => {
                self.runs[run] = compact_run(std::mem::take(&mut self.runs[run]).into_iter());
            }
            _ => {}
        }
    }
}

fn new_run<T: Keyed>(item: T) -> Vec<T> {
    let mut run = vec![item];
    recompute_offset_codes(&mut run, 0);
    run
}

/// Recomputes the offset-value codes of a chunk, starting at index `from`. Stops at the first later code that is unchanged:
/// the prefix shared with the first key only shrinks along a sorted chunk, so all further codes are correct too.
fn recompute_offset_codes<T: Keyed>(items: &mut [T], from: usize) {
    for at in from..items.len() {
        let Some(old) = items[at].code() else { return };
        let new = OffsetValueCode::new(items[at].key(), items[0].key());
        if at > from && new == old {
            return;
        }
        items[at].set_code(new);
    }
}

/// Collects items into a vector with little unused capacity.
fn compact_run<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let count = items.size_hint().0;
    let mut run = Vec::with_capacity((count + count / 8 + 1).min(RUN_MAX));
    run.extend(items);
    run
}

/// Inserts an item into a sorted chunk that is not full. The capacity grows by an eighth, not by doubling.
fn insert_growing<T: Keyed>(items: &mut Vec<T>, at: usize, item: T) {
    if items.len() == items.capacity() {
        let more = (items.len() / 8).max(4).min(RUN_MAX - items.len());
        items.reserve_exact(more);
    }
    items.insert(at, item);
    recompute_offset_codes(items, at);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    impl Keyed for (Box<[u8]>, u32) {
        fn key(&self) -> &[u8] {
            &self.0
        }
    }

    fn key(number: u32) -> Box<[u8]> {
        number.to_string().into_bytes().into()
    }

    impl Keyed for (Vec<u8>, OffsetValueCode) {
        fn key(&self) -> &[u8] {
            &self.0
        }
        fn code(&self) -> Option<OffsetValueCode> {
            Some(self.1)
        }
        fn set_code(&mut self, code: OffsetValueCode) {
            self.1 = code;
        }
    }

    #[test]
    fn codes_stay_right_while_runs_split_join_and_change_their_first_key() {
        let mut state = 1u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let parts: [&[u8]; 5] = [b"\0", b"a", b"b", b"\xff", b"longer than a code"];
        let (mut sorted, mut model) = (SortedSet::default(), std::collections::BTreeSet::new());
        for step in 0..12_000 {
            let key: Vec<u8> = (0..random(8)).flat_map(|_| parts[random(5)]).copied().collect();
            if step % 4_000 < 2_500 {
                assert_eq!(sorted.replace((key.clone(), OffsetValueCode::default())).is_none(), model.insert(key));
            } else {
                let key = model.range(key.clone()..).next().cloned().unwrap_or(key);
                assert_eq!(sorted.take(&key).is_some(), model.remove(&key));
            }
            if step % 20 == 0 {
                assert!(sorted.iter_skipping(0).map(|item| &item.0).eq(&model));
                for run in &sorted.runs {
                    assert!(run.iter().all(|(key, code)| *code == OffsetValueCode::new(key, &run[0].0)), "step {step}");
                }
            }
        }
    }

    fn check(sorted: &SortedSet<(Box<[u8]>, u32)>, model: &BTreeMap<Box<[u8]>, u32>) {
        assert_eq!(sorted.len(), model.len());
        assert!(sorted.runs.iter().all(|run| (1..=RUN_MAX).contains(&run.len())));
        let all = sorted.iter_from(Bound::Unbounded).map(|(key, value)| (key, value));
        assert!(all.eq(model.iter()));
    }

    #[test]
    fn it_matches_a_btree_map_after_random_operations() {
        let mut rng = 1u64;
        let mut random = |below: u32| {
            rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (rng >> 33) as u32 % below
        };
        let (mut sorted, mut model) = (SortedSet::default(), BTreeMap::new());
        // The set grows, then it shrinks until it is empty.
        for (inserts, steps) in [(9, 40_000), (5, 10_000), (2, 60_000)] {
            for step in 0..steps {
                let (number, value) = (random(20_000), random(u32::MAX));
                if random(10) < inserts {
                    let old = sorted.replace((key(number), value)).map(|(_, value)| value);
                    assert_eq!(old, model.insert(key(number), value));
                } else {
                    let old = sorted.take(&key(number)).map(|(_, value)| value);
                    assert_eq!(old, model.remove(&key(number)));
                }
                let probe = key(random(20_000));
                assert_eq!(sorted.get(&probe).map(|(_, value)| value), model.get(&probe));
                for low in [Bound::Included(&*probe), Bound::Excluded(&*probe)] {
                    let after = sorted.iter_from(low).take(3).map(|(key, value)| (key, value));
                    assert!(after.eq(model.range::<[u8], _>((low, Bound::Unbounded)).take(3)));
                }
                if step % 5_000 == 0 {
                    check(&sorted, &model);
                }
            }
        }
        for number in 0..20_000 {
            assert_eq!(sorted.take(&key(number)).is_some(), model.remove(&key(number)).is_some());
        }
        check(&sorted, &model);
        assert!(sorted.runs.is_empty());
    }

    /// Allocated items for each item in the set.
    fn allocated(sorted: &SortedSet<(Box<[u8]>, u32)>) -> f64 {
        sorted.runs.iter().map(Vec::capacity).sum::<usize>() as f64 / sorted.len() as f64
    }

    #[test]
    fn little_memory_is_wasted_in_any_order_of_insertions_and_removals() {
        let count = 50_000u32;
        let ascending = (0..count).collect::<Vec<_>>();
        let descending = (0..count).rev().collect::<Vec<_>>();
        // The prime does not divide the count, so that each number comes once.
        let scattered = (0..count).map(|n| (u64::from(n) * 7_919 % u64::from(count)) as u32).collect();
        for order in [ascending, descending, scattered] {
            let mut sorted = SortedSet::default();
            for &number in &order {
                sorted.replace((format!("{number:08}").into_bytes().into(), 0));
            }
            assert!(allocated(&sorted) < 1.25, "{}", allocated(&sorted));
            for number in order.iter().filter(|number| **number % 10 != 0) {
                sorted.take(format!("{number:08}").as_bytes());
            }
            assert!(allocated(&sorted) < 2.1, "{}", allocated(&sorted));
        }
    }
}
