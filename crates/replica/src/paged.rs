//! A map made of copy-on-write pages, so that a snapshot of it can be taken at once.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A key that knows its page.
pub(crate) trait PagedKey: Ord {
    type Page: Ord + Copy;

    fn page(&self) -> Self::Page;
}

/// A map made of copy-on-write pages. No page is empty.
#[derive(Clone)]
pub(crate) struct PagedMap<P, K, V>(BTreeMap<P, Arc<BTreeMap<K, V>>>);

impl<P, K, V> Default for PagedMap<P, K, V> {
    fn default() -> Self {
        PagedMap(BTreeMap::new())
    }
}

impl<P: Ord + Copy, K: PagedKey<Page = P> + Clone, V: Clone> PagedMap<P, K, V> {
    pub fn get<Q: PagedKey<Page = P> + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        if self.0.is_empty() { None } else { self.0.get(&key.page())?.get(key) }
    }

    pub fn insert(&mut self, key: K, value: V) {
        Arc::make_mut(self.0.entry(key.page()).or_default()).insert(key, value);
    }

    pub fn remove<Q: PagedKey<Page = P> + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let number = key.page();
        let page = Arc::make_mut(self.0.get_mut(&number)?);
        debug_assert!(!page.is_empty(), "no page is empty");
        let removed = page.remove_entry(key);
        if page.is_empty() {
            self.0.remove(&number);
        }
        removed
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.values().flat_map(|page| page.iter())
    }

    /// Iterates over the entries from `first` on. The order of the pages must agree with the order of the keys.
    pub fn iter_from(&self, first: K) -> impl Iterator<Item = (&K, &V)> {
        self.0.range(first.page()..).flat_map(move |(_, page)| page.range(first.clone()..))
    }

    /// Iterates over a snapshot of the current entries, which later changes do not affect.
    pub fn snapshot_iter(&self) -> impl Iterator<Item = (K, V)> + use<P, K, V> {
        self.0.clone().into_values().flat_map(Arc::unwrap_or_clone)
    }
}
