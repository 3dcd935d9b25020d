//! A slab in small pages. It grows without copying, and frees each page that becomes empty, even if higher keys are in use.

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};

/// Items indexed by small integer keys. A new item gets the lowest free key, so the last pages empty as items come and go.
///
/// A page has `N` slots, and should have at most 8 KiB: the allocator returns larger blocks only in groups of 512 KiB.
pub struct Slots<T, const N: usize = 256> {
    pages: Vec<Option<Box<[Option<T>; N]>>>,
    /// The occupancy of each page.
    fills: Vec<PageOccupancy>,
    /// The pages that have a free slot.
    open: BTreeSet<u32>,
    /// The page that became empty last. It stays allocated, so that repeated insertion and removal of one item allocates
    /// nothing.
    spare: usize,
    len: usize,
}

#[derive(Clone, Copy, Default)]
struct PageOccupancy {
    items: u16,
    /// All slots of the page before this index are in use.
    free_from: u16,
}

/// The number of slots of a page of 8 KiB.
pub const fn page_slots<T>() -> usize {
    (8 << 10) / size_of::<Option<T>>()
}

impl<T, const N: usize> Default for Slots<T, N> {
    fn default() -> Self {
        Slots { pages: Vec::new(), fills: Vec::new(), open: BTreeSet::new(), spare: 0, len: 0 }
    }
}

impl<T, const N: usize> Slots<T, N> {
    /// The item with this key.
    #[inline]
    pub fn get(&self, key: usize) -> Option<&T> {
        self.pages.get(key / N)?.as_ref()?[key % N].as_ref()
    }

    /// The item with this key, to be changed.
    #[inline]
    pub fn get_mut(&mut self, key: usize) -> Option<&mut T> {
        self.pages.get_mut(key / N)?.as_mut()?[key % N].as_mut()
    }

    /// True if an item has this key.
    pub fn contains(&self, key: usize) -> bool {
        self.get(key).is_some()
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if there are no items.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// An exclusive upper bound for the keys of all items.
    pub fn key_bound(&self) -> usize {
        self.pages.len() * N
    }

    /// The items by ascending key.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (usize, &T)> {
        let pages = self.pages.iter().enumerate().filter_map(|(n, page)| Some((n * N, page.as_ref()?)));
        pages.flat_map(|(first, page)| {
            page.iter().enumerate().filter_map(move |(at, slot)| Some((first + at, slot.as_ref()?)))
        })
    }

    /// The key that the next [`Slots::insert`] returns.
    pub fn vacant_key(&self) -> usize {
        let Some(number) = self.open.first().map(|number| *number as usize) else { return self.key_bound() };
        let from = usize::from(self.fills[number].free_from);
        let rest = self.pages[number].as_ref().map_or(&[][..], |page| &page[from..]);
        number * N + from + rest.iter().take_while(|slot| slot.is_some()).count()
    }

    /// Adds an item, and returns its key.
    pub fn insert(&mut self, item: T) -> usize {
        let key = self.vacant_key();
        self.replace(key, item);
        self.fills[key / N].free_from = (key % N + 1) as u16;
        key
    }

    /// Stores an item under a key that another table has assigned. Returns the former item.
    pub fn replace(&mut self, key: usize, item: T) -> Option<T> {
        let number = key / N;
        while self.pages.len() <= number {
            self.open.insert(self.pages.len() as u32);
            self.pages.push(None);
            self.fills.push(PageOccupancy::default());
        }
        let former = self.pages[number].get_or_insert_with(Self::empty_page)[key % N].replace(item);
        if former.is_none() {
            self.len += 1;
            self.fills[number].items += 1;
            if usize::from(self.fills[number].items) == N {
                self.open.remove(&(number as u32));
            }
        }
        former
    }

    /// Removes the item with this key, if there is one.
    pub fn try_remove(&mut self, key: usize) -> Option<T> {
        let number = key / N;
        let item = self.pages.get_mut(number)?.as_mut()?[key % N].take()?;
        let fill = &mut self.fills[number];
        if usize::from(fill.items) == N {
            self.open.insert(number as u32);
        }
        *fill = PageOccupancy { items: fill.items - 1, free_from: fill.free_from.min((key % N) as u16) };
        self.len -= 1;
        if fill.items == 0 && number != self.spare {
            let former = std::mem::replace(&mut self.spare, number);
            if self.fills[former].items == 0 {
                self.pages[former] = None;
            }
        }
        if self.len == 0 && self.pages.len() > 1 {
            *self = Slots::default();
        }
        Some(item)
    }

    /// Removes an item that exists.
    pub fn remove(&mut self, key: usize) -> T {
        self.try_remove(key).expect("the key has an item")
    }

    #[cold]
    #[inline(never)]
    fn empty_page() -> Box<[Option<T>; N]> {
        Box::new([const { None }; N])
    }
}

impl<T, const N: usize> Index<usize> for Slots<T, N> {
    type Output = T;

    #[inline]
    fn index(&self, key: usize) -> &T {
        self.get(key).expect("the key has an item")
    }
}

impl<T, const N: usize> IndexMut<usize> for Slots<T, N> {
    #[inline]
    fn index_mut(&mut self, key: usize) -> &mut T {
        self.get_mut(key).expect("the key has an item")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::routing::groups::Rng;

    #[test]
    fn slots_behave_like_a_map_that_assigns_the_lowest_free_key() {
        let (mut slots, mut map, mut rng) = (Slots::<u64, 4>::default(), BTreeMap::new(), Rng::new(1));
        for step in 0..20_000 {
            let (key, is_growing) = ((rng.next_u64() % 40) as usize, step / 200 % 2 == 0);
            match (rng.next_u64() % 3, (0..40).find(|key| !map.contains_key(key))) {
                (0, Some(lowest)) if is_growing => {
                    assert_eq!(slots.insert(step), lowest);
                    map.insert(lowest, step);
                }
                (1, _) if is_growing => assert_eq!(slots.replace(key, step), map.insert(key, step)),
                _ => assert_eq!(slots.try_remove(key), map.remove(&key)),
            }
            assert_eq!((slots.len(), slots.get(key)), (map.len(), map.get(&key)));
            assert!(slots.iter().eq(map.iter().map(|(key, item)| (*key, item))));
        }
    }

    #[test]
    fn a_late_item_holds_only_its_own_page() {
        let mut slots = Slots::<usize>::default();
        (0..=10_000).for_each(|key| assert_eq!(slots.insert(key), key));
        (0..10_000).for_each(|key| assert_eq!(slots.remove(key), key));
        assert_eq!(slots.pages.iter().flatten().count(), 2, "its page and the spare one");
        assert_eq!((slots.remove(10_000), slots.key_bound()), (10_000, 0));
    }
}
