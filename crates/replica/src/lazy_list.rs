//! A list that takes 8 bytes until it is changed. Most lists of a million offline sessions are empty.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Debug, Default)]
pub(crate) struct LazyList<L>(Option<Box<L>>);

pub(crate) trait ShrinkableList: Default + 'static {
    const EMPTY: &'static Self;

    /// Frees unused memory. Returns false if the list is empty.
    fn shrink(&mut self) -> bool;
}

impl<T: 'static> ShrinkableList for Vec<T> {
    const EMPTY: &'static Self = &Vec::new();

    fn shrink(&mut self) -> bool {
        self.shrink_to_fit();
        !self.is_empty()
    }
}

impl<L: ShrinkableList> LazyList<L> {
    pub fn new(mut list: L) -> LazyList<L> {
        LazyList(list.shrink().then(|| Box::new(list)))
    }

    pub fn shrink_to_fit(&mut self) {
        self.0.take_if(|list| !list.shrink());
    }
}

impl<L: ShrinkableList> Deref for LazyList<L> {
    type Target = L;

    fn deref(&self) -> &L {
        self.0.as_deref().unwrap_or(L::EMPTY)
    }
}

impl<L: ShrinkableList> DerefMut for LazyList<L> {
    fn deref_mut(&mut self) -> &mut L {
        self.0.get_or_insert_default()
    }
}

/// A lazy list is encoded exactly like the list inside it.
impl<L: ShrinkableList + Serialize> Serialize for LazyList<L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        L::serialize(self, serializer)
    }
}

impl<'de, L: ShrinkableList + Deserialize<'de>> Deserialize<'de> for LazyList<L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<LazyList<L>, D::Error> {
        L::deserialize(deserializer).map(LazyList::new)
    }
}
